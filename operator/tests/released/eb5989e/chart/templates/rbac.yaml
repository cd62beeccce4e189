{{- $name := include "zab-operator.name" . }}
{{- $kind := ternary "Role" "ClusterRole" (ne .Values.watchNamespace "") }}
# What the operator may do where it watches. Secrets and nodes are not among it.
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ $kind }}
metadata:
  name: {{ $name }}
  {{- if .Values.watchNamespace }}
  namespace: {{ .Values.watchNamespace }}
  {{- end }}
  labels:
    {{- include "zab-operator.labels" . | nindent 4 }}
rules:
  # The resources it serves. It never writes their spec.
  - apiGroups: [zab.dev]
    resources: [zabclusters]
    verbs: [get, list, watch]
  # Its answers. Status is applied, which is a patch.
  - apiGroups: [zab.dev]
    resources: [zabclusters/status]
    verbs: [patch]
  # Owner references with blockOwnerDeletion need this where that is enforced.
  - apiGroups: [zab.dev]
    resources: [zabclusters/finalizers]
    verbs: [update]
  # One StatefulSet per zone. They end with their resource, by the garbage collector.
  - apiGroups: [apps]
    resources: [statefulsets]
    verbs: [get, list, watch, create, patch]
  # Services for peers and for clients.
  - apiGroups: [""]
    resources: [services]
    verbs: [get, list, watch, create, patch]
  # The record of the ensemble (created, replaced once) and the revisions (created, deleted).
  - apiGroups: [""]
    resources: [configmaps]
    verbs: [get, list, watch, create, update, delete]
  # The disruption budget; deleted when none is wanted any more.
  - apiGroups: [policy]
    resources: [poddisruptionbudgets]
    verbs: [get, list, watch, create, patch, delete]
  # Which revision runs, and how it is; pods that do not run and never will are deleted.
  - apiGroups: [""]
    resources: [pods]
    verbs: [list, watch, delete]
  # Running servers are only ever evicted, so that disruption budgets hold.
  - apiGroups: [""]
    resources: [pods/eviction]
    verbs: [create]
  # Volumes are marked with their server and grown. They are never deleted.
  - apiGroups: [""]
    resources: [persistentvolumeclaims]
    verbs: [list, watch, patch]
  # What it does, told where people look for it.
  - apiGroups: [events.k8s.io]
    resources: [events]
    verbs: [create, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ $kind }}Binding
metadata:
  name: {{ $name }}
  {{- if .Values.watchNamespace }}
  namespace: {{ .Values.watchNamespace }}
  {{- end }}
  labels:
    {{- include "zab-operator.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: {{ $kind }}
  name: {{ $name }}
subjects:
  - kind: ServiceAccount
    name: {{ $name }}
    namespace: {{ .Release.Namespace }}
---
# The lease, in the operator's own namespace.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}-lease
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "zab-operator.labels" . | nindent 4 }}
rules:
  # Creation cannot be limited to a name.
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [create]
  # Take, renew and release the one lease.
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    resourceNames: [zab-operator]
    verbs: [get, update]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}-lease
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "zab-operator.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ $name }}-lease
subjects:
  - kind: ServiceAccount
    name: {{ $name }}
    namespace: {{ .Release.Namespace }}
