//! Verifies the chain of a certificate that says `CA:TRUE`.
//!
//! openssl's default configuration sets that flag, and Java and librdkafka do not mind it. webpki refuses such a
//! certificate and has no option to allow it. So webpki gets a copy in which that one byte is cleared, and applies all
//! its rules to the copy. The issuer's signature is verified over the original bytes.

use rustls::pki_types::{
    AlgorithmIdentifier, CertificateDer, InvalidSignature, SignatureVerificationAlgorithm,
};
use rustls::{CertificateError, Error};

use super::certificate::ParsedX509;
use super::ecdsa::ALGORITHMS;

pub fn verify_chain_ignoring_ca_flag(
    der: &[u8],
    verify: impl FnOnce(&CertificateDer, &[&dyn SignatureVerificationAlgorithm]) -> Result<(), Error>,
) -> Result<(), Error> {
    let malformed = || Error::from(CertificateError::BadEncoding);
    let original = ParsedX509::parse(der).map_err(|_| malformed())?;
    let flag = original.ca_flag.and_then(|flag| der.element_offset(flag));
    let mut copy = der.to_vec();
    copy[flag.ok_or_else(malformed)?] = 0;
    let copy = CertificateDer::from(copy);
    let cleared = ParsedX509::parse(&copy).map_err(|_| malformed())?;
    let over_original = ALGORITHMS
        .all
        .iter()
        .map(|algorithm| OriginalBytesVerifier {
            algorithm: *algorithm,
            cleared: cleared.signed,
            original: original.signed,
        });
    let over_original: Vec<_> = over_original.collect();
    let algorithms: Vec<&dyn SignatureVerificationAlgorithm> =
        over_original.iter().map(|one| one as _).collect();
    verify(&copy, &algorithms)
}

/// An algorithm that verifies the original where it is given the copy, and the rest of the chain as usual.
#[derive(Debug)]
struct OriginalBytesVerifier<'a> {
    algorithm: &'static dyn SignatureVerificationAlgorithm,
    cleared: &'a [u8],
    original: &'a [u8],
}

impl SignatureVerificationAlgorithm for OriginalBytesVerifier<'_> {
    fn verify_signature(
        &self,
        key: &[u8],
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), InvalidSignature> {
        let signed = if message == self.cleared {
            self.original
        } else {
            message
        };
        self.algorithm.verify_signature(key, signed, signature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.algorithm.public_key_alg_id()
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.algorithm.signature_alg_id()
    }
}
