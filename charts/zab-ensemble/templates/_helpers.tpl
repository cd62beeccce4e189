{{/* The labels and annotations of the chart's own objects. A policy that requires spec.commonMetadata covers them too. */}}
{{- define "zab-ensemble.metadata" -}}
{{- $common := (.Values.spec).commonMetadata | default dict -}}
{{- $own := dict "app.kubernetes.io/name" "zab-ensemble" "app.kubernetes.io/instance" .Release.Name "app.kubernetes.io/managed-by" .Release.Service -}}
namespace: {{ .Release.Namespace | quote }}
labels:
  {{- merge $own ($common.labels | default dict) | toYaml | nindent 2 }}
{{- with merge (include "zab-ensemble.warning" . | fromYaml) ($common.annotations | default dict) }}
annotations:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- end -}}

{{/*
Helm 4 drops a key without a value from a parent's values.yaml, so `users: {orders: }` arrives as `users: {}`. That is also a
valid value, so the chart only warns. Helm hides the notes of a dependency, but prints the warning that zab-operator's
admission policy makes of this annotation.
*/}}
{{- define "zab-ensemble.warning" -}}
{{- $isEmpty := and (kindIs "map" .Values.users) (not .Values.users) -}}
{{- if and $isEmpty (not .Chart.IsRoot) (not (hasPrefix "v3" .Capabilities.HelmVersion.Version)) -}}
zab.dev/chart-warning: >-
  {{ .Chart.Name }}.users is empty, so no user is created; Helm 4 drops a key without a value, so write each user as
  `NAME: {}`, or remove `users` if you want none
{{- end -}}
{{- end -}}
