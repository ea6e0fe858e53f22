//! Random values for seeds, ids and names, which must differ from run to run.
//!
//! They come from the operating system through the standard library's hasher keys. Only `secret_bytes` is fit for secrets.

use std::hash::{BuildHasher as _, Hasher as _, RandomState};

pub fn random_u64() -> u64 {
    RandomState::new().build_hasher().finish()
}

pub fn random_bytes() -> [u8; 16] {
    let mut bytes = [0; 16];
    bytes[..8].copy_from_slice(&random_u64().to_be_bytes());
    bytes[8..].copy_from_slice(&random_u64().to_be_bytes());
    bytes
}

pub fn secret_bytes() -> [u8; 32] {
    let bytes = ring::rand::generate(&ring::rand::SystemRandom::new());
    bytes.expect("the system has a random source").expose()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_draws_differ() {
        assert_ne!(random_bytes(), random_bytes());
        assert_ne!(random_bytes()[..8], random_bytes()[8..]);
    }
}
