{{- $keda := .Values.monitoring.keda }}
{{- range $keda.consumers }}
---
# A consumer group that grows with what it has yet to read, by KEDA and the Prometheus that watches the brokers.
apiVersion: keda.sh/v1alpha1
kind: ScaledObject
metadata:
  name: {{ .deployment | quote }}
  namespace: {{ .namespace | quote }}
  labels: {{- include "klamm.monitoringLabels" $ | nindent 4 }}
spec:
  scaleTargetRef: {name: {{ .deployment | quote }}}
  # One always reads: without a member there may be no commit, and without one nobody knows the lag.
  minReplicaCount: 1
  maxReplicaCount: {{ .maxReplicas | int }}
  triggers:
    - type: prometheus
      metadata:
        serverAddress: {{ $keda.prometheus | quote }}
        # One broker tells it; two jobs may scrape that one.
        query: {{ printf "max(klamm_group_lag_records{namespace=%q,klamm_io_cluster=%q,group=%q,topic=%q})" (.clusterNamespace | default .namespace) .cluster .group .topic | quote }}
        threshold: {{ .recordsPerReplica | default 1000 | int | quote }}
        # While a partition has no leader the lag is not known, which is not that there is none.
        ignoreNullValues: "false"
{{- end }}
