//! PEM blocks (RFC 7468). Line breaks are optional, because a block inside a properties file has lost them.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;

use super::{KeyStoreContents, KeyStoreError, StorePasswords, decrypt};
use crate::der::{DerReader, MalformedDer};

pub fn read(
    text: &str,
    passwords: StorePasswords,
    store: &mut KeyStoreContents,
) -> Result<(), KeyStoreError> {
    // kcat's files have no escapes, so `\n` arrives as it was typed.
    let text = text.replace("\\n", "\n");
    let (_, blocks) = text.split_once("-----BEGIN ").ok_or(MalformedDer)?;
    for block in blocks.split("-----BEGIN ") {
        let (label, rest) = block.split_once("-----").ok_or(MalformedDer)?;
        let (body, _) = rest.split_once("-----END ").ok_or(MalformedDer)?;
        if label.ends_with("CERTIFICATE") {
            store.add_certificate(&base64(body)?)?;
        } else if label.ends_with("PRIVATE KEY")
            && let Some(password) = passwords.keys
        {
            store.add_key(read_key(label, body, password)?)?;
        }
    }
    Ok(())
}

fn read_key(label: &str, body: &str, password: &str) -> Result<Vec<u8>, KeyStoreError> {
    if label == "ENCRYPTED PRIVATE KEY" {
        return decrypt::pkcs8(DerReader(&base64(body)?), password);
    }
    let Some((_, header)) = body.split_once("DEK-Info:") else {
        return Ok(base64(body)?);
    };
    let (cipher, rest) = header.split_once(',').ok_or(MalformedDer)?;
    let (iv, body) = rest.split_once(char::is_whitespace).ok_or(MalformedDer)?;
    let byte = |at| u8::from_str_radix(iv.get(at..at + 2)?, 16).ok();
    let iv: Option<Vec<u8>> = (0..iv.len()).step_by(2).map(byte).collect();
    let iv = iv.ok_or(MalformedDer)?;
    decrypt::traditional(cipher.trim(), &iv, &base64(body)?, password)
}

fn base64(body: &str) -> Result<Vec<u8>, MalformedDer> {
    let joined: String = body.split_whitespace().collect();
    BASE64_STANDARD.decode(joined).map_err(|_| MalformedDer)
}
