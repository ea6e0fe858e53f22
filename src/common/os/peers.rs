//! Tells the clients on this machine and in its containers from those on other machines.
//!
//! A listener for containers must bind all addresses, because container networks come and go while it runs. So each
//! connection is judged by its source address. That cannot be forged for a whole TCP handshake, because the replies go to
//! the real owner. On Linux, containers come over a bridge with IPv4. On other systems they come through loopback.

use std::cmp::Reverse;
use std::net::{IpAddr, Ipv4Addr, UdpSocket};

/// The kernel's main table of IPv4 routes. Only Linux has this file.
const ROUTES_FILE: &str = "/proc/net/route";
/// The names of container engines' bridges, without the number at their end.
const BRIDGE_NAMES: [&str; 7] = [
    "docker",
    "podman",
    "cni-podman",
    "nerdctl",
    "lxcbr",
    "lxdbr",
    "incusbr",
];
/// Docker names the bridge of a network `br-` and this many digits of its id. `br-lan` or `br0` may lead to other machines.
const NETWORK_ID_DIGITS: usize = 12;

/// Whose connections a listener takes. Each variant includes the earlier ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum AdmittedPeers {
    LoopbackAndContainers,
    /// Also programs of this machine that connect to one of its network addresses.
    ThisMachine,
    Everybody,
}

impl AdmittedPeers {
    /// Whether a connection from `peer` to this machine's address `local` is admitted.
    pub fn admits(self, peer: IpAddr, local: IpAddr) -> bool {
        let peer = peer.to_canonical();
        let is_internal = || peer.is_loopback() || is_container(peer);
        match self {
            AdmittedPeers::LoopbackAndContainers => is_internal(),
            AdmittedPeers::ThisMachine => peer == local.to_canonical() || is_internal(),
            AdmittedPeers::Everybody => true,
        }
    }
}

fn is_container(peer: IpAddr) -> bool {
    let IpAddr::V4(peer) = peer else {
        return false;
    };
    let Ok(routes) = std::fs::read_to_string(ROUTES_FILE) else {
        return false;
    };

    // A VPN may claim a bridge's addresses in another table. Replies would then leave from the VPN's address.
    is_on_bridge(&routes, peer) && source_for(peer).is_some_and(|own| is_on_bridge(&routes, own))
}

/// The address from which this machine would send to a peer. Connecting a UDP socket sends nothing.
fn source_for(peer: Ipv4Addr) -> Option<Ipv4Addr> {
    let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).ok()?;
    socket.connect((peer, 1)).ok()?;
    match socket.local_addr().ok()?.ip() {
        IpAddr::V4(own) => Some(own),
        IpAddr::V6(_) => None,
    }
}

/// Whether the best route to an address leads directly to a container bridge.
fn is_on_bridge(routes: &str, address: Ipv4Addr) -> bool {
    // The file prints an address's bytes as a number in the machine's byte order.
    let address = u32::from_ne_bytes(address.octets());
    let matching = routes.lines().filter_map(|line| {
        let columns: Vec<&str> = line.split_whitespace().collect();
        let [interface, network, gateway, _, _, _, metric, mask, ..] = columns[..] else {
            return None;
        };
        let hex = |text: &str| u32::from_str_radix(text, 16).ok();
        let mask = hex(mask)?;
        if address & mask != hex(network)? {
            return None;
        }

        let rank = (mask.count_ones(), Reverse(metric.parse::<u32>().ok()?));
        Some((rank, hex(gateway)? == 0 && is_container_bridge(interface)))
    });
    let best = matching.max_by_key(|(rank, _)| *rank);
    best.is_some_and(|(_, is_bridge)| is_bridge)
}

fn is_container_bridge(interface: &str) -> bool {
    match interface.strip_prefix("br-") {
        Some(id) => id.len() == NETWORK_ID_DIGITS && id.bytes().all(|c| c.is_ascii_hexdigit()),
        None => BRIDGE_NAMES.contains(&interface.trim_end_matches(|c: char| c.is_ascii_digit())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_networks_of_container_bridges_count() {
        let hex = |text: &str| u32::from_ne_bytes(text.parse::<Ipv4Addr>().unwrap().octets());
        let mut routes = "Iface Destination Gateway Flags RefCnt Use Metric Mask MTU\n".to_owned();
        for (interface, network, gateway, metric, mask) in [
            ("eth0", "0.0.0.0", "192.168.1.1", 100, "0.0.0.0"),
            ("eth0", "192.168.1.0", "0.0.0.0", 100, "255.255.255.0"),
            ("docker0", "172.17.0.0", "0.0.0.0", 0, "255.255.0.0"),
            ("tun0", "172.17.9.0", "0.0.0.0", 50, "255.255.255.0"),
            ("br-0123456789ab", "172.18.0.0", "0.0.0.0", 0, "255.255.0.0"),
            ("br-lan", "10.1.0.0", "0.0.0.0", 0, "255.255.0.0"),
            ("docker0", "10.2.0.0", "172.17.0.2", 0, "255.255.0.0"),
            ("eth1", "10.3.0.0", "0.0.0.0", 1, "255.255.0.0"),
            ("podman1", "10.3.0.0", "0.0.0.0", 2, "255.255.0.0"),
        ] {
            let [network, gateway, mask] = [network, gateway, mask].map(hex);
            let line =
                format!("{interface} {network:08X} {gateway:08X} 1 0 0 {metric} {mask:08X} 0\n");
            routes.push_str(&line);
        }

        for (address, expected) in [
            ("172.17.0.2", true),
            ("172.18.3.4", true),
            ("172.17.9.2", false),
            ("172.19.0.2", false),
            ("192.168.1.7", false),
            ("10.1.0.2", false),
            ("10.2.0.2", false),
            ("10.3.0.2", false),
        ] {
            let found = is_on_bridge(&routes, address.parse().unwrap());
            assert_eq!(found, expected, "{address}");
        }
    }

    #[test]
    fn each_variant_admits_more() {
        let variants = [
            AdmittedPeers::LoopbackAndContainers,
            AdmittedPeers::ThisMachine,
            AdmittedPeers::Everybody,
        ];
        for (peer, local, expected) in [
            ("::ffff:127.0.0.1", "::ffff:127.0.0.1", [true, true, true]),
            ("2001:db8::1", "2001:db8::1", [false, true, true]),
            ("2001:db8::2", "2001:db8::1", [false, false, true]),
        ] {
            let admits =
                |peers: AdmittedPeers| peers.admits(peer.parse().unwrap(), local.parse().unwrap());
            assert_eq!(variants.map(admits), expected, "{peer}");
        }
    }
}
