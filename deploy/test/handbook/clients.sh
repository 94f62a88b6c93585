# shellcheck shell=bash disable=SC2154
# Uses a cluster through etcdctl and the HTTP API, and finds out what fills it, loads it and slows it down.

follow docs/learn/choose-a-quorum-system.md 'quorum check'
printed 'phase 2.*smallest quorum has 2 of 5'
follow docs/reference/quorum-expressions.md 'quorum plan'
printed 'best of [0-9]+ systems: majority, led from us-east-1'

follow docs/install/binary.md 'synod dev' 'synod dev' 'synod dev & eventually etcdctl endpoint health'
equals world value hello
kill $!
wait

create_cluster example --node 10.1.0.1,us-east-1,a --node 10.1.0.2,us-east-1,b --node 10.2.0.1,us-east-1,c
etcdctl del hello
# etcdctl rejects a flag whose variable is set.
unset ETCDCTL_ENDPOINTS
follow docs/reference/clients.md 'put hello'
use_machines "${machines[@]}"
equals world value hello

etcdctl put app/a first
first=$(revision)
# Runs the block's watches side by side, each with its own log.
watches=()
start_watch() {
    etcdctl-3.5 watch "$@" >"watch-${#watches[@]}.log" &
    watches+=($!)
}
have_all_watches_seen() { etcdctl put app/a "$1" && equals '' find . -maxdepth 1 -name 'watch-*.log' -empty; }
follow docs/guarantees/watches.md '--prev-kv' 4711 "$first" 'etcdctl watch' start_watch
eventually have_all_watches_seen second
etcdctl put app/a third
for log in watch-{0..3}.log; do eventually grep -x third "$log"; done
kill "${watches[@]}"
wait
equals watch-1.log eval 'grep -lx first watch-{0,1,3}.log'
equals second eval 'tail -n 3 watch-2.log | head -n 1'

follow docs/reference/compaction.md 'etcdctl defrag' 'compaction 4711' "compaction $((first + 1))" 4711 "$(revision)"
fails 'has been compacted' etcdctl get app/a --rev $(($(revision) - 1))
equals 1 eval "grep -E '^https.*, [0-9]+' '$output' | cut -d , -f 2 | sort -u | wc -l"

etcdctl put old/a value
before=$(revision)
follow docs/outages/full-disk.md 'del --prefix old/'
equals '' value old/a
fails 'has been compacted' etcdctl get old/a --rev "$before"
synod keyspace create staging --home us-east-1
follow docs/outages/full-disk.md 'purge staging'
fails staging synod keyspace undelete staging

follow docs/guarantees/local-reads.md 'create flags' \
    --before 'synod keyspace reads default --at-leader' 'eventually shows "default .*local reads" synod keyspace list'
eventually equals flags eval "synod keyspace list | awk '/local reads/ { print \$2 }'"

follow docs/reference/sizing.md 'curl -s'
for metric in memory_budget disk_free disk_total; do printed "^synod_${metric}_bytes [1-9]"; done

# The reference shows a node without TLS and without a token.
printf 'cacert = %s\nheader = "Authorization: Bearer %s"\n' "$ETCDCTL_CACERT" "$(cat example/admin.token)" >.curlrc
node=(http://127.0.0.1 https://10.1.0.1)
synod keyspace create orders --home us-east-1
follow docs/reference/http-api.md "jq -c '{name" "${node[@]}"
printed '^\{"name":"n1","role":"[a-z]+","leader":[1-3],"healthy":true,"revision":[0-9]+\}'
synod quorum apply --system 'counts 2/2'
follow docs/reference/http-api.md '.epoch += 1' "${node[@]}"
eventually equals majority node_status 10.1.0.1 '.configurations | map(.configuration.system) | join(",")'
follow docs/reference/http-api.md '"writes":500' "${node[@]}"
eventually shows 'orders .*at most 500 writes' synod keyspace list
wait_until_healthy
follow docs/reference/http-api.md '"seconds":600' "${node[@]}"
shows 'n2 \(2\) +│ granted' synod maintenance
synod maintenance end n2
rm .curlrc

for version in 1 2 3; do etcdctl put /registry/configmaps/default/large "$version"; done
follow docs/operating/usage.md 'keyspace usage'
printed '^ +1 .* 3 +/registry/configmaps/$'
while etcdctl put /registry/pods/default/a value >/dev/null; do sleep 0.5; done &
follow docs/operating/usage.md 'top --duration'
kill $!
printed 'certificate:root at 10.0.0.1'
printed ' /registry/pods/$'
synod token create support --role viewer >viewer.token
follow docs/operating/usage.md 'support-bundle'
printed 'wrote support.tar.gz with 3 nodes'
shows slow-writes.json tar --list --file support.tar.gz

for machine in "${machines[@]}"; do restart_with "$machine" SYNOD_SYNC_DELAY=200ms; done
is_explained() { etcdctl put slow write && shows 'slow disk at n' synod top --slow; }
eventually is_explained
follow docs/operating/slow-writes.md 'top --slow'
printed 'default +slow disk at n'
