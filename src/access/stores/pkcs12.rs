//! PKCS12 stores (RFC 7292) as openssl and keytool write them, with today's and with the legacy algorithms.

use ring::hmac;

use super::decrypt::{self, Derivation, Purpose};
use super::{Store, StoreError, Unlock};
use crate::der::{Der, EXPLICIT, IMPLICIT, OCTETS};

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

pub fn is_one(bytes: &[u8]) -> bool {
    Der(bytes).sequence().and_then(|mut pfx| pfx.number()) == Ok(VERSION)
}

pub fn read(bytes: &[u8], unlock: Unlock, store: &mut Store) -> Result<(), StoreError> {
    let password = unlock.store.unwrap_or_default();
    let mut pfx = Der(bytes).sequence()?;
    let _version = pfx.number()?;
    let body = pfx.identified()?.1.enter(EXPLICIT)?.take(OCTETS)?;
    if !pfx.is_empty() {
        check_mac(pfx.sequence()?, body, password)?;
    }
    let mut safes = Der(body).sequence()?;
    while !safes.is_empty() {
        let (kind, mut safe) = safes.identified()?;
        let mut safe = safe.enter(EXPLICIT)?;
        match kind {
            PLAIN_CONTENT => read_bags(safe.take(OCTETS)?, unlock, store)?,
            ENCRYPTED_CONTENT => read_bags(&open_safe(safe, password)?, unlock, store)?,
            _ => return Err(StoreError::Unsupported("public-key encryption")),
        }
    }
    Ok(())
}

fn check_mac(mut fields: Der, body: &[u8], password: &str) -> Result<(), StoreError> {
    let mut mac = fields.sequence()?;
    let algorithm = match mac.identified()?.0 {
        SHA1 => hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY,
        SHA256 => hmac::HMAC_SHA256,
        SHA384 => hmac::HMAC_SHA384,
        SHA512 => hmac::HMAC_SHA512,
        _ => return Err(StoreError::Unsupported("an unusual integrity check")),
    };
    let hash = algorithm.digest_algorithm();
    let derivation = Derivation::read(&mut fields)?;
    let key = derivation.pkcs12(hash, password, Purpose::Mac, hash.output_len());
    hmac::verify(&hmac::Key::new(algorithm, &key), body, mac.take(OCTETS)?)
        .map_err(|_| StoreError::StorePassword)
}

fn open_safe(mut safe: Der, password: &str) -> Result<Vec<u8>, StoreError> {
    let mut fields = safe.sequence()?;
    let _version = fields.number()?;
    let (_, mut content) = fields.identified()?;
    let key = decrypt::Key::derive(&mut content, password)?;
    key.open(content.take(IMPLICIT)?)
        .ok_or(StoreError::StorePassword)
}

fn read_bags(bytes: &[u8], unlock: Unlock, store: &mut Store) -> Result<(), StoreError> {
    let mut bags = Der(bytes).sequence()?;
    while !bags.is_empty() {
        let (kind, mut bag) = bags.identified()?;
        let mut bag = bag.enter(EXPLICIT)?;
        match (kind, unlock.keys) {
            (CERTIFICATE_BAG, _) => {
                store.add_certificate(bag.identified()?.1.enter(EXPLICIT)?.take(OCTETS)?)?;
            }
            (KEY_BAG, Some(_)) => store.add_key(bag.0.to_vec())?,
            (ENCRYPTED_KEY_BAG, Some(password)) => {
                // keytool ignores a separate key password when it writes this format.
                let with_store = |_| decrypt::pkcs8(bag, unlock.store.unwrap_or_default());
                store.add_key(decrypt::pkcs8(bag, password).or_else(with_store)?)?;
            }
            _ => {}
        }
    }
    Ok(())
}
