//! Users, ACLs and quotas, what they did to clients, and the commands that change them.
//!
//! No snapshot type here can hold a secret (invariant A2). Only a command carries a password.

mod acl_lookup;
pub(crate) mod acls;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use klar_base::ids::Time;
use serde::{Deserialize, Serialize};

use super::{AclAction, AclBinding, DenialCause};

/// The most denials that a snapshot lists.
pub const MAX_DENIALS: usize = 200;
/// The most throttled clients that a snapshot lists.
pub const MAX_THROTTLED_CLIENTS: usize = 100;

/// A listener's entry in `listener.security.protocol.map`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum SecurityProtocol {
    #[default]
    Plaintext = 0,
    Ssl = 1,
    SaslPlaintext = 2,
    SaslSsl = 3,
}

impl SecurityProtocol {
    pub const VALUES: [SecurityProtocol; 4] = [
        SecurityProtocol::Plaintext,
        SecurityProtocol::Ssl,
        SecurityProtocol::SaslPlaintext,
        SecurityProtocol::SaslSsl,
    ];

    pub fn name(self) -> &'static str {
        match self {
            SecurityProtocol::Plaintext => "PLAINTEXT",
            SecurityProtocol::Ssl => "SSL",
            SecurityProtocol::SaslPlaintext => "SASL_PLAINTEXT",
            SecurityProtocol::SaslSsl => "SASL_SSL",
        }
    }

    pub fn from_name(name: &str) -> Option<SecurityProtocol> {
        let mut values = SecurityProtocol::VALUES.into_iter();
        values.find(|protocol| protocol.name().eq_ignore_ascii_case(name))
    }

    pub fn has_tls(self) -> bool {
        matches!(self, SecurityProtocol::Ssl | SecurityProtocol::SaslSsl)
    }

    pub fn has_sasl(self) -> bool {
        matches!(
            self,
            SecurityProtocol::SaslPlaintext | SecurityProtocol::SaslSsl
        )
    }
}

/// What a listener requires of its clients.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ListenerRequirements {
    pub protocol: SecurityProtocol,
    /// The enabled SASL mechanisms, such as `SCRAM-SHA-512`.
    pub mechanisms: Vec<String>,
    /// `ssl.client.auth` is `required`.
    pub needs_client_certificate: bool,
    /// OAUTHBEARER accepts tokens without a signature, which anybody can write.
    pub accepts_unsecured_tokens: bool,
    /// The DNS names and IP addresses in the broker's certificate.
    pub certificate_names: Vec<String>,
    /// Set for the listener of `--secure`.
    pub client_files: Option<SecureClientFiles>,
}

impl ListenerRequirements {
    /// Whether only clients with a login or a certificate are let in.
    pub fn authenticates(&self) -> bool {
        self.protocol.has_sasl() || self.needs_client_certificate
    }

    /// Whether a client needs a secret to get in.
    pub fn requires_login(&self) -> bool {
        self.needs_client_certificate
            || (self.protocol.has_sasl() && !self.accepts_unsecured_tokens)
    }
}

/// The files that `--secure` wrote for clients. The password is only in them.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct SecureClientFiles {
    pub user: String,
    pub mechanism: String,
    pub ca_certificate: String,
    pub password_file: String,
    pub java_properties: String,
    pub librdkafka_properties: String,
    pub kcat_config: String,
}

/// The users, ACLs and quotas of a cluster, or one broker's view of them.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct SecuritySnapshot {
    /// `None` if the cluster has no authorizer, so that everybody may do everything.
    pub authorizer: Option<AuthorizerSettings>,
    /// Sorted. They are kept while the authorizer is off.
    pub acls: Arc<Vec<AclBinding>>,
    /// By name.
    pub users: Arc<Vec<SaslUser>>,
    /// By entity.
    pub quotas: Arc<Vec<ClientQuota>>,
    /// The newest first, at most [`MAX_DENIALS`].
    pub denials: Arc<Vec<AccessDenial>>,
    /// The newest first, at most [`MAX_THROTTLED_CLIENTS`].
    pub throttled: Arc<Vec<ThrottledClient>>,
    /// What each principal has been allowed to do, for `klar ctl acls suggest`.
    pub usage: Arc<BTreeMap<String, PrincipalUsage>>,
    /// Why a remote cluster did not list its ACLs.
    pub acls_error: Option<String>,
    /// Why a remote cluster did not list its users.
    pub users_error: Option<String>,
    /// Why a remote cluster did not list its quotas.
    pub quotas_error: Option<String>,
}

/// The settings of Kafka's StandardAuthorizer.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct AuthorizerSettings {
    /// `super.users`.
    pub super_users: Vec<String>,
    /// `allow.everyone.if.no.acl.found`.
    pub allows_everyone_if_no_acl: bool,
}

/// A user who can log in with a password.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SaslUser {
    pub name: String,
    /// `PLAIN` for a user from a listener's JAAS configuration; the SCRAM credentials are in the metadata log.
    pub mechanisms: Vec<String>,
}

/// Whom a quota applies to: a name for `user`, `client-id` or `ip`, where `None` is the default entity.
pub type QuotaEntity = BTreeMap<String, Option<String>>;

/// One quota, such as a `producer_byte_rate`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct ClientQuota {
    pub entity: QuotaEntity,
    pub key: String,
    pub value: f64,
}

/// An entity in words: `user alice, default client-id`.
pub fn quota_entity_text(entity: &QuotaEntity) -> String {
    let parts = entity.iter().rev().map(|(kind, name)| match name {
        Some(name) => format!("{kind} {name}"),
        None => format!("default {kind}"),
    });
    parts.collect::<Vec<_>>().join(", ")
}

/// The denials of one action to one principal. The other fields describe the last of them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AccessDenial {
    pub principal: String,
    pub action: AclAction,
    pub count: u64,
    pub time: Time,
    pub cause: DenialCause,
    pub api: String,
    pub client_id: String,
    pub host: String,
}

/// A client that a quota has throttled. The other fields describe the last time.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct ThrottledClient {
    pub principal: String,
    pub client_id: String,
    pub quota: ClientQuota,
    pub time: Time,
    pub throttle_time_ms: u64,
    /// The sum of all its throttle times under this quota.
    pub total_ms: u64,
}

/// The actions that a principal's requests needed and were allowed.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct PrincipalUsage {
    pub actions: BTreeSet<AclAction>,
    /// A limit was reached, so some actions are missing.
    pub is_truncated: bool,
}

/// Why a connection did not get past TLS or SASL.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "failure", rename_all = "snake_case")]
pub enum LoginFailure {
    PlaintextOnTlsPort,
    /// The client ended the TLS handshake after it had got the broker's certificate. `alert` is the name of its TLS
    /// alert, such as `UnknownCA`, and `server_name` the host that it asked for (SNI).
    CertificateRejected {
        alert: Option<String>,
        server_name: Option<String>,
    },
    ClientCertificateMissing,
    ClientCertificateRejected {
        why: String,
    },
    /// Any other failure of the TLS handshake, such as no common protocol version.
    TlsFailed {
        why: String,
    },
    /// The client sent this request before it had logged in.
    NoLogin {
        api: String,
    },
    /// The client sent SaslHandshake to a listener without SASL.
    SaslNotEnabled,
    WrongMechanism {
        requested: String,
        enabled: Vec<String>,
    },
    /// The client is not told whether the user or the password was wrong.
    UnknownUser {
        user: String,
        mechanism: String,
    },
    WrongPassword {
        user: String,
        mechanism: String,
    },
    TokenExpired {
        subject: String,
        expired_ms_ago: i64,
    },
    InvalidToken {
        why: String,
    },
    /// The client sent a request after its session had ended, without authenticating again (KIP-368).
    SessionExpired,
    /// A SASL message was malformed, too large or out of order.
    SaslFailed {
        why: String,
    },
    TimedOut,
}

/// A clause in lower case, as the reason for closing the connection.
impl fmt::Display for LoginFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        use LoginFailure::*;
        match self {
            PlaintextOnTlsPort => f.write_str("the client sent plaintext to a TLS port"),
            CertificateRejected {
                alert: Some(alert), ..
            } => {
                write!(
                    f,
                    "the client rejected the broker's certificate (TLS alert {alert})"
                )
            }
            CertificateRejected { alert: None, .. } => {
                f.write_str("the client disconnected after it had seen the broker's certificate")
            }
            ClientCertificateMissing => f.write_str("the client showed no certificate"),
            ClientCertificateRejected { why } => {
                write!(f, "the client's certificate was rejected: {why}")
            }
            TlsFailed { why } => write!(f, "the TLS handshake failed: {why}"),
            NoLogin { api } => write!(f, "the client sent {api} without logging in"),
            SaslNotEnabled => f.write_str("the client tried to log in on a listener without SASL"),
            WrongMechanism { requested, enabled } => {
                write!(
                    f,
                    "the client asked for {requested}, but the listener offers {}",
                    enabled.join(", ")
                )
            }
            UnknownUser { user, mechanism } => write!(f, "there is no {mechanism} user {user}"),
            WrongPassword { user, mechanism } => {
                write!(f, "wrong {mechanism} password for user {user}")
            }
            TokenExpired {
                subject,
                expired_ms_ago,
            } => {
                write!(
                    f,
                    "the token of {subject} expired {} s ago",
                    expired_ms_ago / 1_000
                )
            }
            InvalidToken { why } => write!(f, "the token is invalid: {why}"),
            SessionExpired => {
                f.write_str("the session expired, and the client did not authenticate again")
            }
            SaslFailed { why } => write!(f, "the SASL exchange failed: {why}"),
            TimedOut => f.write_str("the client did not authenticate in time"),
        }
    }
}

/// A change of users, ACLs or quotas. All but `SetAuthorizer` are Kafka requests, and work on a remote cluster, too.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(tag = "change", rename_all = "snake_case")]
pub enum SecurityCommand {
    CreateAcls {
        acls: Vec<AclBinding>,
    },
    /// Deletes exactly these ACLs.
    DeleteAcls {
        acls: Vec<AclBinding>,
    },
    /// Creates a user or changes the password, for SCRAM-SHA-256 and SCRAM-SHA-512.
    SetUser {
        name: String,
        password: UserPassword,
    },
    DeleteUser {
        name: String,
    },
    /// A value of `None` removes the quota.
    SetQuota {
        entity: QuotaEntity,
        key: String,
        value: Option<f64>,
    },
    /// Turns the authorizer of klar's own brokers on or off. A data directory remembers it.
    SetAuthorizer {
        settings: Option<AuthorizerSettings>,
    },
}

/// A password, which `Debug` does not print.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct UserPassword(pub String);

impl fmt::Debug for UserPassword {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("UserPassword(…)")
    }
}
