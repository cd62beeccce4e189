{{/*
The name of the ZabCluster. A parent chart includes it with (index .Subcharts "zab-ensemble").
It does not depend on the chart's alias, because another name would replace the ensemble with an empty one.
*/}}
{{- define "zab-ensemble.name" -}}
{{- $suffix := .Values.nameOverride | default "zab" | toString -}}
{{- $release := .Release.Name | replace "." "-" | trunc (sub 39 (len $suffix) | max 1 | int) | trimSuffix "-" -}}
{{- .Values.fullnameOverride | default (printf "%s-%s" $release $suffix) -}}
{{- end -}}

{{/* The name of a ZabUser. Takes a dictionary with `chart`, this chart's context, and `user`, a key of `users`. */}}
{{- define "zab-ensemble.userName" -}}
{{- $name := printf "%s-%s" (include "zab-ensemble.name" .chart) .user | lower | replace "_" "-" -}}
{{- /* Kubernetes allows a dot only between letters or digits. */ -}}
{{- $name = regexReplaceAll `[.-]+\.[.-]*|\.[.-]+` $name "-" | trimAll ".-" -}}
{{- if gt (len $name) 63 -}}
{{- $name = printf "%s-%s" (trunc 54 $name | trimAll ".-") (sha256sum .user | trunc 8) -}}
{{- end -}}
{{- $name -}}
{{- end -}}

{{/* The name of a user's Secret, for a parent chart. Takes the same dictionary, and fails if the user is missing. */}}
{{- define "zab-ensemble.credentials" -}}
{{- if not (hasKey (.chart.Values.users | default dict) .user) -}}
{{- fail (printf "%s.users has no user %s; write `%s: {}`, because Helm 4 drops a key without a value" .chart.Chart.Name .user .user) -}}
{{- end -}}
{{- include "zab-ensemble.userName" . }}-credentials
{{- end -}}

{{/*
Fails if the release already has an object of this kind and name, because one would overwrite the other.
Aliases with equal specs may share an object if each asks for that name with fullnameOverride.
Takes a dictionary with `chart`, `object`, its `spec`, the `source` in the values, and `advice`.
*/}}
{{- define "zab-ensemble.requireUnique" -}}
{{- /* .Release is the only dictionary that all aliases of a chart share. */ -}}
{{- $key := print "zab-ensemble " .object -}}
{{- $this := dict "source" .source "spec" (toJson .spec) "name" .chart.Values.fullnameOverride -}}
{{- $first := get .chart.Release $key | default $this -}}
{{- $isShared := and $first.name $this.name (eq $first.spec $this.spec) -}}
{{- /* A parent may render a template again, for a checksum. */ -}}
{{- if and (ne $first.source .source) (not $isShared) -}}
{{- fail (printf "%s and %s both create the %s; %s" $first.source .source .object .advice) -}}
{{- end -}}
{{- $_ := set .chart.Release $key $first -}}
{{- end -}}
