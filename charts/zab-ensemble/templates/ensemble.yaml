{{- $name := include "zab-ensemble.name" . }}
apiVersion: zab.dev/v1
kind: ZabCluster
metadata:
  name: {{ $name | quote }}
  {{- include "zab-ensemble.metadata" . | nindent 2 }}
spec:
  {{- .Values.spec | default dict | toYaml | nindent 2 }}
{{- range $username, $spec := .Values.users }}
---
apiVersion: zab.dev/v1
kind: ZabUser
metadata:
  name: {{ printf "%s-%s" $name $username | quote }}
  {{- include "zab-ensemble.metadata" $ | nindent 2 }}
spec:
  {{- merge (dict "cluster" $name) ($spec | default dict) (dict "username" $username) | toYaml | nindent 2 }}
{{- end }}
