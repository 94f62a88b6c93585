# shellcheck shell=bash
# A machine: containerd, kube-proxy and a kubelet. Its disk survives a power cut.

# Machine N of cluster C has the ID C-N and the address 10.C.0.1N. Its pods are in 10.C.N.0/24.
ZONES=(a b c)

launch_machine() {
    # A power cut leaves these behind.
    find /sys/fs/cgroup/*/"machine-$1" -depth -type d -delete 2>/dev/null || true
    ip link delete "machine-$1" 2>/dev/null || true
    if has_cgroup_v2; then
        find "/sys/fs/cgroup/machine-$1" -depth -type d -delete 2>/dev/null || true
        exec_with_cgroup_v2 "/sys/fs/cgroup/machine-$1" "$SCRIPT" internal run_machine "$1" 3</proc/self/ns/net
    fi
    enter_child_cgroup "machine-$1" >/dev/null
    exec "${NEW_NAMESPACES[@]}" "$SCRIPT" internal run_machine "$1" 3</proc/self/ns/net
}

# connect_machine LINK ADDRESS POD_RANGE GATEWAY. File descriptor 3 is the router's network namespace.
connect_machine() {
    local router=(nsenter --net=/proc/self/fd/3 ip)
    "${router[@]}" link add "$1" up type veth peer name eth0 netns 1
    "${router[@]}" route add "$2/32" dev "$1" src "$4"
    "${router[@]}" route add "$3" via "$2" dev "$1" onlink src "$4"
    exec 3<&-
    ip address add "$2/32" dev eth0
    ip link set eth0 up
    ip route add default via "$4" dev eth0 onlink
}

# configure_machine POD_RANGE CLUSTER: writes the configuration files into the current directory.
configure_machine() {
    cat >cni/pods.conflist <<END
{
  "cniVersion": "0.4.0",
  "name": "pods",
  "plugins": [{"type": "ptp", "mtu": 1450, "ipam": {"type": "host-local", "subnet": "$1", "routes": [{"dst": "0.0.0.0/0"}]}}]
}
END
    install -D "$CLUSTER_STATE/pki/ca.crt" "registries/$REGISTRY/ca.crt"
    cat >containerd.toml <<END
version = 2
disabled_plugins = ["io.containerd.internal.v1.opt", "io.containerd.snapshotter.v1.aufs", "io.containerd.snapshotter.v1.btrfs"]

[plugins."io.containerd.grpc.v1.cri"]
cni = { bin_dir = "$CLUSTER_TOOLS/debian/usr/lib/cni", conf_dir = "$PWD/cni" }
disable_apparmor = true
registry = { config_path = "$PWD/registries" }
# Lowering an OOM score takes CAP_SYS_RESOURCE, which root lacks in many containers.
restrict_oom_score_adj = true
sandbox_image = "localhost/pause:1"
stats_collect_period = 60
END
    cat >kubelet.yaml <<END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
authentication:
  anonymous: {enabled: true}
  webhook: {enabled: false}
authorization: {mode: AlwaysAllow}
cgroupDriver: cgroupfs
clusterDNS: [10.$2.0.1]
clusterDomain: cluster.local
evictionHard: {imagefs.available: 0%, imagefs.inodesFree: 0%, memory.available: 0%, nodefs.available: 0%, nodefs.inodesFree: 0%}
failSwapOn: false
imageGCHighThresholdPercent: 100
makeIPTablesUtilChains: false
maxOpenFiles: $(ulimit -H -n)
oomScoreAdj: 0
resolvConf: ""
volumePluginDir: /var/lib/volume-plugins
END
    cat >kube-proxy.yaml <<END
apiVersion: kubeproxy.config.k8s.io/v1alpha1
kind: KubeProxyConfiguration
clientConnection: {kubeconfig: $CLUSTER_STATE/pki/admin-$2}
clusterCIDR: 10.$2.0.0/16
conntrack: {maxPerCore: 0, tcpCloseWaitTimeout: 0s, tcpEstablishedTimeout: 0s}
mode: nftables
oomScoreAdj: 0
END
}

run_machine() {
    local cluster=${1%-*} number=${1#*-} region
    local name=machine-$1 address=10.$cluster.0.1$number pods=10.$cluster.$number.0/24 zone=${ZONES[(number - 1) % 3]}
    region=$(region_of "$cluster")
    hostname "machine-$number"
    isolate_kernel
    connect_machine "$name" "$address" "$pods" "10.$cluster.0.1"
    mkdir -p "$CLUSTER_STATE/disks/$name"/{cni,lib,log}
    cd "$CLUSTER_STATE/disks/$name" || return
    # The addresses of the pods before a power cut.
    rm -rf lib/cni
    mount --bind lib /var/lib
    mount --bind log /var/log
    mount --make-rshared /
    configure_machine "$pods" "$cluster"
    supervise "containerd-$1" containerd --config=containerd.toml &
    wait_for 120 containerd ctr version
    import_images
    supervise "kube-proxy-$1" kube-proxy --config=kube-proxy.yaml &
    supervise "kubelet-$1" kubelet --config=kubelet.yaml --kubeconfig="$CLUSTER_STATE/pki/kubelet-$number-$cluster" --node-ip="$address" \
        --housekeeping-interval=30s --node-labels="topology.kubernetes.io/region=$region,topology.kubernetes.io/zone=$region-$zone" &
    wait
}

# on_machine ID COMMAND...
on_machine() {
    local launcher pid
    launcher=$(cat "$CLUSTER_STATE/pids/machine-$1")
    pid=$(in_control_plane grep -o '[0-9]\+' "/proc/$launcher/task/$launcher/children")
    in_control_plane nsenter --target "$pid" --ipc --mount --net --pid --uts "${@:2}"
}

power_off() {
    local launcher
    launcher=$(cat "$CLUSTER_STATE/pids/machine-$1")
    [ ! -e "$CLUSTER_STATE/stopped/machine-$1" ] || return 0
    touch "$CLUSTER_STATE/stopped/machine-$1"
    in_control_plane sh -c "kill -KILL $launcher"
}
