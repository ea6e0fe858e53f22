//! TLS and the login of a registry on a secured cluster.
//!
//! The first bytes of a connection decide what it is: one of klar's own clients, which proves that as it does to a broker,
//! TLS, or a mistake. The host supplies the proof's check and the users; this file knows neither.

use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hyper::HeaderMap;
use hyper::header::AUTHORIZATION;
use klar_connection::{SecretString, TLS_HANDSHAKE_RECORD, TlsServer, certificate_subject};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::TlsAcceptor;

use crate::rest::RestError;

/// More than the proof of one of klar's own clients has.
const MAX_PEEKED_BYTES: usize = 512;
/// The most bytes of `USER:PASSWORD`.
const MAX_CREDENTIAL_BYTES: usize = 4 * 1024;

/// Gets a connection's first bytes with the client's and the server's address. Returns the length of the proof if they
/// begin with one.
pub type OwnClientCheck = Box<dyn Fn(&[u8], [SocketAddr; 2]) -> Option<usize>>;
pub type PasswordVerdict = Pin<Box<dyn Future<Output = Result<(), RestError>>>>;
/// Checks a user's password.
pub type PasswordCheck = Box<dyn Fn(String, SecretString) -> PasswordVerdict>;

/// Whether a verified client certificate with this subject names a user.
pub type SubjectCheck = Box<dyn Fn(&str) -> bool>;

/// What a registry requires of its clients.
pub struct HttpsPolicy {
    pub tls: Arc<TlsServer>,
    pub own_client: OwnClientCheck,
    pub accepts_subject: SubjectCheck,
    /// `None` if the TLS handshake is the whole login.
    pub password: Option<PasswordCheck>,
}

/// What may become of a connection's requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ConnectionStanding {
    Admitted,
    /// Each request needs a password.
    Anonymous,
    /// It speaks HTTP to a port that requires HTTPS.
    Unencrypted,
    /// There are too many connections.
    OverLimit,
}

pub(crate) trait HttpStream: AsyncRead + AsyncWrite + Unpin {}

impl<T: AsyncRead + AsyncWrite + Unpin> HttpStream for T {}

impl HttpsPolicy {
    /// Runs the handshake that the client begins. The caller limits its time, and rustls its size.
    pub(crate) async fn accept(
        &self,
        mut socket: TcpStream,
    ) -> std::io::Result<(Box<dyn HttpStream>, ConnectionStanding)> {
        let mut first = [0; MAX_PEEKED_BYTES];
        let length = socket.peek(&mut first).await?;
        let addresses = [socket.peer_addr()?, socket.local_addr()?];
        if let Some(proof_bytes) = (self.own_client)(&first[..length], addresses) {
            socket.read_exact(&mut first[..proof_bytes]).await?;
            return Ok((Box::new(socket), ConnectionStanding::Admitted));
        }
        if first[0] != TLS_HANDSHAKE_RECORD {
            return Ok((Box::new(socket), ConnectionStanding::Unencrypted));
        }
        let stream = TlsAcceptor::from(self.tls.config()).accept(socket).await?;
        let certificate = stream
            .get_ref()
            .1
            .peer_certificates()
            .and_then(<[_]>::first);
        if let Some(der) = certificate.filter(|_| self.password.is_none())
            && !certificate_subject(der).is_some_and(|subject| (self.accepts_subject)(&subject))
        {
            return Err(std::io::ErrorKind::PermissionDenied.into());
        }
        let standing = match self.password {
            Some(_) => ConnectionStanding::Anonymous,
            None => ConnectionStanding::Admitted,
        };
        Ok((Box::new(stream), standing))
    }

    pub(crate) async fn check_login(&self, headers: &HeaderMap) -> Result<(), RestError> {
        match (&self.password, basic_credentials(headers)) {
            (Some(check), Some((user, password))) => check(user, password).await,
            _ => Err(RestError::new(
                RestError::UNAUTHORIZED,
                "Unauthorized. Log in as a user of the Kafka cluster, with HTTP Basic (basic.auth.user.info).",
            )),
        }
    }
}

/// The user and the password of an `Authorization` header (RFC 7617).
fn basic_credentials(headers: &HeaderMap) -> Option<(String, SecretString)> {
    let (scheme, encoded) = headers.get(AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    if !scheme.eq_ignore_ascii_case("Basic") || encoded.len() / 4 * 3 > MAX_CREDENTIAL_BYTES {
        return None;
    }
    let decoded = SecretString::new(String::from_utf8(STANDARD.decode(encoded.trim()).ok()?).ok()?);
    let (user, password) = decoded.expose().split_once(':')?;
    Some((user.to_owned(), SecretString::new(password)))
}
