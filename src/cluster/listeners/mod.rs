//! Derives every broker's listeners from Kafka's listener settings and klar's own options.
//!
//! Syntax and validation follow Apache Kafka, with three differences. All brokers share one configuration, so broker n
//! uses the configured port plus n − 1. Brokers use neither TLS nor SASL among themselves. A controller listener binds no port, because
//! controllers use the inter-broker listener.

mod endpoints;
pub mod exposure;
mod protection;
pub mod secure;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, ToSocketAddrs as _};
use std::sync::Arc;

use endpoints::{ListenerEndpoint, parse_endpoints, parse_protocol_map, split_list};
use klar_auth::{ListenerSettingLookup, SecuritySettingError};
use klar_base::ids::BrokerId;
use klar_broker::{AdvertisedListener, BrokerListener};
use klar_connection::TlsServer;
use klar_model::{ListenerPort, ListenerSnapshot};
use klar_os::AdmittedPeers;
use klar_runtime::ReservedPort;
pub use protection::why_unused;
use protection::{ListenerProtection, refuse_unsupported};

use super::{ClusterConfig, ExternalListener};

const LISTENERS: &str = "listeners";
const ADVERTISED: &str = "advertised.listeners";
const INTER_BROKER_LISTENER: &str = "inter.broker.listener.name";
const INTER_BROKER_PROTOCOL: &str = "security.inter.broker.protocol";
const CONTROLLER_LISTENERS: &str = "controller.listener.names";
const PROTOCOL_MAP: &str = "listener.security.protocol.map";

/// The settings that determine where brokers listen. They are read only at startup.
pub const SETTINGS: &[&str] = &[
    LISTENERS,
    ADVERTISED,
    INTER_BROKER_LISTENER,
    INTER_BROKER_PROTOCOL,
    CONTROLLER_LISTENERS,
    PROTOCOL_MAP,
];

const MAX_LISTENERS: usize = 16;
/// The name of the default listener.
const PLAINTEXT: &str = "PLAINTEXT";
/// The name of the listener that `--advertise` adds.
const EXTERNAL: &str = "EXTERNAL";

/// An invalid listener setting.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{setting}{}: {why}", value_suffix(value))]
pub struct ListenerConfigError {
    pub setting: String,
    /// Empty if the setting was not set, or may be a secret.
    value: String,
    why: String,
}

impl From<SecuritySettingError> for ListenerConfigError {
    fn from(SecuritySettingError { setting, why }: SecuritySettingError) -> ListenerConfigError {
        let value = String::new();
        ListenerConfigError {
            setting,
            value,
            why,
        }
    }
}

fn value_suffix(value: &str) -> String {
    match value {
        "" => String::new(),
        value => format!("={value}"),
    }
}

/// The listeners of every broker.
#[derive(Debug, Clone)]
pub struct ListenerPlan {
    /// There is at least one, and exactly one is the inter-broker listener.
    pub listeners: Vec<PlannedListener>,
    /// The schema registry does not follow the listeners, but serves HTTP on loopback.
    pub has_plain_registry: bool,
    /// The user has asked that everybody is admitted, with or without a login.
    pub is_open_to_all: bool,
    /// The value of the `listeners` setting, for error messages.
    configured_value: String,
}

/// A listener whose ports are not bound yet.
#[derive(Debug, Clone)]
pub struct PlannedListener {
    pub name: String,
    pub ip: IpAddr,
    pub port: PortPreference,
    pub advertised: Option<AdvertisedListener>,
    pub is_inter_broker: bool,
    pub protection: ListenerProtection,
}

/// Which ports a listener gets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PortPreference {
    /// Broker 1 uses exactly this port, and broker n this port plus n − 1.
    Exactly(u16),
    /// The ports used last, or else consecutive free ports from this one on; 0 means anywhere.
    LastOr(u16),
    /// Free ports at a fixed distance above those of the listener with this index, which comes earlier in the plan.
    Above(usize),
    /// Any free ones.
    Any,
}

/// The settings about listeners, by name.
struct ListenerSettings<'a>(BTreeMap<&'a str, &'a str>);

impl ListenerSettings<'_> {
    fn get(&self, setting: &str) -> Option<&str> {
        self.0.get(setting).copied()
    }

    /// The endpoints in a setting, without those of controllers; `None` if it is not set.
    fn endpoints(
        &self,
        setting: &'static str,
        controllers: &[&str],
    ) -> Result<Option<Vec<ListenerEndpoint>>, ListenerConfigError> {
        let Some(text) = self.get(setting) else {
            return Ok(None);
        };
        let all = parse_endpoints(text).map_err(|why| self.error(setting, why))?;
        let is_broker_listener = |endpoint: &ListenerEndpoint| {
            let mut names = controllers.iter();
            !names.any(|name| name.to_uppercase() == endpoint.name)
        };
        Ok(Some(all.into_iter().filter(is_broker_listener).collect()))
    }

    fn error(&self, setting: &'static str, why: String) -> ListenerConfigError {
        ListenerConfigError {
            setting: setting.to_owned(),
            value: self.get(setting).unwrap_or_default().to_owned(),
            why,
        }
    }
}

impl ListenerPlan {
    /// Builds the plan from the settings.
    ///
    /// # Errors
    /// Apache Kafka would reject the settings too, or they ask for protection that klar does not provide.
    pub fn new(
        config: &ClusterConfig,
        advertise: Option<&ExternalListener>,
    ) -> Result<ListenerPlan, ListenerConfigError> {
        let settings = config.settings.iter();
        let settings = settings.map(|(name, value)| (name.as_str(), value.as_str()));
        let configured_value =
            ListenerSettings(settings.filter(|(n, _)| SETTINGS.contains(n)).collect());
        let controllers = split_list(
            configured_value
                .get(CONTROLLER_LISTENERS)
                .unwrap_or_default(),
        );
        let controllers =
            controllers.map_err(|why| configured_value.error(CONTROLLER_LISTENERS, why))?;
        // Parse this first: if `listeners` was derived from it, a mistake appears in both settings, but the user set
        // only this one.
        let advertised = configured_value.endpoints(ADVERTISED, &controllers)?;
        let endpoints = configured_value.endpoints(LISTENERS, &controllers)?;
        let mut listeners = match endpoints.clone() {
            Some(listeners) => plan_listeners(&configured_value, listeners)?,
            None => vec![PlannedListener::from_options(config)],
        };
        if let Some(advertised) = advertised {
            apply_advertised(&configured_value, &mut listeners, advertised)?;
        }
        refuse_unsupported(&config.settings)?;
        protect_listeners(&configured_value, &config.settings, &mut listeners)?;
        choose_inter_broker_listener(&configured_value, &mut listeners)?;
        advertise_certificate_names(endpoints.unwrap_or_default(), &mut listeners);
        if let Some(advertise) = advertise {
            listeners.push(PlannedListener::external(advertise));
            if listeners.iter().filter(|l| l.name == EXTERNAL).count() > 1 {
                let why = format!(
                    "--advertise adds a listener named {EXTERNAL}; give yours a different name"
                );
                return Err(configured_value.error(LISTENERS, why));
            }
        }
        if listeners.len() > MAX_LISTENERS {
            let why = format!("a broker of klar has at most {MAX_LISTENERS} listeners");
            return Err(configured_value.error(LISTENERS, why));
        }
        let configured_value = configured_value
            .get(LISTENERS)
            .unwrap_or_default()
            .to_owned();
        Ok(ListenerPlan {
            listeners,
            has_plain_registry: false,
            is_open_to_all: false,
            configured_value,
        })
    }

    /// Rejects ports that two of these brokers would both need, or that exceed 65535.
    ///
    /// # Errors
    /// The error names both listeners and their ports.
    pub fn check_ports(&self, brokers: &[BrokerId]) -> Result<(), ListenerConfigError> {
        let max_broker_id = brokers.iter().map(|broker| broker.0).max().unwrap_or(1);
        let opened = self.listeners.iter();
        let opened = opened.filter_map(|listener| match listener.port {
            PortPreference::Exactly(first) => Some((&*listener.name, String::new(), first)),
            _ => None,
        });
        let announced = self.listeners.iter().filter_map(|listener| {
            let advertised = listener.advertised.as_ref()?;
            let host = advertised.host.clone().unwrap_or_default();
            Some((&*listener.name, host, advertised.first_port?))
        });
        check_port_ranges(max_broker_id, opened.collect(), false).map_err(|why| {
            ListenerConfigError {
                setting: LISTENERS.to_owned(),
                value: self.configured_value.clone(),
                why,
            }
        })?;
        check_port_ranges(max_broker_id, announced.collect(), true).map_err(|why| {
            ListenerConfigError {
                setting: ADVERTISED.to_owned(),
                value: self.advertised_value(),
                why,
            }
        })
    }

    fn advertised_value(&self) -> String {
        let announced = self.listeners.iter().filter_map(|listener| {
            let advertised = listener.advertised.as_ref()?;
            let host = advertised.host.as_deref().unwrap_or_default();
            let port = advertised.first_port.unwrap_or(0);
            Some(format!("{}://{host}:{port}", listener.name))
        });
        announced.collect::<Vec<_>>().join(",")
    }

    /// The index of the inter-broker listener.
    pub fn inter_broker_index(&self) -> usize {
        let mut listeners = self.listeners.iter();
        let found = listeners.position(|listener| listener.is_inter_broker);
        found.expect("every plan has an inter-broker listener")
    }

    /// Whether any listener is reachable from other machines.
    pub fn is_beyond_loopback(&self) -> bool {
        let mut listeners = self.listeners.iter();
        listeners.any(|listener| self.admits_other_machines(listener))
    }

    fn admits_other_machines(&self, listener: &PlannedListener) -> bool {
        exposure::admitted_by(self, listener) == AdmittedPeers::Everybody
    }

    /// Whose connections each listener takes, by its name.
    pub fn admitted_peers(&self) -> BTreeMap<String, AdmittedPeers> {
        let named = |one: &PlannedListener| (one.name.clone(), exposure::admitted_by(self, one));
        self.listeners.iter().map(named).collect()
    }

    /// Lets the listeners without fixed ports take any free ones, for this start only.
    pub fn take_any_ports(&mut self) {
        for listener in &mut self.listeners {
            if let PortPreference::LastOr(_) = listener.port {
                listener.port = PortPreference::Any;
            }
        }
    }

    /// Whether the ports are saved for the next start.
    pub fn keeps_ports(&self) -> bool {
        let between_brokers = &self.listeners[self.inter_broker_index()];
        matches!(between_brokers.port, PortPreference::LastOr(_))
    }

    /// Returns the snapshots of the listeners, for brokers with these ports.
    pub fn snapshots(&self, brokers: &[(BrokerId, &[ReservedPort])]) -> Vec<ListenerSnapshot> {
        let shown = self.listeners.iter().enumerate().map(|(at, listener)| {
            let advertised = listener.advertised.as_ref();
            let port = |(broker, ports): &(BrokerId, &[ReservedPort])| {
                let opened = ports.get(at)?.address().port();
                let announced = advertised.and_then(|advertised| advertised.port_for(*broker));
                Some(ListenerPort {
                    broker: *broker,
                    opened,
                    told: announced.unwrap_or(opened),
                })
            };
            ListenerSnapshot {
                security: listener.protection.requirements.clone(),
                name: listener.name.clone(),
                host: listener.ip.to_string(),
                beyond_loopback: self.admits_other_machines(listener),
                advertised_host: advertised.and_then(|advertised| advertised.host.clone()),
                between_brokers: listener.is_inter_broker,
                ports: brokers.iter().filter_map(port).collect(),
            }
        });
        shown.collect()
    }

    /// The TLS configuration of each listener that has one, by name.
    pub fn tls_servers(&self) -> BTreeMap<String, Arc<TlsServer>> {
        let named = |one: &PlannedListener| Some((one.name.clone(), one.protection.tls.clone()?));
        self.listeners.iter().filter_map(named).collect()
    }

    /// How each listener authenticates its clients, by its name.
    pub fn logins(&self) -> BTreeMap<String, Arc<klar_auth::ListenerSecurity>> {
        let named = |one: &PlannedListener| (one.name.clone(), Arc::clone(&one.protection.login));
        self.listeners.iter().map(named).collect()
    }

    /// Returns the listeners of a broker that has bound these addresses.
    pub fn bound_listeners(
        &self,
        addresses: impl Iterator<Item = SocketAddr>,
    ) -> Vec<BrokerListener> {
        let listeners = self.listeners.iter().zip(addresses);
        let opened = listeners.map(|(planned, address)| BrokerListener {
            name: planned.name.clone(),
            address,
            advertised: planned.advertised.clone(),
            is_inter_broker: planned.is_inter_broker,
            security: Arc::clone(&planned.protection.login),
        });
        opened.collect()
    }
}

impl PlannedListener {
    /// The listener that `--listen` and `--port` describe.
    fn from_options(config: &ClusterConfig) -> PlannedListener {
        PlannedListener {
            name: PLAINTEXT.to_owned(),
            ip: config.listen,
            port: PortPreference::LastOr(config.port),
            advertised: None,
            is_inter_broker: false,
            protection: ListenerProtection::default(),
        }
    }

    fn external(advertise: &ExternalListener) -> PlannedListener {
        let is_v6 = advertise.host.parse::<Ipv6Addr>().is_ok();
        PlannedListener {
            name: EXTERNAL.to_owned(),
            ip: if is_v6 {
                Ipv6Addr::UNSPECIFIED.into()
            } else {
                Ipv4Addr::UNSPECIFIED.into()
            },
            port: fixed_or_any(advertise.port),
            advertised: Some(AdvertisedListener {
                host: Some(advertise.host.clone()),
                first_port: None,
            }),
            is_inter_broker: false,
            protection: ListenerProtection::default(),
        }
    }
}

fn fixed_or_any(port: u16) -> PortPreference {
    match port {
        0 => PortPreference::Any,
        port => PortPreference::Exactly(port),
    }
}

/// Plans the listeners named in the `listeners` setting.
fn plan_listeners(
    given: &ListenerSettings<'_>,
    endpoints: Vec<ListenerEndpoint>,
) -> Result<Vec<PlannedListener>, ListenerConfigError> {
    let refuse = |why| given.error(LISTENERS, why);
    if endpoints.is_empty() {
        return Err(refuse(
            "it has only controller listeners and none for clients".to_owned(),
        ));
    }
    let planned = endpoints.into_iter().map(|endpoint| {
        Ok(PlannedListener {
            ip: resolve(&endpoint.host).map_err(refuse)?,
            name: endpoint.name,
            port: fixed_or_any(endpoint.port),
            advertised: None,
            is_inter_broker: false,
            protection: ListenerProtection::default(),
        })
    });
    planned.collect()
}

/// Resolves a listener's host to the address to bind.
fn resolve(host: &str) -> Result<IpAddr, String> {
    match host {
        "" => return Ok(Ipv4Addr::UNSPECIFIED.into()),
        // The resolver may return `::1` first, and the bound address is the one advertised to clients.
        "localhost" => return Ok(Ipv4Addr::LOCALHOST.into()),
        _ => {}
    }
    if let Ok(ip) = host.parse() {
        return Ok(ip);
    }
    let found = (host, 0).to_socket_addrs();
    let found = found.map_err(|error| {
        format!("cannot resolve the host {host} ({error}); omit it to listen on all addresses")
    })?;
    let mut found: Vec<IpAddr> = found.map(|address| address.ip()).collect();
    found.sort_by_key(IpAddr::is_ipv6);
    let first = found.into_iter().next();
    first.ok_or_else(|| format!("the host {host} has no address"))
}

/// Applies `advertised.listeners`.
fn apply_advertised(
    given: &ListenerSettings<'_>,
    listeners: &mut [PlannedListener],
    advertised: Vec<ListenerEndpoint>,
) -> Result<(), ListenerConfigError> {
    let names: Vec<String> = listeners.iter().map(|l| l.name.clone()).collect();
    for endpoint in advertised {
        let ListenerEndpoint { name, host, port } = endpoint;
        let listener = listeners.iter_mut().find(|listener| listener.name == name);
        let Some(listener) = listener else {
            let names = names.join(", ");
            let why = format!(
                "{name} is not a listener; the listeners are {names}. Correct the name, or add it to listeners"
            );
            return Err(given.error(ADVERTISED, why));
        };
        if host.parse().is_ok_and(|ip: IpAddr| ip.is_unspecified()) {
            let why = format!(
                "clients cannot connect to {host}; use a host or an address that they can reach"
            );
            return Err(given.error(ADVERTISED, why));
        }
        // A specific port is advertised, so klar must not fall back to another one.
        if let PortPreference::LastOr(first) = listener.port
            && port != 0
        {
            listener.port = fixed_or_any(first);
        }
        listener.advertised = Some(AdvertisedListener {
            host: Some(host).filter(|host| !host.is_empty()),
            first_port: Some(port).filter(|port| *port != 0),
        });
    }
    Ok(())
}

/// Apache Kafka advertises a listener's host name, and klar otherwise its IP address. A client would reject that address
/// if the certificate has only the name.
fn advertise_certificate_names(
    endpoints: Vec<ListenerEndpoint>,
    listeners: &mut [PlannedListener],
) {
    for (endpoint, listener) in endpoints.into_iter().zip(listeners) {
        let names = &listener.protection.requirements.certificate_names;
        let has_only_name =
            names.contains(&endpoint.host) && !names.contains(&listener.ip.to_string());
        if has_only_name && listener.advertised.is_none() {
            listener.advertised = Some(AdvertisedListener {
                host: Some(endpoint.host),
                first_port: None,
            });
        }
    }
}

/// Gives each listener the TLS and login that its security protocol requires.
fn protect_listeners(
    given: &ListenerSettings<'_>,
    settings: &[(String, String)],
    listeners: &mut [PlannedListener],
) -> Result<(), ListenerConfigError> {
    let protocols = parse_protocol_map(given.get(PROTOCOL_MAP));
    let protocols = protocols.map_err(|why| given.error(PROTOCOL_MAP, why))?;
    for planned in listeners {
        let listener = planned.name.as_str();
        let Some(protocol) = protocols.get(listener) else {
            let why = format!(
                "{listener} has no security protocol; add {listener}:PLAINTEXT to {PROTOCOL_MAP}"
            );
            return Err(given.error(LISTENERS, why));
        };
        let lookup = ListenerSettingLookup { listener, settings };
        planned.protection = ListenerProtection::from_settings(*protocol, lookup)?;
    }
    Ok(())
}

fn choose_inter_broker_listener(
    given: &ListenerSettings<'_>,
    listeners: &mut [PlannedListener],
) -> Result<(), ListenerConfigError> {
    let named = given.get(INTER_BROKER_LISTENER);
    if named.is_some() && given.get(INTER_BROKER_PROTOCOL).is_some() {
        let why = format!("{INTER_BROKER_PROTOCOL} is also set; remove one of them");
        return Err(given.error(INTER_BROKER_LISTENER, why));
    }
    let wanted = named.or(given.get(INTER_BROKER_PROTOCOL));
    let wanted = wanted.unwrap_or(PLAINTEXT).trim().to_uppercase();
    let names: Vec<&str> = listeners.iter().map(|l| l.name.as_str()).collect();
    let names = names.join(", ");
    let announced = given.get(ADVERTISED).is_some();
    let Some(listener) = listeners.iter_mut().find(|l| l.name == wanted) else {
        let why =
            format!("the inter-broker listener {wanted} does not exist; set it to one of {names}");
        return Err(given.error(INTER_BROKER_LISTENER, why));
    };
    if announced && listener.advertised.is_none() {
        let why = format!("it must also include the inter-broker listener, {wanted}");
        return Err(given.error(ADVERTISED, why));
    }
    listener.is_inter_broker = true;
    Ok(())
}

/// Rejects port ranges (one port per broker) that overlap on one host or exceed 65535. With `shared`, identical ranges
/// are allowed, because each port still leads to a single broker.
fn check_port_ranges(
    brokers: i32,
    ranges: Vec<(&str, String, u16)>,
    shared: bool,
) -> Result<(), String> {
    let last = |first: u16| i32::from(first) + brokers - 1;
    for (at, (name, host, first)) in ranges.iter().enumerate() {
        if last(*first) > i32::from(u16::MAX) {
            return Err(format!(
                "{name} leaves no room for {brokers} brokers: there is no port after 65535"
            ));
        }
        let overlaps = |(_, other_host, other): &&(&str, String, u16)| {
            let overlap = i32::from(*other) <= last(*first) && i32::from(*first) <= last(*other);
            other_host == host && overlap && !(shared && first == other)
        };
        let Some((other, _, port)) = ranges[..at].iter().find(overlaps) else {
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
