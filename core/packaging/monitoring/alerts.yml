# Prometheus alert rules for Menagerie. Scrape each ensemble as a job of its own.
# The book's chapters Monitoring and Troubleshooting explain the alerts. Test changes with
# `promtool test rules alerts.test.yml`.
groups:
  - name: menagerie-availability
    rules:
      # A target counts as a member for a day after its last successful scrape.
      - alert: MenagerieEnsembleDown
        expr: max by (job) (up and on (job, instance) last_over_time(menagerie_build_info[1d])) == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: No member of {{ $labels.job }} can be scraped.
          description: Check that the servers run, and that Prometheus can reach their HTTP ports.
      - alert: MenagerieNoLeader
        expr: max by (job) (menagerie_has_leader) == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: The ensemble {{ $labels.job }} has no leader, so nobody can write.
          description: Run `menagerie status`. If it reports no damage, start a majority of the members, and check their election ports.
      - alert: MenagerieVoterMissing
        expr: quorum_size - 1 - synced_followers > 0
        for: 10m
        labels: { severity: critical }
        annotations:
          summary: The leader {{ $labels.instance }} lacks {{ $value }} of its followers.
          description: Another failure may cost the quorum. `menagerie status` shows which member is missing.
      # With the default tickTime, /livez also fails after 30 seconds.
      - alert: MenagerieEventLoopStalled
        expr: menagerie_iteration_in_progress_seconds > 30
        labels: { severity: critical }
        annotations:
          summary: The event loop of {{ $labels.instance }} has been stuck for {{ $value | humanizeDuration }}.
          description: The server handles no writes and no new sessions. Save its log, and restart it.
      - alert: MenagerieMemberDown
        expr: up == 0 and on (job, instance) last_over_time(menagerie_build_info[1d])
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} cannot be scraped."
          description: Check that the server runs, then read its log.
      - alert: MenagerieMemberWithoutLeader
        expr: menagerie_has_leader == 0 and on (job) menagerie_has_leader == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} runs, but has not joined the leader."
          description: Read its log. It may be unable to reach the leader's quorum port.
      - alert: MenagerieFrequentElections
        expr: min by (job) (increase(menagerie_leader_changes_total[15m])) > 4
        labels: { severity: warning }
        annotations:
          summary: The ensemble {{ $labels.job }} keeps changing its leader.
          description: The log line "this member stops leading, following or observing" gives the reason. Check the network and the disks.

  - name: menagerie-storage
    rules:
      - alert: MenagerieDiskFull
        expr: menagerie_disk_full == 1
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} has paused writes because its disk is almost full."
          description: Free some space or enlarge the volume. The member then continues by itself.
      - alert: MenagerieDiskSpaceLow
        expr: menagerie_disk_free_bytes / menagerie_disk_total_bytes < 0.2
        for: 10m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | humanizePercentage }} of its disk free."
          description: Free some space or enlarge the volume, and check that autopurge.purgeInterval is set.
      - alert: MenagerieDiskStalled
        expr: menagerie_fsync_in_progress_ms > 10000
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} has been in one fsync for more than ten seconds."
          description: Check the device of dataLogDir, and the kernel's log.
      - alert: MenagerieFileOperationStalled
        expr: menagerie_file_operation_in_progress_seconds > 10
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} has been in one file operation for more than ten seconds."
          description: Check the devices of dataDir and dataLogDir, and the kernel's log.
      # The gauge is also 1 on a member that a quorum has outvoted. That member does not serve, and repairs itself.
      - alert: MenagerieTreeDisputed
        expr: menagerie_tree_disputed == 1 and on (job, instance) menagerie_has_leader == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: The tree of {{ $labels.instance }} differs from the others, and no quorum agrees on one.
          description: See "No quorum agrees" in the book's chapter on failures.
      - alert: MenagerieDigestMismatches
        expr: increase(digest_mismatches_count[5m]) > 0
        for: 10m
        labels: { severity: critical }
        annotations:
          summary: The tree of {{ $labels.instance }} keeps differing from the leader's.
          description: See "The trees differ" in the book's chapter Troubleshooting.
      - alert: MenagerieFileDamaged
        expr: menagerie_scrub_unrepaired == 1
        for: 10m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} has a damaged file that a restart needs."
          description: The log names the file. Check the disk and its free space.
      - alert: MenagerieDamageFound
        expr: increase(menagerie_scrub_damage_found_total[1h]) + increase(menagerie_tree_outvoted_total[1h]) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has found damage in its files or its tree."
          description: The member repairs itself. Test its disk and its memory.
      # A counter would not work here, because increase() misses a value that is already 1 at the first scrape.
      - alert: MenagerieDamageFoundAtStartup
        expr: menagerie_startup_damage == 1 and on (job, instance) time() - process_start_time_seconds < 3600
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} found damaged or missing data when it started."
          description: Its log gives the reason. See the book's chapter Damaged disks.

  - name: menagerie-load
    rules:
      - alert: MenagerieSlowFsync
        expr: rate(menagerie_fsync_seconds_sum[5m]) / rate(menagerie_fsync_seconds_count[5m]) > 0.02
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} takes {{ $value | humanizeDuration }} per fsync."
          description: Every write waits for the disks of a quorum. Give dataLogDir a device of its own.
      - alert: MenagerieLearnerLagging
        expr: menagerie_learner_lag_seconds > 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: Member {{ $labels.member }} of {{ $labels.job }} is {{ $value | humanizeDuration }} behind the leader.
          description: Its clients read stale data. Check its disk, its CPU and its link to the leader.
      - alert: MenagerieOverloaded
        expr: outstanding_requests > 500
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has {{ $value }} unanswered requests."
          description: "`menagerie top` and the console's Activity page show the heaviest clients."
      - alert: MenagerieConnectionsRejected
        expr: increase(connection_rejected[5m]) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} keeps rejecting connections."
          description: A host has probably reached maxClientCnxns. Look for a program that leaks clients.
      - alert: MenagerieFileDescriptorsLow
        expr: open_file_descriptor_count / max_file_descriptor_count > 0.5
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its file descriptors."
          description: Raise LimitNOFILE.
      - alert: MenagerieCertificateExpiring
        expr: menagerie_certificate_expiry_timestamp_seconds - time() < 30 * 86400
        labels: { severity: warning }
        annotations:
          summary: A certificate of {{ $labels.instance }} expires in less than 30 days.
          description: The server's log names the certificate. Renew it; no restart is needed.
