//! Logs in on an open connection: SaslHandshake, then the mechanism's messages in SaslAuthenticate (KIP-152).

use std::path::Path;

use bytes::Bytes;
use klar_wire::messages::sasl_authenticate::{SaslAuthenticateRequest, SaslAuthenticateResponse};
use klar_wire::messages::sasl_handshake::{SaslHandshakeRequest, SaslHandshakeResponse};
use klar_wire::{ApiKey, ErrorCode};
use ring::rand::{SystemRandom, generate};

use super::Secret;
use super::exchange::Exchange;
use super::explain::Fault;
use super::login::{Credentials, Login, read_token};
use super::scram::Scram;

pub async fn log_in(exchange: &mut Exchange, login: &Login) -> Result<(), Fault> {
    handshake(exchange, login.mechanism).await?;
    match &login.credentials {
        Credentials::Token { file, extensions } => bearer(exchange, file, extensions).await,
        Credentials::User { name, password, .. } if login.mechanism == "PLAIN" => {
            let message = format!("\0{name}\0{}", password.expose());
            authenticate(exchange, message, password).await.map(drop)
        }
        Credentials::User {
            name,
            password,
            is_delegated,
        } => {
            let scram = Scram::new(login.mechanism, name, *is_delegated, nonce()?);
            challenge(exchange, scram, password).await
        }
    }
}

/// Proposes a mechanism. A broker that does not offer it lists those it does.
pub async fn handshake(exchange: &mut Exchange, mechanism: &str) -> Result<(), Fault> {
    let key = ApiKey::SaslHandshake;
    let version = exchange.version(key, 1..=1).ok_or(Fault::NoSasl)?;
    let request = SaslHandshakeRequest {
        mechanism: mechanism.to_owned(),
    };
    let asked = exchange.ask(key, version, |writer| request.encode(writer, version));
    let answer = SaslHandshakeResponse::decode(&mut asked.await?, version)?;
    match answer.error_code {
        0 => Ok(()),
        _ if answer.mechanisms.is_empty() => Err(Fault::NoSasl),
        _ => Err(Fault::OtherMechanisms(answer.mechanisms)),
    }
}

async fn challenge(exchange: &mut Exchange, scram: Scram, password: &Secret) -> Result<(), Fault> {
    let challenge = authenticate(exchange, scram.first_message(), password).await?;
    let owned = password.clone();
    let proof = off_thread(move || scram.prove(&challenge, &owned)).await?;
    let proof = proof.map_err(Fault::Scram)?;
    let last = authenticate(exchange, proof.message.clone(), password).await?;
    match last.strip_prefix(b"e=") {
        Some(why) => Err(denied(&String::from_utf8_lossy(why), password)),
        None if proof.is_confirmed_by(&last) => Ok(()),
        None => Err(Fault::Scram(
            "it did not prove that it knows the password".into(),
        )),
    }
}

/// OAUTHBEARER (RFC 7628). The file is read each time, so that another program can renew the token.
async fn bearer(exchange: &mut Exchange, file: &Path, extensions: &[Secret]) -> Result<(), Fault> {
    let file = file.to_owned();
    let token = off_thread(move || read_token(&file)).await?;
    let token = token.map_err(Fault::NoToken)?;
    let mut message = format!("n,,\x01auth=Bearer {}\x01", token.expose());
    message.extend(extensions.iter().flat_map(|one| [one.expose(), "\x01"]));
    message.push('\x01');
    let objection = authenticate(exchange, message, &token).await?;
    if objection.is_empty() {
        return Ok(());
    }
    // The server expects its objection to be acknowledged, and then fails the login.
    let _ = authenticate(exchange, "\x01".into(), &token).await;
    Err(denied(&String::from_utf8_lossy(&objection), &token))
}

async fn authenticate(
    exchange: &mut Exchange,
    message: String,
    secret: &Secret,
) -> Result<Bytes, Fault> {
    let key = ApiKey::SaslAuthenticate;
    let version = exchange.version(key, 0..=2).ok_or(Fault::NoSasl)?;
    let request = SaslAuthenticateRequest {
        auth_bytes: message.into(),
    };
    let asked = exchange.ask(key, version, |writer| request.encode(writer, version));
    let answer = SaslAuthenticateResponse::decode(&mut asked.await?, version)?;
    match answer.error_code {
        0 => Ok(answer.auth_bytes),
        code if code == ErrorCode::SaslAuthenticationFailed.code() => {
            Err(denied(&answer.error_message.unwrap_or_default(), secret))
        }
        code => Err(Fault::Code(code)),
    }
}

/// A server may quote what it was sent. Blanking only the quote would give away a password that is an ordinary word.
fn denied(message: &str, secret: &Secret) -> Fault {
    let is_safe = !message.is_empty() && !message.contains(secret.expose());
    Fault::Denied(is_safe.then(|| message.to_owned()))
}

fn nonce() -> Result<String, Fault> {
    let random = generate::<[u8; 16]>(&SystemRandom::new());
    let random = random.map_err(|_| std::io::Error::other("the system has no random numbers"))?;
    Ok(format!("{:032x}", u128::from_be_bytes(random.expose())))
}

/// Keeps the disk and key stretching off the thread that serves the other connections.
async fn off_thread<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Fault> {
    let done = tokio::task::spawn_blocking(work).await;
    Ok(done.map_err(std::io::Error::other)?)
}
