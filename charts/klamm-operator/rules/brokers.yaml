# Recording and alerting rules for brokers. The chart puts them into a PrometheusRule, and a plain Prometheus can list
# this file in `rule_files`. Each series needs the labels `namespace` and `klamm_io_cluster`
# (docs/operations/monitor.md). brokers_test.yaml shows when each alert fires.
groups:
  - name: klamm-brokers
    rules:
      # The share of its storage limit, or of the space on its volume, that a broker uses and cannot free by itself.
      # It is labelled by the broker's id, because a restart changes the address.
      - record: klamm:storage_used:ratio
        expr: |
          max by (namespace, klamm_io_cluster, broker) (
            (
              label_replace(
                (klamm_log_bytes - klamm_log_reclaimable_bytes) / klamm_log_limit_bytes,
                "by", "limit", "", "")
              or (klamm_log_bytes - klamm_log_reclaimable_bytes)
                / (klamm_log_bytes + klamm_disk_available_bytes)
            )
            * on (namespace, pod, instance) group_left (broker)
            max by (namespace, pod, instance, broker) (klamm_broker_info)
          )
      # The brokers that are being restarted, or were in the last five minutes. A new controller may not report the
      # lease yet.
      - record: klamm:restarting:max
        expr: max by (namespace, klamm_io_cluster, broker) (max_over_time(klamm_disruption_lease[5m]))
      # Summaries that are worth keeping longer than the other series.
      - record: klamm:received_bytes:rate5m
        expr: sum by (namespace, klamm_io_cluster) (rate(klamm_topic_received_bytes_total[5m]))
      - record: klamm:sent_bytes:rate5m
        expr: sum by (namespace, klamm_io_cluster) (rate(klamm_topic_sent_bytes_total[5m]))
      - record: klamm:request_duration_seconds:p99_rate5m
        expr: |
          histogram_quantile(0.99, sum by (namespace, klamm_io_cluster, api, le) (
            rate(klamm_request_duration_seconds_bucket[5m])
          ))

      # A topic with one replica is offline while its broker restarts, which takes less than three minutes.
      - alert: KlammPartitionsOffline
        expr: max by (namespace, klamm_io_cluster) (klamm_cluster_offline_partitions) > 0
        for: 3m
        keep_firing_for: 2m
        labels: {severity: critical}
        annotations:
          summary: Cluster {{ $labels.namespace }}/{{ $labels.klamm_io_cluster }} has {{ $value }} offline partition(s)
          description: >-
            No eligible replica is available to lead them. Produce and fetch requests fail until one is back.
          runbook_url: docs/runbooks/partitions-offline.md

      - alert: KlammPartitionsUnderMinIsr
        expr: sum by (namespace, klamm_io_cluster) (klamm_under_min_isr_partitions) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: >-
            Cluster {{ $labels.namespace }}/{{ $labels.klamm_io_cluster }} has {{ $value }} partition(s) under min ISR
          description: >-
            Fewer replicas are in sync than min.insync.replicas, so writes with acks=all are rejected. Consumers can
            still read.
          runbook_url: docs/runbooks/partitions-under-min-isr.md

      # The term excludes a new cluster before its first election. The second part covers a cluster whose brokers all
      # fail their scrapes, and that had a controller within the last day. A hibernated cluster has no pods to scrape,
      # and a fenced broker still responds.
      - alert: KlammNoController
        expr: |
          sum by (namespace, klamm_io_cluster) (klamm_active_controller) == 0
          and max by (namespace, klamm_io_cluster) (klamm_quorum_term) > 0
          or
          count by (namespace, klamm_io_cluster) (up{klamm_io_cluster!=""} == 0)
          unless sum by (namespace, klamm_io_cluster) (klamm_active_controller)
          and max by (namespace, klamm_io_cluster) (max_over_time(klamm_active_controller[1d])) > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: Cluster {{ $labels.namespace }}/{{ $labels.klamm_io_cluster }} has no active controller
          description: >-
            A majority of the quorum voters are down or cannot reach each other. Only partitions whose in-sync replicas
            all run are still served, failover does not work, and topics cannot be changed.
          runbook_url: docs/runbooks/quorum.md

      # A planned restart is no alert: it stops one broker, and only after the restart check.
      - alert: KlammBrokerMissing
        expr: |
          max by (namespace, klamm_io_cluster) (klamm_cluster_brokers{state="fenced"}) > 0
          unless on (namespace, klamm_io_cluster) klamm:restarting:max
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            Cluster {{ $labels.namespace }}/{{ $labels.klamm_io_cluster }} has had {{ $value }} broker(s) down for 5
            minutes
          description: >-
            The brokers are fenced and no planned restart is in progress. Another failure may block producers.
          runbook_url: docs/runbooks/broker-missing.md

      # A broker that relapses returns for a few seconds at a time.
      - alert: KlammBrokerDegraded
        expr: max by (namespace, klamm_io_cluster, instance, pod, reason) (max_over_time(klamm_broker_degraded[1m])) > 0
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: >-
            Broker {{ range printf "klamm_broker_info{instance=%q}" $labels.instance | query }}{{ .Labels.broker }} {{ end
            }}({{ or $labels.pod $labels.instance }}) of {{ $labels.namespace }}/{{ $labels.klamm_io_cluster }} is
            degraded ({{ $labels.reason }})
          description: >-
            It runs but stalls, so other brokers have taken over wherever they can. Another failure may block producers.
          runbook_url: docs/runbooks/broker-degraded.md

      # A degraded broker and a lost quorum have their own alerts.
      - alert: KlammPeerUnreachable
        expr: |
          min by (namespace, klamm_io_cluster, instance, pod, peer) (klamm_peer_up) == 0
          and on (namespace, klamm_io_cluster) klamm_active_controller == 1
          unless on (namespace, klamm_io_cluster) klamm_broker_degraded{reason="network"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            Broker {{ range printf "klamm_broker_info{instance=%q}" $labels.instance | query }}{{ .Labels.broker }} {{ end
            }}({{ or $labels.pod $labels.instance }}) of {{ $labels.namespace }}/{{ $labels.klamm_io_cluster }} cannot
            reach node {{ $labels.peer }}
          description: Partitions that these two share have one in-sync replica fewer.
          runbook_url: docs/runbooks/broker-degraded.md

      - alert: KlammClockWrong
        expr: max by (namespace, klamm_io_cluster, instance, pod) (abs(klamm_clock_offset_seconds)) > 10
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            The clock of broker
            {{ range printf "klamm_broker_info{instance=%q}" $labels.instance | query }}{{ .Labels.broker }} {{ end
            }}({{ or $labels.pod $labels.instance }}) of {{ $labels.namespace }}/{{ $labels.klamm_io_cluster }} is off by
            {{ $value | humanizeDuration }}
          description: The broker uses the other nodes' time. Its TLS connections and bucket requests may fail.
          runbook_url: docs/runbooks/broker-degraded.md

      - alert: KlammClocksDisagree
        expr: max by (namespace, klamm_io_cluster) (klamm_clock_unconfirmed) == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: No majority of the nodes of {{ $labels.namespace }}/{{ $labels.klamm_io_cluster }} agrees on the time
          description: Retention by age and compaction are paused, so the disks fill.
          runbook_url: docs/runbooks/broker-degraded.md

      # Catches a broker that returns too quickly for KlammBrokerMissing. A planned restart creates a new pod and a new
      # series, so it does not count.
      - alert: KlammBrokerRestarts
        expr: |
          sum by (namespace, klamm_io_cluster, instance, pod) (changes(klamm_process_start_time_seconds[1h])) > 2
        labels: {severity: warning}
        annotations:
          summary: >-
            Broker {{ range printf "klamm_broker_info{instance=%q}" $labels.instance | query }}{{ .Labels.broker }} {{ end
            }}({{ or $labels.pod $labels.instance }}) of {{ $labels.namespace }}/{{ $labels.klamm_io_cluster }} has
            restarted {{ $value }} times in the last hour
          description: These restarts were not planned. Common causes are running out of memory and a failing disk.
          runbook_url: docs/runbooks/broker-restarts.md

      - alert: KlammTaskRestarts
        expr: |
          sum by (namespace, klamm_io_cluster, task) (increase(klamm_task_restarts_total[1h])) > 0
        labels: {severity: warning}
        annotations:
          summary: The task {{ $labels.task }} of {{ $labels.namespace }}/{{ $labels.klamm_io_cluster }} has panicked
          description: The broker has restarted it. While it keeps panicking, its work is not done.
          runbook_url: docs/runbooks/task-restarts.md

      - alert: KlammPartitionsUnderReplicated
        expr: |
          sum by (namespace, klamm_io_cluster) (klamm_under_replicated_partitions) > 0
          unless on (namespace, klamm_io_cluster) klamm:restarting:max
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: >-
            Cluster {{ $labels.namespace }}/{{ $labels.klamm_io_cluster }} has {{ $value }} under-replicated
            partition(s)
          description: A follower is down or cannot keep up. No data is lost, but redundancy is reduced.
          runbook_url: docs/runbooks/partitions-under-replicated.md

      - alert: KlammRestartStuck
        expr: klamm:restarting:max > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: >-
            The restart of broker {{ $labels.broker }} of {{ $labels.namespace }}/{{ $labels.klamm_io_cluster }} has not
            finished after 30 minutes
          description: >-
            The restarted broker has not come back or has not caught up. No other broker can be restarted until it does.
          runbook_url: docs/runbooks/change-stuck.md

      # An idle quorum writes no entries, so a dead voter shows no lag. A dedicated controller causes no other alert.
      - alert: KlammVoterBehind
        expr: |
          max by (namespace, klamm_io_cluster, voter) (klamm_quorum_voter_lag_entries) > 10
          or (
            min by (namespace, klamm_io_cluster, voter) (klamm_quorum_voter_up) == 0
            unless on (namespace, klamm_io_cluster) klamm:restarting:max
          )
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: >-
            Quorum voter {{ $labels.voter }} of {{ $labels.namespace }}/{{ $labels.klamm_io_cluster }} is unreachable or
            lagging
          description: The metadata quorum still works but tolerates one fewer failure.
          runbook_url: docs/runbooks/quorum.md

      - alert: KlammStorageAlmostFull
        expr: klamm:storage_used:ratio > 0.9
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: >-
            Storage of broker {{ $labels.broker }} of {{ $labels.namespace }}/{{ $labels.klamm_io_cluster }} is
            {{ $value | humanizePercentage }} full
          description: At 100% the broker rejects produce requests. Consumers can still read.
          runbook_url: docs/runbooks/storage-full.md

      # Requires six hours of history, because a new broker or disk fills quickly while it gets its replicas.
      - alert: KlammStorageFillsUp
        expr: |
          klamm:storage_used:ratio > 0.6
          and predict_linear(klamm:storage_used:ratio[6h], 24 * 3600) > 1
          and predict_linear(klamm:storage_used:ratio[1h], 24 * 3600) > 1
          and klamm:storage_used:ratio offset 6h > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: >-
            Broker {{ $labels.broker }} of {{ $labels.namespace }}/{{ $labels.klamm_io_cluster }} is predicted to run
            out of storage within 24 hours
          description: >-
            Storage is {{ $value | humanizePercentage }} full. The prediction is based on growth over the last 6 hours.
          runbook_url: docs/runbooks/storage-full.md

      # Filling a new disk may keep a slow one busy for a minute.
      - alert: KlammDiskHangs
        expr: |
          max by (namespace, klamm_io_cluster, instance, pod) (
            klamm_flush_running_seconds > 60 or klamm_disk_stall_seconds > 60
          )
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: >-
            The disk of broker
            {{ range printf "klamm_broker_info{instance=%q}" $labels.instance | query }}{{ .Labels.broker }} {{ end
            }}({{ or $labels.pod $labels.instance }}) of
            {{ $labels.namespace }}/{{ $labels.klamm_io_cluster }} is not responding
          description: >-
            A write has been waiting for {{ $value | humanizeDuration }}. If the disks of all replicas hang, records
            acknowledged in the meantime exist only in memory.
          runbook_url: docs/runbooks/disk-hangs.md

      - alert: KlammLogsOffline
        expr: max by (namespace, klamm_io_cluster, instance, pod) (klamm_offline_logs) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: >-
            Broker {{ range printf "klamm_broker_info{instance=%q}" $labels.instance | query }}{{ .Labels.broker }} {{ end
            }}({{ or $labels.pod $labels.instance }}) of {{ $labels.namespace }}/{{ $labels.klamm_io_cluster }} has
            {{ $value }} offline log(s)
          description: >-
            The broker could not open these logs. Their partitions have one replica fewer until the disk is repaired or
            replaced.
          runbook_url: docs/runbooks/records-damaged.md

      - alert: KlammRecordsDamaged
        expr: |
          sum by (namespace, klamm_io_cluster, instance, pod) (increase(klamm_corrupt_reads_total[1h])) > 0
          or sum by (namespace, klamm_io_cluster, instance, pod) (increase(klamm_bucket_damaged_objects_total[1h])) > 0
          or sum by (namespace, klamm_io_cluster, instance, pod) (klamm_journal_damaged) > 0
        labels: {severity: warning}
        annotations:
          summary: >-
            Broker {{ range printf "klamm_broker_info{instance=%q}" $labels.instance | query }}{{ .Labels.broker }} {{ end
            }}({{ or $labels.pod $labels.instance }}) of {{ $labels.namespace }}/{{ $labels.klamm_io_cluster }} has
            detected corrupt data
          description: >-
            Records on disk or in the bucket are corrupt or missing. They were not served to clients. The storage may be
            failing.
          runbook_url: docs/runbooks/records-damaged.md

      # The controller that holds the election has often just started. `increase` would miss its first sample.
      - alert: KlammUncleanElection
        expr: |
          sum by (namespace, klamm_io_cluster) (increase(klamm_unclean_leader_elections_total[1h])) > 0
          or
          sum by (namespace, klamm_io_cluster) (
            last_over_time(klamm_unclean_leader_elections_total[1h])
            and last_over_time(klamm_process_start_time_seconds[1h]) > time() - 3600
          ) > 0
        labels: {severity: critical}
        annotations:
          summary: >-
            An unclean leader election in {{ $labels.namespace }}/{{ $labels.klamm_io_cluster }} may have lost records
          description: >-
            In the last hour, a replica that may lack acknowledged records became leader because no replica known to
            have all of them was available.
          runbook_url: docs/runbooks/unclean-election.md

      - alert: KlammRequestsFail
        expr: |
          sum by (namespace, klamm_io_cluster, api) (rate(klamm_request_errors_total{class="failed"}[5m]))
          / sum by (namespace, klamm_io_cluster, api) (rate(klamm_requests_total[5m])) > 0.01
          and sum by (namespace, klamm_io_cluster, api) (rate(klamm_request_errors_total{class="failed"}[5m])) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $value | humanizePercentage }} of {{ $labels.api }} requests to
            {{ $labels.namespace }}/{{ $labels.klamm_io_cluster }} are failing
          description: The requests fail with broker errors or timeouts. Client errors are not counted.
          runbook_url: docs/runbooks/requests-fail.md

      - alert: KlammOpenFilesNearLimit
        expr: |
          max by (namespace, klamm_io_cluster, instance, pod) (klamm_process_open_fds / klamm_process_max_fds) > 0.9
          or
          max by (namespace, klamm_io_cluster, instance, pod) (4 * klamm_connections / klamm_process_max_fds) > 0.9
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: >-
            Broker {{ range printf "klamm_broker_info{instance=%q}" $labels.instance | query }}{{ .Labels.broker }} {{ end
            }}({{ or $labels.pod $labels.instance }}) of {{ $labels.namespace }}/{{ $labels.klamm_io_cluster }} is
            using over 90% of its file descriptor limit, or of the quarter of it that connections may use
          description: At the limit, the broker cannot accept connections or create segments.
          runbook_url: docs/runbooks/open-files.md

      - alert: KlammReplicationBypassesBucket
        expr: |
          sum by (namespace, klamm_io_cluster) (rate(klamm_replication_bucket_fallback_bytes_total{reason!="quiet"}[5m]))
          > 0.1 * sum by (namespace, klamm_io_cluster) (rate(klamm_replication_bucket_bytes_total[5m]))
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.namespace }}/{{ $labels.klamm_io_cluster }} replicates {{ $value | humanize }}B/s between zones
            instead of through the bucket
          description: No records are at risk, but that traffic may be charged for.
          runbook_url: docs/runbooks/bucket.md

      # By kind of request, because many successful reads would hide that every upload fails.
      - alert: KlammBucketFails
        expr: |
          max by (namespace, klamm_io_cluster) (
            sum by (namespace, klamm_io_cluster, kind) (rate(klamm_bucket_request_errors_total{kind!~"replication_.*"}[5m]))
            / sum by (namespace, klamm_io_cluster, kind) (rate(klamm_bucket_requests_total[5m])) > 0.2
          )
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: >-
            Object storage requests of {{ $labels.namespace }}/{{ $labels.klamm_io_cluster }} are failing
            ({{ $value | humanizePercentage }} of the worst-affected request kind)
          description: Tiered records cannot be read, or segments cannot be uploaded and will fill the local disks.
          runbook_url: docs/runbooks/bucket.md

      # The gauge is absent for a moment when the active controller changes.
      - alert: KlammBucketNotRestorable
        expr: |
          min by (namespace, klamm_io_cluster) (last_over_time(klamm_bucket_restorable[5m])) == 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.namespace }}/{{ $labels.klamm_io_cluster }} could not be restored from its bucket
          description: If all disks were lost now, a restore would fail or lack records that were uploaded.
          runbook_url: docs/runbooks/bucket.md

      # Overdue is measured against each topic's settings. A newly tiered topic has old records to upload, but its
      # backlog shrinks.
      - alert: KlammBucketBehind
        expr: |
          max by (namespace, klamm_io_cluster) (klamm_bucket_overdue_seconds) > 2 * 3600
          and sum by (namespace, klamm_io_cluster) (delta(klamm_bucket_backlog_bytes[1h])) >= 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: >-
            Tiered storage uploads of {{ $labels.namespace }}/{{ $labels.klamm_io_cluster }} are
            {{ $value | humanizeDuration }} overdue
          description: >-
            Uploads have stopped or cannot keep up with producers. Segments stay on local disk until they are uploaded.
          runbook_url: docs/runbooks/bucket.md

      # The oldest unread record has not changed for half an hour if its age grows by one second per second. In a queue,
      # that record may wait on purpose while the due ones are done.
      - alert: KlammGroupStalled
        expr: |
          max by (namespace, klamm_io_cluster, group, topic) (klamm_group_lag_seconds{group!="(others)"})
          and abs(1800 - max by (namespace, klamm_io_cluster, group, topic) (
            delta(klamm_group_lag_seconds{group!="(others)"}[30m])
          )) < 60
          and on (namespace, klamm_io_cluster, group)
          sum by (namespace, klamm_io_cluster, group) (klamm_group_members) > 0
          unless (
            max by (namespace, klamm_io_cluster, group, topic) (
              max_over_time(klamm_share_jobs{state="waiting"}[30m])
            ) > 0
            and (
              min by (namespace, klamm_io_cluster, group, topic) (
                min_over_time(klamm_share_jobs{state="ready"}[30m])
              ) == 0
              or sum by (namespace, klamm_io_cluster, group, topic) (
                increase(klamm_share_finished_jobs_total{outcome="accepted"}[30m])
              ) > 0
            )
          )
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            Consumer group {{ $labels.group }} is making no progress on topic {{ $labels.topic }} in
            {{ $labels.namespace }}/{{ $labels.klamm_io_cluster }}
          description: >-
            The group has members, but its oldest unconsumed record has not changed for 30 minutes and is
            {{ $value | humanizeDuration }} old.
          runbook_url: docs/runbooks/group-behind.md

      # A member whose next record was deleted resets its position, and its next commit ends this alert.
      - alert: KlammGroupMissesRecords
        expr: |
          max by (namespace, klamm_io_cluster, group, topic) (klamm_group_missed_records{group!="(others)"}) > 0
          and on (namespace, klamm_io_cluster, group)
          sum by (namespace, klamm_io_cluster, group) (klamm_group_members) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $value }} record(s) of topic {{ $labels.topic }} in
            {{ $labels.namespace }}/{{ $labels.klamm_io_cluster }} were deleted before group {{ $labels.group }}
            consumed them
          description: >-
            The group has members, but its lag exceeds the topic's retention. It will miss more records unless it
            catches up.
          runbook_url: docs/runbooks/group-misses-records.md

      - alert: KlammCertificateExpiring
        expr: |
          min by (namespace, klamm_io_cluster, listener, kind) (klamm_certificate_expiry_timestamp_seconds) - time()
          < 14 * 86400 >= 86400
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: >-
            A {{ $labels.kind }} certificate of listener {{ $labels.listener }} in
            {{ $labels.namespace }}/{{ $labels.klamm_io_cluster }} expires in {{ $value | humanizeDuration }}
          description: Connections that depend on it will fail once it has expired.
          runbook_url: docs/runbooks/certificates.md

      - alert: KlammCertificateExpiryImminent
        expr: |
          min by (namespace, klamm_io_cluster, listener, kind) (klamm_certificate_expiry_timestamp_seconds) - time()
          < 86400
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: >-
            A {{ $labels.kind }} certificate of listener {{ $labels.listener }} in
            {{ $labels.namespace }}/{{ $labels.klamm_io_cluster }} has expired or expires within a day
          description: Connections that depend on it fail once it has expired.
          runbook_url: docs/runbooks/certificates.md

      - alert: KlammSecurityReloadFailed
        expr: |
          max by (namespace, klamm_io_cluster, listener) (klamm_security_reload_failed) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: >-
            Listener {{ $labels.listener }} in {{ $labels.namespace }}/{{ $labels.klamm_io_cluster }}
            cannot reload its certificates or keys
          description: The previous ones are still in use. A broker that restarts may fail to start.
          runbook_url: docs/runbooks/certificates.md

      - alert: KlammLoginsFailing
        expr: |
          sum by (namespace, klamm_io_cluster, listener) (rate(klamm_authentications_total{result="failure"}[5m])) > 0.1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $value | humanize }} logins per second fail on listener {{ $labels.listener }} in
            {{ $labels.namespace }}/{{ $labels.klamm_io_cluster }}
          description: A client has outdated credentials, or someone is guessing passwords.
          runbook_url: docs/runbooks/logins-failing.md

      - alert: KlammClientsThrottled
        expr: |
          sum by (namespace, klamm_io_cluster, quota) (rate(klamm_quota_throttle_seconds_total[5m])) > 0.5
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: >-
            Clients of {{ $labels.namespace }}/{{ $labels.klamm_io_cluster }} keep exceeding their {{ $labels.quota }} quota
          description: Brokers delay their requests, so they may fall behind or time out.
          runbook_url: docs/runbooks/clients-throttled.md

      - alert: KlammTransactionStuck
        expr: |
          max by (namespace, klamm_io_cluster, topic, partition, producer_id) (klamm_transaction_idle_seconds)
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: >-
            A transaction of producer {{ $labels.producer_id }} blocks {{ $labels.topic }}-{{ $labels.partition }} in
            {{ $labels.namespace }}/{{ $labels.klamm_io_cluster }}
          description: >-
            The transaction has been idle for over 15 minutes. Consumers with read_committed cannot read past its first
            record until it ends.
          runbook_url: docs/runbooks/transaction-stuck.md

      - alert: KlammGroupMemoryNearLimit
        expr: |
          max by (namespace, klamm_io_cluster, instance, pod) (
            klamm_group_offset_memory_bytes / klamm_group_offset_memory_limit_bytes
          ) > 0.6
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: >-
            Broker {{ range printf "klamm_broker_info{instance=%q}" $labels.instance | query }}{{ .Labels.broker }} {{ end
            }}({{ or $labels.pod $labels.instance }}) of {{ $labels.namespace }}/{{ $labels.klamm_io_cluster }} is
            using over 60% of its memory for groups and offsets
          description: At 75%, the broker rejects new groups.
          runbook_url: docs/runbooks/group-memory.md

      - alert: KlammStateMemoryNearLimit
        expr: |
          max by (namespace, klamm_io_cluster, state) (
            label_replace(klamm_metadata_memory_bytes / klamm_metadata_memory_limit_bytes > 0.8,
              "state", "metadata", "", "")
            or label_replace(klamm_group_member_memory_bytes / klamm_group_member_memory_limit_bytes > 0.6,
              "state", "members", "", "")
            or label_replace(klamm_transaction_memory_bytes / klamm_transaction_memory_limit_bytes > 0.6,
              "state", "transactions", "", "")
            or label_replace(klamm_schema_registry_bytes / klamm_schema_registry_limit_bytes > 0.8,
              "state", "schemas", "", "")
          )
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: >-
            The memory for {{ $labels.state }} in {{ $labels.namespace }}/{{ $labels.klamm_io_cluster }} is almost full
          description: When it is full, brokers reject requests that would add more.
          runbook_url: docs/runbooks/group-memory.md

      # The time of the last loss also covers one before the first scrape, which a counter's increase would miss.
      - alert: KlammQueueJobsDiscarded
        expr: |
          time() - max by (namespace, klamm_io_cluster, group, topic) (
            last_over_time(klamm_share_job_loss_timestamp_seconds{outcome="discarded"}[5m]) > 0
          ) < 3600
        labels: {severity: warning}
        annotations:
          summary: >-
            Queue {{ $labels.group }} has discarded failed jobs of topic {{ $labels.topic }} in
            {{ $labels.namespace }}/{{ $labels.klamm_io_cluster }}
          description: They were rejected or used all their attempts, and the queue has no dead-letter topic.
          runbook_url: docs/runbooks/queue-lost-jobs.md

      - alert: KlammQueueJobsExpired
        expr: |
          time() - max by (namespace, klamm_io_cluster, group, topic) (
            last_over_time(klamm_share_job_loss_timestamp_seconds{outcome="expired"}[5m]) > 0
          ) < 3600
        labels: {severity: warning}
        annotations:
          summary: >-
            Jobs of topic {{ $labels.topic }} expired before queue {{ $labels.group }} finished them in
            {{ $labels.namespace }}/{{ $labels.klamm_io_cluster }}
          description: Retention, compaction or a deletion has removed them from the topic.
          runbook_url: docs/runbooks/queue-lost-jobs.md

      - alert: KlammDeadLettersFailing
        expr: |
          max by (namespace, klamm_io_cluster, group) (klamm_share_dead_letter_failing_seconds) > 10
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            Share group {{ $labels.group }} cannot write dead letters in
            {{ $labels.namespace }}/{{ $labels.klamm_io_cluster }}
          description: >-
            Failed records are kept and retried. A partition stops delivering once they reach its limit of records in
            flight.
          runbook_url: docs/runbooks/dead-letters.md

      # During a first copy the age of the lag grows too, but the number of missing records falls.
      - alert: KlammMirrorBehind
        expr: |
          max by (namespace, klamm_io_cluster, mirror) (klamm_mirror_lag_seconds) > 300
          and on (namespace, klamm_io_cluster, mirror) klamm_mirror_state{state=~"Mirroring|CuttingOver"}
          unless on (namespace, klamm_io_cluster, mirror) delta(klamm_mirror_lag_records[10m]) < 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: >-
            Mirror {{ $labels.mirror }} in {{ $labels.namespace }}/{{ $labels.klamm_io_cluster }} is
            {{ $value | humanizeDuration }} behind
          description: It is not catching up. A failover would lose the records that only the source has.
          runbook_url: docs/runbooks/mirrors.md

      - alert: KlammMirrorDegraded
        expr: |
          max by (namespace, klamm_io_cluster, mirror, reason) (
            klamm_mirror_problem{reason=~"SourceUnavailable|WrongSource|PartitionFailing|TopicNotMirrored|.*NotCopied"}
          )
          unless on (namespace, klamm_io_cluster, mirror) klamm_mirror_state{state="Paused"}
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: >-
            Mirror {{ $labels.mirror }} in {{ $labels.namespace }}/{{ $labels.klamm_io_cluster }} reports
            {{ $labels.reason }}
          description: Something is not being copied. The mirror's status has the cause.
          runbook_url: docs/runbooks/mirrors.md

      - alert: KlammMirrorStopped
        expr: max by (namespace, klamm_io_cluster, mirror) (klamm_mirror_stopped_partitions) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: >-
            Mirror {{ $labels.mirror }} in {{ $labels.namespace }}/{{ $labels.klamm_io_cluster }} has stopped
            {{ $value }} partition(s)
          description: They could no longer be exact copies, and do not resume by themselves.
          runbook_url: docs/runbooks/mirrors.md

      - alert: KlammMirrorLateWrites
        expr: max by (namespace, klamm_io_cluster, mirror) (klamm_mirror_late_records) > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: >-
            The source of mirror {{ $labels.mirror }} in {{ $labels.namespace }}/{{ $labels.klamm_io_cluster }} has
            {{ $value }} record(s) beyond the promotion
          description: They are not copied, so this cluster's consumers will not get them.
          runbook_url: docs/runbooks/mirrors.md
