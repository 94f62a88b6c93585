# shellcheck shell=bash disable=SC2154
# Makes one of two replicas diverge, and repairs it.

echo SYNOD_LISTEN_KEYSPACES=orders=0.0.0.0:2479,orders-check=0.0.0.0:2579 >node.env
start_s3 backups
create_cluster example "${three_nodes[@]}"
synod keyspace create orders --home us-east-1 --regions us-east-1,eu-west-1 --backup cluster \
    --accept-risk one-node-stops
eventually is_archived orders 1
follow docs/outages/diverged-replicas.md 'keyspace compare$'
printed '^default: all replicas are equal'
printed '^orders: all replicas are equal'

at 10.1.0.1:2479 etcdctl put order/1 right-value
equals right-value at 10.2.0.1:2479 value order/1
crash 10.2.0.1
# Adding the polynomial to a value leaves its CRC-32C unchanged, like a memory error before the checksum.
ssh root@10.2.0.1 perl <<'END'
my $wrong = "right-value" ^ "\xf1\x76\xec\x05\x01";
for my $path (split /\n/, `grep -rlF right-value /var/lib/synod/node --exclude '*.sst'`) {
    open my $file, "+<", $path or die;
    read $file, my $bytes, 1 << 20;
    $bytes =~ s/right-value/$wrong/g;
    seek $file, 0, 0;
    print $file $bytes;
}
END
on 10.2.0.1 'find /var/lib/synod/node -mindepth 2 -name state -prune -exec rm -r {} +'
on 10.2.0.1 systemctl start synod
eventually at 10.1.0.1:2479 etcdctl put order/2 paid
eventually fails 'not known to be equal' synod keyspace compare orders
eventually shows disputed admin_get 10.1.0.1 /keyspaces/orders/v1/comparison

follow docs/outages/diverged-replicas.md '--consistency s' 4711 2 :2379 :2479 diff 'fails right-value diff'
follow docs/outages/diverged-replicas.md '--trust n1'
eventually equals right-value at 10.2.0.1:2479 value order/1
eventually synod keyspace compare orders

eventually is_archived orders "$(at 10.1.0.1:2479 revision)"
follow docs/outages/diverged-replicas.md '--skip-digest-check'
equals right-value at 10.1.0.1:2579 value order/1
