# shellcheck shell=bash disable=SC2154
# Issues, renews and revokes certificates and tokens, rotates the CA, and enables authentication.

create_cluster example "${five_nodes[@]}"
as_billing() { ETCDCTL_CERT=example/ca/client-billing.pem ETCDCTL_KEY=example/ca/client-billing.key "$@"; }
served_key() { curl --silent --cacert "$ETCDCTL_CACERT" --pinnedpubkey "$2" "https://$1:7480/livez"; }

follow docs/operating/security.md '--name billing'
printed '^world$'

synod member update n1 --client-url http://10.1.0.1:2379
follow docs/operating/certificates.md 'member update'
shows 'n1.*https://10.1.0.1:2379' etcdctl member list

follow docs/operating/security.md '--host db1.example.com'
openssl x509 -in example/n5/certificates/node.pem -pubkey -noout >old-key.pem
served_key 10.3.0.1 old-key.pem
follow docs/operating/certificates.md 'copy_certificates()'
openssl x509 -in example/n5/certificates/node.pem -pubkey -noout >new-key.pem
fails differ cmp old-key.pem new-key.pem
served_key 10.3.0.1 new-key.pem
add_host_name 10.1.0.1 db1.example.com
equals world at db1.example.com:2379 value hello

cp example/ca/ca.pem old-ca.pem
finish_step() {
    copy_certificates
    eventually synod certs status --dir example
    for machine in "${machines[@]}"; do
        equals world at "$machine:2379" value hello
        equals world as_billing at "$machine:2379" value hello
    done
}
follow docs/operating/certificates.md 'rotate-ca'
printed 'Step 1 of 3'
finish_step
follow docs/operating/certificates.md 'rotate-ca'
printed 'Step 2 of 3'
finish_step
follow docs/operating/certificates.md 'rotate-ca'
printed 'Step 3 of 3'
finish_step
follow docs/operating/certificates.md 'rotate-ca'
fails 'certificate' curl --cacert old-ca.pem https://10.1.0.1:7480/livez
follow docs/operating/certificates.md '^synod certs status'
printed 'All members have loaded the peer certificates and CAs of example'

follow docs/operating/certificates.md 'certs revoke'
is_rejected as_billing etcdctl get hello
equals world value hello

cp example/admin.token old.token
follow docs/operating/security.md 'token replace'
fails 'token' synod log-level info --token-file old.token
synod log-level info
follow docs/operating/security.md 'token create oncall'
printed 'oncall .*viewer'
eventually fails 'token' synod token list --token-file oncall.token

follow docs/operating/security.md 'auth enable'
etcdctl --user ann:password put orders/1 paid
fails 'permission denied' etcdctl --user ann:password get hello
