//! The server's side of SCRAM (RFC 5802). Like Kafka, it uses no channel binding.
//!
//! An unknown user gets a challenge like any other, with a salt that is made up and always the same, and is refused only
//! after the proof. So a client cannot find out which users exist.

use base64::Engine as _;
use base64::prelude::{BASE64_STANDARD as BASE64, BASE64_URL_SAFE_NO_PAD};
use klar_model::LoginFailure;
use ring::hmac;

use crate::exchange::{
    AuthenticatedUser, LoginContext, LoginRefusal, SaslMechanism, check_authorization_id,
    decode_sasl_name, shown_text, split_gs2_header,
};
use crate::scram_keys::ScramHash;

/// The longest first message, which the connection keeps until the proof arrives.
const MAX_FIRST_MESSAGE_BYTES: usize = 8 * 1024;
const MADE_UP_SALT_BYTES: usize = 16;
/// The default of Kafka's tools.
const MADE_UP_ITERATIONS: i32 = 4_096;

/// The server's state between its challenge and the client's proof.
pub(crate) struct ScramChallenge {
    hash: ScramHash,
    user: String,
    nonce: String,
    /// The two messages so far, as the proof covers them.
    exchange: String,
}

/// Responds to the client's first message. `key` is secret, and makes the nonce unpredictable.
pub(crate) fn challenge_client(
    hash: ScramHash,
    key: &hmac::Key,
    message: &str,
    context: LoginContext<'_>,
) -> Result<(ScramChallenge, Vec<u8>), LoginRefusal> {
    let malformed = || LoginRefusal::malformed("the client's first SCRAM message is malformed");
    if message.len() > MAX_FIRST_MESSAGE_BYTES {
        return Err(malformed());
    }
    let (authorization_id, bare) = split_gs2_header(message).ok_or_else(malformed)?;
    let mut attributes = bare.split(',');
    let mut next = |name: &str| attributes.next()?.strip_prefix(name);
    let user = next("n=")
        .and_then(decode_sasl_name)
        .ok_or_else(malformed)?;
    let is_printable =
        |nonce: &&str| !nonce.is_empty() && nonce.bytes().all(|byte| byte.is_ascii_graphic());
    let client_nonce = next("r=").filter(is_printable).ok_or_else(malformed)?;
    if attributes.any(|extension| extension.eq_ignore_ascii_case("tokenauth=true")) {
        return Err(LoginRefusal::malformed(
            "the client sent a delegation token, and klar has none",
        ));
    }
    check_authorization_id(&authorization_id, &user)?;

    let derive =
        |purpose: &[u8], input: &[u8]| hmac::sign(key, &[purpose, &[hash as u8], input].concat());
    let made_up_salt = derive(b"salt", user.as_bytes());
    let made_up = (
        &made_up_salt.as_ref()[..MADE_UP_SALT_BYTES],
        MADE_UP_ITERATIONS,
    );
    let credential = (context.scram_credential)(&user, hash).filter(|found| !found.salt.is_empty());
    let (salt, iterations) = credential.map_or(made_up, |found| (found.salt, found.iterations));
    let server_nonce = BASE64_URL_SAFE_NO_PAD.encode(derive(b"nonce", context.nonce_seed));
    let nonce = format!("{client_nonce}{server_nonce}");
    let reply = format!("r={nonce},s={},i={iterations}", BASE64.encode(salt));
    let challenge = ScramChallenge {
        hash,
        user,
        nonce,
        exchange: format!("{bare},{reply}"),
    };
    Ok((challenge, reply.into_bytes()))
}

impl ScramChallenge {
    /// Checks the client's last message against the credential as it is now, so that a deleted user is refused.
    pub fn verify(
        self,
        message: &str,
        context: LoginContext<'_>,
    ) -> Result<AuthenticatedUser, LoginRefusal> {
        let (unproven, nonce, proof) = split_final_message(message).ok_or_else(|| {
            LoginRefusal::malformed("the client's last SCRAM message is malformed")
        })?;
        // Before version 2.6.1, librdkafka repeats its own nonce in front.
        if !nonce.ends_with(&self.nonce) {
            return Err(LoginRefusal::malformed(
                "the client's last SCRAM message has another nonce",
            ));
        }
        let exchange = format!("{},{unproven}", self.exchange);
        let credential = (context.scram_credential)(&self.user, self.hash);
        let stored_key = credential.map_or(&[][..], |found| found.stored_key);
        let is_proven = self.hash.is_client_proof(stored_key, &exchange, &proof);
        let user = shown_text(&self.user);
        let mechanism = SaslMechanism::Scram(self.hash).name().to_owned();
        let failure = match credential {
            Some(found) if is_proven => {
                let signature = self.hash.sign(found.server_key, &exchange);
                return Ok(AuthenticatedUser {
                    name: self.user,
                    expires_at: None,
                    reply: format!("v={}", BASE64.encode(signature)).into_bytes(),
                });
            }
            Some(_) if stored_key.is_empty() => LoginFailure::SaslFailed {
                why: format!(
                    "the {mechanism} user {user} was stored without a password. Set the password again"
                ),
            },
            Some(_) => LoginFailure::WrongPassword { user, mechanism },
            None => LoginFailure::UnknownUser { user, mechanism },
        };
        Err(LoginRefusal {
            failure,
            message: None,
        })
    }
}

/// Returns the message without its proof, the nonce, and the proof.
fn split_final_message(message: &str) -> Option<(&str, &str, Vec<u8>)> {
    let (unproven, proof) = message.rsplit_once(",p=")?;
    let nonce = unproven
        .strip_prefix("c=")?
        .split(',')
        .nth(1)?
        .strip_prefix("r=")?;
    Some((unproven, nonce, BASE64.decode(proof).ok()?))
}
