# Made by generate.py from source/; change it there.
rule_files:
  - ../recording.yaml
  - ../alerts.yaml
evaluation_interval: 60m
tests:
  - name: SynodReplicasNotCompared fires
    interval: 1m
    input_series:
      - series: "synod_replica_agreement_timestamp_seconds{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",kind=\"rows\"}"
        values: "-90000x1600"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodReplicasNotCompared",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 1500m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodReplicasNotCompared silent
    interval: 1m
    input_series:
      - series: "synod_replica_agreement_timestamp_seconds{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",kind=\"rows\"}"
        values: "-80000x200 12000x1400"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodReplicasNotCompared",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 1500m
        exp_samples:
          - value: 0
            labels: '{}'
  - name: SynodReplicasNotCompared fires beside a keyspace that is well
    interval: 1m
    input_series:
      - series: "synod_replica_agreement_timestamp_seconds{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",kind=\"rows\"}"
        values: "-90000x1600"
      - series: "synod_replica_agreement_timestamp_seconds{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",kind=\"rows\",keyspace=\"orders\"}"
        values: "-80000x200 12000x1400"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodReplicasNotCompared",alertstate="firing",keyspace=""}) > bool 0 unless on () ALERTS{alertname="SynodReplicasNotCompared",alertstate="firing",keyspace="orders"} or vector(0)'
        eval_time: 1500m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodReplicasNotCompared fires for a keyspace alone
    interval: 1m
    input_series:
      - series: "synod_replica_agreement_timestamp_seconds{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",kind=\"rows\"}"
        values: "-80000x200 12000x1400"
      - series: "synod_replica_agreement_timestamp_seconds{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",kind=\"rows\",keyspace=\"orders\"}"
        values: "-90000x1600"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodReplicasNotCompared",alertstate="firing",keyspace="orders"}) > bool 0 unless on () ALERTS{alertname="SynodReplicasNotCompared",alertstate="firing",keyspace=""} or vector(0)'
        eval_time: 1500m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodRestoreDrillMissing fires
    interval: 1m
    input_series:
      - series: "synod_backup_drill_success_timestamp_seconds{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "0x770 stale _x20 0x900"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodRestoreDrillMissing",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 1620m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodRestoreDrillMissing silent
    interval: 1m
    input_series:
      - series: "synod_backup_drill_success_timestamp_seconds{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "0x1700"
      - series: "synod_backup_drill_success_timestamp_seconds{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\"}"
        values: "0x1440 86400x260"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodRestoreDrillMissing",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 1620m
        exp_samples:
          - value: 0
            labels: '{}'
  - name: SynodRestoreDrillMissing fires beside a keyspace that is well
    interval: 1m
    input_series:
      - series: "synod_backup_drill_success_timestamp_seconds{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "0x770 stale _x20 0x900"
      - series: "synod_backup_drill_success_timestamp_seconds{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",keyspace=\"orders\"}"
        values: "0x1700"
      - series: "synod_backup_drill_success_timestamp_seconds{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\",keyspace=\"orders\"}"
        values: "0x1440 86400x260"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodRestoreDrillMissing",alertstate="firing",keyspace=""}) > bool 0 unless on () ALERTS{alertname="SynodRestoreDrillMissing",alertstate="firing",keyspace="orders"} or vector(0)'
        eval_time: 1620m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodRestoreDrillMissing fires for a keyspace alone
    interval: 1m
    input_series:
      - series: "synod_backup_drill_success_timestamp_seconds{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "0x1700"
      - series: "synod_backup_drill_success_timestamp_seconds{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\"}"
        values: "0x1440 86400x260"
      - series: "synod_backup_drill_success_timestamp_seconds{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",keyspace=\"orders\"}"
        values: "0x770 stale _x20 0x900"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodRestoreDrillMissing",alertstate="firing",keyspace="orders"}) > bool 0 unless on () ALERTS{alertname="SynodRestoreDrillMissing",alertstate="firing",keyspace=""} or vector(0)'
        eval_time: 1620m
        exp_samples:
          - value: 1
            labels: '{}'
