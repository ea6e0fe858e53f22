//! Interns klar's built-in strings, such as configuration names, when a snapshot is read from a file.

use std::cell::RefCell;
use std::collections::BTreeSet;

use serde::de::{Deserialize as _, Deserializer, Error as _};

/// A string that is built into klar. It is an alias because serde would try to borrow a plain `&'static str` from its
/// input.
pub type StaticStr = &'static str;

/// The most distinct strings that one thread interns.
const MAX_TEXTS: usize = 2_000;
const MAX_TEXT_BYTES: usize = 2 * 1024;

thread_local! {
    static READ: RefCell<BTreeSet<StaticStr>> = const { RefCell::new(BTreeSet::new()) };
}

/// Deserializes and interns a string.
pub fn read<'de, D: Deserializer<'de>>(from: D) -> Result<StaticStr, D::Error> {
    intern(&String::deserialize(from)?).ok_or_else(|| {
        D::Error::custom(format!(
            "more than {MAX_TEXTS} names and descriptions, or one of more than {MAX_TEXT_BYTES} bytes"
        ))
    })
}

/// Interns a string. It is leaked, so each distinct one is stored only once. Returns `None` beyond the limits.
pub fn intern(text: &str) -> Option<StaticStr> {
    READ.with_borrow_mut(|texts| {
        if !texts.contains(text) && texts.len() < MAX_TEXTS && text.len() <= MAX_TEXT_BYTES {
            texts.insert(text.to_owned().leak());
        }
        texts.get(text).copied()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, serde::Deserialize)]
    struct One(#[serde(deserialize_with = "read")] StaticStr);

    #[test]
    fn interning_deduplicates_and_is_bounded() {
        let one = |text: String| {
            let json = serde_json::to_string(&text).unwrap();
            serde_json::from_str::<One>(&json).map(|one| one.0)
        };
        let first = one("retention.ms".into()).unwrap();
        let again = one("retention.ms".into()).unwrap();
        assert!(std::ptr::eq(first, again));
        assert!(one("x".repeat(MAX_TEXT_BYTES + 1)).is_err());
        let taken = (0..MAX_TEXTS + 5).filter(|n| one(n.to_string()).is_ok());
        assert_eq!(taken.count(), MAX_TEXTS - 1);
        assert!(one("retention.ms".into()).is_ok(), "known ones still work");
    }
}
