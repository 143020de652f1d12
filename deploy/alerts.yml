# docs/daemon/metrics.md says what to do about each alert. Use one job per cluster, and begin
# its name with gossiperd, as in gossiperd-eu.
groups:
  - name: gossiperd
    rules:
      - alert: GossiperDown
        expr: up{job=~"gossiperd.*"} == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: Prometheus can't scrape the node.
      - alert: GossiperFlapping
        # If a link fails for Prometheus, too, no scrape sees the node isolated. A restart makes two changes.
        expr: changes(up{job=~"gossiperd.*"}[10m]) > 6
        for: 0m
        labels: {severity: warning}
        annotations:
          summary: Prometheus has lost the node more than three times in ten minutes. Run gossiperd members.
      - alert: GossiperNotStoring
        expr: gossiper_storing == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The node can't store messages.
      - alert: GossiperDiskStalling
        # Each stall can be too short for GossiperNotStoring. `resets` counts the drops from 1 to 0.
        expr: resets(gossiper_storing[15m]) >= 3
        for: 0m
        labels: {severity: critical}
        annotations:
          summary: The node has stopped storing three times in 15 minutes. Check the latency of its disk.
      - alert: GossiperDiskLow
        expr: gossiper_disk_free_bytes / gossiper_disk_size_bytes < 0.15
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Less than 15% of the volume is free.
      - alert: GossiperEvicting
        expr: increase(gossiper_messages_evicted_total[1h]) > 0
        for: 0m
        labels: {severity: critical}
        annotations:
          summary: The log has filled its volume or its memory, so the node evicts messages before their retention ends.
      - alert: GossiperDiskErrors
        expr: increase(gossiper_messages_unreadable_total[1h]) > 0 or increase(gossiper_messages_repaired_total[1h]) > 0
        for: 0m
        labels: {severity: critical}
        annotations:
          summary: The disk has damaged a message, or didn't return one.
      - alert: GossiperMessagesDamaged
        expr: gossiper_damaged_messages > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: No member has sent a copy of a damaged message.
      - alert: GossiperPinnedHigh
        expr: sum without (kind) (gossiper_pinned_bytes) > gossiper_pinned_share_bytes
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Values, tombstones, and readers hold over half of the node's space.
      - alert: GossiperMemoryHigh
        expr: sum without (kind) (gossiper_memory_used_bytes) > 0.8 * (gossiper_memory_room_bytes < gossiper_memory_budget_bytes or gossiper_memory_budget_bytes)
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: The node has used over 80% of the memory for its index. At 100%, it evicts messages or refuses new keys.
      - alert: GossiperMemberUnreachable
        # An isolated node would blame all healthy members, so the nodes that are caught up speak for the cluster.
        expr: >
          gossiper_member_unreachable_seconds > 300 unless on (job, instance)
          (gossiper_status{status="isolated"} == 1 and on (job) gossiper_status{status="caught_up"} == 1)
        for: 0m
        labels: {severity: warning}
        annotations:
          summary: The member {{ $labels.member }} has been unreachable for five minutes. Run gossiperd members.
      - alert: GossiperIsolated
        # A single absence of up to two minutes, as during a restart, leaves the window before the alert fires.
        # A node that can't store is isolated, too. If that explains the fifth, the alerts for disks speak.
        expr: >
          avg_over_time(gossiper_status{status="isolated"}[5m]) > 0.2
          unless on (job, instance) avg_over_time(gossiper_storing[5m]) < 0.8
        for: 7m
        labels: {severity: critical}
        annotations:
          summary: The node is isolated for over a fifth of the time, so its values may be stale. Run gossiperd members.
      - alert: GossiperSplit
        expr: gossiper_members < on (job) group_left count by (job) (gossiper_members)
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: The node doesn't know all nodes that Prometheus scrapes.
      - alert: GossiperMemberBehind
        expr: gossiper_member_behind > 10000
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: A member lacks over 10,000 messages.
      - alert: GossiperClockSkew
        expr: >
          abs(gossiper_clock_seconds - timestamp(gossiper_clock_seconds) - on (job) group_left ()
          quantile by (job) (0.5, gossiper_clock_seconds - timestamp(gossiper_clock_seconds))) > 2
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The node's clock differs from those of the others by over two seconds.
      - alert: GossiperReaderBehind
        expr: min by (job, reader) (gossiper_reader_behind) > 10000
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: A reader has over 10,000 unacknowledged messages.
      - alert: GossiperReaderStuck
        expr: >
          min by (job, reader) (last_over_time(gossiper_reader_behind[5m])
          unless on (job, instance) max_over_time(gossiper_status{status="isolated"}[5m]) == 1) > 0
          and max by (job, reader) (changes(gossiper_reader_acknowledged_timestamp_seconds[5m])) == 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: The reader {{ $labels.reader }} has messages waiting, and has acknowledged none for an hour.
      - alert: GossiperAgentFailed
        expr: min by (job, topic, stage) (gossiper_agents{state="failed"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: An agent of {{ $labels.topic }} can't apply a change, or its machine is unhealthy.
      - alert: GossiperAgentDead
        expr: min by (job, topic, stage) (gossiper_agents{state="dead"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: An agent of {{ $labels.topic }} sends no heartbeats.
      # These three series serve GossiperStageSilent. Keep them in its group, and in this order.
      - record: stage:gossiper_agents:present
        expr: max by (job, topic, stage) (sum without (state) (gossiper_agents{state!="gone"}))
      - record: stage:gossiper_agents:silent
        # At least two machines, and a third of the stage, have stopped their heartbeats without deregistering. The
        # report of a machine that died during a soak stays for a year, so the second line subtracts old reports.
        expr: >
          min by (job, topic, stage) (gossiper_agents{state="gone"})
          - (min by (job, topic, stage) (min_over_time(gossiper_agents{state="gone"}[3h]) and gossiper_agents offset 1h)
          or 0 * stage:gossiper_agents:present)
          >= clamp_min(stage:gossiper_agents:present / 2, 2)
      - record: stage:gossiper_agents:expected
        # Nodes forget silent machines when their reports expire. So after a minute of silence, this series keeps
        # the stage's former size, until enough machines are back, or for a day.
        expr: >
          (stage:gossiper_agents:expected and last_over_time(stage:gossiper_agents:silent[1d])
          or max_over_time(stage:gossiper_agents:present[10m])
          and stage:gossiper_agents:silent and stage:gossiper_agents:silent offset 1m)
          >= (stage:gossiper_agents:present + clamp_min(stage:gossiper_agents:present / 2, 2)
          or 0 * stage:gossiper_agents:expected)
      - alert: GossiperStageSilent
        # The last line is for a stage of which no report is left.
        expr: >
          stage:gossiper_agents:expected - stage:gossiper_agents:present
          or stage:gossiper_agents:silent
          or stage:gossiper_agents:expected
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: >-
            {{ $value }} agents of {{ $labels.topic }} have fallen silent, and deploys skip them. If their machines
            still run, they serve stale files.
      - alert: GossiperAgentLagging
        expr: min by (job, topic, stage) (gossiper_agents{state="lagging"}) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: An agent of {{ $labels.topic }} hasn't handled the newest change.
      - alert: GossiperRolloutHeld
        expr: min by (job, topic, stage) (gossiper_agents{state="held"}) > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: The stage {{ $labels.stage }} of {{ $labels.topic }} has been held for an hour.
      - alert: GossiperRolloutRestarting
        expr: min by (job, topic, stage) (gossiper_rollout_restarts) >= 3
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: New changes of {{ $labels.topic }} keep restarting its soak, so none reaches {{ $labels.stage }}.
      - alert: GossiperDescriptorsLow
        expr: process_open_fds{job=~"gossiperd.*"} / process_max_fds > 0.7
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Over 70% of the file descriptors are in use.
      - alert: GossiperMixedVersions
        expr: count by (job) (count by (job, version) (gossiper_build_info)) > 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: Nodes have run different versions for an hour.
      - alert: GossiperRestarting
        expr: changes(process_start_time_seconds{job=~"gossiperd.*"}[30m]) > 3
        for: 0m
        labels: {severity: critical}
        annotations:
          summary: The node has restarted more than three times in 30 minutes.
      - alert: GossiperReloadFailed
        expr: gossiper_last_reload_successful == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The node still uses its old {{ $labels.file }}, because a reload has failed.
      - alert: GossiperRequestsDenied
        expr: >
          sum by (job, instance) (increase(gossiper_http_errors_total{status=~"401|403"}[10m])) > 20
          or sum by (job, instance) (increase(gossiper_redis_denied_total[10m])) > 20
        for: 0m
        labels: {severity: warning}
        annotations:
          summary: Over 20 requests in ten minutes had a wrong token, or lacked a permission.
      - alert: GossiperHttpMemoryFull
        expr: increase(gossiper_http_memory_refusals_total[10m]) + increase(gossiper_http_evictions_total[10m]) > 0
        for: 0m
        labels: {severity: warning}
        annotations:
          summary: The node has refused or disconnected clients for lack of memory or file descriptors.
      - alert: GossiperCertificateExpiring
        expr: gossiper_tls_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The API's certificate has expired, or expires within 14 days.
