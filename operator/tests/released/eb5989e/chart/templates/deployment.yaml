apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ include "zab-operator.name" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "zab-operator.labels" . | nindent 4 }}
spec:
  replicas: {{ .Values.replicas }}
  # The lease lets one work at a time; the old one releases it when it ends.
  strategy:
    type: Recreate
  selector:
    matchLabels:
      {{- include "zab-operator.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- with .Values.podLabels }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
        {{- include "zab-operator.labels" . | nindent 8 }}
      {{- with .Values.podAnnotations }}
      annotations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      serviceAccountName: {{ include "zab-operator.name" . }}
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets:
        {{- range . }}
        - name: {{ . }}
        {{- end }}
      {{- end }}
      securityContext:
        {{- include "zab-operator.podSecurityContext" . | nindent 8 }}
      containers:
        - name: operator
          image: {{ include "zab-operator.image" . | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args:
            - run
            - --metrics-address=0.0.0.0:{{ .Values.metrics.port }}
            - --server-image-repository={{ .Values.server.image.repository }}
            - --server-version={{ .Values.server.version | default .Chart.AppVersion }}
            - --log-format={{ .Values.logFormat }}
          env:
            - name: RUST_LOG
              value: {{ .Values.logFilter | quote }}
            - name: WATCH_NAMESPACE
              value: {{ .Values.watchNamespace | quote }}
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
          ports:
            - name: metrics
              containerPort: {{ .Values.metrics.port }}
          livenessProbe:
            httpGet:
              path: /livez
              port: metrics
            periodSeconds: 10
            failureThreshold: 3
          readinessProbe:
            httpGet:
              path: /readyz
              port: metrics
            periodSeconds: 2
          resources:
            {{- toYaml .Values.resources | nindent 12 }}
          securityContext:
            {{- include "zab-operator.containerSecurityContext" . | nindent 12 }}
      {{- with .Values.nodeSelector }}
      nodeSelector:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.affinity }}
      affinity:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ . }}
      {{- end }}
