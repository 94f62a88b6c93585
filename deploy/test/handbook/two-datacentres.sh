# shellcheck shell=bash disable=SC2154
# Recovers from the loss of each of two datacentres, once with lost writes, and takes their nodes back.

echo SYNOD_LISTEN_KEYSPACES=orders=0.0.0.0:2479 >node.env
follow docs/install/two-datacentres.md '--home dc1'
start_cluster shop
link() { # add|del
    for machine in 10.1.0.{1,2}; do partition "$1" "$machine" 10.2.0.0/16; done
    for machine in 10.2.0.{1,2}; do partition "$1" "$machine" 10.1.0.0/16; done
}
voters() { node_status "$1" '[.members[] | select(.voter and .connected) | .name] | join(" ")'; }
wait_for_fences() { for machine; do eventually on "$machine" test -d /var/lib/synod/node/fenced; done; }

link add
use_machines 10.2.0.{1,2}
eventually fails 'WRITES DO NOT WORK' synod status --check
follow docs/install/two-datacentres.md '--lost dc1'
printed 'no acknowledged write is lost'
equals world value hello
etcdctl put without dc1
link del
wait_for_fences 10.1.0.{1,2}
follow docs/install/two-datacentres.md '--rejoin dc1'
eventually equals 'n1 n2 n3 n4' voters 10.2.0.1
equals dc1 at 10.1.0.1:2379 value without

use_machines 10.1.0.{1,2}
wait_until_healthy
synod keyspace create orders --home dc2 --system 'counts 3/2' --accept-risk one-zone
at 10.1.0.1:2479 etcdctl put order/1 kept
equals kept at 10.1.0.1:2479 value order/1
link add
at 10.2.0.1:2479 etcdctl put order/2 lost
eventually fails 'WRITES DO NOT WORK' synod status --check
# The page tells the reader to add the flags that the results need.
follow docs/outages/disaster-recovery.md 'dc2 --dry-run' --dry-run '--dry-run --accept-risk lost-writes'
printed 'default +no acknowledged write is lost'
printed 'orders +writes after revision 2 may be lost'
follow docs/outages/disaster-recovery.md '--lost dc2 --yes' --yes '--yes --accept-risk lost-writes'
equals kept at 10.1.0.1:2479 value --prefix order/
link del
wait_for_fences 10.2.0.{1,2}
follow_on 10.2.0.1 docs/outages/disaster-recovery.md '--inspect'
shows 'order/2|b3JkZXIvMg' on 10.2.0.1 cat lost-writes/orders.changes.jsonl
follow docs/outages/disaster-recovery.md '--rejoin dc2'
eventually equals 'n1 n2 n3 n4' voters 10.1.0.1
eventually equals kept at 10.2.0.1:2479 value --prefix order/
follow docs/outages/disaster-recovery.md '--delete-fenced' 'dc2 --yes' 'dc2 --yes --accept-risk lost-writes'
eventually equals '' on 10.2.0.1 find /var/lib/synod/node -path '"*/fenced/*"'

synod keyspace delete orders
synod keyspace purge orders
synod member remove n4 --accept-risk one-zone
synod init shop --add-node 10.3.0.1,dc2
start_node shop/n5 10.3.0.1
eventually admin_get 10.3.0.1 /readyz
shows 'n5 .*learner' synod member list
follow docs/install/two-datacentres.md 'promote n5'
eventually equals 'n1 n2 n3 n5' voters 10.1.0.1
