//! SCRAM's keys and proofs (RFC 5802), for both sides of a login. Like Kafka, it does not normalize passwords.

use std::num::NonZeroU32;

use ring::{digest, hmac, pbkdf2};
use subtle::ConstantTimeEq as _;
use zeroize::Zeroizing;

/// The hash function of a SCRAM mechanism, with the mechanism's number in Kafka's protocol.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ScramHash {
    Sha256 = 1,
    Sha512 = 2,
}

impl ScramHash {
    pub fn from_code(code: i8) -> Option<ScramHash> {
        let mut all = [ScramHash::Sha256, ScramHash::Sha512].into_iter();
        all.find(|hash| *hash as i8 == code)
    }

    /// Stretches a password, which takes milliseconds.
    pub fn salted_password(
        self,
        password: &str,
        salt: &[u8],
        iterations: NonZeroU32,
    ) -> Zeroizing<Vec<u8>> {
        let algorithm = match self {
            ScramHash::Sha256 => pbkdf2::PBKDF2_HMAC_SHA256,
            ScramHash::Sha512 => pbkdf2::PBKDF2_HMAC_SHA512,
        };
        let mut salted = Zeroizing::new(vec![0; self.mac().digest_algorithm().output_len()]);
        pbkdf2::derive(
            algorithm,
            iterations,
            salt,
            password.as_bytes(),
            &mut salted,
        );
        salted
    }

    /// Whether the client that computed `proof` over `exchange` knows the password behind `stored_key`.
    pub(crate) fn is_client_proof(self, stored_key: &[u8], exchange: &str, proof: &[u8]) -> bool {
        let signature = self.sign(stored_key, exchange);
        let computed = self.digest(&xor(proof, &signature));
        bool::from(computed.ct_eq(stored_key)) && proof.len() == signature.len()
    }

    pub(crate) fn sign(self, key: &[u8], text: &str) -> Vec<u8> {
        let key = hmac::Key::new(self.mac(), key);
        hmac::sign(&key, text.as_bytes()).as_ref().to_vec()
    }

    fn digest(self, bytes: &[u8]) -> Vec<u8> {
        digest::digest(self.mac().digest_algorithm(), bytes)
            .as_ref()
            .to_vec()
    }

    fn mac(self) -> hmac::Algorithm {
        match self {
            ScramHash::Sha256 => hmac::HMAC_SHA256,
            ScramHash::Sha512 => hmac::HMAC_SHA512,
        }
    }
}

/// The salted password for AlterUserScramCredentials. `None` for an unknown mechanism or zero iterations.
pub fn scram_salted_password(
    mechanism_code: i8,
    password: &str,
    salt: &[u8],
    iterations: u32,
) -> Option<Vec<u8>> {
    let hash = ScramHash::from_code(mechanism_code)?;
    let salted = hash.salted_password(password, salt, NonZeroU32::new(iterations)?);
    Some(salted.to_vec())
}

/// The keys that follow from a salted password. A server stores the two public ones, with which nobody can log in.
pub struct ScramKeys {
    hash: ScramHash,
    client_key: Zeroizing<Vec<u8>>,
    pub stored_key: Vec<u8>,
    pub server_key: Vec<u8>,
}

impl ScramKeys {
    pub fn derive(hash: ScramHash, salted_password: &[u8]) -> ScramKeys {
        let client_key = Zeroizing::new(hash.sign(salted_password, "Client Key"));
        ScramKeys {
            hash,
            stored_key: hash.digest(&client_key),
            server_key: hash.sign(salted_password, "Server Key"),
            client_key,
        }
    }

    /// The client's proof over `exchange`, which RFC 5802 calls AuthMessage.
    pub fn client_proof(&self, exchange: &str) -> Vec<u8> {
        xor(
            &self.client_key,
            &self.hash.sign(&self.stored_key, exchange),
        )
    }

    /// Whether the server that signed `exchange` has the user's credential.
    pub fn is_server_signature(&self, exchange: &str, signature: &[u8]) -> bool {
        self.hash
            .sign(&self.server_key, exchange)
            .ct_eq(signature)
            .into()
    }
}

fn xor(left: &[u8], right: &[u8]) -> Vec<u8> {
    left.iter().zip(right).map(|(a, b)| a ^ b).collect()
}
