# shellcheck shell=bash disable=SC2154
# Runs a real kube-apiserver on Synod, and then the blocks that need no more of Kubernetes than its API.

block docs/reference/run-kubernetes.md SYNOD_LISTEN_KEYSPACES >node.env
create_cluster example "${five_nodes[@]}"
follow docs/reference/run-kubernetes.md 'keyspace create'
for name in events leases; do shows "$name +│ us-east-1" synod keyspace list; done
follow docs/reference/run-kubernetes.md 'keyspace goal'
for name in default events leases; do eventually shows "$name .*weighted" synod keyspace list; done
follow docs/reference/run-kubernetes.md 'certs client'

mapfile -t flags < <(block docs/reference/run-kubernetes.md --etcd-cafile)
openssl genrsa -out accounts.key 2048
echo secret,admin,1,system:masters >tokens.csv
kubectl config set-credentials admin --token secret
start_kubernetes() { # CONTEXT PORT KEY-PREFIX
    kube-apiserver "${flags[@]}" --etcd-prefix "$3" --secure-port "$2" --cert-dir "$1" --token-auth-file tokens.csv \
        --service-account-{key,signing-key}-file=accounts.key --service-account-issuer https://kubernetes.default.svc \
        --advertise-address 10.0.0.1 --service-cluster-ip-range 192.168.0.0/24 >"$1.log" 2>&1 &
    kubectl config set-cluster "$1" --server "https://10.0.0.1:$2" --certificate-authority "$1/apiserver.crt"
    kubectl config set-context "$1" --cluster "$1" --user admin
    eventually kubectl --context "$1" get --raw /readyz
}
start_kubernetes us-east-1 6443 /registry
kubectl config use-context us-east-1
eventually shows apiserver- kubectl -n kube-system get leases
follow docs/reference/run-kubernetes.md '/registry/leases/'
printed '^/registry/leases/kube-system/apiserver-'
equals '' etcdctl get --prefix --keys-only /registry/leases/

follow deploy/chart/README.md 'majority@us-east-1'
shows 'default .*2 of \(majority@' synod keyspace list

start_kubernetes eu-west-1 6444 /second
start_kubernetes ap-northeast-1 6445 /third
unset "${!SYNOD_@}" "${!ETCDCTL_@}"
for namespace in monitoring billing; do kubectl create namespace $namespace; done
secret() { # NAMESPACE NAME KEY [OPTION...]
    kubectl -n "$1" get secret "$2" "${@:4}" -o json | jq --raw-output ".data[\"$3\"] | @base64d"
}

follow dashboards/README.md 'create configmap'
shows '"synod-overview.json"' kubectl -n monitoring get configmaps --selector grafana_dashboard=1 -o json

follow docs/reference/kustomize.md 'create secret tls synod-ca'
equals "$(cat certs/ca.key)" secret synod synod-ca tls.key --context ap-northeast-1
follow docs/reference/behaviour/operator.md '--secret synod-operator-client'
secret synod synod-operator-client tls.crt | openssl verify -purpose sslclient -CAfile certs/ca.pem
follow docs/reference/behaviour/backups.md 'synod-backup-user'
equals backup:PASSWORD secret synod synod-backup-user user --context ap-northeast-1
follow deploy/chart/README.md 'certs ca --dir tls'
follow deploy/chart/README.md 'certs node --force --dir tls'
secret synod synod-tls tls.crt | openssl verify -verify_hostname synod.synod.svc -CAfile tls/ca.pem
kubectl -n synod delete secret synod-tls

follow docs/install/two-datacentres.md '--kubernetes'
for site in dc1 dc2; do
    shows 'replicas: 2' helm template synod deploy/chart -n synod -f shop/$site/values.yaml -f shop/$site/secrets.yaml
done
rm -r shop

regions=(us-east-1 eu-west-1 ap-northeast-1)
synod init shop --kubernetes --image registry.example.com/synod --network host-network --domain synod.example \
    --region={us-east-1,eu-west-1,ap-northeast-1}=3
for region in "${regions[@]}"; do
    kubectl --context "$region" -n synod delete configmap synod-authority
    helm --kube-context "$region" -n synod install synod deploy/chart --values="shop/$region/"{values,secrets}.yaml
done
follow docs/operating/certificates.md '--secret synod-client'
secret billing synod-client tls.crt | openssl verify -purpose sslclient -CAfile shop/ca/ca.pem
follow deploy/chart/README.md "{.data.token}"
equals "$(cat shop/admin.token)" cat admin.token

mv shop lost
follow docs/operating/kubernetes.md '--import-values'
for region in "${regions[@]}"; do
    secret synod synod-certificates ca.pem --context "$region" >trusted.pem
    equals 2 grep --count BEGIN trusted.pem
    for directory in lost shop; do openssl verify -CAfile trusted.pem $directory/ca/ca.pem; done
done

follow deploy/chart/README.md 'synod token hash'
fails differ cmp admin.token lost/admin.token
equals "$(synod token hash admin.token)" secret synod synod-operators token-hash
