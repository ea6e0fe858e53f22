//! Where clients of each listener connect: from this machine, from a container, from another machine.
//!
//! klar cannot know how a name resolves elsewhere. It assumes that a name leads to klar, unless the name is known to mean
//! the client's own machine or to exist only in containers.

use klar_base::ids::BrokerId;
use serde::{Deserialize, Serialize};

/// One listener, as all brokers have it.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct ListenerSnapshot {
    /// Its name in Kafka's settings, such as `PLAINTEXT`.
    pub name: String,
    /// The address it is opened on: `127.0.0.1`, or `0.0.0.0` for all of the machine.
    pub host: String,
    /// Other machines can connect.
    pub beyond_loopback: bool,
    /// The host its clients are told; `None` is the one that each of them reached.
    pub advertised_host: Option<String>,
    /// Brokers use it among themselves.
    pub between_brokers: bool,
    /// By broker.
    pub ports: Vec<ListenerPort>,
}

/// The port of a listener on one broker.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListenerPort {
    pub broker: BrokerId,
    pub opened: u16,
    /// What clients are told; another one where a port forward or a container's engine maps it.
    pub told: u16,
}

/// Where a client runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClientPlace {
    ThisMachine,
    Container,
    OtherMachine,
}

impl ClientPlace {
    pub const ALL: [ClientPlace; 3] = [
        ClientPlace::ThisMachine,
        ClientPlace::Container,
        ClientPlace::OtherMachine,
    ];

    /// Beside the way from there.
    pub fn words(self) -> &'static str {
        match self {
            ClientPlace::ThisMachine => "This machine",
            ClientPlace::Container => "A container",
            ClientPlace::OtherMachine => "Other machines",
        }
    }
}

/// How a client gets to the brokers through a listener.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Way {
    /// By this bootstrap string.
    Bootstrap(String),
    /// By the address of this machine, at this port.
    OwnAddress(u16),
    /// Not at all, for this reason.
    None(&'static str),
}

impl ListenerSnapshot {
    /// How clients in a place connect.
    pub fn way_from(&self, place: ClientPlace) -> Way {
        let is_here = place == ClientPlace::ThisMachine;
        if !is_here && !self.beyond_loopback {
            return Way::None("open to this machine only");
        }
        let Some(host) = &self.advertised_host else {
            return match (is_here, is_any(&self.host)) {
                (true, true) if self.host.contains(':') => self.bootstrap("::1", false),
                (true, true) => self.bootstrap("127.0.0.1", false),
                (false, true) => Way::OwnAddress(self.ports.first().map_or(0, |port| port.opened)),
                _ => self.bootstrap(&self.host, false),
            };
        };
        match place {
            ClientPlace::ThisMachine if is_of_containers(host) => {
                Way::None("clients are told a name that only containers know")
            }
            ClientPlace::OtherMachine if is_of_containers(host) => {
                Way::None("clients are told a name that only containers know")
            }
            ClientPlace::Container | ClientPlace::OtherMachine if is_loopback(host) => {
                Way::None("clients are told their own machine")
            }
            _ => self.bootstrap(host, true),
        }
    }

    fn bootstrap(&self, host: &str, told: bool) -> Way {
        let port = |port: &ListenerPort| if told { port.told } else { port.opened };
        let addresses = self.ports.iter().map(|one| {
            if host.contains(':') {
                format!("[{host}]:{}", port(one))
            } else {
                format!("{host}:{}", port(one))
            }
        });
        Way::Bootstrap(addresses.collect::<Vec<_>>().join(","))
    }

    /// Its ports in few words: `port 9092`, `ports 9092 to 9094`, `ports 9092, 9097`.
    pub fn port_words(&self) -> String {
        let ports: Vec<u16> = self.ports.iter().map(|port| port.opened).collect();
        match ports.as_slice() {
            [port] => format!("port {port}"),
            [first, .., last] if is_row(&ports) => format!("ports {first} to {last}"),
            _ => {
                let ports: Vec<String> = ports.iter().map(u16::to_string).collect();
                format!("ports {}", ports.join(", "))
            }
        }
    }
}

/// What other machines can connect to, such as `EXTERNAL on 0.0.0.0, ports 19092 to 19094`.
pub fn open_to_others(listeners: &[ListenerSnapshot]) -> Option<String> {
    let open = listeners.iter().filter(|listener| listener.beyond_loopback);
    let open = open.map(|listener| {
        let (name, host) = (&listener.name, &listener.host);
        format!("{name} on {host}, {}", listener.port_words())
    });
    let open: Vec<String> = open.collect();
    (!open.is_empty()).then(|| open.join("; "))
}

fn is_row(ports: &[u16]) -> bool {
    ports
        .windows(2)
        .all(|two| two[0].checked_add(1) == Some(two[1]))
}

/// Whether it stands for all addresses of a machine.
fn is_any(host: &str) -> bool {
    matches!(host, "0.0.0.0" | "::")
}

/// Whether a host is whichever machine looks for it.
pub(super) fn is_loopback(host: &str) -> bool {
    let ip = host.parse::<std::net::IpAddr>();
    host.eq_ignore_ascii_case("localhost") || ip.is_ok_and(|ip| ip.to_canonical().is_loopback())
}

/// Names by which containers reach the machine they run on, such as `host.docker.internal`.
pub(super) fn is_of_containers(host: &str) -> bool {
    let host = host.to_ascii_lowercase();
    let begins = host.starts_with("host.") || host.starts_with("gateway.");
    begins && host.ends_with(".internal")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn listener(host: &str, advertised: Option<&str>) -> ListenerSnapshot {
        let port = |n: u16| ListenerPort {
            broker: BrokerId(i32::from(n)),
            opened: 9091 + n,
            told: 19_091 + n,
        };
        ListenerSnapshot {
            name: "PLAINTEXT".into(),
            host: host.into(),
            beyond_loopback: !is_loopback(host),
            advertised_host: advertised.map(str::to_owned),
            between_brokers: true,
            ports: vec![port(1), port(2)],
        }
    }

    #[test]
    fn each_place_has_its_bootstrap_string_or_a_reason() {
        let opened = |host: &str| format!("{host}:9092,{host}:9093");
        let told = |host: &str| format!("{host}:19092,{host}:19093");
        // Opened on, told; from this machine, from a container, from another machine. A dash is a reason.
        for (host, advertised, expected) in [
            (
                "127.0.0.1",
                None,
                [opened("127.0.0.1"), "-".into(), "-".into()],
            ),
            (
                "0.0.0.0",
                None,
                [opened("127.0.0.1"), "9092".into(), "9092".into()],
            ),
            ("::", None, [opened("[::1]"), "9092".into(), "9092".into()]),
            ("192.168.1.7", None, [(); 3].map(|()| opened("192.168.1.7"))),
            (
                "0.0.0.0",
                Some("localhost"),
                [told("localhost"), "-".into(), "-".into()],
            ),
            (
                "0.0.0.0",
                Some("host.docker.internal"),
                ["-".into(), told("host.docker.internal"), "-".into()],
            ),
            ("0.0.0.0", Some("kafka"), [(); 3].map(|()| told("kafka"))),
        ] {
            let listener = listener(host, advertised);
            let ways = ClientPlace::ALL.map(|place| match listener.way_from(place) {
                Way::Bootstrap(string) => string,
                Way::OwnAddress(port) => port.to_string(),
                Way::None(_) => "-".to_owned(),
            });
            assert_eq!(ways, expected, "{host} {advertised:?}");
        }
    }

    #[test]
    fn what_is_open_to_others_is_named_with_its_ports() {
        let mut all = vec![listener("127.0.0.1", None)];
        assert_eq!(open_to_others(&all), None);
        all.push(listener("0.0.0.0", Some("kafka")));
        let said = open_to_others(&all).unwrap();
        assert_eq!(said, "PLAINTEXT on 0.0.0.0, ports 9092 to 9093");
    }

    #[test]
    fn ports_in_a_row_are_said_as_one() {
        let mut listener = listener("::", None);
        assert_eq!(listener.port_words(), "ports 9092 to 9093");
        listener.ports[1].opened = 9097;
        assert_eq!(listener.port_words(), "ports 9092, 9097");
        listener.ports.truncate(1);
        assert_eq!(listener.port_words(), "port 9092");
    }
}
