# Alerting rules for the operator and the conditions of resources, used like brokers.yaml. Every replica of the operator
# reports the same resources, hence `max`. operator_test.yaml shows when each alert fires.
groups:
  - name: klamm-operator
    rules:
      # Selects one Helm release, because another release's operator is no substitute. The chart fills in its own
      # namespace and name.
      - alert: KlammOperatorMissing
        expr: |
          max by (namespace, app_kubernetes_io_instance) (
            klamm_operator_leader{namespace="klamm-system", app_kubernetes_io_instance="klamm-operator"}
          ) == 0
          or absent(klamm_operator_leader{namespace="klamm-system", app_kubernetes_io_instance="klamm-operator"})
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: >-
            Release {{ $labels.namespace }}/{{ $labels.app_kubernetes_io_instance }} has had no active operator for 10
            minutes
          description: >-
            Brokers keep running, but resources are not reconciled and no broker is restarted, drained or replaced.
          runbook_url: docs/runbooks/operator.md

      - alert: KlammOperatorTaskRestarts
        expr: |
          sum by (namespace, task) (increase(klamm_operator_task_restarts_total[1h])) > 0
        labels: {severity: warning}
        annotations:
          summary: The task {{ $labels.task }} of the operator in {{ $labels.namespace }} has panicked
          description: The operator has restarted it. While it keeps panicking, its work is not done.
          runbook_url: docs/runbooks/task-restarts.md

      # KlammNoController fires sooner, but misses unscheduled pods, which have no address to scrape.
      - alert: KlammClusterDown
        expr: |
          max by (namespace, klamm_io_cluster) (max_over_time(klamm_active_controller[1d])) > 0
          unless on (namespace, klamm_io_cluster) klamm_active_controller
          and on (namespace, klamm_io_cluster) label_replace(
            label_replace(
              klamm_operator_condition{
                resource=~"Cluster .+", type="Ready", reason!~"Hibernated|Paused|Fenced|Deleting"
              },
              "namespace", "$1", "resource", "Cluster (.+)/.+"
            ),
            "klamm_io_cluster", "$1", "resource", "Cluster .+/(.+)"
          )
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: No broker of {{ $labels.namespace }}/{{ $labels.klamm_io_cluster }} has responded for 10 minutes
          description: >-
            The Cluster should be running but is unavailable to clients. See its Ready condition for the cause.
          runbook_url: docs/runbooks/cluster-not-ready.md

      # A Cluster that is hibernated, fenced or being deleted is in the requested state. Other alerts tell whether
      # clients are affected.
      - alert: KlammClusterNotReady
        expr: |
          max by (resource) (
            klamm_operator_condition{resource=~"Cluster .+", type="Ready", reason!~"Hibernated|Paused|Fenced|Deleting"}
          ) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.resource }} has not been ready for 10 minutes
          description: Fewer brokers are ready than the spec requests. See the Ready condition for the cause.
          runbook_url: docs/runbooks/cluster-not-ready.md

      - alert: KlammStalled
        expr: max by (resource, reason) (klamm_operator_condition{type="Stalled", reason!="TaskFailed"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.resource }} is stalled: {{ $labels.reason }}
          description: >-
            The resource cannot reach its desired state without intervention. See its Stalled condition for the cause.
          runbook_url: docs/runbooks/stalled.md

      - alert: KlammDataAtRisk
        expr: |
          max by (resource, type, reason) (klamm_operator_condition{
            type=~"VolumeAtRisk|RecordsKept|RecordsLost" # generated: critical conditions
          }) > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: >-
            {{ $labels.resource }} has the condition {{ $labels.type }}
          description: Records were deleted or are about to be. The condition says how they can still be saved.
          runbook_url: docs/runbooks/conditions.md

      - alert: KlammNeedsAttention
        expr: |
          max by (resource, type, reason) (klamm_operator_condition{
            type=~"NamespaceUnwatched|RackUnknown|StorageDiffers|Unreplicated|VolumesUnprotected|ConsoleReady|StoragePending|ConfigLeftover" # generated: other conditions
          }) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.resource }} has had the condition {{ $labels.type }} for 30 minutes
          description: The resource works, but differs from its spec or is less safe than it seems. The condition has a hint.
          runbook_url: docs/runbooks/conditions.md

      - alert: KlammConnectorFailing
        expr: |
          max by (resource) (increase(klamm_operator_connector_restarts_total[3m])) > 0
          or max by (resource) (klamm_operator_connector_tasks{state="FAILED"}) > 0
          or max by (resource) (klamm_operator_condition{type="Stalled", reason="TaskFailed"}) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.resource }} has been failing for 10 minutes
          description: A task has failed, or fails after each restart. The status has the cause.
          runbook_url: docs/runbooks/connect.md

      - alert: KlammConnectorStalled
        expr: max by (resource, reason) (klamm_operator_condition{type="Progressing"}) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.resource }} makes no progress: {{ $labels.reason }}
          description: Its offsets stand still, or a topic is missing. Its Progressing condition has the cause.
          runbook_url: docs/runbooks/connect.md

      - alert: KlammConnectWorkersMissing
        expr: |
          max by (resource) (klamm_operator_connect_workers{state="ready"})
          < max by (resource) (klamm_operator_connect_workers{state="desired"})
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.resource }} has lacked a worker for 15 minutes
          description: The remaining workers, if any, run all tasks. See the Ready condition for the cause.
          runbook_url: docs/runbooks/connect.md

      - alert: KlammRolloutBlocked
        expr: max by (resource) (klamm_operator_condition{type="RolloutBlocked"}) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: The rolling restart of {{ $labels.resource }} has been blocked for 30 minutes
          description: >-
            No remaining broker can be restarted safely. Those brokers keep running with their previous configuration.
          runbook_url: docs/runbooks/change-stuck.md

      # A scale-down first moves all replicas off the leaving brokers, which can take a long time.
      - alert: KlammChangeStuck
        expr: max by (resource) (klamm_operator_condition{type="Reconciling"}) > 0
        for: 6h
        labels: {severity: warning}
        annotations:
          summary: A change to {{ $labels.resource }} has not finished after 6 hours
          description: Brokers are still starting, restarting or draining. See the Reconciling condition for details.
          runbook_url: docs/runbooks/change-stuck.md

      - alert: KlammReconcileStuck
        expr: time() - max by (resource) (klamm_operator_reconcile_start_time_seconds) > 900
        labels: {severity: warning}
        annotations:
          summary: A reconcile of {{ $labels.resource }} has been running for {{ $value | humanizeDuration }}
          description: A reconcile normally takes seconds. Other resources of the same Cluster are queued behind it.
          runbook_url: docs/runbooks/operator.md

      - alert: KlammOperatorBlind
        expr: max by (namespace, pod, instance) (klamm_operator_silent_watches) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The operator has {{ $value }} failing watch(es)
          description: An RBAC permission or a CRD is missing. The affected resources are not reconciled.
          runbook_url: docs/runbooks/operator.md

      # Uses the lag limits in the ConsumerGroup's spec.
      - alert: KlammGroupBehind
        expr: |
          max by (resource, reason) (klamm_operator_condition{resource=~"ConsumerGroup .+", type="LagHealthy"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.resource }} is lagging: {{ $labels.reason }}
          description: The group exceeds the lag limits in its ConsumerGroup resource, or is making no progress.
          runbook_url: docs/runbooks/group-behind.md
