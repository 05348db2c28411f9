# Run with: promtool test rules alerts.test.yml
rule_files: [alerts.yml]
evaluation_interval: 1m

tests:
  - name: a failed scrape or a dead driver, but no other job
    interval: 1m
    input_series:
      - series: 'up{job="taranis", instance="a"}'
        values: 1x4 0x9
      - series: 'up{job="taranis", instance="b"}'
        values: 1x14
      - series: 'aeron_up{job="taranis", instance="b"}'
        values: 1x4 0x9
      - series: 'up{job="other", instance="x"}'
        values: 0x14
    alert_rule_test:
      - {eval_time: 5m, alertname: TaranisDown, exp_alerts: []}
      - eval_time: 7m
        alertname: TaranisDown
        exp_alerts:
          - exp_labels: {severity: warning, job: "taranis", instance: "a"}
            exp_annotations:
              summary: "a does not answer, or its driver has stopped."
              action: Read the process's log, and start it again.
          - exp_labels: {severity: warning, job: "taranis", instance: "b"}
            exp_annotations:
              summary: "b does not answer, or its driver has stopped."
              action: Read the process's log, and start it again.

  - name: a long wait, but not a short one
    interval: 1m
    input_series:
      - series: 'taranis_ready{job="taranis", instance="a"}'
        values: 0x9
      - series: 'taranis_ready{job="taranis", instance="b"}'
        values: 0x3 1 0x4
    alert_rule_test:
      - {eval_time: 4m, alertname: TaranisNotReady, exp_alerts: []}
      - eval_time: 6m
        alertname: TaranisNotReady
        exp_alerts:
          - exp_labels: {severity: warning, job: "taranis", instance: "a"}
            exp_annotations:
              summary: "a has not been ready for 5 minutes."
              action: Get /readyz, which says why.

  - name: not a change of leader, but the loss of the last one
    interval: 1m
    input_series:
      - series: 'taranis_cluster_leader{job="taranis", instance="a", cluster_id="0", member_id="0"}'
        values: 1 1 0x7
      - series: 'taranis_cluster_leader{job="taranis", instance="b", cluster_id="0", member_id="1"}'
        values: 0 0 1 1 0x5
    alert_rule_test:
      - {eval_time: 3m, alertname: TaranisNoLeader, exp_alerts: []}
      - eval_time: 5m
        alertname: TaranisNoLeader
        exp_alerts:
          - exp_labels: {severity: critical, job: "taranis", cluster_id: "0"}
            exp_annotations:
              summary: "Cluster taranis has no leader."
              action: Make sure that a majority of the members run and can reach each other.

  - name: all members have stopped
    interval: 1m
    input_series:
      - series: 'taranis_cluster_leader{job="taranis", instance="a", cluster_id="0", member_id="0"}'
        values: 1 1 stale
    alert_rule_test:
      - {eval_time: 1m, alertname: TaranisNoLeader, exp_alerts: []}
      - eval_time: 20m
        alertname: TaranisNoLeader
        exp_alerts:
          - exp_labels: {severity: critical, job: "taranis", cluster_id: "0"}
            exp_annotations:
              summary: "Cluster taranis has no leader."
              action: Make sure that a majority of the members run and can reach each other.

  - name: a backup is behind only if no member has seen it keep up
    interval: 1m
    input_series:
      - series: 'taranis_cluster_backup_behind_seconds{job="taranis", instance="a", cluster_id="0", member_id="0"}'
        values: 0+60x40
      - series: 'taranis_cluster_backup_behind_seconds{job="taranis", instance="b", cluster_id="0", member_id="1"}'
        values: 5x19 5+60x20
    alert_rule_test:
      - {eval_time: 25m, alertname: TaranisBackupBehind, exp_alerts: []}
      - eval_time: 35m
        alertname: TaranisBackupBehind
        exp_alerts:
          - exp_labels: {severity: warning, job: "taranis", cluster_id: "0"}
            exp_annotations:
              summary: "No backup of taranis has kept up for 10 minutes."
              action: Run taranis cluster status, and read the backup's log before you move any of its files.

  - name: two of three members, and a backup does not count
    interval: 1m
    input_series:
      - series: 'taranis_cluster_voters{job="taranis", instance="a", cluster_id="0", member_id="0"}'
        values: 3x19
      - series: 'taranis_cluster_voters{job="taranis", instance="b", cluster_id="0", member_id="1"}'
        values: 3x19
      - series: 'taranis_cluster_voters{job="taranis", instance="c", cluster_id="0", member_id="2"}'
        values: 3x19
      - series: 'taranis_ready{job="taranis", instance="a"}'
        values: 1x19
      - series: 'taranis_ready{job="taranis", instance="b"}'
        values: 1x19
      - series: 'taranis_ready{job="taranis", instance="c"}'
        values: 1x9 0x9
      - series: 'taranis_ready{job="taranis", instance="backup"}'
        values: 1x19
      - series: 'taranis_cluster_voters{job="single", instance="a", cluster_id="0"}'
        values: 1x19
      - series: 'taranis_ready{job="single", instance="a"}'
        values: 1x19
    alert_rule_test:
      - {eval_time: 9m, alertname: TaranisNoRedundancy, exp_alerts: []}
      - eval_time: 16m
        alertname: TaranisNoRedundancy
        exp_alerts:
          - exp_labels: {severity: critical, job: "taranis", cluster_id: "0"}
            exp_annotations:
              summary: "Cluster taranis cannot lose another member: 2 are ready."
              action: Restore the missing members before any other maintenance.

  - name: a learner that follows its leader is no fault, and adds no redundancy
    interval: 1m
    input_series:
      - series: 'taranis_cluster_voters{job="taranis", instance="a", cluster_id="0", member_id="0"}'
        values: 3x19
      - series: 'taranis_cluster_voters{job="taranis", instance="b", cluster_id="0", member_id="1"}'
        values: 3x19
      - series: 'taranis_cluster_voters{job="taranis", instance="d", cluster_id="0", member_id="3"}'
        values: 3x19
      - series: 'taranis_cluster_learner{job="taranis", instance="d", cluster_id="0", member_id="3"}'
        values: 1x19
      - series: 'taranis_cluster_in_election{job="taranis", instance="d", cluster_id="0", member_id="3"}'
        values: 0x9 1x9
      - series: 'taranis_ready{job="taranis", instance="a"}'
        values: 1x19
      - series: 'taranis_ready{job="taranis", instance="b"}'
        values: 1x19
      - series: 'taranis_ready{job="taranis", instance="d"}'
        values: 0x19
    alert_rule_test:
      - {eval_time: 9m, alertname: TaranisNotReady, exp_alerts: []}
      - eval_time: 9m
        alertname: TaranisNoRedundancy
        exp_alerts:
          - exp_labels: {severity: critical, job: "taranis", cluster_id: "0"}
            exp_annotations:
              summary: "Cluster taranis cannot lose another member: 2 are ready."
              action: Restore the missing members before any other maintenance.
      - eval_time: 16m
        alertname: TaranisNotReady
        exp_alerts:
          - exp_labels: {severity: warning, job: "taranis", instance: "d"}
            exp_annotations:
              summary: "d has not been ready for 5 minutes."
              action: Get /readyz, which says why.

  - name: a learner whose service does not catch up
    interval: 1m
    input_series:
      - series: 'taranis_ready{job="taranis", instance="d"}'
        values: 0x20
      - series: 'taranis_cluster_learner{job="taranis", instance="d", cluster_id="0", member_id="3"}'
        values: 1x20
      - series: 'taranis_cluster_in_election{job="taranis", instance="d", cluster_id="0", member_id="3"}'
        values: 0x20
      - series: 'taranis_cluster_phase{job="taranis", instance="d", cluster_id="0", member_id="3", phase="serving"}'
        values: 1x9 0x10
    alert_rule_test:
      - {eval_time: 9m, alertname: TaranisNotReady, exp_alerts: []}
      - eval_time: 16m
        alertname: TaranisNotReady
        exp_alerts:
          - exp_labels: {severity: warning, job: "taranis", instance: "d"}
            exp_annotations:
              summary: "d has not been ready for 5 minutes."
              action: Get /readyz, which says why.

  - name: only the silent member
    interval: 1m
    input_series:
      - series: 'taranis_cluster_member_silence_seconds{job="taranis", instance="a", cluster_id="0", member_id="1"}'
        values: 0.2x5
      - series: 'taranis_cluster_member_silence_seconds{job="taranis", instance="a", cluster_id="0", member_id="2"}'
        values: 0 0 60+60x3
    alert_rule_test:
      - {eval_time: 1m, alertname: TaranisMemberSilent, exp_alerts: []}
      - eval_time: 3m
        alertname: TaranisMemberSilent
        exp_alerts:
          - exp_labels: {severity: warning, job: "taranis", instance: "a", cluster_id: "0", member_id: "2"}
            exp_annotations:
              summary: "The leader of taranis does not hear member 2."
              action: Check that member's process, and its network path to the leader.

  - name: a lasting lag, but not a burst
    interval: 1m
    input_series:
      - series: 'taranis_cluster_member_lag_bytes{job="taranis", instance="a", cluster_id="0", member_id="1"}'
        values: 0 33554432 0 0 33554432
      - series: 'taranis_cluster_member_lag_bytes{job="taranis", instance="a", cluster_id="0", member_id="2"}'
        values: 0 33554432x3
    alert_rule_test:
      - {eval_time: 2m, alertname: TaranisMemberLagging, exp_alerts: []}
      - eval_time: 4m
        alertname: TaranisMemberLagging
        exp_alerts:
          - exp_labels: {severity: warning, job: "taranis", instance: "a", cluster_id: "0", member_id: "2"}
            exp_annotations:
              summary: "Member 2 of taranis is 32MiB behind."
              action: Check that member's disk, network and services with taranis top.

  - name: many elections, but not a restart
    interval: 1m
    input_series:
      - series: 'taranis_cluster_elections_total{job="taranis", instance="a", cluster_id="0", member_id="0"}'
        values: 1x15 2+1x5
      - series: 'taranis_cluster_elections_total{job="taranis", instance="b", cluster_id="0", member_id="1"}'
        values: 40x15 1x5
    alert_rule_test:
      - {eval_time: 17m, alertname: TaranisFrequentElections, exp_alerts: []}
      - eval_time: 21m
        alertname: TaranisFrequentElections
        exp_alerts:
          - exp_labels: {severity: warning, job: "taranis", instance: "a", cluster_id: "0", member_id: "0"}
            exp_annotations:
              summary: "a has begun more than 4 elections in 15 minutes."
              action: Look in the members' logs for the reasons, and for long duty cycles.

  - name: a tenth of the commits become slow
    interval: 1m
    input_series:
      - series: 'taranis_cluster_commit_latency_seconds_bucket{job="taranis", instance="a", cluster_id="0", member_id="0", le="0.1"}'
        values: 0+100x10 1090+90x10
      - series: 'taranis_cluster_commit_latency_seconds_bucket{job="taranis", instance="a", cluster_id="0", member_id="0", le="1.0"}'
        values: 0+100x21
      - series: 'taranis_cluster_commit_latency_seconds_bucket{job="taranis", instance="a", cluster_id="0", member_id="0", le="+Inf"}'
        values: 0+100x21
    alert_rule_test:
      - {eval_time: 10m, alertname: TaranisSlowCommits, exp_alerts: []}
      - eval_time: 20m
        alertname: TaranisSlowCommits
        exp_alerts:
          - exp_labels: {severity: warning, job: "taranis", instance: "a", cluster_id: "0", member_id: "0"}
            exp_annotations:
              summary: "The 99th percentile of commit latency on a is above 100 ms."
              action: Run taranis doctor on each member, and look for retransmits.

  - name: a single difference
    interval: 1m
    input_series:
      - series: 'taranis_cluster_divergences_total{job="taranis", instance="a", cluster_id="0", member_id="0"}'
        values: 0x4 1x4
    alert_rule_test:
      - {eval_time: 4m, alertname: TaranisServiceDiverged, exp_alerts: []}
      - eval_time: 5m
        alertname: TaranisServiceDiverged
        exp_alerts:
          - exp_labels: {severity: critical, job: "taranis", instance: "a", cluster_id: "0", member_id: "0"}
            exp_annotations:
              summary: "a has found that a service differs between members."
              action: Run taranis cluster errors, which names the member and the log positions.

  - name: a long log or an old snapshot, but not an idle cluster
    interval: 1m
    input_series:
      - series: 'taranis_cluster_log_since_snapshot_bytes{job="taranis", instance="a", cluster_id="0", member_id="0"}'
        values: 32212254720x20
      - series: 'taranis_cluster_log_since_snapshot_bytes{job="taranis", instance="b", cluster_id="0", member_id="1"}'
        values: 2097152x20
      - series: 'taranis_cluster_snapshot_age_seconds{job="taranis", instance="b", cluster_id="0", member_id="1"}'
        values: 200000+60x20
      - series: 'taranis_cluster_log_since_snapshot_bytes{job="taranis", instance="c", cluster_id="0", member_id="2"}'
        values: 96x20
      - series: 'taranis_cluster_snapshot_age_seconds{job="taranis", instance="c", cluster_id="0", member_id="2"}'
        values: 200000+60x20
    alert_rule_test:
      - {eval_time: 14m, alertname: TaranisSnapshotOverdue, exp_alerts: []}
      - eval_time: 16m
        alertname: TaranisSnapshotOverdue
        exp_alerts:
          - exp_labels: {severity: warning, job: "taranis", instance: "a", cluster_id: "0", member_id: "0"}
            exp_annotations:
              summary: "a has no recent snapshot, and would replay 30GiB."
              action: Run taranis cluster snapshot, or set cluster.snapshot_interval.
          - exp_labels: {severity: warning, job: "taranis", instance: "b", cluster_id: "0", member_id: "1"}
            exp_annotations:
              summary: "b has no recent snapshot, and would replay 2MiB."
              action: Run taranis cluster snapshot, or set cluster.snapshot_interval.

  - name: less than a tenth is free
    interval: 1m
    input_series:
      - series: 'taranis_disk_size_bytes{job="taranis", instance="a", directory="archive"}'
        values: 100x19
      - series: 'taranis_disk_free_bytes{job="taranis", instance="a", directory="archive"}'
        values: 11x9 5x9
    alert_rule_test:
      - {eval_time: 9m, alertname: TaranisDiskLow, exp_alerts: []}
      - eval_time: 16m
        alertname: TaranisDiskLow
        exp_alerts:
          - exp_labels: {severity: warning, job: "taranis", instance: "a", directory: "archive"}
            exp_annotations:
              summary: "The archive directory of a has 5% free."
              action: Add space, or set cluster.snapshots_kept so that the log is purged.

  - name: a disk that fills, but not one that stays as full
    interval: 1m
    input_series:
      - series: 'taranis_disk_size_bytes{job="taranis", instance="a", directory="archive"}'
        values: 1000x60
      - series: 'taranis_disk_free_bytes{job="taranis", instance="a", directory="archive"}'
        values: 450-2x60
      - series: 'taranis_disk_size_bytes{job="taranis", instance="b", directory="archive"}'
        values: 1000x60
      - series: 'taranis_disk_free_bytes{job="taranis", instance="b", directory="archive"}'
        values: 200x60
    alert_rule_test:
      - {eval_time: 25m, alertname: TaranisDiskFilling, exp_alerts: []}
      - eval_time: 60m
        alertname: TaranisDiskFilling
        exp_alerts:
          - exp_labels: {severity: critical, job: "taranis", instance: "a", directory: "archive"}
            exp_annotations:
              summary: "The archive of a will fill its disk within 4 hours."
              action: Add space, or set cluster.snapshots_kept so that the log is purged.

  - name: a cluster in one namespace does not hide the state of another with the same job
    interval: 1m
    input_series:
      - series: 'taranis_cluster_leader{namespace="good", job="taranis", instance="a", cluster_id="0"}'
        values: 1x9
      - series: 'taranis_cluster_voters{namespace="good", job="taranis", instance="a", cluster_id="0"}'
        values: 3x9
      - series: 'taranis_ready{namespace="good", job="taranis", instance="a"}'
        values: 1x9
      - series: 'taranis_cluster_voters{namespace="good", job="taranis", instance="b", cluster_id="0"}'
        values: 3x9
      - series: 'taranis_ready{namespace="good", job="taranis", instance="b"}'
        values: 1x9
      - series: 'taranis_cluster_voters{namespace="good", job="taranis", instance="c", cluster_id="0"}'
        values: 3x9
      - series: 'taranis_ready{namespace="good", job="taranis", instance="c"}'
        values: 1x9
      - series: 'taranis_cluster_leader{namespace="bad", job="taranis", instance="a", cluster_id="0"}'
        values: 1 0x8
      - series: 'taranis_cluster_voters{namespace="bad", job="taranis", instance="a", cluster_id="0"}'
        values: 3x9
      - series: 'taranis_ready{namespace="bad", job="taranis", instance="a"}'
        values: 1x9
      - series: 'taranis_cluster_voters{namespace="bad", job="taranis", instance="b", cluster_id="0"}'
        values: 3x9
      - series: 'taranis_ready{namespace="bad", job="taranis", instance="b"}'
        values: 1x9
      - series: 'taranis_cluster_voters{namespace="bad", job="taranis", instance="c", cluster_id="0"}'
        values: 3x9
      - series: 'taranis_ready{namespace="bad", job="taranis", instance="c"}'
        values: 0x9
    alert_rule_test:
      - eval_time: 7m
        alertname: TaranisNoLeader
        exp_alerts:
          - exp_labels: {severity: critical, namespace: "bad", job: "taranis", cluster_id: "0"}
            exp_annotations:
              summary: "Cluster bad/taranis has no leader."
              action: Make sure that a majority of the members run and can reach each other.
      - eval_time: 7m
        alertname: TaranisNoRedundancy
        exp_alerts:
          - exp_labels: {severity: critical, namespace: "bad", job: "taranis", cluster_id: "0"}
            exp_annotations:
              summary: "Cluster bad/taranis cannot lose another member: 2 are ready."
              action: Restore the missing members before any other maintenance.

  - name: a lasting problem in each area, but no cause that is 0
    interval: 1m
    input_series:
      - series: 'taranis_cluster_problem{job="taranis", instance="a", area="commits", cause="log_full"}'
        values: 0x19
      - series: 'taranis_cluster_problem{job="taranis", instance="a", area="commits", cause="log_not_arriving"}'
        values: 1x19
      - series: 'taranis_cluster_problem{job="taranis", instance="a", area="purges", cause="member_behind"}'
        values: 1x19
      - series: 'taranis_cluster_problem{job="taranis", instance="a", area="limits", cause="callers_full"}'
        values: 1x19
      - series: 'taranis_cluster_problem{job="taranis", instance="a", area="timers", cause="cluster_time_ahead"}'
        values: 1x19
      - series: 'taranis_cluster_problem{job="taranis", instance="a", area="members", cause="duplicate_member"}'
        values: 1x19
      - series: 'taranis_cluster_problem{job="taranis", instance="b", area="members", cause="voter_missing"}'
        values: 1x19
    alert_rule_test:
      - {eval_time: 0m, alertname: TaranisCannotCommit, exp_alerts: []}
      - eval_time: 16m
        alertname: TaranisCannotCommit
        exp_alerts:
          - exp_labels: {severity: critical, job: "taranis", instance: "a", area: "commits", cause: "log_not_arriving"}
            exp_annotations:
              summary: "The log of a does not commit: log_not_arriving."
              action: Run taranis cluster status, which says what to check.
      - {eval_time: 14m, alertname: TaranisCannotPurge, exp_alerts: []}
      - eval_time: 16m
        alertname: TaranisCannotPurge
        exp_alerts:
          - exp_labels: {severity: warning, job: "taranis", instance: "a", area: "purges", cause: "member_behind"}
            exp_annotations:
              summary: "a does not purge its log: member_behind."
              action: Run taranis cluster status, which says what to check.
      - {eval_time: 0m, alertname: TaranisRefusesClients, exp_alerts: []}
      - eval_time: 16m
        alertname: TaranisRefusesClients
        exp_alerts:
          - exp_labels: {severity: warning, job: "taranis", instance: "a", area: "limits", cause: "callers_full"}
            exp_annotations:
              summary: "a refuses new clients: callers_full."
              action: Run taranis cluster status, which says what to check.
      - {eval_time: 0m, alertname: TaranisClockWrong, exp_alerts: []}
      - eval_time: 16m
        alertname: TaranisClockWrong
        exp_alerts:
          - exp_labels: {severity: warning, job: "taranis", instance: "a", area: "timers", cause: "cluster_time_ahead"}
            exp_annotations:
              summary: "The clock of a disagrees with the cluster time, so timers may be late."
              action: Check the time synchronisation of all members.
      - {eval_time: 0m, alertname: TaranisDuplicateMember, exp_alerts: []}
      - eval_time: 16m
        alertname: TaranisDuplicateMember
        exp_alerts:
          - exp_labels: {severity: critical, job: "taranis", instance: "a", area: "members", cause: "duplicate_member"}
            exp_annotations:
              summary: "a hears two nodes with the same member id."
              action: Read its log, which names both addresses, and stop the wrong node.
      - {eval_time: 14m, alertname: TaranisVoterMissing, exp_alerts: []}
      - eval_time: 16m
        alertname: TaranisVoterMissing
        exp_alerts:
          - exp_labels: {severity: warning, job: "taranis", instance: "b", area: "members", cause: "voter_missing"}
            exp_annotations:
              summary: "The cluster that b leads has a member that should vote, and does not."
              action: Run taranis cluster status, which names the member.

  - name: damage that lasts, but none that is repaired
    interval: 1m
    input_series:
      - series: 'taranis_archive_damaged_bytes{job="taranis", instance="a"}'
        values: 512x10
      - series: 'taranis_archive_damaged_bytes{job="taranis", instance="b"}'
        values: 512 512 0x8
    alert_rule_test:
      - {eval_time: 4m, alertname: TaranisDamageNotRepaired, exp_alerts: []}
      - eval_time: 6m
        alertname: TaranisDamageNotRepaired
        exp_alerts:
          - exp_labels: {severity: critical, job: "taranis", instance: "a"}
            exp_annotations:
              summary: "a has damaged data that is not repaired."
              action: Keep its files, which its log names, and start any member that is down.

  - name: new damage, also before the first scrape
    interval: 1m
    input_series:
      - series: 'taranis_archive_damage_found_bytes_total{job="taranis", instance="a"}'
        values: 0x5 512x80
      - series: 'taranis_archive_damage_found_bytes_total{job="taranis", instance="b"}'
        values: 512x85
      - series: 'taranis_archive_damage_found_bytes_total{job="taranis", instance="c"}'
        values: 0x85
    alert_rule_test:
      - {eval_time: 70m, alertname: TaranisDamageFound, exp_alerts: []}
      - eval_time: 10m
        alertname: TaranisDamageFound
        exp_alerts:
          - exp_labels: {severity: warning, job: "taranis", instance: "a"}
            exp_annotations:
              summary: "a has found damaged data within the last hour."
              action: Check its disk and the kernel's log, even if the damage is repaired.
          - exp_labels: {severity: warning, job: "taranis", instance: "b"}
            exp_annotations:
              summary: "b has found damaged data within the last hour."
              action: Check its disk and the kernel's log, even if the damage is repaired.

  - name: an old scrub or none, but not on a new or restarted node
    interval: 1h
    input_series:
      - series: 'taranis_archive_last_scrub_timestamp_seconds{job="taranis", instance="a"}'
        values: 0 60x50
      - series: 'taranis_archive_last_scrub_timestamp_seconds{job="taranis", instance="b"}'
        values: 0x51
      - series: 'taranis_archive_last_scrub_timestamp_seconds{job="taranis", instance="c"}'
        values: 0+3600x48 0x2
      - series: 'taranis_archive_last_scrub_timestamp_seconds{job="taranis", instance="d"}'
        values: _x40 0x11
    alert_rule_test:
      - {eval_time: 47h, alertname: TaranisScrubOverdue, exp_alerts: []}
      - eval_time: 50h
        alertname: TaranisScrubOverdue
        exp_alerts:
          - exp_labels: {severity: warning, job: "taranis", instance: "a"}
            exp_annotations:
              summary: "a has not finished a scrub for two days."
              action: Run taranis cluster scrub, and check integrity.scrub_interval and integrity.scrub_rate.
          - exp_labels: {severity: warning, job: "taranis", instance: "b"}
            exp_annotations:
              summary: "b has not finished a scrub for two days."
              action: Run taranis cluster scrub, and check integrity.scrub_interval and integrity.scrub_rate.
