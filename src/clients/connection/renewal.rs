//! Logs in again on an open connection before the broker ends its session (KIP-368).
//!
//! Like Kafka's client, klar renews a session when a request is to be sent after 85 to 95 % of its lifetime. The owner of the
//! connection holds that request back, sends [`SessionRenewal::handshake_if_due`], and goes on reading. Responses keep their
//! order, so once that of the handshake arrives, no other is outstanding, and [`SessionRenewal::finish`] takes over the stream.

use std::io;
use std::ops::RangeInclusive;
use std::time::Duration;

use bytes::Bytes;
use klar_client::BrokerAddress;
use klar_protocol::messages::api_versions::ApiVersionsResponse;
use klar_protocol::messages::sasl_handshake::SaslHandshakeRequest;
use klar_protocol::{ApiKey, WireReader, response};
use ring::rand::{SystemRandom, generate};
use tokio::time::{Instant, timeout};

use super::dial::{DialAttempt, DialStage};
use super::exchange::{SetupConnection, request_frame};
use super::explain::{DialFault, explain};
use super::sasl::{self, HANDSHAKE_VERSION};
use super::{ClusterAccess, MaybeTlsStream};

/// The spread keeps a client's connections from all renewing at the same moment.
const RENEW_AT_PERCENT: RangeInclusive<u8> = 85..=95;
/// The clients' own correlation ids are never negative.
const HANDSHAKE_CORRELATION_ID: i32 = i32::MIN;

/// What a connection needs to renew its session.
pub struct SessionRenewal {
    access: ClusterAccess,
    to: BrokerAddress,
    versions: ApiVersionsResponse,
    due: Instant,
}

impl SessionRenewal {
    /// For a login that has just succeeded. Returns `None` if its session has no end.
    pub(super) fn after_login(
        dial: &DialAttempt<'_>,
        versions: ApiVersionsResponse,
        lifetime_ms: i64,
    ) -> Option<SessionRenewal> {
        let lifetime_ms = u64::try_from(lifetime_ms).ok().filter(|ms| *ms > 0)?;
        let random = generate::<[u8; 4]>(&SystemRandom::new()).map_or(0, |bytes| bytes.expose()[0]);
        let (first, last) = RENEW_AT_PERCENT.into_inner();
        let percent = first + random % (last - first + 1);
        let wait = Duration::from_millis(lifetime_ms) / 100 * u32::from(percent);
        Some(SessionRenewal {
            access: dial.access.clone(),
            to: dial.to.clone(),
            versions,
            due: Instant::now().checked_add(wait)?,
        })
    }

    /// The frame that begins the renewal, if that is due.
    pub fn handshake_if_due(&self) -> Option<Vec<u8>> {
        let login = self
            .access
            .login
            .as_ref()
            .filter(|_| Instant::now() >= self.due)?;
        let request = SaslHandshakeRequest {
            mechanism: login.mechanism.to_owned(),
        };
        let frame = request_frame(
            ApiKey::SaslHandshake,
            HANDSHAKE_VERSION,
            HANDSHAKE_CORRELATION_ID,
            |writer| request.encode(writer, HANDSHAKE_VERSION),
        );
        frame.ok()
    }

    /// Whether a frame without its length prefix responds to that handshake.
    pub fn is_handshake_response(frame: &[u8]) -> bool {
        frame.starts_with(&HANDSHAKE_CORRELATION_ID.to_be_bytes())
    }

    /// Runs the rest of the login, which reads a token's file again. Returns the stream and its next renewal.
    ///
    /// # Errors
    /// The login has failed. The error is never final, because a new connection may still succeed.
    pub async fn finish(
        self,
        stream: MaybeTlsStream,
        handshake_response: Bytes,
    ) -> io::Result<(MaybeTlsStream, Option<SessionRenewal>)> {
        let dial = DialAttempt {
            access: &self.access,
            to: &self.to,
            stage: DialStage::Login,
        };
        let mut connection =
            SetupConnection::resume(stream, self.versions, HANDSHAKE_CORRELATION_ID);
        let steps = async {
            let mut reader = WireReader::new(handshake_response);
            response::decode_header(&mut reader, ApiKey::SaslHandshake, HANDSHAKE_VERSION)?;
            sasl::check_handshake_response(reader)?;
            let login = dial.access.login.as_ref().ok_or(DialFault::NoSasl)?;
            sasl::prove_identity(&mut connection, login).await
        };
        let finished = timeout(dial.access.timeout, steps).await;
        let lifetime_ms = finished
            .unwrap_or(Err(DialFault::TimedOut))
            .map_err(|fault| {
                io::Error::other(format!(
                    "the session could not be renewed: {}",
                    explain(&dial, fault)
                ))
            })?;
        let next = SessionRenewal::after_login(&dial, connection.versions, lifetime_ms);
        Ok((connection.stream, next))
    }
}
