//! The public keys of a JWKS file (RFC 7517), and the signatures of tokens (RFC 7515).

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use ring::signature::{self, RsaPublicKeyComponents, UnparsedPublicKey};
use serde_json::Value;

use crate::exchange::shown_text;

/// A token without a key id is checked against every key, so their number bounds the work of a login.
const MAX_KEYS: usize = 64;
const ALGORITHMS: [&str; 5] = ["RS256", "RS384", "RS512", "ES256", "ES384"];
/// The first byte of an uncompressed point on a curve.
const UNCOMPRESSED_POINT: u8 = 4;

/// The keys that may sign tokens.
pub(crate) struct JsonWebKeySet(Vec<JsonWebKey>);

struct JsonWebKey {
    id: Option<String>,
    /// The only algorithm that the key may be used with.
    algorithm: Option<String>,
    material: PublicKeyMaterial,
}

enum PublicKeyMaterial {
    Rsa(RsaPublicKeyComponents<Vec<u8>>),
    P256(Vec<u8>),
    P384(Vec<u8>),
}

impl JsonWebKeySet {
    /// Skips the keys that are not for signatures or are of another type, as identity providers publish those, too.
    pub fn parse(bytes: &[u8]) -> Result<JsonWebKeySet, String> {
        let json: Value =
            serde_json::from_slice(bytes).map_err(|error| format!("it is not JSON: {error}"))?;
        let listed = json["keys"].as_array().ok_or("it has no list \"keys\"")?;
        let keys: Vec<JsonWebKey> = listed.iter().filter_map(JsonWebKey::parse).collect();
        match keys.len() {
            0 => {
                Err("it has no signing key of type RSA, or of type EC on P-256 or P-384".to_owned())
            }
            1..=MAX_KEYS => Ok(JsonWebKeySet(keys)),
            _ => Err(format!("it has more than {MAX_KEYS} keys")),
        }
    }

    /// Checks the signature of a token with this header. The error is a clause about the token.
    pub fn verify(&self, header: &Value, signed: &str, signature: &[u8]) -> Result<(), String> {
        let algorithm = header["alg"].as_str().unwrap_or_default();
        if !ALGORITHMS.contains(&algorithm) {
            let (algorithm, all) = (shown_text(algorithm), ALGORITHMS.join(", "));
            return Err(format!(
                "its algorithm is \"{algorithm}\", but the listener needs one of {all}"
            ));
        }
        let id = header["kid"].as_str();
        let has_id = |key: &&JsonWebKey| id.is_none() || key.id.as_deref() == id;
        let mut keys = self.0.iter().filter(has_id).peekable();
        if keys.peek().is_none() {
            let id = shown_text(id.unwrap_or_default());
            return Err(format!("the JWKS file has no key with the id \"{id}\""));
        }
        if keys.any(|key| key.has_signed(algorithm, signed.as_bytes(), signature)) {
            Ok(())
        } else {
            Err("its signature is wrong".to_owned())
        }
    }
}

impl JsonWebKey {
    fn parse(json: &Value) -> Option<JsonWebKey> {
        let text = |name: &str| json[name].as_str();
        let bytes = |name: &str| decode_base64_url(text(name)?);
        // Java's big integers may have a leading zero, which ring refuses.
        let integer = |name: &str| {
            Some(
                bytes(name)?
                    .into_iter()
                    .skip_while(|byte| *byte == 0)
                    .collect::<Vec<u8>>(),
            )
        };
        let point = || Some([vec![UNCOMPRESSED_POINT], bytes("x")?, bytes("y")?].concat());
        let material = match (text("use").unwrap_or("sig"), text("kty")?, text("crv")) {
            ("sig", "RSA", _) => PublicKeyMaterial::Rsa(RsaPublicKeyComponents {
                n: integer("n")?,
                e: integer("e")?,
            }),
            ("sig", "EC", Some("P-256")) => PublicKeyMaterial::P256(point()?),
            ("sig", "EC", Some("P-384")) => PublicKeyMaterial::P384(point()?),
            _ => return None,
        };
        Some(JsonWebKey {
            id: text("kid").map(str::to_owned),
            algorithm: text("alg").map(str::to_owned),
            material,
        })
    }

    fn has_signed(&self, algorithm: &str, signed: &[u8], proof: &[u8]) -> bool {
        use PublicKeyMaterial::{P256, P384, Rsa};
        let verified = match (algorithm, &self.material) {
            _ if self
                .algorithm
                .as_ref()
                .is_some_and(|only| only != algorithm) =>
            {
                return false;
            }
            ("RS256", Rsa(key)) => {
                key.verify(&signature::RSA_PKCS1_2048_8192_SHA256, signed, proof)
            }
            ("RS384", Rsa(key)) => {
                key.verify(&signature::RSA_PKCS1_2048_8192_SHA384, signed, proof)
            }
            ("RS512", Rsa(key)) => {
                key.verify(&signature::RSA_PKCS1_2048_8192_SHA512, signed, proof)
            }
            ("ES256", P256(point)) => {
                UnparsedPublicKey::new(&signature::ECDSA_P256_SHA256_FIXED, point)
                    .verify(signed, proof)
            }
            ("ES384", P384(point)) => {
                UnparsedPublicKey::new(&signature::ECDSA_P384_SHA384_FIXED, point)
                    .verify(signed, proof)
            }
            _ => return false,
        };
        verified.is_ok()
    }
}

/// Accepts padding, too, as Kafka does.
pub(crate) fn decode_base64_url(text: &str) -> Option<Vec<u8>> {
    BASE64_URL_SAFE_NO_PAD
        .decode(text.trim_end_matches('='))
        .ok()
}
