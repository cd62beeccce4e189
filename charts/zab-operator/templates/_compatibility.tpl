{{/*
Rewrites the values of earlier releases to today's form, in place. Every template that reads an affected value includes
this first. It prints nothing, and a second call changes nothing.
*/}}
{{- define "zab-operator.upgradeValues" -}}
{{- $values := .Values -}}

{{- /*
`helm upgrade --reuse-values` renders with the defaults of the installed chart, so values added since are missing.
A value set to null is missing too, and must stay so. The first chart's defaults are recognized by `watchNamespace`
together with the lack of a later value whose default is empty, which gives no reason to set it to null.
*/ -}}
{{- $hasLaterValues := and (hasKey $values "extraArgs") (hasKey $values "extraEnv") (hasKey $values "commonLabels") -}}
{{- if and (hasKey $values "watchNamespace") (not $hasLaterValues) -}}
{{- include "zab-operator.addMissing" (list $values (include "zab-operator.laterDefaults" . | fromYaml)) -}}
{{- end -}}

{{- if and $values.watchNamespace (not $values.watchNamespaces) -}}
{{- $_ := set $values "watchNamespaces" (list $values.watchNamespace) -}}
{{- end -}}

{{- $secrets := list -}}
{{- range $values.imagePullSecrets -}}
{{- $secrets = append $secrets (kindIs "string" . | ternary (dict "name" .) .) -}}
{{- end -}}
{{- $_ := set $values "imagePullSecrets" $secrets -}}
{{- end -}}

{{/*
The defaults of values.yaml that the first chart lacked and that are not empty. Templates cannot read values.yaml;
e2e/check-chart-upgrades fails when the two differ.
*/}}
{{- define "zab-operator.laterDefaults" -}}
admissionWarnings: true
podDisruptionBudget:
  enabled: true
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
  create: true
rbac:
  aggregate: true
{{- end -}}

{{/* Copies into a map the keys that it lacks, at any depth. Takes a list of that map and the defaults. */}}
{{- define "zab-operator.addMissing" -}}
{{- $values := index . 0 -}}
{{- range $key, $default := index . 1 -}}
{{- if not (hasKey $values $key) -}}
{{- $_ := set $values $key $default -}}
{{- else if and (kindIs "map" $default) (kindIs "map" (get $values $key)) -}}
{{- include "zab-operator.addMissing" (list (get $values $key) $default) -}}
{{- end -}}
{{- end -}}
{{- end -}}
