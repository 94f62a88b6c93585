# Made by generate.py from source/; change it there.
groups:
  - name: synod-alerts
    rules:
      - alert: SynodWritesStopped
        expr: "max by (cluster, region, keyspace) (synod_quorum_available{phase=\"2\"}) == 0"
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: "No node in {{ $labels.region }} has a leader of {{ with $labels.keyspace }}keyspace {{ . }} of {{ end }}{{ $labels.cluster }} with a quorum: writes from that region fail."
          runbook_url: dashboards/runbooks/SynodWritesStopped.md
      - alert: SynodNoLeader
        expr: "max by (cluster, region, keyspace) (synod_leader_known) == 0"
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: "No node in {{ $labels.region }} has a leader of {{ with $labels.keyspace }}keyspace {{ . }} of {{ end }}{{ $labels.cluster }}."
          runbook_url: dashboards/runbooks/SynodNoLeader.md
      - alert: SynodKeyspaceStopped
        expr: "group by (cluster, keyspace) (synod_keyspace_state{reason=~\"no_quorum|no_leader\"}) unless on (cluster, keyspace) synod_keyspace_state{state=\"working\"} unless on (cluster, keyspace) synod_quorum_available{phase=\"2\"}"
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: "{{ with $labels.keyspace }}keyspace {{ . }} of {{ end }}{{ $labels.cluster }} has stopped: too few of its replicas are reachable, or they have no leader."
          runbook_url: dashboards/runbooks/SynodKeyspaceStopped.md
      - alert: SynodKeyspaceUnknown
        expr: "group by (cluster, keyspace) (synod_keyspace_state{state=\"unknown\"}) unless on (cluster, keyspace) synod_keyspace_state{state!=\"unknown\"} unless on (cluster, keyspace) synod_quorum_available{phase=\"2\"}"
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "No node can tell whether {{ with $labels.keyspace }}keyspace {{ . }} of {{ end }}{{ $labels.cluster }} works."
          runbook_url: dashboards/runbooks/SynodKeyspaceUnknown.md
      - alert: SynodElectionsStopped
        expr: "max by (cluster, keyspace) (synod_quorum_reachable{phase=\"1\"}) == 0 and on (cluster, keyspace) max by (cluster, keyspace) (synod_leader_known) == 1"
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "No node of {{ with $labels.keyspace }}keyspace {{ . }} of {{ end }}{{ $labels.cluster }} reaches an election quorum: if the current leader stops, failover is impossible."
          runbook_url: dashboards/runbooks/SynodElectionsStopped.md
      - alert: SynodSlackExhausted
        expr: "max by (cluster, keyspace, phase) (synod_quorum_slack{scope=\"node\"}) <= 0 and on (cluster, keyspace, phase) max by (cluster, keyspace, phase) (synod_quorum_slack_of_all{scope=\"node\"}) > 0 unless on (cluster, keyspace) max by (cluster, keyspace) (synod_quorum_available{phase=\"2\"}) == 0"
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ with $labels.keyspace }}keyspace {{ . }} of {{ end }}{{ $labels.cluster }} cannot tolerate another node failure in phase {{ $labels.phase }}: after one more, {{ if eq $labels.phase \"1\" }}no leader can be elected{{ else }}writes stop{{ end }}."
          runbook_url: dashboards/runbooks/SynodSlackExhausted.md
      - alert: SynodRegionSlackExhausted
        expr: "max by (cluster, keyspace, phase) (synod_quorum_slack{scope=\"region\"}) <= 0 and on (cluster, keyspace, phase) max by (cluster, keyspace, phase) (synod_quorum_slack_of_all{scope=\"region\"}) > 0 unless on (cluster, keyspace) max by (cluster, keyspace) (synod_quorum_available{phase=\"2\"}) == 0"
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ with $labels.keyspace }}keyspace {{ . }} of {{ end }}{{ $labels.cluster }} would not survive the loss of a region in phase {{ $labels.phase }}, although its quorum system is designed to."
          runbook_url: dashboards/runbooks/SynodRegionSlackExhausted.md
      - alert: SynodTwoLeaders
        expr: "count by (cluster, keyspace) (count by (cluster, keyspace, leader) (synod_leader_info)) > 1 or sum by (cluster, keyspace) (synod_leader) > 1"
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "Nodes of {{ with $labels.keyspace }}keyspace {{ . }} of {{ end }}{{ $labels.cluster }} follow {{ $value }} leaders. Data is safe; all but one are partitioned."
          runbook_url: dashboards/runbooks/SynodTwoLeaders.md
      - alert: SynodAvailabilityBurnFast
        expr: "( (cluster_keyspace:synod_errors:ratio_rate1h > 14.4 * (1 - 0.9995) and cluster_keyspace:synod_errors:ratio_rate5m > 14.4 * (1 - 0.9995)) or (cluster_keyspace:synod_errors:ratio_rate6h > 6 * (1 - 0.9995) and cluster_keyspace:synod_errors:ratio_rate30m > 6 * (1 - 0.9995)) ) unless on (cluster, keyspace) cluster_keyspace:synod_quorum_available:max == 0"
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "{{ $value | humanizePercentage }} of the requests to {{ with $labels.keyspace }}keyspace {{ . }} of {{ end }}{{ $labels.cluster }} fail: the monthly error budget will be used up within days."
          runbook_url: dashboards/runbooks/SynodAvailabilityBurnFast.md
      - alert: SynodAvailabilityBurnSlow
        expr: "( (cluster_keyspace:synod_errors:ratio_rate1d > 3 * (1 - 0.9995) and cluster_keyspace:synod_errors:ratio_rate2h > 3 * (1 - 0.9995)) or (cluster_keyspace:synod_errors:ratio_rate3d > (1 - 0.9995) and cluster_keyspace:synod_errors:ratio_rate6h > (1 - 0.9995)) ) unless on (cluster, keyspace) cluster_keyspace:synod_quorum_available:max == 0"
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value | humanizePercentage }} of the requests to {{ with $labels.keyspace }}keyspace {{ . }} of {{ end }}{{ $labels.cluster }} fail: more than the objective allows."
          runbook_url: dashboards/runbooks/SynodAvailabilityBurnSlow.md
      - alert: SynodConsensusSlow
        expr: "cluster_region_keyspace:synod_consensus_duration_seconds:p99_rate5m > 0.5"
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The p99 latency of proposals to {{ with $labels.keyspace }}keyspace {{ . }} of {{ end }}{{ $labels.cluster }} from {{ $labels.region }} is {{ $value | humanizeDuration }}."
          runbook_url: dashboards/runbooks/SynodConsensusSlow.md
      - alert: SynodQuorumSlow
        expr: "node_keyspace:synod_phase2_duration_seconds:p99_rate5m > on (cluster, region, node, keyspace) 2.5 * synod_quorum_round_trip_seconds{phase=\"2\"} + 0.05"
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The p99 latency of quorums of {{ with $labels.keyspace }}keyspace {{ . }} of {{ end }}{{ $labels.cluster }} at the leader {{ $labels.node }} is {{ $value | humanizeDuration }}, far more than the round trips explain."
          runbook_url: dashboards/runbooks/SynodQuorumSlow.md
      - alert: SynodVoterLate
        expr: "sum by (cluster, region, keyspace, peer_name) (rate(synod_quorum_late_total[5m])) / on (cluster, region, keyspace) group_left () sum by (cluster, region, keyspace) (rate(synod_phase_duration_seconds_count{phase=\"2\"}[5m])) > 0.5"
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The vote of {{ $labels.peer_name }} delays {{ $value | humanizePercentage }} of the commits of {{ with $labels.keyspace }}keyspace {{ . }} of {{ end }}{{ $labels.cluster }}."
          runbook_url: dashboards/runbooks/SynodVoterLate.md
      - alert: SynodCanaryFails
        expr: "cluster_region:synod_probe_failures:ratio_rate5m > 0.1 or cluster_region_keyspace:synod_probe_failures:ratio_rate5m > 0.1"
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $value | humanizePercentage }} of the canary writes by nodes of {{ with $labels.keyspace }}keyspace {{ . }} of {{ end }}{{ $labels.cluster }} in {{ $labels.region }} fail."
          runbook_url: dashboards/runbooks/SynodCanaryFails.md
      - alert: SynodReconfigurationStuck
        expr: "max by (cluster, keyspace) (synod_reconfiguration_in_progress and on (cluster, region, node, keyspace) synod_leader_known == 1) == 1"
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "A reconfiguration of {{ with $labels.keyspace }}keyspace {{ . }} of {{ end }}{{ $labels.cluster }} has not finished."
          runbook_url: dashboards/runbooks/SynodReconfigurationStuck.md
      - alert: SynodGoalNodesLost
        expr: "max by (cluster, keyspace) (synod_goal_lost_nodes and on (cluster, region, node, keyspace) synod_leader_known == 1) > 0"
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "The survival goal of {{ with $labels.keyspace }}keyspace {{ . }} of {{ end }}{{ $labels.cluster }} counts {{ $value }} of its voters as lost. Once the quorum system has adapted, it depends on the remaining nodes."
          runbook_url: dashboards/runbooks/SynodGoalNodesLost.md
      - alert: SynodGoalNotInForce
        expr: "max by (cluster, keyspace) (synod_goal_in_force and on (cluster, region, node, keyspace) synod_leader_known == 1) == 0"
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "The quorum system of {{ with $labels.keyspace }}keyspace {{ . }} of {{ end }}{{ $labels.cluster }} was not derived from its survival goal, and may survive less."
          runbook_url: dashboards/runbooks/SynodGoalNotInForce.md
      - alert: SynodGoalNotMet
        expr: "max by (cluster, keyspace) (synod_goal_met and on (cluster, region, node, keyspace) synod_keyspace_state{state=\"working\"}) == 0 unless on (cluster, keyspace) max by (cluster, keyspace) (synod_goal_in_force) == 0"
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ with $labels.keyspace }}keyspace {{ . }} of {{ end }}{{ $labels.cluster }} does not meet its survival goal with the nodes' current labels and disks."
          runbook_url: dashboards/runbooks/SynodGoalNotMet.md
      - alert: SynodNodeSlow
        expr: "synod_node_slow == 1"
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.node }} of {{ $labels.cluster }} avoids leadership, because its disk or CPU is much slower than a peer's."
          runbook_url: dashboards/runbooks/SynodNodeSlow.md
      - alert: SynodLeaveRefused
        expr: "synod_leave_wait_seconds > 600"
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "A node of {{ $labels.cluster }} wants to stop, and has been waiting at {{ $labels.node }} for a maintenance permit for {{ $value | humanizeDuration }}."
          runbook_url: dashboards/runbooks/SynodLeaveRefused.md
      - alert: SynodEpochSkew
        expr: "max by (cluster) (synod_config_epoch) > min by (cluster) (synod_config_epoch)"
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Nodes of {{ $labels.cluster }} use different configurations; the newest is {{ $value }}."
          runbook_url: dashboards/runbooks/SynodEpochSkew.md
      - alert: SynodRejections
        expr: "cluster_keyspace:synod_proposals:rejection_ratio_rate5m > 0.02 unless on (cluster, keyspace) cluster_keyspace:synod_quorum_available:max == 0"
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value | humanizePercentage }} of the proposals to {{ with $labels.keyspace }}keyspace {{ . }} of {{ end }}{{ $labels.cluster }} are rejected."
          runbook_url: dashboards/runbooks/SynodRejections.md
      - alert: SynodRejectionsMany
        expr: "cluster_keyspace:synod_proposals:rejection_ratio_rate5m > 0.1 unless on (cluster, keyspace) cluster_keyspace:synod_quorum_available:max == 0"
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $value | humanizePercentage }} of the proposals to {{ with $labels.keyspace }}keyspace {{ . }} of {{ end }}{{ $labels.cluster }} are rejected."
          runbook_url: dashboards/runbooks/SynodRejectionsMany.md
      - alert: SynodLeaderFlapping
        expr: "max by (cluster, keyspace) (increase(synod_leader_changes_total{cause=\"election\"}[15m])) >= 4"
        for: 20m
        labels:
          severity: warning
        annotations:
          summary: "{{ with $labels.keyspace }}keyspace {{ . }} of {{ end }}{{ $labels.cluster }} has changed its leader {{ $value }} times in 15 minutes."
          runbook_url: dashboards/runbooks/SynodLeaderFlapping.md
      - alert: SynodReluctantLeader
        expr: "max by (cluster, keyspace, node) (synod_leader_reluctance) > 0"
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.node }} has led {{ with $labels.keyspace }}keyspace {{ . }} of {{ end }}{{ $labels.cluster }} for an hour, although the settings prefer other nodes."
          runbook_url: dashboards/runbooks/SynodReluctantLeader.md
      - alert: SynodClockWrong
        expr: "max by (cluster, node, peer) (abs(synod_peer_clock_difference_ppm)) > 2000"
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "The clock rates of {{ $labels.node }} and of node {{ $labels.peer }} differ by {{ $value }} ppm: its leases are not used for reads."
          runbook_url: dashboards/runbooks/SynodClockWrong.md
      - alert: SynodReadsAskLeader
        expr: "sum by (cluster, keyspace, node) (rate(synod_linearizable_reads_total{by=\"leader\"}[5m])) / sum by (cluster, keyspace, node) (rate(synod_linearizable_reads_total[5m])) > 0.5"
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value | humanizePercentage }} of the linearizable reads at {{ $labels.node }} go to the leader, although {{ with $labels.keyspace }}keyspace {{ . }} of {{ end }}{{ $labels.cluster }} has local reads enabled."
          runbook_url: dashboards/runbooks/SynodReadsAskLeader.md
      - alert: SynodRestarts
        expr: "changes(process_start_time_seconds{job=\"synod\"}[30m]) >= 3"
        for: 0s
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.node }} has restarted {{ $value }} times in half an hour."
          runbook_url: dashboards/runbooks/SynodRestarts.md
      - alert: SynodPeerDown
        expr: "(synod_peer_up == 0) * on (cluster, region, node, peer) group_left (peer_name, peer_region) synod_peer_info or on (cluster, region, node, peer) synod_peer_up == 0"
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.node }} cannot send to {{ if $labels.peer_name }}{{ $labels.peer_name }}{{ else }}peer {{ $labels.peer }}{{ end }}."
          runbook_url: dashboards/runbooks/SynodPeerDown.md
      - alert: SynodLinkDown
        expr: "max by (cluster) (sum by (cluster, region, node) (synod_failed_links)) > 0"
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "Links between running nodes of {{ $labels.cluster }} are down: {{ $value }}."
          runbook_url: dashboards/runbooks/SynodLinkDown.md
      - alert: SynodRegionDown
        expr: "label_replace( max by (cluster, peer_region) ( synod_peer_up * on (cluster, region, node, peer) group_left (peer_region) synod_peer_info{way=\"between\"} ) == 0, \"region\", \"$1\", \"peer_region\", \"(.+)\") unless on (cluster) cluster:synod_quorum_available:max == 0 or on (cluster, region) sum by (cluster, region) (up{job=\"synod\"}) == 0"
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.region }} is unreachable: no other region of {{ $labels.cluster }} can connect to it, or Prometheus cannot scrape any of its nodes."
          runbook_url: dashboards/runbooks/SynodRegionDown.md
      - alert: SynodTargetDown
        expr: "up{job=\"synod\"} == 0"
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Prometheus cannot scrape {{ $labels.node }}."
          runbook_url: dashboards/runbooks/SynodTargetDown.md
      - alert: SynodMetricsAbsent
        expr: "absent(up{job=\"synod\"})"
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "Prometheus has no Synod target: no other alert can fire."
          runbook_url: dashboards/runbooks/SynodMetricsAbsent.md
      - alert: SynodPeerSlower
        expr: "synod_peer_rtt_seconds > 1.5 * avg_over_time((synod_peer_rtt_seconds > 0)[1d:5m]) and synod_peer_rtt_seconds - avg_over_time((synod_peer_rtt_seconds > 0)[1d:5m]) > 0.02"
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "The round trip from {{ $labels.node }} to peer {{ $labels.peer }} is {{ $value | humanizeDuration }}, far more than yesterday."
          runbook_url: dashboards/runbooks/SynodPeerSlower.md
      - alert: SynodPeerRefused
        expr: "increase(synod_peer_rejections_total[10m]) > 0"
        for: 0s
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.node }} has rejected peer connections: {{ $labels.reason }}."
          runbook_url: dashboards/runbooks/SynodPeerRefused.md
      - alert: SynodPeerFramesDropped
        expr: "sum by (cluster, region, node, peer) (rate(synod_peer_dropped_frames_total{reason=\"full\"}[5m])) > 1"
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.node }} drops {{ $value }} messages per second to peer {{ $labels.peer }}: the network or the peer is too slow."
          runbook_url: dashboards/runbooks/SynodPeerFramesDropped.md
      - alert: SynodApplyLag
        expr: "synod_log_last_index - synod_applied_index > 10000"
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.node }} is {{ $value }} slots behind{{ with $labels.keyspace }} in keyspace {{ . }}{{ end }}."
          runbook_url: dashboards/runbooks/SynodApplyLag.md
      - alert: SynodSyncSlow
        expr: "node:synod_journal_sync_seconds:p99_rate5m > 0.05"
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The p99 latency of fsync on the disk of {{ $labels.node }} is {{ $value | humanizeDuration }}. Every write waits for one."
          runbook_url: dashboards/runbooks/SynodSyncSlow.md
      - alert: SynodSyncVerySlow
        expr: "node:synod_journal_sync_seconds:p99_rate5m > 0.5"
        for: 10m
        labels:
          severity: critical
        annotations:
          summary: "The p99 latency of fsync on the disk of {{ $labels.node }} is {{ $value | humanizeDuration }}. Every write waits for one."
          runbook_url: dashboards/runbooks/SynodSyncVerySlow.md
      - alert: SynodDiskFillingUp
        expr: "predict_linear(synod_disk_free_bytes[4h], 86400) < synod_disk_reserve_bytes and synod_disk_free_bytes < 0.25 * synod_disk_total_bytes"
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: "The disk of {{ $labels.node }} will be full within a day at the current rate."
          runbook_url: dashboards/runbooks/SynodDiskFillingUp.md
      - alert: SynodDiskNearlyFull
        expr: "synod_disk_free_bytes < 2 * synod_disk_reserve_bytes"
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "The disk of {{ $labels.node }} has {{ $value | humanize1024 }}B left; the node will soon reject writes."
          runbook_url: dashboards/runbooks/SynodDiskNearlyFull.md
      - alert: SynodNoSpace
        expr: "synod_alarm{alarm=\"NOSPACE\"} == 1 or max by (cluster, keyspace) (synod_store_alarm{alarm=\"NOSPACE\"}) == 1"
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ if $labels.node }}{{ $labels.node }} rejects writes and does not vote: its disk is full.{{ else }}Clients cannot add data to {{ with $labels.keyspace }}keyspace {{ . }} of {{ end }}{{ $labels.cluster }}: a store has reached storage.quota_bytes, or an administrator raised the alarm.{{ end }}"
          runbook_url: dashboards/runbooks/SynodNoSpace.md
      - alert: SynodCorrupt
        expr: "max by (cluster, keyspace) (synod_store_alarm{alarm=\"CORRUPT\"}) == 1"
        for: 0s
        labels:
          severity: critical
        annotations:
          summary: "Clients cannot write to {{ with $labels.keyspace }}keyspace {{ . }} of {{ end }}{{ $labels.cluster }}: the alarm CORRUPT is raised."
          runbook_url: dashboards/runbooks/SynodCorrupt.md
      - alert: SynodQuotaNearlyUsed
        expr: "max by (cluster, keyspace) (synod_store_size_bytes{kind=\"total\"} / ignoring (kind) (synod_store_quota_bytes > 0)) > 0.8"
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ with $labels.keyspace }}keyspace {{ . }} of {{ end }}{{ $labels.cluster }} has used {{ $value | humanizePercentage }} of storage.quota_bytes; at 100 % clients cannot add data."
          runbook_url: dashboards/runbooks/SynodQuotaNearlyUsed.md
      - alert: SynodKeyspaceUnserved
        expr: "synod_keyspace_served == 0"
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.node }} does not serve {{ with $labels.keyspace }}keyspace {{ . }} of {{ end }}{{ $labels.cluster }}, of which it is a member."
          runbook_url: dashboards/runbooks/SynodKeyspaceUnserved.md
      - alert: SynodPlacementNotMet
        expr: "max by (cluster, keyspace) (synod_placement_met{keyspace!=\"\"} and on (cluster, region, node) synod_leader_known{keyspace=\"\"} == 1) == 0"
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "The move of {{ with $labels.keyspace }}keyspace {{ . }} of {{ end }}{{ $labels.cluster }} to its regions has not finished for an hour."
          runbook_url: dashboards/runbooks/SynodPlacementNotMet.md
      - alert: SynodPlacementCopiesRemain
        expr: "min by (cluster, keyspace) (synod_placement_unerased_copies{keyspace!=\"\"} and on (cluster, region, node) synod_leader_known{keyspace=\"\"} == 1) > 0"
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: "{{ with $labels.keyspace }}keyspace {{ . }} of {{ end }}{{ $labels.cluster }} still has a copy on {{ $value }} of the nodes outside its regions."
          runbook_url: dashboards/runbooks/SynodPlacementCopiesRemain.md
      - alert: SynodDiskRots
        expr: "increase(synod_scrub_faults_total[1h]) > 0 or synod_scrub_faults_total > 0 and ignoring (store, keyspace) time() - process_start_time_seconds{job=\"synod\"} < 3600"
        for: 0s
        labels:
          severity: critical
        annotations:
          summary: "The disk of {{ $labels.node }} has corrupt data ({{ $labels.store }}{{ with $labels.keyspace }} of keyspace {{ . }}{{ end }})."
          runbook_url: dashboards/runbooks/SynodDiskRots.md
      - alert: SynodReplicasDiverged
        expr: "max by (cluster, keyspace) ( synod_replica_mismatch > 0 or time() - (synod_replica_mismatch_timestamp_seconds > 0) < 3600 )"
        for: 0s
        labels:
          severity: critical
        annotations:
          summary: "Replicas{{ with $labels.keyspace }} of keyspace {{ . }}{{ end }} have different data, or had within the last hour."
          runbook_url: dashboards/runbooks/SynodReplicasDiverged.md
      - alert: SynodReplicasNotCompared
        expr: "time() - max by (cluster, keyspace) (synod_replica_agreement_timestamp_seconds{kind=\"rows\"}) > 86400"
        for: 24h
        labels:
          severity: warning
        annotations:
          summary: "The replicas{{ with $labels.keyspace }} of keyspace {{ . }}{{ end }} have not all been found equal for two days."
          runbook_url: dashboards/runbooks/SynodReplicasNotCompared.md
      - alert: SynodJournalGrows
        expr: "synod_journal_log_bytes > 1610612736"
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: "The journal of {{ $labels.node }}{{ with $labels.keyspace }} in keyspace {{ . }}{{ end }} holds {{ $value | humanize1024 }}B, more than its limit."
          runbook_url: dashboards/runbooks/SynodJournalGrows.md
      - alert: SynodStateFetchStuck
        expr: "synod_snapshot_fetched_ratio < 1"
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.node }} has been fetching a peer's snapshot{{ with $labels.keyspace }} in keyspace {{ . }}{{ end }} for an hour."
          runbook_url: dashboards/runbooks/SynodStateFetchStuck.md
      - alert: SynodRequestsWait
        expr: "synod_queue_length{queue=\"requests\"} > 12288"
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} requests wait at {{ $labels.node }}{{ with $labels.keyspace }} in keyspace {{ . }}{{ end }}; the queue is nearly full."
          runbook_url: dashboards/runbooks/SynodRequestsWait.md
      - alert: SynodCertificateExpiring
        expr: "synod_tls_certificate_expiry_level >= 1"
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "A certificate ({{ $labels.cert }}) of {{ $labels.node }} is due for renewal. `synod status` shows when it expires."
          runbook_url: dashboards/runbooks/SynodCertificateExpiring.md
      - alert: SynodCertificateExpiringSoon
        expr: "synod_tls_certificate_expiry_level{cert!=\"client\"} >= 2"
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "A certificate ({{ $labels.cert }}) of {{ $labels.node }} is about to expire, or has expired. Without it the node is cut off from peers, clients or administrators."
          runbook_url: dashboards/runbooks/SynodCertificateExpiringSoon.md
      - alert: SynodCertificateStale
        expr: "synod_tls_certificate_stale == 1"
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The certificate files of {{ $labels.node }} have changed and cannot be used. The node continues with the old ones, but would not start with the new ones."
          runbook_url: dashboards/runbooks/SynodCertificateStale.md
      - alert: SynodAuditLogFailing
        expr: "synod_audit_file_failing == 1 or increase(synod_audit_events_dropped_total[15m]) > 0"
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.node }} cannot write its audit log."
          runbook_url: dashboards/runbooks/SynodAuditLogFailing.md
      - alert: SynodBackupStale
        expr: "time() - (kube_cronjob_status_last_successful_time{cronjob=\"synod-backup\"} or kube_cronjob_created{cronjob=\"synod-backup\"}) > 26 * 3600"
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The newest verified backup of {{ $labels.cronjob }} in {{ $labels.namespace }} is {{ $value | humanizeDuration }} old."
          runbook_url: dashboards/runbooks/SynodBackupStale.md
      - alert: SynodMemoryHigh
        expr: "process_resident_memory_bytes{job=\"synod\"} > 1.5 * synod_memory_budget_bytes or process_resident_memory_bytes{job=\"synod\"} > 0.9 * synod_memory_limit_bytes"
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.node }} uses {{ $value | humanize1024 }}B of memory, which is far above its budget or close to its limit."
          runbook_url: dashboards/runbooks/SynodMemoryHigh.md
      - alert: SynodClientMemory
        expr: "synod_client_memory_used_bytes / synod_client_memory_limit_bytes > 0.75"
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.node }} has used {{ $value | humanizePercentage }} of its memory for connections and watches, and may reject new ones."
          runbook_url: dashboards/runbooks/SynodClientMemory.md
      - alert: SynodOpenFiles
        expr: "process_open_fds{job=\"synod\"} / process_max_fds{job=\"synod\"} > 0.8"
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.node }} has used {{ $value | humanizePercentage }} of its open file limit."
          runbook_url: dashboards/runbooks/SynodOpenFiles.md
      - alert: SynodVersionSkew
        expr: "count by (cluster) (count by (cluster, version) (synod_build_info)) > 1"
        for: 4h
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.cluster }} has run {{ $value }} versions for hours: an upgrade was not finished."
          runbook_url: dashboards/runbooks/SynodVersionSkew.md
      - alert: SynodContinuousBackupLagging
        expr: "max by (cluster, keyspace) (synod_backup_lag_seconds) > 300"
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The changes of the last {{ $value | humanizeDuration }} in {{ with $labels.keyspace }}keyspace {{ . }} of {{ end }}{{ $labels.cluster }} are not in the continuous backup."
          runbook_url: dashboards/runbooks/SynodContinuousBackupLagging.md
      - alert: SynodContinuousBackupFailing
        expr: "max by (cluster, keyspace) (synod_backup_failing) == 1"
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "A node cannot archive {{ with $labels.keyspace }}keyspace {{ . }} of {{ end }}{{ $labels.cluster }}; synod status shows the error."
          runbook_url: dashboards/runbooks/SynodContinuousBackupFailing.md
      - alert: SynodContinuousBackupExcluded
        expr: "max by (cluster, keyspace) (synod_backup_excluded) == 1"
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "The cluster has a continuous backup, but the placement of {{ with $labels.keyspace }}keyspace {{ . }} of {{ end }}{{ $labels.cluster }} excludes it from that."
          runbook_url: dashboards/runbooks/SynodContinuousBackupExcluded.md
      - alert: SynodContinuousBackupGap
        expr: "sum by (cluster, keyspace) (increase(synod_backup_gaps_total[1h])) > 0"
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "The continuous backup of {{ with $labels.keyspace }}keyspace {{ . }} of {{ end }}{{ $labels.cluster }} has a new gap: a period cannot be restored."
          runbook_url: dashboards/runbooks/SynodContinuousBackupGap.md
      - alert: SynodRestoreDrillStale
        expr: "time() - max by (cluster, keyspace) (synod_backup_drill_success_timestamp_seconds != 0) > 26 * 3600"
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The last successful restore drill of {{ with $labels.keyspace }}keyspace {{ . }} of {{ end }}{{ $labels.cluster }} was {{ $value | humanizeDuration }} ago."
          runbook_url: dashboards/runbooks/SynodRestoreDrillStale.md
      - alert: SynodRestoreDrillMissing
        expr: "max by (cluster, keyspace) (last_over_time(synod_backup_drill_success_timestamp_seconds[1h])) == 0"
        for: 26h
        labels:
          severity: warning
        annotations:
          summary: "No restore drill of {{ with $labels.keyspace }}keyspace {{ . }} of {{ end }}{{ $labels.cluster }} has succeeded, so nothing shows that its archive can be restored."
          runbook_url: dashboards/runbooks/SynodRestoreDrillMissing.md
