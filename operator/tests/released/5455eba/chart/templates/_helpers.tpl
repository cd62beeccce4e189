{{/* Name of all objects of the release. */}}
{{- define "zab-operator.name" -}}
{{- if .Values.fullnameOverride -}}
{{- .Values.fullnameOverride | trunc 50 | trimSuffix "-" -}}
{{- else if contains .Chart.Name .Release.Name -}}
{{- .Release.Name | replace "." "-" | trunc 50 | trimSuffix "-" -}}
{{- else -}}
{{- printf "%s-%s" .Release.Name .Chart.Name | replace "." "-" | trunc 50 | trimSuffix "-" -}}
{{- end -}}
{{- end -}}

{{/* Name of objects outside of the release's namespace, where releases of other namespaces have theirs too. */}}
{{- define "zab-operator.globalName" -}}
{{ include "zab-operator.name" . }}:{{ .Release.Namespace }}
{{- end -}}

{{- define "zab-operator.serviceAccount" -}}
{{- if (.Values.serviceAccount).create -}}
{{- .Values.serviceAccount.name | default (include "zab-operator.name" .) -}}
{{- else -}}
{{- (.Values.serviceAccount).name | default "default" -}}
{{- end -}}
{{- end -}}

{{/* What selects the operator's pods; never changed. */}}
{{- define "zab-operator.selector" -}}
app.kubernetes.io/name: zab-operator
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{/* The chart's labels, which no value changes. */}}
{{- define "zab-operator.ownLabels" -}}
{{ include "zab-operator.selector" . }}
app.kubernetes.io/component: operator
app.kubernetes.io/part-of: zab
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version }}
{{- end -}}

{{/* Labels of all objects. */}}
{{- define "zab-operator.labels" -}}
{{- $own := include "zab-operator.ownLabels" . | fromYaml -}}
{{- merge $own (.Values.commonLabels | default dict) | toYaml -}}
{{- end -}}

{{/* Labels of the operator's pods. */}}
{{- define "zab-operator.podLabels" -}}
{{- $own := include "zab-operator.labels" . | fromYaml -}}
{{- merge $own (.Values.podLabels | default dict) | toYaml -}}
{{- end -}}

{{/* A name of an image with the registry before it: list of the context and the name. */}}
{{- define "zab-operator.repository" -}}
{{- with (index . 0).Values.registry }}{{ . | trimSuffix "/" }}/{{ end -}}
{{- index . 1 -}}
{{- end -}}

{{- define "zab-operator.image" -}}
{{- $image := .Values.image | default dict -}}
{{- include "zab-operator.repository" (list . ($image.repository | default "zab-operator")) -}}
{{- if $image.digest }}@{{ $image.digest }}{{ else }}:{{ $image.tag | default .Chart.AppVersion }}{{ end -}}
{{- end -}}

{{- define "zab-operator.serverRepository" -}}
{{- include "zab-operator.repository" (list . (((.Values.server).image).repository | default "zab-server")) -}}
{{- end -}}

{{- define "zab-operator.serverVersion" -}}
{{- (.Values.server).version | default .Chart.AppVersion -}}
{{- end -}}

{{- define "zab-operator.port" -}}
{{- (.Values.metrics).port | default 8080 -}}
{{- end -}}

{{/*
Whether this release has the definitions of ZabCluster and of ZabObserverPool: `yes`; or `no`; or the release that they belong to.
Helm would refuse to install what another release made, and one that was uninstalled leaves it behind.
*/}}
{{- define "zab-operator.definition" -}}
{{- if not (.Values.crds).install -}}
no
{{- else -}}
{{- $own := printf "%s/%s" .Release.Namespace .Release.Name -}}
{{- $answer := "yes" -}}
{{- range list "zabobserverpools.zab.dev" "zabclusters.zab.dev" -}}
{{- $live := lookup "apiextensions.k8s.io/v1" "CustomResourceDefinition" "" . -}}
{{- $annotations := ($live.metadata).annotations | default dict -}}
{{- $owner := printf "%s/%s" (index $annotations "meta.helm.sh/release-namespace" | default "") (index $annotations "meta.helm.sh/release-name" | default "") -}}
{{- if and $live (ne $owner $own) -}}{{- $answer = $owner -}}{{- end -}}
{{- end -}}
{{ $answer }}
{{- end -}}
{{- end -}}

{{/* The operator's own variables. */}}
{{- define "zab-operator.env" -}}
- name: RUST_LOG
  value: {{ .Values.logFilter | default "info" | quote }}
- name: POD_NAMESPACE
  valueFrom:
    fieldRef:
      fieldPath: metadata.namespace
- name: POD_NAME
  valueFrom:
    fieldRef:
      fieldPath: metadata.name
{{- end -}}

{{/* What the operator may do where it watches. Secrets and nodes are not among it. */}}
{{- define "zab-operator.rules" -}}
# The resources it serves. It never writes their spec.
- apiGroups: [zab.dev]
  resources: [zabclusters, zabobserverpools]
  verbs: [get, list, watch]
# Its answers. Status is applied, which is a patch.
- apiGroups: [zab.dev]
  resources: [zabclusters/status, zabobserverpools/status]
  verbs: [patch]
# Owner references with blockOwnerDeletion need this where that is enforced.
- apiGroups: [zab.dev]
  resources: [zabclusters/finalizers, zabobserverpools/finalizers]
  verbs: [update]
# One StatefulSet per zone. They end with their resource, by the garbage collector; they are deleted only
# when the spec changes before any ensemble has formed.
- apiGroups: [apps]
  resources: [statefulsets]
  verbs: [get, list, watch, create, patch, delete]
# Services for peers and for clients.
- apiGroups: [""]
  resources: [services]
  verbs: [get, list, watch, create, patch]
# The record of the ensemble (created, replaced once) and the revisions (applied, deleted).
- apiGroups: [""]
  resources: [configmaps]
  verbs: [get, list, watch, create, update, patch, delete]
# The password by which members are changed: made once, and read when they are.
- apiGroups: [""]
  resources: [secrets]
  verbs: [get, create, patch]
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
# Volumes are marked with their server and grown. Claims that got none are deleted, and those of servers
# that left, where the spec says so.
- apiGroups: [""]
  resources: [persistentvolumeclaims]
  verbs: [get, list, watch, patch, delete]
# Why pods cannot be made, which only the events of their StatefulSets say.
- apiGroups: [""]
  resources: [events]
  verbs: [list]
# What it does, told where people look for it.
- apiGroups: [events.k8s.io]
  resources: [events]
  verbs: [create]
{{- end -}}
