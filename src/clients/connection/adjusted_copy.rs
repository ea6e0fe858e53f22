//! Verifies the chain of a certificate that says `CA:TRUE`, or is of version 1.
//!
//! openssl's defaults produce both, and Java and librdkafka do not mind them. webpki refuses such a certificate and has
//! no option to allow it. So webpki gets a copy in which the flag is cleared or the version is 3, and applies all its
//! rules to the copy. The issuer's signature is verified over the original bytes.

use rustls::pki_types::{
    AlgorithmIdentifier, CertificateDer, InvalidSignature, SignatureVerificationAlgorithm,
};
use rustls::{CertificateError, Error};

use super::certificate::ParsedX509;
use super::der::{DerReader, EXPLICIT, INTEGER, MalformedDer, SEQUENCE};
use super::ecdsa::ALGORITHMS;

/// The first field of a certificate of version 3. Versions count from 0.
const VERSION_3: [u8; 5] = [EXPLICIT, 3, INTEGER, 1, 2];

pub fn verify_adjusted_copy(
    der: &[u8],
    verify: impl FnOnce(&CertificateDer, &[&dyn SignatureVerificationAlgorithm]) -> Result<(), Error>,
) -> Result<(), Error> {
    let malformed = |MalformedDer| Error::from(CertificateError::BadEncoding);
    let original = ParsedX509::parse(der).map_err(malformed)?;
    let copy = if original.is_version_1 {
        with_version_3(der)
    } else {
        without_ca_flag(der, &original)
    };
    let copy = CertificateDer::from(copy.map_err(malformed)?);
    let adjusted = ParsedX509::parse(&copy).map_err(malformed)?;
    let over_original = ALGORITHMS
        .all
        .iter()
        .map(|algorithm| OriginalBytesVerifier {
            algorithm: *algorithm,
            adjusted: adjusted.signed,
            original: original.signed,
        });
    let over_original: Vec<_> = over_original.collect();
    let algorithms: Vec<&dyn SignatureVerificationAlgorithm> =
        over_original.iter().map(|one| one as _).collect();
    verify(&copy, &algorithms)
}

fn without_ca_flag(der: &[u8], parsed: &ParsedX509) -> Result<Vec<u8>, MalformedDer> {
    let flag = parsed.ca_flag.and_then(|flag| der.element_offset(flag));
    let mut copy = der.to_vec();
    copy[flag.ok_or(MalformedDer)?] = 0;
    Ok(copy)
}

fn with_version_3(der: &[u8]) -> Result<Vec<u8>, MalformedDer> {
    let mut certificate = DerReader(der).sequence()?;
    let signed = encode_sequence(&VERSION_3, certificate.take(SEQUENCE)?)?;
    encode_sequence(&signed, certificate.0)
}

/// webpki reads lengths of at most two bytes, in their shortest form.
fn encode_sequence(first: &[u8], rest: &[u8]) -> Result<Vec<u8>, MalformedDer> {
    let length = u16::try_from(first.len() + rest.len()).map_err(|_| MalformedDer)?;
    let header: &[u8] = match length.to_be_bytes() {
        [0, low @ ..0x80] => &[SEQUENCE, low],
        [0, low] => &[SEQUENCE, 0x81, low],
        [high, low] => &[SEQUENCE, 0x82, high, low],
    };
    Ok([header, first, rest].concat())
}

/// An algorithm that verifies the original where it is given the copy, and the rest of the chain as usual.
#[derive(Debug)]
struct OriginalBytesVerifier<'a> {
    algorithm: &'static dyn SignatureVerificationAlgorithm,
    adjusted: &'a [u8],
    original: &'a [u8],
}

impl SignatureVerificationAlgorithm for OriginalBytesVerifier<'_> {
    fn verify_signature(
        &self,
        key: &[u8],
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), InvalidSignature> {
        let signed = if message == self.adjusted {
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
