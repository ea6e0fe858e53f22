//! Authentication: a listener's security settings, and the broker's side of SASL. *Pure.*
//!
//! [`ListenerSecurity`] is built once from the settings. A connection to a SASL listener has a [`SaslSession`], which decides
//! which requests it may send and runs the exchange of one mechanism (`plain`, `scram`, `oauth_bearer`). The caller encodes
//! Kafka's messages, and supplies the time, the SCRAM credentials and a seed for nonces.
//!
//! No error and no `Debug` output holds a secret (invariant A2). Class names in settings select built-in behaviour and load
//! nothing. The JAAS parser and SCRAM's key derivation also serve klar's own client.

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

mod exchange;
mod jaas;
mod json_web_keys;
mod listener;
mod oauth_bearer;
mod plain;
mod principal_mapping;
mod scram;
mod scram_keys;
mod session;
mod settings;
mod token_validator;

pub use exchange::{LoginContext, LoginRefusal, SaslMechanism, ScramCredentialView};
pub use jaas::{JaasConfig, kafka_class_name};
pub use listener::ListenerSecurity;
pub use scram_keys::{ScramHash, ScramKeys, scram_salted_password};
pub use session::{SaslReply, SaslRequestKind, SaslSession};
pub use settings::{ListenerSettingLookup, SecuritySettingError, path_of_file_url};
