{{- if (.Values.podDisruptionBudget).enabled }}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "klamm.name" . }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "klamm.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels: {{- include "klamm.selector" . | nindent 6 }}
{{- end }}
