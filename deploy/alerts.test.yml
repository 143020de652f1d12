rule_files: [alerts.yml]
tests:
  - name: a restart raises no alert
    interval: 1m
    input_series:
      - {series: 'up{job="gossiperd"}', values: 1x78 0 0}
      - {series: 'gossiper_storing{job="gossiperd"}', values: 1x90}
      - {series: 'gossiper_disk_free_bytes{job="gossiperd"}', values: 10x90}
      - {series: 'gossiper_disk_size_bytes{job="gossiperd"}', values: 10x90}
      - {series: 'gossiper_messages_unreadable_total{job="gossiperd"}', values: 1x90}
      - {series: 'gossiper_damaged_messages{job="gossiperd"}', values: 0x90}
      - {series: 'gossiper_pinned_bytes{job="gossiperd",kind="values"}', values: 4x90}
      - {series: 'gossiper_pinned_bytes{job="gossiperd",kind="readers"}', values: 4x90}
      - {series: 'gossiper_pinned_share_bytes{job="gossiperd"}', values: 10x90}
      - {series: 'gossiper_member_unreachable_seconds{job="gossiperd"}', values: 1x90}
      - {series: 'gossiper_members{job="gossiperd"}', values: 1x90}
      - {series: 'gossiper_member_behind{job="gossiperd"}', values: 1x90}
      - {series: 'gossiper_reader_behind{job="gossiperd"}', values: 1x90}
      - {series: 'gossiper_reader_acknowledged_timestamp_seconds{job="gossiperd"}', values: 0+60x77 4620x3}
      - {series: 'gossiper_status{job="gossiperd",status="isolated"}', values: 0x72 1 1 0x15}
      - {series: 'gossiper_agents{topic="t",state="failed"}', values: 0x77 1 1 1}
      - {series: 'gossiper_agents{topic="t",state="dead"}', values: 0x77 1 1 1}
      - {series: 'gossiper_agents{topic="t",state="lagging"}', values: 0x77 1 1 1}
      - {series: 'gossiper_agents{topic="t",state="held"}', values: 0x77 1 1 1}
      - {series: 'gossiper_rollout_restarts{topic="t"}', values: 2x90}
      - {series: 'process_open_fds{job="gossiperd"}', values: 1x90}
      - {series: 'process_max_fds{job="gossiperd"}', values: 10x90}
      - {series: 'gossiper_build_info{version="1"}', values: 1x90}
      - {series: 'process_start_time_seconds{job="gossiperd"}', values: 0x70 1x20}
      - {series: 'gossiper_last_reload_successful{file="tokens"}', values: 1x90}
      - {series: 'gossiper_http_errors_total{status="401"}', values: 0+1x90}
      - {series: 'gossiper_http_memory_refusals_total{job="gossiperd"}', values: 0x90}
      - {series: 'gossiper_http_evictions_total{job="gossiperd"}', values: 0x90}
      - {series: 'gossiper_tls_certificate_expiry_timestamp_seconds{job="gossiperd"}', values: 7776000x90}
    promql_expr_test:
      - expr: count(ALERTS{alertstate="firing"})
        eval_time: 80m
        exp_samples: []
  - name: only the clock that disagrees with the other nodes raises an alert
    interval: 1m
    input_series:
      - {series: 'gossiper_clock_seconds{job="gossiperd",instance="a"}', values: 100+60x20}
      - {series: 'gossiper_clock_seconds{job="gossiperd",instance="b"}', values: 101+60x20}
      - {series: 'gossiper_clock_seconds{job="gossiperd",instance="c"}', values: 400+60x20}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="GossiperClockSkew",alertstate="firing"})
        eval_time: 10m
        exp_samples: [{labels: '{instance="c"}', value: 1}]
  - name: every alert can fire, under any job whose name begins with gossiperd
    interval: 1m
    input_series:
      - {series: 'up{job="gossiperd-eu"}', values: 0x90}
      - {series: 'up{job="gossiperd-eu",instance="b"}', values: 1x71 0 1 0 1 0 1 0 1 1}
      - {series: 'gossiper_storing{job="gossiperd-eu"}', values: 0x90}
      - {series: 'gossiper_disk_free_bytes{job="gossiperd-eu"}', values: 1x90}
      - {series: 'gossiper_disk_size_bytes{job="gossiperd-eu"}', values: 10x90}
      - {series: 'gossiper_messages_unreadable_total{job="gossiperd-eu"}', values: 0+1x90}
      - {series: 'gossiper_damaged_messages{job="gossiperd-eu"}', values: 1x90}
      - {series: 'gossiper_messages_evicted_total{job="gossiperd-eu"}', values: 0+1x90}
      - {series: 'gossiper_pinned_bytes{job="gossiperd-eu",kind="values"}', values: 6x90}
      - {series: 'gossiper_pinned_bytes{job="gossiperd-eu",kind="readers"}', values: 6x90}
      - {series: 'gossiper_pinned_share_bytes{job="gossiperd-eu"}', values: 10x90}
      - {series: 'gossiper_member_unreachable_seconds{job="gossiperd-eu"}', values: 0+60x90}
      - {series: 'gossiper_members{job="gossiperd-eu"}', values: 0x90}
      - {series: 'gossiper_member_behind{job="gossiperd-eu"}', values: 20000x90}
      - {series: 'gossiper_reader_behind{job="gossiperd-eu"}', values: 20000x90}
      - {series: 'gossiper_reader_acknowledged_timestamp_seconds{job="gossiperd-eu"}', values: 0x90}
      - {series: 'gossiper_status{job="gossiperd-eu",instance="b",status="isolated"}', values: 1x90}
      - {series: 'gossiper_agents{topic="t",state="failed"}', values: 1x90}
      - {series: 'gossiper_agents{topic="t",state="dead"}', values: 1x90}
      - {series: 'gossiper_agents{topic="t",state="lagging"}', values: 1x90}
      - {series: 'gossiper_agents{topic="t",state="held"}', values: 1x90}
      - {series: 'gossiper_agents{topic="t",state="gone"}', values: 0x60 2x30}
      - {series: 'gossiper_storing{job="gossiperd-eu",instance="c"}', values: 1x71 0 1 0 1 0 1x9}
      - {series: 'gossiper_rollout_restarts{topic="t"}', values: 3x90}
      - {series: 'process_open_fds{job="gossiperd-eu"}', values: 8x90}
      - {series: 'process_max_fds{job="gossiperd-eu"}', values: 10x90}
      - {series: 'gossiper_build_info{version="1"}', values: 1x90}
      - {series: 'gossiper_build_info{version="2"}', values: 1x90}
      - {series: 'process_start_time_seconds{job="gossiperd-eu"}', values: 0+1x90}
      - {series: 'gossiper_last_reload_successful{file="tokens"}', values: 0x90}
      - {series: 'gossiper_http_errors_total{status="401"}', values: 0+9x90}
      - {series: 'gossiper_http_memory_refusals_total{job="gossiperd-eu"}', values: 0x90}
      - {series: 'gossiper_http_evictions_total{job="gossiperd-eu"}', values: 0+1x90}
      - {series: 'gossiper_tls_certificate_expiry_timestamp_seconds{job="gossiperd-eu"}', values: 864000x90}
    promql_expr_test:
      - expr: count(ALERTS{alertstate="firing"})
        eval_time: 80m
        exp_samples: [{labels: '{}', value: 28}]
  - name: the jobs of other programs raise no alert
    interval: 1m
    input_series:
      - {series: 'up{job="node"}', values: 0x20}
      - {series: 'process_open_fds{job="node"}', values: 9x20}
      - {series: 'process_max_fds{job="node"}', values: 10x20}
      - {series: 'process_start_time_seconds{job="node"}', values: 0+1x20}
    promql_expr_test:
      - {expr: count(ALERTS), eval_time: 20m, exp_samples: []}
  - name: a node that is often or always isolated raises an alert, but one absence of two minutes doesn't
    interval: 30s
    input_series:
      - {series: 'gossiper_status{job="gossiperd",instance="flapping",status="isolated"}', values: 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1}
      - {series: 'gossiper_status{job="gossiperd",instance="partitioned",status="isolated"}', values: 0x3 1x24}
      - {series: 'gossiper_status{job="gossiperd",instance="its-peer-restarts",status="isolated"}', values: 0x3 1x3 0x20}
      - {series: 'gossiper_status{job="gossiperd",instance="new",status="isolated"}', values: 1x3 0x24}
      - {series: 'gossiper_status{job="gossiperd",instance="disk-full",status="isolated"}', values: 1x28}
      - {series: 'gossiper_storing{job="gossiperd",instance="disk-full"}', values: 0x28}
    promql_expr_test:
      - expr: count by (instance) (max_over_time(ALERTS{alertname="GossiperIsolated",alertstate="firing"}[3h]))
        eval_time: 13m
        exp_samples: [{labels: '{instance="flapping"}', value: 1}, {labels: '{instance="partitioned"}', value: 1}]
  - name: an isolated node blames no member while another node is caught up
    interval: 1m
    input_series:
      - {series: 'gossiper_member_unreachable_seconds{job="gossiperd",instance="a",member="b"}', values: 0+60x20}
      - {series: 'gossiper_member_unreachable_seconds{job="gossiperd",instance="b",member="a"}', values: 0+60x20}
      - {series: 'gossiper_status{job="gossiperd",instance="a",status="isolated"}', values: 0x10 1x9}
      - {series: 'gossiper_status{job="gossiperd",instance="b",status="isolated"}', values: 1x20}
      - {series: 'gossiper_status{job="gossiperd",instance="a",status="caught_up"}', values: 1x10 0x9}
    promql_expr_test:
      - expr: count by (member) (max_over_time(ALERTS{alertname="GossiperMemberUnreachable",alertstate="firing"}[3h]))
        eval_time: 10m
        exp_samples: [{labels: '{member="b"}', value: 1}]
      - expr: count by (member) (max_over_time(ALERTS{alertname="GossiperMemberUnreachable",alertstate="firing"}[3h]))
        eval_time: 20m
        exp_samples: [{labels: '{member="a"}', value: 1}, {labels: '{member="b"}', value: 1}]
  - name: a reader is stuck only if messages have waited for an hour without any acknowledgement
    interval: 1m
    input_series:
      - {series: 'gossiper_reader_behind{job="gossiperd",reader="stuck"}', values: 3x130}
      - {series: 'gossiper_reader_acknowledged_timestamp_seconds{job="gossiperd",reader="stuck"}', values: 0x130}
      - {series: 'gossiper_reader_behind{job="gossiperd",reader="stuck-while-its-node-restarts"}', values: 3x30 stale _ 3x97}
      - {series: 'gossiper_reader_acknowledged_timestamp_seconds{job="gossiperd",reader="stuck-while-its-node-restarts"}', values: 0x30 stale _ 0x97}
      - {series: 'gossiper_reader_behind{job="gossiperd",reader="stuck-while-messages-expire"}', values: 500-1x130}
      - {series: 'gossiper_reader_acknowledged_timestamp_seconds{job="gossiperd",reader="stuck-while-messages-expire"}', values: 0x130}
      - {series: 'gossiper_reader_behind{job="gossiperd",reader="stuck",instance="cut-off"}', values: 0x130}
      - {series: 'gossiper_status{job="gossiperd",instance="cut-off",status="isolated"}', values: 1x130}
      - {series: 'gossiper_reader_behind{job="gossiperd",reader="slow"}', values: 3x130}
      - {series: 'gossiper_reader_acknowledged_timestamp_seconds{job="gossiperd",reader="slow"}', values: 0x49 1x49 2x30}
      - {series: 'gossiper_reader_behind{job="gossiperd",reader="idle"}', values: 0x130}
      - {series: 'gossiper_reader_acknowledged_timestamp_seconds{job="gossiperd",reader="idle"}', values: 0x130}
      - {series: 'gossiper_reader_behind{job="gossiperd",reader="idle-until-just-now"}', values: 0x120 1x9}
      - {series: 'gossiper_reader_acknowledged_timestamp_seconds{job="gossiperd",reader="idle-until-just-now"}', values: 0x130}
    promql_expr_test:
      - expr: count by (reader) (max_over_time(ALERTS{alertname="GossiperReaderStuck",alertstate="firing"}[3h]))
        eval_time: 59m
        exp_samples: []
      - expr: count by (reader) (max_over_time(ALERTS{alertname="GossiperReaderStuck",alertstate="firing"}[3h]))
        eval_time: 130m
        exp_samples:
          - {labels: '{reader="stuck"}', value: 1}
          - {labels: '{reader="stuck-while-its-node-restarts"}', value: 1}
          - {labels: '{reader="stuck-while-messages-expire"}', value: 1}
      - expr: count(ALERTS{alertname="GossiperReaderStuck",alertstate="firing"})
        eval_time: 61m
        exp_samples: [{labels: '{}', value: 3}]
  - name: keys and messages count toward the memory budget together
    interval: 1m
    input_series:
      - {series: 'gossiper_memory_used_bytes{kind="keys"}', values: 50x20}
      - {series: 'gossiper_memory_used_bytes{kind="messages"}', values: 20x10 40x10}
      - {series: gossiper_memory_budget_bytes, values: 100x20}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="GossiperMemoryHigh"})', eval_time: 10m, exp_samples: []}
      - expr: count(ALERTS{alertname="GossiperMemoryHigh",alertstate="firing"})
        eval_time: 15m
        exp_samples: [{labels: '{}', value: 1}]
  - name: a room below the memory budget counts instead
    interval: 1m
    input_series:
      - {series: 'gossiper_memory_used_bytes{kind="messages"}', values: 90x20}
      - {series: gossiper_memory_room_bytes, values: 100x20}
      - {series: gossiper_memory_budget_bytes, values: 300x20}
    promql_expr_test:
      - expr: count(ALERTS{alertname="GossiperMemoryHigh",alertstate="firing"})
        eval_time: 15m
        exp_samples: [{labels: '{}', value: 1}]
  - name: a stage is silent if a third of its machines, and at least two, have recently stopped their heartbeats
    interval: 1m
    input_series:
      - {series: 'gossiper_agents{instance="a",stage="cut-off",state="gone"}', values: 0x9 2x40 0x250}
      - {series: 'gossiper_agents{instance="a",stage="cut-off",state="applied"}', values: 3x9 1x291}
      - {series: 'gossiper_agents{instance="b",stage="cut-off",state="gone"}', values: 0x9 2x40 0x250}
      - {series: 'gossiper_agents{instance="b",stage="cut-off",state="applied"}', values: 3x9 1x291}
      - {series: 'gossiper_agents{instance="a",stage="all-cut-off",state="gone"}', values: 0x99 2x40 0x160}
      - {series: 'gossiper_agents{instance="a",stage="all-cut-off",state="applied"}', values: 2x99 0x201}
      - {series: 'gossiper_agents{instance="a",stage="one-lost",state="gone"}', values: 0x9 1x40 0x250}
      - {series: 'gossiper_agents{instance="a",stage="one-lost",state="applied"}', values: 2x9 1x291}
      - {series: 'gossiper_agents{instance="b",stage="one-lost",state="gone"}', values: 0x9 1x40 0x250}
      - {series: 'gossiper_agents{instance="b",stage="one-lost",state="applied"}', values: 2x9 1x291}
      - {series: 'gossiper_agents{instance="a",stage="few-lost",state="gone"}', values: 0x9 3x40 0x250}
      - {series: 'gossiper_agents{instance="a",stage="few-lost",state="applied"}', values: 20x9 17x291}
      - {series: 'gossiper_agents{instance="a",stage="scaled-in",state="gone"}', values: 0x300}
      - {series: 'gossiper_agents{instance="a",stage="scaled-in",state="applied"}', values: 20x9 2x291}
      - {series: 'gossiper_agents{instance="a",stage="back-soon",state="gone"}', values: 0x9 3x2 0x288}
      - {series: 'gossiper_agents{instance="a",stage="back-soon",state="applied"}', values: 3x9 0x2 3x288}
      - {series: 'gossiper_agents{instance="a",stage="one-lost-after-another",state="gone"}', values: 1x249 2x50}
      - {series: 'gossiper_agents{instance="a",stage="one-lost-after-another",state="applied"}', values: 2x300}
    promql_expr_test:
      - expr: count by (stage) (max_over_time(ALERTS{alertstate="firing"}[5h]))
        eval_time: 5h
        exp_samples: [{labels: '{stage="cut-off"}', value: 1}, {labels: '{stage="all-cut-off"}', value: 1}]
  - name: a silent stage's alert outlasts the reports, until the machines are back, or for a day
    interval: 1m
    input_series:
      - {series: 'gossiper_agents{stage="cut-off",state="gone"}', values: 0x9 4x39 0x1500}
      - {series: 'gossiper_agents{stage="cut-off",state="applied"}', values: 6x9 2x1540}
      - {series: 'gossiper_agents{stage="all-cut-off",state="gone"}', values: 0x9 2x39 stale}
      - {series: 'gossiper_agents{stage="all-cut-off",state="applied"}', values: 2x9 0x39 stale}
      - {series: 'gossiper_agents{stage="brief-reports",state="gone"}', values: 0x9 4 4 0x1538}
      - {series: 'gossiper_agents{stage="brief-reports",state="applied"}', values: 6x9 2x1540}
      # This stage scales in after its repair.
      - {series: 'gossiper_agents{stage="repaired",state="gone"}', values: 0x9 4x39 0x200}
      - {series: 'gossiper_agents{stage="repaired",state="applied"}', values: 6x9 2x79 6x29 2x130}
      - {series: 'gossiper_agents{stage="replaced",state="gone"}', values: 0x9 3x39 0x200}
      - {series: 'gossiper_agents{stage="replaced",state="applied"}', values: 6x9 3x9 6x230}
      - {series: 'gossiper_agents{stage="scraped-while-leaving",state="gone"}', values: 0x9 4 0x239}
      - {series: 'gossiper_agents{stage="scraped-while-leaving",state="applied"}', values: 6x9 2x240}
    promql_expr_test:
      - expr: count by (stage) (ALERTS{alertstate="firing"})
        eval_time: 80m
        exp_samples:
          - {labels: '{stage="cut-off"}', value: 1}
          - {labels: '{stage="all-cut-off"}', value: 1}
          - {labels: '{stage="brief-reports"}', value: 1}
          - {labels: '{stage="repaired"}', value: 1}
      - expr: count by (stage) (ALERTS{alertstate="firing"})
        eval_time: 3h
        exp_samples:
          - {labels: '{stage="cut-off"}', value: 1}
          - {labels: '{stage="all-cut-off"}', value: 1}
          - {labels: '{stage="brief-reports"}', value: 1}
      - expr: count by (stage) (ALERTS{alertstate="firing"})
        eval_time: 1500m
        exp_samples: []
  - name: a disk that keeps stalling raises one alert, and a single stall neither raises nor hides one
    interval: 15s
    input_series:
      - {series: 'gossiper_storing{instance="stalling"}', values: 1x3 0 0 1x3 0 0 1x3 0 0 1x3 0 0 1x3 0 0 1x3 0 0 1x3 0 0 1x3 0 0}
      - {series: 'gossiper_status{instance="stalling",status="isolated"}', values: 0x3 1 1 0x3 1 1 0x3 1 1 0x3 1 1 0x3 1 1 0x3 1 1 0x3 1 1 0x3 1 1}
      - {series: 'gossiper_storing{instance="once"}', values: 1x19 0 0 1x25}
      - {series: 'gossiper_status{instance="once",status="isolated"}', values: 0x19 1 1 0x25}
      - {series: 'gossiper_storing{instance="partitioned"}', values: 1x19 0 0 1x25}
      - {series: 'gossiper_status{instance="partitioned",status="isolated"}', values: 1x47}
    promql_expr_test:
      - expr: count by (alertname, instance) (max_over_time(ALERTS{alertstate="firing"}[1h]))
        eval_time: 11m
        exp_samples:
          - {labels: '{alertname="GossiperDiskStalling",instance="stalling"}', value: 1}
          - {labels: '{alertname="GossiperIsolated",instance="partitioned"}', value: 1}
