# shellcheck shell=bash
# The functions of the groups in this directory. handbook.py loads them into the administrator's shell.
: "${MACHINES:?this runs only on the machines of handbook.py}"
set -Eeu -o pipefail
report_failure() { echo "FAILED at line ${BASH_LINENO[*]: -2:1} of the group: $1" >&2; }
trap 'report_failure "$BASH_COMMAND"' ERR

output=$MACHINES/output
# shellcheck disable=SC2034
three_nodes=(--node={'10.1.0.1,us-east-1','10.2.0.1,eu-west-1','10.3.0.1,ap-northeast-1'})
five_nodes=(--node=10.1.0.{'1,us-east-1,a','2,us-east-1,b'} --node=10.2.0.{'1,eu-west-1,a','2,eu-west-1,b'})
five_nodes+=('--node=10.3.0.1,ap-northeast-1,a')

# Blocks

# Prints the page's only block with these words.
block() { # PAGE WORDS
    deploy/test/blocks.py "$1" "$2" | tail -n +2
}

# Pastes a block into this shell. A call counts for the lint if it begins its line. Replace only what a reader must
# replace too, such as a revision. --before inserts a check before the line that undoes an earlier one.
follow() { # PAGE WORDS [OLD NEW | --before TEXT CHECK]...
    follow_on here "$@"
}

follow_on() { # MACHINE PAGE WORDS [as for follow]
    local host=$1 commands place
    commands=$(deploy/test/blocks.py "$2" "$3")
    place=${commands%%$'\n'*} commands=${commands#*$'\n'}
    echo "=== $SECONDS s: $place"
    shift 3
    while [ $# != 0 ]; do
        [ "$1" != --before ] || set -- "$2" "$3; $2" "${@:4}"
        [[ $commands == *"$1"* ]] || { echo "the block lacks: $1" >&2; return 1; }
        commands=${commands//"$1"/"$2"}
        shift 2
    done
    if [ "$host" = here ]; then
        eval "$commands" >"$output" 2>&1
    else
        on "$host" "set -e; $commands" >"$output" 2>&1
    fi
    cat "$output"
    echo "$place" >>"$MACHINES/followed"
}

# Runs a command in a terminal, and confirms its question.
confirm() {
    script --quiet --return --command "$(printf '%q ' "$@")" /dev/null <<<y
}

# Checks

# The last block has printed a line with this extended regular expression.
printed() { grep -qE -e "$1" "$output"; }

# The command succeeds, and prints a line with the expression.
shows() { # EXPRESSION COMMAND...
    local text
    text=$("${@:2}" 2>&1) && grep -qE -e "$1" <<<"$text" && return
    printf '%s\nexpected success and "%s" from: %s\n' "$text" "$1" "${*:2}" >&2
    return 1
}

# The command fails, and prints a line with the expression.
fails() { # EXPRESSION COMMAND...
    local text
    ! text=$("${@:2}" 2>&1) && grep -E -e "$1" <<<"$text" | tail -n 1 && return
    printf '%s\nexpected a failure and "%s" from: %s\n' "$text" "$1" "${*:2}" >&2
    return 1
}

# A call of etcdctl is valid, but is not served.
is_rejected() { fails '^Error: (rpc error|context deadline exceeded)' "$@"; }

# The command succeeds, and prints exactly this text.
equals() { # TEXT COMMAND...
    local text
    text=$("${@:2}") && [ "$text" = "$1" ] && return
    printf '%s\nexpected "%s" from: %s\n' "$text" "$1" "${*:2}" >&2
    return 1
}

eventually() { # COMMAND...
    local deadline=$((SECONDS + 120))
    until "$@" >"$MACHINES/attempt" 2>&1; do
        [ "$SECONDS" -lt "$deadline" ] || { cat "$MACHINES/attempt" >&2; return 1; }
        sleep 1
    done
}

value() { etcdctl get --print-value-only "$@"; }
revision() { etcdctl get hello --write-out json | jq .header.revision; }
admin_get() { curl --silent --show-error --fail --cacert "$ETCDCTL_CACERT" "https://$1:7480$2"; } # MACHINE PATH
node_status() { admin_get "$1" /v1/status | jq --raw-output "$2"; } # MACHINE FILTER
wait_until_healthy() { eventually shows 'writes work.*no node is down' synod status --check; }

# Runs a command with etcdctl's endpoint at a keyspace's port.
at() { # HOST:PORT COMMAND...
    ETCDCTL_ENDPOINTS=https://$1 "${@:2}"
}

# Machines

on() { ssh -n "root@$1" "${@:2}"; } # MACHINE COMMAND...

# Gives a machine the binary and the unit. That takes a tenth of the time of deploy/systemd/install.
install_binary() { # MACHINE
    on "$1" mkdir -p /usr/lib/synod /etc/synod
    scp "$(command -v synod)" "root@$1:/usr/bin/synod"
    scp deploy/systemd/synod* "root@$1:/usr/lib/systemd/system/"
    scp deploy/systemd/copy-certificates "root@$1:/usr/lib/synod/"
}

# Starts a node of `synod init`, with the variables in the file node.env.
start_node() { # DIRECTORY MACHINE
    install_binary "$2"
    touch node.env
    scp -r "$1"/{synod.toml,certificates} node.env "root@$2:/etc/synod/"
    on "$2" systemctl enable --now synod
}

# Points `synod` and `etcdctl` at these machines.
use_machines() { # MACHINE...
    SYNOD_ENDPOINTS=$(printf 'https://%s:7480\n' "$@" | paste -sd ,)
    ETCDCTL_ENDPOINTS=${SYNOD_ENDPOINTS//:7480/:2379}
    export SYNOD_ENDPOINTS ETCDCTL_ENDPOINTS
}

use_credentials() { # DIRECTORY
    export SYNOD_CLI_TOKEN_FILE=$PWD/$1/admin.token ETCDCTL_API=3 ETCDCTL_CACERT=$PWD/$1/ca/ca.pem
    export ETCDCTL_CERT=$PWD/$1/ca/client-root.pem ETCDCTL_KEY=$PWD/$1/ca/client-root.key
}

# Starts the nodes of a directory of `synod init`, sets `machines`, and writes the key hello.
start_cluster() { # DIRECTORY
    local index
    mapfile -t machines < <(sed -n 's/^address = "\(.*\):7400"/\1/p' "$1/n1/synod.toml")
    for index in "${!machines[@]}"; do start_node "$1/n$((index + 1))" "${machines[index]}"; done
    use_credentials "$1"
    use_machines "${machines[@]}"
    synod bootstrap
    wait_until_healthy
    etcdctl put hello world
}

create_cluster() { # NAME OPTION...
    synod init "$@" >/dev/null
    start_cluster "$1"
}

# Adds variables to a node's environment, and restarts it.
restart_with() { # MACHINE VARIABLE...
    printf '%s\n' "${@:2}" | ssh "root@$1" 'cat >>/etc/synod/node.env'
    on "$1" systemctl restart synod
    eventually admin_get "$1" /readyz
}

# Stops a node without a permit or a drain.
crash() { # MACHINE
    # shellcheck disable=SC2016
    on "$1" 'kill -KILL $(</run/synod.watcher) $(</run/synod.pid) && rm /run/synod.{watcher,pid}'
}

# Cuts (add) or restores (del) the network between a machine and a range of addresses.
partition() { # add|del MACHINE RANGE
    nsenter --target "$(cat "$MACHINES/$2.pid")" --net ip route "$1" blackhole "$3"
}

# Resolves a name on the administrator's machine.
add_host_name() { # ADDRESS NAME
    printf '127.0.0.1 localhost\n%s %s\n' "$1" "$2" >hosts
    mount --bind hosts /etc/hosts
}

# Starts an S3 server on the administrator's machine, and gives this shell and the file node.env access to it.
start_s3() { # BUCKET...
    local bucket port variables=(AWS_ACCESS_KEY_ID=ID AWS_SECRET_ACCESS_KEY=KEY AWS_ALLOW_HTTP=true)
    variables+=({AWS_ENDPOINT_URL,SYNOD_BACKUP_ENDPOINT}"=http://10.0.0.1:8333")
    export "${variables[@]}"
    printf '%s\n' "${variables[@]}" SYNOD_BACKUP_URL=s3://backups/synod SYNOD_BACKUP_REGION=eu-west-1 >>node.env
    mkdir s3
    # A subshell keeps the server from the `wait` of a block.
    (weed -logtostderr server -dir=s3 -ip=127.0.0.1 -ip.bind=0.0.0.0 -master.telemetry=false -master.peers=none \
        -master.volumeSizeLimitMB=64 -volume.max=32 -volume.minFreeSpace=100MiB -filer -s3 >s3.log 2>&1 &)
    for port in 8333 8888; do eventually curl --silent http://10.0.0.1:$port/; done
    for bucket; do curl --silent --show-error --fail --request POST "http://10.0.0.1:8888/buckets/$bucket/"; done
}

# The archive of a keyspace has reached a revision.
is_archived() { # KEYSPACE REVISION
    synod backup list -o json | jq -e "any(.[]; .keyspace == \"$1\" and any(.windows[]; .to.revision >= $2))"
}
