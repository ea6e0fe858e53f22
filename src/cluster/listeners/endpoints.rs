//! Kafka's syntax of listeners: `NAME://HOST:PORT,…` and `NAME:PROTOCOL,…`.

use std::collections::BTreeMap;

/// How an address is written, for those who wrote another one.
const SYNTAX: &str = "write it as NAME://HOST:PORT, such as PLAINTEXT://127.0.0.1:9092";
/// Security protocols of Kafka. Each is the protocol of a listener with its name, too, where no map says otherwise.
const PROTOCOLS: &[&str] = &["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"];

/// One element of `listeners` or `advertised.listeners`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Endpoint {
    /// In capitals, as Kafka compares names.
    pub name: String,
    /// Empty for all addresses of the machine.
    pub host: String,
    pub port: u16,
}

/// The elements of a list; none of an empty one.
///
/// # Errors
/// An element is empty.
pub fn elements(text: &str) -> Result<Vec<&str>, String> {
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

/// Reads a list of addresses.
///
/// # Errors
/// One that is not written so, or a name that comes twice.
pub fn endpoints(text: &str) -> Result<Vec<Endpoint>, String> {
    let endpoints = elements(text)?.into_iter().map(endpoint);
    let endpoints: Vec<Endpoint> = endpoints.collect::<Result<_, _>>()?;
    if endpoints.is_empty() {
        return Err(format!("it names no listener; {SYNTAX}"));
    }
    for (at, one) in endpoints.iter().enumerate() {
        if endpoints[..at].iter().any(|other| other.name == one.name) {
            let name = &one.name;
            return Err(format!(
                "{name} is there twice; each listener needs a name of its own"
            ));
        }
    }
    Ok(endpoints)
}

fn endpoint(text: &str) -> Result<Endpoint, String> {
    let parts = text.rsplit_once("://").and_then(|(name, address)| {
        let (host, port) = address.rsplit_once(':')?;
        (!name.is_empty()).then_some((name, host, port))
    });
    let (name, host, port) = parts.ok_or_else(|| format!("{text} is no listener; {SYNTAX}"))?;
    let host = host.strip_prefix('[').unwrap_or(host);
    let host = host.strip_suffix(']').unwrap_or(host);
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "-%._:".contains(c);
    if !host.chars().all(is_plain) {
        return Err(format!("{host} is no host name or address; {SYNTAX}"));
    }
    let digits = Some(port).filter(|port| port.chars().all(|c| c.is_ascii_digit()));
    let number = digits.and_then(|port| port.parse().ok());
    let port = number.ok_or_else(|| {
        format!("{port} in {text} is no port: those go from 1 to 65535, and 0 takes any free one")
    })?;
    Ok(Endpoint {
        name: name.to_uppercase(),
        host: host.to_owned(),
        port,
    })
}

/// The security protocol of each listener by `listener.security.protocol.map`, or by Kafka's default for it.
///
/// # Errors
/// It is not written so, or names a protocol that Kafka does not have.
pub fn protocols(map: Option<&str>) -> Result<BTreeMap<String, String>, String> {
    let Some(map) = map else {
        let same = |name: &&str| ((*name).to_owned(), (*name).to_owned());
        return Ok(PROTOCOLS.iter().map(same).collect());
    };
    let mut protocols = BTreeMap::new();
    for element in elements(map)? {
        let Some((name, protocol)) = element.rsplit_once(':') else {
            return Err(format!(
                "{element} gives no protocol; write it as NAME:PLAINTEXT"
            ));
        };
        let protocol = protocol.trim().to_uppercase();
        if !PROTOCOLS.contains(&protocol.as_str()) {
            return Err(format!(
                "Kafka has no security protocol {protocol}; klar speaks PLAINTEXT"
            ));
        }
        protocols.insert(name.trim().to_uppercase(), protocol);
    }
    Ok(protocols)
}
