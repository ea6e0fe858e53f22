//! The start of a connection: its first bytes decide whether it is klar's own, TLS, or plaintext.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use klar_broker::ConnectionIdentity;
use klar_connection::{TLS_HANDSHAKE_RECORD, TlsServer, certificate_subject};
use klar_model::LoginFailure;
use klar_os::AdmittedPeers;

use super::identity_proof::{MAX_PROOF_BYTES, PROOF_MAGIC, ProofTime, verify_proof};
use super::transport::Transport;

/// What the connections of one listener must do before their first request.
#[derive(Debug)]
pub struct HandshakePolicy {
    pub admitted: AdmittedPeers,
    pub tls: Option<Arc<TlsServer>>,
    /// The listener has TLS or SASL, so its clients have limited time to authenticate.
    pub is_secured: bool,
    /// When the broker's ports were opened.
    pub opened_at: ProofTime,
}

#[derive(Debug, thiserror::Error)]
pub enum HandshakeError {
    #[error("the client closed the connection")]
    Closed,
    #[error("it claimed to be part of klar without a valid proof")]
    InvalidProof,
    #[error("{0}")]
    Login(LoginFailure),
}

impl From<io::Error> for HandshakeError {
    fn from(_: io::Error) -> HandshakeError {
        HandshakeError::Closed
    }
}

impl HandshakePolicy {
    /// Waits for the client's first bytes, and runs the TLS handshake if one is due. Returns what the client has proved.
    pub async fn run(
        &self,
        stream: &Transport,
        peer: SocketAddr,
    ) -> Result<Option<ConnectionIdentity>, HandshakeError> {
        let mut buffer = [0; MAX_PROOF_BYTES];
        let length = stream.peek(&mut buffer).await?;
        let first_bytes = &buffer[..length];
        // A proof is written at once and stays on this machine, so it arrives whole.
        if first_bytes.starts_with(&PROOF_MAGIC) {
            let verified = verify_proof(first_bytes, [peer, stream.local_addr()?], self.opened_at);
            let (identity, proof_bytes) = verified.ok_or(HandshakeError::InvalidProof)?;
            return match stream.try_read(&mut buffer[..proof_bytes])? {
                read if read == proof_bytes => Ok(Some(identity)),
                _ => Err(HandshakeError::InvalidProof),
            };
        }
        match (&self.tls, first_bytes.first()) {
            (_, None) => Err(HandshakeError::Closed),
            (None, _) => Ok(None),
            (Some(server), Some(&TLS_HANDSHAKE_RECORD)) => {
                // Boxed, so that a connection that has sent nothing stays small.
                let certificate = Box::pin(stream.accept_tls(server))
                    .await
                    .map_err(HandshakeError::Login)?;
                certificate
                    .map(|der| certificate_identity(&der))
                    .transpose()
            }
            (Some(_), Some(_)) => Err(HandshakeError::Login(LoginFailure::PlaintextOnTlsPort)),
        }
    }
}

fn certificate_identity(der: &[u8]) -> Result<ConnectionIdentity, HandshakeError> {
    let subject = certificate_subject(der).ok_or_else(|| {
        let why = "its subject cannot be read".to_owned();
        HandshakeError::Login(LoginFailure::ClientCertificateRejected { why })
    })?;
    Ok(ConnectionIdentity::Certificate { subject })
}
