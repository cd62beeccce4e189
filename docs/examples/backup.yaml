# An ensemble that archives every write to S3, and takes a full backup each night.
# Set the bucket and the region, and create the Secret first:
#
#   kubectl create secret generic backup-store --from-env-file=keys.env
#   kubectl apply -f backup.yaml
#   kubectl wait zab/example --for=condition=BackupReady --timeout=3m
#
# keys.env has the lines AWS_ACCESS_KEY_ID=... and AWS_SECRET_ACCESS_KEY=...
apiVersion: zab.dev/v1
kind: ZabCluster
metadata:
  name: example
spec:
  replicas: 3
  tls: {}
  auth:
    required: true
  backup:
    store:
      s3:
        bucket: my-backups
        prefix: example
        region: us-east-1
        # For a store other than Amazon S3:
        # endpoint: https://s3.example.com
        credentialsSecret: backup-store
    retention:
      days: 14
      count: 3
---
apiVersion: zab.dev/v1
kind: ZabBackupSchedule
metadata:
  name: nightly
spec:
  cluster: example
  schedule: "30 4 * * *"
  timeZone: Europe/Berlin
