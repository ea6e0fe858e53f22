//! Why a connection was closed, for code that reacts to it.
//!
//! Snapshots, traces and recordings hold the reason as text, and may come from an older klar. `Display` writes that text
//! and [`CloseReason::parse`] reads it; no other code knows its wording. When a wording changes, `parse` keeps the old one.

use std::fmt;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum CloseReason<'a> {
    /// The client closed the connection. The text is empty.
    ByClient,
    UnsupportedVersion {
        api: &'a str,
        version: i16,
    },
    UnsupportedApi {
        api: &'a str,
    },
    ForeignProtocol(ForeignProtocol),
    TooManyConnections {
        limit: i64,
    },
    Idle {
        limit_ms: i64,
    },
    Injected {
        rule: u64,
    },
    BrokerDown,
    /// The broker has started, and serves no clients until a controller has unfenced it.
    NotJoined,
    /// A reason that is only shown.
    Other(&'a str),
}

/// The protocol of a client that came to the wrong port.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum ForeignProtocol {
    Http,
    Http2,
    Ssh,
    Tls,
}

impl ForeignProtocol {
    const ALL: [ForeignProtocol; 4] = [Self::Http, Self::Http2, Self::Ssh, Self::Tls];

    fn name(self) -> &'static str {
        match self {
            Self::Http => "HTTP",
            Self::Http2 => "HTTP/2",
            Self::Ssh => "SSH",
            Self::Tls => "TLS",
        }
    }
}

impl fmt::Display for CloseReason<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::ByClient => Ok(()),
            Self::UnsupportedVersion { api, version } => {
                write!(f, "{api} has no version {version}")
            }
            Self::UnsupportedApi { api } => write!(f, "{api} is not answered"),
            Self::ForeignProtocol(protocol) => {
                let name = protocol.name();
                write!(
                    f,
                    "it used {name}, but this port expects the Kafka protocol"
                )
            }
            Self::TooManyConnections { limit } => write!(f, "max.connections = {limit} reached"),
            Self::Idle { limit_ms } => write!(f, "connections.max.idle.ms = {limit_ms} exceeded"),
            Self::Injected { rule } => write!(f, "rule {rule} closed the connection"),
            Self::BrokerDown => f.write_str("the broker went down"),
            Self::NotJoined => f.write_str("the broker has not joined its cluster yet"),
            Self::Other(text) => f.write_str(text),
        }
    }
}

impl<'a> CloseReason<'a> {
    /// Reads what `Display` writes, or wrote in an earlier release.
    pub fn parse(text: &'a str) -> CloseReason<'a> {
        let words: Vec<&str> = text.split(' ').collect();
        let known = match words[..] {
            [""] => Some(Self::ByClient),
            [api, "has", "no", "version", version] => {
                (version.parse().ok()).map(|version| Self::UnsupportedVersion { api, version })
            }
            [api, "is", "not", "answered"] => Some(Self::UnsupportedApi { api }),
            ["it", "used" | "spoke", name, ..] => (ForeignProtocol::ALL.into_iter())
                .find(|protocol| name.strip_suffix(',') == Some(protocol.name()))
                .map(Self::ForeignProtocol),
            ["max.connections", "=", limit, "reached"] => {
                (limit.parse().ok()).map(|limit| Self::TooManyConnections { limit })
            }
            ["connections.max.idle.ms", "=", ms, "exceeded" | "passed"] => {
                ms.parse().ok().map(|limit_ms| Self::Idle { limit_ms })
            }
            ["rule", rule, "closed", "the", "connection"] => {
                rule.parse().ok().map(|rule| Self::Injected { rule })
            }
            ["the", "broker", "went", "down"] => Some(Self::BrokerDown),
            ["the", "broker", "has", "not", "joined", ..] => Some(Self::NotJoined),
            _ => None,
        };
        known.unwrap_or(Self::Other(text))
    }
}

#[cfg(test)]
mod tests {
    use super::CloseReason::{self, *};
    use super::ForeignProtocol as Protocol;

    #[test]
    fn the_texts_of_all_releases_are_read_and_so_is_the_present_one() {
        let (api, version) = ("Produce", 2);
        #[rustfmt::skip]
        let released = [
            ("", ByClient),
            ("Produce has no version 2", UnsupportedVersion { api, version }),
            ("Produce is not answered", UnsupportedApi { api }),
            ("it used HTTP/2, but this port expects the Kafka protocol", ForeignProtocol(Protocol::Http2)),
            ("it used SSH, but this port expects the Kafka protocol", ForeignProtocol(Protocol::Ssh)),
            ("it spoke HTTP, this port speaks Kafka's protocol", ForeignProtocol(Protocol::Http)),
            ("it spoke TLS, this port speaks Kafka's protocol", ForeignProtocol(Protocol::Tls)),
            ("max.connections = 2 reached", TooManyConnections { limit: 2 }),
            ("connections.max.idle.ms = 500 exceeded", Idle { limit_ms: 500 }),
            ("connections.max.idle.ms = 500 passed", Idle { limit_ms: 500 }),
            ("rule 3 closed the connection", Injected { rule: 3 }),
            ("the broker went down", BrokerDown),
            ("the broker has not joined its cluster yet", NotJoined),
            ("no leader for HTTP-logs", Other("no leader for HTTP-logs")),
        ];
        for (text, reason) in released {
            assert_eq!(CloseReason::parse(text), reason);
            assert_eq!(CloseReason::parse(&reason.to_string()), reason);
        }
    }
}
