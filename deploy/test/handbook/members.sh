# shellcheck shell=bash disable=SC2154
# Changes the quorum system, and adds, replaces and removes a node.

create_cluster example --survive zone "${five_nodes[@]}"
system() { node_status 10.1.0.1 '.configurations[-1].configuration.system'; }
sixth() { node_status 10.1.0.1 ".members[] | select(.name == \"n6\") | $1"; }

follow docs/operating/survival-goals.md '--adapt'
printed 'survive a region'
shows 'any 1 region' synod status
follow docs/operating/survival-goals.md '--survive zone'
eventually equals 'weighted 4/4 of (1=2, 2=2, 3, 4, 5)' system

follow docs/operating/change-quorums.md 'apply --system majority'
eventually equals majority system
follow docs/operating/change-quorums.md 'one-region --dry-run'
printed 'weighted 4/4'
equals majority system
follow docs/operating/change-quorums.md '--export'
shows '^system = "majority"' cat cluster.toml
follow docs/operating/change-quorums.md 'member role' \
    --before 'synod member role n5 voter' 'shows "n5 .*acceptor" synod member list'
shows 'n5 .*voter' synod member list

follow docs/operating/add-node.md 'example --add-node'
eventually equals world at 10.3.0.2:2379 value hello
follow docs/operating/add-node.md 'start_with_document()'

incarnation=$(sixth .incarnation)
follow docs/operating/replace-node.md '/var/lib/synod/lost'
follow docs/operating/replace-node.md 'start_with_document n6 10.3.0.2'
eventually equals true sixth ".voter and .connected and .incarnation > $incarnation"
equals world at 10.3.0.2:2379 value hello
follow docs/operating/replace-node.md 'if it still answers'
follow docs/operating/replace-node.md 'replace n6 --address'
follow docs/operating/replace-node.md 'certs renew'
eventually equals true sixth '.voter and .connected'
equals world at 10.3.0.3:2379 value hello
shows 'n6.*https://10.3.0.3:2379' etcdctl member list

follow docs/operating/remove-node.md '--issued-before'
shows 'n6 .*certificates with notBefore earlier than' synod member revoked
wait_until_healthy
follow docs/operating/remove-node.md 'member remove n6'
printed 'node 6 \(n6\) may be switched off'
eventually equals '' sixth .name
follow docs/operating/remove-node.md 'systemctl stop'
wait_until_healthy
follow docs/operating/remove-node.md 'member allow'
printed 'node 6: no certificate is revoked, and it may join'
follow docs/operating/remove-node.md 'node 6: all certificates'
shows '\(6\) .*all certificates' synod member revoked

# The page says that this needs an open client port.
use_machines 10.1.0.1
fails client_port_operations etcdctl member add n6 --learner \
    --peer-urls 'http://10.3.0.2:7400?region=ap-northeast-1&name=n6'
restart_with 10.1.0.1 SYNOD_ADMIN_CLIENT_PORT_OPERATIONS=true
wait_until_healthy
follow docs/reference/behaviour/membership.md 'etcdctl member add'
shows 'n6 .*ap-northeast-1 .*learner' synod member list
shows '10.3.0.2:7400' cat n6.toml
