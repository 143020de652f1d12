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
  - name: every alert can fire
    interval: 1m
    input_series:
      - {series: 'up{job="gossiperd"}', values: 0x90}
      - {series: 'gossiper_storing{job="gossiperd"}', values: 0x90}
      - {series: 'gossiper_disk_free_bytes{job="gossiperd"}', values: 1x90}
      - {series: 'gossiper_disk_size_bytes{job="gossiperd"}', values: 10x90}
      - {series: 'gossiper_messages_unreadable_total{job="gossiperd"}', values: 0+1x90}
      - {series: 'gossiper_damaged_messages{job="gossiperd"}', values: 1x90}
      - {series: 'gossiper_messages_evicted_total{job="gossiperd"}', values: 0+1x90}
      - {series: 'gossiper_pinned_bytes{job="gossiperd",kind="values"}', values: 6x90}
      - {series: 'gossiper_pinned_bytes{job="gossiperd",kind="readers"}', values: 6x90}
      - {series: 'gossiper_pinned_share_bytes{job="gossiperd"}', values: 10x90}
      - {series: 'gossiper_member_unreachable_seconds{job="gossiperd"}', values: 0+60x90}
      - {series: 'gossiper_members{job="gossiperd"}', values: 0x90}
      - {series: 'gossiper_member_behind{job="gossiperd"}', values: 20000x90}
      - {series: 'gossiper_reader_behind{job="gossiperd"}', values: 20000x90}
      - {series: 'gossiper_agents{topic="t",state="failed"}', values: 1x90}
      - {series: 'gossiper_agents{topic="t",state="dead"}', values: 1x90}
      - {series: 'gossiper_agents{topic="t",state="lagging"}', values: 1x90}
      - {series: 'gossiper_agents{topic="t",state="held"}', values: 1x90}
      - {series: 'gossiper_rollout_restarts{topic="t"}', values: 3x90}
      - {series: 'process_open_fds{job="gossiperd"}', values: 8x90}
      - {series: 'process_max_fds{job="gossiperd"}', values: 10x90}
      - {series: 'gossiper_build_info{version="1"}', values: 1x90}
      - {series: 'gossiper_build_info{version="2"}', values: 1x90}
      - {series: 'process_start_time_seconds{job="gossiperd"}', values: 0+1x90}
      - {series: 'gossiper_last_reload_successful{file="tokens"}', values: 0x90}
      - {series: 'gossiper_http_errors_total{status="401"}', values: 0+9x90}
      - {series: 'gossiper_http_memory_refusals_total{job="gossiperd"}', values: 0x90}
      - {series: 'gossiper_http_evictions_total{job="gossiperd"}', values: 0+1x90}
      - {series: 'gossiper_tls_certificate_expiry_timestamp_seconds{job="gossiperd"}', values: 864000x90}
    promql_expr_test:
      - expr: count(ALERTS{alertstate="firing"})
        eval_time: 80m
        exp_samples: [{labels: '{}', value: 23}]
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
