# Alert rules for Taranis. They tell clusters apart by the labels "namespace", "job" and
# "cluster_id". Outside Kubernetes there is no namespace, and the other two suffice.
groups:
  - name: taranis
    rules:
      - alert: TaranisDown
        expr: up{job=~"taranis.*"} == 0 or aeron_up == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not answer, or its driver has stopped."
          action: Read the process's log, and start it again.

      # A learner is never ready, so it counts only while it does not serve. A member may report no phase.
      - alert: TaranisNotReady
        expr: >-
          taranis_ready == 0
          unless on (namespace, job, instance)
          (taranis_cluster_learner == 1 and taranis_cluster_in_election == 0
          unless on (namespace, job, instance) taranis_cluster_phase{phase="serving"} == 0)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has not been ready for 5 minutes."
          action: Get /readyz, which says why.

      # The range keeps the alert firing for an hour after the last member has stopped answering.
      - alert: TaranisNoLeader
        expr: >-
          max by (namespace, job, cluster_id) (max_over_time(taranis_cluster_leader[1h]))
          unless on (namespace, job, cluster_id) taranis_cluster_leader == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "Cluster {{ with $labels.namespace }}{{ . }}/{{ end }}{{ $labels.job }} has no leader."
          action: Make sure that a majority of the members run and can reach each other.

      - alert: TaranisCannotCommit
        expr: taranis_cluster_problem{area="commits"} == 1
        for: 15s
        labels: {severity: critical}
        annotations:
          summary: "The log of {{ $labels.instance }} does not commit: {{ $labels.cause }}."
          action: Run taranis cluster status, which says what to check.

      # A leader normally waits for a member that is behind for up to 10 minutes.
      - alert: TaranisCannotPurge
        expr: taranis_cluster_problem{area="purges"} == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not purge its log: {{ $labels.cause }}."
          action: Run taranis cluster status, which says what to check.

      - alert: TaranisRefusesClients
        expr: taranis_cluster_problem{area="limits"} == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} refuses new clients: {{ $labels.cause }}."
          action: Run taranis cluster status, which says what to check.

      - alert: TaranisClockWrong
        expr: taranis_cluster_problem{area="timers"} == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The clock of {{ $labels.instance }} disagrees with the cluster time, so timers may be late."
          action: Check the time synchronisation of all members.

      - alert: TaranisDuplicateMember
        expr: taranis_cluster_problem{cause="duplicate_member"} == 1
        for: 15s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} hears two nodes with the same member id."
          action: Read its log, which names both addresses, and stop the wrong node.

      # A new member normally needs some time to copy the log.
      - alert: TaranisVoterMissing
        expr: taranis_cluster_problem{cause="voter_missing"} == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The cluster that {{ $labels.instance }} leads has a member that should vote, and does not."
          action: Run taranis cluster status, which names the member.

      - alert: TaranisNoRedundancy
        expr: >-
          count by (namespace, job, cluster_id)
          (taranis_cluster_voters and on (namespace, job, instance) taranis_ready == 1)
          <= floor(max by (namespace, job, cluster_id) (taranis_cluster_voters > 2) / 2) + 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Cluster {{ with $labels.namespace }}{{ . }}/{{ end }}{{ $labels.job }} cannot lose another member: {{ $value }} are ready."
          action: Restore the missing members before any other maintenance.

      - alert: TaranisMemberSilent
        expr: taranis_cluster_member_silence_seconds > 30
        for: 30s
        labels: {severity: warning}
        annotations:
          summary: "The leader of {{ with $labels.namespace }}{{ . }}/{{ end }}{{ $labels.job }} does not hear member {{ $labels.member_id }}."
          action: Check that member's process, and its network path to the leader.

      - alert: TaranisMemberLagging
        expr: taranis_cluster_member_lag_bytes > 16 * 1024 * 1024
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Member {{ $labels.member_id }} of {{ with $labels.namespace }}{{ . }}/{{ end }}{{ $labels.job }} is {{ $value | humanize1024 }}B behind."
          action: Check that member's disk, network and services with taranis top.

      - alert: TaranisFrequentElections
        expr: increase(taranis_cluster_elections_total[15m]) > 4
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has begun more than 4 elections in 15 minutes."
          action: Look in the members' logs for the reasons, and for long duty cycles.

      - alert: TaranisSlowCommits
        expr: histogram_quantile(0.99, rate(taranis_cluster_commit_latency_seconds_bucket[5m])) > 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The 99th percentile of commit latency on {{ $labels.instance }} is above 100 ms."
          action: Run taranis doctor on each member, and look for retransmits.

      - alert: TaranisServiceDiverged
        expr: increase(taranis_cluster_divergences_total[1h]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has found that a service differs between members."
          action: Run taranis cluster errors, which names the member and the log positions.

      - alert: TaranisSnapshotOverdue
        expr: >-
          taranis_cluster_log_since_snapshot_bytes > 20 * 1024 ^ 3
          or taranis_cluster_log_since_snapshot_bytes > 1024 ^ 2
          and taranis_cluster_snapshot_age_seconds > 2 * 86400
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has no recent snapshot, and would replay {{ $value | humanize1024 }}B."
          action: Run taranis cluster snapshot, or set cluster.snapshot_interval.

      # Members report this, because a dead backup cannot. One that has restarted may overstate it by 5 minutes.
      - alert: TaranisBackupBehind
        expr: min by (namespace, job, cluster_id) (taranis_cluster_backup_behind_seconds) > 600
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "No backup of {{ with $labels.namespace }}{{ . }}/{{ end }}{{ $labels.job }} has kept up for 10 minutes."
          action: Run taranis cluster status, and read the backup's log before you move any of its files.

      - alert: TaranisDiskLow
        expr: taranis_disk_free_bytes / taranis_disk_size_bytes < 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The {{ $labels.directory }} directory of {{ $labels.instance }} has {{ $value | humanizePercentage }} free."
          action: Add space, or set cluster.snapshots_kept so that the log is purged.

      - alert: TaranisDiskFilling
        expr: >-
          predict_linear(taranis_disk_free_bytes{directory="archive"}[1h], 4 * 3600) < 0
          and taranis_disk_free_bytes / taranis_disk_size_bytes < 0.4
        for: 15m
        labels: {severity: critical}
        annotations:
          summary: "The archive of {{ $labels.instance }} will fill its disk within 4 hours."
          action: Add space, or set cluster.snapshots_kept so that the log is purged.

      - alert: TaranisDamageNotRepaired
        expr: taranis_archive_damaged_bytes > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has damaged data that is not repaired."
          action: Keep its files, which its log names, and start any member that is down.

      # increase() would miss the damage that a node finds before its first scrape.
      - alert: TaranisDamageFound
        expr: >-
          taranis_archive_damage_found_bytes_total > 0
          unless taranis_archive_damage_found_bytes_total
          == taranis_archive_damage_found_bytes_total offset 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has found damaged data within the last hour."
          action: Check its disk and the kernel's log, even if the damage is repaired.

      # The value is 0 from a start to the next scrub, so the rule looks back over restarts.
      - alert: TaranisScrubOverdue
        expr: >-
          time() - max_over_time(taranis_archive_last_scrub_timestamp_seconds[2d]) > 2 * 86400
          and taranis_archive_last_scrub_timestamp_seconds
          and taranis_archive_last_scrub_timestamp_seconds offset 2d
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has not finished a scrub for two days."
          action: Run taranis cluster scrub, and check integrity.scrub_interval and integrity.scrub_rate.
