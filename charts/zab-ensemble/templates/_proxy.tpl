{{/*
An item of initContainers that runs `zab proxy` as a sidecar. The application connects to 127.0.0.1:2181.
It has no probe, because Istio would send that to an agent that starts later. It takes a dictionary:

  chart      this chart's context, (index .Subcharts "zab-ensemble"), for global.imageRegistry, the default image and the user
  image      the zab-server image, by default that of this chart's version
  volume     the pod's volume with the connection Secret of a ZabCluster or a ZabUser
  port       the port for the application, by default 2181
  httpPort   the port of the health checks and the metrics, by default 9181
  container  fields that replace those of the container, such as resources
*/}}
{{- define "zab-ensemble.proxy" -}}
{{- $container := include "zab-ensemble.proxyContainer" . | fromYaml -}}
{{- range $field, $value := .container }}{{ $_ := set $container $field $value }}{{ end -}}
{{- list $container | toYaml -}}
{{- end -}}

{{- define "zab-ensemble.proxyContainer" -}}
{{- $image := .image -}}
{{- with .chart -}}
{{- $tag := empty $image | ternary (print ":" .Chart.AppVersion | replace "+" "_") "" -}}
{{- $image = print (include "zab-ensemble.repository" (list . ($image | default ((.Values.spec).image).repository))) $tag -}}
{{- end -}}
name: zab-proxy
image: {{ required "zab-ensemble.proxy needs `chart`, or the zab-server image as `image`" $image | quote }}
restartPolicy: Always
command: [/usr/local/bin/zab, proxy]
args:
  - --binding=/zookeeper
  - --listen=127.0.0.1:{{ .port | default 2181 }}
  - --http=0.0.0.0:{{ .httpPort | default 9181 }}
ports:
  - { name: zab-proxy, containerPort: {{ .httpPort | default 9181 }} }
volumeMounts:
  - name: {{ required "zab-ensemble.proxy needs `volume`, the volume with the connection Secret" .volume | quote }}
    mountPath: /zookeeper
    readOnly: true
resources:
  {{- /* A LimitRange often allows at most 500m, or limits of at most four times the requests. */}}
  requests: { cpu: 100m, memory: 64Mi }
  limits: { cpu: 400m, memory: 256Mi }
securityContext:
  {{- /* The pod's own user may be root. OpenShift assigns a user, and refuses any other. */}}
  {{- if and .chart (not (.chart.Capabilities.APIVersions.Has "security.openshift.io/v1")) }}
  runAsUser: 65532
  {{- end }}
  runAsNonRoot: true
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: { drop: [ALL] }
  seccompProfile: { type: RuntimeDefault }
{{- end -}}
