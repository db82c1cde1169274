# Tests for `promtool test rules`, with invented series and one minute between samples: each alert fires, and only then.
rule_files: [dfs.rules.yml]
evaluation_interval: 1m
tests:
  - interval: 1m
    input_series:
      - series: 'up{job="dfs",instance="a"}'
        values: '1x4 0x20'
    alert_rule_test:
      - {eval_time: 0m, alertname: DfsNodeDown, exp_alerts: []}
      - eval_time: 10m
        alertname: DfsNodeDown
        exp_alerts:
          - exp_labels: {job: "dfs", instance: "a", severity: "warning"}
            exp_annotations:
              summary: 'Prometheus cannot reach a'
              runbook: deploy/runbook/DfsNodeDown.md
  - interval: 1m
    input_series:
      - series: 'dfs_sequencer_role{voter="1",role="leader"}'
        values: '1x4 0x20'
      - series: 'dfs_sequencer_role{voter="1",role="candidate"}'
        values: '0x4 1x20'
    alert_rule_test:
      - {eval_time: 0m, alertname: DfsNoLeader, exp_alerts: []}
      - eval_time: 10m
        alertname: DfsNoLeader
        exp_alerts:
          - exp_labels: {severity: "critical"}
            exp_annotations:
              summary: 'no sequencer leads: nothing can be written'
              runbook: deploy/runbook/DfsNoLeader.md
  - interval: 1m
    input_series:
      - series: 'dfs_materializer_role{node="4",role="primary"}'
        values: '1x4 0x20'
    alert_rule_test:
      - {eval_time: 0m, alertname: DfsNoPrimary, exp_alerts: []}
      - eval_time: 10m
        alertname: DfsNoPrimary
        exp_alerts:
          - exp_labels: {severity: "critical"}
            exp_annotations:
              summary: 'no materializer is primary: nothing can be written'
              runbook: deploy/runbook/DfsNoPrimary.md
  - interval: 1m
    input_series:
      - series: 'dfs_sequencer_elections_total{voter="1"}'
        values: '3+1x30'
    alert_rule_test:
      - {eval_time: 0m, alertname: DfsElections, exp_alerts: []}
      - eval_time: 10m
        alertname: DfsElections
        exp_alerts:
          - exp_labels: {severity: "warning"}
            exp_annotations:
              summary: 'more than three elections in ten minutes'
              runbook: deploy/runbook/DfsElections.md
  # A voter that joins or restarts first reports no elections, and then all of them. This does not mean that there were any.
  - interval: 1m
    input_series:
      - series: 'dfs_sequencer_elections_total{voter="1"}'
        values: '57x30'
      - series: 'dfs_sequencer_elections_total{voter="4"}'
        values: '_x4 57x26'
    alert_rule_test:
      - {eval_time: 10m, alertname: DfsElections, exp_alerts: []}
  - interval: 1m
    input_series:
      - series: 'dfs_sequencer_voters{voter="1",state="silent"}'
        values: '0x4 1x20'
    alert_rule_test:
      - {eval_time: 0m, alertname: DfsVoterSilent, exp_alerts: []}
      - eval_time: 10m
        alertname: DfsVoterSilent
        exp_alerts:
          - exp_labels: {severity: "warning"}
            exp_annotations:
              summary: 'a sequencer does not answer its leader'
              runbook: deploy/runbook/DfsVoterSilent.md
  - interval: 1m
    input_series:
      - series: 'dfs_sequencer_follower_lag_entries{voter="1",follower="2"}'
        values: '0+500x30'
    alert_rule_test:
      - {eval_time: 0m, alertname: DfsFollowerLag, exp_alerts: []}
      - eval_time: 10m
        alertname: DfsFollowerLag
        exp_alerts:
          - exp_labels: {follower: "2", severity: "warning"}
            exp_annotations:
              summary: 'sequencer 2 is more than 1,000 entries behind'
              runbook: deploy/runbook/DfsFollowerLag.md
  - interval: 1m
    input_series:
      - series: 'dfs_sequencer_units{voter="1",state="gone"}'
        values: '0x4 1x20'
    alert_rule_test:
      - {eval_time: 0m, alertname: DfsUnitAway, exp_alerts: []}
      - eval_time: 10m
        alertname: DfsUnitAway
        exp_alerts:
          - exp_labels: {severity: "warning"}
            exp_annotations:
              summary: 'a log unit is away'
              runbook: deploy/runbook/DfsUnitAway.md
  - interval: 1m
    input_series:
      - series: 'dfs_sequencer_stripes_last_copy{voter="1"}'
        values: '0x4 1x20'
      - series: 'dfs_sequencer_stripes_unreadable{voter="1"}'
        values: '0x4 1x20'
    alert_rule_test:
      - {eval_time: 0m, alertname: DfsLogLastCopy, exp_alerts: []}
      - eval_time: 15m
        alertname: DfsLogLastCopy
        exp_alerts:
          - exp_labels: {severity: "warning"}
            exp_annotations:
              summary: 'only one copy is left of a part of the log'
              runbook: deploy/runbook/DfsLogLastCopy.md
      - {eval_time: 0m, alertname: DfsLogUnreadable, exp_alerts: []}
      - eval_time: 15m
        alertname: DfsLogUnreadable
        exp_alerts:
          - exp_labels: {severity: "critical"}
            exp_annotations:
              summary: 'a part of the log cannot be read: its log units are away, or it is lost'
              runbook: deploy/runbook/DfsLogUnreadable.md
  # Node 7 cannot reach the leader. Node 8 is stopped: the leader does not reach it either, and neither does Prometheus.
  - interval: 1m
    input_series:
      - series: 'up{job="dfs",instance="b"}'
        values: '1x4 0x20'
      - series: 'dfs_node_info{instance="a",node="7",version="1",roles="unit"}'
        values: '1x30'
      - series: 'dfs_node_info{instance="b",node="8",version="1",roles="unit"}'
        values: '1x4 stale'
      - series: 'dfs_sequencer_member_gone{voter="1",node="7"}'
        values: '0x4 1x20'
      - series: 'dfs_sequencer_member_gone{voter="1",node="8"}'
        values: '0x4 1x20'
      - series: 'dfs_sequencer_members_gone{voter="1"}'
        values: '0x4 2x20'
    alert_rule_test:
      - {eval_time: 0m, alertname: DfsMemberCutOff, exp_alerts: []}
      - eval_time: 10m
        alertname: DfsMemberCutOff
        exp_alerts:
          - exp_labels: {node: "7", severity: "warning"}
            exp_annotations:
              summary: 'node 7 runs, but cannot reach the leading sequencer'
              runbook: deploy/runbook/DfsMemberCutOff.md
  # One node cannot reach the leader while another one, which the leader does not count, is stopped: the counts are equal.
  - interval: 1m
    input_series:
      - series: 'up{job="dfs",instance="b"}'
        values: '0x30'
      - series: 'dfs_node_info{instance="a",node="7",version="1",roles="unit"}'
        values: '1x30'
      - series: 'dfs_sequencer_member_gone{voter="1",node="7"}'
        values: '1x30'
      - series: 'dfs_sequencer_members_gone{voter="1"}'
        values: '1x30'
    alert_rule_test:
      - eval_time: 10m
        alertname: DfsMemberCutOff
        exp_alerts:
          - exp_labels: {node: "7", severity: "warning"}
            exp_annotations:
              summary: 'node 7 runs, but cannot reach the leading sequencer'
              runbook: deploy/runbook/DfsMemberCutOff.md
  - interval: 1m
    input_series:
      - series: 'dfs_unit_disk_available_bytes{unit="3",instance="a"}'
        values: '5x30'
      - series: 'dfs_unit_disk_total_bytes{unit="3",instance="a"}'
        values: '100x30'
    alert_rule_test:
      - {eval_time: 0m, alertname: DfsDiskSpaceLow, exp_alerts: []}
      - eval_time: 10m
        alertname: DfsDiskSpaceLow
        exp_alerts:
          - exp_labels: {instance: "a", severity: "warning"}
            exp_annotations:
              summary: 'the disk of a has less than 10 % left'
              runbook: deploy/runbook/DfsDiskSpaceLow.md
  - interval: 1m
    input_series:
      - series: 'dfs_unit_full{unit="3"}'
        values: '0x4 1x20'
    alert_rule_test:
      - {eval_time: 0m, alertname: DfsUnitFull, exp_alerts: []}
      - eval_time: 10m
        alertname: DfsUnitFull
        exp_alerts:
          - exp_labels: {unit: "3", severity: "critical"}
            exp_annotations:
              summary: 'unit 3 is full'
              runbook: deploy/runbook/DfsUnitFull.md
  - interval: 1m
    input_series:
      - series: 'dfs_sequencer_replica_lag_seconds{voter="1",node="5"}'
        values: '0+10x30'
    alert_rule_test:
      - {eval_time: 0m, alertname: DfsReplicaLag, exp_alerts: []}
      - eval_time: 10m
        alertname: DfsReplicaLag
        exp_alerts:
          - exp_labels: {node: "5", severity: "warning"}
            exp_annotations:
              summary: 'materializer 5 is far behind the log'
              runbook: deploy/runbook/DfsReplicaLag.md
  - interval: 1m
    input_series:
      - series: 'dfs_materializer_slices_missing{node="5"}'
        values: '0x4 3x40'
    alert_rule_test:
      - {eval_time: 20m, alertname: DfsSlicesMissing, exp_alerts: []}
      - eval_time: 40m
        alertname: DfsSlicesMissing
        exp_alerts:
          - exp_labels: {node: "5", severity: "warning"}
            exp_annotations:
              summary: 'materializer 5 lacks slices that it is to store'
              runbook: deploy/runbook/DfsSlicesMissing.md
  - interval: 1m
    input_series:
      - series: 'dfs_materializer_halted{node="5"}'
        values: '0x4 1x20'
    alert_rule_test:
      - {eval_time: 0m, alertname: DfsFoldHalted, exp_alerts: []}
      - eval_time: 10m
        alertname: DfsFoldHalted
        exp_alerts:
          - exp_labels: {node: "5", severity: "critical"}
            exp_annotations:
              summary: 'materializer 5 cannot apply the log any more'
              runbook: deploy/runbook/DfsFoldHalted.md
  - interval: 1m
    input_series:
      - series: 'dfs_materializer_digests_differ_total{node="5"}'
        values: '0x4 1x20'
    alert_rule_test:
      - {eval_time: 0m, alertname: DfsDigestsDiffer, exp_alerts: []}
      - eval_time: 10m
        alertname: DfsDigestsDiffer
        exp_alerts:
          - exp_labels: {node: "5", severity: "critical"}
            exp_annotations:
              summary: 'materializers have different states of the same tree'
              runbook: deploy/runbook/DfsDigestsDiffer.md
  - interval: 1m
    input_series:
      - series: 'dfs_unit_fsync_seconds_sum{unit="3",of="log",instance="a"}'
        values: '0+30x30'
      - series: 'dfs_unit_fsync_seconds_count{unit="3",of="log",instance="a"}'
        values: '0+60x30'
    alert_rule_test:
      - {eval_time: 0m, alertname: DfsFsyncSlow, exp_alerts: []}
      - eval_time: 20m
        alertname: DfsFsyncSlow
        exp_alerts:
          - exp_labels: {instance: "a", severity: "warning"}
            exp_annotations:
              summary: 'fsyncs of a take longer than 100 ms'
              runbook: deploy/runbook/DfsFsyncSlow.md
  - interval: 1m
    input_series:
      - series: 'dfs_sequencer_role{voter="1",role="leader"}'
        values: '1x40'
      - series: 'dfs_materializer_role{node="4",role="primary"}'
        values: '1x10 0x30'
      - series: 'up{job="dfs",instance="a"}'
        values: '1x40'
    alert_rule_test:
      - {eval_time: 0m, alertname: DfsErrorBudgetBurn, exp_alerts: []}
      - eval_time: 20m
        alertname: DfsErrorBudgetBurn
        exp_alerts:
          - exp_labels: {severity: "critical"}
            exp_annotations:
              summary: 'many requests fail: the error budget of a month is used up in two days'
              runbook: deploy/runbook/DfsErrorBudgetBurn.md
  - interval: 1m
    input_series:
      - series: 'dfs_node_uptime_seconds{instance="a"}'
        values: '100 200 5 60 5 60 5 60 5 60 5'
    alert_rule_test:
      - {eval_time: 0m, alertname: DfsRestarts, exp_alerts: []}
      - eval_time: 10m
        alertname: DfsRestarts
        exp_alerts:
          - exp_labels: {instance: "a", severity: "warning"}
            exp_annotations:
              summary: 'a was started more than twice in ten minutes'
              runbook: deploy/runbook/DfsRestarts.md
  - interval: 1m
    input_series:
      - series: 'dfs_materializer_request_seconds_bucket{node="4",kind="commit",le="1"}'
        values: '0+10x30'
      - series: 'dfs_materializer_request_seconds_bucket{node="4",kind="commit",le="5"}'
        values: '0+20x30'
      - series: 'dfs_materializer_request_seconds_bucket{node="4",kind="commit",le="+Inf"}'
        values: '0+20x30'
    alert_rule_test:
      - {eval_time: 0m, alertname: DfsLatencyHigh, exp_alerts: []}
      - eval_time: 20m
        alertname: DfsLatencyHigh
        exp_alerts:
          - exp_labels: {severity: "warning"}
            exp_annotations:
              summary: '1 % of requests take longer than a second'
              runbook: deploy/runbook/DfsLatencyHigh.md
  - interval: 1m
    input_series:
      - series: 'dfs_sequencer_clock_ahead_seconds{voter="1",node="3"}'
        values: '0.01x4 -864000x20'
    alert_rule_test:
      - {eval_time: 0m, alertname: DfsClockWrong, exp_alerts: []}
      - eval_time: 10m
        alertname: DfsClockWrong
        exp_alerts:
          - exp_labels: {node: "3", severity: "warning"}
            exp_annotations:
              summary: 'the clock of node 3 is wrong'
              runbook: deploy/runbook/DfsClockWrong.md
  # A disk that refuses reads fires the alert even if its extents were fetched again. Older builds have no such metric.
  - interval: 1m
    input_series:
      - series: 'dfs_unit_bad_ranges{unit="1"}'
        values: '0x20'
      - series: 'dfs_unit_damaged_extents{unit="1"}'
        values: '0x20'
      - series: 'dfs_unit_damage_nameless{unit="1"}'
        values: '0x20'
      - series: 'dfs_unit_refused_reads{unit="1"}'
        values: '0x4 1x16'
      - series: 'dfs_unit_bad_ranges{unit="2"}'
        values: '0x20'
      - series: 'dfs_unit_damaged_extents{unit="2"}'
        values: '0x4 3x16'
      - series: 'dfs_unit_damage_nameless{unit="2"}'
        values: '0x20'
    alert_rule_test:
      - {eval_time: 0m, alertname: DfsDamage, exp_alerts: []}
      - eval_time: 10m
        alertname: DfsDamage
        exp_alerts:
          - exp_labels: {unit: "1", severity: "warning"}
            exp_annotations:
              summary: 'unit 1 has damage on its disk'
              runbook: deploy/runbook/DfsDamage.md
          - exp_labels: {unit: "2", severity: "warning"}
            exp_annotations:
              summary: 'unit 2 has damage on its disk'
              runbook: deploy/runbook/DfsDamage.md
  - interval: 1m
    input_series:
      - series: 'dfs_materializer_job_paused{job="dfs",node="4",exported_job="repair",work="repair"}'
        values: '1x120'
      - series: 'dfs_materializer_job_total_bytes{job="dfs",node="4",exported_job="repair",work="repair"}'
        values: '9x120'
      - series: 'dfs_materializer_job_done_bytes{job="dfs",node="4",exported_job="repair",work="repair"}'
        values: '0x120'
      - series: 'dfs_materializer_job_paused{job="dfs",node="4",exported_job="scrub",work="scrub"}'
        values: '0x120'
      - series: 'dfs_materializer_job_total_bytes{job="dfs",node="4",exported_job="scrub",work="scrub"}'
        values: '900x120'
      - series: 'dfs_materializer_job_done_bytes{job="dfs",node="4",exported_job="scrub",work="scrub"}'
        values: '0+1x120'
      - series: 'dfs_materializer_job_paused{job="dfs",node="4",exported_job="drain-unit-3",work="drain-unit-3"}'
        values: '0x120'
      - series: 'dfs_materializer_job_total_bytes{job="dfs",node="4",exported_job="drain-unit-3",work="drain-unit-3"}'
        values: '900x120'
      - series: 'dfs_materializer_job_done_bytes{job="dfs",node="4",exported_job="drain-unit-3",work="drain-unit-3"}'
        values: '7x120'
    alert_rule_test:
      - {eval_time: 0m, alertname: DfsRepairPaused, exp_alerts: []}
      - eval_time: 10m
        alertname: DfsRepairPaused
        exp_alerts:
          - exp_labels: {severity: "warning"}
            exp_annotations:
              summary: 'the repair of files is paused'
              runbook: deploy/runbook/DfsRepairPaused.md
      - {eval_time: 50m, alertname: DfsJobStuck, exp_alerts: []}
      - eval_time: 100m
        alertname: DfsJobStuck
        exp_alerts:
          - exp_labels: {work: "drain-unit-3", severity: "warning"}
            exp_annotations:
              summary: 'job/drain-unit-3 makes no progress'
              runbook: deploy/runbook/DfsJobStuck.md
  - interval: 4m
    input_series:
      - series: 'dfs_materializer_job_paused{job="dfs",node="4",exported_job="repair",work="repair"}'
        values: '1x400'
      - series: 'dfs_materializer_job_paused{job="dfs",node="4",exported_job="collect",work="collect"}'
        values: '1x400'
      - series: 'dfs_materializer_job_paused{job="dfs",node="4",exported_job="balance",work="balance"}'
        values: '1x200 0x200'
    alert_rule_test:
      - {eval_time: 23h, alertname: DfsJobPaused, exp_alerts: []}
      - eval_time: 25h
        alertname: DfsJobPaused
        exp_alerts:
          - exp_labels: {work: "collect", severity: "warning"}
            exp_annotations:
              summary: 'job/collect has been paused for a day'
              runbook: deploy/runbook/DfsJobPaused.md
  # Time begins at 0 here, so the past is negative. Unit 1 is eight days late, unit 2 one day, and unit 3 has no schedule.
  - interval: 1m
    input_series:
      - series: 'dfs_unit_extents_scrub_due_timestamp_seconds{unit="1"}'
        values: '-691200x120'
      - series: 'dfs_unit_extents_scrub_due_timestamp_seconds{unit="2"}'
        values: '-86400x120'
      - series: 'dfs_unit_extents_scrub_due_timestamp_seconds{unit="3"}'
        values: '0x120'
    alert_rule_test:
      - {eval_time: 50m, alertname: DfsScrubOverdue, exp_alerts: []}
      - eval_time: 100m
        alertname: DfsScrubOverdue
        exp_alerts:
          - exp_labels: {unit: "1", severity: "warning"}
            exp_annotations:
              summary: 'the scrub of unit 1 is more than a week late'
              runbook: deploy/runbook/DfsScrubOverdue.md
  # Mount a is cut off from the first minute on, and loses a file. Mount b is without its stream only for a moment.
  - interval: 1m
    input_series:
      - series: 'dfs_mount_has_stream{instance="a"}'
        values: '1 0x20'
      - series: 'dfs_mount_has_stream{instance="b"}'
        values: '1 1 1 1 1 0 1x15'
      - series: 'dfs_mount_lost_files_total{instance="a"}'
        values: '0 0 1x20'
    alert_rule_test:
      - eval_time: 5m
        alertname: DfsMountCutOff
        exp_alerts:
          - exp_labels: {instance: "a", severity: "warning"}
            exp_annotations:
              summary: 'the mount a gets no changes from the cluster'
              runbook: deploy/runbook/DfsMountCutOff.md
      - eval_time: 5m
        alertname: DfsMountLostWrites
        exp_alerts:
          - exp_labels: {instance: "a", severity: "critical"}
            exp_annotations:
              summary: 'the mount a has lost unsaved writes or locks'
              runbook: deploy/runbook/DfsMountLostWrites.md
      - {eval_time: 15m, alertname: DfsMountLostWrites, exp_alerts: []}
  # A stream fails for five minutes, and later for fifteen. Node 2 is not the primary.
  - interval: 1m
    input_series:
      - series: 'dfs_materializer_streams_failing{node="1"}'
        values: '1x4 0x4 1x14 0x5'
      - series: 'dfs_materializer_streams_failing{node="2"}'
        values: '0x30'
    alert_rule_test:
      - {eval_time: 4m, alertname: DfsStreamFails, exp_alerts: []}
      - {eval_time: 19m, alertname: DfsStreamFails, exp_alerts: []}
      - eval_time: 21m
        alertname: DfsStreamFails
        exp_alerts:
          - exp_labels: {severity: "warning"}
            exp_annotations:
              summary: 'a stream between this cluster and another one fails'
              runbook: deploy/runbook/DfsStreamFails.md
      - {eval_time: 26m, alertname: DfsStreamFails, exp_alerts: []}
  - interval: 1m
    input_series:
      - series: 'dfs_node_damaged_key_directories{node="1"}'
        values: '0 2 0'
      - series: 'dfs_node_master_key_missing{node="1"}'
        values: '0 0 0'
      - series: 'dfs_node_damaged_key_directories{node="2"}'
        values: '0 0 0'
      - series: 'dfs_node_master_key_missing{node="2"}'
        values: '0 1 0'
    alert_rule_test:
      - {eval_time: 0m, alertname: DfsKeysAtRisk, exp_alerts: []}
      - eval_time: 1m
        alertname: DfsKeysAtRisk
        exp_alerts:
          - exp_labels: {node: "1", severity: "critical"}
            exp_annotations:
              summary: 'key files of node 1 are lost or damaged: do not stop it'
              runbook: deploy/runbook/DfsKeysAtRisk.md
          - exp_labels: {node: "2", severity: "critical"}
            exp_annotations:
              summary: 'key files of node 2 are lost or damaged: do not stop it'
              runbook: deploy/runbook/DfsKeysAtRisk.md
      - {eval_time: 2m, alertname: DfsKeysAtRisk, exp_alerts: []}
  # A healthy mirror with a reader of the feed, whose first scrape comes late.
  - interval: 1m
    input_series:
      - series: 'up{job="dfs",instance="a"}'
        values: '_x2 1x20'
      - series: 'dfs_sequencer_role{voter="1",role="leader"}'
        values: '_x3 1x20'
      - series: 'dfs_mirror_active{node="4"}'
        values: '_x3 1x20'
      - series: 'dfs_materializer_request_seconds_bucket{node="4",kind="feed",le="1"}'
        values: '0x20'
      - series: 'dfs_materializer_request_seconds_bucket{node="4",kind="feed",le="5"}'
        values: '0+60x20'
      - series: 'dfs_materializer_request_seconds_bucket{node="4",kind="feed",le="+Inf"}'
        values: '0+60x20'
    alert_rule_test:
      - {eval_time: 5m, alertname: DfsErrorBudgetBurn, exp_alerts: []}
      - {eval_time: 15m, alertname: DfsErrorBudgetBurn, exp_alerts: []}
      - {eval_time: 15m, alertname: DfsLatencyHigh, exp_alerts: []}
  - interval: 1m
    input_series:
      - series: 'dfs_mirror_without_state{node="4"}'
        values: '1x10 0x10'
      - series: 'dfs_materializer_slices_away{node="5"}'
        values: '2x10 0x10'
    alert_rule_test:
      - eval_time: 8m
        alertname: DfsMirrorBehind
        exp_alerts:
          - exp_labels: {severity: "critical"}
            exp_annotations:
              summary: 'a mirror fails, or is more than 5 minutes behind its source'
              runbook: deploy/runbook/DfsMirrorBehind.md
      - eval_time: 8m
        alertname: DfsSlicesAway
        exp_alerts:
          - exp_labels: {severity: "critical"}
            exp_annotations:
              summary: 'all materializers of some slices are away: their files cannot be read'
              runbook: deploy/runbook/DfsSlicesAway.md
      - {eval_time: 15m, alertname: DfsMirrorBehind, exp_alerts: []}
      - {eval_time: 15m, alertname: DfsSlicesAway, exp_alerts: []}
