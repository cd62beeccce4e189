{{- include "zab-operator.upgradeValues" . }}
{{- /* A user who has switched the warnings off may lack the permission to create admission policies. */}}
{{- $protect := (.Values.crds).protect }}
{{- $protect = kindIs "bool" $protect | ternary $protect .Values.admissionWarnings }}
{{- if and $protect (eq (include "zab-operator.definition" .) "yes") }}
{{- $name := printf "%s.keep-crds" (include "zab-operator.globalName" . | replace ":" ".") }}
# Deleting a CRD deletes all its ensembles, and `kubectl delete --filename` ignores the annotations that keep it.
# Helm renders this policy after the CRDs, so the policy still exists when kubectl reaches them.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name | quote }}
  labels:
    {{- include "zab-operator.labels" . | nindent 4 }}
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [apiextensions.k8s.io]
        apiVersions: [v1]
        resources: [customresourcedefinitions]
        resourceNames:
          - zabclusters.zab.dev
          - zabobserverpools.zab.dev
          - zabusers.zab.dev
          - zabbackups.zab.dev
          - zabbackupschedules.zab.dev
        operations: [DELETE]
  validations:
    - expression: oldObject.metadata.?annotations[?'zab.dev/allow-deletion'].orValue('') == 'true'
      reason: Forbidden
      message: >-
        the CRD is kept, because deleting it deletes its resources in all namespaces. If you are uninstalling the
        operator, this is expected: do not repeat the command, because it also removes this policy. To delete the CRD,
        annotate it with zab.dev/allow-deletion=true
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $name | quote }}
  labels:
    {{- include "zab-operator.labels" . | nindent 4 }}
spec:
  policyName: {{ $name | quote }}
  validationActions: [Deny]
{{- end }}
