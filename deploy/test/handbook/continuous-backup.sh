# shellcheck shell=bash disable=SC2154
# Archives to a bucket, and restores and rolls back to earlier points.

echo SYNOD_LISTEN_KEYSPACES=orders=0.0.0.0:2479,orders-before=0.0.0.0:2579 >node.env
start_s3 backups new-backups
create_cluster example "${three_nodes[@]}"
orders() { at 10.1.0.1:2479 "$@"; }
synod keyspace create orders --home us-east-1
eventually is_archived orders 1
for number in 1 2 3; do orders etcdctl put order/$number paid; done
eventually is_archived orders 4
good_time=$(date --utc +%FT%T.%3NZ)
orders etcdctl del --prefix order/
eventually is_archived orders 5
eventually is_archived default 2

follow docs/operating/backup.md 'synod backup list'
printed '│ default .* to 2 '
printed '│ orders .* to 5 '
follow docs/operating/backup.md 'synod backup drill'
printed '^orders: ok; revision 5 has the live hash'

follow docs/operating/restore.md '10 minutes ago' '10 minutes ago' "$good_time"
equals paid at 10.1.0.1:2579 value order/3
follow docs/operating/restore.md '--dry-run' 2026-12-31T02:51:55Z "$good_time"
printed 'orders is at revision 5, and returns to revision 4'
equals '' orders value order/3
follow docs/operating/restore.md '$ synod backup rollback orders --revision 4' 'synod backup' 'confirm synod backup'
equals paid orders value order/3

follow docs/reference/behaviour/restore.md '--bucket-region' 81422 4
shows '^revision +4$' synod snapshot status orders.snap
rm orders.snap

for machine in "${machines[@]}"; do restart_with "$machine" SYNOD_BACKUP_URL=s3://new-backups/synod; done
eventually orders etcdctl put order/4 paid
eventually is_archived orders "$(orders revision)"
follow docs/reference/behaviour/backups.md '--previous-url' 81422 3 s3://old-backups s3://backups
shows '^revision +3$' synod snapshot status orders.snap
