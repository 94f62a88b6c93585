# shellcheck shell=bash disable=SC2154
# Migrates a real etcd into a keyspace and back, opens a copy whose etcd is lost, and converts snapshots.

create_cluster shop --domain synod.example "${three_nodes[@]}"
add_host_name 10.2.0.1 orders.synod.example
orders() { at orders.synod.example:2379 "$@"; }
# Before etcd 3.5, etcdctl has these commands.
command -v etcdutl >/dev/null || etcdutl() { etcdctl "$@"; }

ip address add 10.9.0.1/8 dev lan
synod certs ca --dir etcd --cluster etcd
synod certs node --dir etcd --cluster etcd --node 1 --region old --host 10.9.0.1
synod certs client --dir etcd --name client
cp etcd/ca.pem ca.crt
cp etcd/client-client.pem client.crt
cp etcd/client-client.key client.key
old() { ETCDCTL_CACERT=ca.crt ETCDCTL_CERT=client.crt ETCDCTL_KEY=client.key at 10.9.0.1:2379 "$@"; }
start_etcd() { # DIRECTORY SCHEME
    etcd --name m1 --data-dir "$1" --{listen,advertise}-client-urls="$2://10.9.0.1:2379" --client-cert-auth \
        --cert-file etcd/node-1.pem --key-file etcd/node-1.key --trusted-ca-file ca.crt >>etcd.log 2>&1 &
    etcd=$!
}
stop() { kill "$1" && { wait "$1" || true; }; } # PROCESS
tls=(--cacert ca.crt --cert client.crt --key client.key --synod-cacert shop/ca/ca.pem)

start_etcd first https
eventually old etcdctl endpoint health
for number in 1 2 3; do old etcdctl put order/$number paid; done
follow docs/operating/migrate-from-etcd.md '--home eu-west-1' '--home eu-west-1' '--home eu-west-1 &'
eventually printed 'in sync at revision 4; all 3 keys compared'
is_rejected orders etcdctl get order/1
stop $!
synod migrate https://10.9.0.1:2379 "${tls[@]}" --keyspace orders --switch --yes
fails 'corrupt|space' old etcdctl put order/4 paid
stop $etcd
orders etcdctl put order/4 paid

follow docs/operating/migrate-from-etcd.md '--rollback'
printed 'orders is frozen at revision 5'
is_rejected orders etcdctl put order/5 paid
start_etcd back https
eventually equals paid old value order/4
equals 5 old revision

synod keyspace delete orders
synod keyspace purge orders
synod migrate https://10.9.0.1:2379 "${tls[@]}" --keyspace orders >migrate.log 2>&1 &
eventually grep 'in sync at revision 5' migrate.log
stop $!
old etcdctl user add ann:password
old etcdctl snapshot save etcd.db
stop $etcd
follow docs/reference/behaviour/migration.md '--users-from'
equals paid orders value order/4
equals ann orders etcdctl user list

synod snapshot save monday.snap --keyspace default
follow docs/reference/behaviour/migration.md 'snapshot convert'
shows '^revision +5$' synod snapshot status orders.snap
shows '"revision":2,' etcdutl snapshot status monday.db --write-out json
shows '^revision +1000000002$' synod snapshot status later.snap

start_etcd plain http
plain() { env -u ETCDCTL_CACERT -u ETCDCTL_CERT -u ETCDCTL_KEY ETCDCTL_ENDPOINTS=http://10.9.0.1:2379 etcdctl "$@"; }
eventually plain put order/1 paid
follow docs/reference/behaviour/migration.md 'maintenance/alarm'
fails 'corrupt|space' plain put order/2 paid
fails 'corrupt' plain del order/1
