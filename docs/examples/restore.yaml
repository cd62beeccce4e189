# A new ensemble with the data that the ensemble in backup.yaml had at a point in time.
# It needs only the bucket and the Secret with its keys. Set the bucket, the region and the time.
#
#   kubectl apply -f restore.yaml
#   kubectl wait zab/restored --for=condition=Ready --timeout=10m
apiVersion: zab.dev/v1
kind: ZabCluster
metadata:
  name: restored
spec:
  replicas: 3
  tls: {}
  auth:
    required: true
  bootstrap:
    fromBackup:
      store:
        s3:
          bucket: my-backups
          prefix: example
          region: us-east-1
          credentialsSecret: backup-store
      # Without a target, the ensemble gets the latest archived state.
      target:
        time: "2026-12-01T09:29:59Z"
