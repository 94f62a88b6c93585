# shellcheck shell=bash disable=SC2154
# Manages keyspaces on six nodes in three regions, and then loses one of the regions for good.

echo SYNOD_LISTEN_KEYSPACES=orders=0.0.0.0:2479,mail=0.0.0.0:2579 >node.env
create_cluster example "${five_nodes[@]}" --node 10.3.0.2,ap-northeast-1,b
orders() { at 10.1.0.1:2479 "$@"; }
is_unlimited() { shows 'orders .*[0-9] +│ +│$' synod keyspace list; }
is_limited() { shows "orders .*$1" synod keyspace list; }

follow docs/operating/keyspaces.md 'keyspace create'
printed 'orders +│ eu-west-1 +│ eu-west-1 .*counts 5/2'
orders etcdctl put order/1 paid
equals '' value order/1
follow docs/operating/keyspaces.md 'keyspace move'
shows 'orders +│ us-east-1 +│ us-east-1' synod keyspace list
follow docs/operating/keyspaces.md '--writes 500' \
    --before 'synod keyspace limit orders --none' 'eventually is_limited 500'
eventually is_unlimited
follow docs/operating/keyspaces.md '--size-limit 2GiB' \
    --before 'synod keyspace limit orders --size-limit 0' 'eventually is_limited GiB'
eventually is_unlimited

mkdir backups
synod snapshot save --all-keyspaces --out backups
orders etcdctl put order/1 mistake
follow docs/operating/keyspaces.md 'backup rollback'
equals paid orders value order/1

follow docs/operating/keyspaces.md 'keyspace delete'
# Writes end with the command. A follower serves reads until it has applied the deletion.
fails 'deleted' orders etcdctl put order/1 late
eventually fails 'is deleted' orders etcdctl get order/1
synod keyspace undelete orders
eventually equals paid orders value order/1

synod keyspace move orders --home eu-west-1
for name in mail bills; do synod keyspace create $name --home eu-west-1; done
at 10.1.0.1:2579 etcdctl put letter sent
orders etcdctl put order/2 paid
equals paid orders value order/2
crash 10.2.0.1
crash 10.2.0.2
use_machines 10.1.0.1 10.1.0.2 10.3.0.1 10.3.0.2
eventually etcdctl put region lost
eventually at 10.1.0.1:2579 etcdctl put region lost
eventually fails 'WRITES DO NOT WORK' synod status --check

follow docs/outages/disaster-recovery.md 'recover --unsafe --keyspace orders'
shows 'checksum.*ok' synod snapshot status orders.snap
follow docs/outages/disaster-recovery.md 'quorum apply'
for name in mail bills; do shows "$name .*majority" synod keyspace list; done
follow docs/outages/disaster-recovery.md 'member remove'
equals 'n1 n2 n5 n6' node_status 10.1.0.1 '[.members[].name] | join(" ")'
follow docs/outages/disaster-recovery.md 'keyspace purge'
equals paid orders value order/2
orders etcdctl put order/3 paid
equals sent at 10.1.0.1:2579 value letter
wait_until_healthy
