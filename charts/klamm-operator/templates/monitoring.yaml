{{- if include "klamm.isMonitored" . }}
{{- $name := include "klamm.name" . }}
{{- $monitoring := .Values.monitoring }}
{{- if $monitoring.podMonitor.enabled }}
# Scrapes brokers in all watched namespaces and labels each series with its Cluster.
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "klamm.monitoringLabels" . | nindent 4 }}
spec:
  namespaceSelector:
    {{- if .Values.watchNamespaces }}
    matchNames: {{- toYaml (append .Values.watchNamespaces .Release.Namespace | uniq) | nindent 6 }}
    {{- else }}
    any: true
    {{- end }}
  selector:
    matchLabels: {app.kubernetes.io/name: klamm}
    matchExpressions:
      - {key: app.kubernetes.io/component, operator: In, values: [broker, operator]}
  podTargetLabels: [klamm.io/cluster, app.kubernetes.io/instance]
  podMetricsEndpoints:
    - {port: http, interval: {{ $monitoring.podMonitor.interval }}}
{{- end }}
{{- if $monitoring.rules.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "klamm.monitoringLabels" . | nindent 4 }}
spec:
  groups:
    {{- range list "brokers" "operator" }}
    {{- $rules := $.Files.Get (printf "rules/%s.yaml" .) }}
    {{- $rules = replace "docs/runbooks/" (printf "%sdocs/runbooks/" $monitoring.rules.runbooks) $rules }}
    {{- $rules = replace `namespace="klamm-system"` (printf "namespace=%q" $.Release.Namespace) $rules }}
    {{- $rules = replace `instance="klamm-operator"` (printf "instance=%q" $.Release.Name) $rules }}
    {{- toYaml (fromYaml $rules).groups | nindent 4 }}
    {{- end }}
{{- end }}
{{- if $monitoring.dashboards.enabled }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-dashboards
  namespace: {{ .Release.Namespace }}
  labels:
    {{ $monitoring.dashboards.label }}: {{ $monitoring.dashboards.labelValue | quote }}
    {{- include "klamm.monitoringLabels" . | nindent 4 }}
  {{- with $monitoring.dashboards.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
data:
  {{- range $path, $_ := .Files.Glob "dashboards/*.json" }}
  klamm-{{ base $path }}: |-
    {{- $.Files.Get $path | trim | nindent 4 }}
  {{- end }}
{{- end }}
{{- end }}
