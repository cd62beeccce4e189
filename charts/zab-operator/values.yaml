# Every value of this chart. values.schema.json refuses names that are not here. Any value may be null,
# which leaves it out.

# Registry, with the path in it, that the cluster pulls both images from, such as registry.example.com/team.
# It stands before image.repository and server.image.repository.
registry: ""

image:
  # Name of the operator's image.
  repository: zab-operator
  # Tag; the chart's appVersion if empty.
  tag: ""
  # Digest, such as sha256:…; wins over the tag.
  digest: ""
  # When the kubelet pulls it: IfNotPresent, Always or Never.
  pullPolicy: IfNotPresent

# Secrets with registry credentials for the operator's image, such as [{name: my-registry}] or [my-registry].
imagePullSecrets: []

server:
  image:
    # Name of the image for a new ZabCluster whose spec.image.repository is empty.
    repository: zab-server
  # Version for a new ZabCluster whose spec.version is empty; the chart's appVersion if empty.
  # Ensembles that exist keep theirs.
  version: ""

crds:
  # Install and upgrade the definition of ZabCluster. It stays when the release is uninstalled, and so do
  # all ensembles. One that belongs to another release is left alone. Set false when it is installed by
  # other means.
  install: true

# With the definition, a ValidatingAdmissionPolicy that refuses nothing: kubectl warns of a zone whose loss
# takes the majority.
admissionWarnings: true

# The only namespaces to watch; all if there are none. With namespaces the operator has no rights outside
# of them. The deprecated `watchNamespace: team-a` names one namespace, and applies while this list is empty.
watchNamespaces: []

# Name of all objects of the release, instead of one made from the release's name.
fullnameOverride: ""
# Further labels of all objects; those of the chart win.
commonLabels: {}

# Operators: one works, others stand by. With 0 nobody does, and all ensembles go on as they are.
replicas: 1

# With several replicas, one may be evicted at a time, and they prefer different nodes unless `affinity`
# says otherwise.
podDisruptionBudget:
  enabled: true

# Log format: text or json.
logFormat: json
# What is logged, as for RUST_LOG.
logFilter: info,kube_runtime=warn
# Further arguments of `zab-operator run`; a later one wins over an earlier.
extraArgs: []
# Further variables of the operator, as in a container's `env`. One with the name of ours replaces it.
extraEnv: []

# CPU and memory of the operator. One ensemble takes 16 MiB, a thousand take 225.
resources:
  requests:
    cpu: 20m
    memory: 32Mi
  limits:
    memory: 512Mi

# Labels a node must have to run the operator.
nodeSelector: {}
# Taints that the operator's pod tolerates.
tolerations: []
# Affinity of the operator's pod.
affinity: {}
# How the operator's pods are spread, as in a pod's `topologySpreadConstraints`.
topologySpreadConstraints: []
# Priority class of the operator's pod.
priorityClassName: ""
# Further labels of the operator's pod; those of the chart win.
podLabels: {}
# Further annotations of the operator's pod.
podAnnotations: {}

# Both together are the restricted pod security standard. OpenShift chooses the ids itself: set runAsUser
# and runAsGroup to null there.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  seccompProfile:
    type: RuntimeDefault
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]

serviceAccount:
  # Make one for the operator.
  create: true
  # Its name; that of the release's objects if empty. Without `create` it must exist.
  name: ""
  # Annotations of the one that is made.
  annotations: {}

rbac:
  # Let the cluster's roles `view`, `edit` and `admin` cover ZabCluster.
  aggregate: true

metrics:
  # Port of /metrics, /livez and /readyz, in the pod and in the Service.
  port: 8080
  podMonitor:
    # Make PodMonitors for the Prometheus Operator: of the operator, and of the servers it runs.
    enabled: false
    # How often to scrape.
    interval: 30s
    # Further labels, which a Prometheus may select by.
    labels: {}

networkPolicy:
  # Let others reach nothing of the operator but its metrics port.
  enabled: false
