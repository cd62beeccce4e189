{{/* The name of the ZabCluster. A parent chart includes it with (index .Subcharts "zab-ensemble"). */}}
{{- define "zab-ensemble.name" -}}
{{- .Values.fullnameOverride | default (printf "%s-zab" (.Release.Name | replace "." "-" | trunc 36 | trimSuffix "-")) -}}
{{- end -}}

{{/* The labels and annotations of the chart's own objects. A policy that requires spec.commonMetadata covers them too. */}}
{{- define "zab-ensemble.metadata" -}}
{{- $common := (.Values.spec).commonMetadata | default dict -}}
{{- $own := dict "app.kubernetes.io/name" "zab-ensemble" "app.kubernetes.io/instance" .Release.Name "app.kubernetes.io/managed-by" .Release.Service -}}
namespace: {{ .Release.Namespace | quote }}
labels:
  {{- merge $own ($common.labels | default dict) | toYaml | nindent 2 }}
{{- with $common.annotations }}
annotations:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- end -}}
