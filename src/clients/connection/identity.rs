//! The client certificates that klar can present: each private key with the chain that belongs to it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use rustls::SignatureScheme;
use rustls::client::ResolvesClientCert;
use rustls::crypto::ring::sign::any_supported_type;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;

use super::certificate::{ParsedX509, common_name};
use super::der::{BITS, DerReader, EXPLICIT, INTEGER, MalformedDer, OCTETS, SEQUENCE};
use super::stores::KeyStoreContents;

const MAX_CHAIN_CERTIFICATES: usize = 10;

#[derive(Debug, Default)]
pub struct ClientIdentities {
    /// Not empty if they come from a store.
    pub keys: Vec<Arc<CertifiedKey>>,
    /// The common name in the first certificate.
    pub name: Option<String>,
    /// Whether a broker has requested a certificate, which explains why it closed the connection afterwards.
    pub was_requested: AtomicBool,
}

impl ClientIdentities {
    /// Pairs the store's keys with their chains. The error describes what the store lacks.
    pub fn from_store(store: &KeyStoreContents) -> Result<ClientIdentities, &'static str> {
        let Some(first_key) = store.keys.first() else {
            return Err("the client certificate comes without a private key");
        };
        if store.certificates.is_empty() {
            return Err("the private key comes without a certificate");
        }
        let keys = store.keys.iter();
        let keys = keys.filter_map(|key| build_certified_key(key, &store.certificates));
        let keys: Vec<_> = keys.map(Arc::new).collect();
        let Some(first) = keys.first() else {
            return Err(match any_supported_type(first_key) {
                Ok(_) => "the private key does not belong to the certificate",
                Err(_) => {
                    "the private key must be RSA (2048 to 4096 bits), P-256, P-384 or Ed25519"
                }
            });
        };
        let leaf = ParsedX509::parse(&first.cert[0]).ok();
        let name = leaf.and_then(|leaf| common_name(leaf.subject));
        Ok(ClientIdentities {
            keys,
            name: Some(name.unwrap_or_else(|| "a client without a common name".into())),
            was_requested: AtomicBool::new(false),
        })
    }
}

impl ResolvesClientCert for ClientIdentities {
    /// Prefers a certificate from one of the CAs that the broker names.
    fn resolve(&self, accepted: &[&[u8]], _: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        self.was_requested.store(true, Ordering::Relaxed);
        let is_accepted = |der: &CertificateDer| {
            let issuer = ParsedX509::parse(der).map(|parsed| parsed.issuer);
            accepted
                .iter()
                .any(|ca| DerReader(ca).take(SEQUENCE) == issuer)
        };
        let mut keys = self.keys.iter();
        let preferred = keys.find(|key| key.cert.iter().any(is_accepted));
        preferred.or(self.keys.first()).cloned()
    }

    fn has_certs(&self) -> bool {
        !self.keys.is_empty()
    }
}

/// Finds the key's certificate and those of its issuers, in whatever order the store has them.
fn build_certified_key(
    key: &PrivateKeyDer,
    all: &[CertificateDer<'static>],
) -> Option<CertifiedKey> {
    let parsed = all.iter();
    let parsed = parsed.filter_map(|der| Some((der, ParsedX509::parse(der).ok()?)));
    let parsed: Vec<_> = parsed.collect();
    let unmodified = any_supported_type(key).ok();
    let (mut link, signer) = parsed.iter().find_map(|link| {
        let completed = || any_supported_type(&with_public_key(key, link.1.key).ok()?).ok();
        let signer = unmodified.clone().or_else(completed)?;
        let belongs = signer.public_key()?.as_ref() == link.1.spki;
        belongs.then_some((link, signer))
    })?;
    let mut chain = vec![link.0.clone()];
    while link.1.issuer != link.1.subject
        && chain.len() < MAX_CHAIN_CERTIFICATES
        && let Some(issuer) = parsed.iter().find(|ca| ca.1.subject == link.1.issuer)
    {
        chain.push(issuer.0.clone());
        link = issuer;
    }
    Some(CertifiedKey::new(chain, signer))
}

/// Java writes an elliptic curve key without its public half, which ring requires (RFC 5915).
fn with_public_key(
    key: &PrivateKeyDer,
    public: &[u8],
) -> Result<PrivateKeyDer<'static>, MalformedDer> {
    let mut pkcs8 = DerReader(key.secret_der()).sequence()?;
    pkcs8.take(INTEGER)?;
    pkcs8.take(SEQUENCE)?;
    let mut inner = pkcs8.enter(OCTETS)?.sequence()?;
    let public = encode_short_value(EXPLICIT + 1, &[&encode_short_value(BITS, &[&[0], public])?])?;
    let fields = [
        inner.take_encoded(INTEGER)?,
        inner.take_encoded(OCTETS)?,
        &public,
    ];
    Ok(PrivateKeyDer::Sec1(
        encode_short_value(SEQUENCE, &fields)?.into(),
    ))
}

/// Encodes a value of less than 256 bytes.
fn encode_short_value(tag: u8, parts: &[&[u8]]) -> Result<Vec<u8>, MalformedDer> {
    let content = parts.concat();
    let head = match u8::try_from(content.len()).map_err(|_| MalformedDer)? {
        length @ 0..=0x7f => vec![tag, length],
        length => vec![tag, 0x81, length],
    };
    Ok([head, content].concat())
}
