//! PEM blocks (RFC 7468). Line breaks are optional, because a block inside a properties file has lost them.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;

use super::{Store, StoreError, Unlock, decrypt};
use crate::der::{Der, Malformed};

pub fn read(text: &str, unlock: Unlock, store: &mut Store) -> Result<(), StoreError> {
    // kcat's files have no escapes, so `\n` arrives as it was typed.
    let text = text.replace("\\n", "\n");
    let (_, blocks) = text.split_once("-----BEGIN ").ok_or(Malformed)?;
    for block in blocks.split("-----BEGIN ") {
        let (label, rest) = block.split_once("-----").ok_or(Malformed)?;
        let (body, _) = rest.split_once("-----END ").ok_or(Malformed)?;
        if label.ends_with("CERTIFICATE") {
            store.add_certificate(&base64(body)?)?;
        } else if label.ends_with("PRIVATE KEY")
            && let Some(password) = unlock.keys
        {
            store.add_key(key(label, body, password)?)?;
        }
    }
    Ok(())
}

fn key(label: &str, body: &str, password: &str) -> Result<Vec<u8>, StoreError> {
    if label == "ENCRYPTED PRIVATE KEY" {
        return decrypt::pkcs8(Der(&base64(body)?), password);
    }
    let Some((_, header)) = body.split_once("DEK-Info:") else {
        return Ok(base64(body)?);
    };
    let (cipher, rest) = header.split_once(',').ok_or(Malformed)?;
    let (iv, body) = rest.split_once(char::is_whitespace).ok_or(Malformed)?;
    let byte = |at| u8::from_str_radix(iv.get(at..at + 2)?, 16).ok();
    let iv: Option<Vec<u8>> = (0..iv.len()).step_by(2).map(byte).collect();
    let iv = iv.ok_or(Malformed)?;
    decrypt::traditional(cipher.trim(), &iv, &base64(body)?, password)
}

fn base64(body: &str) -> Result<Vec<u8>, Malformed> {
    let joined: String = body.split_whitespace().collect();
    BASE64_STANDARD.decode(joined).map_err(|_| Malformed)
}
