//! Parses Kafka's listener syntax: `NAME://HOST:PORT,…` and `NAME:PROTOCOL,…`.

use std::collections::BTreeMap;

use klar_model::SecurityProtocol;

/// The hint in syntax errors.
const SYNTAX: &str = "write it as NAME://HOST:PORT, such as PLAINTEXT://127.0.0.1:9092";

/// One element of `listeners` or `advertised.listeners`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListenerEndpoint {
    /// In upper case, which is how Kafka compares listener names.
    pub name: String,
    /// Empty for all addresses of the machine.
    pub host: String,
    pub port: u16,
}

/// Splits a comma-separated list. Blank text has no elements.
///
/// # Errors
/// An element is empty.
pub fn split_list(text: &str) -> Result<Vec<&str>, String> {
    if text.trim().is_empty() {
        return Ok(Vec::new());
    }
    let elements: Vec<&str> = text.split(',').map(str::trim).collect();
    if elements.iter().any(|element| element.is_empty()) {
        Err("an element of the list is empty: remove the comma".to_owned())
    } else {
        Ok(elements)
    }
}

/// Parses a list of endpoints.
///
/// # Errors
/// An endpoint is malformed, or a name occurs twice.
pub fn parse_endpoints(text: &str) -> Result<Vec<ListenerEndpoint>, String> {
    let endpoints = split_list(text)?.into_iter().map(parse_endpoint);
    let endpoints: Vec<ListenerEndpoint> = endpoints.collect::<Result<_, _>>()?;
    if endpoints.is_empty() {
        return Err(format!("it names no listener; {SYNTAX}"));
    }
    for (at, one) in endpoints.iter().enumerate() {
        if endpoints[..at].iter().any(|other| other.name == one.name) {
            let name = &one.name;
            return Err(format!(
                "{name} occurs twice; each listener needs a unique name"
            ));
        }
    }
    Ok(endpoints)
}

fn parse_endpoint(text: &str) -> Result<ListenerEndpoint, String> {
    let parts = text.rsplit_once("://").and_then(|(name, address)| {
        let (host, port) = address.rsplit_once(':')?;
        (!name.is_empty()).then_some((name, host, port))
    });
    let (name, host, port) =
        parts.ok_or_else(|| format!("{text} is not a valid listener; {SYNTAX}"))?;
    let host = host.strip_prefix('[').unwrap_or(host);
    let host = host.strip_suffix(']').unwrap_or(host);
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "-%._:".contains(c);
    if !host.chars().all(is_plain) {
        return Err(format!(
            "{host} is not a valid host name or address; {SYNTAX}"
        ));
    }
    let digits = Some(port).filter(|port| port.chars().all(|c| c.is_ascii_digit()));
    let number = digits.and_then(|port| port.parse().ok());
    let port = number.ok_or_else(|| {
        format!("{port} in {text} is not a valid port: ports range from 1 to 65535, and 0 takes any free one")
    })?;
    Ok(ListenerEndpoint {
        name: name.to_uppercase(),
        host: host.to_owned(),
        port,
    })
}

/// Parses `listener.security.protocol.map`, or returns Kafka's default for it.
///
/// # Errors
/// The map is malformed, or names a protocol that Kafka does not have.
pub fn parse_protocol_map(map: Option<&str>) -> Result<BTreeMap<String, SecurityProtocol>, String> {
    let Some(map) = map else {
        let named = |protocol: SecurityProtocol| (protocol.name().to_owned(), protocol);
        return Ok(SecurityProtocol::VALUES.map(named).into());
    };
    let mut protocols = BTreeMap::new();
    for element in split_list(map)? {
        let Some((name, protocol)) = element.rsplit_once(':') else {
            return Err(format!(
                "{element} gives no protocol; write it as NAME:PLAINTEXT"
            ));
        };
        let protocol = protocol.trim().to_uppercase();
        let Some(protocol) = SecurityProtocol::from_name(&protocol) else {
            return Err(format!(
                "Kafka has no security protocol {protocol}; use PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL"
            ));
        };
        protocols.insert(name.trim().to_uppercase(), protocol);
    }
    Ok(protocols)
}
