//! Decides whether a broker's certificate is trusted.
//!
//! rustls applies the rules of the web. Kafka's clients accept three more kinds of certificate, which private clusters often
//! have. klar accepts them only from a truststore that the user named: a certificate that is itself in the truststore, one
//! of version 1 that a CA in it signed directly, and one that has its host only as its common name.

use std::sync::Arc;

use jiff::Timestamp;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{self, WebPkiSupportedAlgorithms};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{
    CertificateError, DigitallySignedStruct, Error, OtherError, RootCertStore, SignatureScheme,
};

use super::certificate::{Certificate, common_name};

/// How much of a certificate the configuration has klar check.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Checks {
    Everything,
    /// `ssl.endpoint.identification.algorithm` is empty or `none`.
    AllButHost,
    /// `enable.ssl.certificate.verification=false`.
    Nothing,
}

/// Why a certificate is not trusted. The text continues "The certificate of HOST".
#[derive(Debug, thiserror::Error)]
pub enum Distrust {
    #[error("was issued by \"{issuer}\", which is not among {among}")]
    UnknownIssuer { issuer: String, among: &'static str },
    #[error("is valid for {0}")]
    OtherName(String),
    #[error("expired at {0}")]
    Expired(Timestamp),
    #[error("is not valid before {0}")]
    NotYetValid(Timestamp),
    #[error("cannot be verified ({0})")]
    Unusable(String),
}

impl Distrust {
    pub fn inside(error: &Error) -> Option<&Distrust> {
        match error {
            Error::InvalidCertificate(CertificateError::Other(other)) => other.0.downcast_ref(),
            _ => None,
        }
    }
}

impl From<Distrust> for Error {
    fn from(distrust: Distrust) -> Error {
        CertificateError::Other(OtherError(Arc::new(distrust))).into()
    }
}

#[derive(Debug)]
pub struct Trust {
    roots: RootCertStore,
    /// The user's truststore; empty if the roots are the system's.
    own: Vec<CertificateDer<'static>>,
    checks: Checks,
    algorithms: WebPkiSupportedAlgorithms,
}

impl Trust {
    /// Trusts these certificates alone, or the system's if there are none.
    pub fn new(
        own: Vec<CertificateDer<'static>>,
        checks: Checks,
        algorithms: WebPkiSupportedAlgorithms,
    ) -> Trust {
        // A broker's own certificate in the truststore vouches for that broker alone.
        let is_authority = |der: &&CertificateDer| parse(der).is_ok_and(|one| one.is_authority);
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(if own.is_empty() {
            rustls_native_certs::load_native_certs().certs
        } else {
            own.iter().filter(is_authority).cloned().collect()
        });
        Trust {
            roots,
            own,
            checks,
            algorithms,
        }
    }

    fn check_issuer(
        &self,
        der: &CertificateDer,
        chain: &[CertificateDer],
        now: UnixTime,
    ) -> Result<(), Distrust> {
        use CertificateError as C;
        let leaf = parse(der)?;
        if self.own.iter().any(|own| own == der) || self.has_signed_version_1(&leaf) {
            return check_dates(&leaf, timestamp(now));
        }
        let verified = ParsedCertificate::try_from(der).and_then(|parsed| {
            let algorithms = self.algorithms.all;
            verify_server_cert_signed_by_trust_anchor(&parsed, &self.roots, chain, now, algorithms)
        });
        let unknown = Distrust::UnknownIssuer {
            issuer: common_name(leaf.issuer).unwrap_or_default(),
            among: if self.own.is_empty() {
                "this system's certificate authorities"
            } else {
                "the configured CA certificates"
            },
        };
        verified.map_err(|error| match error {
            Error::InvalidCertificate(C::ExpiredContext { not_after, .. }) => {
                Distrust::Expired(timestamp(not_after))
            }
            Error::InvalidCertificate(C::NotValidYetContext { not_before, .. }) => {
                Distrust::NotYetValid(timestamp(not_before))
            }
            // A bad signature is usually a CA that was made again under the same name.
            Error::InvalidCertificate(C::UnknownIssuer | C::BadSignature) => unknown,
            _ if leaf.is_version_1 || leaf.issuer == leaf.subject => unknown,
            other => Distrust::Unusable(other.to_string()),
        })
    }

    fn has_signed_version_1(&self, leaf: &Certificate) -> bool {
        let has_signed = |ca: &Certificate| {
            self.algorithms.all.iter().any(|one| {
                one.signature_alg_id().as_ref() == leaf.signature_algorithm
                    && one.public_key_alg_id().as_ref() == ca.key_algorithm
                    && (one.verify_signature(ca.key, leaf.signed, leaf.signature)).is_ok()
            })
        };
        let mut own = self.own.iter().filter_map(|own| parse(own).ok());
        leaf.is_version_1
            && own.any(|ca| {
                ca.is_authority
                    && ca.subject == leaf.issuer
                    && !ca.constrains_names
                    && has_signed(&ca)
            })
    }

    fn check_host(
        &self,
        der: &CertificateDer,
        chain: &[CertificateDer],
        host: &ServerName,
    ) -> Result<(), Distrust> {
        let parsed = ParsedCertificate::try_from(der);
        if parsed.is_ok_and(|parsed| verify_server_name(&parsed, host).is_ok()) {
            return Ok(());
        }
        let leaf = parse(der)?;
        let mut names = leaf.dns_names;
        // Nobody has checked the common name against a CA's name constraints.
        let is_free = |ca: &CertificateDer| parse(ca).is_ok_and(|ca| !ca.constrains_names);
        if names.is_empty()
            && !self.own.is_empty()
            && self.own.iter().all(is_free)
            && chain.iter().all(is_free)
            && let Some(name) = common_name(leaf.subject)
        {
            if matches!(host, ServerName::DnsName(host) if covers(&name, host.as_ref())) {
                return Ok(());
            }
            names.push(name);
        }
        names.extend(leaf.addresses.iter().map(ToString::to_string));
        Err(Distrust::OtherName(if names.is_empty() {
            "no host".to_owned()
        } else {
            format!("{} only", names.join(", "))
        }))
    }
}

impl ServerCertVerifier for Trust {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if self.checks != Checks::Nothing {
            self.check_issuer(leaf, chain, now)?;
        }
        if self.checks == Checks::Everything {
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
            return crypto::verify_tls12_signature(message, der, signed, &self.algorithms);
        }
        let schemes = self.algorithms.mapping.iter();
        let schemes = schemes.filter(|(scheme, _)| *scheme == signed.scheme);
        let is_valid = schemes.flat_map(|(_, all)| *all).any(|one| {
            one.public_key_alg_id().as_ref() == leaf.key_algorithm
                && (one.verify_signature(leaf.key, message, signed.signature())).is_ok()
        });
        if is_valid {
            Ok(HandshakeSignatureValid::assertion())
        } else {
            Err(CertificateError::BadSignature.into())
        }
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        der: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let leaf = parse(der)?;
        if !leaf.is_version_1 {
            return crypto::verify_tls13_signature(message, der, signed, &self.algorithms);
        }
        let key = leaf.spki.into();
        crypto::verify_tls13_signature_with_raw_key(message, &key, signed, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

fn parse(der: &[u8]) -> Result<Certificate<'_>, Distrust> {
    Certificate::parse(der).map_err(|_| Distrust::Unusable("it is malformed".into()))
}

fn check_dates(leaf: &Certificate, now: Timestamp) -> Result<(), Distrust> {
    if now < leaf.not_before {
        return Err(Distrust::NotYetValid(leaf.not_before));
    }
    if now > leaf.not_after {
        Err(Distrust::Expired(leaf.not_after))
    } else {
        Ok(())
    }
}

fn timestamp(time: UnixTime) -> Timestamp {
    Timestamp::from_second(time.as_secs().cast_signed()).unwrap_or(Timestamp::MAX)
}

/// A wildcard stands for the first label.
fn covers(name: &str, host: &str) -> bool {
    match (name.strip_prefix("*."), host.split_once('.')) {
        (Some(domain), Some((_, rest))) => domain.eq_ignore_ascii_case(rest),
        _ => name.eq_ignore_ascii_case(host),
    }
}
