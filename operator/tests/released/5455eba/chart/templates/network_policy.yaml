{{- if (.Values.networkPolicy).enabled }}
# The operator answers on one port. What it reaches is left open: the API server has no name that a
# policy could select.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "zab-operator.name" . | quote }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "zab-operator.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels:
      {{- include "zab-operator.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports:
        - port: metrics
{{- end }}
