# shellcheck shell=bash
# A day of administration with six nodes in three regions and ten keyspaces. It runs the code blocks of the manuals with other names and addresses:
#
#     deploy/test/handbook.py --synod SYNOD --script deploy/test/day.sh [EARLIER]
#
# The cluster is bootstrapped with the binary EARLIER (a full path), and upgraded to SYNOD. After each step, every keyspace must have all acknowledged keys.
: "${MACHINES:?this runs only on the machines of handbook.py}"
earlier=${1:-$(command -v synod)}

# NAME=HOME, in the order of their ports. The first four commit within their home region.
keyspaces=(orders=eu-west-1 carts=eu-west-1 users=us-east-1 games=ap-northeast-1
    mail=eu-west-1 bills=us-east-1 jobs=us-east-1 locks=us-east-1 maps=ap-northeast-1 news=ap-northeast-1)
declare -A port=([default]=2379)
# Adapts the commands for five machines to six.
names=(-e 's/10\.3\.0\.1; do/10.3.0.1 10.3.0.2; do/' -e '/install example.n5/{p; s/n5/n6/; s/10\.3\.0\.1/10.3.0.2/}')

# Pastes the first block of PAGE that contains TEXT. Further arguments are passed to sed.
follow() { # PAGE TEXT [-e SUBSTITUTION …]
    local block
    place="$1, $2"
    echo "=== $SECONDS s: $place" >&2
    block=$(awk -v text="$2" '/^```/ && inside && index(block, text) { print block; found = 1; exit }
        /^```/ { inside = /^```sh/; block = $0; next } { block = block "\n" $0 } END { exit !found }' "$1")
    block=$(sed "${names[@]}" <<<"$block" | sed -e '' "${@:3}")
    eval "${block#*$'\n'}"
}

client() { # KEYSPACE ARGUMENT …
    ETCDCTL_ENDPOINTS="10.1.0.1:${port[$1]},10.1.0.2:${port[$1]},10.3.0.1:${port[$1]}" etcdctl "${@:2}"
}

write() { # KEYSPACE KEY
    client "$1" put "day/$1/$2" value >/dev/null && echo "day/$1/$2" >>"acknowledged/$1"
}

# Runs a step while a client writes to one keyspace after the other.
while_clients_write() {
    touch writing
    for ((round = 0; ; round++)); do
        for name in "${!port[@]}"; do
            [ -e writing ] || break 2
            write "$name" "$SECONDS-$round" || echo "not acknowledged: $name" >&2
            sleep 0.1
        done
    done &
    local writer=$!
    "$@"
    rm writing
    wait $writer
}

# Every keyspace accepts a write, and has exactly its own keys: all that were acknowledged, and none of another.
check() { # STEP
    place="the keys after: $1"
    for name in "${!port[@]}"; do
        write "$name" "after-$1" || return
        ETCDCTL_ENDPOINTS=10.1.0.1:${port[$name]} etcdctl get --prefix day/ --keys-only >present
        if grep -vxFf present "acknowledged/$name" || grep -v -e "^day/$name/" -e '^$' present; then
            echo "$name: these keys are lost, or not its own" >&2
            return 1
        fi
    done
    echo "=== $SECONDS s: $1: ${#port[@]} keyspaces have all $(cat acknowledged/* | wc -l) acknowledged keys" >&2
}

lose() { # MACHINE
    # shellcheck disable=SC2016
    ssh -n "root@$1" 'ip link set eth0 down && kill -KILL $(cat /run/synod.watcher) $(cat /run/synod.pid)'
    rm "$MACHINES/$1.pid"
}

found() {
    local ports=() name deadline
    for name in "${keyspaces[@]%=*}"; do
        port[$name]=$((2478 + ${#port[@]}))
        ports+=("$name=0.0.0.0:${port[$name]}")
    done
    mkdir acknowledged earlier
    ln -s "$(realpath "$earlier")" earlier/synod
    follow docs/install/machines.md 'synod init' -e 's/ --survive zone//' \
        -e 's/ap-northeast-1a$/& --node 10.3.0.2,ap-northeast-1,ap-northeast-1b/'
    sed -i "/^\[listen\]/a keyspaces = \"$(IFS=,; echo "${ports[*]}")\"" example/n?/synod.toml
    # Releases up to 0.7.0 lack both this command and the setting.
    "$earlier" bootstrap --help >/dev/null 2>&1 || sed -i '/^early = /d' example/n?/synod.toml
    PATH=$PWD/earlier:$PATH follow docs/install/machines.md systemd/install
    if "$earlier" bootstrap --help >/dev/null 2>&1; then
        follow docs/install/machines.md 'systemctl enable'
        follow docs/install/machines.md 'synod bootstrap'
    else
        # Releases up to 0.7.0 bootstrap only at their start.
        deadline=$(date -u -d '+15 min' +%FT%TZ)
        follow docs/install/machines.md 'systemctl enable' \
            -e "s#systemctl enable --now synod#'echo SYNOD_BOOTSTRAP=$deadline >>/etc/synod/node.env; &'#"
        follow docs/install/machines.md 'synod bootstrap' \
            -e 's/^synod bootstrap$/until synod status --check; do sleep 1; done/'
    fi
    follow docs/install/machines.md 'etcdctl put'
    follow docs/operating/status.md 'export SYNOD_ENDPOINTS'
    for name in "${keyspaces[@]:0:4}"; do
        follow docs/operating/keyspaces.md 'keyspace create' -e "s/orders --home eu-west-1/${name/=/ --home }/" -e 2q
    done
    for name in "${keyspaces[@]:4}"; do
        follow docs/operating/keyspaces.md 'keyspace create' -e "s/orders --home .*/${name/=/ --home }/" -e 2q
    done
}

replace_a_machine() {
    lose 10.3.0.2
    follow docs/operating/add-node.md 'start_with_document()'
    follow docs/operating/replace-node.md 'replace n6 --address'
    follow docs/operating/replace-node.md 'certs renew'
    names+=(-e 's/10\.3\.0\.2/10.3.0.3/')
}

expiry() { curl --silent --fail --cacert example/ca/ca.pem https://10.3.0.3:7480/metrics | grep '^synod_tls_certificate_expiry_timestamp.*"node"'; }

renew_certificates() {
    local old
    old=$(expiry)
    follow docs/operating/certificates.md 'certs renew'
    [[ $(expiry) > $old ]]
}

restore_a_tenant() {
    follow docs/operating/backup.md --all-keyspaces
    client orders del --prefix day/
    follow docs/operating/keyspaces.md 'backup rollback orders'
}

lose_a_region() {
    local name
    lose 10.2.0.1
    lose 10.2.0.2
    until client default put elected yes; do sleep 1; done
    for name in orders carts; do follow docs/outages/disaster-recovery.md 'recover --unsafe' -e "s/orders/$name/g"; done
    follow docs/outages/disaster-recovery.md 'quorum apply' -e 's/mail bills/mail bills jobs locks maps news/'
    follow docs/outages/disaster-recovery.md 'member remove'
    for name in orders carts; do follow docs/outages/disaster-recovery.md 'restore orders.snap' -e "s/orders/$name/g"; done
}

found
check founding
while_clients_write follow docs/operating/restarts.md 'dpkg --install'
check upgrade
while_clients_write replace_a_machine
check dead-machine
while_clients_write renew_certificates
check renewal
restore_a_tenant
check restore
# No client writes now, and the check has read through the node that recovers: nothing is only on the disks that are lost.
lose_a_region
check lost-region
