# shellcheck shell=bash
# The control plane and DNS. Their network namespace is also the router between the machines.

CONTROL_PLANE_ADDRESS=10.1.0.1
SERVICE_NETWORK=10.101.0.0/24

# add_user NAME GROUP KUBECONFIG
add_user() {
    local token
    token=$(openssl rand -hex 16)
    echo "$token,$1,$1,$2" >>pki/tokens
    install -m 600 /dev/stdin "$3" <<END
apiVersion: v1
kind: Config
current-context: local
clusters:
  - {name: local, cluster: {server: "https://$CONTROL_PLANE_ADDRESS:6443", certificate-authority: "$CLUSTER_STATE/pki/ca.crt"}}
users:
  - {name: user, user: {token: "$token"}}
contexts:
  - {name: local, context: {cluster: local, user: user}}
END
}

create_credentials() {
    local number issue=(openssl req -x509 -nodes -days 2 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1)
    {
        "${issue[@]}" -subj /CN=kubernetes-ca -keyout pki/ca.key -out pki/ca.crt
        "${issue[@]}" -subj /CN=apiserver -keyout pki/apiserver.key -out pki/apiserver.crt -CA pki/ca.crt -CAkey pki/ca.key \
            -addext basicConstraints=CA:FALSE \
            -addext "subjectAltName=DNS:kubernetes.default.svc,IP:$CONTROL_PLANE_ADDRESS,IP:${SERVICE_NETWORK%.*}.1"
    } 2>logs/openssl.log
    add_user admin system:masters "$KUBECONFIG"
    for number in $(machines); do add_user "system:node:machine-$number" system:nodes "pki/machine-$number"; done
}

run_control_plane() {
    local number
    isolate_kernel
    # Only the state directory is writable.
    mount --bind "$CLUSTER_STATE" "$CLUSTER_STATE"
    mount -o remount,bind,ro /
    mount --bind /dev/null /dev/kmsg
    echo "nameserver $CONTROL_PLANE_ADDRESS" >/run/resolv.conf
    mount --bind /run/resolv.conf /etc/resolv.conf
    export HOME=/run TMPDIR=/run
    cd "$CLUSTER_STATE" || return
    mount -t tmpfs tmpfs etcd
    ip address add "$CONTROL_PLANE_ADDRESS/32" dev lo

    supervise etcd etcd --data-dir=etcd --logger=zap --log-level=warn &
    supervise apiserver kube-apiserver --etcd-servers=http://127.0.0.1:2379 \
        --bind-address="$CONTROL_PLANE_ADDRESS" --advertise-address="$CONTROL_PLANE_ADDRESS" --service-cluster-ip-range="$SERVICE_NETWORK" \
        --tls-cert-file=pki/apiserver.crt --tls-private-key-file=pki/apiserver.key --token-auth-file=pki/tokens --authorization-mode=Node,RBAC \
        --service-account-issuer=https://kubernetes.default.svc --service-account-key-file=pki/apiserver.crt \
        --service-account-signing-key-file=pki/apiserver.key --kubelet-preferred-address-types=InternalIP \
        --enable-aggregator-routing --enable-priority-and-fairness=false &
    wait_for 300 "the API server" kubectl get --raw /readyz
    local client=(--kubeconfig="$KUBECONFIG" --leader-elect=false --secure-port=0)
    supervise scheduler kube-scheduler "${client[@]}" &
    supervise controllers kube-controller-manager "${client[@]}" --root-ca-file=pki/ca.crt \
        --service-account-private-key-file=pki/apiserver.key --flex-volume-plugin-dir=/run/flex &
    # The times to live are kubeadm's. Names outside the cluster do not exist.
    cat >/run/Corefile <<END
cluster.local {
    bind $CONTROL_PLANE_ADDRESS
    kubernetes {
        kubeconfig $KUBECONFIG
        ttl 30
    }
    cache 30
}
. {
    bind $CONTROL_PLANE_ADDRESS
    template ANY ANY {
        rcode NXDOMAIN
    }
}
END
    supervise dns coredns -conf /run/Corefile &
    supervise provider python3 -B "$HERE/provider.py" "https://$CONTROL_PLANE_ADDRESS:6443" &
    for number in $(machines); do supervise "machine-$number" "$SCRIPT" internal launch_machine "$number" & done
    # This is the first process of the PID namespace: its end ends all others.
    sleep "$CLUSTER_LIFETIME"
}
