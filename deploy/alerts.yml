# docs/daemon/operations.md says what to do about each alert. Use one job per cluster.
groups:
  - name: gossiperd
    rules:
      - alert: GossiperDown
        expr: up{job="gossiperd"} == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: Prometheus can't scrape the node.
      - alert: GossiperNotStoring
        expr: gossiper_storing == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The node can't store messages.
      - alert: GossiperDiskLow
        expr: gossiper_disk_free_bytes / gossiper_disk_size_bytes < 0.15
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Less than 15% of the volume is free.
      - alert: GossiperDiskErrors
        expr: increase(gossiper_messages_unreadable_total[1h]) > 0
        for: 0m
        labels: {severity: critical}
        annotations:
          summary: The disk didn't return a message.
      - alert: GossiperMemberUnreachable
        expr: gossiper_member_unreachable_seconds > 300
        for: 0m
        labels: {severity: warning}
        annotations:
          summary: A member has been away for five minutes.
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
      - alert: GossiperReaderBehind
        expr: min by (job, reader) (gossiper_reader_behind) > 10000
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: A reader has over 10,000 unconfirmed messages.
      - alert: GossiperDescriptorsLow
        expr: process_open_fds{job="gossiperd"} / process_max_fds > 0.7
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
