# Sourced by the trials: a temporary home, processes that end with the trial, and waits with a limit.
set -euo pipefail

root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
target_dir=$(cd "$root" && realpath -m "${CARGO_TARGET_DIR:-target}")
scratch=$(mktemp -d)
timeout_s=120
# Emulation and software rendering can delay a broker's heartbeats, which must not get it fenced.
cluster_options=(--port=0 --set=broker.session.timeout.ms=6000)

clean_up() {
    local status=$? process log
    for process in $(jobs -pr | tac); do
        kill "$process" 2>/dev/null || continue
        timeout 20 tail --pid "$process" -s 0.1 -f /dev/null || kill -KILL "$process" || true
    done

    for log in "$scratch"/*.log; do
        [[ $status == 0 || ! -s $log ]] || tail -v -n 20 "$log" >&2
    done
    rm -rf "$scratch"
}
trap clean_up EXIT

fail() {
    echo "${0##*/}: $1" >&2
    exit 1
}

# find_klar TRIPLE [OPTIONS OF CARGO…] sets `klar` to KLAR_BIN, or else builds it as `make run` does. An empty triple is this system.
find_klar() {
    [ -n "${KLAR_BIN:-}" ] || (cd "$root" && cargo build --locked --config .cargo/run.toml --target-dir "$target_dir" ${1:+--target "$1"} "${@:2}")
    klar=$target_dir/$1/debug/klar
    [[ $1 != *-windows-* ]] || klar+=.exe
    klar=$(realpath -e "${KLAR_BIN:-$klar}")
}

# Hides the user's data, settings, clusters and desktop. Cargo needs the real home, so build first.
isolate() {
    export HOME=$scratch XDG_RUNTIME_DIR=$scratch KLAR_DISCOVERY_DIR=$scratch
    unset XDG_CONFIG_HOME XDG_DATA_HOME XDG_CACHE_HOME DISPLAY WAYLAND_DISPLAY DBUS_SESSION_BUS_ADDRESS
}

# wait_until DESCRIPTION COMMAND… repeats the command until it succeeds.
wait_until() {
    local deadline=$((SECONDS + timeout_s))
    until "${@:2}" >/dev/null; do
        ((SECONDS < deadline)) || fail "timed out waiting until $1"
        sleep 0.5
    done
    echo "ok: $1"
}

has_ended() {
    ! kill -0 "$1" 2>/dev/null
}

# expect_exit PID STATUS DESCRIPTION
expect_exit() {
    local status=0
    wait_until "$3" has_ended "$1"
    wait "$1" || status=$?
    [ "$status" = "$2" ] || fail "the exit status is $status instead of $2"
}
