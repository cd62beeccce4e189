# One full backup of the ensemble in backup.yaml.
#
#   kubectl apply -f backup-now.yaml
#   kubectl wait zabbackup/before-upgrade --for=condition=Ready --timeout=3m
apiVersion: zab.dev/v1
kind: ZabBackup
metadata:
  name: before-upgrade
spec:
  cluster: example
