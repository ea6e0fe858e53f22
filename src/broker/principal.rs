//! The identity under which a request is made.
//!
//! No listener authenticates, so every connection is `User:ANONYMOUS`. Only an Envelope can name another principal.

use std::sync::Arc;

use bytes::Bytes;
use klar_wire::messages::default_principal_data::DefaultPrincipalData;
use klar_wire::{WireReader, WireWriter};

/// The version of `DefaultPrincipalData`, which precedes it on the wire.
const VERSION: i16 = 0;

/// A principal such as `User:alice`. Cloning it does not allocate.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum KafkaPrincipal {
    /// `User:ANONYMOUS`, the principal of a connection that is not authenticated.
    Anonymous,
    Named(Arc<DefaultPrincipalData>),
}

impl KafkaPrincipal {
    /// Serializes the principal for an Envelope, as Kafka's default principal builder does.
    pub fn encode(&self) -> Bytes {
        let mut writer = WireWriter::new();
        writer.i16(VERSION);
        let written = match self {
            KafkaPrincipal::Anonymous => anonymous().encode(&mut writer, VERSION),
            KafkaPrincipal::Named(principal) => principal.encode(&mut writer, VERSION),
        };
        written.expect("a principal was read from this format");
        writer.finish_value()
    }

    /// Reads the principal of an Envelope. Returns `None` for malformed bytes or an unknown version.
    pub fn decode(bytes: Bytes) -> Option<KafkaPrincipal> {
        let mut reader = WireReader::new(bytes);
        reader.i16().ok().filter(|version| *version == VERSION)?;
        let principal = DefaultPrincipalData::decode(&mut reader, VERSION).ok()?;
        Some(if principal == anonymous() {
            KafkaPrincipal::Anonymous
        } else {
            KafkaPrincipal::Named(Arc::new(principal))
        })
    }
}

fn anonymous() -> DefaultPrincipalData {
    DefaultPrincipalData {
        r#type: "User".to_owned(),
        name: "ANONYMOUS".to_owned(),
        token_authenticated: false,
    }
}
