//! Texts that are part of klar, such as the names of configurations, restored when a picture is read from a file.

use std::cell::RefCell;
use std::collections::BTreeSet;

use serde::de::{Deserialize as _, Deserializer, Error as _};

/// A text that is part of klar. An alias, because serde wants to borrow a plain `&'static str` from what it reads.
pub type Known = &'static str;

/// Different texts that a thread reads back at most.
const TEXTS_MOST: usize = 2_000;
/// Bytes of one.
const TEXT_BYTES: usize = 2 * 1024;

thread_local! {
    static READ: RefCell<BTreeSet<Known>> = const { RefCell::new(BTreeSet::new()) };
}

/// Reads such a text.
pub fn read<'de, D: Deserializer<'de>>(from: D) -> Result<Known, D::Error> {
    intern(&String::deserialize(from)?).ok_or_else(|| {
        D::Error::custom(format!(
            "more than {TEXTS_MOST} names and descriptions, or one of more than {TEXT_BYTES} bytes"
        ))
    })
}

/// Makes such a text. It is never freed, so each is kept once; `None` beyond the limits.
pub fn intern(text: &str) -> Option<Known> {
    READ.with_borrow_mut(|texts| {
        if !texts.contains(text) && texts.len() < TEXTS_MOST && text.len() <= TEXT_BYTES {
            texts.insert(text.to_owned().leak());
        }
        texts.get(text).copied()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, serde::Deserialize)]
    struct One(#[serde(deserialize_with = "read")] Known);

    #[test]
    fn a_text_is_kept_once_and_not_without_end() {
        let one = |text: String| {
            let json = serde_json::to_string(&text).unwrap();
            serde_json::from_str::<One>(&json).map(|one| one.0)
        };
        let first = one("retention.ms".into()).unwrap();
        let again = one("retention.ms".into()).unwrap();
        assert!(std::ptr::eq(first, again));
        assert!(one("x".repeat(TEXT_BYTES + 1)).is_err());
        let taken = (0..TEXTS_MOST + 5).filter(|n| one(n.to_string()).is_ok());
        assert_eq!(taken.count(), TEXTS_MOST - 1);
        assert!(one("retention.ms".into()).is_ok(), "known ones still work");
    }
}
