# shellcheck shell=bash
# Runs rows of the table of checks. `./dev` sources this file in the root of the repository, and defines `say`.

CHECKS=${CHECKS:-.ci/checks}
# For each row that has passed in `./dev test-release`: its name and the commit.
PASSES=${PASSES:-.ci/passed}

declare -A TIER CLASS NEEDS COMMAND SELECTED
NAMES=()
while read -r name tier class needs command; do
    NAMES+=("$name")
    TIER[$name]=$tier CLASS[$name]=$class NEEDS[$name]=$needs COMMAND[$name]=$command
done < <(grep -v -e '^#' -e '^$' "$CHECKS")

# Prints the names of the rows in these tiers, without the builds.
names_in() {
    local name
    for name in "${NAMES[@]}"; do
        [[ " $* " != *" ${TIER[$name]} "* || ${CLASS[$name]} == build ]] || echo "$name"
    done
}

# record NAME RESULT [SECONDS CPU_SECONDS]
record() {
    local took=${3:-0} cpu=${4:-0}
    printf '%4d:%02d %4d:%02d  %s: %s\n' $((took / 60)) $((took % 60)) $((cpu / 60)) $((cpu % 60)) \
        "$1" "$2" >>"$RUN/results"
}

# Sets CPU_SECONDS to the CPU time of this shell's finished children. A subshell would report its own.
measure_children() {
    local file=$RUN/times-$BASHPID
    times >"$file"
    CPU_SECONDS=$(awk -F '[ms ]+' 'END { printf "%d", 60 * ($1 + $3) + $2 + $4 }' "$file")
}

# Runs one row, and records its result. Never call it in a condition, or before || or &&: bash then ignores `set -e` in
# the whole command, which would pass as long as its last line does.
run_row() {
    local name=$1 begun=$SECONDS result=passed status before omitted
    if [ "${NEEDS[$name]}" != - ] && ! grep -q -E "  ${NEEDS[$name]}: (passed|incomplete)$" "$RUN/results"; then
        record "$name" SKIPPED
        return
    fi

    say "$name"
    measure_children
    before=$CPU_SECONDS
    set +e
    (
        set -e
        eval "${COMMAND[$name]}"
    ) 2>&1 | tee "$RUN/$name.log"
    status=${PIPESTATUS[0]}
    set -e
    measure_children

    # A check prints "LEFT OUT: REASON" for what this machine cannot run.
    omitted=$(sed -n "s/.*LEFT OUT: /$name left out: /p" "$RUN/$name.log")
    [ -z "$omitted" ] || { result=incomplete; echo "$omitted" >>"$RUN/omitted"; }
    if [ "$status" != 0 ] || [[ $result == incomplete && -n ${CI:-}${RECORDED_COMMIT:-} ]]; then
        result=FAILED
        say "$name: FAILED"
    fi
    record "$name" "$result" $((SECONDS - begun)) $((CPU_SECONDS - before))
    if [[ $result == passed && -n ${RECORDED_COMMIT:-} && ${CLASS[$name]} != build ]]; then
        echo "$name $RECORDED_COMMIT" >>"$PASSES"
    fi
}

run_class() {
    local name
    for name in "${NAMES[@]}"; do
        [[ -z ${SELECTED[$name]:-} || ${CLASS[$name]} != "$1" ]] || run_row "$name"
    done
}

# The rows that compute take the time in which the others wait. Their output follows that of the others.
run_waiting_and_computing() {
    # With job control the rows are a group of processes, which ends whole if this script is interrupted.
    set -m
    {
        renice -n 10 -p "$BASHPID" >/dev/null
        run_class computes
    } >"$RUN/computing" 2>&1 </dev/null &
    COMPUTING=$!
    set +m

    run_class waits
    tail --lines +1 --follow --sleep-interval 0.1 --pid "$COMPUTING" "$RUN/computing"
    wait "$COMPUTING"
    COMPUTING=
}

summarize() {
    local status=$?
    [ -z "${COMPUTING:-}" ] || kill -- "-$COMPUTING" 2>/dev/null || true
    printf '\nDuration and CPU time in minutes and seconds, %d:%02d in all\n' $((SECONDS / 60)) $((SECONDS % 60))
    cat "$RUN/results" "$RUN/omitted"
    if grep -q -v -E ': (passed|incomplete)$' "$RUN/results"; then
        status=1
        printf '\nDid not pass:\n'
        grep -v -E ': (passed|incomplete)$' "$RUN/results"
        # A shortened log keeps only its end.
        sed -n "s|.*  \(.*\): FAILED$|$RUN/\1.log|p" "$RUN/results" \
            | xargs -r grep -a -h -A 4 'panicked at' | cut -c 1-400 | head -n 40 || true
    fi
    rm -r "$RUN"
    exit "$status"
}

# Runs the rows with these names and the builds that they need, lists the results, and exits.
run_checks() {
    local name
    for name; do
        [ -n "${TIER[$name]:-}" ] || { say "$CHECKS has no row '$name'."; exit 2; }
        while [ "$name" != - ]; do
            SELECTED[$name]=true
            name=${NEEDS[$name]}
        done
    done
    RUN=$(mktemp -d)
    touch "$RUN"/{results,omitted,computing}
    trap summarize EXIT

    run_class quick
    ! grep -q ': FAILED$' "$RUN/results" || exit
    run_class build
    run_class alone
    run_waiting_and_computing
    exit
}

# Prints the lines of $PASSES whose commit follows the last release, and is in the history of HEAD.
valid_passes() {
    local commits
    commits=$(git rev-list "$LAST_RELEASE..HEAD")
    [ ! -e "$PASSES" ] || grep -w -F -e "${commits:-no commit}" "$PASSES" || true
}

# Prints the names of the rows that a release needs, and that have no valid pass.
missing_passes() {
    names_in test ci release | grep -v -x -F -f <(valid_passes | cut -d ' ' -f 1) || true
}

# Runs the rows with these names, or else those without a valid pass, and records each pass.
run_release_checks() {
    local valid names=("$@")
    if [ -n "$(git status --porcelain -- . ":!$PASSES")" ]; then
        say "Please commit your changes first, because each pass is recorded with its commit."
        exit 2
    fi
    [ $# != 0 ] || mapfile -t names < <(missing_passes)
    # A row that is repeated loses its earlier pass.
    valid=$(valid_passes | awk -v names=" ${names[*]} " '!index(names, " " $1 " ")' | sort)
    printf '%s' "${valid:+$valid$'\n'}" >"$PASSES"
    RECORDED_COMMIT=$(git rev-parse HEAD)
    run_checks "${names[@]}"
}

# Lists the valid passes, and fails if a row has none.
release_status() {
    local missing
    valid_passes | sort
    missing=$(missing_passes | paste -s -d ' ')
    [ -z "$missing" ] || { say "Not passed since the last release; run ./dev test-release: $missing"; return 1; }
}
