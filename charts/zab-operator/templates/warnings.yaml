{{- include "zab-operator.upgradeValues" . }}
{{- /* The rules of a definition can only refuse. What is allowed, and costs something, is told by this. */}}
{{- if and .Values.admissionWarnings (eq (include "zab-operator.definition" .) "yes") }}
{{- $name := include "zab-operator.globalName" . | replace ":" "." }}
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name | quote }}
  labels:
    {{- include "zab-operator.labels" . | nindent 4 }}
spec:
  failurePolicy: Ignore
  matchConstraints:
    resourceRules:
      - apiGroups: [zab.dev]
        apiVersions: [v1]
        resources: [zabclusters]
        operations: [CREATE, UPDATE]
  variables:
    - name: active
      expression: object.spec.zones.filter(z, z.state == 'Active')
    # Of voters that are spread evenly only one zone of fewer than three has too many: the first.
    - name: main
      expression: >-
        variables.active.filter(z, has(z.voters)
          ? z.voters > (object.spec.replicas - 1) / 2
          : variables.active.size() < 3)
  validations:
    - expression: variables.main.size() == 0
      messageExpression: >-
        'zone ' + string(variables.main[0].name) + ' holds a majority of the voters: while it is away nobody is served,
        and if it is lost for good, acknowledged writes may be lost with it; three zones, none with a majority, prevent both'
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $name | quote }}
  labels:
    {{- include "zab-operator.labels" . | nindent 4 }}
spec:
  policyName: {{ $name | quote }}
  validationActions: [Warn]
{{- end }}
