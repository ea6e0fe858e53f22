//! Decides whether the certificate of a broker, or of a client of klar's listeners, is trusted.
//!
//! rustls applies the rules of the web. Kafka's clients accept four more kinds of certificate, which private clusters
//! often have. klar accepts them only from a truststore that the user named: a certificate that is itself in the
//! truststore, one of version 1, one that says `CA:TRUE`, and one that has its host only as its common name.

use std::ops::RangeInclusive;
use std::sync::Arc;

use jiff::Timestamp;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto;
use rustls::pki_types::{CertificateDer, ServerName, SignatureVerificationAlgorithm, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{
    CertificateError, DigitallySignedStruct, Error, OtherError, RootCertStore, SignatureScheme,
};

use super::adjusted_copy::verify_adjusted_copy;
use super::certificate::{ParsedX509, common_name};
use super::der::{DerReader, OID};
use super::ecdsa::ALGORITHMS;

/// The sizes of RSA keys that ring verifies.
const RSA_BITS: RangeInclusive<usize> = 2_048..=8_192;
/// Signature algorithms that occur and that klar does not verify, by their object identifiers.
const UNSUPPORTED_SIGNATURES: [(&[u8], &str); 7] = [
    (b"\x2a\x86\x48\x86\xf7\x0d\x01\x01\x04", "MD5"),
    (b"\x2a\x86\x48\x86\xf7\x0d\x01\x01\x05", "SHA-1"),
    (b"\x2a\x86\x48\xce\x3d\x04\x01", "SHA-1"),
    (b"\x2a\x86\x48\xce\x38\x04\x03", "DSA"),
    (b"\x60\x86\x48\x01\x65\x03\x04\x03\x02", "DSA"),
    (b"\x2b\x65\x71", "Ed448"),
    (
        b"\x2a\x86\x48\x86\xf7\x0d\x01\x01\x0a",
        "RSA-PSS and unusual parameters",
    ),
];
const OTHER_KEY: &str = "a key of an unusual type or curve";
const MALFORMED: &str = "is malformed";

/// How much of a certificate the configuration tells klar to verify.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CertificateChecks {
    Everything,
    /// `ssl.endpoint.identification.algorithm` is empty or `none`.
    AllButHost,
    /// `enable.ssl.certificate.verification=false`.
    Nothing,
}

/// What a certificate's extended key usage must allow.
#[derive(Debug, Clone, Copy)]
pub enum CertificateRole {
    Server,
    Client,
}

/// Why a certificate is not trusted. The text continues "The certificate of HOST".
#[derive(Debug, thiserror::Error)]
pub enum UntrustedCertificate {
    #[error("was issued by \"{issuer}\", which is not among {among}")]
    UnknownIssuer { issuer: String, among: &'static str },
    #[error("is valid for {0}")]
    HostMismatch(String),
    #[error("expired at {0}")]
    Expired(Timestamp),
    #[error("is not valid before {0}")]
    NotYetValid(Timestamp),
    #[error("depends on {0}, which klar cannot verify")]
    Unsupported(String),
    #[error("{0}")]
    Unusable(&'static str),
    #[error("does not belong to the key that signed the handshake")]
    KeyMismatch,
}

impl UntrustedCertificate {
    pub fn from_tls_error(error: &Error) -> Option<&UntrustedCertificate> {
        match error {
            Error::InvalidCertificate(CertificateError::Other(other)) => other.0.downcast_ref(),
            _ => None,
        }
    }
}

impl From<UntrustedCertificate> for Error {
    fn from(reason: UntrustedCertificate) -> Error {
        CertificateError::Other(OtherError(Arc::new(reason))).into()
    }
}

#[derive(Debug)]
pub struct BrokerCertVerifier {
    roots: RootCertStore,
    /// The user's truststore; empty if the roots are the system's.
    truststore: Vec<CertificateDer<'static>>,
    checks: CertificateChecks,
}

impl BrokerCertVerifier {
    /// Trusts these certificates alone, or the system's if there are none.
    pub fn new(
        truststore: Vec<CertificateDer<'static>>,
        checks: CertificateChecks,
    ) -> BrokerCertVerifier {
        // A broker's own certificate in the truststore vouches for that broker alone.
        let is_authority = |der: &&CertificateDer| parse(der).is_ok_and(|one| one.is_authority);
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(if truststore.is_empty() {
            rustls_native_certs::load_native_certs().certs
        } else {
            truststore.iter().filter(is_authority).cloned().collect()
        });
        BrokerCertVerifier {
            roots,
            truststore,
            checks,
        }
    }

    pub fn check_issuer(
        &self,
        role: CertificateRole,
        der: &CertificateDer,
        chain: &[CertificateDer],
        now: UnixTime,
    ) -> Result<(), UntrustedCertificate> {
        let leaf = parse(der)?;
        if self.truststore.iter().any(|own| own == der) {
            return check_dates(&leaf, timestamp(now));
        }
        let verify =
            |der: &CertificateDer, algorithms: &[&dyn SignatureVerificationAlgorithm]| match role {
                CertificateRole::Server => {
                    let (parsed, roots) = (ParsedCertificate::try_from(der)?, &self.roots);
                    verify_server_cert_signed_by_trust_anchor(
                        &parsed, roots, chain, now, algorithms,
                    )
                }
                CertificateRole::Client => {
                    let parsed = webpki::EndEntityCert::try_from(der).map_err(chain_error)?;
                    let (roots, usage) = (&self.roots.roots, webpki::KeyUsage::client_auth());
                    let path =
                        parsed.verify_for_usage(algorithms, roots, chain, now, usage, None, None);
                    path.map(drop).map_err(chain_error)
                }
            };
        let needs_adjusting = leaf.is_version_1 || leaf.ca_flag.is_some();
        let verified = if needs_adjusting && !self.truststore.is_empty() {
            verify_adjusted_copy(der, verify)
        } else {
            verify(der, ALGORITHMS.all)
        };
        verified.map_err(|error| self.explain_chain(&leaf, chain, &error))?;
        if leaf.ca_flag.is_some() && leaf.forbids_handshakes {
            return Err(UntrustedCertificate::Unusable(
                "is that of a CA whose key usage does not allow it to serve TLS",
            ));
        }
        Ok(())
    }

    fn explain_chain(
        &self,
        leaf: &ParsedX509,
        chain: &[CertificateDer],
        error: &Error,
    ) -> UntrustedCertificate {
        let has_issued = |ca: &ParsedX509| ca.subject == leaf.issuer;
        let mut own = self.truststore.iter().filter_map(|der| parse(der).ok());
        let sent = chain.iter().filter_map(|der| parse(der).ok());
        let unknown = UntrustedCertificate::UnknownIssuer {
            issuer: common_name(leaf.issuer).unwrap_or_default(),
            among: if self.truststore.is_empty() {
                "this system's certificate authorities"
            } else {
                "the configured CA certificates"
            },
        };
        if leaf.is_version_1 && self.truststore.is_empty() {
            return unknown;
        }
        let issuer = own.find(has_issued);
        match error {
            Error::InvalidCertificate(CertificateError::UnknownIssuer) => unknown,
            // A bad signature usually means that the CA was recreated under the same name.
            Error::InvalidCertificate(CertificateError::BadSignature) => {
                let mut signers = issuer.into_iter().chain(sent);
                signers
                    .find_map(|ca| unsupported_key(&ca))
                    .unwrap_or(unknown)
            }
            _ => match explain_rejection(error) {
                UntrustedCertificate::Unusable(_) if leaf.issuer == leaf.subject => unknown,
                other => other,
            },
        }
    }

    fn check_host(
        &self,
        der: &CertificateDer,
        chain: &[CertificateDer],
        host: &ServerName,
    ) -> Result<(), UntrustedCertificate> {
        let parsed = ParsedCertificate::try_from(der);
        if parsed.is_ok_and(|parsed| verify_server_name(&parsed, host).is_ok()) {
            return Ok(());
        }
        let leaf = parse(der)?;
        let mut names = leaf.dns_names;
        // The common name has not been checked against any CA's name constraints.
        let is_unconstrained = |ca: &CertificateDer| parse(ca).is_ok_and(|ca| !ca.constrains_names);
        if names.is_empty()
            && !self.truststore.is_empty()
            && self.truststore.iter().all(is_unconstrained)
            && chain.iter().all(is_unconstrained)
            && let Some(name) = common_name(leaf.subject)
        {
            if matches!(host, ServerName::DnsName(host) if matches_host(&name, host.as_ref())) {
                return Ok(());
            }
            names.push(name);
        }
        names.extend(leaf.addresses.iter().map(ToString::to_string));
        Err(UntrustedCertificate::HostMismatch(if names.is_empty() {
            "no host".to_owned()
        } else {
            format!("{} only", names.join(", "))
        }))
    }
}

impl ServerCertVerifier for BrokerCertVerifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if self.checks != CertificateChecks::Nothing {
            self.check_issuer(CertificateRole::Server, leaf, chain, now)?;
        }
        if self.checks == CertificateChecks::Everything {
            self.check_host(leaf, chain, host)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        der: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let leaf = parse(der)?;
        if !leaf.is_version_1 {
            let verified = crypto::verify_tls12_signature(message, der, signed, &ALGORITHMS);
            return verified.map_err(|error| explain_handshake(&leaf, error));
        }
        let schemes = ALGORITHMS.mapping.iter();
        let schemes = schemes.filter(|(scheme, _)| *scheme == signed.scheme);
        let is_valid = schemes.flat_map(|(_, all)| *all).any(|one| {
            one.public_key_alg_id().as_ref() == leaf.key_algorithm
                && (one.verify_signature(leaf.key, message, signed.signature())).is_ok()
        });
        if is_valid {
            Ok(HandshakeSignatureValid::assertion())
        } else {
            Err(explain_handshake(
                &leaf,
                CertificateError::BadSignature.into(),
            ))
        }
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        der: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let leaf = parse(der)?;
        let verified = if leaf.is_version_1 {
            let key = leaf.spki.into();
            crypto::verify_tls13_signature_with_raw_key(message, &key, signed, &ALGORITHMS)
        } else {
            crypto::verify_tls13_signature(message, der, signed, &ALGORITHMS)
        };
        verified.map_err(|error| explain_handshake(&leaf, error))
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        ALGORITHMS.supported_schemes()
    }
}

fn parse(der: &[u8]) -> Result<ParsedX509<'_>, UntrustedCertificate> {
    ParsedX509::parse(der).map_err(|_| UntrustedCertificate::Unusable(MALFORMED))
}

/// rustls converts webpki's errors only for the chains that it verifies itself.
fn chain_error(error: webpki::Error) -> Error {
    use webpki::Error as W;
    Error::InvalidCertificate(match error {
        W::UnknownIssuer => CertificateError::UnknownIssuer,
        W::InvalidSignatureForPublicKey => CertificateError::BadSignature,
        W::CertExpired { time, not_after } => CertificateError::ExpiredContext { time, not_after },
        W::CertNotValidYet { time, not_before } => {
            CertificateError::NotValidYetContext { time, not_before }
        }
        W::UnsupportedSignatureAlgorithmContext(context) => {
            CertificateError::UnsupportedSignatureAlgorithmContext {
                signature_algorithm_id: context.signature_algorithm_id,
                supported_algorithms: context.supported_algorithms,
            }
        }
        other => CertificateError::Other(OtherError(Arc::new(other))),
    })
}

/// Explains why the signature of a handshake is rejected.
fn explain_handshake(leaf: &ParsedX509, error: Error) -> Error {
    match error {
        Error::InvalidCertificate(
            CertificateError::BadSignature
            | CertificateError::UnsupportedSignatureAlgorithmForPublicKeyContext { .. },
        ) => unsupported_key(leaf)
            .unwrap_or(UntrustedCertificate::KeyMismatch)
            .into(),
        Error::InvalidCertificate(_) => explain_rejection(&error).into(),
        other => other,
    }
}

/// Describes in words the errors that rustls and webpki have only as variant names.
fn explain_rejection(error: &Error) -> UntrustedCertificate {
    use CertificateError as C;
    use webpki::Error as W;
    let Error::InvalidCertificate(error) = error else {
        return UntrustedCertificate::Unusable(MALFORMED);
    };
    let other_algorithm = || UntrustedCertificate::Unsupported(OTHER_KEY.into());
    UntrustedCertificate::Unusable(match error {
        C::ExpiredContext { not_after, .. } => {
            return UntrustedCertificate::Expired(timestamp(*not_after));
        }
        C::NotValidYetContext { not_before, .. } => {
            return UntrustedCertificate::NotYetValid(timestamp(*not_before));
        }
        C::UnsupportedSignatureAlgorithmContext {
            signature_algorithm_id: id,
            ..
        } => return unsupported_signature(id).unwrap_or_else(other_algorithm),
        C::UnsupportedSignatureAlgorithmForPublicKeyContext { .. } => return other_algorithm(),
        C::Expired => "expires before it becomes valid",
        C::InvalidPurpose | C::InvalidPurposeContext { .. } => {
            "is not for servers: its extended key usage, or that of its CA, lacks serverAuth"
        }
        C::Other(other) => match other.0.downcast_ref() {
            Some(W::CaUsedAsEndEntity) => {
                "says CA:TRUE, which klar accepts only with configured CA certificates"
            }
            Some(W::RequiredEkuNotFoundContext(_)) => {
                "is not for clients: its extended key usage, or that of its CA, lacks clientAuth"
            }
            Some(W::EndEntityUsedAsCa) => "was signed by a certificate that is not a CA",
            Some(W::PathLenConstraintViolated | W::MaximumPathDepthExceeded) => {
                "has more intermediate CAs than its chain allows"
            }
            Some(W::NameConstraintViolation) => "has a name that its CA may not certify",
            Some(W::UnsupportedCriticalExtension) => {
                "has a critical extension that klar does not know, or its CA has one"
            }
            Some(W::UnsupportedCertVersion) => "has an intermediate CA that is not of version 3",
            _ => "is malformed, or has a chain that is too complex to verify",
        },
        _ => MALFORMED,
    })
}

fn unsupported_signature(algorithm: &[u8]) -> Option<UntrustedCertificate> {
    let mut known = ALGORITHMS.all.iter();
    if known.any(|one| one.signature_alg_id().as_ref() == algorithm) {
        return None;
    }
    let id = DerReader(algorithm).take(OID).unwrap_or_default();
    let found = UNSUPPORTED_SIGNATURES.iter().find(|(one, _)| *one == id);
    let name = found.map_or("an unknown algorithm", |(_, name)| name);
    Some(UntrustedCertificate::Unsupported(format!(
        "a signature with {name}"
    )))
}

fn unsupported_key(certificate: &ParsedX509) -> Option<UntrustedCertificate> {
    let mut known = ALGORITHMS.all.iter();
    if !known.any(|one| one.public_key_alg_id().as_ref() == certificate.key_algorithm) {
        return Some(UntrustedCertificate::Unsupported(OTHER_KEY.into()));
    }
    let bits = certificate
        .rsa_bits()
        .filter(|bits| !RSA_BITS.contains(bits))?;
    Some(UntrustedCertificate::Unsupported(format!(
        "an RSA key of {bits} bits"
    )))
}

fn check_dates(leaf: &ParsedX509, now: Timestamp) -> Result<(), UntrustedCertificate> {
    if now < leaf.not_before {
        return Err(UntrustedCertificate::NotYetValid(leaf.not_before));
    }
    if now > leaf.not_after {
        Err(UntrustedCertificate::Expired(leaf.not_after))
    } else {
        Ok(())
    }
}

fn timestamp(time: UnixTime) -> Timestamp {
    Timestamp::from_second(time.as_secs().cast_signed()).unwrap_or(Timestamp::MAX)
}

/// Whether a certificate name matches a host. A wildcard stands for the first label.
fn matches_host(name: &str, host: &str) -> bool {
    match (name.strip_prefix("*."), host.split_once('.')) {
        (Some(domain), Some((_, rest))) => domain.eq_ignore_ascii_case(rest),
        _ => name.eq_ignore_ascii_case(host),
    }
}
