//! What the SASL mechanisms have in common: their names, their inputs, and how a step ends.

use klar_base::wall_clock::WallTime;
use klar_model::{LoginFailure, one_line};

use crate::scram_keys::ScramHash;

/// The longest name of a principal. It must fit into an Envelope, and is repeated in events and snapshots.
pub(crate) const MAX_PRINCIPAL_BYTES: usize = 4_096;
/// Text from a client is truncated to this many characters in a [`LoginFailure`].
const MAX_SHOWN_CHARS: usize = 128;

/// A SASL mechanism that klar provides.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SaslMechanism {
    Plain,
    Scram(ScramHash),
    OAuthBearer,
}

impl SaslMechanism {
    pub const VALUES: [SaslMechanism; 4] = [
        SaslMechanism::Plain,
        SaslMechanism::Scram(ScramHash::Sha256),
        SaslMechanism::Scram(ScramHash::Sha512),
        SaslMechanism::OAuthBearer,
    ];

    pub fn name(self) -> &'static str {
        match self {
            SaslMechanism::Plain => "PLAIN",
            SaslMechanism::Scram(ScramHash::Sha256) => "SCRAM-SHA-256",
            SaslMechanism::Scram(ScramHash::Sha512) => "SCRAM-SHA-512",
            SaslMechanism::OAuthBearer => "OAUTHBEARER",
        }
    }
}

/// A user's SCRAM credential, as the metadata log has it. Its keys are empty if it was stored without them.
#[derive(Clone, Copy)]
pub struct ScramCredentialView<'a> {
    pub salt: &'a [u8],
    pub iterations: i32,
    pub stored_key: &'a [u8],
    pub server_key: &'a [u8],
}

/// What the broker supplies for one step of a login.
#[derive(Clone, Copy)]
pub struct LoginContext<'a> {
    pub wall_clock: WallTime,
    /// Bytes that differ from those of every other step. They need not be secret.
    pub nonce_seed: &'a [u8],
    pub scram_credential: &'a dyn Fn(&str, ScramHash) -> Option<ScramCredentialView<'a>>,
}

/// Why a login has failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LoginRefusal {
    /// The cause, for klar's user. It may say more than the client may learn.
    pub failure: LoginFailure,
    /// The error message for the client; `None` stands for Kafka's general one.
    pub message: Option<String>,
}

impl LoginRefusal {
    /// A malformed or misplaced message, of which the client learns no details.
    pub(crate) fn malformed(why: impl Into<String>) -> LoginRefusal {
        LoginRefusal {
            failure: LoginFailure::SaslFailed { why: why.into() },
            message: None,
        }
    }

    /// A refusal whose message tells the client all there is to know.
    pub(crate) fn explained(message: impl Into<String>) -> LoginRefusal {
        let message = message.into();
        let why = message
            .trim_start_matches("Authentication failed: ")
            .to_owned();
        LoginRefusal {
            failure: LoginFailure::SaslFailed { why },
            message: Some(message),
        }
    }
}

/// A login that has succeeded.
pub(crate) struct AuthenticatedUser {
    pub name: String,
    /// When the credential expires.
    pub expires_at: Option<WallTime>,
    /// The server's last message.
    pub reply: Vec<u8>,
}

/// Prepares text from a client for events and the window.
pub(crate) fn shown_text(text: &str) -> String {
    let start: String = text.chars().take(MAX_SHOWN_CHARS).collect();
    one_line(&start).into_owned()
}

/// A client may name the identity that it acts as, but only its own.
pub(crate) fn check_authorization_id(id: &str, user: &str) -> Result<(), LoginRefusal> {
    if id.is_empty() || id == user {
        return Ok(());
    }
    Err(LoginRefusal::explained(
        "Authentication failed: Client requested an authorization id that is different from username",
    ))
}

/// Splits a message that starts with a GS2 header without channel binding (RFC 5801) into the authorization id and the rest.
pub(crate) fn split_gs2_header(message: &str) -> Option<(String, &str)> {
    let (id, rest) = message.strip_prefix("n,")?.split_once(',')?;
    match id {
        "" => Some((String::new(), rest)),
        _ => Some((decode_sasl_name(id.strip_prefix("a=")?)?, rest)),
    }
}

/// Undoes the escapes `=2C` and `=3D`. Any other `=` is an error.
pub(crate) fn decode_sasl_name(encoded: &str) -> Option<String> {
    let mut parts = encoded.split('=');
    let mut name = parts.next()?.to_owned();
    for part in parts {
        let (code, rest) = part.split_at_checked(2)?;
        name.push(match code {
            "2C" => ',',
            "3D" => '=',
            _ => return None,
        });
        name.push_str(rest);
    }
    (!name.is_empty()).then_some(name)
}
