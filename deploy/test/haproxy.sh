#!/usr/bin/env bash
# Runs haproxy/haproxy.cfg unchanged in front of five nodes, and checks which node serves a long-lived client after each failure.
# Everything runs in namespaces that end with this script.
#
#     deploy/test/haproxy.sh SYNOD      SYNOD is the built binary
set -euo pipefail
synod=$(realpath "$1")
config=$(realpath "$(dirname "$0")/../haproxy/haproxy.cfg")
if [ "${2:-}" != --isolated ]; then
    exec unshare --map-root-user --net --pid --mount-proc --kill-child "$0" "$synod" --isolated
fi

work=$(mktemp -d)
nodes=()
finish() {
    local status=$?
    [ "$status" = 0 ] || tail -n 15 "$work"/*.log >&2
    kill -KILL "${nodes[@]}" 2>/dev/null || true
    wait "${nodes[@]}" 2>/dev/null || true
    rm -rf "$work"
}
trap finish EXIT
cd "$work"

hosts=([1]=10.1.0.1 10.1.0.2 10.2.0.1 10.2.0.2 10.3.0.1)
ip link set lo up
for host in "${hosts[@]}"; do ip address add "$host/32" dev lo; done
"$synod" init example --survive region --node=10.1.0.{1,2},us --node=10.2.0.{1,2},eu --node=10.3.0.1,ap >/dev/null
export ETCDCTL_API=3 ETCDCTL_ENDPOINTS=https://127.0.0.1:2379 ETCDCTL_CACERT=$work/example/ca/ca.pem
export ETCDCTL_CERT=$work/example/ca/client-root.pem ETCDCTL_KEY=$work/example/ca/client-root.key

# start NODE [OPTION...]
start() {
    local host=${hosts[$1]}
    "$synod" start --settings "example/n$1/synod.toml" --set="listen."{"peers=$host:7400","clients=$host:2379","http=$host:7480"} \
        "${@:2}" >>"n$1.log" 2>&1 &
    nodes[$1]=$!
}

# eventually WHAT COMMAND...
eventually() {
    local deadline=$((SECONDS + 120))
    until "${@:2}" >>client.log 2>&1; do
        [ "$SECONDS" -lt "$deadline" ] || { echo "FAILED: $1" >&2; exit 1; }
        sleep 0.5
    done
    echo "ok: $1"
}

# Succeeds if nodes that match the pattern serve five new connections in a row, and have sent the watch's latest event.
is_served_by() {
    for _ in {1..5}; do
        etcdctl put key value --write-out json | grep "\"member_id\":$1," || return
    done
    tail -n 1 watch.log | grep "\"member_id\":$1,"
}

for node in "${!hosts[@]}"; do start "$node" --bootstrap; done
mount -t tmpfs tmpfs /etc/haproxy
cp example/ca/ca.pem /etc/haproxy/synod-ca.pem
"$synod" certs client --dir example --name haproxy --offline >/dev/null
cat example/ca/client-haproxy.{pem,key} >/etc/haproxy/synod-client.pem
haproxy -db -f "$config" >haproxy.log 2>&1 &
eventually "the proxy accepts writes" etcdctl put key value
# Without keep-alives, only the proxy can move this client.
etcdctl watch key --keepalive-time 0 --write-out json >watch.log 2>>client.log &

eventually "clients use their own region" is_served_by '[12]'
kill -KILL "${nodes[1]}"
wait "${nodes[1]}" 2>/dev/null || true
eventually "they stay there when one node is killed" is_served_by 2
kill -STOP "${nodes[2]}"
eventually "they use the nearest backup when the other node freezes" is_served_by 3
start 1
eventually "they return with the first node of their region" is_served_by 1
