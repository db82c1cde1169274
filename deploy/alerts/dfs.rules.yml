# Rules for Prometheus: alerts, each with a page deploy/runbook/ALERT.md, and expressions that alerts and dashboards share.
# The job of all targets must have the name "dfs" (deploy/container/prometheus.yml). `cargo test -p dfs-seeing`
# checks this file, and `cargo run -p dfs-seeing` makes every alert fire and clear, with shorter durations.
groups:
  - name: dfs-shared
    rules:
      # 1 if there is a leading sequencer and a primary materializer, otherwise 0. A mirror has no primary. Absent until a
      # target is scraped again, so that all had their turn. Otherwise each start of Prometheus would count as an outage.
      - record: dfs:serving:bool
        expr: ((sum(dfs_sequencer_role{role="leader"}) or vector(0)) >= bool 1) * ((max(dfs_mirror_active) > 0 or sum(dfs_materializer_role{role="primary"}) or vector(0)) >= bool 1) and on() max(count_over_time(up{job="dfs"}[5m])) > 1
      # The share of requests to materializers that did not fail because of the cluster; 1 if there were no requests.
      - record: dfs:requests_good:ratio_rate5m
        expr: 1 - ((sum(rate(dfs_materializer_requests_total{outcome=~"unavailable|timed_out|lost|corrupt|log_went_back|other"}[5m])) or vector(0)) / ((sum(rate(dfs_materializer_requests_total[5m])) or vector(0)) > 0) or vector(0))
      # The service level: the share of time with a leader and a primary, multiplied by the share of good requests.
      - record: dfs:serving:ratio_rate5m
        expr: avg_over_time(dfs:serving:bool[5m]) * on() dfs:requests_good:ratio_rate5m
  - name: dfs-serving
    rules:
      - alert: DfsNodeDown
        expr: up{job="dfs"} == 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: 'Prometheus cannot reach {{ $labels.instance }}'
          runbook: deploy/runbook/DfsNodeDown.md
      - alert: DfsNoLeader
        expr: (sum(dfs_sequencer_role{role="leader"}) or vector(0)) == 0
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: 'no sequencer leads: nothing can be written'
          runbook: deploy/runbook/DfsNoLeader.md
      - alert: DfsNoPrimary
        expr: (sum(dfs_materializer_role{role="primary"}) or vector(0)) == 0 unless max(dfs_mirror_active) > 0
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: 'no materializer is primary: nothing can be written'
          runbook: deploy/runbook/DfsNoPrimary.md
      - alert: DfsWritesBlocked
        expr: max(dfs_sequencer_stripes_weak) > 0
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: 'too few log units are running: writes wait'
          runbook: deploy/runbook/DfsWritesBlocked.md
      - alert: DfsErrorBudgetBurn
        expr: (1 - dfs:serving:ratio_rate5m) > 14.4 * (1 - 0.999)
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: 'many requests fail: the error budget of a month is used up in two days'
          runbook: deploy/runbook/DfsErrorBudgetBurn.md
      - alert: DfsLatencyHigh
        expr: histogram_quantile(0.99, sum by (le) (rate(dfs_materializer_request_seconds_bucket{kind!~"open_session|keep_session|digest|take_snapshot|feed"}[5m]))) > 1
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: '1 % of requests take longer than a second'
          runbook: deploy/runbook/DfsLatencyHigh.md
  - name: dfs-log
    rules:
      - alert: DfsElections
        expr: max(increase(dfs_sequencer_elections_total[10m])) > 3
        labels:
          severity: warning
        annotations:
          summary: 'more than three elections in ten minutes'
          runbook: deploy/runbook/DfsElections.md
      - alert: DfsVoterSilent
        expr: max(dfs_sequencer_voters{state="silent"}) > 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: 'a sequencer does not answer its leader'
          runbook: deploy/runbook/DfsVoterSilent.md
      - alert: DfsFollowerLag
        expr: max by (follower) (dfs_sequencer_follower_lag_entries) > 1000
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: 'sequencer {{ $labels.follower }} is more than 1,000 entries behind'
          runbook: deploy/runbook/DfsFollowerLag.md
      - alert: DfsSequencerHalted
        expr: max by (voter) (dfs_sequencer_halted) == 1
        labels:
          severity: critical
        annotations:
          summary: 'sequencer {{ $labels.voter }} has halted'
          runbook: deploy/runbook/DfsSequencerHalted.md
  - name: dfs-units
    rules:
      - alert: DfsUnitAway
        expr: max(dfs_sequencer_units{state="gone"}) > 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: 'a log unit is away'
          runbook: deploy/runbook/DfsUnitAway.md
      - alert: DfsMemberCutOff
        expr: max by (node) (dfs_sequencer_member_gone) == 1 and on (node) dfs_node_info
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: 'node {{ $labels.node }} runs, but cannot reach the leading sequencer'
          runbook: deploy/runbook/DfsMemberCutOff.md
      - alert: DfsLogUnderReplicated
        expr: max(dfs_sequencer_stripes_short) > 0
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: 'new records have fewer copies than required'
          runbook: deploy/runbook/DfsLogUnderReplicated.md
      - alert: DfsLogLastCopy
        expr: max(dfs_sequencer_stripes_last_copy) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'only one copy is left of a part of the log'
          runbook: deploy/runbook/DfsLogLastCopy.md
      - alert: DfsLogUnreadable
        expr: max(dfs_sequencer_stripes_unreadable) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: 'a part of the log cannot be read: its log units are away, or it is lost'
          runbook: deploy/runbook/DfsLogUnreadable.md
      - alert: DfsFilesUnderReplicated
        expr: max(dfs_materializer_groups_short) > 0 or max(dfs_materializer_extents_missing) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'files have fewer copies than required'
          runbook: deploy/runbook/DfsFilesUnderReplicated.md
      - alert: DfsRepairPaused
        expr: max(dfs_materializer_job_paused{work="repair"}) == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'the repair of files is paused'
          runbook: deploy/runbook/DfsRepairPaused.md
      - alert: DfsJobStuck
        expr: max by (work) (dfs_materializer_job_total_bytes{work!="balance"} - dfs_materializer_job_done_bytes) > 0 unless max by (work) (dfs_materializer_job_paused) == 1 unless max by (work) (changes(dfs_materializer_job_done_bytes[10m])) > 0
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: 'job/{{ $labels.work }} makes no progress'
          runbook: deploy/runbook/DfsJobStuck.md
      - alert: DfsJobPaused
        expr: max by (work) (dfs_materializer_job_paused{work!="repair"}) == 1
        for: 24h
        labels:
          severity: warning
        annotations:
          summary: 'job/{{ $labels.work }} has been paused for a day'
          runbook: deploy/runbook/DfsJobPaused.md
      - alert: DfsPinBlocksWrites
        expr: max(dfs_materializer_pins{state="blocking"}) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: 'a consumer, an archive, a stream or a mirror has exceeded its budget, and changes of files are refused'
          runbook: deploy/runbook/DfsPinBlocksWrites.md
      - alert: DfsPinLostChanges
        expr: max(dfs_materializer_pins{state=~"dropped|restarted"}) > 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: 'a consumer, an archive, a stream or a mirror has exceeded its budget, and has lost changes'
          runbook: deploy/runbook/DfsPinLostChanges.md
      - alert: DfsPinNearBudget
        expr: max(dfs_materializer_pin_budget_used_ratio) >= 0.8
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'a consumer, an archive, a stream or a mirror has used four fifths of its budget'
          runbook: deploy/runbook/DfsPinNearBudget.md
      - alert: DfsPinLag
        expr: max(dfs_materializer_pin_lag_seconds) >= 6 * 3600
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'a consumer, a stream or a mirror is six hours behind'
          runbook: deploy/runbook/DfsPinLag.md
      - alert: DfsSnapshotsFillDisks
        expr: max by (pin) (dfs_materializer_filling_pin_bytes) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'disks are filling, and {{ $labels.pin }} keeps {{ $value | humanize1024 }}B of old files'
          runbook: deploy/runbook/DfsSnapshotsFillDisks.md
      - alert: DfsMirrorBehind
        expr: max(dfs_mirror_lag_seconds) > 300 or max(dfs_mirror_failing) > 0 or min(dfs_mirror_without_state) > 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: 'a mirror fails, or is more than 5 minutes behind its source'
          runbook: deploy/runbook/DfsMirrorBehind.md
      - alert: DfsStreamFails
        expr: max(dfs_materializer_streams_failing) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: 'a stream between this cluster and another one fails'
          runbook: deploy/runbook/DfsStreamFails.md
      - alert: DfsBackupBehind
        expr: max(dfs_materializer_archive_age_seconds) > 900
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: 'the newest restorable moment of an archive is more than 15 minutes old'
          runbook: deploy/runbook/DfsBackupBehind.md
      - alert: DfsBackupFails
        expr: max(dfs_materializer_archives{state="failing"}) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: 'the primary cannot carry out the schedule of a backup'
          runbook: deploy/runbook/DfsBackupFails.md
      - alert: DfsBackupUnverified
        expr: max by (state) (dfs_materializer_archives{state=~"damaged|unverified"}) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'the last verification of an archive has found damage, or is overdue'
          runbook: deploy/runbook/DfsBackupUnverified.md
      - alert: DfsScrubOverdue
        expr: max by (unit) (time() - (dfs_unit_extents_scrub_due_timestamp_seconds != 0)) > 7 * 86400
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: 'the scrub of unit {{ $labels.unit }} is more than a week late'
          runbook: deploy/runbook/DfsScrubOverdue.md
      - alert: DfsDiskSpaceLow
        expr: min by (instance) (dfs_unit_disk_available_bytes / dfs_unit_disk_total_bytes or dfs_node_disk_available_bytes / dfs_node_disk_total_bytes) < 0.10
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'the disk of {{ $labels.instance }} has less than 10 % left'
          runbook: deploy/runbook/DfsDiskSpaceLow.md
      - alert: DfsUnitFull
        expr: max by (unit) (dfs_unit_full) == 1
        labels:
          severity: critical
        annotations:
          summary: 'unit {{ $labels.unit }} is full'
          runbook: deploy/runbook/DfsUnitFull.md
      - alert: DfsDamage
        expr: max by (unit) (dfs_unit_bad_ranges + dfs_unit_damaged_extents + dfs_unit_damage_nameless > 0 or dfs_unit_refused_reads > 0)
        labels:
          severity: warning
        annotations:
          summary: 'unit {{ $labels.unit }} has damage on its disk'
          runbook: deploy/runbook/DfsDamage.md
      - alert: DfsKeysAtRisk
        expr: max by (node) (dfs_node_damaged_key_directories + dfs_node_master_key_missing) > 0
        labels:
          severity: critical
        annotations:
          summary: 'key files of node {{ $labels.node }} are lost or damaged: do not stop it'
          runbook: deploy/runbook/DfsKeysAtRisk.md
      - alert: DfsFsyncSlow
        expr: max by (instance) (rate(dfs_unit_fsync_seconds_sum[5m]) / (rate(dfs_unit_fsync_seconds_count[5m]) > 0) or rate(dfs_sequencer_fsync_seconds_sum[5m]) / (rate(dfs_sequencer_fsync_seconds_count[5m]) > 0)) > 0.1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'fsyncs of {{ $labels.instance }} take longer than 100 ms'
          runbook: deploy/runbook/DfsFsyncSlow.md
  - name: dfs-materializers
    rules:
      - alert: DfsReplicaLag
        expr: max by (node) (dfs_sequencer_replica_lag_seconds) > 10 or max by (node) (dfs_sequencer_replica_lag_records) > on () group_left () clamp_min(max(delta(dfs_sequencer_next_lsn[1m])), 1)
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: 'materializer {{ $labels.node }} is far behind the log'
          runbook: deploy/runbook/DfsReplicaLag.md
      - alert: DfsSlicesAway
        expr: max(dfs_materializer_slices_away) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: 'all materializers of some slices are away: their files cannot be read'
          runbook: deploy/runbook/DfsSlicesAway.md
      - alert: DfsSlicesMissing
        expr: max by (node) (dfs_materializer_slices_missing) > 0 or max by (node) (dfs_materializer_buckets_missing) > 0
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: 'materializer {{ $labels.node }} lacks slices that it is to store'
          runbook: deploy/runbook/DfsSlicesMissing.md
      - alert: DfsFoldHalted
        expr: max by (node) (dfs_materializer_halted) == 1
        labels:
          severity: critical
        annotations:
          summary: 'materializer {{ $labels.node }} cannot apply the log any more'
          runbook: deploy/runbook/DfsFoldHalted.md
      - alert: DfsDigestsDiffer
        expr: max by (node) (increase(dfs_materializer_digests_differ_total[10m])) > 0 or max by (node) (dfs_materializer_doubted) == 1
        labels:
          severity: critical
        annotations:
          summary: 'materializers have different states of the same tree'
          runbook: deploy/runbook/DfsDigestsDiffer.md
      - alert: DfsQueueFull
        expr: max by (instance, queue) (dfs_unit_queue_depth / dfs_unit_queue_bound or dfs_sequencer_queue_depth / dfs_sequencer_queue_bound or dfs_materializer_queue_depth / dfs_materializer_queue_bound) > 0.9
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: 'the queue {{ $labels.queue }} of {{ $labels.instance }} is full'
          runbook: deploy/runbook/DfsQueueFull.md
  - name: dfs-processes
    rules:
      - alert: DfsRestarts
        expr: max by (instance) (resets(dfs_node_uptime_seconds[10m])) > 2
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }} was started more than twice in ten minutes'
          runbook: deploy/runbook/DfsRestarts.md
      - alert: DfsOpenFiles
        expr: max by (instance) (dfs_node_open_files / dfs_node_open_files_max) > 0.8
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }} uses 80 % of its limit of open files'
          runbook: deploy/runbook/DfsOpenFiles.md
      - alert: DfsMemoryLow
        expr: min by (instance) (dfs_node_memory_available_bytes / dfs_node_memory_total_bytes) < 0.05
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'the machine of {{ $labels.instance }} has less than 5 % of its memory left'
          runbook: deploy/runbook/DfsMemoryLow.md
      - alert: DfsVersionsDiffer
        expr: count(count by (version) (dfs_node_info)) > 1
        for: 1h
        labels:
          severity: info
        annotations:
          summary: 'members run different versions'
          runbook: deploy/runbook/DfsVersionsDiffer.md
      - alert: DfsClockWrong
        expr: max by (node) (abs(dfs_sequencer_clock_ahead_seconds)) > 10
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: 'the clock of node {{ $labels.node }} is wrong'
          runbook: deploy/runbook/DfsClockWrong.md
  - name: dfs-mounts
    rules:
      - alert: DfsMountLostWrites
        expr: max by (instance) (increase(dfs_mount_lost_files_total[10m])) > 0
        labels:
          severity: critical
        annotations:
          summary: 'the mount {{ $labels.instance }} has lost unsaved writes or locks'
          runbook: deploy/runbook/DfsMountLostWrites.md
      - alert: DfsMountCutOff
        expr: min by (instance) (dfs_mount_has_stream) == 0
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: 'the mount {{ $labels.instance }} gets no changes from the cluster'
          runbook: deploy/runbook/DfsMountCutOff.md
