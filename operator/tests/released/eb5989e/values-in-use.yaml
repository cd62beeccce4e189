# Every value of this release, set as a user may have set it.
image: { repository: Registry.example.com/zab-operator, pullPolicy: Always }
imagePullSecrets: [regcred]
server: { image: { repository: Registry.example.com/zab-server }, version: "1.10" }
crds: { install: true }
watchNamespace: team-a
replicas: 2
logFormat: text
logFilter: debug
resources: { limits: { memory: 256Mi } }
nodeSelector: { kubernetes.io/os: linux }
tolerations: [{ operator: Exists }]
affinity: { podAntiAffinity: {} }
priorityClassName: system-cluster-critical
podLabels: { app: zab }
podAnnotations: { note: "yes" }
serviceAccount: { annotations: { note: "yes" } }
metrics: { port: 9090 }
