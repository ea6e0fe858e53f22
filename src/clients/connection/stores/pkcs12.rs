//! PKCS12 stores (RFC 7292) as openssl and keytool write them, with today's and with the legacy algorithms.

use ring::hmac;

use super::decrypt::{self, DerivationPurpose, KeyDerivation};
use super::{KeyStoreContents, KeyStoreError, StorePasswords};
use crate::der::{DerReader, EXPLICIT, IMPLICIT, OCTETS};

const VERSION: u32 = 3;
const PLAIN_CONTENT: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x07\x01";
const ENCRYPTED_CONTENT: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x07\x06";
const KEY_BAG: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x0c\x0a\x01\x01";
const ENCRYPTED_KEY_BAG: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x0c\x0a\x01\x02";
const CERTIFICATE_BAG: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x0c\x0a\x01\x03";
const SHA1: &[u8] = b"\x2b\x0e\x03\x02\x1a";
const SHA256: &[u8] = b"\x60\x86\x48\x01\x65\x03\x04\x02\x01";
const SHA384: &[u8] = b"\x60\x86\x48\x01\x65\x03\x04\x02\x02";
const SHA512: &[u8] = b"\x60\x86\x48\x01\x65\x03\x04\x02\x03";

pub fn is_pkcs12(bytes: &[u8]) -> bool {
    DerReader(bytes).sequence().and_then(|mut pfx| pfx.number()) == Ok(VERSION)
}

pub fn read(
    bytes: &[u8],
    passwords: StorePasswords,
    store: &mut KeyStoreContents,
) -> Result<(), KeyStoreError> {
    let password = passwords.store.unwrap_or_default();
    let mut pfx = DerReader(bytes).sequence()?;
    let _version = pfx.number()?;
    let body = pfx.sequence_with_oid()?.1.enter(EXPLICIT)?.take(OCTETS)?;
    if !pfx.is_empty() {
        check_mac(pfx.sequence()?, body, password)?;
    }
    let mut safes = DerReader(body).sequence()?;
    while !safes.is_empty() {
        let (kind, mut safe) = safes.sequence_with_oid()?;
        let mut safe = safe.enter(EXPLICIT)?;
        match kind {
            PLAIN_CONTENT => read_bags(safe.take(OCTETS)?, passwords, store)?,
            ENCRYPTED_CONTENT => read_bags(&open_safe(safe, password)?, passwords, store)?,
            _ => return Err(KeyStoreError::Unsupported("public-key encryption")),
        }
    }
    Ok(())
}

fn check_mac(mut fields: DerReader, body: &[u8], password: &str) -> Result<(), KeyStoreError> {
    let mut mac = fields.sequence()?;
    let algorithm = match mac.sequence_with_oid()?.0 {
        SHA1 => hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY,
        SHA256 => hmac::HMAC_SHA256,
        SHA384 => hmac::HMAC_SHA384,
        SHA512 => hmac::HMAC_SHA512,
        _ => return Err(KeyStoreError::Unsupported("an unusual integrity check")),
    };
    let hash = algorithm.digest_algorithm();
    let derivation = KeyDerivation::read(&mut fields)?;
    let key = derivation.pkcs12(hash, password, DerivationPurpose::Mac, hash.output_len());
    hmac::verify(&hmac::Key::new(algorithm, &key), body, mac.take(OCTETS)?)
        .map_err(|_| KeyStoreError::StorePassword)
}

fn open_safe(mut safe: DerReader, password: &str) -> Result<Vec<u8>, KeyStoreError> {
    let mut fields = safe.sequence()?;
    let _version = fields.number()?;
    let (_, mut content) = fields.sequence_with_oid()?;
    let key = decrypt::DerivedKey::derive(&mut content, password)?;
    key.open(content.take(IMPLICIT)?)
        .ok_or(KeyStoreError::StorePassword)
}

fn read_bags(
    bytes: &[u8],
    passwords: StorePasswords,
    store: &mut KeyStoreContents,
) -> Result<(), KeyStoreError> {
    let mut bags = DerReader(bytes).sequence()?;
    while !bags.is_empty() {
        let (kind, mut bag) = bags.sequence_with_oid()?;
        let mut bag = bag.enter(EXPLICIT)?;
        match (kind, passwords.keys) {
            (CERTIFICATE_BAG, _) => {
                store.add_certificate(bag.sequence_with_oid()?.1.enter(EXPLICIT)?.take(OCTETS)?)?;
            }
            (KEY_BAG, Some(_)) => store.add_key(bag.0.to_vec())?,
            (ENCRYPTED_KEY_BAG, Some(password)) => {
                // keytool ignores a separate key password when it writes this format.
                let with_store = |_| decrypt::pkcs8(bag, passwords.store.unwrap_or_default());
                store.add_key(decrypt::pkcs8(bag, password).or_else(with_store)?)?;
            }
            _ => {}
        }
    }
    Ok(())
}
