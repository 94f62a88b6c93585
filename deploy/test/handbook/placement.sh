# shellcheck shell=bash disable=SC2154
# Keeps keyspaces in two of three regions, and gives one its own bucket.

echo SYNOD_LISTEN_KEYSPACES=orders=0.0.0.0:2479,users=0.0.0.0:2579 >node.env
create_cluster example --node 10.1.0.1,us-east-1,a --node 10.2.0.1,eu-west-1,a --node 10.2.0.2,eu-west-1,b \
    --node 10.3.0.1,eu-central-1,a --node 10.3.0.2,eu-central-1,b

follow docs/operating/placement.md 'keyspace create'
at 10.2.0.1:2479 etcdctl put order/1 paid
equals paid at 10.3.0.1:2479 value order/1
is_rejected at 10.1.0.1:2479 etcdctl get order/1

synod keyspace create users --home us-east-1
at 10.1.0.1:2579 etcdctl put ann clerk
is_placed() { shows 'users.*placed in' synod keyspace list && is_rejected at 10.1.0.1:2579 etcdctl get ann; }
follow docs/operating/placement.md '--all-nodes' --before 'synod keyspace place users --all' 'eventually is_placed'
eventually equals clerk at 10.1.0.1:2579 value ann

start_s3 backups eu-backups
mapfile -t variables <node.env
for machine in "${machines[@]}"; do restart_with "$machine" "${variables[@]}"; done
wait_until_healthy
is_in_own_bucket() {
    rm -f orders.snap
    synod backup restore orders --latest --out orders.snap --url s3://eu-backups/synod &&
        shows "^revision +$(at 10.2.0.1:2479 revision)$" synod snapshot status orders.snap
}
follow dashboards/runbooks/SynodContinuousBackupExcluded.md '--backup-url'
eventually is_in_own_bucket
synod keyspace place orders --regions eu-west-1,eu-central-1 --backup none
at 10.2.0.1:2479 etcdctl put order/2 paid
follow docs/operating/backup.md '--backup-url'
eventually is_in_own_bucket
