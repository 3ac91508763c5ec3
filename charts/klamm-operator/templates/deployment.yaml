apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ include "klamm.name" . }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "klamm.labels" . | nindent 4 }}
spec:
  replicas: {{ .Values.replicas }}
  selector:
    matchLabels: {{- include "klamm.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- with .Values.podLabels }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
        {{- include "klamm.labels" . | nindent 8 }}
      annotations:
        {{- if .Values.monitoring.annotations }}
        prometheus.io/scrape: "true"
        prometheus.io/port: "9644"
        {{- end }}
        {{- with .Values.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      serviceAccountName: {{ include "klamm.name" . }}
      enableServiceLinks: false
      terminationGracePeriodSeconds: 10
      securityContext:
        runAsNonRoot: true
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: operator
          image: {{ include "klamm.image" . }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args: [operator, --log-format, json, --lease, {{ include "klamm.lease" . }}]
          env:
            - {name: KLAMM_LOG, value: {{ .Values.logLevel | quote }}}
            - {name: KLAMM_BROKER_IMAGE, value: {{ include "klamm.image" . | quote }}}
            - {name: KLAMM_WATCH_NAMESPACES, value: {{ join "," .Values.watchNamespaces | quote }}}
            - {name: KLAMM_POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: KLAMM_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            {{- with include "klamm.pullSecrets" . }}
            - {name: KLAMM_BROKER_PULL_SECRETS, value: {{ quote . }}}
            {{- end }}
            {{- with .Values.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports:
            - {name: http, containerPort: 9644}
          livenessProbe:
            httpGet: {path: /livez, port: http}
            # Tolerate a busy operator: after a restart it would have to redo all its work.
            timeoutSeconds: 10
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            periodSeconds: 2
          resources: {{- toYaml .Values.resources | nindent 12 }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          terminationMessagePolicy: FallbackToLogsOnError
      {{- with include "klamm.pullSecrets" . }}
      imagePullSecrets:
        {{- range splitList "," . }}
        - name: {{ . }}
        {{- end }}
      {{- end }}
      {{- with .Values.nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.affinity }}
      affinity: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ . }}
      {{- end }}
