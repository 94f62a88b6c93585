# shellcheck shell=bash disable=SC2154
# Abandons a recovery, and then rescues the data of a cluster without a quorum.

echo SYNOD_LISTEN_KEYSPACES=orders=0.0.0.0:2479 >node.env
start_s3 backups
create_cluster example "${three_nodes[@]}"
synod keyspace create orders --home us-east-1 --system majority
at 10.3.0.1:2479 etcdctl put order/1 original
equals original at 10.3.0.1:2479 value order/1
eventually is_archived orders 2
link() { # add|del
    for machine in 10.{1,2}.0.1; do
        partition "$1" "$machine" 10.3.0.1
        partition "$1" 10.3.0.1 "$machine"
    done
}

link add
use_machines 10.3.0.1
eventually equals n3 node_status 10.3.0.1 '[.members[] | select(.connected) | .name] | join(" ")'
synod recover --lost n1,n2 --yes --accept-risk lost-writes
at 10.3.0.1:2479 etcdctl put order/1 recovered
recovered=$(at 10.3.0.1:2479 revision)
eventually is_archived orders "$recovered"
follow docs/outages/abandon-a-recovery.md '--allow-stale'
shows "^revision +$recovered$" synod snapshot status orders.snap
rm orders.snap
follow docs/outages/abandon-a-recovery.md '/var/lib/synod/abandoned'
link del
on 10.3.0.1 systemctl start synod
use_machines "${machines[@]}"
wait_until_healthy
eventually equals original at 10.3.0.1:2479 value order/1
follow docs/outages/abandon-a-recovery.md 'synod backup list'
printed 'the history of an abandoned recovery. Move it out of the archive: s3://backups/synod/example-'

# Two disks then lack an election quorum.
synod quorum apply --system 'counts 3/2' --accept-risk one-node-stops
etcdctl put hello last
last=$(revision)
crash 10.2.0.1
crash 10.3.0.1
eventually fails allow-stale synod snapshot save orders.snap --keyspace orders --endpoints 10.1.0.1:7480
follow docs/reference/behaviour/backups.md '--allow-stale'
shows '^revision +2$' synod snapshot status orders.snap

crash 10.1.0.1
install_binary 10.3.0.2
on 10.3.0.2 mkdir /disks
scp -r example root@10.3.0.2:/root/
for node in 1 3; do scp -r root@10.$node.0.1:/var/lib/synod/node root@10.3.0.2:/disks/n$node; done
follow_on 10.3.0.2 docs/outages/disaster-recovery.md '/disks/n1'
printed 'No acknowledged write is lost'
shows "^revision +$last$" on 10.3.0.2 synod snapshot status rescued.snap
