# Unit tests of alerts.yml, with one sample per minute. Each check lists all alerts that fire at that time.
# Where a test has an instance "ok", its values are healthy.
rule_files: [alerts.yml]
tests:
  - name: members go down one after the other, and other targets do not count
    interval: 1m
    input_series:
      - { series: 'up{job="zk",instance="a"}', values: 1 0x20 }
      - { series: 'menagerie_build_info{job="zk",instance="a"}', values: 1 stale }
      - { series: 'up{job="zk",instance="b"}', values: 1x9 0x10 }
      - { series: 'menagerie_build_info{job="zk",instance="b"}', values: 1x9 stale }
      - { series: 'up{job="zk",instance="other"}', values: 0x20 }
    promql_expr_test:
      - expr: &firing count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 4m
        exp_samples: []
      - expr: *firing
        eval_time: 7m
        exp_samples:
          - { labels: '{alertname="MenagerieMemberDown",instance="a"}', value: 1 }
      - expr: *firing
        eval_time: 12m
        exp_samples:
          - { labels: '{alertname="MenagerieMemberDown",instance="a"}', value: 1 }
          - { labels: '{alertname="MenagerieEnsembleDown"}', value: 1 }

  - name: one member loses the leader, then all do
    interval: 1m
    input_series:
      - { series: 'menagerie_has_leader{job="zk",instance="a"}', values: 0x20 }
      - { series: 'menagerie_has_leader{job="zk",instance="b"}', values: 1x9 0x10 }
    promql_expr_test:
      - expr: *firing
        eval_time: 4m
        exp_samples: []
      - expr: *firing
        eval_time: 6m
        exp_samples:
          - { labels: '{alertname="MenagerieMemberWithoutLeader",instance="a"}', value: 1 }
      - expr: *firing
        eval_time: 10m
        exp_samples: []
      - expr: *firing
        eval_time: 12m
        exp_samples:
          - { labels: '{alertname="MenagerieNoLeader"}', value: 1 }

  - name: a follower is missing
    interval: 1m
    input_series:
      - { series: 'quorum_size{job="zk",instance="a"}', values: 3x30 }
      - { series: 'synced_followers{job="zk",instance="a"}', values: 2x14 1x15 }
    promql_expr_test:
      - expr: *firing
        eval_time: 20m
        exp_samples: []
      - expr: *firing
        eval_time: 26m
        exp_samples:
          - { labels: '{alertname="MenagerieVoterMissing",instance="a"}', value: 1 }

  - name: one unstable member is not an unstable leadership
    interval: 1m
    input_series:
      - { series: 'menagerie_leader_changes_total{job="zk",instance="a"}', values: 0+1x40 }
      - { series: 'menagerie_leader_changes_total{job="zk",instance="b"}', values: 0x20 1+1x19 }
    promql_expr_test:
      - expr: *firing
        eval_time: 20m
        exp_samples: []
      - expr: *firing
        eval_time: 30m
        exp_samples:
          - { labels: '{alertname="MenagerieFrequentElections"}', value: 1 }

  - name: a disk fills up
    interval: 1m
    input_series:
      - { series: 'menagerie_disk_total_bytes{job="zk",instance="a"}', values: 100x20 }
      - { series: 'menagerie_disk_free_bytes{job="zk",instance="a"}', values: 15x20 }
      - { series: 'menagerie_disk_full{job="zk",instance="a"}', values: 0x14 1x5 }
      - { series: 'menagerie_disk_total_bytes{job="zk",instance="ok"}', values: 100x20 }
      - { series: 'menagerie_disk_free_bytes{job="zk",instance="ok"}', values: 25x20 }
    promql_expr_test:
      - expr: *firing
        eval_time: 9m
        exp_samples: []
      - expr: *firing
        eval_time: 16m
        exp_samples:
          - { labels: '{alertname="MenagerieDiskSpaceLow",instance="a"}', value: 1 }
          - { labels: '{alertname="MenagerieDiskFull",instance="a"}', value: 1 }
    alert_rule_test:
      - alertname: MenagerieDiskSpaceLow
        eval_time: 16m
        exp_alerts:
          - exp_labels: { severity: critical, job: zk, instance: a }
            exp_annotations:
              summary: a has 15% of its disk free.
              description: Free some space or enlarge the volume, and check that autopurge.purgeInterval is set.

  - name: a disk is slow, then stalls
    interval: 1m
    input_series:
      - { series: 'menagerie_fsync_seconds_count{job="zk",instance="a"}', values: 0+100x20 }
      - { series: 'menagerie_fsync_seconds_sum{job="zk",instance="a"}', values: 0+5x20 }
      - { series: 'menagerie_fsync_in_progress_ms{job="zk",instance="a"}', values: 50x14 30000x5 }
      - { series: 'menagerie_fsync_seconds_count{job="zk",instance="ok"}', values: 0+100x20 }
      - { series: 'menagerie_fsync_seconds_sum{job="zk",instance="ok"}', values: 0+1x20 }
      - { series: 'menagerie_learner_lag_seconds{job="zk",instance="leader",member="1"}', values: 3x20 }
      - { series: 'menagerie_learner_lag_seconds{job="zk",instance="leader",member="2"}', values: 0.1x20 }
    promql_expr_test:
      - expr: *firing
        eval_time: 4m
        exp_samples: []
      - expr: *firing
        eval_time: 16m
        exp_samples:
          - { labels: '{alertname="MenagerieSlowFsync",instance="a"}', value: 1 }
          - { labels: '{alertname="MenagerieDiskStalled",instance="a"}', value: 1 }
          - { labels: '{alertname="MenagerieLearnerLagging",instance="leader"}', value: 1 }

  - name: an event loop and a file operation are slow, then stall
    interval: 1m
    input_series:
      - { series: 'menagerie_iteration_in_progress_seconds{job="zk",instance="a"}', values: 0 20 80 }
      - { series: 'menagerie_file_operation_in_progress_seconds{job="zk",instance="b"}', values: 0 5 65 }
    promql_expr_test:
      - expr: *firing
        eval_time: 1m
        exp_samples: []
      - expr: *firing
        eval_time: 2m
        exp_samples:
          - { labels: '{alertname="MenagerieEventLoopStalled",instance="a"}', value: 1 }
          - { labels: '{alertname="MenagerieFileOperationStalled",instance="b"}', value: 1 }

  - name: damage persists, unlike a single digest mismatch
    interval: 1m
    input_series:
      - { series: 'menagerie_tree_disputed{job="zk",instance="a"}', values: 0x4 1x15 }
      - { series: 'menagerie_has_leader{job="zk",instance="a"}', values: 1x20 }
      - { series: 'menagerie_scrub_unrepaired{job="zk",instance="a"}', values: 0x4 1x15 }
      - { series: 'digest_mismatches_count{job="zk",instance="a"}', values: 0+1x20 }
      - { series: 'digest_mismatches_count{job="zk",instance="ok"}', values: 0 1x19 }
      - { series: 'menagerie_scrub_damage_found_total{job="zk",instance="a"}', values: 0x4 1x15 }
      - { series: 'menagerie_tree_outvoted_total{job="zk",instance="a"}', values: 0x20 }
      - { series: 'menagerie_scrub_damage_found_total{job="zk",instance="b"}', values: 0x20 }
      - { series: 'menagerie_tree_outvoted_total{job="zk",instance="b"}', values: 0x4 1x15 }
    promql_expr_test:
      - expr: *firing
        eval_time: 4m
        exp_samples: []
      - expr: *firing
        eval_time: 16m
        exp_samples:
          - { labels: '{alertname="MenagerieTreeDisputed",instance="a"}', value: 1 }
          - { labels: '{alertname="MenagerieFileDamaged",instance="a"}', value: 1 }
          - { labels: '{alertname="MenagerieDigestMismatches",instance="a"}', value: 1 }
          - { labels: '{alertname="MenagerieDamageFound",instance="a"}', value: 1 }
          - { labels: '{alertname="MenagerieDamageFound",instance="b"}', value: 1 }

  - name: damage found at startup is reported for an hour
    interval: 1m
    input_series:
      - { series: 'menagerie_startup_damage{job="zk",instance="a"}', values: 1x70 }
      - { series: 'process_start_time_seconds{job="zk",instance="a"}', values: 0x70 }
      - { series: 'menagerie_startup_damage{job="zk",instance="ok"}', values: 0x70 }
      - { series: 'process_start_time_seconds{job="zk",instance="ok"}', values: 0x70 }
    promql_expr_test:
      - expr: *firing
        eval_time: 1m
        exp_samples:
          - { labels: '{alertname="MenagerieDamageFoundAtStartup",instance="a"}', value: 1 }
      - expr: *firing
        eval_time: 65m
        exp_samples: []

  # Regression test: a member whose tree a quorum had rejected raised "no quorum agrees" while it received a snapshot.
  - name: an outvoted member that takes minutes to receive a snapshot is not a dispute
    interval: 1m
    input_series:
      - { series: 'menagerie_tree_disputed{job="zk",instance="a"}', values: 0 1x3 0 }
      - { series: 'menagerie_has_leader{job="zk",instance="a"}', values: 1 0x3 1 }
      - { series: 'menagerie_has_leader{job="zk",instance="ok"}', values: 1x5 }
    promql_expr_test:
      - expr: *firing
        eval_time: 4m
        exp_samples: []

  - name: a member reaches its limits
    interval: 1m
    input_series:
      - { series: 'outstanding_requests{job="zk",instance="a"}', values: 900x20 }
      - { series: 'outstanding_requests{job="zk",instance="ok"}', values: 900x2 10x17 }
      - { series: 'connection_rejected{job="zk",instance="a"}', values: 0+5x20 }
      - { series: 'connection_rejected{job="zk",instance="ok"}', values: 7x20 }
      - { series: 'open_file_descriptor_count{job="zk",instance="a"}', values: 600x20 }
      - { series: 'max_file_descriptor_count{job="zk",instance="a"}', values: 1024x20 }
      - { series: 'open_file_descriptor_count{job="zk",instance="ok"}', values: 400x20 }
      - { series: 'max_file_descriptor_count{job="zk",instance="ok"}', values: 1024x20 }
    promql_expr_test:
      - expr: *firing
        eval_time: 4m
        exp_samples: []
      - expr: *firing
        eval_time: 16m
        exp_samples:
          - { labels: '{alertname="MenagerieOverloaded",instance="a"}', value: 1 }
          - { labels: '{alertname="MenagerieConnectionsRejected",instance="a"}', value: 1 }
          - { labels: '{alertname="MenagerieFileDescriptorsLow",instance="a"}', value: 1 }

  - name: a certificate expires 30 days and 10 minutes after the start
    interval: 1m
    input_series:
      - { series: 'menagerie_certificate_expiry_timestamp_seconds{job="zk",instance="a"}', values: 2592600x20 }
    promql_expr_test:
      - expr: *firing
        eval_time: 9m
        exp_samples: []
      - expr: *firing
        eval_time: 11m
        exp_samples:
          - { labels: '{alertname="MenagerieCertificateExpiring",instance="a"}', value: 1 }
