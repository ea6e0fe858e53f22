//! Which listeners every broker has, from Kafka's settings for them and klar's own options.
//!
//! Syntax and verdicts are Apache Kafka's. Three things differ. All brokers share one configuration, so broker n takes
//! the port n − 1 above the one that is named. Only PLAINTEXT works. And a listener of controllers takes no port, because
//! controllers use the listener between brokers.

mod endpoints;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, ToSocketAddrs as _};

use endpoints::{Endpoint, elements, endpoints, protocols};
use klar_base::ids::BrokerId;
use klar_broker::{Advertised, Listener};
use klar_inspect::{ListenerPort, ListenerSnapshot};
use klar_runtime::Port;

use super::{Advertise, ClusterConfig};

const LISTENERS: &str = "listeners";
const ADVERTISED: &str = "advertised.listeners";
const BETWEEN_BROKERS: &str = "inter.broker.listener.name";
const PROTOCOL_BETWEEN_BROKERS: &str = "security.inter.broker.protocol";
const OF_CONTROLLERS: &str = "controller.listener.names";
const PROTOCOLS: &str = "listener.security.protocol.map";

/// Settings that say where brokers listen. They count when klar starts.
pub const SETTINGS: &[&str] = &[
    LISTENERS,
    ADVERTISED,
    BETWEEN_BROKERS,
    PROTOCOL_BETWEEN_BROKERS,
    OF_CONTROLLERS,
    PROTOCOLS,
];

/// Listeners a broker may have.
const MAX_LISTENERS: usize = 16;
/// The listener of a broker that nothing was said about.
const PLAINTEXT: &str = "PLAINTEXT";
/// The one that `--advertise` adds.
const EXTERNAL: &str = "EXTERNAL";

/// Why settings about listeners are refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{setting}{}: {why}", shown(value))]
pub struct Refused {
    pub setting: &'static str,
    /// Empty where it was not set.
    value: String,
    why: String,
}

fn shown(value: &str) -> String {
    match value {
        "" => String::new(),
        value => format!("={value}"),
    }
}

/// The listeners of every broker.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Plan {
    /// At least one, and exactly one of them between brokers.
    pub listeners: Vec<Planned>,
    /// What `listeners` was set to, for errors.
    given: String,
}

/// One listener before it has its ports.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Planned {
    pub name: String,
    pub ip: IpAddr,
    pub port: Wish,
    pub advertised: Option<Advertised>,
    pub between_brokers: bool,
}

/// Which ports a listener gets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Wish {
    /// This one on broker 1, and on broker n exactly the one n − 1 above.
    Exactly(u16),
    /// Those it had last, or a free row from this one on; 0 is anywhere.
    LastOr(u16),
    /// Any free ones.
    Any,
}

/// The settings about listeners, by name.
struct Given<'a>(BTreeMap<&'a str, &'a str>);

impl Given<'_> {
    fn get(&self, setting: &str) -> Option<&str> {
        self.0.get(setting).copied()
    }

    /// The endpoints in a setting, without those of controllers; `None` if it is not set.
    fn endpoints(
        &self,
        setting: &'static str,
        controllers: &[&str],
    ) -> Result<Option<Vec<Endpoint>>, Refused> {
        let Some(text) = self.get(setting) else {
            return Ok(None);
        };
        let all = endpoints(text).map_err(|why| self.refuse(setting, why))?;
        let is_of_brokers = |endpoint: &Endpoint| {
            let mut names = controllers.iter();
            !names.any(|name| name.to_uppercase() == endpoint.name)
        };
        Ok(Some(all.into_iter().filter(is_of_brokers).collect()))
    }

    fn refuse(&self, setting: &'static str, why: String) -> Refused {
        Refused {
            setting,
            value: self.get(setting).unwrap_or_default().to_owned(),
            why,
        }
    }
}

impl Plan {
    /// Reads the settings.
    ///
    /// # Errors
    /// What Apache Kafka refuses, too, and protocols that klar does not speak.
    pub fn new(config: &ClusterConfig, advertise: Option<&Advertise>) -> Result<Plan, Refused> {
        let settings = config.settings.iter();
        let settings = settings.map(|(name, value)| (name.as_str(), value.as_str()));
        let given = Given(settings.filter(|(n, _)| SETTINGS.contains(n)).collect());
        let controllers = elements(given.get(OF_CONTROLLERS).unwrap_or_default());
        let controllers = controllers.map_err(|why| given.refuse(OF_CONTROLLERS, why))?;
        // First: without `listeners`, a variable's mistake is in both, and only this name is the user's.
        let advertised = given.endpoints(ADVERTISED, &controllers)?;
        let mut listeners = match given.endpoints(LISTENERS, &controllers)? {
            Some(listeners) => open(&given, listeners)?,
            None => vec![Planned::by_options(config)],
        };
        if let Some(advertised) = advertised {
            tell(&given, &mut listeners, advertised)?;
        }
        check_protocols(&given, &listeners)?;
        choose_between_brokers(&given, &mut listeners)?;
        if let Some(advertise) = advertise {
            listeners.push(Planned::elsewhere(advertise));
            if listeners.iter().filter(|l| l.name == EXTERNAL).count() > 1 {
                let why = format!("--advertise adds a listener {EXTERNAL}: name yours otherwise");
                return Err(given.refuse(LISTENERS, why));
            }
        }
        if listeners.len() > MAX_LISTENERS {
            let why = format!("a broker of klar has at most {MAX_LISTENERS} listeners");
            return Err(given.refuse(LISTENERS, why));
        }
        let given = given.get(LISTENERS).unwrap_or_default().to_owned();
        Ok(Plan { listeners, given })
    }

    /// Refuses ports that two of these brokers would both need, or that do not exist.
    ///
    /// # Errors
    /// Names both listeners and their ports.
    pub fn check_ports(&self, brokers: &[BrokerId]) -> Result<(), Refused> {
        let most = brokers.iter().map(|broker| broker.0).max().unwrap_or(1);
        let opened = self.listeners.iter();
        let opened = opened.filter_map(|listener| match listener.port {
            Wish::Exactly(first) => Some((&*listener.name, String::new(), first)),
            _ => None,
        });
        let told = self.listeners.iter().filter_map(|listener| {
            let advertised = listener.advertised.as_ref()?;
            let host = advertised.host.clone().unwrap_or_default();
            Some((&*listener.name, host, advertised.first_port?))
        });
        check_rows(most, opened.collect(), false).map_err(|why| Refused {
            setting: LISTENERS,
            value: self.given.clone(),
            why,
        })?;
        check_rows(most, told.collect(), true).map_err(|why| Refused {
            setting: ADVERTISED,
            value: self.told(),
            why,
        })
    }

    fn told(&self) -> String {
        let told = self.listeners.iter().filter_map(|listener| {
            let advertised = listener.advertised.as_ref()?;
            let host = advertised.host.as_deref().unwrap_or_default();
            let port = advertised.first_port.unwrap_or(0);
            Some(format!("{}://{host}:{port}", listener.name))
        });
        told.collect::<Vec<_>>().join(",")
    }

    /// The place of the listener between brokers.
    pub fn between_brokers(&self) -> usize {
        let mut listeners = self.listeners.iter();
        let found = listeners.position(|listener| listener.between_brokers);
        found.expect("every plan has one")
    }

    /// Whether other machines reach any of them.
    pub fn is_beyond_loopback(&self) -> bool {
        let mut listeners = self.listeners.iter();
        listeners.any(|listener| !listener.ip.is_loopback())
    }

    /// Gives free ports to the listeners that need no certain ones, for this start only.
    pub fn take_any_ports(&mut self) {
        for listener in &mut self.listeners {
            if let Wish::LastOr(_) = listener.port {
                listener.port = Wish::Any;
            }
        }
    }

    /// Whether the next start looks for the ports of this one.
    pub fn keeps_ports(&self) -> bool {
        let between_brokers = &self.listeners[self.between_brokers()];
        matches!(between_brokers.port, Wish::LastOr(_))
    }

    /// What pictures show of the listeners, for brokers with these ports.
    pub fn shown(&self, brokers: &[(BrokerId, &[Port])]) -> Vec<ListenerSnapshot> {
        let shown = self.listeners.iter().enumerate().map(|(at, listener)| {
            let advertised = listener.advertised.as_ref();
            let port = |(broker, ports): &(BrokerId, &[Port])| {
                let opened = ports.get(at)?.address().port();
                let told = advertised.and_then(|advertised| advertised.port_of(*broker));
                Some(ListenerPort {
                    broker: *broker,
                    opened,
                    told: told.unwrap_or(opened),
                })
            };
            ListenerSnapshot {
                name: listener.name.clone(),
                host: listener.ip.to_string(),
                beyond_loopback: !listener.ip.is_loopback(),
                advertised_host: advertised.and_then(|advertised| advertised.host.clone()),
                between_brokers: listener.between_brokers,
                ports: brokers.iter().filter_map(port).collect(),
            }
        });
        shown.collect()
    }

    /// The listeners of a broker that has these addresses for them.
    pub fn opened(&self, addresses: impl Iterator<Item = SocketAddr>) -> Vec<Listener> {
        let listeners = self.listeners.iter().zip(addresses);
        let opened = listeners.map(|(planned, address)| Listener {
            name: planned.name.clone(),
            address,
            advertised: planned.advertised.clone(),
            between_brokers: planned.between_brokers,
        });
        opened.collect()
    }
}

impl Planned {
    /// The one that `--listen` and `--port` describe.
    fn by_options(config: &ClusterConfig) -> Planned {
        Planned {
            name: PLAINTEXT.to_owned(),
            ip: config.listen,
            port: Wish::LastOr(config.port),
            advertised: None,
            between_brokers: false,
        }
    }

    fn elsewhere(advertise: &Advertise) -> Planned {
        let is_v6 = advertise.host.parse::<Ipv6Addr>().is_ok();
        Planned {
            name: EXTERNAL.to_owned(),
            ip: if is_v6 {
                Ipv6Addr::UNSPECIFIED.into()
            } else {
                Ipv4Addr::UNSPECIFIED.into()
            },
            port: exactly(advertise.port),
            advertised: Some(Advertised {
                host: Some(advertise.host.clone()),
                first_port: None,
            }),
            between_brokers: false,
        }
    }
}

fn exactly(port: u16) -> Wish {
    match port {
        0 => Wish::Any,
        port => Wish::Exactly(port),
    }
}

/// The listeners that `listeners` names.
fn open(given: &Given<'_>, endpoints: Vec<Endpoint>) -> Result<Vec<Planned>, Refused> {
    let refuse = |why| given.refuse(LISTENERS, why);
    if endpoints.is_empty() {
        return Err(refuse(
            "it has none for clients, only those of controllers".to_owned(),
        ));
    }
    let planned = endpoints.into_iter().map(|endpoint| {
        Ok(Planned {
            ip: resolve(&endpoint.host).map_err(refuse)?,
            name: endpoint.name,
            port: exactly(endpoint.port),
            advertised: None,
            between_brokers: false,
        })
    });
    planned.collect()
}

/// The address of a host of this machine.
fn resolve(host: &str) -> Result<IpAddr, String> {
    match host {
        "" => return Ok(Ipv4Addr::UNSPECIFIED.into()),
        // `::1` may come first, and clients are told the address they must dial.
        "localhost" => return Ok(Ipv4Addr::LOCALHOST.into()),
        _ => {}
    }
    if let Ok(ip) = host.parse() {
        return Ok(ip);
    }
    let found = (host, 0).to_socket_addrs();
    let found = found.map_err(|error| {
        format!("this machine does not know the host {host} ({error}); leave it out to listen on all addresses")
    })?;
    let mut found: Vec<IpAddr> = found.map(|address| address.ip()).collect();
    found.sort_by_key(IpAddr::is_ipv6);
    let first = found.into_iter().next();
    first.ok_or_else(|| format!("the host {host} has no address"))
}

/// Takes in what `advertised.listeners` says.
fn tell(
    given: &Given<'_>,
    listeners: &mut [Planned],
    advertised: Vec<Endpoint>,
) -> Result<(), Refused> {
    let names: Vec<String> = listeners.iter().map(|l| l.name.clone()).collect();
    for endpoint in advertised {
        let Endpoint { name, host, port } = endpoint;
        let listener = listeners.iter_mut().find(|listener| listener.name == name);
        let Some(listener) = listener else {
            let names = names.join(", ");
            let why = format!(
                "{name} is no listener; there are {names}. Correct the name, or add it to listeners"
            );
            return Err(given.refuse(ADVERTISED, why));
        };
        if host.parse().is_ok_and(|ip: IpAddr| ip.is_unspecified()) {
            let why = format!(
                "nobody can connect to {host}; name a host or an address that clients reach"
            );
            return Err(given.refuse(ADVERTISED, why));
        }
        // Clients are sent to a certain port, so klar must not move to another one.
        if let Wish::LastOr(first) = listener.port
            && port != 0
        {
            listener.port = exactly(first);
        }
        listener.advertised = Some(Advertised {
            host: Some(host).filter(|host| !host.is_empty()),
            first_port: Some(port).filter(|port| *port != 0),
        });
    }
    Ok(())
}

fn check_protocols(given: &Given<'_>, listeners: &[Planned]) -> Result<(), Refused> {
    let protocols = protocols(given.get(PROTOCOLS));
    let protocols = protocols.map_err(|why| given.refuse(PROTOCOLS, why))?;
    for Planned { name, .. } in listeners {
        match protocols.get(name).map(String::as_str) {
            Some("PLAINTEXT") => {}
            Some(protocol) => {
                let why = format!(
                    "klar has neither TLS nor authentication, so {name} cannot speak {protocol}; map it with {PROTOCOLS}={name}:PLAINTEXT"
                );
                return Err(given.refuse(LISTENERS, why));
            }
            None => {
                let why =
                    format!("{name} has no security protocol; add {name}:PLAINTEXT to {PROTOCOLS}");
                return Err(given.refuse(LISTENERS, why));
            }
        }
    }
    Ok(())
}

fn choose_between_brokers(given: &Given<'_>, listeners: &mut [Planned]) -> Result<(), Refused> {
    let named = given.get(BETWEEN_BROKERS);
    if named.is_some() && given.get(PROTOCOL_BETWEEN_BROKERS).is_some() {
        let why = format!("{PROTOCOL_BETWEEN_BROKERS} says it, too; leave one of them out");
        return Err(given.refuse(BETWEEN_BROKERS, why));
    }
    let wanted = named.or(given.get(PROTOCOL_BETWEEN_BROKERS));
    let wanted = wanted.unwrap_or(PLAINTEXT).trim().to_uppercase();
    let names: Vec<&str> = listeners.iter().map(|l| l.name.as_str()).collect();
    let names = names.join(", ");
    let told = given.get(ADVERTISED).is_some();
    let Some(listener) = listeners.iter_mut().find(|l| l.name == wanted) else {
        let why = format!(
            "brokers need a listener among themselves, and there is no {wanted}; set it to one of {names}"
        );
        return Err(given.refuse(BETWEEN_BROKERS, why));
    };
    if told && listener.advertised.is_none() {
        let why = format!("the listener between brokers, {wanted}, has to be in it, too");
        return Err(given.refuse(ADVERTISED, why));
    }
    listener.between_brokers = true;
    Ok(())
}

/// Refuses rows of ports, one port for each broker, that have a port in common on one host or go past the last one.
/// The very same row may be `shared`: each port still leads to one broker.
fn check_rows(brokers: i32, rows: Vec<(&str, String, u16)>, shared: bool) -> Result<(), String> {
    let last = |first: u16| i32::from(first) + brokers - 1;
    for (at, (name, host, first)) in rows.iter().enumerate() {
        if last(*first) > i32::from(u16::MAX) {
            return Err(format!(
                "{name} leaves no room for {brokers} brokers: there is no port after 65535"
            ));
        }
        let meets = |(_, there, other): &&(&str, String, u16)| {
            let meet = i32::from(*other) <= last(*first) && i32::from(*first) <= last(*other);
            there == host && meet && !(shared && first == other)
        };
        let Some((other, _, port)) = rows[..at].iter().find(meets) else {
            continue;
        };
        return Err(match brokers {
            1 => format!("{other} and {name} both have port {port}; each needs its own"),
            _ => format!(
                "each broker takes the next port, so {brokers} brokers need {port} to {} for {other} and {first} to {} for {name}; leave {brokers} ports for each, or start one broker with --brokers 1",
                last(*port),
                last(*first)
            ),
        });
    }
    Ok(())
}
