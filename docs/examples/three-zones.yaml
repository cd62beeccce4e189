# Three voters in three zones. The ensemble keeps its quorum if any one zone fails.
# Set each `topologyValue` to a value of the node label topology.kubernetes.io/zone in your cluster.
# The values below are the zones of the local cluster that `make demo` starts.
#
#   kubectl apply -f three-zones.yaml
#   kubectl wait zab/three-zones --for=condition=Ready --timeout=3m
#   kubectl get zab
apiVersion: zab.dev/v1
kind: ZabCluster
metadata:
  name: three-zones
spec:
  replicas: 3
  zones:
    - name: a
      topologyValue: zone-a
    - name: b
      topologyValue: zone-b
    - name: c
      topologyValue: zone-c
  # The servers use TLS between them. Clients may use TLS or plaintext.
  tls:
    client:
      mode: Permissive
  storage:
    data:
      size: 1Gi
  config:
    4lw.commands.whitelist: ruok,srvr,stat,mntr,conf,isro
  pods:
    resources:
      requests:
        cpu: 50m
        memory: 64Mi
      limits:
        memory: 512Mi
  rollout:
    # Change this value to restart all servers one at a time, the leader last.
    restartNonce: ""
