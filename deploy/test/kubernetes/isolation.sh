# shellcheck shell=bash
# Namespaces and cgroups. The control plane has its own; those of each machine are nested in them.

CGROUP_CONTROLLERS=(blkio cpu cpuacct cpuset devices freezer memory pids systemd)
CGROUP_V2_CONTROLLERS=(cpu cpuset io memory pids)
OTHER_NAMESPACES=(--ipc --mount --net --pid --uts --fork --kill-child --mount-proc)
NEW_NAMESPACES=(unshare --cgroup "${OTHER_NAMESPACES[@]}")
# Four times the default, so that probes do not time out beside a compiler.
CPU_SHARES=4096
CPU_WEIGHT=400

# The first process in the control plane's namespaces. Killing it stops all clusters.
init_pid() {
    local launcher
    launcher=$(cat "$CLUSTER_STATE/cluster.pid" 2>/dev/null) || return 1
    grep -q -s -F run_control_plane "/proc/$launcher/cmdline" || return 1
    grep -o '[0-9]\+' "/proc/$launcher/task/$launcher/children"
}

in_network() {
    local pid
    pid=$(init_pid) || fail "no cluster runs in $CLUSTER_STATE"
    nsenter --target "$pid" --net "$@"
}

in_control_plane() { in_network --mount --pid "$@"; }

# Prints the line of /proc/self/cgroup for a controller: ID:CONTROLLERS:PATH.
cgroup_of() { grep -E "^[0-9]+:([^:]*[,=])?$1(,[^:]*)?:" /proc/self/cgroup; }

has_cgroup_v2() { [ -e /sys/fs/cgroup/cgroup.controllers ]; }

# Fails if the cgroups of this machine cannot run a kubelet.
check_cgroups() {
    local controller
    if has_cgroup_v2; then
        # Only the real root lacks this file. A container's root has processes, so it cannot pass controllers on.
        [ ! -e /sys/fs/cgroup/cgroup.type ] || fail "cannot use cgroup v2 inside a container"
        for controller in "${CGROUP_V2_CONTROLLERS[@]}"; do
            grep -q -w "$controller" /sys/fs/cgroup/cgroup.controllers || fail "needs the cgroup controller $controller"
        done
    else
        for controller in "${CGROUP_CONTROLLERS[@]}"; do
            [ -w "/sys/fs/cgroup/$controller/tasks" ] || fail "needs the cgroup controller $controller"
        done
    fi
}

# enable_controllers DIRECTORY: passes all controllers of a cgroup v2 on to its children.
enable_controllers() {
    local controllers
    read -r -a controllers <"$1/cgroup.controllers"
    echo "${controllers[@]/#/+}" >"$1/cgroup.subtree_control"
}

# exec_with_cgroup_v2 DIRECTORY COMMAND...: runs the command in new namespaces, whose root cgroup is the directory.
# That is a child of the current root, because a cgroup with processes cannot pass controllers on.
exec_with_cgroup_v2() {
    enable_controllers /sys/fs/cgroup
    mkdir -p "$1/init"
    echo $CPU_WEIGHT >"$1/cpu.weight"
    echo $$ >"$1/cgroup.procs"
    exec unshare --cgroup "$SCRIPT" internal exec_in_leaf_cgroup "$@"
}

# Empties the new root for the same reason. This must precede the PID namespace, which cannot see its parent `unshare`.
exec_in_leaf_cgroup() {
    echo $$ >"$1/init/cgroup.procs"
    enable_controllers "$1"
    exec unshare "${OTHER_NAMESPACES[@]}" "${@:2}"
}

# enter_child_cgroup NAME: moves the script into a new child of its cgroup, for every controller, and prints the directories.
enter_child_cgroup() {
    local controller parent
    for controller in "${CGROUP_CONTROLLERS[@]}"; do
        parent=/sys/fs/cgroup/$controller$(cgroup_of "$controller" | cut -d : -f 3-)
        parent=${parent%/}
        # Two controllers may share a hierarchy.
        [[ $parent != */"$1" ]] || continue
        mkdir -p "$parent/$1"
        case $controller in
            cpu) echo $CPU_SHARES >"$parent/$1/cpu.shares" ;;
            cpuset)
                cat "$parent/cpuset.cpus" >"$parent/$1/cpuset.cpus"
                cat "$parent/cpuset.mems" >"$parent/$1/cpuset.mems"
                ;;
        esac
        echo $$ >"$parent/$1/cgroup.procs"
        echo "$parent/$1"
    done
}

# Called first in new namespaces. Afterwards no process in them can change the host's cgroups or kernel settings.
isolate_kernel() {
    local controller setting copy version=1
    if has_cgroup_v2; then version=2; fi
    mount -t tmpfs tmpfs /run
    mount -t sysfs -o ro sysfs /sys
    if [ $version = 2 ]; then
        mount -t cgroup2 cgroup2 /sys/fs/cgroup
    else
        mount -t tmpfs -o mode=755 tmpfs /sys/fs/cgroup
        for controller in "${CGROUP_CONTROLLERS[@]}"; do
            mkdir "/sys/fs/cgroup/$controller"
            mount -t cgroup -o "$(cgroup_of "$controller" | cut -d : -f 2)" cgroup "/sys/fs/cgroup/$controller"
        done
    fi
    # /proc/sys/net belongs to the network namespace, and stays writable.
    mount --bind /proc/sys/net /proc/sys/net
    mount --rbind /proc/sys /proc/sys
    mount -o remount,bind,ro /proc/sys
    # A kubelet insists on these values, so it is shown files that have them.
    for setting in kernel/keys/root_maxbytes=25000000 kernel/keys/root_maxkeys=1000000 kernel/panic=10 kernel/panic_on_oops=1 \
        vm/overcommit_memory=1 vm/panic_on_oom=0; do
        copy=$(mktemp --tmpdir=/run)
        echo "${setting#*=}" >"$copy"
        mount --bind "$copy" "/proc/sys/${setting%=*}"
    done
    echo 1 >/proc/sys/net/ipv4/ip_forward
    ip link set lo up
}

# supervise NAME COMMAND...: restarts the command whenever it exits, but not while stopped/NAME exists.
supervise() {
    while true; do
        if [ ! -e "$CLUSTER_STATE/stopped/$1" ]; then
            "${@:2}" </dev/null >>"$CLUSTER_STATE/logs/$1.log" 2>&1 &
            echo $! >"$CLUSTER_STATE/pids/$1"
            wait $! || true
        fi
        sleep 1
    done
}

launch_control_plane() {
    if has_cgroup_v2; then
        echo "/sys/fs/cgroup/synod-kubernetes-$$" >"$CLUSTER_STATE/cgroups"
        exec_with_cgroup_v2 "/sys/fs/cgroup/synod-kubernetes-$$" "$SCRIPT" internal run_control_plane
    fi
    enter_child_cgroup "synod-kubernetes-$$" >"$CLUSTER_STATE/cgroups"
    exec "${NEW_NAMESPACES[@]}" "$SCRIPT" internal run_control_plane
}

# Fails while a cgroup still has processes.
remove_cgroups() {
    local cgroup
    while read -r cgroup; do
        [ ! -d "$cgroup" ] || find "$cgroup" -depth -type d -delete || return 1
    done <"$CLUSTER_STATE/cgroups"
}

# Stays outside the namespaces. When the cluster has stopped, it removes everything but the logs.
run_and_clean_up() {
    "$SCRIPT" internal launch_control_plane &
    echo $! >"$CLUSTER_STATE/cluster.pid"
    wait $! || true
    (wait_for 60 "the removal of the cgroups" remove_cgroups) || true
    rm -rf "${CLUSTER_STATE:?}"/{buildah,cgroups,disks,dns,etcd,images,kubeconfig,pids,pki,registry,stopped,volumes} "$CLUSTER_STATE/cluster.pid"
}
