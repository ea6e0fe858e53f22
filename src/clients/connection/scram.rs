//! The client's side of SCRAM (RFC 5802). Like Kafka, it uses no channel binding and does not normalize passwords.

use std::num::NonZeroU32;
use std::ops::RangeInclusive;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD as BASE64;
use klar_auth::{ScramHash, ScramKeys};

use super::SecretString;

/// The accepted iteration counts. Fewer make the password easy to guess from the proof; more let a server keep a core
/// busy. Kafka allows up to 16,384.
const ITERATIONS: RangeInclusive<u32> = 4_096..=100_000;

/// The client's state before the server's challenge.
pub struct ScramClient {
    hash: ScramHash,
    nonce: String,
    first_bare: String,
}

/// The client's response to a challenge.
pub struct ScramProof {
    pub message: String,
    keys: ScramKeys,
    signed: String,
}

impl ScramClient {
    pub fn new(mechanism: &str, user: &str, is_delegated: bool, nonce: String) -> ScramClient {
        let user = user.replace('=', "=3D").replace(',', "=2C");
        let extension = if is_delegated { ",tokenauth=true" } else { "" };
        ScramClient {
            hash: match mechanism {
                "SCRAM-SHA-256" => ScramHash::Sha256,
                _ => ScramHash::Sha512,
            },
            first_bare: format!("n={user},r={nonce}{extension}"),
            nonce,
        }
    }

    pub fn first_message(&self) -> String {
        format!("n,,{}", self.first_bare)
    }

    /// Computes the response to the server's first message. The error describes what is wrong with that message.
    pub fn prove(&self, challenge: &[u8], password: &SecretString) -> Result<ScramProof, String> {
        let challenge = String::from_utf8_lossy(challenge);
        let (nonce, salt, rounds) =
            parse_challenge(&challenge).ok_or("its challenge is malformed")?;
        if !nonce.starts_with(&self.nonce) || nonce == self.nonce {
            return Err("its challenge does not extend klar's nonce".into());
        }
        if !ITERATIONS.contains(&rounds.get()) {
            let (least, most) = ITERATIONS.into_inner();
            return Err(format!(
                "it asks for {rounds} iterations, and klar accepts {least} to {most}"
            ));
        }
        let salted = self.hash.salted_password(password.expose(), &salt, rounds);
        let keys = ScramKeys::derive(self.hash, &salted);
        let unproven = format!("c=biws,r={nonce}");
        let signed = format!("{},{challenge},{unproven}", self.first_bare);
        let proof = keys.client_proof(&signed);
        Ok(ScramProof {
            message: format!("{unproven},p={}", BASE64.encode(proof)),
            keys,
            signed,
        })
    }
}

impl ScramProof {
    /// Whether the server's last message proves that it knows the password, too.
    pub fn is_confirmed_by(&self, last: &[u8]) -> bool {
        let first = last.split(|byte| *byte == b',').next();
        let signature = first.and_then(|first| BASE64.decode(first.strip_prefix(b"v=")?).ok());
        signature.is_some_and(|signature| self.keys.is_server_signature(&self.signed, &signature))
    }
}

fn parse_challenge(challenge: &str) -> Option<(&str, Vec<u8>, NonZeroU32)> {
    let mut parts = challenge.split(',');
    let mut next = |name: &str| parts.next()?.strip_prefix(name);
    let nonce = next("r=")?;
    let salt = BASE64.decode(next("s=")?).ok()?;
    Some((nonce, salt, next("i=")?.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn matches_the_example_of_rfc_7677() {
        let nonce = "rOprNGfwEbeRWgbNEkqO";
        let scram = ScramClient::new("SCRAM-SHA-256", "user", false, nonce.into());
        let challenge =
            format!("r={nonce}%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096");
        let proof = scram.prove(challenge.as_bytes(), &SecretString::new("pencil"));
        let proof = proof.unwrap();
        let expected = ",p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=";
        assert!(proof.message.ends_with(expected));
        assert!(proof.is_confirmed_by(b"v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4="));
        assert!(!proof.is_confirmed_by(b"v="));
    }
}
