//! The signature algorithms that klar verifies: those of ring, and the ECDSA variants that ring lacks and Java has.
//!
//! ring has neither ECDSA with SHA-512 nor the curve P-521. RustCrypto's curves verify those.

use std::sync::LazyLock;

use p256::ecdsa::signature::hazmat::PrehashVerifier as _;
use ring::digest::{self, SHA256, SHA384, SHA512};
use rustls::SignatureScheme;
use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::alg_id::{
    ECDSA_P256, ECDSA_P384, ECDSA_P521, ECDSA_SHA256, ECDSA_SHA384, ECDSA_SHA512,
};
use rustls::pki_types::{AlgorithmIdentifier, InvalidSignature, SignatureVerificationAlgorithm};

type Algorithm = &'static dyn SignatureVerificationAlgorithm;

/// In TLS 1.3 the scheme also names the curve, and rustls takes the first of these.
const WITH_SHA512: &[Algorithm] = &[
    &EcdsaVariant(EcdsaCurve::P521, ECDSA_SHA512, &SHA512),
    &EcdsaVariant(EcdsaCurve::P384, ECDSA_SHA512, &SHA512),
    &EcdsaVariant(EcdsaCurve::P256, ECDSA_SHA512, &SHA512),
];
const P521_WITH_SHORTER_DIGESTS: &[Algorithm] = &[
    &EcdsaVariant(EcdsaCurve::P521, ECDSA_SHA384, &SHA384),
    &EcdsaVariant(EcdsaCurve::P521, ECDSA_SHA256, &SHA256),
];

pub static ALGORITHMS: LazyLock<WebPkiSupportedAlgorithms> = LazyLock::new(|| {
    let ring = super::tls::provider().signature_verification_algorithms;
    let all = [ring.all, WITH_SHA512, P521_WITH_SHORTER_DIGESTS].concat();
    let scheme = (SignatureScheme::ECDSA_NISTP521_SHA512, WITH_SHA512);
    WebPkiSupportedAlgorithms {
        all: all.leak(),
        mapping: [ring.mapping, &[scheme]].concat().leak(),
    }
});

#[derive(Debug)]
enum EcdsaCurve {
    P256,
    P384,
    P521,
}

/// A curve, the identifier of the signature algorithm, and that algorithm's digest.
#[derive(Debug)]
struct EcdsaVariant(EcdsaCurve, AlgorithmIdentifier, &'static digest::Algorithm);

impl SignatureVerificationAlgorithm for EcdsaVariant {
    fn verify_signature(
        &self,
        key: &[u8],
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), InvalidSignature> {
        let digest = digest::digest(self.2, message);
        macro_rules! verify_on {
            ($curve:ident) => {
                $curve::ecdsa::VerifyingKey::from_sec1_bytes(key).and_then(|key| {
                    let signature = $curve::ecdsa::Signature::from_der(signature)?;
                    key.verify_prehash(digest.as_ref(), &signature)
                })
            };
        }
        let verified = match self.0 {
            EcdsaCurve::P256 => verify_on!(p256),
            EcdsaCurve::P384 => verify_on!(p384),
            EcdsaCurve::P521 => verify_on!(p521),
        };
        verified.map_err(|_| InvalidSignature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        match self.0 {
            EcdsaCurve::P256 => ECDSA_P256,
            EcdsaCurve::P384 => ECDSA_P384,
            EcdsaCurve::P521 => ECDSA_P521,
        }
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.1
    }
}
