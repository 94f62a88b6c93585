# shellcheck shell=bash
# What all clusters share: DNS, an image registry, and the links between regions.

REGISTRY=registry.example.com
REGISTRY_ADDRESS=10.0.0.1

# Prints the configuration of CoreDNS. The TTLs are kubeadm's. Names of other regions resolve to pod addresses, in the
# forms of GKE's multi-cluster Services and of the component lb-per-pod. Those of the standard multi-cluster Services
# exist only for exported Services: provider.py writes them to a zone file. The registry has the only other name.
print_corefile() {
    local cluster label='([^.]+)' addresses
    addresses=$(clusters | sed 's/.*/10.&.0.1/' | xargs)
    local pod="^$label\\.$label" service="$label\\.$label\\.svc\\.clusterset\\.local\\.\$"
    for cluster in $(clusters); do
        cat <<END
cluster.local {
    bind 10.$cluster.0.1
    kubernetes {
        kubeconfig pki/admin-$cluster
        ttl 30
    }
    cache 30
}
$(region_of "$cluster").fleet:1053 {
    bind 127.0.0.1
    kubernetes {
        kubeconfig pki/admin-$cluster
        ttl 10
    }
}
$(region_of "$cluster").exports:1053 {
    bind 127.0.0.1
    file dns/exports-$cluster.zone {
        reload 1s
    }
}
END
    done
    cat <<END
clusterset.local synod.example.com {
    bind $addresses
    rewrite stop name regex $pod\.[^.]+\.$service {1}.{3}.{4}.svc.{2}.fleet. answer auto
    rewrite stop name regex $pod\.$service {1}.{3}.{4}.{2}.exports. answer auto
    rewrite stop name regex $pod\.synod\.example\.com\.\$ {1}.synod-peers.synod.svc.{2}.fleet. answer auto
    forward . 127.0.0.1:1053
}
$REGISTRY {
    bind $addresses
    hosts /dev/null {
        $REGISTRY_ADDRESS $REGISTRY
    }
}
. {
    bind $addresses
    template ANY ANY {
        rcode NXDOMAIN
    }
}
.:1053 {
    bind 127.0.0.1
    template ANY ANY {
        rcode NXDOMAIN
    }
}
END
}

# Runs in a new mount namespace.
exec_with_cluster_dns() {
    mount --bind "$CLUSTER_STATE/dns/resolv.conf" /etc/resolv.conf
    exec "$@"
}

# Its certificate is from the clusters' CA, and it requires no login.
start_registry() {
    ip address add $REGISTRY_ADDRESS/32 dev lo
    cat >/run/registry.yaml <<END
version: 0.1
storage: {filesystem: {rootdirectory: registry}}
http: {addr: "$REGISTRY_ADDRESS:443", tls: {certificate: pki/registry.crt, key: pki/registry.key}}
END
    supervise registry docker-registry serve /run/registry.yaml &
}

# disconnect CLUSTER: drops all packets between its machines and those of other clusters.
# Its API server stays reachable.
disconnect() {
    in_network nft --file - <<END
table ip disconnected$1 {
    chain filter {
        type filter hook forward priority -10
        ip saddr 10.$1.0.0/16 ip daddr != 10.$1.0.0/16 drop
        ip daddr 10.$1.0.0/16 ip saddr != 10.$1.0.0/16 drop
    }
}
END
}

reconnect() { in_network nft "add table ip disconnected$1; delete table ip disconnected$1"; }
