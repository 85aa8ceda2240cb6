# Tests of the alerts on dead members: `promtool test rules alerts.test.yaml`.
# Members that fail do so after two minutes. `ALERTS` has all that fires eight minutes later.
rule_files: [alerts.yaml]
tests:
  - name: one healthy member
    interval: 1m
    input_series:
      - {series: 'up{job="synod", instance="i1"}', values: 1x12}
      - {series: 'etcd_server_has_leader{job="synod", instance="i1"}', values: 1x12}
    promql_expr_test:
      - expr: count by (alertname, member) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples: []
  - name: the only member is dead
    interval: 1m
    input_series:
      - {series: 'up{job="synod", instance="i1"}', values: 1 1 0x10}
      - {series: 'etcd_server_has_leader{job="synod", instance="i1"}', values: 1 1 stale}
      - {series: 'synod_member_info{job="synod", instance="i1", member="m1"}', values: 1 1 stale}
    promql_expr_test:
      - expr: count by (alertname, member) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="SynodClusterDown"}', value: 1}
          - {labels: '{alertname="SynodMemberDown", member="m1"}', value: 1}
  - name: two healthy members
    interval: 1m
    input_series:
      - {series: 'up{job="synod", instance="i1"}', values: 1x12}
      - {series: 'etcd_server_has_leader{job="synod", instance="i1"}', values: 1x12}
      - {series: 'up{job="synod", instance="i2"}', values: 1x12}
    promql_expr_test:
      - expr: count by (alertname, member) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples: []
  - name: one of two is dead
    interval: 1m
    input_series:
      - {series: 'up{job="synod", instance="i1"}', values: 1x12}
      - {series: 'etcd_server_has_leader{job="synod", instance="i1"}', values: 1 1 0x10}
      - {series: 'synod_peer_connected{job="synod", instance="i1", member="m2"}', values: 1 1 0x10}
      - {series: 'up{job="synod", instance="i2"}', values: 1 1 0x10}
      - {series: 'etcd_server_has_leader{job="synod", instance="i2"}', values: 1 1 stale}
      - {series: 'synod_member_info{job="synod", instance="i2", member="m2"}', values: 1 1 stale}
    promql_expr_test:
      - expr: count by (alertname, member) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="SynodClusterDown"}', value: 1}
          - {labels: '{alertname="SynodNoLeader"}', value: 1}
          - {labels: '{alertname="SynodMemberDown", member="m2"}', value: 1}
  - name: one of two is dead, and a witness helps
    interval: 1m
    input_series:
      - {series: 'up{job="synod", instance="i1"}', values: 1x12}
      - {series: 'etcd_server_has_leader{job="synod", instance="i1"}', values: 1x12}
      - {series: 'synod_peer_connected{job="synod", instance="i1", member="m2"}', values: 1 1 0x10}
      - {series: 'up{job="synod", instance="i2"}', values: 1 1 0x10}
      - {series: 'etcd_server_has_leader{job="synod", instance="i2"}', values: 1 1 stale}
      - {series: 'synod_member_info{job="synod", instance="i2", member="m2"}', values: 1 1 stale}
    promql_expr_test:
      - expr: count by (alertname, member) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="SynodMajorityAtRisk"}', value: 1}
          - {labels: '{alertname="SynodMemberDown", member="m2"}', value: 1}
  - name: one of three is dead
    interval: 1m
    input_series:
      - {series: 'up{job="synod", instance="i1"}', values: 1x12}
      - {series: 'etcd_server_has_leader{job="synod", instance="i1"}', values: 1x12}
      - {series: 'synod_peer_connected{job="synod", instance="i1", member="m3"}', values: 1 1 0x10}
      - {series: 'up{job="synod", instance="i2"}', values: 1x12}
      - {series: 'up{job="synod", instance="i3"}', values: 1 1 0x10}
      - {series: 'etcd_server_has_leader{job="synod", instance="i3"}', values: 1 1 stale}
      - {series: 'synod_member_info{job="synod", instance="i3", member="m3"}', values: 1 1 stale}
    promql_expr_test:
      - expr: count by (alertname, member) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="SynodMajorityAtRisk"}', value: 1}
          - {labels: '{alertname="SynodMemberDown", member="m3"}', value: 1}
  - name: two of three are dead
    interval: 1m
    input_series:
      - {series: 'up{job="synod", instance="i1"}', values: 1x12}
      - {series: 'etcd_server_has_leader{job="synod", instance="i1"}', values: 1 1 0x10}
      - {series: 'synod_peer_connected{job="synod", instance="i1", member="m2"}', values: 1 1 0x10}
      - {series: 'synod_peer_connected{job="synod", instance="i1", member="m3"}', values: 1 1 0x10}
      - {series: 'up{job="synod", instance="i2"}', values: 1 1 0x10}
      - {series: 'etcd_server_has_leader{job="synod", instance="i2"}', values: 1 1 stale}
      - {series: 'synod_member_info{job="synod", instance="i2", member="m2"}', values: 1 1 stale}
      - {series: 'up{job="synod", instance="i3"}', values: 1 1 0x10}
      - {series: 'etcd_server_has_leader{job="synod", instance="i3"}', values: 1 1 stale}
      - {series: 'synod_member_info{job="synod", instance="i3", member="m3"}', values: 1 1 stale}
    promql_expr_test:
      - expr: count by (alertname, member) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="SynodClusterDown"}', value: 1}
          - {labels: '{alertname="SynodNoLeader"}', value: 1}
          - {labels: '{alertname="SynodMemberDown", member="m2"}', value: 1}
          - {labels: '{alertname="SynodMemberDown", member="m3"}', value: 1}
  - name: one of four is dead
    interval: 1m
    input_series:
      - {series: 'up{job="synod", instance="i1"}', values: 1x12}
      - {series: 'etcd_server_has_leader{job="synod", instance="i1"}', values: 1x12}
      - {series: 'synod_peer_connected{job="synod", instance="i1", member="m4"}', values: 1 1 0x10}
      - {series: 'up{job="synod", instance="i2"}', values: 1x12}
      - {series: 'up{job="synod", instance="i3"}', values: 1x12}
      - {series: 'up{job="synod", instance="i4"}', values: 1 1 0x10}
      - {series: 'etcd_server_has_leader{job="synod", instance="i4"}', values: 1 1 stale}
      - {series: 'synod_member_info{job="synod", instance="i4", member="m4"}', values: 1 1 stale}
    promql_expr_test:
      - expr: count by (alertname, member) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="SynodMajorityAtRisk"}', value: 1}
          - {labels: '{alertname="SynodMemberDown", member="m4"}', value: 1}
  - name: two of four are dead
    interval: 1m
    input_series:
      - {series: 'up{job="synod", instance="i1"}', values: 1x12}
      - {series: 'etcd_server_has_leader{job="synod", instance="i1"}', values: 1 1 0x10}
      - {series: 'synod_peer_connected{job="synod", instance="i1", member="m3"}', values: 1 1 0x10}
      - {series: 'synod_peer_connected{job="synod", instance="i1", member="m4"}', values: 1 1 0x10}
      - {series: 'up{job="synod", instance="i2"}', values: 1x12}
      - {series: 'up{job="synod", instance="i3"}', values: 1 1 0x10}
      - {series: 'etcd_server_has_leader{job="synod", instance="i3"}', values: 1 1 stale}
      - {series: 'synod_member_info{job="synod", instance="i3", member="m3"}', values: 1 1 stale}
      - {series: 'up{job="synod", instance="i4"}', values: 1 1 0x10}
      - {series: 'etcd_server_has_leader{job="synod", instance="i4"}', values: 1 1 stale}
      - {series: 'synod_member_info{job="synod", instance="i4", member="m4"}', values: 1 1 stale}
    promql_expr_test:
      - expr: count by (alertname, member) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="SynodClusterDown"}', value: 1}
          - {labels: '{alertname="SynodNoLeader"}', value: 1}
          - {labels: '{alertname="SynodMemberDown", member="m3"}', value: 1}
          - {labels: '{alertname="SynodMemberDown", member="m4"}', value: 1}
  - name: a learner beside three voters is dead
    interval: 1m
    input_series:
      - {series: 'up{job="synod", instance="i1"}', values: 1x12}
      - {series: 'etcd_server_has_leader{job="synod", instance="i1"}', values: 1x12}
      - {series: 'synod_peer_connected{job="synod", instance="i1", member="m4"}', values: 1 1 0x10}
      - {series: 'up{job="synod", instance="i2"}', values: 1x12}
      - {series: 'up{job="synod", instance="i3"}', values: 1x12}
      - {series: 'up{job="synod", instance="i4"}', values: 1 1 0x10}
      - {series: 'etcd_server_has_leader{job="synod", instance="i4"}', values: 1 1 stale}
      - {series: 'synod_member_info{job="synod", instance="i4", member="m4"}', values: 1 1 stale}
      - {series: 'etcd_server_is_learner{job="synod", instance="i4"}', values: 1 1 stale}
    promql_expr_test:
      - expr: count by (alertname, member) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="SynodMemberDown", member="m4"}', value: 1}
  - name: one of five is dead
    interval: 1m
    input_series:
      - {series: 'up{job="synod", instance="i1"}', values: 1x12}
      - {series: 'etcd_server_has_leader{job="synod", instance="i1"}', values: 1x12}
      - {series: 'synod_peer_connected{job="synod", instance="i1", member="m5"}', values: 1 1 0x10}
      - {series: 'up{job="synod", instance="i2"}', values: 1x12}
      - {series: 'up{job="synod", instance="i3"}', values: 1x12}
      - {series: 'up{job="synod", instance="i4"}', values: 1x12}
      - {series: 'up{job="synod", instance="i5"}', values: 1 1 0x10}
      - {series: 'etcd_server_has_leader{job="synod", instance="i5"}', values: 1 1 stale}
      - {series: 'synod_member_info{job="synod", instance="i5", member="m5"}', values: 1 1 stale}
    promql_expr_test:
      - expr: count by (alertname, member) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="SynodMemberDown", member="m5"}', value: 1}
  - name: two of five are dead
    interval: 1m
    input_series:
      - {series: 'up{job="synod", instance="i1"}', values: 1x12}
      - {series: 'etcd_server_has_leader{job="synod", instance="i1"}', values: 1x12}
      - {series: 'synod_peer_connected{job="synod", instance="i1", member="m4"}', values: 1 1 0x10}
      - {series: 'synod_peer_connected{job="synod", instance="i1", member="m5"}', values: 1 1 0x10}
      - {series: 'up{job="synod", instance="i2"}', values: 1x12}
      - {series: 'up{job="synod", instance="i3"}', values: 1x12}
      - {series: 'up{job="synod", instance="i4"}', values: 1 1 0x10}
      - {series: 'etcd_server_has_leader{job="synod", instance="i4"}', values: 1 1 stale}
      - {series: 'synod_member_info{job="synod", instance="i4", member="m4"}', values: 1 1 stale}
      - {series: 'up{job="synod", instance="i5"}', values: 1 1 0x10}
      - {series: 'etcd_server_has_leader{job="synod", instance="i5"}', values: 1 1 stale}
      - {series: 'synod_member_info{job="synod", instance="i5", member="m5"}', values: 1 1 stale}
    promql_expr_test:
      - expr: count by (alertname, member) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="SynodMajorityAtRisk"}', value: 1}
          - {labels: '{alertname="SynodMemberDown", member="m4"}', value: 1}
          - {labels: '{alertname="SynodMemberDown", member="m5"}', value: 1}
  - name: three of five are dead
    interval: 1m
    input_series:
      - {series: 'up{job="synod", instance="i1"}', values: 1x12}
      - {series: 'etcd_server_has_leader{job="synod", instance="i1"}', values: 1 1 0x10}
      - {series: 'synod_peer_connected{job="synod", instance="i1", member="m3"}', values: 1 1 0x10}
      - {series: 'synod_peer_connected{job="synod", instance="i1", member="m4"}', values: 1 1 0x10}
      - {series: 'synod_peer_connected{job="synod", instance="i1", member="m5"}', values: 1 1 0x10}
      - {series: 'up{job="synod", instance="i2"}', values: 1x12}
      - {series: 'up{job="synod", instance="i3"}', values: 1 1 0x10}
      - {series: 'etcd_server_has_leader{job="synod", instance="i3"}', values: 1 1 stale}
      - {series: 'synod_member_info{job="synod", instance="i3", member="m3"}', values: 1 1 stale}
      - {series: 'up{job="synod", instance="i4"}', values: 1 1 0x10}
      - {series: 'etcd_server_has_leader{job="synod", instance="i4"}', values: 1 1 stale}
      - {series: 'synod_member_info{job="synod", instance="i4", member="m4"}', values: 1 1 stale}
      - {series: 'up{job="synod", instance="i5"}', values: 1 1 0x10}
      - {series: 'etcd_server_has_leader{job="synod", instance="i5"}', values: 1 1 stale}
      - {series: 'synod_member_info{job="synod", instance="i5", member="m5"}', values: 1 1 stale}
    promql_expr_test:
      - expr: count by (alertname, member) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="SynodClusterDown"}', value: 1}
          - {labels: '{alertname="SynodNoLeader"}', value: 1}
          - {labels: '{alertname="SynodMemberDown", member="m3"}', value: 1}
          - {labels: '{alertname="SynodMemberDown", member="m4"}', value: 1}
          - {labels: '{alertname="SynodMemberDown", member="m5"}', value: 1}
  - name: one of three is dead, and no longer a target
    interval: 1m
    input_series:
      - {series: 'up{job="synod", instance="i1"}', values: 1x12}
      - {series: 'etcd_server_has_leader{job="synod", instance="i1"}', values: 1x12}
      - {series: 'synod_peer_connected{job="synod", instance="i1", member="m3"}', values: 1 1 0x10}
      - {series: 'up{job="synod", instance="i2"}', values: 1x12}
      - {series: 'up{job="synod", instance="i3"}', values: 1 1 stale}
      - {series: 'etcd_server_has_leader{job="synod", instance="i3"}', values: 1 1 stale}
      - {series: 'synod_member_info{job="synod", instance="i3", member="m3"}', values: 1 1 stale}
      - {series: 'synod_majority_at_risk{job="synod", instance="i1"}', values: 0 0 1x10}
    promql_expr_test:
      - expr: count by (alertname, member) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="SynodMajorityAtRisk"}', value: 1}
          - {labels: '{alertname="SynodMemberDown", member="m3"}', value: 1}
  - name: a member that never answered is named by its address, and another cluster does not hide its outage
    interval: 1m
    input_series:
      - {series: 'up{job="synod", namespace="a", instance="i1"}', values: 0x12}
      - {series: 'up{job="synod", namespace="b", instance="i2"}', values: 1x12}
      - {series: 'etcd_server_has_leader{job="synod", namespace="b", instance="i2"}', values: 1x12}
    promql_expr_test:
      - expr: count by (namespace) (ALERTS{alertname="SynodClusterDown", alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{namespace="a"}', value: 1}
    alert_rule_test:
      - alertname: SynodMemberDown
        eval_time: 10m
        exp_alerts:
          - exp_labels: {job: synod, namespace: a, instance: i1, severity: warning}
            exp_annotations:
              summary: "synod: the member i1 is down"
              description: "Restart it, or replace it. `synod status --cluster` shows the whole cluster."
              runbook: docs/runbooks.md#synodmemberdown
