# shellcheck shell=bash disable=SC2154
# Saves backup files, and restores them into a keyspace, over a keyspace, and into a new cluster.

echo SYNOD_LISTEN_KEYSPACES=monday=0.0.0.0:2479,orders=0.0.0.0:2579 >node.env
create_cluster example --survive zone "${five_nodes[@]}"
orders() { at 10.1.0.1:2579 "$@"; }
synod keyspace create orders --home us-east-1 --system majority
orders etcdctl put order/1 paid

follow docs/operating/backup.md 'save monday.snap'
printed '^revision +2$'
follow docs/operating/backup.md 'save tuesday.snap'
shows '^revision +2$' synod snapshot status tuesday.snap
follow docs/operating/backup.md '--all-keyspaces'
for name in default orders; do shows '^revision +2$' synod snapshot status backups/$name/*.snap; done
follow docs/operating/backup.md 'backup keygen'
synod snapshot save secret.snap --keyspace default --recipient "$(grep '^age1' "$output")"
fails identity synod snapshot status secret.snap
shows '^revision +2$' synod snapshot status secret.snap --identity backup.key

etcdctl put hello later
follow docs/operating/restore.md 'restore monday.snap'
follow docs/operating/restore.md '2479 etcdctl get'
printed '^world$'
equals later value hello
follow docs/operating/restore.md '--keyspace yesterday'
printed 'yesterday is led from eu-west-1'
synod keyspace undelete yesterday

orders etcdctl del order/1
orders etcdctl put other stays
follow docs/operating/restore.md '--prefix order/' 'synod backup' 'confirm synod backup'
equals paid orders value order/1
equals stays orders value other
follow docs/operating/restore.md 'the replaced state is saved' 'synod backup' 'confirm synod backup'
equals paid orders value order/1
equals '' orders value other

follow docs/operating/restore.md 'drain --force'
is_rejected etcdctl get hello
follow docs/operating/restore.md 'bootstrap --from monday.snap'
printed '^world$'
equals again value hello
