# An ensemble that other namespaces may use, and a user in one of them.
#
#   kubectl create namespace platform
#   kubectl create namespace shop
#   kubectl label namespace shop zab.dev/tenant=true
#   kubectl apply -f tenants.yaml
#   kubectl wait zabuser/orders --namespace shop --for=condition=Ready --timeout=5m
apiVersion: zab.dev/v1
kind: ZabCluster
metadata:
  name: shared
  namespace: platform
spec:
  replicas: 3
  tls: {}
  auth:
    required: true
  config:
    enforceQuota: "true"
  tenants:
    namespaceSelector:
      matchLabels:
        zab.dev/tenant: "true"
    quota:
      znodes: 100000
      bytes: 100Mi
---
apiVersion: zab.dev/v1
kind: ZabUser
metadata:
  name: orders
  namespace: shop
spec:
  cluster: platform/shared
