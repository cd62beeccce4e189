# Every value of this chart. values.schema.json refuses names that are not here.

image:
  # Repository of the operator's image.
  repository: zab-operator
  # Tag; the chart's appVersion if empty.
  tag: ""
  # When the kubelet pulls it: IfNotPresent, Always or Never.
  pullPolicy: IfNotPresent

# Names of Secrets with registry credentials, for the operator's image.
imagePullSecrets: []

server:
  image:
    # Image repository for a new ZabCluster whose spec.image.repository is empty.
    repository: zab-server
  # Version for a new ZabCluster whose spec.version is empty; the chart's appVersion if empty.
  # Ensembles that exist keep theirs.
  version: ""

crds:
  # Install the definition of ZabCluster. It stays when the release is uninstalled, and so do all
  # ensembles. Set false when it is installed by other means.
  install: true

# The only namespace to watch; all namespaces if empty. With a namespace the operator has no
# rights outside of it.
watchNamespace: ""

# Operators: one works, others stand by.
replicas: 1

# Log format: text or json.
logFormat: json
# What is logged, as for RUST_LOG.
logFilter: info,kube_runtime=warn

# CPU and memory of the operator.
resources:
  requests:
    cpu: 20m
    memory: 32Mi
  limits:
    memory: 128Mi

# Labels a node must have to run the operator.
nodeSelector: {}
# Taints that the operator's pod tolerates.
tolerations: []
# Affinity of the operator's pod.
affinity: {}
# Priority class of the operator's pod.
priorityClassName: ""
# Further labels of the operator's pod.
podLabels: {}
# Further annotations of the operator's pod.
podAnnotations: {}

serviceAccount:
  # Annotations of the operator's service account.
  annotations: {}

metrics:
  # Port of /metrics, /livez and /readyz, in the pod and in the Service.
  port: 8080
