image:
  # -- Repository of the image, for operator and brokers alike
  repository: klamm
  # -- Tag; the chart's appVersion if empty
  tag: ""
  # -- When the image is pulled
  pullPolicy: IfNotPresent
# -- Names of Secrets with which the image is pulled
imagePullSecrets: []
# -- How many operators run; one of them writes, the others wait for its lease
replicas: 1
# -- Namespaces whose resources are reconciled. All of them if empty; else rights are given there only. Each belongs to one
# release: two that look at it undo each other's work
watchNamespaces: []
# -- Whether an uninstall lets Topics and ConsumerGroups go, so that they and their namespaces can be deleted when no
# operator follows their deletion policies any more
releaseOnUninstall: true
# -- Log levels, such as info or operator=debug,info
logLevel: info
resources:
  requests: {cpu: 50m, memory: 32Mi}
  # About 11 MiB for each thousand Topics; who reaches it is killed again and again.
  limits: {memory: 512Mi}
serviceAccount:
  # -- Annotations of the service account
  annotations: {}
# -- Further labels of the pods
podLabels: {}
# -- Further annotations of the pods
podAnnotations: {}
nodeSelector: {}
tolerations: []
affinity: {}
priorityClassName: ""
monitoring:
  # -- Whether Prometheus' operator is told what to scrape and when to alert, and Grafana gets dashboards; `auto` is
  # where that operator is installed
  enabled: auto
  # -- Annotations by which a Prometheus without an operator finds this one's metrics; those of brokers always have them
  annotations: true
  # -- Further labels of what is made for monitoring, such as the `release` that a Prometheus looks for
  labels: {}
  podMonitor:
    # -- Whether there is a PodMonitor for operator and brokers, in all namespaces where they may be
    enabled: true
    # -- How often metrics are read
    interval: 30s
  rules:
    # -- Whether there is a PrometheusRule with what is recorded and alerted on
    enabled: true
    # -- What stands before `docs/runbooks/` in the links of alerts, such as https://example.org/klamm/
    runbooks: ""
  dashboards:
    # -- Whether there is a ConfigMap with the dashboards
    enabled: true
    # -- The label by which Grafana's sidecar finds it
    label: grafana_dashboard
    # -- The value of that label
    labelValue: "1"
    # -- Annotations of the ConfigMap, such as the sidecar's `grafana_folder`
    annotations: {}
  keda:
    # -- Where KEDA asks for the lag
    prometheus: http://prometheus-operated.monitoring.svc:9090
    # -- Deployments of consumers that KEDA is to scale by their group's lag in a topic: `deployment`, `namespace`,
    # `cluster`, `group`, `topic`, `maxReplicas`, and maybe `recordsPerReplica` (1000) and `clusterNamespace`
    consumers: []
