# Three voters. This works on any cluster. If its nodes are in three zones, the ensemble survives the loss of one.
apiVersion: zab.dev/v1
kind: ZabCluster
metadata:
  name: example
spec:
  replicas: 3
  autoZones: true
  # The servers use TLS between them. Clients may use TLS or plaintext.
  tls:
    client:
      mode: Permissive
