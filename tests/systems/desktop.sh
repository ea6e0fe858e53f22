# Sourced by the trials that open a window: a display without a screen, input, screenshots and a busy cluster.
source "$(dirname "${BASH_SOURCE[0]}")/trial.sh"
"$root/.ci/packages" xvfb=Xvfb openbox xdotool imagemagick=import jq libegl1=libEGL.so.1 libgl1-mesa-dri=libGLX_mesa.so.0

pictures=$target_dir/trials
mkdir -p "$pictures"

cat >"$scratch/start.toml" <<'TOML'
topic = [{ name = "orders", partitions = 3 }]
producer = [{ topic = "orders", key = "bike-{int 1 20}", value = "ordered", rate = 3 }]
TOML
cluster_options+=(--start "$scratch/start.toml")

start_display() {
    Xvfb -displayfd 1 -screen 0 1600x1050x24 -nolisten tcp -noreset >"$scratch/display" 2>"$scratch/xvfb.log" &
    wait_until 'the display is ready' test -s "$scratch/display"
    export DISPLAY=:$(<"$scratch/display")

    # The window manager gives windows the keyboard's focus, and closes them on Alt F4.
    openbox --startup "touch $scratch/managed" >"$scratch/openbox.log" 2>&1 &
    wait_until 'the window manager is ready' test -e "$scratch/managed"
    # The pointer starts in the middle, where it would open tooltips.
    xdotool mousemove 1 1
}

# screenshot NAME
screenshot() {
    # Only a person looks at the file, so a late frame fails nothing.
    sleep 3
    import -window root "$pictures/$1.png"
    echo "screenshot: $pictures/$1.png"
}

# An empty window has one colour, and text alone has hundreds.
is_drawn() {
    (($(import -window root -crop 1000x600+300+250 -format %k info:) >= 200))
}

# press KEY… leaves time for a frame after each key, because software rendering is slow.
press() {
    local key
    for key; do
        xdotool key "$key" sleep 2
    done
}

# orders FILTER applies jq to the topic's description, and fails if the result is false.
orders() {
    "$klar" ctl topics describe orders --json | jq -e "$1"
}

# Opens the Cluster view, and types the command that `fail_over` runs into the palette.
type_kill_command() {
    "$klar" ctl wait records orders 1 --timeout "${timeout_s}s" >/dev/null
    press 2 ctrl+k
    xdotool type 'kill broker 3'
    sleep 2
}

fail_over() {
    local partition end
    partition=$(orders '.partitions | map(.leader) | index(3)') || fail 'broker 3 leads no partition'

    press Return
    wait_until 'the window has killed broker 3, and another leads' orders ".partitions[$partition].leader | IN(1, 2)"
    end=$(orders ".partitions[$partition].log_end")
    wait_until 'the new leader commits records' orders ".partitions[$partition].high_watermark > $end"
}

is_gone() {
    ! is_drawn
}

has_lines() {
    [ -f "$1" ] && (($(wc -l <"$1") >= $2))
}

# run_command NAME runs it from the palette.
run_command() {
    press ctrl+k
    xdotool type "$1"
    sleep 2
    press Return
}

# keep_running PID closes and reopens the window of that klar under a producer and a consumer, and then stops it from the
# new window. The trial defines `open_window` and `close_window`.
keep_running() {
    local server=$1 records=$scratch/steady bootstrap producer consumer
    "$root/.ci/packages" kcat
    "$klar" ctl topics create steady --partitions 1
    bootstrap=$("$klar" ctl snapshot | jq -r .bootstrap)

    # kcat reads its input in blocks, so the numbers are padded. It reports a lost connection on stderr.
    for ((number = 1; number <= 3000; number++)); do
        [ ! -e "$records.done" ] || break
        printf '%-1023d\n' "$number"
        sleep 0.1
    done | tee "$records.sent" | kcat -b "$bootstrap" -P -t steady 2>"$scratch/producer.log" &
    producer=$!
    kcat -b "$bootstrap" -G steady -X auto.offset.reset=earliest -u steady >"$records" 2>"$scratch/consumer.log" &
    consumer=$!
    wait_until 'the consumer receives records' has_lines "$records" 1

    close_window
    screenshot "${0##*/}-closing"
    press Return
    wait_until 'the window is gone' is_gone
    wait_until 'records flow without it' has_lines "$records" $(($(wc -l <"$records") + 30))
    # Windows has no such signal.
    [ "${0##*/}" = wine ] || kill -HUP "$server"
    wait_until 'records flow without its terminal' has_lines "$records" $(($(wc -l <"$records") + 30))
    open_window
    screenshot "${0##*/}-reopened"

    touch "$records.done"
    expect_exit "$producer" 0 'the producer ends'
    wait_until "the consumer has all $(wc -l <"$records.sent") records, once and in order" cmp -s "$records" "$records.sent"
    ! grep -iE 'disconnect|error|revoked' "$scratch"/{producer,consumer}.log || fail 'a client has noticed the closing'
    kill "$consumer"
    wait_until 'the consumer ends' has_ended "$consumer"

    close_window
    expect_exit "$window" 0 'the reopened window closes without a question'
    expect_exit "$server" 0 'it has stopped the cluster'
}
