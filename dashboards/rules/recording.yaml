# Made by generate.py from source/; change it there.
groups:
  - name: synod-recording
    rules:
      - record: cluster_region:synod_consensus_duration_seconds:p50_rate5m
        expr: "histogram_quantile(0.5, sum by (cluster, region, le) (rate(synod_consensus_duration_seconds_bucket{keyspace=\"\"}[5m])))"
      - record: cluster_region:synod_consensus_duration_seconds:p99_rate5m
        expr: "histogram_quantile(0.99, sum by (cluster, region, le) (rate(synod_consensus_duration_seconds_bucket{keyspace=\"\"}[5m])))"
      - record: consensus_latency_ms
        expr: "1000 * cluster_region:synod_consensus_duration_seconds:p50_rate5m"
        labels:
          quantile: "0.5"
      - record: consensus_latency_ms
        expr: "1000 * cluster_region:synod_consensus_duration_seconds:p99_rate5m"
        labels:
          quantile: "0.99"
      - record: cluster:synod_proposals:rejection_ratio_rate5m
        expr: "sum by (cluster) (rate(synod_proposals_total{outcome=\"rejected\",keyspace=\"\"}[5m])) / clamp_min(sum by (cluster) (rate(synod_proposals_total{keyspace=\"\"}[5m])), 1e-9)"
      - record: proposal_rejection_rate
        expr: "cluster:synod_proposals:rejection_ratio_rate5m"
      - record: cluster_region:synod_client_requests:rate5m
        expr: "sum by (cluster, region) (rate(synod_client_requests_total{code=\"ok\",keyspace=\"\"}[5m]))"
      - record: throughput_rps
        expr: "cluster_region:synod_client_requests:rate5m"
      - record: cluster:synod_errors:ratio_rate5m
        expr: "sum by (cluster) (rate(synod_client_requests_total{code=~\"unavailable|timeout|overloaded\",keyspace=\"\"}[5m])) / clamp_min(sum by (cluster) (rate(synod_client_requests_total{code!=\"invalid\",keyspace=\"\"}[5m])), 1e-9)"
      - record: cluster:synod_errors:ratio_rate30m
        expr: "sum by (cluster) (rate(synod_client_requests_total{code=~\"unavailable|timeout|overloaded\",keyspace=\"\"}[30m])) / clamp_min(sum by (cluster) (rate(synod_client_requests_total{code!=\"invalid\",keyspace=\"\"}[30m])), 1e-9)"
      - record: cluster:synod_errors:ratio_rate1h
        expr: "sum by (cluster) (rate(synod_client_requests_total{code=~\"unavailable|timeout|overloaded\",keyspace=\"\"}[1h])) / clamp_min(sum by (cluster) (rate(synod_client_requests_total{code!=\"invalid\",keyspace=\"\"}[1h])), 1e-9)"
      - record: cluster:synod_errors:ratio_rate2h
        expr: "sum by (cluster) (rate(synod_client_requests_total{code=~\"unavailable|timeout|overloaded\",keyspace=\"\"}[2h])) / clamp_min(sum by (cluster) (rate(synod_client_requests_total{code!=\"invalid\",keyspace=\"\"}[2h])), 1e-9)"
      - record: cluster:synod_errors:ratio_rate6h
        expr: "sum by (cluster) (rate(synod_client_requests_total{code=~\"unavailable|timeout|overloaded\",keyspace=\"\"}[6h])) / clamp_min(sum by (cluster) (rate(synod_client_requests_total{code!=\"invalid\",keyspace=\"\"}[6h])), 1e-9)"
      - record: cluster:synod_errors:ratio_rate1d
        expr: "sum by (cluster) (rate(synod_client_requests_total{code=~\"unavailable|timeout|overloaded\",keyspace=\"\"}[1d])) / clamp_min(sum by (cluster) (rate(synod_client_requests_total{code!=\"invalid\",keyspace=\"\"}[1d])), 1e-9)"
      - record: cluster:synod_errors:ratio_rate3d
        expr: "sum by (cluster) (rate(synod_client_requests_total{code=~\"unavailable|timeout|overloaded\",keyspace=\"\"}[3d])) / clamp_min(sum by (cluster) (rate(synod_client_requests_total{code!=\"invalid\",keyspace=\"\"}[3d])), 1e-9)"
      - record: cluster:synod_errors:ratio_rate30d
        expr: "sum by (cluster) (rate(synod_client_requests_total{code=~\"unavailable|timeout|overloaded\",keyspace=\"\"}[30d])) / clamp_min(sum by (cluster) (rate(synod_client_requests_total{code!=\"invalid\",keyspace=\"\"}[30d])), 1e-9)"
      - record: cluster:synod_availability:ratio_rate5m
        expr: "1 - cluster:synod_errors:ratio_rate5m"
      - record: cluster:synod_availability:ratio_30d
        expr: "1 - cluster:synod_errors:ratio_rate30d"
      - record: availability_pct
        expr: "100 * cluster:synod_availability:ratio_rate5m"
      - record: node:synod_journal_sync_seconds:p99_rate5m
        expr: "histogram_quantile(0.99, sum by (cluster, region, node, le) (rate(synod_journal_sync_seconds_bucket[5m])))"
      - record: node:synod_phase2_duration_seconds:p99_rate5m
        expr: "histogram_quantile(0.99, sum by (cluster, region, node, le) (rate(synod_phase_duration_seconds_bucket{phase=\"2\",keyspace=\"\"}[5m])))"
      - record: cluster:synod_probe_failures:ratio_rate5m
        expr: "sum by (cluster) (rate(synod_probe_requests_total{result=\"fail\",keyspace=\"\"}[5m])) / clamp_min(sum by (cluster) (rate(synod_probe_requests_total{keyspace=\"\"}[5m])), 1e-9)"
      - record: cluster:synod_quorum_available:max
        expr: "max by (cluster) (synod_quorum_available{phase=\"2\",keyspace=\"\"})"
      - record: cluster_region:synod_probe_failures:ratio_rate5m
        expr: "sum by (cluster, region) (rate(synod_probe_requests_total{result=\"fail\",keyspace=\"\"}[5m])) / clamp_min(sum by (cluster, region) (rate(synod_probe_requests_total{keyspace=\"\"}[5m])), 1e-9)"
      - record: cluster_region_keyspace:synod_probe_failures:ratio_rate5m
        expr: "sum by (cluster, region, keyspace) (rate(synod_probe_requests_total{result=\"fail\",keyspace!=\"\"}[5m])) / clamp_min(sum by (cluster, region, keyspace) (rate(synod_probe_requests_total{keyspace!=\"\"}[5m])), 1e-9)"
      - record: cluster_keyspace:synod_errors:ratio_rate5m
        expr: "sum by (cluster, keyspace) (rate(synod_client_requests_total{code=~\"unavailable|timeout|overloaded\"}[5m])) / clamp_min(sum by (cluster, keyspace) (rate(synod_client_requests_total{code!=\"invalid\"}[5m])), 1e-9)"
      - record: cluster_keyspace:synod_errors:ratio_rate30m
        expr: "sum by (cluster, keyspace) (rate(synod_client_requests_total{code=~\"unavailable|timeout|overloaded\"}[30m])) / clamp_min(sum by (cluster, keyspace) (rate(synod_client_requests_total{code!=\"invalid\"}[30m])), 1e-9)"
      - record: cluster_keyspace:synod_errors:ratio_rate1h
        expr: "sum by (cluster, keyspace) (rate(synod_client_requests_total{code=~\"unavailable|timeout|overloaded\"}[1h])) / clamp_min(sum by (cluster, keyspace) (rate(synod_client_requests_total{code!=\"invalid\"}[1h])), 1e-9)"
      - record: cluster_keyspace:synod_errors:ratio_rate2h
        expr: "sum by (cluster, keyspace) (rate(synod_client_requests_total{code=~\"unavailable|timeout|overloaded\"}[2h])) / clamp_min(sum by (cluster, keyspace) (rate(synod_client_requests_total{code!=\"invalid\"}[2h])), 1e-9)"
      - record: cluster_keyspace:synod_errors:ratio_rate6h
        expr: "sum by (cluster, keyspace) (rate(synod_client_requests_total{code=~\"unavailable|timeout|overloaded\"}[6h])) / clamp_min(sum by (cluster, keyspace) (rate(synod_client_requests_total{code!=\"invalid\"}[6h])), 1e-9)"
      - record: cluster_keyspace:synod_errors:ratio_rate1d
        expr: "sum by (cluster, keyspace) (rate(synod_client_requests_total{code=~\"unavailable|timeout|overloaded\"}[1d])) / clamp_min(sum by (cluster, keyspace) (rate(synod_client_requests_total{code!=\"invalid\"}[1d])), 1e-9)"
      - record: cluster_keyspace:synod_errors:ratio_rate3d
        expr: "sum by (cluster, keyspace) (rate(synod_client_requests_total{code=~\"unavailable|timeout|overloaded\"}[3d])) / clamp_min(sum by (cluster, keyspace) (rate(synod_client_requests_total{code!=\"invalid\"}[3d])), 1e-9)"
      - record: cluster_keyspace:synod_proposals:rejection_ratio_rate5m
        expr: "sum by (cluster, keyspace) (rate(synod_proposals_total{outcome=\"rejected\"}[5m])) / clamp_min(sum by (cluster, keyspace) (rate(synod_proposals_total[5m])), 1e-9)"
      - record: cluster_region_keyspace:synod_consensus_duration_seconds:p99_rate5m
        expr: "histogram_quantile(0.99, sum by (cluster, region, keyspace, le) (rate(synod_consensus_duration_seconds_bucket[5m])))"
      - record: node_keyspace:synod_phase2_duration_seconds:p99_rate5m
        expr: "histogram_quantile(0.99, sum by (cluster, region, node, keyspace, le) (rate(synod_phase_duration_seconds_bucket{phase=\"2\"}[5m])))"
      - record: cluster_keyspace:synod_quorum_available:max
        expr: "max by (cluster, keyspace) (synod_quorum_available{phase=\"2\"})"
