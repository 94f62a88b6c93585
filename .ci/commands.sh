# shellcheck shell=bash
# shellcheck disable=SC2034  # the table of checks reads variables of this file
# The functions that the table of checks and `./dev` call. `./dev` sources this file in the root of the repository.

LAST_RELEASE=$(sed -n 's/^LAST_RELEASE = "\(.*\)"/\1/p' testing/rig/repository.py)
# The chaos runs that damage a cluster on purpose, and must report a violation.
SABOTAGE_TESTS='binary_id(chaos::short) & test(sabotage_is_detected::)'
CI_CHAOS_TESTS='binary_id(chaos::short) & test(/^(a_minute_of_faults|nothing_is_left_running)/)'
# The node cannot be built with these features.
MUTANT_PACKAGES=(-p paxos -p simulator --features 'paxos/mutants,simulator/mutants')

# Sets up cargo, and sets BUILT to the directory of the binaries.
locate_binaries() {
    setup
    BUILT=$(realpath -m "${CARGO_TARGET_DIR:-target}/release")
    SYNOD=$BUILT/synod
}

# Builds the binaries, unless the table's row `binaries` does.
build() {
    [ -z "${BUILT:-}" ] || return 0
    locate_binaries
    cargo build --release --locked --workspace --bins
}

build_test_programs() {
    setup_tests
    setup_seaweedfs
    setup_python_clients
    cargo test --release --locked --workspace --no-run
    # A workspace of its own. The tests that mount the disk look for it in this directory.
    local options=(--release --locked --manifest-path storage/faulty-disk/Cargo.toml)
    options+=(--target-dir "$BUILT/../faulty-disk")
    cargo build "${options[@]}"
    cargo test --no-fail-fast "${options[@]}"
}

# Sets LAST_RELEASE_BINARY.
build_last_release() {
    # Two versions cannot share a build directory, because cargo compares only modification times.
    local source=${XDG_CACHE_HOME:-$HOME/.cache}/synod-release-$LAST_RELEASE
    mkdir -p "$source"
    git archive "$LAST_RELEASE" | tar -x -C "$source"
    RUSTC_WRAPPER='' CARGO_TARGET_DIR=$source/target \
        "$source/dev" cargo build --release --locked --workspace --bin synod
    LAST_RELEASE_BINARY=$source/target/release/synod
}

# filtered_tests 'FILTER...' CARGO_OPTION... [-- TEST_OPTION...]: runs the tests whose path contains one of the
# filters. Unlike cargo, it fails if a filter selects no test, as happens when a test or module is renamed.
filtered_tests() {
    local filters filter listed run=(cargo test --release --locked --no-fail-fast "${@:2}")
    read -r -a filters <<<"$1"
    [[ " $* " == *" -- "* ]] || run+=(--)
    listed=$("${run[@]}" --list)
    for filter in "${filters[@]}"; do
        [[ $listed == *"$filter"* ]] || { say "No test matches '$filter'."; return 1; }
    done
    "${run[@]}" "${filters[@]}"
}

# Copies nextest's output, but replaces the lines of passed tests with a count every half minute.
report_progress() {
    local line begun=$SECONDS due=$((SECONDS + 30)) passed='^ +PASS \[[^]]*\] \( *([0-9]+)/([0-9]+)\)'
    while IFS= read -r line; do
        if [[ ! $line =~ $passed ]]; then
            printf '%s\n' "$line"
        elif [ "$SECONDS" -ge "$due" ]; then
            echo "${BASH_REMATCH[1]} of ${BASH_REMATCH[2]} tests finished after $((SECONDS - begun)) s"
            due=$((SECONDS + 30))
        fi
    done
}

# Runs the tests that a nextest filter selects, from one queue.
queued_tests() {
    local store cores status=0
    setup_nextest
    store=$(mktemp -d)
    cores=$(getconf _NPROCESSORS_ONLN)
    {
        cat .ci/nextest.toml
        printf '[test-groups]\ncompute.max-threads = %d\n' $(((cores + 1) / 2))
        # Otherwise nextest writes its report into the checkout.
        printf "[store]\ndir = '%s'\n" "$store"
    } >"$store/config.toml"
    cargo nextest run --release --locked --workspace --config-file "$store/config.toml" --filterset "$1" \
        --test-threads "${RUST_TEST_THREADS:-$((cores * 4))}" --status-level pass --color never 2>&1 \
        | report_progress || status=$?
    python3 .ci/test_report.py "$store/default/junit.xml"
    rm -r "$store"
    return "$status"
}

# The argument is a nextest filter.
chaos_tests() {
    setup_kubernetes
    setup_commands ip:iproute2
    queued_tests "$1"
}

# Breaks every rule of the core in turn.
mutants() {
    local modules='scripts:: changes:: departures:: endorsements:: late_writes:: silent_hosts:: snapshots::'
    modules+=' slow_links:: transfers:: watermarks:: mutants:: explorer::'
    # `mutants::` is a part of both modules' names, so each also needs a filter that only it matches.
    filtered_tests "$modules driver_mutants:: every_mutant_has_its_expected_result" "${MUTANT_PACKAGES[@]}" \
        --test protocol --test simulations -- --skip explored_to_the_end
}

fresh_properties() {
    export PROPTEST_RNG_SEED=$RANDOM$RANDOM
    say "PROPTEST_RNG_SEED=$PROPTEST_RNG_SEED"
    cargo test --release --locked --no-fail-fast --workspace --lib --test backups --test stores
    filtered_tests 'codec:: properties::' --workspace --test protocol --test systems
}

model() {
    setup_model
    python3 paxos/spec/check.py --jar "$TLC" "$@"
}

# Runs of the real core that the model must explain, and runs of broken nodes that it must not.
traces() (
    setup_model
    local directory good=() bad=() seed phase mutant
    directory=$(mktemp -d)
    # shellcheck disable=SC2064  # the directory is known now, and no longer when the script ends
    trap "rm -rf '$directory'" EXIT
    for seed in 1 2 3 5; do
        "$BUILT/simulate" trace --seed "$seed" --steps 400 >"$directory/seed-$seed.tla" || exit
        good+=("$directory/seed-$seed.tla")
    done
    for seed in 1000 2000 3000; do
        "$BUILT/simulate" trace --seed "$seed" --steps 800 --containing change >"$directory/change-$seed.tla" || exit
        good+=("$directory/change-$seed.tla")
    done
    # The model must check the quorums of a new configuration (R3, L5), and its first slot (R1). No run has a node 0.
    for phase in 1 2; do
        sed -E "/^RunChange/s/(quorum$phase \|-> )[{][{}0-9, ]*[}]/\1{{0}}/g" \
            "$directory/change-1000.tla" >"$directory/no-q$phase.tla"
        bad+=("$directory/no-q$phase.tla")
    done
    sed '/^RunAlpha/s/$/ + 1/' "$directory/change-1000.tla" >"$directory/late-change.tla"
    bad+=("$directory/late-change.tla")
    for mutant in acknowledge-before-sync sync-off-by-one forget-promise; do
        "$BUILT/simulate" trace --seed 1 --steps 800 --containing violation --mutant "$mutant" \
            >"$directory/$mutant.tla" || exit
        bad+=("$directory/$mutant.tla")
    done
    python3 paxos/spec/check.py --jar "$TLC" --trace "${good[@]}" --rejected "${bad[@]}"
)

swarm() {
    build
    local status=0 simulate=$BUILT/simulate
    local options=(--count "${1:-3000}" --jobs "$(nproc)" --failures "${1:-3000}")
    "$simulate" "${options[@]}" --keyspaces || status=1
    "$simulate" "${options[@]}" --recovery || status=1
    "$simulate" "${options[@]}" --slow-links || status=1
    "$simulate" "${options[@]}" || status=1
    return $status
}

transitions() {
    setup
    cargo run --release --locked -p simulator --features mutants --bin simulate -- transitions "$@"
}

# Runs cargo for the fuzz targets: a workspace of its own, with the versions of libraries that the node has.
fuzz_cargo() {
    cp Cargo.lock testing/fuzz/
    CARGO_TARGET_DIR="${CARGO_TARGET_DIR:-target}/fuzz" RUSTC_WRAPPER=$PWD/testing/fuzz/rustc cargo "$@"
}

# The arguments are a command of cargo-fuzz, and its own. The parsers have no unsafe code, so they need no
# sanitizer and no nightly Rust.
cargo_fuzz() {
    setup_cargo_tool cargo-fuzz
    fuzz_cargo fuzz "$1" --fuzz-dir testing/fuzz --sanitizer none --release --no-cfg-fuzzing --codegen-units 4 "${@:2}"
}

# The arguments are the minutes for each target, and the targets (all).
fuzz() {
    local seconds target status=0 targets=("${@:2}")
    seconds=$(awk -v minutes="${1:-10}" 'BEGIN { printf "%d", minutes * 60 }')
    [ "$seconds" -gt 0 ] || { say "Usage: ./dev fuzz [MINUTES [TARGET...]]"; exit 2; }
    [ ${#targets[@]} != 0 ] || mapfile -t targets < <(basename -s .rs testing/fuzz/targets/*.rs)
    setup
    for target in "${targets[@]}"; do
        cargo_fuzz run "$target" -- -max_total_time="$seconds" -timeout=30 -print_final_stats=1 || status=1
    done
    return "$status"
}

# Crash tests: the store at every crash point and with power failures, then whole nodes under load.
crash() {
    setup
    export CRASH_CYCLES="${1:-2000}"
    filtered_tests crash:: --workspace --test stores -- --nocapture --test-threads 1
    CRASH_CYCLES=$((CRASH_CYCLES / 20 + 1))
    filtered_tests crashes:: --workspace --test nodes -- --nocapture --test-threads 1
}

# A data directory with one bit wrong, for every byte or every Nth.
flips() {
    setup
    SYNOD_FLIPS="${1:-1}" filtered_tests flips:: --workspace --test stores -- --nocapture
}

io_errors() {
    setup
    IO_FAULT_CALLS="${1:-all}" filtered_tests io_errors:: --workspace --lib -- --show-output
}

# How soon a node with many keys reads again after kill -9.
restart() {
    setup
    RESTART_KEYS="${1:-1000000}" filtered_tests restart:: --workspace --test nodes -- --ignored --nocapture
}

# Real processes under every fault there is; a number alone is how many minutes.
chaos() {
    build
    case "${1:-}" in
        [0-9]*) set -- --minutes "$@" ;;
    esac
    if [[ " $*" == *" --lifetime"* ]]; then
        setup_tests
        setup_commands ip:iproute2
        setup_kubernetes
        local upgrades=true
        [[ " $*" != *" --without"*upgrade* ]] || upgrades=false
        [[ " $*" != *" --only"* || $* == *upgrade* ]] || upgrades=false
        if $upgrades && [[ " $*" != *" --old"* ]]; then
            build_last_release
            set -- --old "$LAST_RELEASE_BINARY" "$@"
        fi
    fi
    "$BUILT/synod-chaos" "$@"
}

upgrade_test() {
    setup
    [ $# != 0 ] || build_last_release
    UPGRADE_FROM=$(realpath -e "${1:-$LAST_RELEASE_BINARY}")
    export UPGRADE_FROM
    filtered_tests 'upgrade:: key_upgrade:: nodes_of_two_builds' --workspace --test nodes
}

networks() {
    build
    setup_tests
    setup_commands ip:iproute2 nft:nftables
    python3 -B node/tests/networks/run.py "$SYNOD" "$@"
}

console() {
    build
    setup_console
    node/tests/console/run "$SYNOD" "$@"
}

# deploy_python SCRIPT ARGUMENT...: runs a test of the deployment files with its tools.
deploy_python() {
    setup_deploy
    setup_dashboards --quick
    setup_commands ip:iproute2
    "$DEPLOY_TOOLS/python" -B "$@"
}

# The arguments are groups of deploy/test/handbook (all).
handbook() {
    build
    setup_tests
    setup_seaweedfs
    setup_commands jq
    deploy_python deploy/test/handbook.py --synod "$SYNOD" "$@"
}

# Cargo for the Kubernetes operator: a workspace of its own, not optimised. The arguments are a command and its options.
operator() {
    CARGO_TARGET_DIR="${CARGO_TARGET_DIR:-target}/operator" \
        cargo "$1" --locked --manifest-path deploy/operator/Cargo.toml "${@:2}"
}

kubernetes() {
    build
    [[ $* == *quick* ]] || setup_seaweedfs
    [[ $* != *operator-* ]] || operator build
    if [[ $* == *upgrade-* && $* != *--old* ]]; then
        build_last_release
        set -- --old "$LAST_RELEASE_BINARY" "$@"
    fi
    set -- --operator-binary "$BUILT/../operator/debug/synod-operator" "$@"
    python3 -B deploy/test/kubernetes/scenario.py --synod "$SYNOD" "$@"
}

package_tests() {
    build
    setup_helm
    setup_dashboards --quick
    setup_commands buildah skopeo umoci docker-registry openssl curl ip:iproute2 etcdctl:etcd-client
    operator build
    deploy/package/image-test "$SYNOD" "$BUILT/../operator/debug/synod-operator"
    deploy/package/release-test "$SYNOD" "$BUILT/../operator/debug/synod-operator"
}

list_trials() {
    find testing/trials node/bench -name '*.py' -perm -u+x -exec basename -s .py {} + | tr _ - | sort
}

# trial NAME ARGUMENT...: installs what the script needs, builds the binary unless --synod names one, and runs it.
trial() {
    [[ ${1:--} != -* ]] || { list_trials; return; }
    local name=${1//-/_} script
    shift
    script=testing/trials/$name.py
    [ -x "$script" ] || script=node/bench/$name.py
    [ -x "$script" ] || { say "There is no trial '${name//_/-}'. These exist:"; list_trials >&2; exit 2; }
    local run=("$script")
    [[ " $* " != *" --help "* ]] || exec "${run[@]}" --help

    case $name in
        archiving) setup_seaweedfs ;;
        cost) setup_commands valgrind objcopy:binutils ;;
        crowd | feature_costs | migrate) setup_tests ;;
        failover) setup_commands ip:iproute2 strace ;;
        far_catch_up | far_reads | link_failures | round_trips | slow_writes | succession) setup_commands ip:iproute2 ;;
        figures | kube | regressions) setup_kubernetes ;;
        kube_availability | wan) setup_commands ip:iproute2; setup_kubernetes ;;
        kube_top) setup_tests; setup_kubernetes ;;
        kube_tracing) setup_kubernetes; setup_otlp; run=("$OTLP_PYTHON" "$script") ;;
        recover) setup_commands ip:iproute2 nft:nftables; setup_kubernetes ;;
        restore) setup_seaweedfs; setup_kubernetes ;;
    esac
    [[ $* != *--perf* ]] || setup_commands perf:linux-perf
    if [ "$name ${1:-}" = "migrate clients" ]; then
        setup_kubernetes
        setup_patroni
        run+=(--apiserver "$(command -v kube-apiserver || true)" --patroni "$PATRONI")
    fi

    if [[ " $*" != *" --synod"* ]]; then
        build
        run+=(--synod "$SYNOD")
    fi
    "${run[@]}" "$@"
}

figures() {
    [[ " $* " != *" --help "* ]] || trial figures --help
    setup
    if [[ " $*" != *" --baseline"* ]]; then
        build
        set -- --baseline "dev install=$SYNOD" "$@"
    fi
    if [[ " $*" != *" --synod"* ]]; then
        deploy/package/compile
        set -- --synod "${CARGO_TARGET_DIR:-target}/pgo/synod" "$@"
    fi
    trial figures "$@"
}

# The arguments are checks of cargo-deny.
check_dependencies() {
    setup_cargo_tool cargo-deny
    cargo deny --locked check "$@"
    # Most of what deny.toml names is not in the operator.
    cargo deny --locked --log-level error --manifest-path deploy/operator/Cargo.toml --config deny.toml check "$@"
}

format() {
    local status=0
    cargo fmt --manifest-path storage/faulty-disk/Cargo.toml --check || status=1
    cargo fmt --manifest-path deploy/operator/Cargo.toml --package synod-operator --package plan --check || status=1
    cargo fmt --manifest-path testing/fuzz/Cargo.toml --check || status=1
    cargo fmt --all --check || status=1
    return "$status"
}

# The arguments select the packages.
clippy() {
    cargo clippy --release --locked --keep-going --all-targets "$@" -- -D warnings
}

shell_lint() {
    setup_commands shellcheck
    git grep -l -z -E '^#!.*\b(ba)?sh$|^# shellcheck shell=' -- ':!*.py' ':!*.md' ':!*.rs' ':!*.yaml' \
        | xargs -0 shellcheck --exclude=SC1091
}

# Checks that the versions agree, and lints GitHub's workflows.
workflows() {
    deploy/package/release check
    setup_actionlint
    if command -v actionlint >/dev/null; then
        actionlint .github/workflows/*.yml
    else
        echo "LEFT OUT: the workflows, because neither actionlint nor micromamba is in the path"
    fi
}
