//! The SASL state of one connection: its login, the session that follows, and re-authentication (KIP-368).

use std::fmt;

use klar_base::wall_clock::WallTime;
use klar_model::LoginFailure;

use crate::exchange::{
    AuthenticatedUser, LoginContext, LoginRefusal, MAX_PRINCIPAL_BYTES, shown_text,
};
use crate::listener::{CredentialVerifier, EnabledMechanism, ListenerSecurity};
use crate::oauth_bearer::verify_bearer;
use crate::scram::{ScramChallenge, challenge_client};

/// The state of one connection to a SASL listener. Every call takes that listener's [`ListenerSecurity`].
#[derive(Default)]
pub struct SaslSession {
    /// The last login that succeeded.
    login: Option<CompletedLogin>,
    /// Set from a handshake to the end of its login.
    exchange: Option<PendingExchange>,
}

struct CompletedLogin {
    user: String,
    /// An index into the listener's mechanisms.
    mechanism: usize,
    expires_at: Option<WallTime>,
}

struct PendingExchange {
    mechanism: usize,
    /// After version 0 of SaslHandshake, the messages are frames of their own.
    is_bare: bool,
    step: ExchangeStep,
}

/// The message that the server waits for.
enum ExchangeStep {
    First,
    ScramProof(ScramChallenge),
    /// The client's acknowledgement that its token was refused.
    Acknowledgement(LoginRefusal),
}

/// A request, as far as a login cares.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SaslRequestKind {
    ApiVersions,
    Handshake,
    Authenticate,
    Other,
}

/// The server's response to one message.
#[derive(Default)]
pub struct SaslReply {
    pub bytes: Vec<u8>,
    /// Not zero if the login is complete and must be repeated within this time.
    pub session_lifetime_ms: i64,
    /// Set if the reply announces that the login will fail. The client may disconnect without waiting for that.
    pub failure: Option<LoginFailure>,
}

impl SaslSession {
    /// The user who has logged in.
    pub fn user(&self) -> Option<&str> {
        self.login.as_ref().map(|login| login.user.as_str())
    }

    /// Whether the next frame is a SASL message without a request header.
    pub fn expects_bare_token(&self) -> bool {
        self.exchange
            .as_ref()
            .is_some_and(|exchange| exchange.is_bare)
    }

    /// Whether a SaslHandshake starts a login. As in Kafka, a session that never ends cannot be renewed.
    pub fn accepts_handshake(&self) -> bool {
        self.login
            .as_ref()
            .is_none_or(|login| login.expires_at.is_some())
    }

    /// Whether a SaslAuthenticate continues a login.
    pub fn accepts_message(&self) -> bool {
        self.exchange.is_some()
    }

    /// Decides whether the connection may send a request to the API named `api` now.
    ///
    /// # Errors
    /// It may not, and must be closed.
    pub fn admit(
        &self,
        kind: SaslRequestKind,
        api: &str,
        wall_clock: WallTime,
    ) -> Result<(), LoginFailure> {
        let misplaced = |when: &str| LoginFailure::SaslFailed {
            why: format!("the client sent {api} {when}"),
        };
        match (&self.exchange, &self.login, kind) {
            (Some(_), _, SaslRequestKind::Authenticate) => Ok(()),
            (Some(_), _, _) => Err(misplaced("in the middle of its login")),
            (None, _, SaslRequestKind::Handshake) | (None, None, SaslRequestKind::ApiVersions) => {
                Ok(())
            }
            (None, None, SaslRequestKind::Authenticate) => Err(misplaced("before SaslHandshake")),
            (None, None, SaslRequestKind::Other) => Err(LoginFailure::NoLogin {
                api: api.to_owned(),
            }),
            (None, Some(login), _) if login.expires_at.is_some_and(|end| wall_clock > end) => {
                Err(LoginFailure::SessionExpired)
            }
            (None, Some(_), _) => Ok(()),
        }
    }

    /// Starts a login with the mechanism that a SaslHandshake names.
    ///
    /// # Errors
    /// The listener does not offer it.
    pub fn begin_login(
        &mut self,
        listener: &ListenerSecurity,
        mechanism: &str,
        is_bare: bool,
    ) -> Result<(), LoginFailure> {
        let mut enabled = listener.mechanisms.iter();
        let Some(mechanism) = enabled.position(|one| one.mechanism.name() == mechanism) else {
            return Err(LoginFailure::WrongMechanism {
                requested: shown_text(mechanism),
                enabled: listener.mechanism_names(),
            });
        };
        let step = ExchangeStep::First;
        self.exchange = Some(PendingExchange {
            mechanism,
            is_bare,
            step,
        });
        Ok(())
    }

    /// Handles the client's next message.
    ///
    /// # Errors
    /// The login has failed, and the connection must be closed. The refusal has a message if a login had begun.
    pub fn on_message(
        &mut self,
        listener: &ListenerSecurity,
        message: &[u8],
        context: LoginContext<'_>,
    ) -> Result<SaslReply, LoginRefusal> {
        let Some(exchange) = self.exchange.take() else {
            return Err(LoginRefusal::malformed(
                "the client sent a SASL message before SaslHandshake",
            ));
        };
        let name = listener.mechanisms[exchange.mechanism].mechanism.name();
        let what = if self.login.is_some() {
            "re-authentication"
        } else {
            "authentication"
        };
        self.advance(listener, exchange, message, context).map_err(|mut refusal| {
            refusal.message.get_or_insert_with(|| {
                format!("Authentication failed during {what} due to invalid credentials with SASL mechanism {name}")
            });
            refusal
        })
    }

    fn advance(
        &mut self,
        listener: &ListenerSecurity,
        exchange: PendingExchange,
        message: &[u8],
        context: LoginContext<'_>,
    ) -> Result<SaslReply, LoginRefusal> {
        let PendingExchange {
            mechanism,
            is_bare,
            step,
        } = exchange;
        let enabled = &listener.mechanisms[mechanism];
        if let Some(login) = self
            .login
            .as_ref()
            .filter(|login| login.mechanism != mechanism)
        {
            return Err(LoginRefusal::explained(format!(
                "SASL mechanism '{}' requested by client is not supported for re-authentication of mechanism '{}'",
                enabled.mechanism.name(),
                listener.mechanisms[login.mechanism].mechanism.name()
            )));
        }
        let message = str::from_utf8(message)
            .map_err(|_| LoginRefusal::malformed("the client's message is not UTF-8"))?;
        let mut wait_for = |step, bytes, failure| {
            self.exchange = Some(PendingExchange {
                mechanism,
                is_bare,
                step,
            });
            Ok(SaslReply {
                bytes,
                session_lifetime_ms: 0,
                failure,
            })
        };
        let user = match (step, &enabled.verifier) {
            (ExchangeStep::Acknowledgement(refusal), _) => return Err(refusal),
            (ExchangeStep::ScramProof(challenge), _) => challenge.verify(message, context)?,
            (ExchangeStep::First, CredentialVerifier::Plain(users)) => {
                users.verify(&enabled.key, message)?
            }
            (ExchangeStep::First, CredentialVerifier::Scram(hash)) => {
                let (challenge, bytes) = challenge_client(*hash, &enabled.key, message, context)?;
                return wait_for(ExchangeStep::ScramProof(challenge), bytes, None);
            }
            (ExchangeStep::First, CredentialVerifier::OAuthBearer(validator)) => {
                match verify_bearer(validator, message, context.wall_clock)? {
                    Ok(user) => user,
                    Err(rejection) => {
                        let step = ExchangeStep::Acknowledgement(LoginRefusal {
                            failure: rejection.failure.clone(),
                            message: Some(rejection.status.clone()),
                        });
                        return wait_for(
                            step,
                            rejection.status.into_bytes(),
                            Some(rejection.failure),
                        );
                    }
                }
            }
        };
        self.complete((mechanism, enabled), user, context.wall_clock)
    }

    fn complete(
        &mut self,
        (mechanism, enabled): (usize, &EnabledMechanism),
        user: AuthenticatedUser,
        wall_clock: WallTime,
    ) -> Result<SaslReply, LoginRefusal> {
        if user.name.len() > MAX_PRINCIPAL_BYTES {
            return Err(LoginRefusal::explained(format!(
                "Authentication failed: the user name is longer than {MAX_PRINCIPAL_BYTES} bytes"
            )));
        }
        if let Some(before) = self.user().filter(|before| *before != user.name) {
            let (before, after) = (shown_text(before), shown_text(&user.name));
            return Err(LoginRefusal::explained(format!(
                "Cannot change principals during re-authentication from User.{before}: User.{after}"
            )));
        }
        let session_end = enabled.max_session_ms.map(|ms| wall_clock.plus_ms(ms));
        let expires_at = session_end.into_iter().chain(user.expires_at).min();
        self.login = Some(CompletedLogin {
            user: user.name,
            mechanism,
            expires_at,
        });
        let lifetime_us = expires_at.map_or(0, |end| end.since_us(wall_clock));
        Ok(SaslReply {
            bytes: user.reply,
            session_lifetime_ms: i64::try_from(lifetime_us / 1_000).unwrap_or(i64::MAX),
            failure: None,
        })
    }
}

impl fmt::Debug for SaslSession {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SaslSession")
            .field("user", &self.user())
            .finish_non_exhaustive()
    }
}
