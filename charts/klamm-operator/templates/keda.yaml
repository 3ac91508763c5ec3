{{- $keda := .Values.monitoring.keda }}
{{- range $keda.consumers }}
---
# Scales a consumer Deployment by its group's lag, which KEDA reads from Prometheus.
apiVersion: keda.sh/v1alpha1
kind: ScaledObject
metadata:
  name: {{ .deployment | quote }}
  namespace: {{ .namespace | quote }}
  labels: {{- include "klamm.monitoringLabels" $ | nindent 4 }}
spec:
  scaleTargetRef: {name: {{ .deployment | quote }}}
  # By default, keep one consumer running: lag is unknown until the group has an offset.
  minReplicaCount: {{ hasKey . "minReplicas" | ternary .minReplicas 1 | int }}
  maxReplicaCount: {{ .maxReplicas | int }}
  triggers:
    - type: prometheus
      metadata:
        serverAddress: {{ $keda.prometheus | quote }}
        # One broker reports the lag, but two jobs may scrape it.
        {{- $labels := printf "namespace=%q,klamm_io_cluster=%q,group=%q,topic=%q" (.clusterNamespace | default .namespace) .cluster .group .topic }}
        {{- if .queue }}
        query: {{ printf "sum(max by (state) (klamm_share_jobs{%s,state=~\"ready|running\"}))" $labels | quote }}
        {{- else }}
        query: {{ printf "max(klamm_group_lag_records{%s})" $labels | quote }}
        {{- end }}
        threshold: {{ .recordsPerReplica | default 1000 | int | quote }}
        # Lag is unknown, not zero, while a partition has no leader.
        ignoreNullValues: "false"
{{- end }}
