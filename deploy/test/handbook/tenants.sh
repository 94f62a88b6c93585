# shellcheck shell=bash disable=SC2154
# Adds a tenant with its own CA, renews that CA, and revokes a client.

follow docs/operating/tenants.md '--domain'
start_cluster shop
add_host_name 10.2.0.1 orders.synod.example
as_tenant() { # CLIENT COMMAND...
    ETCDCTL_CERT=orders/client-$1.pem ETCDCTL_KEY=orders/client-$1.key at orders.synod.example:2379 "${@:2}"
}

etcdctl put hello default
follow docs/operating/tenants.md '--own-ca'
printed 'orders is limited to 1.9 GiB'
equals world as_tenant app value hello
equals default value hello
is_rejected at orders.synod.example:2379 etcdctl get hello

synod certs client --dir orders --name other
follow docs/operating/tenants.md 'certs revoke'
eventually is_rejected as_tenant app etcdctl get hello
equals world as_tenant other value hello

cp orders/ca.pem old-ca.pem
follow docs/operating/tenants.md 'certs renew'
fails differ cmp old-ca.pem orders/ca.pem
openssl verify -CAfile orders/ca.pem orders/client-other.pem
