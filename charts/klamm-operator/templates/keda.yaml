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
  # Keep one consumer running: lag is unknown until the group has committed an offset.
  minReplicaCount: 1
  maxReplicaCount: {{ .maxReplicas | int }}
  triggers:
    - type: prometheus
      metadata:
        serverAddress: {{ $keda.prometheus | quote }}
        # One broker reports the lag, but two jobs may scrape it.
        query: {{ printf "max(klamm_group_lag_records{namespace=%q,klamm_io_cluster=%q,group=%q,topic=%q})" (.clusterNamespace | default .namespace) .cluster .group .topic | quote }}
        threshold: {{ .recordsPerReplica | default 1000 | int | quote }}
        # Lag is unknown, not zero, while a partition has no leader.
        ignoreNullValues: "false"
{{- end }}
