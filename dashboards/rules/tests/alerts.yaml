# Made by generate.py from source/; change it there.
rule_files:
  - ../recording.yaml
  - ../alerts.yaml
evaluation_interval: 1m
tests:
  - name: SynodWritesStopped fires
    interval: 1m
    input_series:
      - series: "synod_quorum_available{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",phase=\"2\"}"
        values: "0x30"
      - series: "synod_quorum_available{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\",phase=\"2\"}"
        values: "0x30"
      - series: "synod_quorum_available{job=\"synod\",cluster=\"c\",region=\"eu\",node=\"n3\",phase=\"2\"}"
        values: "1x30"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodWritesStopped",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 16m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodWritesStopped silent
    interval: 1m
    input_series:
      - series: "synod_quorum_available{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",phase=\"2\"}"
        values: "0x30"
      - series: "synod_quorum_available{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\",phase=\"2\"}"
        values: "1x30"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodWritesStopped",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 16m
        exp_samples:
          - value: 0
            labels: '{}'
  - name: SynodWritesStopped fires beside a keyspace that is well
    interval: 1m
    input_series:
      - series: "synod_quorum_available{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",phase=\"2\"}"
        values: "0x30"
      - series: "synod_quorum_available{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\",phase=\"2\"}"
        values: "0x30"
      - series: "synod_quorum_available{job=\"synod\",cluster=\"c\",region=\"eu\",node=\"n3\",phase=\"2\"}"
        values: "1x30"
      - series: "synod_quorum_available{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",phase=\"2\",keyspace=\"orders\"}"
        values: "0x30"
      - series: "synod_quorum_available{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\",phase=\"2\",keyspace=\"orders\"}"
        values: "1x30"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodWritesStopped",alertstate="firing",keyspace=""}) > bool 0 unless on () ALERTS{alertname="SynodWritesStopped",alertstate="firing",keyspace="orders"} or vector(0)'
        eval_time: 16m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodWritesStopped fires for a keyspace alone
    interval: 1m
    input_series:
      - series: "synod_quorum_available{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",phase=\"2\"}"
        values: "0x30"
      - series: "synod_quorum_available{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\",phase=\"2\"}"
        values: "1x30"
      - series: "synod_quorum_available{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",phase=\"2\",keyspace=\"orders\"}"
        values: "0x30"
      - series: "synod_quorum_available{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\",phase=\"2\",keyspace=\"orders\"}"
        values: "0x30"
      - series: "synod_quorum_available{job=\"synod\",cluster=\"c\",region=\"eu\",node=\"n3\",phase=\"2\",keyspace=\"orders\"}"
        values: "1x30"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodWritesStopped",alertstate="firing",keyspace="orders"}) > bool 0 unless on () ALERTS{alertname="SynodWritesStopped",alertstate="firing",keyspace=""} or vector(0)'
        eval_time: 16m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodNoLeader fires
    interval: 1m
    input_series:
      - series: "synod_leader_known{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "0x30"
      - series: "synod_leader_known{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\"}"
        values: "0x30"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodNoLeader",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 16m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodNoLeader silent
    interval: 1m
    input_series:
      - series: "synod_leader_known{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "0x30"
      - series: "synod_leader_known{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\"}"
        values: "1x30"
      - series: "synod_leader{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "0x30"
      - series: "synod_leader{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\"}"
        values: "0x30"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodNoLeader",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 16m
        exp_samples:
          - value: 0
            labels: '{}'
  - name: SynodNoLeader fires beside a keyspace that is well
    interval: 1m
    input_series:
      - series: "synod_leader_known{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "0x30"
      - series: "synod_leader_known{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\"}"
        values: "0x30"
      - series: "synod_leader_known{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",keyspace=\"orders\"}"
        values: "0x30"
      - series: "synod_leader_known{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\",keyspace=\"orders\"}"
        values: "1x30"
      - series: "synod_leader{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",keyspace=\"orders\"}"
        values: "0x30"
      - series: "synod_leader{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\",keyspace=\"orders\"}"
        values: "0x30"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodNoLeader",alertstate="firing",keyspace=""}) > bool 0 unless on () ALERTS{alertname="SynodNoLeader",alertstate="firing",keyspace="orders"} or vector(0)'
        eval_time: 16m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodNoLeader fires for a keyspace alone
    interval: 1m
    input_series:
      - series: "synod_leader_known{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "0x30"
      - series: "synod_leader_known{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\"}"
        values: "1x30"
      - series: "synod_leader{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "0x30"
      - series: "synod_leader{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\"}"
        values: "0x30"
      - series: "synod_leader_known{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",keyspace=\"orders\"}"
        values: "0x30"
      - series: "synod_leader_known{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\",keyspace=\"orders\"}"
        values: "0x30"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodNoLeader",alertstate="firing",keyspace="orders"}) > bool 0 unless on () ALERTS{alertname="SynodNoLeader",alertstate="firing",keyspace=""} or vector(0)'
        eval_time: 16m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodKeyspaceStopped fires
    interval: 1m
    input_series:
      - series: "synod_keyspace_state{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",state=\"stopped\",reason=\"no_quorum\"}"
        values: "1x30"
      - series: "synod_keyspace_state{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\",state=\"unknown\",reason=\"no_report\"}"
        values: "1x30"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodKeyspaceStopped",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 16m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodKeyspaceStopped silent
    interval: 1m
    input_series:
      - series: "synod_keyspace_state{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",state=\"stopped\",reason=\"no_quorum\"}"
        values: "1x30"
      - series: "synod_keyspace_state{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\",state=\"working\",reason=\"none\"}"
        values: "1x30"
      - series: "synod_keyspace_state{job=\"synod\",cluster=\"c\",region=\"eu\",node=\"n3\",state=\"stopped\",reason=\"restoring\"}"
        values: "1x30"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodKeyspaceStopped",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 16m
        exp_samples:
          - value: 0
            labels: '{}'
  - name: SynodKeyspaceStopped fires beside a keyspace that is well
    interval: 1m
    input_series:
      - series: "synod_keyspace_state{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",state=\"stopped\",reason=\"no_quorum\"}"
        values: "1x30"
      - series: "synod_keyspace_state{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\",state=\"unknown\",reason=\"no_report\"}"
        values: "1x30"
      - series: "synod_keyspace_state{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",state=\"stopped\",reason=\"no_quorum\",keyspace=\"orders\"}"
        values: "1x30"
      - series: "synod_keyspace_state{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\",state=\"working\",reason=\"none\",keyspace=\"orders\"}"
        values: "1x30"
      - series: "synod_keyspace_state{job=\"synod\",cluster=\"c\",region=\"eu\",node=\"n3\",state=\"stopped\",reason=\"restoring\",keyspace=\"orders\"}"
        values: "1x30"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodKeyspaceStopped",alertstate="firing",keyspace=""}) > bool 0 unless on () ALERTS{alertname="SynodKeyspaceStopped",alertstate="firing",keyspace="orders"} or vector(0)'
        eval_time: 16m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodKeyspaceStopped fires for a keyspace alone
    interval: 1m
    input_series:
      - series: "synod_keyspace_state{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",state=\"stopped\",reason=\"no_quorum\"}"
        values: "1x30"
      - series: "synod_keyspace_state{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\",state=\"working\",reason=\"none\"}"
        values: "1x30"
      - series: "synod_keyspace_state{job=\"synod\",cluster=\"c\",region=\"eu\",node=\"n3\",state=\"stopped\",reason=\"restoring\"}"
        values: "1x30"
      - series: "synod_keyspace_state{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",state=\"stopped\",reason=\"no_quorum\",keyspace=\"orders\"}"
        values: "1x30"
      - series: "synod_keyspace_state{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\",state=\"unknown\",reason=\"no_report\",keyspace=\"orders\"}"
        values: "1x30"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodKeyspaceStopped",alertstate="firing",keyspace="orders"}) > bool 0 unless on () ALERTS{alertname="SynodKeyspaceStopped",alertstate="firing",keyspace=""} or vector(0)'
        eval_time: 16m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodKeyspaceUnknown fires
    interval: 1m
    input_series:
      - series: "synod_keyspace_state{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",state=\"unknown\",reason=\"no_report\"}"
        values: "1x60"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodKeyspaceUnknown",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 31m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodKeyspaceUnknown silent
    interval: 1m
    input_series:
      - series: "synod_keyspace_state{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",state=\"unknown\",reason=\"no_report\"}"
        values: "1x60"
      - series: "synod_quorum_available{job=\"synod\",cluster=\"c\",region=\"eu\",node=\"n3\",phase=\"2\"}"
        values: "1x60"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodKeyspaceUnknown",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 31m
        exp_samples:
          - value: 0
            labels: '{}'
  - name: SynodKeyspaceUnknown fires beside a keyspace that is well
    interval: 1m
    input_series:
      - series: "synod_keyspace_state{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",state=\"unknown\",reason=\"no_report\"}"
        values: "1x60"
      - series: "synod_keyspace_state{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",state=\"unknown\",reason=\"no_report\",keyspace=\"orders\"}"
        values: "1x60"
      - series: "synod_quorum_available{job=\"synod\",cluster=\"c\",region=\"eu\",node=\"n3\",phase=\"2\",keyspace=\"orders\"}"
        values: "1x60"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodKeyspaceUnknown",alertstate="firing",keyspace=""}) > bool 0 unless on () ALERTS{alertname="SynodKeyspaceUnknown",alertstate="firing",keyspace="orders"} or vector(0)'
        eval_time: 31m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodKeyspaceUnknown fires for a keyspace alone
    interval: 1m
    input_series:
      - series: "synod_keyspace_state{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",state=\"unknown\",reason=\"no_report\"}"
        values: "1x60"
      - series: "synod_quorum_available{job=\"synod\",cluster=\"c\",region=\"eu\",node=\"n3\",phase=\"2\"}"
        values: "1x60"
      - series: "synod_keyspace_state{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",state=\"unknown\",reason=\"no_report\",keyspace=\"orders\"}"
        values: "1x60"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodKeyspaceUnknown",alertstate="firing",keyspace="orders"}) > bool 0 unless on () ALERTS{alertname="SynodKeyspaceUnknown",alertstate="firing",keyspace=""} or vector(0)'
        eval_time: 31m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodElectionsStopped fires
    interval: 1m
    input_series:
      - series: "synod_quorum_reachable{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",phase=\"1\"}"
        values: "0x30"
      - series: "synod_quorum_reachable{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\",phase=\"1\"}"
        values: "0x30"
      - series: "synod_quorum_reachable{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",phase=\"2\"}"
        values: "1x30"
      - series: "synod_leader_known{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "1x30"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodElectionsStopped",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 17m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodElectionsStopped silent
    interval: 1m
    input_series:
      - series: "synod_quorum_reachable{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",phase=\"1\"}"
        values: "0x30"
      - series: "synod_quorum_reachable{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\",phase=\"1\"}"
        values: "1x30"
      - series: "synod_quorum_reachable{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",phase=\"2\"}"
        values: "0x30"
      - series: "synod_leader_known{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "1x30"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodElectionsStopped",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 17m
        exp_samples:
          - value: 0
            labels: '{}'
  - name: SynodElectionsStopped fires beside a keyspace that is well
    interval: 1m
    input_series:
      - series: "synod_quorum_reachable{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",phase=\"1\"}"
        values: "0x30"
      - series: "synod_quorum_reachable{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\",phase=\"1\"}"
        values: "0x30"
      - series: "synod_quorum_reachable{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",phase=\"2\"}"
        values: "1x30"
      - series: "synod_leader_known{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "1x30"
      - series: "synod_quorum_reachable{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",phase=\"1\",keyspace=\"orders\"}"
        values: "0x30"
      - series: "synod_quorum_reachable{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\",phase=\"1\",keyspace=\"orders\"}"
        values: "1x30"
      - series: "synod_quorum_reachable{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",phase=\"2\",keyspace=\"orders\"}"
        values: "0x30"
      - series: "synod_leader_known{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",keyspace=\"orders\"}"
        values: "1x30"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodElectionsStopped",alertstate="firing",keyspace=""}) > bool 0 unless on () ALERTS{alertname="SynodElectionsStopped",alertstate="firing",keyspace="orders"} or vector(0)'
        eval_time: 17m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodElectionsStopped fires for a keyspace alone
    interval: 1m
    input_series:
      - series: "synod_quorum_reachable{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",phase=\"1\"}"
        values: "0x30"
      - series: "synod_quorum_reachable{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\",phase=\"1\"}"
        values: "1x30"
      - series: "synod_quorum_reachable{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",phase=\"2\"}"
        values: "0x30"
      - series: "synod_leader_known{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "1x30"
      - series: "synod_quorum_reachable{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",phase=\"1\",keyspace=\"orders\"}"
        values: "0x30"
      - series: "synod_quorum_reachable{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\",phase=\"1\",keyspace=\"orders\"}"
        values: "0x30"
      - series: "synod_quorum_reachable{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",phase=\"2\",keyspace=\"orders\"}"
        values: "1x30"
      - series: "synod_leader_known{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",keyspace=\"orders\"}"
        values: "1x30"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodElectionsStopped",alertstate="firing",keyspace="orders"}) > bool 0 unless on () ALERTS{alertname="SynodElectionsStopped",alertstate="firing",keyspace=""} or vector(0)'
        eval_time: 17m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodSlackExhausted fires
    interval: 1m
    input_series:
      - series: "synod_quorum_slack{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",phase=\"2\",scope=\"node\"}"
        values: "0x30"
      - series: "synod_quorum_slack{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\",phase=\"2\",scope=\"node\"}"
        values: "-1x30"
      - series: "synod_quorum_slack_of_all{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",phase=\"2\",scope=\"node\"}"
        values: "2x30"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodSlackExhausted",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 21m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodSlackExhausted silent
    interval: 1m
    input_series:
      - series: "synod_quorum_slack{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",phase=\"2\",scope=\"node\"}"
        values: "1x30"
      - series: "synod_quorum_slack{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\",phase=\"2\",scope=\"node\"}"
        values: "-1x30"
      - series: "synod_quorum_slack_of_all{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",phase=\"2\",scope=\"node\"}"
        values: "2x30"
      - series: "synod_quorum_slack{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",phase=\"1\",scope=\"node\"}"
        values: "0x30"
      - series: "synod_quorum_slack_of_all{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",phase=\"1\",scope=\"node\"}"
        values: "0x30"
      - series: "synod_quorum_slack{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",phase=\"2\",scope=\"region\"}"
        values: "0x30"
      - series: "synod_quorum_slack_of_all{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",phase=\"2\",scope=\"region\"}"
        values: "1x30"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodSlackExhausted",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 21m
        exp_samples:
          - value: 0
            labels: '{}'
  - name: SynodSlackExhausted fires beside a keyspace that is well
    interval: 1m
    input_series:
      - series: "synod_quorum_slack{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",phase=\"2\",scope=\"node\"}"
        values: "0x30"
      - series: "synod_quorum_slack{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\",phase=\"2\",scope=\"node\"}"
        values: "-1x30"
      - series: "synod_quorum_slack_of_all{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",phase=\"2\",scope=\"node\"}"
        values: "2x30"
      - series: "synod_quorum_slack{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",phase=\"2\",scope=\"node\",keyspace=\"orders\"}"
        values: "1x30"
      - series: "synod_quorum_slack{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\",phase=\"2\",scope=\"node\",keyspace=\"orders\"}"
        values: "-1x30"
      - series: "synod_quorum_slack_of_all{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",phase=\"2\",scope=\"node\",keyspace=\"orders\"}"
        values: "2x30"
      - series: "synod_quorum_slack{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",phase=\"1\",scope=\"node\",keyspace=\"orders\"}"
        values: "0x30"
      - series: "synod_quorum_slack_of_all{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",phase=\"1\",scope=\"node\",keyspace=\"orders\"}"
        values: "0x30"
      - series: "synod_quorum_slack{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",phase=\"2\",scope=\"region\",keyspace=\"orders\"}"
        values: "0x30"
      - series: "synod_quorum_slack_of_all{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",phase=\"2\",scope=\"region\",keyspace=\"orders\"}"
        values: "1x30"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodSlackExhausted",alertstate="firing",keyspace=""}) > bool 0 unless on () ALERTS{alertname="SynodSlackExhausted",alertstate="firing",keyspace="orders"} or vector(0)'
        eval_time: 21m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodSlackExhausted fires for a keyspace alone
    interval: 1m
    input_series:
      - series: "synod_quorum_slack{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",phase=\"2\",scope=\"node\"}"
        values: "1x30"
      - series: "synod_quorum_slack{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\",phase=\"2\",scope=\"node\"}"
        values: "-1x30"
      - series: "synod_quorum_slack_of_all{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",phase=\"2\",scope=\"node\"}"
        values: "2x30"
      - series: "synod_quorum_slack{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",phase=\"1\",scope=\"node\"}"
        values: "0x30"
      - series: "synod_quorum_slack_of_all{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",phase=\"1\",scope=\"node\"}"
        values: "0x30"
      - series: "synod_quorum_slack{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",phase=\"2\",scope=\"region\"}"
        values: "0x30"
      - series: "synod_quorum_slack_of_all{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",phase=\"2\",scope=\"region\"}"
        values: "1x30"
      - series: "synod_quorum_slack{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",phase=\"2\",scope=\"node\",keyspace=\"orders\"}"
        values: "0x30"
      - series: "synod_quorum_slack{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\",phase=\"2\",scope=\"node\",keyspace=\"orders\"}"
        values: "-1x30"
      - series: "synod_quorum_slack_of_all{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",phase=\"2\",scope=\"node\",keyspace=\"orders\"}"
        values: "2x30"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodSlackExhausted",alertstate="firing",keyspace="orders"}) > bool 0 unless on () ALERTS{alertname="SynodSlackExhausted",alertstate="firing",keyspace=""} or vector(0)'
        eval_time: 21m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodRegionSlackExhausted fires
    interval: 1m
    input_series:
      - series: "synod_quorum_slack{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",phase=\"1\",scope=\"region\"}"
        values: "0x30"
      - series: "synod_quorum_slack_of_all{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",phase=\"1\",scope=\"region\"}"
        values: "1x30"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodRegionSlackExhausted",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 26m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodRegionSlackExhausted silent
    interval: 1m
    input_series:
      - series: "synod_quorum_slack{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",phase=\"1\",scope=\"region\"}"
        values: "0x30"
      - series: "synod_quorum_slack_of_all{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",phase=\"1\",scope=\"region\"}"
        values: "0x30"
      - series: "synod_quorum_slack{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",phase=\"2\",scope=\"region\"}"
        values: "1x30"
      - series: "synod_quorum_slack_of_all{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",phase=\"2\",scope=\"region\"}"
        values: "1x30"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodRegionSlackExhausted",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 26m
        exp_samples:
          - value: 0
            labels: '{}'
  - name: SynodRegionSlackExhausted fires beside a keyspace that is well
    interval: 1m
    input_series:
      - series: "synod_quorum_slack{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",phase=\"1\",scope=\"region\"}"
        values: "0x30"
      - series: "synod_quorum_slack_of_all{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",phase=\"1\",scope=\"region\"}"
        values: "1x30"
      - series: "synod_quorum_slack{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",phase=\"1\",scope=\"region\",keyspace=\"orders\"}"
        values: "0x30"
      - series: "synod_quorum_slack_of_all{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",phase=\"1\",scope=\"region\",keyspace=\"orders\"}"
        values: "0x30"
      - series: "synod_quorum_slack{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",phase=\"2\",scope=\"region\",keyspace=\"orders\"}"
        values: "1x30"
      - series: "synod_quorum_slack_of_all{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",phase=\"2\",scope=\"region\",keyspace=\"orders\"}"
        values: "1x30"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodRegionSlackExhausted",alertstate="firing",keyspace=""}) > bool 0 unless on () ALERTS{alertname="SynodRegionSlackExhausted",alertstate="firing",keyspace="orders"} or vector(0)'
        eval_time: 26m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodRegionSlackExhausted fires for a keyspace alone
    interval: 1m
    input_series:
      - series: "synod_quorum_slack{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",phase=\"1\",scope=\"region\"}"
        values: "0x30"
      - series: "synod_quorum_slack_of_all{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",phase=\"1\",scope=\"region\"}"
        values: "0x30"
      - series: "synod_quorum_slack{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",phase=\"2\",scope=\"region\"}"
        values: "1x30"
      - series: "synod_quorum_slack_of_all{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",phase=\"2\",scope=\"region\"}"
        values: "1x30"
      - series: "synod_quorum_slack{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",phase=\"1\",scope=\"region\",keyspace=\"orders\"}"
        values: "0x30"
      - series: "synod_quorum_slack_of_all{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",phase=\"1\",scope=\"region\",keyspace=\"orders\"}"
        values: "1x30"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodRegionSlackExhausted",alertstate="firing",keyspace="orders"}) > bool 0 unless on () ALERTS{alertname="SynodRegionSlackExhausted",alertstate="firing",keyspace=""} or vector(0)'
        eval_time: 26m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodTwoLeaders fires
    interval: 1m
    input_series:
      - series: "synod_leader_info{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",leader=\"n1\",leader_region=\"us\"}"
        values: "1x30"
      - series: "synod_leader_info{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\",leader=\"n3\",leader_region=\"eu\"}"
        values: "1x30"
      - series: "synod_leader{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "1x30"
      - series: "synod_leader{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\"}"
        values: "0x30"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodTwoLeaders",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 18m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodTwoLeaders silent
    interval: 1m
    input_series:
      - series: "synod_leader_info{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",leader=\"n1\",leader_region=\"us\"}"
        values: "1 1 _x28"
      - series: "synod_leader_info{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",leader=\"n2\",leader_region=\"us\"}"
        values: "_ _ 1x28"
      - series: "synod_leader_info{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\",leader=\"n2\",leader_region=\"us\"}"
        values: "1x30"
      - series: "synod_leader{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "1 1 0x28"
      - series: "synod_leader{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\"}"
        values: "1x30"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodTwoLeaders",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 18m
        exp_samples:
          - value: 0
            labels: '{}'
  - name: SynodTwoLeaders fires beside a keyspace that is well
    interval: 1m
    input_series:
      - series: "synod_leader_info{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",leader=\"n1\",leader_region=\"us\"}"
        values: "1x30"
      - series: "synod_leader_info{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\",leader=\"n3\",leader_region=\"eu\"}"
        values: "1x30"
      - series: "synod_leader{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "1x30"
      - series: "synod_leader{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\"}"
        values: "0x30"
      - series: "synod_leader_info{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",leader=\"n1\",leader_region=\"us\",keyspace=\"orders\"}"
        values: "1 1 _x28"
      - series: "synod_leader_info{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",leader=\"n2\",leader_region=\"us\",keyspace=\"orders\"}"
        values: "_ _ 1x28"
      - series: "synod_leader_info{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\",leader=\"n2\",leader_region=\"us\",keyspace=\"orders\"}"
        values: "1x30"
      - series: "synod_leader{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",keyspace=\"orders\"}"
        values: "1 1 0x28"
      - series: "synod_leader{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\",keyspace=\"orders\"}"
        values: "1x30"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodTwoLeaders",alertstate="firing",keyspace=""}) > bool 0 unless on () ALERTS{alertname="SynodTwoLeaders",alertstate="firing",keyspace="orders"} or vector(0)'
        eval_time: 18m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodTwoLeaders fires for a keyspace alone
    interval: 1m
    input_series:
      - series: "synod_leader_info{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",leader=\"n1\",leader_region=\"us\"}"
        values: "1 1 _x28"
      - series: "synod_leader_info{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",leader=\"n2\",leader_region=\"us\"}"
        values: "_ _ 1x28"
      - series: "synod_leader_info{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\",leader=\"n2\",leader_region=\"us\"}"
        values: "1x30"
      - series: "synod_leader{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "1 1 0x28"
      - series: "synod_leader{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\"}"
        values: "1x30"
      - series: "synod_leader_info{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",leader=\"n1\",leader_region=\"us\",keyspace=\"orders\"}"
        values: "1x30"
      - series: "synod_leader_info{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\",leader=\"n3\",leader_region=\"eu\",keyspace=\"orders\"}"
        values: "1x30"
      - series: "synod_leader{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",keyspace=\"orders\"}"
        values: "1x30"
      - series: "synod_leader{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\",keyspace=\"orders\"}"
        values: "0x30"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodTwoLeaders",alertstate="firing",keyspace="orders"}) > bool 0 unless on () ALERTS{alertname="SynodTwoLeaders",alertstate="firing",keyspace=""} or vector(0)'
        eval_time: 18m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodAvailabilityBurnFast fires
    interval: 1m
    input_series:
      - series: "synod_client_requests_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",op=\"put\",code=\"ok\"}"
        values: "0+1000x120"
      - series: "synod_client_requests_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",op=\"put\",code=\"timeout\"}"
        values: "0+10x120"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodAvailabilityBurnFast",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 18m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodAvailabilityBurnFast silent
    interval: 1m
    input_series:
      - series: "synod_client_requests_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",op=\"put\",code=\"ok\"}"
        values: "0+10000x120"
      - series: "synod_client_requests_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",op=\"put\",code=\"timeout\"}"
        values: "0+1x120"
      - series: "synod_client_requests_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",op=\"put\",code=\"invalid\"}"
        values: "0+5000x120"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodAvailabilityBurnFast",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 18m
        exp_samples:
          - value: 0
            labels: '{}'
  - name: SynodAvailabilityBurnFast fires beside a keyspace that is well
    interval: 1m
    input_series:
      - series: "synod_client_requests_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",op=\"put\",code=\"ok\"}"
        values: "0+1000x120"
      - series: "synod_client_requests_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",op=\"put\",code=\"timeout\"}"
        values: "0+10x120"
      - series: "synod_client_requests_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",op=\"put\",code=\"ok\",keyspace=\"orders\"}"
        values: "0+10000x120"
      - series: "synod_client_requests_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",op=\"put\",code=\"timeout\",keyspace=\"orders\"}"
        values: "0+1x120"
      - series: "synod_client_requests_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",op=\"put\",code=\"invalid\",keyspace=\"orders\"}"
        values: "0+5000x120"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodAvailabilityBurnFast",alertstate="firing",keyspace=""}) > bool 0 unless on () ALERTS{alertname="SynodAvailabilityBurnFast",alertstate="firing",keyspace="orders"} or vector(0)'
        eval_time: 18m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodAvailabilityBurnFast fires for a keyspace alone
    interval: 1m
    input_series:
      - series: "synod_client_requests_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",op=\"put\",code=\"ok\"}"
        values: "0+10000x120"
      - series: "synod_client_requests_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",op=\"put\",code=\"timeout\"}"
        values: "0+1x120"
      - series: "synod_client_requests_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",op=\"put\",code=\"invalid\"}"
        values: "0+5000x120"
      - series: "synod_client_requests_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",op=\"put\",code=\"ok\",keyspace=\"orders\"}"
        values: "0+1000x120"
      - series: "synod_client_requests_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",op=\"put\",code=\"timeout\",keyspace=\"orders\"}"
        values: "0+10x120"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodAvailabilityBurnFast",alertstate="firing",keyspace="orders"}) > bool 0 unless on () ALERTS{alertname="SynodAvailabilityBurnFast",alertstate="firing",keyspace=""} or vector(0)'
        eval_time: 18m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodAvailabilityBurnSlow fires
    interval: 1m
    input_series:
      - series: "synod_client_requests_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",op=\"put\",code=\"ok\"}"
        values: "0+10000x120"
      - series: "synod_client_requests_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",op=\"put\",code=\"overloaded\"}"
        values: "0+20x120"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodAvailabilityBurnSlow",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 31m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodAvailabilityBurnSlow silent
    interval: 1m
    input_series:
      - series: "synod_client_requests_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",op=\"put\",code=\"ok\"}"
        values: "0+10000x120"
      - series: "synod_client_requests_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",op=\"put\",code=\"overloaded\"}"
        values: "0+2x120"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodAvailabilityBurnSlow",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 31m
        exp_samples:
          - value: 0
            labels: '{}'
  - name: SynodAvailabilityBurnSlow fires beside a keyspace that is well
    interval: 1m
    input_series:
      - series: "synod_client_requests_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",op=\"put\",code=\"ok\"}"
        values: "0+10000x120"
      - series: "synod_client_requests_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",op=\"put\",code=\"overloaded\"}"
        values: "0+20x120"
      - series: "synod_client_requests_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",op=\"put\",code=\"ok\",keyspace=\"orders\"}"
        values: "0+10000x120"
      - series: "synod_client_requests_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",op=\"put\",code=\"overloaded\",keyspace=\"orders\"}"
        values: "0+2x120"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodAvailabilityBurnSlow",alertstate="firing",keyspace=""}) > bool 0 unless on () ALERTS{alertname="SynodAvailabilityBurnSlow",alertstate="firing",keyspace="orders"} or vector(0)'
        eval_time: 31m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodAvailabilityBurnSlow fires for a keyspace alone
    interval: 1m
    input_series:
      - series: "synod_client_requests_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",op=\"put\",code=\"ok\"}"
        values: "0+10000x120"
      - series: "synod_client_requests_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",op=\"put\",code=\"overloaded\"}"
        values: "0+2x120"
      - series: "synod_client_requests_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",op=\"put\",code=\"ok\",keyspace=\"orders\"}"
        values: "0+10000x120"
      - series: "synod_client_requests_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",op=\"put\",code=\"overloaded\",keyspace=\"orders\"}"
        values: "0+20x120"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodAvailabilityBurnSlow",alertstate="firing",keyspace="orders"}) > bool 0 unless on () ALERTS{alertname="SynodAvailabilityBurnSlow",alertstate="firing",keyspace=""} or vector(0)'
        eval_time: 31m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodConsensusSlow fires
    interval: 1m
    input_series:
      - series: "synod_consensus_duration_seconds_bucket{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",path=\"leader\",op=\"put\",le=\"0.5\"}"
        values: "0x60"
      - series: "synod_consensus_duration_seconds_bucket{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",path=\"leader\",op=\"put\",le=\"0.8\"}"
        values: "0+60x60"
      - series: "synod_consensus_duration_seconds_bucket{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",path=\"leader\",op=\"put\",le=\"+Inf\"}"
        values: "0+60x60"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodConsensusSlow",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 26m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodConsensusSlow silent
    interval: 1m
    input_series:
      - series: "synod_consensus_duration_seconds_bucket{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",path=\"leader\",op=\"put\",le=\"0.4\"}"
        values: "0+60x60"
      - series: "synod_consensus_duration_seconds_bucket{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",path=\"leader\",op=\"put\",le=\"0.8\"}"
        values: "0+60x60"
      - series: "synod_consensus_duration_seconds_bucket{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",path=\"leader\",op=\"put\",le=\"+Inf\"}"
        values: "0+60x60"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodConsensusSlow",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 26m
        exp_samples:
          - value: 0
            labels: '{}'
  - name: SynodConsensusSlow fires beside a keyspace that is well
    interval: 1m
    input_series:
      - series: "synod_consensus_duration_seconds_bucket{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",path=\"leader\",op=\"put\",le=\"0.5\"}"
        values: "0x60"
      - series: "synod_consensus_duration_seconds_bucket{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",path=\"leader\",op=\"put\",le=\"0.8\"}"
        values: "0+60x60"
      - series: "synod_consensus_duration_seconds_bucket{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",path=\"leader\",op=\"put\",le=\"+Inf\"}"
        values: "0+60x60"
      - series: "synod_consensus_duration_seconds_bucket{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",path=\"leader\",op=\"put\",le=\"0.4\",keyspace=\"orders\"}"
        values: "0+60x60"
      - series: "synod_consensus_duration_seconds_bucket{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",path=\"leader\",op=\"put\",le=\"0.8\",keyspace=\"orders\"}"
        values: "0+60x60"
      - series: "synod_consensus_duration_seconds_bucket{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",path=\"leader\",op=\"put\",le=\"+Inf\",keyspace=\"orders\"}"
        values: "0+60x60"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodConsensusSlow",alertstate="firing",keyspace=""}) > bool 0 unless on () ALERTS{alertname="SynodConsensusSlow",alertstate="firing",keyspace="orders"} or vector(0)'
        eval_time: 26m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodConsensusSlow fires for a keyspace alone
    interval: 1m
    input_series:
      - series: "synod_consensus_duration_seconds_bucket{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",path=\"leader\",op=\"put\",le=\"0.4\"}"
        values: "0+60x60"
      - series: "synod_consensus_duration_seconds_bucket{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",path=\"leader\",op=\"put\",le=\"0.8\"}"
        values: "0+60x60"
      - series: "synod_consensus_duration_seconds_bucket{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",path=\"leader\",op=\"put\",le=\"+Inf\"}"
        values: "0+60x60"
      - series: "synod_consensus_duration_seconds_bucket{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",path=\"leader\",op=\"put\",le=\"0.5\",keyspace=\"orders\"}"
        values: "0x60"
      - series: "synod_consensus_duration_seconds_bucket{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",path=\"leader\",op=\"put\",le=\"0.8\",keyspace=\"orders\"}"
        values: "0+60x60"
      - series: "synod_consensus_duration_seconds_bucket{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",path=\"leader\",op=\"put\",le=\"+Inf\",keyspace=\"orders\"}"
        values: "0+60x60"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodConsensusSlow",alertstate="firing",keyspace="orders"}) > bool 0 unless on () ALERTS{alertname="SynodConsensusSlow",alertstate="firing",keyspace=""} or vector(0)'
        eval_time: 26m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodQuorumSlow fires
    interval: 1m
    input_series:
      - series: "synod_phase_duration_seconds_bucket{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",phase=\"2\",le=\"0.25\"}"
        values: "0x60"
      - series: "synod_phase_duration_seconds_bucket{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",phase=\"2\",le=\"0.32\"}"
        values: "0+60x60"
      - series: "synod_phase_duration_seconds_bucket{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",phase=\"2\",le=\"+Inf\"}"
        values: "0+60x60"
      - series: "synod_quorum_round_trip_seconds{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",phase=\"2\"}"
        values: "0.07x60"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodQuorumSlow",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 26m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodQuorumSlow silent
    interval: 1m
    input_series:
      - series: "synod_phase_duration_seconds_bucket{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",phase=\"2\",le=\"0.25\"}"
        values: "0x60"
      - series: "synod_phase_duration_seconds_bucket{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",phase=\"2\",le=\"0.32\"}"
        values: "0+60x60"
      - series: "synod_phase_duration_seconds_bucket{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",phase=\"2\",le=\"+Inf\"}"
        values: "0+60x60"
      - series: "synod_quorum_round_trip_seconds{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",phase=\"2\"}"
        values: "0.15x60"
      - series: "synod_quorum_round_trip_seconds{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",phase=\"1\"}"
        values: "0.01x60"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodQuorumSlow",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 26m
        exp_samples:
          - value: 0
            labels: '{}'
  - name: SynodQuorumSlow fires beside a keyspace that is well
    interval: 1m
    input_series:
      - series: "synod_phase_duration_seconds_bucket{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",phase=\"2\",le=\"0.25\"}"
        values: "0x60"
      - series: "synod_phase_duration_seconds_bucket{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",phase=\"2\",le=\"0.32\"}"
        values: "0+60x60"
      - series: "synod_phase_duration_seconds_bucket{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",phase=\"2\",le=\"+Inf\"}"
        values: "0+60x60"
      - series: "synod_quorum_round_trip_seconds{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",phase=\"2\"}"
        values: "0.07x60"
      - series: "synod_phase_duration_seconds_bucket{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",phase=\"2\",le=\"0.25\",keyspace=\"orders\"}"
        values: "0x60"
      - series: "synod_phase_duration_seconds_bucket{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",phase=\"2\",le=\"0.32\",keyspace=\"orders\"}"
        values: "0+60x60"
      - series: "synod_phase_duration_seconds_bucket{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",phase=\"2\",le=\"+Inf\",keyspace=\"orders\"}"
        values: "0+60x60"
      - series: "synod_quorum_round_trip_seconds{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",phase=\"2\",keyspace=\"orders\"}"
        values: "0.15x60"
      - series: "synod_quorum_round_trip_seconds{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",phase=\"1\",keyspace=\"orders\"}"
        values: "0.01x60"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodQuorumSlow",alertstate="firing",keyspace=""}) > bool 0 unless on () ALERTS{alertname="SynodQuorumSlow",alertstate="firing",keyspace="orders"} or vector(0)'
        eval_time: 26m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodQuorumSlow fires for a keyspace alone
    interval: 1m
    input_series:
      - series: "synod_phase_duration_seconds_bucket{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",phase=\"2\",le=\"0.25\"}"
        values: "0x60"
      - series: "synod_phase_duration_seconds_bucket{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",phase=\"2\",le=\"0.32\"}"
        values: "0+60x60"
      - series: "synod_phase_duration_seconds_bucket{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",phase=\"2\",le=\"+Inf\"}"
        values: "0+60x60"
      - series: "synod_quorum_round_trip_seconds{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",phase=\"2\"}"
        values: "0.15x60"
      - series: "synod_quorum_round_trip_seconds{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",phase=\"1\"}"
        values: "0.01x60"
      - series: "synod_phase_duration_seconds_bucket{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",phase=\"2\",le=\"0.25\",keyspace=\"orders\"}"
        values: "0x60"
      - series: "synod_phase_duration_seconds_bucket{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",phase=\"2\",le=\"0.32\",keyspace=\"orders\"}"
        values: "0+60x60"
      - series: "synod_phase_duration_seconds_bucket{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",phase=\"2\",le=\"+Inf\",keyspace=\"orders\"}"
        values: "0+60x60"
      - series: "synod_quorum_round_trip_seconds{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",phase=\"2\",keyspace=\"orders\"}"
        values: "0.07x60"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodQuorumSlow",alertstate="firing",keyspace="orders"}) > bool 0 unless on () ALERTS{alertname="SynodQuorumSlow",alertstate="firing",keyspace=""} or vector(0)'
        eval_time: 26m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodVoterLate fires
    interval: 1m
    input_series:
      - series: "synod_quorum_late_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",peer=\"2\",peer_name=\"n2\"}"
        values: "0+50x60"
      - series: "synod_quorum_late_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",peer=\"3\",peer_name=\"n3\"}"
        values: "0x60"
      - series: "synod_phase_duration_seconds_count{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",phase=\"2\"}"
        values: "0+60x60"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodVoterLate",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 26m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodVoterLate silent
    interval: 1m
    input_series:
      - series: "synod_quorum_late_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",peer=\"2\",peer_name=\"n2\"}"
        values: "0+20x60"
      - series: "synod_quorum_late_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",peer=\"3\",peer_name=\"n3\"}"
        values: "0+20x60"
      - series: "synod_phase_duration_seconds_count{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",phase=\"2\"}"
        values: "0+60x60"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodVoterLate",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 26m
        exp_samples:
          - value: 0
            labels: '{}'
  - name: SynodVoterLate fires beside a keyspace that is well
    interval: 1m
    input_series:
      - series: "synod_quorum_late_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",peer=\"2\",peer_name=\"n2\"}"
        values: "0+50x60"
      - series: "synod_quorum_late_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",peer=\"3\",peer_name=\"n3\"}"
        values: "0x60"
      - series: "synod_phase_duration_seconds_count{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",phase=\"2\"}"
        values: "0+60x60"
      - series: "synod_quorum_late_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",peer=\"2\",peer_name=\"n2\",keyspace=\"orders\"}"
        values: "0+20x60"
      - series: "synod_quorum_late_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",peer=\"3\",peer_name=\"n3\",keyspace=\"orders\"}"
        values: "0+20x60"
      - series: "synod_phase_duration_seconds_count{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",phase=\"2\",keyspace=\"orders\"}"
        values: "0+60x60"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodVoterLate",alertstate="firing",keyspace=""}) > bool 0 unless on () ALERTS{alertname="SynodVoterLate",alertstate="firing",keyspace="orders"} or vector(0)'
        eval_time: 26m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodVoterLate fires for a keyspace alone
    interval: 1m
    input_series:
      - series: "synod_quorum_late_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",peer=\"2\",peer_name=\"n2\"}"
        values: "0+20x60"
      - series: "synod_quorum_late_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",peer=\"3\",peer_name=\"n3\"}"
        values: "0+20x60"
      - series: "synod_phase_duration_seconds_count{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",phase=\"2\"}"
        values: "0+60x60"
      - series: "synod_quorum_late_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",peer=\"2\",peer_name=\"n2\",keyspace=\"orders\"}"
        values: "0+50x60"
      - series: "synod_quorum_late_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",peer=\"3\",peer_name=\"n3\",keyspace=\"orders\"}"
        values: "0x60"
      - series: "synod_phase_duration_seconds_count{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",phase=\"2\",keyspace=\"orders\"}"
        values: "0+60x60"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodVoterLate",alertstate="firing",keyspace="orders"}) > bool 0 unless on () ALERTS{alertname="SynodVoterLate",alertstate="firing",keyspace=""} or vector(0)'
        eval_time: 26m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodCanaryFails fires
    interval: 1m
    input_series:
      - series: "synod_probe_requests_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",result=\"ok\"}"
        values: "0+50x30"
      - series: "synod_probe_requests_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",result=\"fail\"}"
        values: "0+10x30"
      - series: "synod_probe_requests_total{job=\"synod\",cluster=\"c\",region=\"eu\",node=\"n3\",result=\"ok\"}"
        values: "0+600x30"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodCanaryFails",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 21m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodCanaryFails silent
    interval: 1m
    input_series:
      - series: "synod_probe_requests_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",result=\"ok\"}"
        values: "0+59x30"
      - series: "synod_probe_requests_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",result=\"fail\"}"
        values: "0+1x30"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodCanaryFails",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 21m
        exp_samples:
          - value: 0
            labels: '{}'
  - name: SynodCanaryFails fires beside a keyspace that is well
    interval: 1m
    input_series:
      - series: "synod_probe_requests_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",result=\"ok\"}"
        values: "0+50x30"
      - series: "synod_probe_requests_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",result=\"fail\"}"
        values: "0+10x30"
      - series: "synod_probe_requests_total{job=\"synod\",cluster=\"c\",region=\"eu\",node=\"n3\",result=\"ok\"}"
        values: "0+600x30"
      - series: "synod_probe_requests_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",result=\"ok\",keyspace=\"orders\"}"
        values: "0+59x30"
      - series: "synod_probe_requests_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",result=\"fail\",keyspace=\"orders\"}"
        values: "0+1x30"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodCanaryFails",alertstate="firing",keyspace=""}) > bool 0 unless on () ALERTS{alertname="SynodCanaryFails",alertstate="firing",keyspace="orders"} or vector(0)'
        eval_time: 21m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodCanaryFails fires for a keyspace alone
    interval: 1m
    input_series:
      - series: "synod_probe_requests_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",result=\"ok\"}"
        values: "0+59x30"
      - series: "synod_probe_requests_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",result=\"fail\"}"
        values: "0+1x30"
      - series: "synod_probe_requests_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",result=\"ok\",keyspace=\"orders\"}"
        values: "0+50x30"
      - series: "synod_probe_requests_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",result=\"fail\",keyspace=\"orders\"}"
        values: "0+10x30"
      - series: "synod_probe_requests_total{job=\"synod\",cluster=\"c\",region=\"eu\",node=\"n3\",result=\"ok\",keyspace=\"orders\"}"
        values: "0+600x30"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodCanaryFails",alertstate="firing",keyspace="orders"}) > bool 0 unless on () ALERTS{alertname="SynodCanaryFails",alertstate="firing",keyspace=""} or vector(0)'
        eval_time: 21m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodReconfigurationStuck fires
    interval: 1m
    input_series:
      - series: "synod_reconfiguration_in_progress{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "1x60"
      - series: "synod_reconfiguration_in_progress{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\"}"
        values: "0x60"
      - series: "synod_leader_known{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "1x60"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodReconfigurationStuck",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 31m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodReconfigurationStuck silent
    interval: 1m
    input_series:
      - series: "synod_reconfiguration_in_progress{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "0x10 1x10 0x40"
      - series: "synod_reconfiguration_in_progress{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\"}"
        values: "1x60"
      - series: "synod_leader_known{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "1x60"
      - series: "synod_leader_known{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\"}"
        values: "0x60"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodReconfigurationStuck",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 31m
        exp_samples:
          - value: 0
            labels: '{}'
  - name: SynodReconfigurationStuck fires beside a keyspace that is well
    interval: 1m
    input_series:
      - series: "synod_reconfiguration_in_progress{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "1x60"
      - series: "synod_reconfiguration_in_progress{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\"}"
        values: "0x60"
      - series: "synod_leader_known{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "1x60"
      - series: "synod_reconfiguration_in_progress{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",keyspace=\"orders\"}"
        values: "0x10 1x10 0x40"
      - series: "synod_reconfiguration_in_progress{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\",keyspace=\"orders\"}"
        values: "1x60"
      - series: "synod_leader_known{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",keyspace=\"orders\"}"
        values: "1x60"
      - series: "synod_leader_known{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\",keyspace=\"orders\"}"
        values: "0x60"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodReconfigurationStuck",alertstate="firing",keyspace=""}) > bool 0 unless on () ALERTS{alertname="SynodReconfigurationStuck",alertstate="firing",keyspace="orders"} or vector(0)'
        eval_time: 31m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodReconfigurationStuck fires for a keyspace alone
    interval: 1m
    input_series:
      - series: "synod_reconfiguration_in_progress{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "0x10 1x10 0x40"
      - series: "synod_reconfiguration_in_progress{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\"}"
        values: "1x60"
      - series: "synod_leader_known{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "1x60"
      - series: "synod_leader_known{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\"}"
        values: "0x60"
      - series: "synod_reconfiguration_in_progress{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",keyspace=\"orders\"}"
        values: "1x60"
      - series: "synod_reconfiguration_in_progress{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\",keyspace=\"orders\"}"
        values: "0x60"
      - series: "synod_leader_known{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",keyspace=\"orders\"}"
        values: "1x60"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodReconfigurationStuck",alertstate="firing",keyspace="orders"}) > bool 0 unless on () ALERTS{alertname="SynodReconfigurationStuck",alertstate="firing",keyspace=""} or vector(0)'
        eval_time: 31m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodGoalNodesLost fires
    interval: 1m
    input_series:
      - series: "synod_goal_lost_nodes{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",survive=\"zone\"}"
        values: "2x30"
      - series: "synod_leader_known{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "1x30"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodGoalNodesLost",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 18m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodGoalNodesLost silent
    interval: 1m
    input_series:
      - series: "synod_goal_lost_nodes{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",survive=\"zone\"}"
        values: "0x16 1 1 0x12"
      - series: "synod_leader_known{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "1x30"
      - series: "synod_goal_lost_nodes{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\",survive=\"zone\"}"
        values: "1x30"
      - series: "synod_leader_known{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\"}"
        values: "0x30"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodGoalNodesLost",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 18m
        exp_samples:
          - value: 0
            labels: '{}'
  - name: SynodGoalNodesLost fires beside a keyspace that is well
    interval: 1m
    input_series:
      - series: "synod_goal_lost_nodes{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",survive=\"zone\"}"
        values: "2x30"
      - series: "synod_leader_known{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "1x30"
      - series: "synod_goal_lost_nodes{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",survive=\"zone\",keyspace=\"orders\"}"
        values: "0x16 1 1 0x12"
      - series: "synod_leader_known{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",keyspace=\"orders\"}"
        values: "1x30"
      - series: "synod_goal_lost_nodes{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\",survive=\"zone\",keyspace=\"orders\"}"
        values: "1x30"
      - series: "synod_leader_known{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\",keyspace=\"orders\"}"
        values: "0x30"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodGoalNodesLost",alertstate="firing",keyspace=""}) > bool 0 unless on () ALERTS{alertname="SynodGoalNodesLost",alertstate="firing",keyspace="orders"} or vector(0)'
        eval_time: 18m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodGoalNodesLost fires for a keyspace alone
    interval: 1m
    input_series:
      - series: "synod_goal_lost_nodes{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",survive=\"zone\"}"
        values: "0x16 1 1 0x12"
      - series: "synod_leader_known{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "1x30"
      - series: "synod_goal_lost_nodes{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\",survive=\"zone\"}"
        values: "1x30"
      - series: "synod_leader_known{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\"}"
        values: "0x30"
      - series: "synod_goal_lost_nodes{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",survive=\"zone\",keyspace=\"orders\"}"
        values: "2x30"
      - series: "synod_leader_known{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",keyspace=\"orders\"}"
        values: "1x30"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodGoalNodesLost",alertstate="firing",keyspace="orders"}) > bool 0 unless on () ALERTS{alertname="SynodGoalNodesLost",alertstate="firing",keyspace=""} or vector(0)'
        eval_time: 18m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodGoalNotInForce fires
    interval: 1m
    input_series:
      - series: "synod_goal_in_force{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",survive=\"region\",adapt=\"false\"}"
        values: "0x60"
      - series: "synod_goal_in_force{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\",survive=\"zone\",adapt=\"false\"}"
        values: "1x60"
      - series: "synod_leader_known{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "1x60"
      - series: "synod_leader_known{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\"}"
        values: "0x60"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodGoalNotInForce",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 31m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodGoalNotInForce silent
    interval: 1m
    input_series:
      - series: "synod_goal_in_force{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",survive=\"region\",adapt=\"false\"}"
        values: "1x20 0x12 1x28"
      - series: "synod_leader_known{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "1x60"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodGoalNotInForce",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 31m
        exp_samples:
          - value: 0
            labels: '{}'
  - name: SynodGoalNotInForce fires beside a keyspace that is well
    interval: 1m
    input_series:
      - series: "synod_goal_in_force{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",survive=\"region\",adapt=\"false\"}"
        values: "0x60"
      - series: "synod_goal_in_force{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\",survive=\"zone\",adapt=\"false\"}"
        values: "1x60"
      - series: "synod_leader_known{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "1x60"
      - series: "synod_leader_known{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\"}"
        values: "0x60"
      - series: "synod_goal_in_force{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",survive=\"region\",adapt=\"false\",keyspace=\"orders\"}"
        values: "1x20 0x12 1x28"
      - series: "synod_leader_known{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",keyspace=\"orders\"}"
        values: "1x60"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodGoalNotInForce",alertstate="firing",keyspace=""}) > bool 0 unless on () ALERTS{alertname="SynodGoalNotInForce",alertstate="firing",keyspace="orders"} or vector(0)'
        eval_time: 31m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodGoalNotInForce fires for a keyspace alone
    interval: 1m
    input_series:
      - series: "synod_goal_in_force{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",survive=\"region\",adapt=\"false\"}"
        values: "1x20 0x12 1x28"
      - series: "synod_leader_known{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "1x60"
      - series: "synod_goal_in_force{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",survive=\"region\",adapt=\"false\",keyspace=\"orders\"}"
        values: "0x60"
      - series: "synod_goal_in_force{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\",survive=\"zone\",adapt=\"false\",keyspace=\"orders\"}"
        values: "1x60"
      - series: "synod_leader_known{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",keyspace=\"orders\"}"
        values: "1x60"
      - series: "synod_leader_known{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\",keyspace=\"orders\"}"
        values: "0x60"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodGoalNotInForce",alertstate="firing",keyspace="orders"}) > bool 0 unless on () ALERTS{alertname="SynodGoalNotInForce",alertstate="firing",keyspace=""} or vector(0)'
        eval_time: 31m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodGoalNotMet fires
    interval: 1m
    input_series:
      - series: "synod_goal_met{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "0x60"
      - series: "synod_keyspace_state{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",state=\"working\",reason=\"none\"}"
        values: "1x60"
      - series: "synod_goal_met{job=\"synod\",cluster=\"c\",region=\"eu\",node=\"n3\"}"
        values: "1x60"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodGoalNotMet",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 31m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodGoalNotMet silent
    interval: 1m
    input_series:
      - series: "synod_goal_met{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "1x20 0x12 1x28"
      - series: "synod_keyspace_state{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",state=\"working\",reason=\"none\"}"
        values: "1x60"
      - series: "synod_goal_met{job=\"synod\",cluster=\"c\",region=\"eu\",node=\"n3\"}"
        values: "0x60"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodGoalNotMet",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 31m
        exp_samples:
          - value: 0
            labels: '{}'
  - name: SynodGoalNotMet fires beside a keyspace that is well
    interval: 1m
    input_series:
      - series: "synod_goal_met{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "0x60"
      - series: "synod_keyspace_state{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",state=\"working\",reason=\"none\"}"
        values: "1x60"
      - series: "synod_goal_met{job=\"synod\",cluster=\"c\",region=\"eu\",node=\"n3\"}"
        values: "1x60"
      - series: "synod_goal_met{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",keyspace=\"orders\"}"
        values: "1x20 0x12 1x28"
      - series: "synod_keyspace_state{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",state=\"working\",reason=\"none\",keyspace=\"orders\"}"
        values: "1x60"
      - series: "synod_goal_met{job=\"synod\",cluster=\"c\",region=\"eu\",node=\"n3\",keyspace=\"orders\"}"
        values: "0x60"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodGoalNotMet",alertstate="firing",keyspace=""}) > bool 0 unless on () ALERTS{alertname="SynodGoalNotMet",alertstate="firing",keyspace="orders"} or vector(0)'
        eval_time: 31m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodGoalNotMet fires for a keyspace alone
    interval: 1m
    input_series:
      - series: "synod_goal_met{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "1x20 0x12 1x28"
      - series: "synod_keyspace_state{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",state=\"working\",reason=\"none\"}"
        values: "1x60"
      - series: "synod_goal_met{job=\"synod\",cluster=\"c\",region=\"eu\",node=\"n3\"}"
        values: "0x60"
      - series: "synod_goal_met{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",keyspace=\"orders\"}"
        values: "0x60"
      - series: "synod_keyspace_state{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",state=\"working\",reason=\"none\",keyspace=\"orders\"}"
        values: "1x60"
      - series: "synod_goal_met{job=\"synod\",cluster=\"c\",region=\"eu\",node=\"n3\",keyspace=\"orders\"}"
        values: "1x60"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodGoalNotMet",alertstate="firing",keyspace="orders"}) > bool 0 unless on () ALERTS{alertname="SynodGoalNotMet",alertstate="firing",keyspace=""} or vector(0)'
        eval_time: 31m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodNodeSlow fires
    interval: 1m
    input_series:
      - series: "synod_node_slow{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "1x60"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodNodeSlow",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 31m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodNodeSlow silent
    interval: 1m
    input_series:
      - series: "synod_node_slow{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "0x20 1x12 0x28"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodNodeSlow",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 31m
        exp_samples:
          - value: 0
            labels: '{}'
  - name: SynodLeaveRefused fires
    interval: 1m
    input_series:
      - series: "synod_leave_wait_seconds{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "0+60x60"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodLeaveRefused",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 26m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodLeaveRefused silent
    interval: 1m
    input_series:
      - series: "synod_leave_wait_seconds{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "0x10 0+60x15 0x35"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodLeaveRefused",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 26m
        exp_samples:
          - value: 0
            labels: '{}'
  - name: SynodEpochSkew fires
    interval: 1m
    input_series:
      - series: "synod_config_epoch{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "4x60"
      - series: "synod_config_epoch{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\"}"
        values: "3x60"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodEpochSkew",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 26m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodEpochSkew silent
    interval: 1m
    input_series:
      - series: "synod_config_epoch{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "3x5 4x55"
      - series: "synod_config_epoch{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\"}"
        values: "3x8 4x52"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodEpochSkew",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 26m
        exp_samples:
          - value: 0
            labels: '{}'
  - name: SynodRejections fires
    interval: 1m
    input_series:
      - series: "synod_proposals_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",outcome=\"committed\"}"
        values: "0+95x60"
      - series: "synod_proposals_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",outcome=\"rejected\"}"
        values: "0+5x60"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodRejections",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 26m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodRejections silent
    interval: 1m
    input_series:
      - series: "synod_proposals_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",outcome=\"committed\"}"
        values: "0+99x60"
      - series: "synod_proposals_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",outcome=\"rejected\"}"
        values: "0+1x60"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodRejections",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 26m
        exp_samples:
          - value: 0
            labels: '{}'
  - name: SynodRejections fires beside a keyspace that is well
    interval: 1m
    input_series:
      - series: "synod_proposals_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",outcome=\"committed\"}"
        values: "0+95x60"
      - series: "synod_proposals_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",outcome=\"rejected\"}"
        values: "0+5x60"
      - series: "synod_proposals_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",outcome=\"committed\",keyspace=\"orders\"}"
        values: "0+99x60"
      - series: "synod_proposals_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",outcome=\"rejected\",keyspace=\"orders\"}"
        values: "0+1x60"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodRejections",alertstate="firing",keyspace=""}) > bool 0 unless on () ALERTS{alertname="SynodRejections",alertstate="firing",keyspace="orders"} or vector(0)'
        eval_time: 26m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodRejections fires for a keyspace alone
    interval: 1m
    input_series:
      - series: "synod_proposals_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",outcome=\"committed\"}"
        values: "0+99x60"
      - series: "synod_proposals_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",outcome=\"rejected\"}"
        values: "0+1x60"
      - series: "synod_proposals_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",outcome=\"committed\",keyspace=\"orders\"}"
        values: "0+95x60"
      - series: "synod_proposals_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",outcome=\"rejected\",keyspace=\"orders\"}"
        values: "0+5x60"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodRejections",alertstate="firing",keyspace="orders"}) > bool 0 unless on () ALERTS{alertname="SynodRejections",alertstate="firing",keyspace=""} or vector(0)'
        eval_time: 26m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodRejectionsMany fires
    interval: 1m
    input_series:
      - series: "synod_proposals_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",outcome=\"committed\"}"
        values: "0+80x60"
      - series: "synod_proposals_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",outcome=\"rejected\"}"
        values: "0+20x60"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodRejectionsMany",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 21m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodRejectionsMany silent
    interval: 1m
    input_series:
      - series: "synod_proposals_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",outcome=\"committed\"}"
        values: "0+95x60"
      - series: "synod_proposals_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",outcome=\"rejected\"}"
        values: "0+5x60"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodRejectionsMany",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 21m
        exp_samples:
          - value: 0
            labels: '{}'
  - name: SynodRejectionsMany fires beside a keyspace that is well
    interval: 1m
    input_series:
      - series: "synod_proposals_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",outcome=\"committed\"}"
        values: "0+80x60"
      - series: "synod_proposals_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",outcome=\"rejected\"}"
        values: "0+20x60"
      - series: "synod_proposals_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",outcome=\"committed\",keyspace=\"orders\"}"
        values: "0+95x60"
      - series: "synod_proposals_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",outcome=\"rejected\",keyspace=\"orders\"}"
        values: "0+5x60"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodRejectionsMany",alertstate="firing",keyspace=""}) > bool 0 unless on () ALERTS{alertname="SynodRejectionsMany",alertstate="firing",keyspace="orders"} or vector(0)'
        eval_time: 21m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodRejectionsMany fires for a keyspace alone
    interval: 1m
    input_series:
      - series: "synod_proposals_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",outcome=\"committed\"}"
        values: "0+95x60"
      - series: "synod_proposals_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",outcome=\"rejected\"}"
        values: "0+5x60"
      - series: "synod_proposals_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",outcome=\"committed\",keyspace=\"orders\"}"
        values: "0+80x60"
      - series: "synod_proposals_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",outcome=\"rejected\",keyspace=\"orders\"}"
        values: "0+20x60"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodRejectionsMany",alertstate="firing",keyspace="orders"}) > bool 0 unless on () ALERTS{alertname="SynodRejectionsMany",alertstate="firing",keyspace=""} or vector(0)'
        eval_time: 21m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodLeaderFlapping fires
    interval: 1m
    input_series:
      - series: "synod_leader_changes_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",cause=\"election\"}"
        values: "1+1x40"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodLeaderFlapping",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 36m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodLeaderFlapping silent
    interval: 1m
    input_series:
      - series: "synod_leader_changes_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",cause=\"election\"}"
        values: "1x8 2 3 4 5 6 7 7x30"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodLeaderFlapping",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 36m
        exp_samples:
          - value: 0
            labels: '{}'
  - name: SynodLeaderFlapping fires beside a keyspace that is well
    interval: 1m
    input_series:
      - series: "synod_leader_changes_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",cause=\"election\"}"
        values: "1+1x40"
      - series: "synod_leader_changes_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",cause=\"election\",keyspace=\"orders\"}"
        values: "1x8 2 3 4 5 6 7 7x30"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodLeaderFlapping",alertstate="firing",keyspace=""}) > bool 0 unless on () ALERTS{alertname="SynodLeaderFlapping",alertstate="firing",keyspace="orders"} or vector(0)'
        eval_time: 36m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodLeaderFlapping fires for a keyspace alone
    interval: 1m
    input_series:
      - series: "synod_leader_changes_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",cause=\"election\"}"
        values: "1x8 2 3 4 5 6 7 7x30"
      - series: "synod_leader_changes_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",cause=\"election\",keyspace=\"orders\"}"
        values: "1+1x40"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodLeaderFlapping",alertstate="firing",keyspace="orders"}) > bool 0 unless on () ALERTS{alertname="SynodLeaderFlapping",alertstate="firing",keyspace=""} or vector(0)'
        eval_time: 36m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodReluctantLeader fires
    interval: 1m
    input_series:
      - series: "synod_leader_reluctance{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "2x90"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodReluctantLeader",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 76m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodReluctantLeader silent
    interval: 1m
    input_series:
      - series: "synod_leader_reluctance{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "2x50 0x40"
      - series: "synod_leader_reluctance{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\"}"
        values: "0x90"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodReluctantLeader",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 76m
        exp_samples:
          - value: 0
            labels: '{}'
  - name: SynodReluctantLeader fires beside a keyspace that is well
    interval: 1m
    input_series:
      - series: "synod_leader_reluctance{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "2x90"
      - series: "synod_leader_reluctance{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",keyspace=\"orders\"}"
        values: "2x50 0x40"
      - series: "synod_leader_reluctance{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\",keyspace=\"orders\"}"
        values: "0x90"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodReluctantLeader",alertstate="firing",keyspace=""}) > bool 0 unless on () ALERTS{alertname="SynodReluctantLeader",alertstate="firing",keyspace="orders"} or vector(0)'
        eval_time: 76m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodReluctantLeader fires for a keyspace alone
    interval: 1m
    input_series:
      - series: "synod_leader_reluctance{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "2x50 0x40"
      - series: "synod_leader_reluctance{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\"}"
        values: "0x90"
      - series: "synod_leader_reluctance{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",keyspace=\"orders\"}"
        values: "2x90"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodReluctantLeader",alertstate="firing",keyspace="orders"}) > bool 0 unless on () ALERTS{alertname="SynodReluctantLeader",alertstate="firing",keyspace=""} or vector(0)'
        eval_time: 76m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodClockWrong fires
    interval: 1m
    input_series:
      - series: "synod_peer_clock_difference_ppm{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",peer=\"2\"}"
        values: "-50000x30"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodClockWrong",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 17m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodClockWrong silent
    interval: 1m
    input_series:
      - series: "synod_peer_clock_difference_ppm{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",peer=\"2\"}"
        values: "-900x30"
      - series: "synod_peer_clock_difference_ppm{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",peer=\"3\"}"
        values: "0x30"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodClockWrong",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 17m
        exp_samples:
          - value: 0
            labels: '{}'
  - name: SynodReadsAskLeader fires
    interval: 1m
    input_series:
      - series: "synod_linearizable_reads_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",by=\"leader\"}"
        values: "0+600x60"
      - series: "synod_linearizable_reads_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",by=\"itself\"}"
        values: "0+60x60"
      - series: "synod_linearizable_reads_total{job=\"synod\",cluster=\"c\",region=\"eu\",node=\"n3\",by=\"itself\"}"
        values: "0+60000x60"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodReadsAskLeader",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 26m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodReadsAskLeader silent
    interval: 1m
    input_series:
      - series: "synod_linearizable_reads_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",by=\"leader\"}"
        values: "0+60x60"
      - series: "synod_linearizable_reads_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",by=\"itself\"}"
        values: "0+600x60"
      - series: "synod_linearizable_reads_total{job=\"synod\",cluster=\"c\",region=\"eu\",node=\"n3\",by=\"leader\"}"
        values: "0x60"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodReadsAskLeader",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 26m
        exp_samples:
          - value: 0
            labels: '{}'
  - name: SynodReadsAskLeader fires beside a keyspace that is well
    interval: 1m
    input_series:
      - series: "synod_linearizable_reads_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",by=\"leader\"}"
        values: "0+600x60"
      - series: "synod_linearizable_reads_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",by=\"itself\"}"
        values: "0+60x60"
      - series: "synod_linearizable_reads_total{job=\"synod\",cluster=\"c\",region=\"eu\",node=\"n3\",by=\"itself\"}"
        values: "0+60000x60"
      - series: "synod_linearizable_reads_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",by=\"leader\",keyspace=\"orders\"}"
        values: "0+60x60"
      - series: "synod_linearizable_reads_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",by=\"itself\",keyspace=\"orders\"}"
        values: "0+600x60"
      - series: "synod_linearizable_reads_total{job=\"synod\",cluster=\"c\",region=\"eu\",node=\"n3\",by=\"leader\",keyspace=\"orders\"}"
        values: "0x60"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodReadsAskLeader",alertstate="firing",keyspace=""}) > bool 0 unless on () ALERTS{alertname="SynodReadsAskLeader",alertstate="firing",keyspace="orders"} or vector(0)'
        eval_time: 26m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodReadsAskLeader fires for a keyspace alone
    interval: 1m
    input_series:
      - series: "synod_linearizable_reads_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",by=\"leader\"}"
        values: "0+60x60"
      - series: "synod_linearizable_reads_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",by=\"itself\"}"
        values: "0+600x60"
      - series: "synod_linearizable_reads_total{job=\"synod\",cluster=\"c\",region=\"eu\",node=\"n3\",by=\"leader\"}"
        values: "0x60"
      - series: "synod_linearizable_reads_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",by=\"leader\",keyspace=\"orders\"}"
        values: "0+600x60"
      - series: "synod_linearizable_reads_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",by=\"itself\",keyspace=\"orders\"}"
        values: "0+60x60"
      - series: "synod_linearizable_reads_total{job=\"synod\",cluster=\"c\",region=\"eu\",node=\"n3\",by=\"itself\",keyspace=\"orders\"}"
        values: "0+60000x60"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodReadsAskLeader",alertstate="firing",keyspace="orders"}) > bool 0 unless on () ALERTS{alertname="SynodReadsAskLeader",alertstate="firing",keyspace=""} or vector(0)'
        eval_time: 26m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodRestarts fires
    interval: 1m
    input_series:
      - series: "process_start_time_seconds{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "1x3 2x3 3x3 4x30"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodRestarts",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 16m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodRestarts silent
    interval: 1m
    input_series:
      - series: "process_start_time_seconds{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "1x3 2x3 3x30"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodRestarts",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 16m
        exp_samples:
          - value: 0
            labels: '{}'
  - name: SynodPeerDown fires
    interval: 1m
    input_series:
      - series: "synod_peer_up{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",peer=\"2\"}"
        values: "1 0x30"
      - series: "synod_peer_info{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",peer=\"2\",peer_name=\"n2\",peer_region=\"us\",way=\"within\"}"
        values: "1x30"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodPeerDown",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 18m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodPeerDown silent
    interval: 1m
    input_series:
      - series: "synod_peer_up{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",peer=\"2\"}"
        values: "1 0 1x30"
      - series: "synod_peer_info{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",peer=\"2\",peer_name=\"n2\",peer_region=\"us\",way=\"within\"}"
        values: "1x30"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodPeerDown",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 18m
        exp_samples:
          - value: 0
            labels: '{}'
  - name: SynodLinkDown fires 1
    interval: 1m
    input_series:
      - series: "synod_failed_links{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",detour=\"true\"}"
        values: "0 1x30"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodLinkDown",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 18m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodLinkDown fires 2
    interval: 1m
    input_series:
      - series: "synod_failed_links{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",detour=\"false\"}"
        values: "0 2x30"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodLinkDown",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 18m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodLinkDown silent
    interval: 1m
    input_series:
      - series: "synod_failed_links{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",detour=\"true\"}"
        values: "0 1 0x30"
      - series: "synod_failed_links{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",detour=\"false\"}"
        values: "0x32"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodLinkDown",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 18m
        exp_samples:
          - value: 0
            labels: '{}'
  - name: SynodRegionDown fires
    interval: 1m
    input_series:
      - series: "synod_peer_up{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",peer=\"3\"}"
        values: "0x30"
      - series: "synod_peer_info{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",peer=\"3\",peer_name=\"n3\",peer_region=\"eu\",way=\"between\"}"
        values: "1x30"
      - series: "up{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "1x30"
      - series: "up{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\"}"
        values: "1x30"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodRegionDown",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 18m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodRegionDown silent
    interval: 1m
    input_series:
      - series: "synod_peer_up{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",peer=\"3\"}"
        values: "0x30"
      - series: "synod_peer_info{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",peer=\"3\",peer_name=\"n3\",peer_region=\"eu\",way=\"between\"}"
        values: "1x30"
      - series: "synod_peer_up{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\",peer=\"3\"}"
        values: "1x30"
      - series: "synod_peer_info{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\",peer=\"3\",peer_name=\"n3\",peer_region=\"eu\",way=\"between\"}"
        values: "1x30"
      - series: "up{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "0x30"
      - series: "up{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\"}"
        values: "1x30"
      - series: "up{job=\"synod\",cluster=\"c\",region=\"eu\",node=\"n3\"}"
        values: "1x30"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodRegionDown",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 18m
        exp_samples:
          - value: 0
            labels: '{}'
  - name: SynodTargetDown fires
    interval: 1m
    input_series:
      - series: "up{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "0x30"
      - series: "up{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\"}"
        values: "1x30"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodTargetDown",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 21m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodTargetDown silent
    interval: 1m
    input_series:
      - series: "up{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "0x3 1x30"
      - series: "up{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\"}"
        values: "1x30"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodTargetDown",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 21m
        exp_samples:
          - value: 0
            labels: '{}'
  - name: SynodMetricsAbsent fires
    interval: 1m
    input_series:
      - series: "up{job=\"other\"}"
        values: "1x30"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodMetricsAbsent",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 21m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodMetricsAbsent silent
    interval: 1m
    input_series:
      - series: "up{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "0x30"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodMetricsAbsent",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 21m
        exp_samples:
          - value: 0
            labels: '{}'
  - name: SynodPeerSlower fires
    interval: 1m
    input_series:
      - series: "synod_peer_rtt_seconds{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",peer=\"2\"}"
        values: "0.07x100 0.2x20"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodPeerSlower",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 118m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodPeerSlower silent
    interval: 1m
    input_series:
      - series: "synod_peer_rtt_seconds{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",peer=\"2\"}"
        values: "0.001x100 0.015x20"
      - series: "synod_peer_rtt_seconds{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",peer=\"3\"}"
        values: "0x90 0.07x30"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodPeerSlower",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 118m
        exp_samples:
          - value: 0
            labels: '{}'
  - name: SynodPeerRefused fires
    interval: 1m
    input_series:
      - series: "synod_peer_rejections_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",reason=\"expired\"}"
        values: "0x5 1+1x25"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodPeerRefused",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 10m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodPeerRefused silent
    interval: 1m
    input_series:
      - series: "synod_peer_rejections_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",reason=\"expired\"}"
        values: "7x30"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodPeerRefused",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 10m
        exp_samples:
          - value: 0
            labels: '{}'
  - name: SynodPeerFramesDropped fires
    interval: 1m
    input_series:
      - series: "synod_peer_dropped_frames_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",peer=\"2\",class=\"replication\",reason=\"full\"}"
        values: "0+300x60"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodPeerFramesDropped",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 26m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodPeerFramesDropped silent
    interval: 1m
    input_series:
      - series: "synod_peer_dropped_frames_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",peer=\"2\",class=\"replication\",reason=\"full\"}"
        values: "0+30x60"
      - series: "synod_peer_dropped_frames_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",peer=\"2\",class=\"control\",reason=\"disconnected\"}"
        values: "0+300x60"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodPeerFramesDropped",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 26m
        exp_samples:
          - value: 0
            labels: '{}'
  - name: SynodApplyLag fires
    interval: 1m
    input_series:
      - series: "synod_log_last_index{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "20000x30"
      - series: "synod_applied_index{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "5000x30"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodApplyLag",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 21m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodApplyLag silent
    interval: 1m
    input_series:
      - series: "synod_log_last_index{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "20000x30"
      - series: "synod_applied_index{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "15000x30"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodApplyLag",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 21m
        exp_samples:
          - value: 0
            labels: '{}'
  - name: SynodApplyLag fires beside a keyspace that is well
    interval: 1m
    input_series:
      - series: "synod_log_last_index{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "20000x30"
      - series: "synod_applied_index{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "5000x30"
      - series: "synod_log_last_index{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",keyspace=\"orders\"}"
        values: "20000x30"
      - series: "synod_applied_index{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",keyspace=\"orders\"}"
        values: "15000x30"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodApplyLag",alertstate="firing",keyspace=""}) > bool 0 unless on () ALERTS{alertname="SynodApplyLag",alertstate="firing",keyspace="orders"} or vector(0)'
        eval_time: 21m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodApplyLag fires for a keyspace alone
    interval: 1m
    input_series:
      - series: "synod_log_last_index{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "20000x30"
      - series: "synod_applied_index{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "15000x30"
      - series: "synod_log_last_index{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",keyspace=\"orders\"}"
        values: "20000x30"
      - series: "synod_applied_index{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",keyspace=\"orders\"}"
        values: "5000x30"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodApplyLag",alertstate="firing",keyspace="orders"}) > bool 0 unless on () ALERTS{alertname="SynodApplyLag",alertstate="firing",keyspace=""} or vector(0)'
        eval_time: 21m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodSyncSlow fires
    interval: 1m
    input_series:
      - series: "synod_journal_sync_seconds_bucket{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",le=\"0.0512\"}"
        values: "0x60"
      - series: "synod_journal_sync_seconds_bucket{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",le=\"0.1024\"}"
        values: "0+60x60"
      - series: "synod_journal_sync_seconds_bucket{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",le=\"+Inf\"}"
        values: "0+60x60"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodSyncSlow",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 26m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodSyncSlow silent
    interval: 1m
    input_series:
      - series: "synod_journal_sync_seconds_bucket{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",le=\"0.0064\"}"
        values: "0+60x60"
      - series: "synod_journal_sync_seconds_bucket{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",le=\"0.1024\"}"
        values: "0+60x60"
      - series: "synod_journal_sync_seconds_bucket{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",le=\"+Inf\"}"
        values: "0+60x60"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodSyncSlow",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 26m
        exp_samples:
          - value: 0
            labels: '{}'
  - name: SynodSyncVerySlow fires
    interval: 1m
    input_series:
      - series: "synod_journal_sync_seconds_bucket{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",le=\"0.8192\"}"
        values: "0x60"
      - series: "synod_journal_sync_seconds_bucket{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",le=\"1.6384\"}"
        values: "0+60x60"
      - series: "synod_journal_sync_seconds_bucket{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",le=\"+Inf\"}"
        values: "0+60x60"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodSyncVerySlow",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 26m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodSyncVerySlow silent
    interval: 1m
    input_series:
      - series: "synod_journal_sync_seconds_bucket{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",le=\"0.1024\"}"
        values: "0+60x60"
      - series: "synod_journal_sync_seconds_bucket{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",le=\"1.6384\"}"
        values: "0+60x60"
      - series: "synod_journal_sync_seconds_bucket{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",le=\"+Inf\"}"
        values: "0+60x60"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodSyncVerySlow",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 26m
        exp_samples:
          - value: 0
            labels: '{}'
  - name: SynodDiskFillingUp fires
    interval: 1m
    input_series:
      - series: "synod_disk_free_bytes{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "20000000000-60000000x60"
      - series: "synod_disk_reserve_bytes{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "500000000x60"
      - series: "synod_disk_total_bytes{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "100000000000x60"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodDiskFillingUp",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 46m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodDiskFillingUp silent
    interval: 1m
    input_series:
      - series: "synod_disk_free_bytes{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "20000000000-1000000x60"
      - series: "synod_disk_free_bytes{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\"}"
        values: "90000000000-600000000x60"
      - series: "synod_disk_reserve_bytes{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "500000000x60"
      - series: "synod_disk_reserve_bytes{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\"}"
        values: "500000000x60"
      - series: "synod_disk_total_bytes{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "100000000000x60"
      - series: "synod_disk_total_bytes{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\"}"
        values: "100000000000x60"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodDiskFillingUp",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 46m
        exp_samples:
          - value: 0
            labels: '{}'
  - name: SynodDiskNearlyFull fires
    interval: 1m
    input_series:
      - series: "synod_disk_free_bytes{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "900000000x30"
      - series: "synod_disk_reserve_bytes{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "500000000x30"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodDiskNearlyFull",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 21m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodDiskNearlyFull silent
    interval: 1m
    input_series:
      - series: "synod_disk_free_bytes{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "1100000000x30"
      - series: "synod_disk_reserve_bytes{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "500000000x30"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodDiskNearlyFull",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 21m
        exp_samples:
          - value: 0
            labels: '{}'
  - name: SynodNoSpace fires 1
    interval: 1m
    input_series:
      - series: "synod_alarm{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",alarm=\"NOSPACE\"}"
        values: "1x30"
      - series: "synod_store_alarm{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",alarm=\"NOSPACE\"}"
        values: "0x30"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodNoSpace",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 17m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodNoSpace fires 2
    interval: 1m
    input_series:
      - series: "synod_store_alarm{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",alarm=\"NOSPACE\"}"
        values: "1x30"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodNoSpace",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 17m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodNoSpace silent
    interval: 1m
    input_series:
      - series: "synod_alarm{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",alarm=\"NOSPACE\"}"
        values: "0x30"
      - series: "synod_store_alarm{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",alarm=\"NOSPACE\"}"
        values: "0x30"
      - series: "synod_store_alarm{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",alarm=\"CORRUPT\"}"
        values: "0x30"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodNoSpace",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 17m
        exp_samples:
          - value: 0
            labels: '{}'
  - name: SynodNoSpace fires beside a keyspace that is well
    interval: 1m
    input_series:
      - series: "synod_store_alarm{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",alarm=\"NOSPACE\"}"
        values: "1x30"
      - series: "synod_alarm{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",alarm=\"NOSPACE\",keyspace=\"orders\"}"
        values: "0x30"
      - series: "synod_store_alarm{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",alarm=\"NOSPACE\",keyspace=\"orders\"}"
        values: "0x30"
      - series: "synod_store_alarm{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",alarm=\"CORRUPT\",keyspace=\"orders\"}"
        values: "0x30"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodNoSpace",alertstate="firing",keyspace=""}) > bool 0 unless on () ALERTS{alertname="SynodNoSpace",alertstate="firing",keyspace="orders"} or vector(0)'
        eval_time: 17m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodNoSpace fires for a keyspace alone
    interval: 1m
    input_series:
      - series: "synod_alarm{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",alarm=\"NOSPACE\"}"
        values: "0x30"
      - series: "synod_store_alarm{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",alarm=\"NOSPACE\"}"
        values: "0x30"
      - series: "synod_store_alarm{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",alarm=\"CORRUPT\"}"
        values: "0x30"
      - series: "synod_store_alarm{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",alarm=\"NOSPACE\",keyspace=\"orders\"}"
        values: "1x30"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodNoSpace",alertstate="firing",keyspace="orders"}) > bool 0 unless on () ALERTS{alertname="SynodNoSpace",alertstate="firing",keyspace=""} or vector(0)'
        eval_time: 17m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodCorrupt fires
    interval: 1m
    input_series:
      - series: "synod_store_alarm{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",alarm=\"CORRUPT\"}"
        values: "1x30"
      - series: "synod_store_alarm{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\",alarm=\"CORRUPT\"}"
        values: "0x30"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodCorrupt",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 16m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodCorrupt silent
    interval: 1m
    input_series:
      - series: "synod_store_alarm{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",alarm=\"CORRUPT\"}"
        values: "0x30"
      - series: "synod_store_alarm{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",alarm=\"NOSPACE\"}"
        values: "1x30"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodCorrupt",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 16m
        exp_samples:
          - value: 0
            labels: '{}'
  - name: SynodCorrupt fires beside a keyspace that is well
    interval: 1m
    input_series:
      - series: "synod_store_alarm{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",alarm=\"CORRUPT\"}"
        values: "1x30"
      - series: "synod_store_alarm{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\",alarm=\"CORRUPT\"}"
        values: "0x30"
      - series: "synod_store_alarm{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",alarm=\"CORRUPT\",keyspace=\"orders\"}"
        values: "0x30"
      - series: "synod_store_alarm{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",alarm=\"NOSPACE\",keyspace=\"orders\"}"
        values: "1x30"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodCorrupt",alertstate="firing",keyspace=""}) > bool 0 unless on () ALERTS{alertname="SynodCorrupt",alertstate="firing",keyspace="orders"} or vector(0)'
        eval_time: 16m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodCorrupt fires for a keyspace alone
    interval: 1m
    input_series:
      - series: "synod_store_alarm{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",alarm=\"CORRUPT\"}"
        values: "0x30"
      - series: "synod_store_alarm{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",alarm=\"NOSPACE\"}"
        values: "1x30"
      - series: "synod_store_alarm{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",alarm=\"CORRUPT\",keyspace=\"orders\"}"
        values: "1x30"
      - series: "synod_store_alarm{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\",alarm=\"CORRUPT\",keyspace=\"orders\"}"
        values: "0x30"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodCorrupt",alertstate="firing",keyspace="orders"}) > bool 0 unless on () ALERTS{alertname="SynodCorrupt",alertstate="firing",keyspace=""} or vector(0)'
        eval_time: 16m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodQuotaNearlyUsed fires
    interval: 1m
    input_series:
      - series: "synod_store_size_bytes{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",kind=\"total\"}"
        values: "850x60"
      - series: "synod_store_quota_bytes{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "1000x60"
      - series: "synod_store_size_bytes{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\",kind=\"total\"}"
        values: "100x60"
      - series: "synod_store_quota_bytes{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\"}"
        values: "1000x60"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodQuotaNearlyUsed",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 26m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodQuotaNearlyUsed silent
    interval: 1m
    input_series:
      - series: "synod_store_size_bytes{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",kind=\"total\"}"
        values: "750x60"
      - series: "synod_store_quota_bytes{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "1000x60"
      - series: "synod_store_size_bytes{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\",kind=\"total\"}"
        values: "850x60"
      - series: "synod_store_quota_bytes{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\"}"
        values: "0x60"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodQuotaNearlyUsed",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 26m
        exp_samples:
          - value: 0
            labels: '{}'
  - name: SynodQuotaNearlyUsed fires beside a keyspace that is well
    interval: 1m
    input_series:
      - series: "synod_store_size_bytes{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",kind=\"total\"}"
        values: "850x60"
      - series: "synod_store_quota_bytes{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "1000x60"
      - series: "synod_store_size_bytes{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\",kind=\"total\"}"
        values: "100x60"
      - series: "synod_store_quota_bytes{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\"}"
        values: "1000x60"
      - series: "synod_store_size_bytes{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",kind=\"total\",keyspace=\"orders\"}"
        values: "750x60"
      - series: "synod_store_quota_bytes{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",keyspace=\"orders\"}"
        values: "1000x60"
      - series: "synod_store_size_bytes{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\",kind=\"total\",keyspace=\"orders\"}"
        values: "850x60"
      - series: "synod_store_quota_bytes{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\",keyspace=\"orders\"}"
        values: "0x60"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodQuotaNearlyUsed",alertstate="firing",keyspace=""}) > bool 0 unless on () ALERTS{alertname="SynodQuotaNearlyUsed",alertstate="firing",keyspace="orders"} or vector(0)'
        eval_time: 26m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodQuotaNearlyUsed fires for a keyspace alone
    interval: 1m
    input_series:
      - series: "synod_store_size_bytes{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",kind=\"total\"}"
        values: "750x60"
      - series: "synod_store_quota_bytes{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "1000x60"
      - series: "synod_store_size_bytes{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\",kind=\"total\"}"
        values: "850x60"
      - series: "synod_store_quota_bytes{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\"}"
        values: "0x60"
      - series: "synod_store_size_bytes{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",kind=\"total\",keyspace=\"orders\"}"
        values: "850x60"
      - series: "synod_store_quota_bytes{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",keyspace=\"orders\"}"
        values: "1000x60"
      - series: "synod_store_size_bytes{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\",kind=\"total\",keyspace=\"orders\"}"
        values: "100x60"
      - series: "synod_store_quota_bytes{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\",keyspace=\"orders\"}"
        values: "1000x60"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodQuotaNearlyUsed",alertstate="firing",keyspace="orders"}) > bool 0 unless on () ALERTS{alertname="SynodQuotaNearlyUsed",alertstate="firing",keyspace=""} or vector(0)'
        eval_time: 26m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodKeyspaceUnserved fires
    interval: 1m
    input_series:
      - series: "synod_keyspace_served{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",keyspace=\"orders\"}"
        values: "0x30"
      - series: "synod_keyspace_served{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\",keyspace=\"orders\"}"
        values: "1x30"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodKeyspaceUnserved",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 21m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodKeyspaceUnserved silent
    interval: 1m
    input_series:
      - series: "synod_keyspace_served{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",keyspace=\"orders\"}"
        values: "0x3 1x30"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodKeyspaceUnserved",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 21m
        exp_samples:
          - value: 0
            labels: '{}'
  - name: SynodPlacementNotMet fires
    interval: 1m
    input_series:
      - series: "synod_placement_met{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",keyspace=\"orders\"}"
        values: "0x90"
      - series: "synod_placement_met{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",keyspace=\"users\"}"
        values: "1x90"
      - series: "synod_leader_known{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "1x90"
      - series: "synod_placement_met{job=\"synod\",cluster=\"c\",region=\"eu\",node=\"n3\",keyspace=\"orders\"}"
        values: "1x90"
      - series: "synod_leader_known{job=\"synod\",cluster=\"c\",region=\"eu\",node=\"n3\"}"
        values: "0x90"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodPlacementNotMet",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 76m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodPlacementNotMet silent
    interval: 1m
    input_series:
      - series: "synod_placement_met{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",keyspace=\"orders\"}"
        values: "1x20 0x50 1x20"
      - series: "synod_leader_known{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "1x90"
      - series: "synod_placement_met{job=\"synod\",cluster=\"c\",region=\"eu\",node=\"n3\",keyspace=\"users\"}"
        values: "0x90"
      - series: "synod_leader_known{job=\"synod\",cluster=\"c\",region=\"eu\",node=\"n3\"}"
        values: "0x90"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodPlacementNotMet",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 76m
        exp_samples:
          - value: 0
            labels: '{}'
  - name: SynodPlacementCopiesRemain fires
    interval: 1m
    input_series:
      - series: "synod_placement_unerased_copies{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",keyspace=\"orders\"}"
        values: "1x60"
      - series: "synod_placement_unerased_copies{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",keyspace=\"users\"}"
        values: "0x60"
      - series: "synod_leader_known{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "1x60"
      - series: "synod_placement_unerased_copies{job=\"synod\",cluster=\"c\",region=\"eu\",node=\"n3\",keyspace=\"orders\"}"
        values: "0x60"
      - series: "synod_leader_known{job=\"synod\",cluster=\"c\",region=\"eu\",node=\"n3\"}"
        values: "0x60"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodPlacementCopiesRemain",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 46m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodPlacementCopiesRemain silent
    interval: 1m
    input_series:
      - series: "synod_placement_unerased_copies{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",keyspace=\"orders\"}"
        values: "0x20 2x20 0x20"
      - series: "synod_leader_known{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "1x60"
      - series: "synod_placement_unerased_copies{job=\"synod\",cluster=\"c\",region=\"eu\",node=\"n3\",keyspace=\"users\"}"
        values: "1x60"
      - series: "synod_leader_known{job=\"synod\",cluster=\"c\",region=\"eu\",node=\"n3\"}"
        values: "0x60"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodPlacementCopiesRemain",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 46m
        exp_samples:
          - value: 0
            labels: '{}'
  - name: SynodDiskRots fires 1
    interval: 1m
    input_series:
      - series: "synod_scrub_faults_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",store=\"state\"}"
        values: "1x5 _x2 1x30"
      - series: "process_start_time_seconds{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "-90000x5 _x2 400x30"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodDiskRots",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 16m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodDiskRots fires 2
    interval: 1m
    input_series:
      - series: "synod_scrub_faults_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",store=\"state\"}"
        values: "0x5 1x30"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodDiskRots",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 16m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodDiskRots silent
    interval: 1m
    input_series:
      - series: "synod_scrub_faults_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",store=\"state\"}"
        values: "1x35"
      - series: "process_start_time_seconds{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "-90000x35"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodDiskRots",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 16m
        exp_samples:
          - value: 0
            labels: '{}'
  - name: SynodDiskRots fires beside a keyspace that is well
    interval: 1m
    input_series:
      - series: "synod_scrub_faults_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",store=\"state\"}"
        values: "0x5 1x30"
      - series: "synod_scrub_faults_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",store=\"state\",keyspace=\"orders\"}"
        values: "1x35"
      - series: "process_start_time_seconds{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",keyspace=\"orders\"}"
        values: "-90000x35"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodDiskRots",alertstate="firing",keyspace=""}) > bool 0 unless on () ALERTS{alertname="SynodDiskRots",alertstate="firing",keyspace="orders"} or vector(0)'
        eval_time: 16m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodDiskRots fires for a keyspace alone
    interval: 1m
    input_series:
      - series: "synod_scrub_faults_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",store=\"state\"}"
        values: "1x35"
      - series: "process_start_time_seconds{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "-90000x35"
      - series: "synod_scrub_faults_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",store=\"state\",keyspace=\"orders\"}"
        values: "0x5 1x30"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodDiskRots",alertstate="firing",keyspace="orders"}) > bool 0 unless on () ALERTS{alertname="SynodDiskRots",alertstate="firing",keyspace=""} or vector(0)'
        eval_time: 16m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodReplicasDiverged fires 1
    interval: 1m
    input_series:
      - series: "synod_replica_mismatch{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "1x35"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodReplicasDiverged",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 16m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodReplicasDiverged fires 2
    interval: 1m
    input_series:
      - series: "synod_replica_mismatch{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "0x35"
      - series: "synod_replica_mismatch_timestamp_seconds{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "0x5 300x30"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodReplicasDiverged",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 16m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodReplicasDiverged silent
    interval: 1m
    input_series:
      - series: "synod_replica_mismatch{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "0x35"
      - series: "synod_replica_mismatch_timestamp_seconds{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "0x35"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodReplicasDiverged",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 16m
        exp_samples:
          - value: 0
            labels: '{}'
  - name: SynodReplicasDiverged fires beside a keyspace that is well
    interval: 1m
    input_series:
      - series: "synod_replica_mismatch{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "0x35"
      - series: "synod_replica_mismatch_timestamp_seconds{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "0x5 300x30"
      - series: "synod_replica_mismatch{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",keyspace=\"orders\"}"
        values: "0x35"
      - series: "synod_replica_mismatch_timestamp_seconds{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",keyspace=\"orders\"}"
        values: "0x35"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodReplicasDiverged",alertstate="firing",keyspace=""}) > bool 0 unless on () ALERTS{alertname="SynodReplicasDiverged",alertstate="firing",keyspace="orders"} or vector(0)'
        eval_time: 16m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodReplicasDiverged fires for a keyspace alone
    interval: 1m
    input_series:
      - series: "synod_replica_mismatch{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "0x35"
      - series: "synod_replica_mismatch_timestamp_seconds{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "0x35"
      - series: "synod_replica_mismatch{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",keyspace=\"orders\"}"
        values: "0x35"
      - series: "synod_replica_mismatch_timestamp_seconds{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",keyspace=\"orders\"}"
        values: "0x5 300x30"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodReplicasDiverged",alertstate="firing",keyspace="orders"}) > bool 0 unless on () ALERTS{alertname="SynodReplicasDiverged",alertstate="firing",keyspace=""} or vector(0)'
        eval_time: 16m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodJournalGrows fires
    interval: 1m
    input_series:
      - series: "synod_journal_log_bytes{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "1700000000x60"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodJournalGrows",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 46m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodJournalGrows silent
    interval: 1m
    input_series:
      - series: "synod_journal_log_bytes{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "1000000000x60"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodJournalGrows",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 46m
        exp_samples:
          - value: 0
            labels: '{}'
  - name: SynodJournalGrows fires beside a keyspace that is well
    interval: 1m
    input_series:
      - series: "synod_journal_log_bytes{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "1700000000x60"
      - series: "synod_journal_log_bytes{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",keyspace=\"orders\"}"
        values: "1000000000x60"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodJournalGrows",alertstate="firing",keyspace=""}) > bool 0 unless on () ALERTS{alertname="SynodJournalGrows",alertstate="firing",keyspace="orders"} or vector(0)'
        eval_time: 46m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodJournalGrows fires for a keyspace alone
    interval: 1m
    input_series:
      - series: "synod_journal_log_bytes{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "1000000000x60"
      - series: "synod_journal_log_bytes{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",keyspace=\"orders\"}"
        values: "1700000000x60"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodJournalGrows",alertstate="firing",keyspace="orders"}) > bool 0 unless on () ALERTS{alertname="SynodJournalGrows",alertstate="firing",keyspace=""} or vector(0)'
        eval_time: 46m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodStateFetchStuck fires
    interval: 1m
    input_series:
      - series: "synod_snapshot_fetched_ratio{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "0.4x90"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodStateFetchStuck",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 76m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodStateFetchStuck silent
    interval: 1m
    input_series:
      - series: "synod_snapshot_fetched_ratio{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "0.4x30 1x60"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodStateFetchStuck",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 76m
        exp_samples:
          - value: 0
            labels: '{}'
  - name: SynodStateFetchStuck fires beside a keyspace that is well
    interval: 1m
    input_series:
      - series: "synod_snapshot_fetched_ratio{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "0.4x90"
      - series: "synod_snapshot_fetched_ratio{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",keyspace=\"orders\"}"
        values: "0.4x30 1x60"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodStateFetchStuck",alertstate="firing",keyspace=""}) > bool 0 unless on () ALERTS{alertname="SynodStateFetchStuck",alertstate="firing",keyspace="orders"} or vector(0)'
        eval_time: 76m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodStateFetchStuck fires for a keyspace alone
    interval: 1m
    input_series:
      - series: "synod_snapshot_fetched_ratio{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "0.4x30 1x60"
      - series: "synod_snapshot_fetched_ratio{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",keyspace=\"orders\"}"
        values: "0.4x90"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodStateFetchStuck",alertstate="firing",keyspace="orders"}) > bool 0 unless on () ALERTS{alertname="SynodStateFetchStuck",alertstate="firing",keyspace=""} or vector(0)'
        eval_time: 76m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodRequestsWait fires
    interval: 1m
    input_series:
      - series: "synod_queue_length{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",queue=\"requests\"}"
        values: "14000x30"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodRequestsWait",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 18m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodRequestsWait silent
    interval: 1m
    input_series:
      - series: "synod_queue_length{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",queue=\"requests\"}"
        values: "9000x30"
      - series: "synod_queue_length{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",queue=\"apply\"}"
        values: "14000x30"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodRequestsWait",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 18m
        exp_samples:
          - value: 0
            labels: '{}'
  - name: SynodRequestsWait fires beside a keyspace that is well
    interval: 1m
    input_series:
      - series: "synod_queue_length{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",queue=\"requests\"}"
        values: "14000x30"
      - series: "synod_queue_length{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",queue=\"requests\",keyspace=\"orders\"}"
        values: "9000x30"
      - series: "synod_queue_length{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",queue=\"apply\",keyspace=\"orders\"}"
        values: "14000x30"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodRequestsWait",alertstate="firing",keyspace=""}) > bool 0 unless on () ALERTS{alertname="SynodRequestsWait",alertstate="firing",keyspace="orders"} or vector(0)'
        eval_time: 18m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodRequestsWait fires for a keyspace alone
    interval: 1m
    input_series:
      - series: "synod_queue_length{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",queue=\"requests\"}"
        values: "9000x30"
      - series: "synod_queue_length{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",queue=\"apply\"}"
        values: "14000x30"
      - series: "synod_queue_length{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",queue=\"requests\",keyspace=\"orders\"}"
        values: "14000x30"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodRequestsWait",alertstate="firing",keyspace="orders"}) > bool 0 unless on () ALERTS{alertname="SynodRequestsWait",alertstate="firing",keyspace=""} or vector(0)'
        eval_time: 18m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodCertificateExpiring fires
    interval: 1m
    input_series:
      - series: "synod_tls_certificate_expiry_level{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",cert=\"client_tls\"}"
        values: "1x90"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodCertificateExpiring",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 21m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodCertificateExpiring silent
    interval: 1m
    input_series:
      - series: "synod_tls_certificate_expiry_level{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",cert=\"client_tls\"}"
        values: "0x90"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodCertificateExpiring",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 21m
        exp_samples:
          - value: 0
            labels: '{}'
  - name: SynodCertificateExpiringSoon fires
    interval: 1m
    input_series:
      - series: "synod_tls_certificate_expiry_level{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",cert=\"ca\"}"
        values: "2x90"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodCertificateExpiringSoon",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 18m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodCertificateExpiringSoon silent
    interval: 1m
    input_series:
      - series: "synod_tls_certificate_expiry_level{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",cert=\"node\"}"
        values: "1x90"
      - series: "synod_tls_certificate_expiry_level{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",cert=\"client\"}"
        values: "3x90"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodCertificateExpiringSoon",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 18m
        exp_samples:
          - value: 0
            labels: '{}'
  - name: SynodCertificateStale fires
    interval: 1m
    input_series:
      - series: "synod_tls_certificate_stale{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "1x30"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodCertificateStale",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 21m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodCertificateStale silent
    interval: 1m
    input_series:
      - series: "synod_tls_certificate_stale{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "0x3 1x3 0x30"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodCertificateStale",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 21m
        exp_samples:
          - value: 0
            labels: '{}'
  - name: SynodAuditLogFailing fires
    interval: 1m
    input_series:
      - series: "synod_audit_file_failing{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "1x30"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodAuditLogFailing",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 21m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodAuditLogFailing silent
    interval: 1m
    input_series:
      - series: "synod_audit_file_failing{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "0x3 1x3 0x30"
      - series: "synod_audit_events_dropped_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "7x36"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodAuditLogFailing",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 21m
        exp_samples:
          - value: 0
            labels: '{}'
  - name: SynodBackupStale fires
    interval: 1m
    input_series:
      - series: "kube_cronjob_created{cronjob=\"synod-backup\",namespace=\"synod\"}"
        values: "-100000x60"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodBackupStale",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 26m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodBackupStale silent
    interval: 1m
    input_series:
      - series: "kube_cronjob_created{cronjob=\"synod-backup\",namespace=\"synod\"}"
        values: "-900000x60"
      - series: "kube_cronjob_status_last_successful_time{cronjob=\"synod-backup\",namespace=\"synod\"}"
        values: "-90000x60"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodBackupStale",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 26m
        exp_samples:
          - value: 0
            labels: '{}'
  - name: SynodMemoryHigh fires 1
    interval: 1m
    input_series:
      - series: "process_resident_memory_bytes{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "800x60"
      - series: "synod_memory_budget_bytes{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "500x60"
      - series: "synod_memory_limit_bytes{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "1000x60"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodMemoryHigh",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 21m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodMemoryHigh fires 2
    interval: 1m
    input_series:
      - series: "process_resident_memory_bytes{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "950x60"
      - series: "synod_memory_budget_bytes{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "800x60"
      - series: "synod_memory_limit_bytes{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "1000x60"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodMemoryHigh",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 21m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodMemoryHigh silent
    interval: 1m
    input_series:
      - series: "process_resident_memory_bytes{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "625x60"
      - series: "synod_memory_budget_bytes{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "500x60"
      - series: "synod_memory_limit_bytes{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "1000x60"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodMemoryHigh",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 21m
        exp_samples:
          - value: 0
            labels: '{}'
  - name: SynodClientMemory fires
    interval: 1m
    input_series:
      - series: "synod_client_memory_used_bytes{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "800x60"
      - series: "synod_client_memory_limit_bytes{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "1000x60"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodClientMemory",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 21m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodClientMemory silent
    interval: 1m
    input_series:
      - series: "synod_client_memory_used_bytes{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "700x60"
      - series: "synod_client_memory_limit_bytes{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "1000x60"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodClientMemory",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 21m
        exp_samples:
          - value: 0
            labels: '{}'
  - name: SynodOpenFiles fires
    interval: 1m
    input_series:
      - series: "process_open_fds{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "900x60"
      - series: "process_max_fds{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "1024x60"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodOpenFiles",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 26m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodOpenFiles silent
    interval: 1m
    input_series:
      - series: "process_open_fds{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "90x60"
      - series: "process_max_fds{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "1024x60"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodOpenFiles",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 26m
        exp_samples:
          - value: 0
            labels: '{}'
  - name: SynodVersionSkew fires
    interval: 1m
    input_series:
      - series: "synod_build_info{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",version=\"0.1.0\"}"
        values: "1x300"
      - series: "synod_build_info{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\",version=\"0.2.0\"}"
        values: "1x300"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodVersionSkew",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 256m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodVersionSkew silent
    interval: 1m
    input_series:
      - series: "synod_build_info{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",version=\"0.1.0\"}"
        values: "1x300"
      - series: "synod_build_info{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\",version=\"0.1.0\"}"
        values: "1x300"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodVersionSkew",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 256m
        exp_samples:
          - value: 0
            labels: '{}'
  - name: SynodContinuousBackupLagging fires
    interval: 1m
    input_series:
      - series: "synod_backup_lag_seconds{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "0+60x60"
      - series: "synod_backup_lag_seconds{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\"}"
        values: "0x60"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodContinuousBackupLagging",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 21m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodContinuousBackupLagging silent
    interval: 1m
    input_series:
      - series: "synod_backup_lag_seconds{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "3x12 60+60x7 3x40"
      - series: "synod_backup_window_end_timestamp_seconds{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "1x60"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodContinuousBackupLagging",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 21m
        exp_samples:
          - value: 0
            labels: '{}'
  - name: SynodContinuousBackupLagging fires beside a keyspace that is well
    interval: 1m
    input_series:
      - series: "synod_backup_lag_seconds{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "0+60x60"
      - series: "synod_backup_lag_seconds{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\"}"
        values: "0x60"
      - series: "synod_backup_lag_seconds{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",keyspace=\"orders\"}"
        values: "3x12 60+60x7 3x40"
      - series: "synod_backup_window_end_timestamp_seconds{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",keyspace=\"orders\"}"
        values: "1x60"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodContinuousBackupLagging",alertstate="firing",keyspace=""}) > bool 0 unless on () ALERTS{alertname="SynodContinuousBackupLagging",alertstate="firing",keyspace="orders"} or vector(0)'
        eval_time: 21m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodContinuousBackupLagging fires for a keyspace alone
    interval: 1m
    input_series:
      - series: "synod_backup_lag_seconds{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "3x12 60+60x7 3x40"
      - series: "synod_backup_window_end_timestamp_seconds{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "1x60"
      - series: "synod_backup_lag_seconds{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",keyspace=\"orders\"}"
        values: "0+60x60"
      - series: "synod_backup_lag_seconds{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\",keyspace=\"orders\"}"
        values: "0x60"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodContinuousBackupLagging",alertstate="firing",keyspace="orders"}) > bool 0 unless on () ALERTS{alertname="SynodContinuousBackupLagging",alertstate="firing",keyspace=""} or vector(0)'
        eval_time: 21m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodContinuousBackupFailing fires
    interval: 1m
    input_series:
      - series: "synod_backup_failing{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "0x60"
      - series: "synod_backup_failing{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\"}"
        values: "1x60"
      - series: "synod_backup_lag_seconds{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "0x60"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodContinuousBackupFailing",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 26m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodContinuousBackupFailing silent
    interval: 1m
    input_series:
      - series: "synod_backup_failing{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "0x20 1x7 0x33"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodContinuousBackupFailing",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 26m
        exp_samples:
          - value: 0
            labels: '{}'
  - name: SynodContinuousBackupFailing fires beside a keyspace that is well
    interval: 1m
    input_series:
      - series: "synod_backup_failing{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "0x60"
      - series: "synod_backup_failing{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\"}"
        values: "1x60"
      - series: "synod_backup_lag_seconds{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "0x60"
      - series: "synod_backup_failing{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",keyspace=\"orders\"}"
        values: "0x20 1x7 0x33"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodContinuousBackupFailing",alertstate="firing",keyspace=""}) > bool 0 unless on () ALERTS{alertname="SynodContinuousBackupFailing",alertstate="firing",keyspace="orders"} or vector(0)'
        eval_time: 26m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodContinuousBackupFailing fires for a keyspace alone
    interval: 1m
    input_series:
      - series: "synod_backup_failing{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "0x20 1x7 0x33"
      - series: "synod_backup_failing{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",keyspace=\"orders\"}"
        values: "0x60"
      - series: "synod_backup_failing{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\",keyspace=\"orders\"}"
        values: "1x60"
      - series: "synod_backup_lag_seconds{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",keyspace=\"orders\"}"
        values: "0x60"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodContinuousBackupFailing",alertstate="firing",keyspace="orders"}) > bool 0 unless on () ALERTS{alertname="SynodContinuousBackupFailing",alertstate="firing",keyspace=""} or vector(0)'
        eval_time: 26m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodContinuousBackupExcluded fires
    interval: 1m
    input_series:
      - series: "synod_backup_excluded{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "1x60"
      - series: "synod_backup_lag_seconds{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "0x60"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodContinuousBackupExcluded",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 31m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodContinuousBackupExcluded silent
    interval: 1m
    input_series:
      - series: "synod_backup_excluded{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "0x20 1x10 0x30"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodContinuousBackupExcluded",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 31m
        exp_samples:
          - value: 0
            labels: '{}'
  - name: SynodContinuousBackupExcluded fires beside a keyspace that is well
    interval: 1m
    input_series:
      - series: "synod_backup_excluded{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "1x60"
      - series: "synod_backup_lag_seconds{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "0x60"
      - series: "synod_backup_excluded{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",keyspace=\"orders\"}"
        values: "0x20 1x10 0x30"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodContinuousBackupExcluded",alertstate="firing",keyspace=""}) > bool 0 unless on () ALERTS{alertname="SynodContinuousBackupExcluded",alertstate="firing",keyspace="orders"} or vector(0)'
        eval_time: 31m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodContinuousBackupExcluded fires for a keyspace alone
    interval: 1m
    input_series:
      - series: "synod_backup_excluded{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "0x20 1x10 0x30"
      - series: "synod_backup_excluded{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",keyspace=\"orders\"}"
        values: "1x60"
      - series: "synod_backup_lag_seconds{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",keyspace=\"orders\"}"
        values: "0x60"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodContinuousBackupExcluded",alertstate="firing",keyspace="orders"}) > bool 0 unless on () ALERTS{alertname="SynodContinuousBackupExcluded",alertstate="firing",keyspace=""} or vector(0)'
        eval_time: 31m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodContinuousBackupGap fires
    interval: 1m
    input_series:
      - series: "synod_backup_gaps_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "0x10 1x50"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodContinuousBackupGap",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 17m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodContinuousBackupGap silent
    interval: 1m
    input_series:
      - series: "synod_backup_gaps_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "1x60"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodContinuousBackupGap",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 17m
        exp_samples:
          - value: 0
            labels: '{}'
  - name: SynodContinuousBackupGap fires beside a keyspace that is well
    interval: 1m
    input_series:
      - series: "synod_backup_gaps_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "0x10 1x50"
      - series: "synod_backup_gaps_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",keyspace=\"orders\"}"
        values: "1x60"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodContinuousBackupGap",alertstate="firing",keyspace=""}) > bool 0 unless on () ALERTS{alertname="SynodContinuousBackupGap",alertstate="firing",keyspace="orders"} or vector(0)'
        eval_time: 17m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodContinuousBackupGap fires for a keyspace alone
    interval: 1m
    input_series:
      - series: "synod_backup_gaps_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "1x60"
      - series: "synod_backup_gaps_total{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",keyspace=\"orders\"}"
        values: "0x10 1x50"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodContinuousBackupGap",alertstate="firing",keyspace="orders"}) > bool 0 unless on () ALERTS{alertname="SynodContinuousBackupGap",alertstate="firing",keyspace=""} or vector(0)'
        eval_time: 17m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodRestoreDrillStale fires
    interval: 1m
    input_series:
      - series: "synod_backup_drill_success_timestamp_seconds{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "-100000x60"
      - series: "synod_backup_drill_success_timestamp_seconds{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\"}"
        values: "0x60"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodRestoreDrillStale",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 26m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodRestoreDrillStale silent
    interval: 1m
    input_series:
      - series: "synod_backup_drill_success_timestamp_seconds{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "-900000x60"
      - series: "synod_backup_drill_success_timestamp_seconds{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\"}"
        values: "-90000x60"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodRestoreDrillStale",alertstate="firing"}) > bool 0 or vector(0)'
        eval_time: 26m
        exp_samples:
          - value: 0
            labels: '{}'
  - name: SynodRestoreDrillStale fires beside a keyspace that is well
    interval: 1m
    input_series:
      - series: "synod_backup_drill_success_timestamp_seconds{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "-100000x60"
      - series: "synod_backup_drill_success_timestamp_seconds{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\"}"
        values: "0x60"
      - series: "synod_backup_drill_success_timestamp_seconds{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",keyspace=\"orders\"}"
        values: "-900000x60"
      - series: "synod_backup_drill_success_timestamp_seconds{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\",keyspace=\"orders\"}"
        values: "-90000x60"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodRestoreDrillStale",alertstate="firing",keyspace=""}) > bool 0 unless on () ALERTS{alertname="SynodRestoreDrillStale",alertstate="firing",keyspace="orders"} or vector(0)'
        eval_time: 26m
        exp_samples:
          - value: 1
            labels: '{}'
  - name: SynodRestoreDrillStale fires for a keyspace alone
    interval: 1m
    input_series:
      - series: "synod_backup_drill_success_timestamp_seconds{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\"}"
        values: "-900000x60"
      - series: "synod_backup_drill_success_timestamp_seconds{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\"}"
        values: "-90000x60"
      - series: "synod_backup_drill_success_timestamp_seconds{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n1\",keyspace=\"orders\"}"
        values: "-100000x60"
      - series: "synod_backup_drill_success_timestamp_seconds{job=\"synod\",cluster=\"c\",region=\"us\",node=\"n2\",keyspace=\"orders\"}"
        values: "0x60"
    promql_expr_test:
      - expr: 'count(ALERTS{alertname="SynodRestoreDrillStale",alertstate="firing",keyspace="orders"}) > bool 0 unless on () ALERTS{alertname="SynodRestoreDrillStale",alertstate="firing",keyspace=""} or vector(0)'
        eval_time: 26m
        exp_samples:
          - value: 1
            labels: '{}'
