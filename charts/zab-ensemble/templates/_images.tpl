{{/*
The server's image repository. Takes a list of this chart's context and the user's own repository, which may be empty.
A released package names its registry in the annotation zab.dev/registry of Chart.yaml. global.imageRegistry replaces the
host of that registry, but not a host that the user has named. zab-operator.repository has the same rule.
*/}}
{{- define "zab-ensemble.repository" -}}
{{- $chart := index . 0 -}}
{{- $own := index . 1 | default "" -}}
{{- $published := index ($chart.Chart.Annotations | default dict) "zab.dev/registry" | default "" -}}
{{- $repository := $own | default (print $published "/zab-server" | trimPrefix "/") -}}
{{- $global := ($chart.Values.global).imageRegistry -}}
{{- $host := "^(localhost|[^/]*[.:][^/]*)/" -}}
{{- if and $global (not (regexMatch $host $own)) -}}
{{- $repository = print (trimSuffix "/" $global) "/" (regexReplaceAll $host $repository "") -}}
{{- end -}}
{{- $repository -}}
{{- end -}}

{{/* The imagePullSecrets of a pod that runs the server's image, as a list on one line. Takes this chart's context. */}}
{{- define "zab-ensemble.imagePullSecrets" -}}
{{- $secrets := list -}}
{{- $global := (.Values.global).imagePullSecrets | default list -}}
{{- range concat (((.Values.spec).image).pullSecrets | default list) (kindIs "slice" $global | ternary $global list) -}}
{{- $secrets = append $secrets (kindIs "string" . | ternary (dict "name" .) .) -}}
{{- end -}}
{{- $secrets | uniq | toJson -}}
{{- end -}}

{{/* The spec of the ZabCluster, with the global values. Without a global registry, the operator's default applies. */}}
{{- define "zab-ensemble.spec" -}}
{{- $spec := .Values.spec | default dict | deepCopy -}}
{{- $image := $spec.image | default dict -}}
{{- if (.Values.global).imageRegistry -}}
{{- $_ := set $image "repository" (include "zab-ensemble.repository" (list . $image.repository)) -}}
{{- end -}}
{{- if (.Values.global).imagePullSecrets -}}
{{- $names := list -}}
{{- range include "zab-ensemble.imagePullSecrets" . | fromJsonArray }}{{ $names = append $names .name }}{{ end -}}
{{- $_ := set $image "pullSecrets" $names -}}
{{- end -}}
{{- with $image }}{{ $_ := set $spec "image" . }}{{ end -}}
{{- toYaml $spec -}}
{{- end -}}
