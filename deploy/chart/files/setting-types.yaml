# The values that a node accepts for each setting, under the names of settings.yaml. test/chart_settings.py compares this with
# the node's own parser.
#
#   unit       duration, size or integer, between min and max; `or` is a pattern for other valid values
#   oneOf      the valid words
#   pattern    a regular expression for the whole value, with an example
admin.client_port_operations: &boolean {oneOf: ["true", "false"]}
admin.token_file: &path {pattern: .+, example: /etc/synod/file}
advertise.client_url: {pattern: '(https?://\S+)?', example: "https://db.example.com:2379"}
advertise.kubernetes_node: &name {pattern: '[-\w.]*', example: eu-west-1a}
advertise.zone: *name
audit.file: *path
backup.endpoint: {pattern: '(https?://[^/@?#\s][^@?#\s]*)?', example: "https://minio.example.com:9000"}
backup.interval: {unit: duration, min: 100ms, max: 10m}
backup.keep: &positive {unit: duration, min: 1ns}
backup.max_bytes_per_second: &rate {unit: size, min: 1MiB, max: 1024GiB}
backup.recipients: {pattern: 'none|((?i:age1[0-9a-z]{58,})[,\s]*)*', example: age1...}
backup.region: {pattern: '[-\w]*', example: eu-west-1}
backup.url: {pattern: '(file:///[^?#]*|(s3|gs|az)://[^/@?#\s][^@?#\s]*)?', example: "s3://backups/synod"}
canary.interval: &duration {unit: duration}
catch_up.max_bytes_per_second: *rate
client_tls.cert_file: *path
client_tls.client_cert_auth: *boolean
client_tls.client_crl_file: *path
client_tls.key_file: *path
client_tls.keyspace_ca_dir: *path
client_tls.min_version: &version {oneOf: [TLS1.2, TLS1.3]}
client_tls.trusted_ca_file: *path
clock_rate_ppm: {unit: integer, min: "-500000", max: "500000"}
compaction.early: *boolean
compaction.interval: {unit: duration, min: 1s}
compaction.keep: &text {pattern: .*}
compaction.mode: {oneOf: ["off", revisions, age]}
credentials: *path
failback_delay: *duration
http_tls.cert_file: *path
http_tls.client_cert_auth: *boolean
http_tls.client_crl_file: *path
http_tls.key_file: *path
http_tls.min_version: *version
http_tls.trusted_ca_file: *path
initial_goal.home: {pattern: '.*', example: us-east-1}
initial_goal.survive: {pattern: '(zone|region)?', example: region}
limits.cache_bytes: &size {unit: size, min: "1", max: 1024GiB}
limits.eager_slots: &count {unit: integer, min: "1", max: "4294967295"}
limits.keep_bytes: *size
limits.keep_slots: {unit: integer, min: "0", max: "4294967295"}
limits.keyspace_scheduling: {oneOf: [fair, "off"]}
limits.max_batch_bytes: *size
limits.max_inflight_bytes: *size
limits.max_log_bytes: *size
limits.max_log_slots: {unit: integer, min: "1000", max: "4294967295"}
limits.max_queued: *count
limits.max_queued_bytes: *size
limits.max_request_bytes: *size
limits.max_txn_ops: *count
limits.max_waiting_requests: *count
limits.memory_budget: {unit: size, min: 128MiB, max: 1024GiB, or: '([1-9]|[1-7]\d|80) *%', example: 1% to 80%}
limits.ready_lag: {unit: integer, min: "0", max: "4294967295"}
listen.cors: {pattern: '(\s*(\*|[^,]+://[^/?#@ *,]+/?)?\s*(,|$))*', example: "https://app.example.org"}
listen.domain: {pattern: '\.*([-a-zA-Z0-9]+(\.|$))*', example: synod.example}
listen.keyspaces:
  pattern: '(\s*([a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?\s*=\s*(\w+://)?(localhost|(\d{1,3}\.){3}\d{1,3}|\[[0-9a-fA-F:.]+\]):\d+/?)?\s*(,|$))*'
  example: orders=0.0.0.0:2479
listen.reported_etcd_version: {pattern: '3\.\d{1,4}\.\d{1,4}', example: 3.5.30}
log.format: {oneOf: [text, json]}
log.level:
  pattern: '(\s*(([^,]+=)?(?i:error|warn|info|debug|trace|off|[0-5])|[^,]+[=\]]|synod|node(_\w+)?|[-\w:]+::\w+)?\s*(,|$))*'
  example: info or warn,synod::transport=debug
log.slow_request: *duration
peers.congestion_control: {oneOf: [rate, cubic]}
peers.detours: {oneOf: ["on", "off", anywhere]}
peers.host_probes: *boolean
reads.clock_drift_ppm: {unit: integer, min: "0", max: "200000"}
reads.lease: *duration
reads.max_round_trip: *positive
reluctance: {unit: integer, min: "0", max: "1000"}
scrub.bytes_per_second: &optionalSize {unit: size, min: "1", max: 1024GiB, or: "0", example: "0"}
scrub.pause: *positive
self_join.address: *text
self_join.client_url: *text
self_join.role: {oneOf: [none, learner, voter]}
self_join.seeds: {pattern: '[,\s]*([1-9]\d*\s*=\s*[^,\s]+:[1-9]\d*[,\s]*)*', example: "4=10.4.0.1:7400"}
self_join.zone: *text
storage.quota_bytes: *optionalSize
storage.reserve_bytes: *size
sync_delay: *duration
timing.auth_token_ttl: {unit: duration, min: 1s}
timing.batch_interval: *duration
timing.election_timeout: *positive
timing.heartbeat_interval: *positive
timing.request_timeout: *positive
timing.slow_node_threshold: *duration
timing.watch_progress_interval: *positive
trace.otlp_endpoint: {pattern: '(https?://[^/@?#\s][^@?#\s]*)?', example: "http://otel-collector.monitoring:4317"}
