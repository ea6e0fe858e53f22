//! Whether one topic name is probably a misspelling of another.

use std::cell::{Cell, OnceCell};
use std::collections::BTreeSet;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};

/// A suggestion may differ by one edit for this many characters, and by [`MAX_EDITS`] in all.
const CHARS_PER_EDIT: usize = 6;
const MAX_EDITS: usize = 3;
/// Shorter words that differ by one letter are often both meant, such as `ping` and `pong`.
const MIN_MISSPELT_WORD_CHARS: usize = 5;
/// An index costs as much as many scans, and most diagnoses look up only a few names.
const SCANS_BEFORE_INDEX: usize = 128;

/// Case and the kind of separator make no difference.
fn folded(byte: u8) -> u8 {
    match byte {
        b'_' | b'-' => b'.',
        _ => byte.to_ascii_lowercase(),
    }
}

fn normalized(name: &str) -> String {
    String::from_utf8_lossy(&Vec::from_iter(name.bytes().map(folded))).into_owned()
}

/// The two names without their common beginning and end, and the length of that beginning.
fn differing_parts<'a>(a: &'a [u8], b: &'a [u8]) -> (&'a [u8], &'a [u8], usize) {
    let is_same = |&(a, b): &(&u8, &u8)| a == b || folded(*a) == folded(*b);
    let start = a.iter().zip(b).take_while(is_same).count();
    let (a, b) = (&a[start..], &b[start..]);
    let ends = a.iter().rev().zip(b.iter().rev());
    let end = ends.take_while(is_same).count();
    (&a[..a.len() - end], &b[..b.len() - end], start)
}

/// The existing name that was most probably meant by one that does not exist.
pub(crate) fn suggestion<'a>(
    missing: &str,
    existing: impl Iterator<Item = &'a str>,
) -> Option<&'a str> {
    let missing = normalized(missing);
    let allowed = (missing.len() / CHARS_PER_EDIT).clamp(1, MAX_EDITS);
    let lacks_prefix = |short: &str, long: &str| {
        long.strip_suffix(short)
            .is_some_and(|rest| rest.ends_with('.'))
    };
    let distance = |name: &str| {
        let name = normalized(name);
        if lacks_prefix(&missing, &name) || lacks_prefix(&name, &missing) {
            return Some(MAX_EDITS + 1);
        }
        if name.len().abs_diff(missing.len()) > allowed {
            return None;
        }
        let (a, b, _) = differing_parts(missing.as_bytes(), name.as_bytes());
        let edits = strsim::osa_distance(&String::from_utf8_lossy(a), &String::from_utf8_lossy(b));
        (edits <= allowed).then_some(edits)
    };
    let near = existing.filter_map(|name| Some((distance(name)?, name)));
    near.min().map(|(_, name)| name)
}

/// Finds the misspellings of a name among many names. The first lookups scan them all, and later ones use an index.
pub(crate) struct MisspellingIndex<'a> {
    names: Vec<&'a str>,
    scans: Cell<usize>,
    /// The [`index_keys`] of each name with its position, sorted.
    index: OnceCell<Vec<(u64, usize)>>,
}

impl<'a> MisspellingIndex<'a> {
    pub fn new(names: impl Iterator<Item = &'a str>) -> MisspellingIndex<'a> {
        MisspellingIndex {
            names: names.collect(),
            scans: Cell::new(0),
            index: OnceCell::new(),
        }
    }

    /// The names for which [`is_misspelling`] holds, in the order in which they were given.
    pub fn similar_to(&self, name: &str) -> Vec<&'a str> {
        let is_alike = |other: &&str| is_misspelling(name, other);
        if self.scans.get() < SCANS_BEFORE_INDEX {
            self.scans.set(self.scans.get() + 1);
            return self.names.iter().copied().filter(is_alike).collect();
        }

        let index = self.index.get_or_init(|| self.build_index());
        let mut positions = BTreeSet::new();
        for key in index_keys(name) {
            let first = index.partition_point(|entry| entry.0 < key);
            let entries = index[first..].iter().take_while(|entry| entry.0 == key);
            positions.extend(entries.map(|entry| entry.1));
        }
        let candidates = positions.into_iter().map(|position| self.names[position]);
        candidates.filter(is_alike).collect()
    }

    fn build_index(&self) -> Vec<(u64, usize)> {
        let mut index = Vec::new();
        for (position, name) in self.names.iter().enumerate() {
            index.extend(index_keys(name).into_iter().map(|key| (key, position)));
        }
        index.sort_unstable();
        index
    }
}

/// Hashes of a name, and of the name without each of its letters and separators. Two names that differ by one added,
/// replaced or swapped letter have one of them in common.
fn index_keys(name: &str) -> Vec<u64> {
    let hash = |bytes: &[u8]| BuildHasherDefault::<DefaultHasher>::new().hash_one(bytes);
    let whole = Vec::from_iter(name.bytes().map(folded));

    let mut keys = vec![hash(&whole)];
    for (at, byte) in whole.iter().enumerate() {
        // A differing digit is no misspelling, and numbered topics would all share a key.
        if !byte.is_ascii_digit() {
            keys.push(hash(&[&whole[..at], &whole[at + 1..]].concat()));
        }
    }
    keys
}

/// Whether two names that both exist are too alike to be both meant: they differ only in case and separators, or by one
/// letter of a long word. Names such as `orders.v1` and `orders.v2`, or `topic-a` and `topic-b`, are not.
fn is_misspelling(one: &str, other: &str) -> bool {
    if one == other || one.len().abs_diff(other.len()) > 1 {
        return false;
    }

    // A scan runs this for every topic, so it allocates nothing.
    let (a, b, start) = differing_parts(one.as_bytes(), other.as_bytes());
    let is_one_edit = match (a, b) {
        ([], []) => return true,
        ([extra], []) | ([], [extra]) if folded(*extra) == b'.' => return true,
        ([_], []) | ([], [_]) => true,
        // In `topicA` and `topicB`, the last letter numbers the topics.
        ([_], [_]) => one
            .as_bytes()
            .get(start + 1)
            .is_some_and(u8::is_ascii_alphabetic),
        ([a1, a2], [b1, b2]) => [*a1, *a2].map(folded) == [*b2, *b1].map(folded),
        _ => false,
    };
    if !is_one_edit || !a.iter().chain(b).all(u8::is_ascii_alphabetic) {
        return false;
    }

    let longer = if one.len() >= other.len() { one } else { other };
    let (before, after) = longer.as_bytes().split_at(start);
    let is_letter = |byte: &&u8| byte.is_ascii_alphabetic();
    let word_chars = before.iter().rev().take_while(is_letter).count()
        + after.iter().take_while(is_letter).count();
    word_chars >= MIN_MISSPELT_WORD_CHARS
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_nearest_name_is_suggested() {
        let topics = [
            "shop.orders.v1",
            "shop.payments.completed.v1",
            "shop.payments.requested.v1",
            "logs",
        ];
        for (missing, expected) in [
            (
                "shop.payment.completed.v1",
                Some("shop.payments.completed.v1"),
            ),
            ("Shop_Orders_V1", Some("shop.orders.v1")),
            ("shop.orders.v2", Some("shop.orders.v1")),
            ("orders.v1", Some("shop.orders.v1")),
            ("lgos", Some("logs")),
            ("shop.refunds.v1", None),
            ("jobs", None),
            ("größe", None),
        ] {
            assert_eq!(
                suggestion(missing, topics.into_iter()),
                expected,
                "{missing}"
            );
        }
    }

    #[test]
    fn the_index_finds_what_a_scan_finds() {
        let mut names = Vec::new();
        let mut middles = vec![String::new()];
        for _ in 0..=3 {
            for middle in &middles {
                names.extend([format!("ord{middle}rs"), format!("{middle}orders")]);
                names.push(format!("orders{middle}"));
            }
            let longer =
                |middle: &String| ['e', 'E', 'r', '-', '1'].map(|c| format!("{middle}{c}"));
            middles = middles.iter().flat_map(longer).collect();
        }
        let names = Vec::from_iter(names.iter().map(String::as_str));
        let near = MisspellingIndex::new(names.iter().copied());
        near.scans.set(SCANS_BEFORE_INDEX);

        for name in &names {
            let mut scanned = names.clone();
            scanned.retain(|other| is_misspelling(name, other));
            assert_eq!(near.similar_to(name), scanned, "{name}");
        }
        assert!(near.similar_to("odrers").contains(&"orders"));
    }

    #[test]
    fn deliberate_siblings_are_no_misspellings() {
        for (one, other, expected) in [
            ("payment.completed", "payments.completed", true),
            ("order-events", "order_events", true),
            ("order-events", "OrderEvents", true),
            ("odrers", "orders", true),
            ("recieved", "received", true),
            ("calender", "calendar", true),
            ("orders", "orders", false),
            ("orders.v1", "orders.v2", false),
            ("orders", "orders2", false),
            ("topic-a", "topic-b", false),
            ("topicA", "topicB", false),
            ("ping", "pong", false),
            ("order.paid", "order.unpaid", false),
            ("orders", "orders.DLT", false),
        ] {
            assert_eq!(is_misspelling(one, other), expected, "{one} {other}");
            assert_eq!(is_misspelling(other, one), expected, "{other} {one}");
        }
    }
}
