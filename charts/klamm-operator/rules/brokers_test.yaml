# `promtool test rules brokers_test.yaml`; `cargo xtask test alerts` does so too.
rule_files: [brokers.yaml]
evaluation_interval: 1m
tests:
  # Each Cluster has one thing that is wrong with it, for eight hours or for the last half of one.
  - name: each alert fires for what it is about, and for nothing else
    interval: 1m
    input_series:
      - {series: 'klamm_cluster_offline_partitions{klamm_io_cluster="offline"}', values: '5x480'}
      - {series: 'klamm_under_min_isr_partitions{klamm_io_cluster="under min isr"}', values: '1x480'}
      - {series: 'klamm_active_controller{klamm_io_cluster="no controller",instance="a"}', values: '0x480'}
      - {series: 'klamm_active_controller{klamm_io_cluster="no controller",instance="b"}', values: '0x480'}
      - {series: 'klamm_quorum_term{klamm_io_cluster="no controller",instance="a"}', values: '7x480'}
      - {series: 'klamm_active_controller{klamm_io_cluster="all away",instance="a"}', values: '1x470 stale'}
      - {series: 'up{klamm_io_cluster="all away",instance="a"}', values: '1x470 0x9'}
      - {series: 'up{klamm_io_cluster="all away",instance="b"}', values: '1x470 0x9'}
      # This one is kept stopped, and tells nothing.
      - {series: 'up{klamm_io_cluster="all away",instance="c"}', values: '1x480'}
      - {series: 'klamm_cluster_brokers{klamm_io_cluster="broker missing",state="fenced"}', values: '1x480'}
      - series: 'klamm_process_start_time_seconds{klamm_io_cluster="restarts",pod="demo-1",instance="a"}'
        values: '0x430 25900x9 26500x9 27100x9 27700x19'
      - {series: 'klamm_task_restarts_total{klamm_io_cluster="task panics",task="balancer"}', values: '0x450 1x29'}
      - {series: 'klamm_task_restarts_total{klamm_io_cluster="old panic",task="balancer"}', values: '0x400 1x79'}
      - {series: 'klamm_under_replicated_partitions{klamm_io_cluster="under-replicated"}', values: '3x480'}
      - {series: 'klamm_disruption_lease{klamm_io_cluster="restart stuck",broker="2"}', values: '1x480'}
      - {series: 'klamm_quorum_voter_lag_entries{klamm_io_cluster="voter behind",voter="3"}', values: '500x480'}
      - {series: 'klamm_broker_info{klamm_io_cluster="full",instance="f",broker="1"}', values: '1x480'}
      - {series: 'klamm_log_limit_bytes{klamm_io_cluster="full",instance="f"}', values: '100x480'}
      - {series: 'klamm_log_bytes{klamm_io_cluster="full",instance="f"}', values: '95x480'}
      - {series: 'klamm_log_reclaimable_bytes{klamm_io_cluster="full",instance="f"}', values: '0x480'}
      # Somebody else has filled the volume.
      - {series: 'klamm_broker_info{klamm_io_cluster="full volume",instance="v",broker="1"}', values: '1x480'}
      - {series: 'klamm_log_limit_bytes{klamm_io_cluster="full volume",instance="v"}', values: '100x480'}
      - {series: 'klamm_log_bytes{klamm_io_cluster="full volume",instance="v"}', values: '20x480'}
      - {series: 'klamm_log_reclaimable_bytes{klamm_io_cluster="full volume",instance="v"}', values: '0x480'}
      - {series: 'klamm_disk_capacity_bytes{klamm_io_cluster="full volume",instance="v"}', values: '100x480'}
      - {series: 'klamm_disk_available_bytes{klamm_io_cluster="full volume",instance="v"}', values: '0x480'}
      - {series: 'klamm_broker_info{klamm_io_cluster="full of copies",instance="copies",broker="1"}', values: '1x480'}
      - {series: 'klamm_log_bytes{klamm_io_cluster="full of copies",instance="copies"}', values: '75+0.05x480'}
      - {series: 'klamm_log_reclaimable_bytes{klamm_io_cluster="full of copies",instance="copies"}', values: '65+0.05x480'}
      - {series: 'klamm_disk_available_bytes{klamm_io_cluster="full of copies",instance="copies"}', values: '25-0.05x480'}
      - {series: 'klamm_broker_info{klamm_io_cluster="fills up",instance="u",broker="1"}', values: '1x480'}
      - {series: 'klamm_log_bytes{klamm_io_cluster="fills up",instance="u"}', values: '60+0.05x480'}
      - {series: 'klamm_log_reclaimable_bytes{klamm_io_cluster="fills up",instance="u"}', values: '0x480'}
      - {series: 'klamm_disk_available_bytes{klamm_io_cluster="fills up",instance="u"}', values: '40-0.05x480'}
      - {series: 'klamm_flush_running_seconds{klamm_io_cluster="disk hangs"}', values: '0x450 30+60x29'}
      - {series: 'klamm_disk_stall_seconds{klamm_io_cluster="disk frozen"}', values: '0x450 30+60x29'}
      - {series: 'klamm_broker_degraded{klamm_io_cluster="degraded",reason="network"}', values: '0x450 1x29'}
      - {series: 'klamm_active_controller{klamm_io_cluster="degraded"}', values: '1x480'}
      - {series: 'klamm_peer_up{klamm_io_cluster="degraded",peer="2"}', values: '1x450 0x29'}
      - {series: 'klamm_broker_degraded{klamm_io_cluster="has returned",reason="disk"}', values: '0x477 1 0x1'}
      - {series: 'klamm_active_controller{klamm_io_cluster="one link"}', values: '1x480'}
      - {series: 'klamm_peer_up{klamm_io_cluster="one link",peer="2"}', values: '1x450 0x29'}
      - {series: 'klamm_peer_up{klamm_io_cluster="no controller",instance="a",peer="3"}', values: '0x480'}
      - {series: 'klamm_clock_offset_seconds{klamm_io_cluster="clock behind"}', values: '-90x480'}
      - {series: 'klamm_clock_unconfirmed{klamm_io_cluster="two clocks"}', values: '1x480'}
      - {series: 'klamm_offline_logs{klamm_io_cluster="logs offline"}', values: '2x480'}
      - {series: 'klamm_corrupt_reads_total{klamm_io_cluster="damaged"}', values: '0x450 1x29'}
      - {series: 'klamm_bucket_damaged_objects_total{klamm_io_cluster="damaged in the bucket"}', values: '0x450 1x29'}
      - {series: 'klamm_unclean_leader_elections_total{klamm_io_cluster="unclean"}', values: '0x450 1x29'}
      # Whoever had to choose had just started.
      - {series: 'klamm_unclean_leader_elections_total{klamm_io_cluster="unclean at once"}', values: '_x450 2x29'}
      - {series: 'klamm_process_start_time_seconds{klamm_io_cluster="unclean at once"}', values: '_x450 27000x29'}
      - {series: 'klamm_requests_total{klamm_io_cluster="requests fail",api="Produce"}', values: '0+600x480'}
      - series: 'klamm_request_errors_total{klamm_io_cluster="requests fail",api="Produce",class="failed"}'
        values: '0+60x480'
      - {series: 'klamm_group_offset_memory_limit_bytes{klamm_io_cluster="many groups"}', values: '100x480'}
      - {series: 'klamm_group_offset_memory_bytes{klamm_io_cluster="many groups"}', values: '65x480'}
      - {series: 'klamm_metadata_memory_limit_bytes{klamm_io_cluster="much state"}', values: '100x480'}
      - {series: 'klamm_metadata_memory_bytes{klamm_io_cluster="much state"}', values: '85x480'}
      - {series: 'klamm_group_member_memory_limit_bytes{klamm_io_cluster="much state"}', values: '100x480'}
      - {series: 'klamm_group_member_memory_bytes{klamm_io_cluster="much state"}', values: '85x480'}
      - {series: 'klamm_transaction_memory_limit_bytes{klamm_io_cluster="much state"}', values: '100x480'}
      - {series: 'klamm_transaction_memory_bytes{klamm_io_cluster="much state"}', values: '85x480'}
      - {series: 'klamm_schema_registry_limit_bytes{klamm_io_cluster="much state"}', values: '100x480'}
      - {series: 'klamm_schema_registry_bytes{klamm_io_cluster="much state"}', values: '85x480'}
      - {series: 'klamm_process_max_fds{klamm_io_cluster="open files"}', values: '100x480'}
      - {series: 'klamm_process_open_fds{klamm_io_cluster="open files"}', values: '95x480'}
      - {series: 'klamm_process_max_fds{klamm_io_cluster="connections"}', values: '100x480'}
      - {series: 'klamm_connections{klamm_io_cluster="connections"}', values: '24x480'}
      - {series: 'klamm_bucket_requests_total{klamm_io_cluster="bucket fails",kind="put"}', values: '0+60x480'}
      - {series: 'klamm_bucket_request_errors_total{klamm_io_cluster="bucket fails",kind="put"}', values: '0+30x480'}
      - {series: 'klamm_bucket_requests_total{klamm_io_cluster="writes fail",kind="put"}', values: '0+2x480'}
      - {series: 'klamm_bucket_request_errors_total{klamm_io_cluster="writes fail",kind="put"}', values: '0+2x480'}
      - {series: 'klamm_bucket_requests_total{klamm_io_cluster="writes fail",kind="get"}', values: '0+600x480'}
      - {series: 'klamm_bucket_request_errors_total{klamm_io_cluster="writes fail",kind="get"}', values: '0x480'}
      - {series: 'klamm_quorum_voter_up{klamm_io_cluster="voter silent",voter="2"}', values: '1x480'}
      - {series: 'klamm_quorum_voter_up{klamm_io_cluster="voter silent",voter="3"}', values: '1x450 0x29'}
      # Nothing is wrong with this one: each has crashed once, and the job that scrapes them gives no `pod`.
      - {series: 'klamm_process_start_time_seconds{klamm_io_cluster="once each",instance="a"}', values: '1x450 2x29'}
      - {series: 'klamm_process_start_time_seconds{klamm_io_cluster="once each",instance="b"}', values: '1x450 2x29'}
      - {series: 'klamm_process_start_time_seconds{klamm_io_cluster="once each",instance="c"}', values: '1x450 2x29'}
      - {series: 'klamm_bucket_restorable{klamm_io_cluster="no backup"}', values: '1x440 0x39'}
      - {series: 'klamm_bucket_restorable{klamm_io_cluster="backup repaired"}', values: '0x440 1x39'}
      - {series: 'klamm_bucket_overdue_seconds{klamm_io_cluster="bucket behind"}', values: '0+60x480'}
      - {series: 'klamm_bucket_backlog_bytes{klamm_io_cluster="bucket behind"}', values: '50x480'}
      - {series: 'klamm_group_members{klamm_io_cluster="group stalled",group="billing"}', values: '2x480'}
      - series: 'klamm_group_lag_seconds{klamm_io_cluster="group stalled",group="billing",topic="orders"}'
        values: '0+60x480'
      # The oldest record that it has yet to read is never older than retention lets it be.
      - {series: 'klamm_group_members{klamm_io_cluster="group misses",group="billing"}', values: '2x480'}
      - series: 'klamm_group_lag_seconds{klamm_io_cluster="group misses",group="billing",topic="orders"}'
        values: '3600x480'
      - series: 'klamm_group_missed_records{klamm_io_cluster="group misses",group="billing",topic="orders"}'
        values: '0x400 50+50x79'
      - {series: 'klamm_journal_damaged{klamm_io_cluster="damaged journal"}', values: '0x400 1x79'}
      - series: 'klamm_share_job_loss_timestamp_seconds{klamm_io_cluster="queue",group="g",outcome="discarded"}'
        values: '0x469 28000x10'
      - series: 'klamm_share_job_loss_timestamp_seconds{klamm_io_cluster="queue",group="g",outcome="expired"}'
        values: '_x470 28000x10'
      - series: 'klamm_share_job_loss_timestamp_seconds{klamm_io_cluster="old loss",group="g",outcome="expired"}'
        values: '0x99 6000x380'
      - series: 'klamm_group_members{klamm_io_cluster="queue stalled",group="g"}'
        values: '2x480'
      - series: 'klamm_group_lag_seconds{klamm_io_cluster="queue stalled",group="g"}'
        values: '0+60x480'
      - series: 'klamm_share_jobs{klamm_io_cluster="queue stalled",group="g",state="waiting"}'
        values: '1x480'
      - series: 'klamm_share_jobs{klamm_io_cluster="queue stalled",group="g",state="ready"}'
        values: '5x480'
      - series: 'klamm_share_finished_jobs_total{klamm_io_cluster="queue stalled",group="g",outcome="accepted"}'
        values: '9x480'
      - series: 'klamm_group_members{klamm_io_cluster="queue waits",group="g"}'
        values: '2x480'
      - series: 'klamm_group_lag_seconds{klamm_io_cluster="queue waits",group="g"}'
        values: '0+60x480'
      - series: 'klamm_share_jobs{klamm_io_cluster="queue waits",group="g",state="waiting"}'
        values: '1x480'
      - series: 'klamm_share_jobs{klamm_io_cluster="queue waits",group="g",state="ready"}'
        values: '0x480'
      - series: 'klamm_share_finished_jobs_total{klamm_io_cluster="queue waits",group="g",outcome="accepted"}'
        values: '9x480'
      - series: 'klamm_group_members{klamm_io_cluster="queue retries",group="g"}'
        values: '2x480'
      - series: 'klamm_group_lag_seconds{klamm_io_cluster="queue retries",group="g"}'
        values: '0+60x480'
      - series: 'klamm_share_jobs{klamm_io_cluster="queue retries",group="g",state="waiting"}'
        values: '1x480'
      - series: 'klamm_share_jobs{klamm_io_cluster="queue retries",group="g",state="ready"}'
        values: '5x480'
      - series: 'klamm_share_finished_jobs_total{klamm_io_cluster="queue retries",group="g",outcome="accepted"}'
        values: '0+1x480'
      - {series: 'klamm_share_dead_letter_failing_seconds{klamm_io_cluster="queue",group="workers"}', values: '0+60x480'}
      - series: 'klamm_transaction_idle_seconds{klamm_io_cluster="transaction",topic="orders",partition="0",producer_id="7"}'
        values: '_x400 61+60x80'
    promql_expr_test:
      - expr: count by (alertname, klamm_io_cluster) (ALERTS{alertstate="firing"})
        eval_time: 8h
        exp_samples:
          - {value: 1, labels: '{alertname="KlammPartitionsOffline",klamm_io_cluster="offline"}'}
          - {value: 1, labels: '{alertname="KlammPartitionsUnderMinIsr",klamm_io_cluster="under min isr"}'}
          - {value: 1, labels: '{alertname="KlammNoController",klamm_io_cluster="no controller"}'}
          - {value: 1, labels: '{alertname="KlammNoController",klamm_io_cluster="all away"}'}
          - {value: 1, labels: '{alertname="KlammBrokerMissing",klamm_io_cluster="broker missing"}'}
          - {value: 1, labels: '{alertname="KlammBrokerRestarts",klamm_io_cluster="restarts"}'}
          - {value: 1, labels: '{alertname="KlammTaskRestarts",klamm_io_cluster="task panics"}'}
          - {value: 1, labels: '{alertname="KlammPartitionsUnderReplicated",klamm_io_cluster="under-replicated"}'}
          - {value: 1, labels: '{alertname="KlammRestartStuck",klamm_io_cluster="restart stuck"}'}
          - {value: 1, labels: '{alertname="KlammVoterBehind",klamm_io_cluster="voter behind"}'}
          - {value: 1, labels: '{alertname="KlammVoterBehind",klamm_io_cluster="voter silent"}'}
          - {value: 1, labels: '{alertname="KlammStorageAlmostFull",klamm_io_cluster="full"}'}
          - {value: 1, labels: '{alertname="KlammStorageAlmostFull",klamm_io_cluster="full volume"}'}
          - {value: 1, labels: '{alertname="KlammStorageFillsUp",klamm_io_cluster="fills up"}'}
          - {value: 1, labels: '{alertname="KlammDiskHangs",klamm_io_cluster="disk hangs"}'}
          - {value: 1, labels: '{alertname="KlammDiskHangs",klamm_io_cluster="disk frozen"}'}
          - {value: 1, labels: '{alertname="KlammBrokerDegraded",klamm_io_cluster="degraded"}'}
          - {value: 1, labels: '{alertname="KlammPeerUnreachable",klamm_io_cluster="one link"}'}
          - {value: 1, labels: '{alertname="KlammClockWrong",klamm_io_cluster="clock behind"}'}
          - {value: 1, labels: '{alertname="KlammClocksDisagree",klamm_io_cluster="two clocks"}'}
          - {value: 1, labels: '{alertname="KlammLogsOffline",klamm_io_cluster="logs offline"}'}
          - {value: 1, labels: '{alertname="KlammRecordsDamaged",klamm_io_cluster="damaged"}'}
          - {value: 1, labels: '{alertname="KlammRecordsDamaged",klamm_io_cluster="damaged in the bucket"}'}
          - {value: 1, labels: '{alertname="KlammRecordsDamaged",klamm_io_cluster="damaged journal"}'}
          - {value: 1, labels: '{alertname="KlammUncleanElection",klamm_io_cluster="unclean"}'}
          - {value: 1, labels: '{alertname="KlammUncleanElection",klamm_io_cluster="unclean at once"}'}
          - {value: 1, labels: '{alertname="KlammRequestsFail",klamm_io_cluster="requests fail"}'}
          - {value: 1, labels: '{alertname="KlammOpenFilesNearLimit",klamm_io_cluster="open files"}'}
          - {value: 1, labels: '{alertname="KlammOpenFilesNearLimit",klamm_io_cluster="connections"}'}
          - {value: 1, labels: '{alertname="KlammGroupMemoryNearLimit",klamm_io_cluster="many groups"}'}
          - {value: 4, labels: '{alertname="KlammStateMemoryNearLimit",klamm_io_cluster="much state"}'}
          - {value: 1, labels: '{alertname="KlammBucketFails",klamm_io_cluster="bucket fails"}'}
          - {value: 1, labels: '{alertname="KlammBucketFails",klamm_io_cluster="writes fail"}'}
          - {value: 1, labels: '{alertname="KlammBucketNotRestorable",klamm_io_cluster="no backup"}'}
          - {value: 1, labels: '{alertname="KlammBucketBehind",klamm_io_cluster="bucket behind"}'}
          - {value: 1, labels: '{alertname="KlammGroupStalled",klamm_io_cluster="group stalled"}'}
          - {value: 1, labels: '{alertname="KlammGroupMissesRecords",klamm_io_cluster="group misses"}'}
          - {value: 1, labels: '{alertname="KlammTransactionStuck",klamm_io_cluster="transaction"}'}
          - {value: 1, labels: '{alertname="KlammQueueJobsDiscarded",klamm_io_cluster="queue"}'}
          - {value: 1, labels: '{alertname="KlammQueueJobsExpired",klamm_io_cluster="queue"}'}
          - {value: 1, labels: '{alertname="KlammGroupStalled",klamm_io_cluster="queue stalled"}'}
          - {value: 1, labels: '{alertname="KlammDeadLettersFailing",klamm_io_cluster="queue"}'}
      # A moment of it is no reason to wake anybody.
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 1m, exp_samples: []}

  # Four brokers, eight minutes each. The controller is on each of two in turn, and tells nothing for a moment between.
  - name: nothing fires while brokers are restarted one after the other
    interval: 1m
    input_series:
      - {series: 'klamm_disruption_lease{instance="a",broker="1"}', values: '1x7'}
      - {series: 'klamm_disruption_lease{instance="a",broker="2"}', values: '_x8 1x7'}
      - {series: 'klamm_disruption_lease{instance="b",broker="3"}', values: '_x17 1x6'}
      - {series: 'klamm_disruption_lease{instance="b",broker="4"}', values: '_x24 1x7'}
      - {series: 'klamm_cluster_brokers{instance="a",state="fenced"}', values: '1x15 stale'}
      - {series: 'klamm_cluster_brokers{instance="b",state="fenced"}', values: '_x17 1x14 0x8'}
      - {series: 'klamm_cluster_offline_partitions{instance="a"}', values: '4 4 0x5 4 4 0x5 stale'}
      - {series: 'klamm_cluster_offline_partitions{instance="b"}', values: '_x17 4 4 0x4 4 4 0x13'}
      - {series: 'klamm_quorum_voter_lag_entries{instance="a",voter="1"}', values: '20x7 0x7 stale'}
      - {series: 'klamm_quorum_voter_lag_entries{instance="b",voter="3"}', values: '_x17 20x6 0x15'}
      - {series: 'klamm_quorum_voter_up{instance="a",voter="2"}', values: '1x2 0x12 stale'}
      - {series: 'klamm_active_controller{instance="a"}', values: '1x15 0x24'}
      - {series: 'klamm_active_controller{instance="b"}', values: '0x16 1x23'}
      - {series: 'klamm_quorum_term{instance="a"}', values: '7x16 8x23'}
      # One of them three times. Its pod is another one each time, and has another address.
      - {series: 'klamm_process_start_time_seconds{pod="demo-0",instance="c"}', values: '0x7 stale'}
      - {series: 'klamm_process_start_time_seconds{pod="demo-0",instance="d"}', values: '_x9 540x7 stale'}
      - {series: 'klamm_process_start_time_seconds{pod="demo-0",instance="e"}', values: '_x19 1140x7 stale'}
      - {series: 'klamm_process_start_time_seconds{pod="demo-0",instance="f"}', values: '_x29 1740x10'}
      - {series: 'klamm_under_replicated_partitions{instance="a"}', values: '7x31 0x8'}
      - {series: 'klamm_under_min_isr_partitions{instance="a"}', values: '0x39'}
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS{alertstate="firing"}[40m])', eval_time: 40m, exp_samples: []}

  - name: nothing fires for what healthy clusters do
    interval: 1m
    input_series:
      # Nobody asks the bucket anything.
      - {series: 'klamm_bucket_requests_total{klamm_io_cluster="idle"}', values: '7x600'}
      - {series: 'klamm_bucket_request_errors_total{klamm_io_cluster="idle"}', values: '0x600'}
      # A new broker gets its share within five hours; another one has been as full as that for long.
      - {series: 'klamm_broker_info{klamm_io_cluster="grown",instance="a",broker="1"}', values: '1x600'}
      - {series: 'klamm_log_limit_bytes{klamm_io_cluster="grown",instance="a"}', values: '100x600'}
      - {series: 'klamm_log_bytes{klamm_io_cluster="grown",instance="a"}', values: '0+0.28x300 84x299'}
      - {series: 'klamm_log_reclaimable_bytes{klamm_io_cluster="grown",instance="a"}', values: '0x600'}
      - {series: 'klamm_broker_info{klamm_io_cluster="grown",instance="b",broker="2"}', values: '1x600'}
      - {series: 'klamm_log_limit_bytes{klamm_io_cluster="grown",instance="b"}', values: '100x600'}
      - {series: 'klamm_log_bytes{klamm_io_cluster="grown",instance="b"}', values: '84x600'}
      - {series: 'klamm_log_reclaimable_bytes{klamm_io_cluster="grown",instance="b"}', values: '0x600'}
      # What is kept of the bucket takes two fifths of a volume, and makes room for logs.
      - {series: 'klamm_broker_info{klamm_io_cluster="cached",instance="d",broker="1"}', values: '1x600'}
      - {series: 'klamm_log_limit_bytes{klamm_io_cluster="cached",instance="d"}', values: '95x600'}
      - {series: 'klamm_log_bytes{klamm_io_cluster="cached",instance="d"}', values: '50x600'}
      - {series: 'klamm_log_reclaimable_bytes{klamm_io_cluster="cached",instance="d"}', values: '0x600'}
      - {series: 'klamm_disk_capacity_bytes{klamm_io_cluster="cached",instance="d"}', values: '100x600'}
      - {series: 'klamm_disk_available_bytes{klamm_io_cluster="cached",instance="d"}', values: '10x600'}
      # One is being formed, one goes to sleep, and of one the only broker is kept stopped.
      - {series: 'klamm_active_controller{klamm_io_cluster="new"}', values: '0x600'}
      - {series: 'klamm_quorum_term{klamm_io_cluster="new"}', values: '0x600'}
      - {series: 'klamm_active_controller{klamm_io_cluster="asleep"}', values: '1x99 stale'}
      - {series: 'up{klamm_io_cluster="asleep"}', values: '1x99 0 stale'}
      - {series: 'klamm_active_controller{klamm_io_cluster="fenced"}', values: '1x99 stale'}
      - {series: 'up{klamm_io_cluster="fenced"}', values: '1x600'}
      # Somebody chose a leader two days ago, and Prometheus was away for a while.
      - {series: 'klamm_unclean_leader_elections_total{klamm_io_cluster="long ago"}', values: '1x300 _x19 1x280'}
      - series: 'klamm_process_start_time_seconds{klamm_io_cluster="long ago"}'
        values: '-172800x300 _x19 -172800x280'
      # A broker gets the address that another one had a minute ago.
      - {series: 'klamm_broker_info{klamm_io_cluster="moved",pod="a",instance="m",broker="1"}', values: '1x9'}
      - {series: 'klamm_broker_info{klamm_io_cluster="moved",pod="b",instance="m",broker="2"}', values: '_x10 1x590'}
      # A topic goes to the bucket for the first time.
      - {series: 'klamm_bucket_overdue_seconds{klamm_io_cluster="tiered"}', values: '31536000x600'}
      - {series: 'klamm_bucket_backlog_bytes{klamm_io_cluster="tiered"}', values: '2000-3x600'}
      # Records of a topic that wants it so are there after a day.
      - {series: 'klamm_bucket_lag_seconds{klamm_io_cluster="patient"}', values: '0+60x600'}
      - {series: 'klamm_bucket_overdue_seconds{klamm_io_cluster="patient"}', values: '0x600'}
      - {series: 'klamm_bucket_backlog_bytes{klamm_io_cluster="patient"}', values: '0+50x600'}
      # A group reads once a day; another one is given records of last year, and reads them.
      - {series: 'klamm_group_members{group="nightly"}', values: '0x600'}
      - {series: 'klamm_group_lag_seconds{group="nightly",topic="orders"}', values: '0+60x600'}
      - {series: 'klamm_group_members{group="archive"}', values: '1x600'}
      - {series: 'klamm_group_lag_seconds{group="archive",topic="orders"}', values: '0x100 31536000x9 0x489'}
      # Records are deleted that nobody reads, and one that a member was about to read.
      - {series: 'klamm_group_missed_records{group="nightly",topic="orders"}', values: '0+60x600'}
      - {series: 'klamm_group_missed_records{group="archive",topic="orders"}', values: '0x100 700x4 0x494'}
      # A new disk is being filled: a flush takes almost two minutes now and then.
      - {series: 'klamm_flush_running_seconds{klamm_io_cluster="slow disk"}', values: '0x100 5 65 0 0 45 105 0x493'}
      # A transaction is idle until the longest timeout aborts it.
      - {series: 'klamm_share_dead_letter_failing_seconds{group="workers"}', values: '0x100 20 80 0x20'}
      - {series: 'klamm_transaction_idle_seconds{topic="orders",producer_id="7"}', values: '_x100 61+60x13 stale'}
      # One request fails.
      - {series: 'klamm_requests_total{klamm_io_cluster="quiet",api="Produce"}', values: '0x100 10x499'}
      - series: 'klamm_request_errors_total{klamm_io_cluster="quiet",api="Produce",class="failed"}'
        values: '_x101 1x499'
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS{alertstate="firing"}[10h])', eval_time: 10h, exp_samples: []}

  - name: a person understands it
    interval: 1m
    input_series:
      - {series: 'klamm_cluster_offline_partitions{namespace="shop",klamm_io_cluster="demo"}', values: '5x9'}
    alert_rule_test:
      - eval_time: 5m
        alertname: KlammPartitionsOffline
        exp_alerts:
          - exp_labels: {severity: critical, namespace: shop, klamm_io_cluster: demo}
            exp_annotations:
              summary: Cluster shop/demo has 5 offline partition(s)
              description: >-
                No eligible replica is available to lead them. Produce and fetch requests fail until one is back.
              runbook_url: docs/runbooks/partitions-offline.md

  - name: security alerts fire for lasting problems only
    interval: 1m
    input_series:
      - {series: 'klamm_certificate_expiry_timestamp_seconds{klamm_io_cluster="a week"}', values: '604800x60'}
      - {series: 'klamm_certificate_expiry_timestamp_seconds{klamm_io_cluster="expired"}', values: '0x60'}
      - {series: 'klamm_certificate_expiry_timestamp_seconds{klamm_io_cluster="a month"}', values: '2592000x60'}
      - {series: 'klamm_security_reload_failed{klamm_io_cluster="bad key"}', values: '1x60'}
      - {series: 'klamm_security_reload_failed{klamm_io_cluster="key follows certificate"}', values: '0x9 1 1 0x48'}
      - {series: 'klamm_authentications_total{klamm_io_cluster="old password",result="failure"}', values: '0+60x60'}
      - {series: 'klamm_authentications_total{klamm_io_cluster="rotation",result="failure"}', values: '0x9 500x50'}
      - {series: 'klamm_authentications_total{klamm_io_cluster="busy",result="success"}', values: '0+600x60'}
      - {series: 'klamm_quota_throttle_seconds_total{klamm_io_cluster="over quota"}', values: '0+55x60'}
      - {series: 'klamm_quota_throttle_seconds_total{klamm_io_cluster="burst"}', values: '0+55x10 550x49'}
    promql_expr_test:
      - expr: max by (alertname, klamm_io_cluster) (max_over_time(ALERTS{alertstate="firing"}[1h]))
        eval_time: 1h
        exp_samples:
          - {labels: '{alertname="KlammCertificateExpiring",klamm_io_cluster="a week"}', value: 1}
          - {labels: '{alertname="KlammCertificateExpiryImminent",klamm_io_cluster="expired"}', value: 1}
          - {labels: '{alertname="KlammSecurityReloadFailed",klamm_io_cluster="bad key"}', value: 1}
          - {labels: '{alertname="KlammLoginsFailing",klamm_io_cluster="old password"}', value: 1}
          - {labels: '{alertname="KlammClientsThrottled",klamm_io_cluster="over quota"}', value: 1}

  - name: an alert about one broker names its id, also without a pod label
    interval: 1m
    input_series:
      - {series: 'klamm_offline_logs{namespace="shop",klamm_io_cluster="demo",instance="a:9644"}', values: '2x10'}
      - {series: 'klamm_broker_info{namespace="shop",klamm_io_cluster="demo",instance="a:9644",broker="7"}', values: '1x10'}
    alert_rule_test:
      - eval_time: 10m
        alertname: KlammLogsOffline
        exp_alerts:
          - exp_labels: {severity: critical, namespace: shop, klamm_io_cluster: demo, instance: "a:9644"}
            exp_annotations:
              summary: Broker 7 (a:9644) of shop/demo has 2 offline log(s)
              description: >-
                The broker could not open these logs. Their partitions have one replica fewer until the disk is repaired or
                replaced.
              runbook_url: docs/runbooks/records-damaged.md

  - name: mirror alerts spare a first copy, a paused mirror and notices
    interval: 1m
    input_series:
      - {series: 'klamm_mirror_state{mirror="slow",state="Mirroring"}', values: '1x60'}
      - {series: 'klamm_mirror_lag_seconds{mirror="slow"}', values: '0+30x60'}
      - {series: 'klamm_mirror_lag_records{mirror="slow"}', values: '0+1000x60'}
      - {series: 'klamm_mirror_state{mirror="first copy",state="Mirroring"}', values: '1x60'}
      - {series: 'klamm_mirror_lag_seconds{mirror="first copy"}', values: '0+60x60'}
      - {series: 'klamm_mirror_lag_records{mirror="first copy"}', values: '100000-1000x60'}
      - {series: 'klamm_mirror_state{mirror="paused",state="Paused"}', values: '1x60'}
      - {series: 'klamm_mirror_lag_seconds{mirror="paused"}', values: '0+60x60'}
      - {series: 'klamm_mirror_problem{mirror="paused",reason="SourceUnavailable"}', values: '1x60'}
      - {series: 'klamm_mirror_problem{mirror="notice",reason="GroupRunsHere"}', values: '1x60'}
      - {series: 'klamm_mirror_problem{mirror="no rights",reason="GroupsNotCopied"}', values: '1x60'}
      - {series: 'klamm_mirror_stopped_partitions{mirror="diverged"}', values: '0x9 1x50'}
      - {series: 'klamm_mirror_late_records{mirror="bypassed"}', values: '0x9 3x50'}
    promql_expr_test:
      - expr: max by (alertname, mirror) (max_over_time(ALERTS{alertstate="firing"}[1h]))
        eval_time: 1h
        exp_samples:
          - {labels: '{alertname="KlammMirrorBehind",mirror="slow"}', value: 1}
          - {labels: '{alertname="KlammMirrorDegraded",mirror="no rights"}', value: 1}
          - {labels: '{alertname="KlammMirrorStopped",mirror="diverged"}', value: 1}
          - {labels: '{alertname="KlammMirrorLateWrites",mirror="bypassed"}', value: 1}

  - name: a fallback from the bucket alerts, unless the broker is only quiet
    interval: 1m
    input_series:
      - {series: 'klamm_replication_bucket_bytes_total{klamm_io_cluster="failing"}', values: '0x30'}
      - series: 'klamm_replication_bucket_fallback_bytes_total{klamm_io_cluster="failing",reason="upload"}'
        values: '0+6000x30'
      - {series: 'klamm_replication_bucket_bytes_total{klamm_io_cluster="quiet"}', values: '0x30'}
      - series: 'klamm_replication_bucket_fallback_bytes_total{klamm_io_cluster="quiet",reason="quiet"}'
        values: '0+6000x30'
    promql_expr_test:
      - expr: count by (alertname, klamm_io_cluster) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - {value: 1, labels: '{alertname="KlammReplicationBypassesBucket",klamm_io_cluster="failing"}'}
