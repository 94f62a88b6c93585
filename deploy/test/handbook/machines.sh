# shellcheck shell=bash disable=SC2154
# Installs five nodes, and then observes, restarts and upgrades them.

follow docs/install/machines.md 'synod init'
printed 'with the quorum system weighted 4/4 of \(1=2, 2=2, 3, 4, 5\)'
follow docs/install/machines.md 'systemd/install'
fails inactive on 10.3.0.1 systemctl is-active synod
follow docs/install/machines.md 'systemctl enable'
equals active on 10.3.0.1 systemctl is-active synod
follow docs/install/machines.md 'synod bootstrap'
printed 'created the cluster with n1, n2, n3, n4, n5'
follow docs/install/machines.md 'etcdctl put'
printed '^world$'
is_rejected env -u ETCDCTL_CERT -u ETCDCTL_KEY etcdctl put intruder here
equals '' value intruder

follow docs/operating/status.md 'export SYNOD_ENDPOINTS'
wait_until_healthy
follow docs/operating/status.md 'synod quorum show'
printed '^writes work; a new leader can be elected; any 1 node may still be lost'
printed 'weighted 4/4'
follow docs/operating/status.md 'jq -e'
printed '^true$'
follow docs/operating/status.md 'move-leader --to'
printed 'transferred from node [0-9] to node 3'
printed 'transferred from node 3 to node'
follow docs/operating/status.md 'log-level debug' \
    --before 'synod log-level --reset' 'shows debug synod log-level --endpoints 10.1.0.1:7480'
shows info synod log-level --endpoints 10.1.0.1:7480

follow docs/install/monitoring.md 'mkdir -p monitoring' \
    'file=monitoring/prometheus.yaml' 'file=monitoring/prometheus.yaml --storage.tsdb.path=tsdb >prometheus.log 2>&1 &'
eventually shows '"5"\]' curl --silent http://127.0.0.1:9090/api/v1/query --data 'query=sum(up)'
shows SynodCertificateExpiring curl --silent http://127.0.0.1:9090/api/v1/rules
kill $!
wait

process() { on "$1" cat /run/synod.pid; }
before=$(process 10.1.0.2)
follow docs/operating/restarts.md '10.1.0.2 systemctl restart'
[ "$(process 10.1.0.2)" != "$before" ]
before=$(process 10.3.0.1)
follow docs/operating/restarts.md 'dpkg --install'
[ "$(process 10.3.0.1)" != "$before" ]
wait_until_healthy
follow docs/operating/restarts.md 'maintenance request'
printed 'n4 \(4\) +│ granted'
printed 'n4 is not in maintenance'
before=$(process 10.3.0.1)
follow docs/operating/restarts.md 'systemctl stop synod &'
[ "$(process 10.3.0.1)" != "$before" ]
printed '^world$'

wait_until_healthy
follow docs/outages/troubleshooting.md 'disk check'
printed 'healthy: no damage was found'
wait_until_healthy
