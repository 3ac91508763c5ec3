# `promtool test rules operator_test.yaml`; `cargo xtask check dashboards` does so too.
rule_files: [operator.yaml]
evaluation_interval: 1m
tests:
  - name: each alert fires for what it is about
    interval: 1m
    input_series:
      - series: 'klamm_operator_leader{namespace="klamm-system",app_kubernetes_io_instance="klamm-operator",pod="a"}'
        values: '0x420'
      # That of another release does its own work.
      - series: 'klamm_operator_leader{namespace="klamm-system",app_kubernetes_io_instance="klamm-shop",pod="c"}'
        values: '1x420'
      - {series: 'klamm_operator_silent_watches{pod="a"}', values: '1x420'}
      - {series: 'klamm_operator_reconcile_start_time_seconds{resource="Topic shop/slow"}', values: '60x420'}
      - series: 'klamm_operator_condition{resource="Cluster shop/down",type="Ready",reason="BrokerDown"}'
        values: '1 _ 1 _x417'
      - series: 'klamm_operator_condition{resource="Cluster shop/down",type="Ready",reason="Creating"}'
        values: '_ 1 _ 1x417'
      # Its pods wait for machines: there is no `up` of them.
      - {series: 'klamm_active_controller{namespace="shop",klamm_io_cluster="gone"}', values: '1x400 stale'}
      - series: 'klamm_operator_condition{resource="Cluster shop/gone",type="Ready",reason="Creating"}'
        values: '_x401 1x18'
      # One of its brokers does: the others serve.
      - {series: 'klamm_active_controller{namespace="shop",klamm_io_cluster="grows"}', values: '1x420'}
      - series: 'klamm_operator_condition{resource="Cluster shop/grows",type="Ready",reason="Creating"}'
        values: '1x420'
      - series: 'klamm_operator_condition{resource="Topic shop/wide",type="Stalled",reason="NotEnoughBrokers"}'
        values: '1x420'
      - {series: 'klamm_operator_condition{resource="Cluster shop/blocked",type="RolloutBlocked"}', values: '1x420'}
      - {series: 'klamm_operator_condition{resource="Cluster shop/leaving",type="Reconciling"}', values: '1x420'}
      - {series: 'klamm_operator_condition{resource="ConsumerGroup shop/late",type="LagHealthy"}', values: '1x420'}
    promql_expr_test:
      - expr: count by (alertname, resource) (ALERTS{alertstate="firing"})
        eval_time: 7h
        exp_samples:
          - {value: 1, labels: '{alertname="KlammOperatorMissing"}'}
          - {value: 1, labels: '{alertname="KlammOperatorBlind"}'}
          - {value: 1, labels: '{alertname="KlammReconcileStuck",resource="Topic shop/slow"}'}
          - {value: 1, labels: '{alertname="KlammClusterDown"}'}
          - {value: 1, labels: '{alertname="KlammClusterNotReady",resource="Cluster shop/down"}'}
          - {value: 1, labels: '{alertname="KlammClusterNotReady",resource="Cluster shop/gone"}'}
          - {value: 1, labels: '{alertname="KlammClusterNotReady",resource="Cluster shop/grows"}'}
          - {value: 1, labels: '{alertname="KlammStalled",resource="Topic shop/wide"}'}
          - {value: 1, labels: '{alertname="KlammRolloutBlocked",resource="Cluster shop/blocked"}'}
          - {value: 1, labels: '{alertname="KlammChangeStuck",resource="Cluster shop/leaving"}'}
          - {value: 1, labels: '{alertname="KlammGroupBehind",resource="ConsumerGroup shop/late"}'}
      # Nobody is woken for what can wait until the morning.
      - expr: count by (alertname, namespace, klamm_io_cluster) (ALERTS{alertstate="firing",severity="critical"})
        eval_time: 7h
        exp_samples:
          - {value: 1, labels: '{alertname="KlammClusterDown",namespace="shop",klamm_io_cluster="gone"}'}

  - name: the table of conditions decides which alert fires, and when
    interval: 1m
    input_series:
      - {series: 'klamm_operator_condition{resource="Topic shop/orders",type="RecordsKept"}', values: '1x40'}
      - {series: 'klamm_operator_condition{resource="Cluster shop/demo",type="Unreplicated"}', values: '1x40'}
      # `kubectl klamm replace` deletes a claim just before its pod.
      - {series: 'klamm_operator_condition{resource="Cluster shop/demo",type="VolumeAtRisk"}', values: '_ _ 1 stale'}
    promql_expr_test:
      - expr: count by (alertname, type) (ALERTS{alertstate="firing",type!=""})
        eval_time: 2m
        exp_samples:
          - {value: 1, labels: '{alertname="KlammDataAtRisk",type="RecordsKept"}'}
      - expr: count by (alertname, type) (ALERTS{alertstate="firing",severity="warning",type!=""})
        eval_time: 31m
        exp_samples:
          - {value: 1, labels: '{alertname="KlammNeedsAttention",type="Unreplicated"}'}

  - name: a release that tells nothing is named, whatever others do
    interval: 1m
    input_series:
      - series: 'klamm_operator_leader{namespace="klamm-system",app_kubernetes_io_instance="klamm-shop",pod="c"}'
        values: '1x20'
    alert_rule_test:
      - eval_time: 15m
        alertname: KlammOperatorMissing
        exp_alerts:
          - exp_labels:
              severity: warning
              namespace: klamm-system
              app_kubernetes_io_instance: klamm-operator
            exp_annotations:
              summary: Release klamm-system/klamm-operator has had no active operator for 10 minutes
              description: >-
                Brokers keep running, but resources are not reconciled and no broker is restarted, drained or replaced.
              runbook_url: docs/runbooks/operator.md

  # One operator follows another; a Cluster rolls for an hour, one hibernates, one starts.
  - name: nothing fires in a roll
    interval: 1m
    input_series:
      - series: 'klamm_operator_leader{namespace="klamm-system",app_kubernetes_io_instance="klamm-operator",pod="a"}'
        values: '1x30 stale'
      - series: 'klamm_operator_leader{namespace="klamm-system",app_kubernetes_io_instance="klamm-operator",pod="b"}'
        values: '0x33 1x86'
      - {series: 'klamm_operator_silent_watches{pod="b"}', values: '10 10 0x117'}
      - series: 'klamm_operator_condition{resource="Cluster shop/demo",type="Reconciling",reason="Rolling"}'
        values: '1x60'
      - {series: 'klamm_operator_condition{resource="Cluster shop/demo",type="RestartPending"}', values: '1x60'}
      - series: 'klamm_operator_condition{resource="Cluster shop/demo",type="RolloutBlocked"}'
        values: '1x5 stale _x9 1x5 stale'
      - {series: 'klamm_active_controller{namespace="shop",klamm_io_cluster="asleep"}', values: '1 stale'}
      - series: 'klamm_operator_condition{resource="Cluster shop/asleep",type="Ready",reason="Hibernated"}'
        values: '1x119'
      - series: 'klamm_operator_condition{resource="Cluster shop/fenced",type="Ready",reason="Fenced"}'
        values: '1x119'
      - series: 'klamm_operator_condition{resource="Cluster shop/new",type="Ready",reason="Creating"}'
        values: '1x4 stale'
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS{alertstate="firing"}[2h])', eval_time: 2h, exp_samples: []}

  - name: a connector that keeps failing and a missing worker alert, but a single restart does not
    interval: 1m
    input_series:
      - {series: 'klamm_operator_connector_restarts_total{resource="Connector shop/failing"}', values: '8x30'}
      - {series: 'klamm_operator_condition{resource="Connector shop/stuck",type="Progressing",reason="NoProgress"}', values: '1x30'}
      - {series: 'klamm_operator_connector_restarts_total{resource="Connector shop/once"}', values: '0x15 1x15'}
      - series: 'klamm_operator_condition{resource="Connector shop/failing",type="Stalled",reason="TaskFailed"}'
        values: '1x30'
      - {series: 'klamm_operator_connect_workers{resource="Connect shop/etl",state="desired"}', values: '2x30'}
      - {series: 'klamm_operator_connect_workers{resource="Connect shop/etl",state="ready"}', values: '1x30'}
    promql_expr_test:
      - expr: count by (alertname, resource) (ALERTS{alertstate="firing",resource!=""})
        eval_time: 30m
        exp_samples:
          - {value: 1, labels: '{alertname="KlammConnectorFailing",resource="Connector shop/failing"}'}
          - {value: 1, labels: '{alertname="KlammConnectorStalled",resource="Connector shop/stuck"}'}
          - {value: 1, labels: '{alertname="KlammConnectWorkersMissing",resource="Connect shop/etl"}'}

  - name: a panic of a task alerts for an hour
    interval: 1m
    input_series:
      - {series: 'klamm_operator_task_restarts_total{task="reconciler"}', values: '0x60 1x29'}
      - {series: 'klamm_operator_task_restarts_total{task="events"}', values: '0x10 1x79'}
    promql_expr_test:
      - expr: count by (alertname, task) (ALERTS{alertstate="firing",task!=""})
        eval_time: 90m
        exp_samples:
          - {value: 1, labels: '{alertname="KlammOperatorTaskRestarts",task="reconciler"}'}
