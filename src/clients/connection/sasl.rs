//! Logs in on an open connection: SaslHandshake, then the mechanism's messages in SaslAuthenticate (KIP-152).

use std::path::Path;

use klar_protocol::messages::sasl_authenticate::{
    SaslAuthenticateRequest, SaslAuthenticateResponse,
};
use klar_protocol::messages::sasl_handshake::{SaslHandshakeRequest, SaslHandshakeResponse};
use klar_protocol::{ApiKey, ErrorCode, WireReader};
use ring::rand::{SystemRandom, generate};

use super::SecretString;
use super::exchange::SetupConnection;
use super::explain::DialFault;
use super::login::{SaslCredentials, SaslLogin, read_token};
use super::scram::ScramClient;

/// The first version after which the messages travel in SaslAuthenticate.
pub const HANDSHAKE_VERSION: i16 = 1;

/// Exchanges the mechanism's messages after a handshake. Returns the session's lifetime in milliseconds, or 0 if it has no end.
pub async fn prove_identity(
    connection: &mut SetupConnection,
    login: &SaslLogin,
) -> Result<i64, DialFault> {
    match &login.credentials {
        SaslCredentials::Token { file, extensions } => {
            bearer_login(connection, file, extensions).await
        }
        SaslCredentials::User { name, password, .. } if login.mechanism == "PLAIN" => {
            let message = format!("\0{name}\0{}", password.expose());
            Ok(authenticate(connection, message, password)
                .await?
                .session_lifetime_ms)
        }
        SaslCredentials::User {
            name,
            password,
            is_delegated,
        } => {
            let scram = ScramClient::new(login.mechanism, name, *is_delegated, nonce()?);
            scram_login(connection, scram, password).await
        }
    }
}

/// Proposes a mechanism. A broker that does not offer it lists those it does.
pub async fn handshake(connection: &mut SetupConnection, mechanism: &str) -> Result<(), DialFault> {
    let key = ApiKey::SaslHandshake;
    let version = connection
        .version(key, HANDSHAKE_VERSION..=HANDSHAKE_VERSION)
        .ok_or(DialFault::NoSasl)?;
    let request = SaslHandshakeRequest {
        mechanism: mechanism.to_owned(),
    };
    let pending = connection.request(key, version, |writer| request.encode(writer, version));
    check_handshake_response(pending.await?)
}

pub fn check_handshake_response(mut body: WireReader) -> Result<(), DialFault> {
    let response = SaslHandshakeResponse::decode(&mut body, HANDSHAKE_VERSION)?;
    match response.error_code {
        0 => Ok(()),
        _ if response.mechanisms.is_empty() => Err(DialFault::NoSasl),
        _ => Err(DialFault::UnsupportedMechanism(response.mechanisms)),
    }
}

async fn scram_login(
    connection: &mut SetupConnection,
    scram: ScramClient,
    password: &SecretString,
) -> Result<i64, DialFault> {
    let challenge = authenticate(connection, scram.first_message(), password).await?;
    let owned = password.clone();
    let proof = off_thread(move || scram.prove(&challenge.auth_bytes, &owned)).await?;
    let proof = proof.map_err(DialFault::Scram)?;
    let last = authenticate(connection, proof.message.clone(), password).await?;
    match last.auth_bytes.strip_prefix(b"e=") {
        Some(why) => Err(denied(&String::from_utf8_lossy(why), password)),
        None if proof.is_confirmed_by(&last.auth_bytes) => Ok(last.session_lifetime_ms),
        None => Err(DialFault::Scram(
            "it did not prove that it knows the password".into(),
        )),
    }
}

/// OAUTHBEARER (RFC 7628). The file is read each time, so that another program can renew the token.
async fn bearer_login(
    connection: &mut SetupConnection,
    file: &Path,
    extensions: &[SecretString],
) -> Result<i64, DialFault> {
    let file = file.to_owned();
    let token = off_thread(move || read_token(&file)).await?;
    let token = token.map_err(DialFault::NoToken)?;
    let mut message = format!("n,,\x01auth=Bearer {}\x01", token.expose());
    message.extend(extensions.iter().flat_map(|one| [one.expose(), "\x01"]));
    message.push('\x01');
    let response = authenticate(connection, message, &token).await?;
    if response.auth_bytes.is_empty() {
        return Ok(response.session_lifetime_ms);
    }
    // The server expects its error message to be acknowledged, and then fails the login.
    let _ = authenticate(connection, "\x01".into(), &token).await;
    Err(denied(
        &String::from_utf8_lossy(&response.auth_bytes),
        &token,
    ))
}

async fn authenticate(
    connection: &mut SetupConnection,
    message: String,
    secret: &SecretString,
) -> Result<SaslAuthenticateResponse, DialFault> {
    let key = ApiKey::SaslAuthenticate;
    let version = connection.version(key, 0..=2).ok_or(DialFault::NoSasl)?;
    let request = SaslAuthenticateRequest {
        auth_bytes: message.into(),
    };
    let pending = connection.request(key, version, |writer| request.encode(writer, version));
    let response = SaslAuthenticateResponse::decode(&mut pending.await?, version)?;
    match response.error_code {
        0 => Ok(response),
        code if code == ErrorCode::SaslAuthenticationFailed.code() => {
            Err(denied(&response.error_message.unwrap_or_default(), secret))
        }
        code => Err(DialFault::BrokerError(code)),
    }
}

/// Drops a server's message entirely if it contains the secret. Masking only the secret would reveal a password that is
/// an ordinary word.
fn denied(message: &str, secret: &SecretString) -> DialFault {
    let is_safe = !message.is_empty() && !message.contains(secret.expose());
    DialFault::Denied(is_safe.then(|| message.to_owned()))
}

fn nonce() -> Result<String, DialFault> {
    let random = generate::<[u8; 16]>(&SystemRandom::new());
    let random =
        random.map_err(|_| std::io::Error::other("the system's random number generator failed"))?;
    Ok(format!("{:032x}", u128::from_be_bytes(random.expose())))
}

/// Runs disk access and key stretching off the thread that serves the other connections.
async fn off_thread<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, DialFault> {
    let done = tokio::task::spawn_blocking(work).await;
    Ok(done.map_err(std::io::Error::other)?)
}
