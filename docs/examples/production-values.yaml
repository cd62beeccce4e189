# Chart values for production: a second operator pod, alerts and dashboards.
# They need the Prometheus Operator and Grafana's dashboard sidecar, as in kube-prometheus-stack.
# Set the labels that your Prometheus selects, and its namespace.
#
#   helm upgrade --install zab-operator dist/zab-operator-*.tgz --namespace zab-system \
#     --create-namespace --reuse-values --values production-values.yaml --wait
replicas: 2
# The replacement of volumes needs this permission. With watchNamespaces, it is off by default.
rbac:
  nodes: true
metrics:
  podMonitor:
    enabled: true
    labels:
      release: prometheus
  prometheusRule:
    enabled: true
    labels:
      release: prometheus
  dashboards:
    enabled: true
# Only Prometheus may connect to the operator.
networkPolicy:
  enabled: true
  from:
    - namespaceSelector:
        matchLabels:
          kubernetes.io/metadata.name: monitoring
