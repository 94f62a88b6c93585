# An example: critical alerts wake people, warnings become tickets. Replace the two addresses.
route:
  receiver: tickets
  group_by: [cluster, alertname]
  group_wait: 30s
  group_interval: 5m
  repeat_interval: 12h
  routes:
    - matchers: ['severity="critical"']
      receiver: pager
      repeat_interval: 1h
# A serious alert mutes the alerts that follow from it. An alert about a region mutes only alerts of that region: it may come from a
# Prometheus that scrapes no other. The same holds for keyspaces; alerts about `default` have no such label.
inhibit_rules:
  - source_matchers: ['alertname=~"SynodWritesStopped|SynodNoLeader"']
    target_matchers: ['alertname=~"SynodConsensusSlow|SynodQuorumSlow|SynodVoterLate|SynodCanaryFails|SynodRequestsWait"']
    equal: [cluster, region, keyspace]
  - source_matchers: ['alertname="SynodNoLeader"']
    target_matchers: ['alertname="SynodWritesStopped"']
    equal: [cluster, region, keyspace]
  - source_matchers: ['alertname="SynodElectionsStopped"']
    target_matchers: ['alertname=~"SynodSlackExhausted|SynodRegionSlackExhausted"']
    equal: [cluster, keyspace]
  - source_matchers: ['alertname="SynodSlackExhausted"']
    target_matchers: ['alertname="SynodRegionSlackExhausted"']
    equal: [cluster, keyspace, phase]
  - source_matchers: ['alertname="SynodNoSpace"']
    target_matchers: ['alertname=~"SynodDiskNearlyFull|SynodDiskFillingUp"']
    equal: [cluster, node]
  - source_matchers: ['alertname="SynodNoSpace"', 'node=""']
    target_matchers: ['alertname="SynodQuotaNearlyUsed"']
    equal: [cluster, keyspace]
  - source_matchers: ['alertname="SynodDiskNearlyFull"']
    target_matchers: ['alertname="SynodDiskFillingUp"']
    equal: [cluster, node]
  - source_matchers: ['alertname="SynodRegionDown"']
    target_matchers: ['alertname="SynodTargetDown"']
    equal: [cluster, region]
  - source_matchers: ['alertname="SynodRegionDown"']
    target_matchers: ['alertname="SynodPeerDown"']
    equal: [cluster, peer_region]
  - source_matchers: ['alertname="SynodRejectionsMany"']
    target_matchers: ['alertname="SynodRejections"']
    equal: [cluster, keyspace]
  - source_matchers: ['alertname="SynodSyncVerySlow"']
    target_matchers: ['alertname="SynodSyncSlow"']
    equal: [cluster, node]
  - source_matchers: ['alertname="SynodCertificateExpiringSoon"']
    target_matchers: ['alertname="SynodCertificateExpiring"']
    equal: [cluster, node, cert]
  - source_matchers: ['alertname="SynodContinuousBackupFailing"']
    target_matchers: ['alertname="SynodContinuousBackupLagging"']
    equal: [cluster, keyspace]
receivers:
  - name: pager
    webhook_configs:
      - url: http://pager.example.com/hook
  - name: tickets
    webhook_configs:
      - url: http://tickets.example.com/hook
