# For exposure.rs: `unshare --map-root-user --net bash exposure.sh KLAR [OPTION…]`.
# Connects a container and another machine to this network namespace, and prints whether a broker and the registry serve each.
set -euo pipefail
trap 'kill $(jobs -p); wait' EXIT
ip link set lo up
coproc KLAR { exec "$1" serve --ephemeral --brokers 1 --advertise host.docker.internal --registry 8081 "${@:2}"; }
read -r -t 60 _ <&"${KLAR[0]}"

# Sends a request from the namespace of $client to an address and a port.
call() {
    local send='exec 3<>"/dev/tcp/$0/$1" && printf "$2" >&3 && timeout 60 head -c 4 <&3'
    local bytes
    bytes=$(nsenter --target "$client" --net bash -c "$send" "$@" | wc -c) || true
    if [ "$bytes" = 4 ]; then echo served; else echo closed; fi
}

for network in docker0:172.17.0 eth0:10.77.0; do
    link=${network%:*} prefix=${network#*:}
    unshare --net sleep 600 >/dev/null 2>&1 &
    client=$!
    while [ "$(readlink "/proc/$client/ns/net")" = "$(readlink /proc/$$/ns/net)" ]; do sleep 0.01; done
    ip link add "$link" type veth peer name uplink netns "$client"
    ip address add "$prefix.1/24" dev "$link"
    ip link set "$link" up
    nsenter --target "$client" --net sh -c "ip address add $prefix.2/24 dev uplink && ip link set uplink up"

    api_versions='\x00\x00\x00\x0a\x00\x12\x00\x00\x00\x00\x00\x01\xff\xff'
    subjects='GET /subjects HTTP/1.1\r\nHost: localhost\r\n\r\n'
    echo "$link $(call "$prefix.1" 19092 "$api_versions") $(call "$prefix.1" 8081 "$subjects")"
done
