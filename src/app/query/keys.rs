//! Decides which records get a distinct colour: those of the most frequent keys, and of the followed key.
//!
//! Guarantees: two keys never share a hue. A key keeps its hue while it is in view, even when others become more frequent.
//! A key that is out of view loses its hue only when another key needs it. Records are counted once, however many frames
//! show them. The colours themselves are in the theme.

use std::cmp::Reverse;
use std::sync::Arc;

use klar_base::ids::murmur2;
use klar_inspect::{
    Browse, CellKind, ClusterSnapshot, ConsumedRecord, KEY_BYTES, KeyStart, Lane, RecordDetail,
    count_keys,
};

use super::record_text::preview;

/// Keys that have hues of their own at a time.
pub const HUES: usize = 8;
/// Keys without a hue that are offered by name.
const OTHERS: usize = 32;
/// Characters of a key's name.
const NAME_CHARS: usize = 32;

/// A key as the window names it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecordKey {
    /// murmur2 of its bytes: what cells know of it.
    pub hash: u32,
    /// On one line, escaped and cut.
    pub name: String,
}

impl RecordKey {
    /// A key that is at hand whole.
    pub fn of(key: &[u8]) -> RecordKey {
        RecordKey::beginning(murmur2(key), key, key.len() as u64)
    }

    /// A key of `len` bytes that begins so.
    fn beginning(hash: u32, start: &[u8], len: u64) -> RecordKey {
        let start = &start[..start.len().min(KEY_BYTES)];
        let name = preview(start, len, NAME_CHARS);
        // Nothing, or spaces alone, would be a name nobody sees.
        let name = if name.trim().is_empty() {
            format!("\"{name}\"")
        } else {
            name
        };
        RecordKey { hash, name }
    }
}

impl From<&KeyStart> for RecordKey {
    fn from(key: &KeyStart) -> RecordKey {
        RecordKey::beginning(key.hash, &key.start, u64::from(key.len))
    }
}

/// The key of a record that is shown whole: without all of its bytes nobody knows which cells have it.
pub fn key_of(record: &RecordDetail) -> Option<RecordKey> {
    let ordinary = matches!(record.kind, CellKind::Record | CellKind::Tombstone);
    let key = record.key.as_deref().filter(|_| ordinary)?;
    (key.len() as u64 == record.key_len).then(|| RecordKey::of(key))
}

/// How a record is drawn because of its key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Shade {
    /// In the theme's hue with this number.
    Hue(usize),
    /// Like every other key that is not among those seen most.
    Other,
    /// It has no key.
    Null,
    /// Another key is followed.
    Back,
}

/// The keys in view.
#[derive(Debug, Clone, Default)]
pub struct RecordKeys {
    /// By hue.
    hued: [Option<Hued>; HUES],
    /// The most seen of the others, as far as they can be named.
    others: Vec<RecordKey>,
    /// How many there are in all.
    count: usize,
    followed: Option<RecordKey>,
    records: Records,
}

#[derive(Debug, Clone)]
struct Hued {
    key: RecordKey,
    /// How often it is in view.
    times: usize,
}

impl RecordKeys {
    /// Takes note of the records in view. Call once a frame, with the same picture as often as you like.
    pub fn see(&mut self, picture: &ClusterSnapshot) {
        let records = Records::in_view(picture);
        // A view without records has no use for hues, and the next one may show the same keys again.
        if matches!(records, Records::None) || records.are_those(&self.records) {
            return;
        }
        let counted = count_keys(records.hashes());
        let times = |hash: u32| {
            let place = counted.binary_search_by_key(&hash, |(hash, _)| *hash);
            place.map_or(0, |place| counted[place].1)
        };
        for hued in self.hued.iter_mut().flatten() {
            hued.times = times(hued.key.hash);
        }
        let mut named = records.named();
        named.sort_by_key(|named| (Reverse(times(named.hash)), named.hash));
        self.others.clear();
        for Named { hash, start, len } in named {
            if self.hue(hash).is_some() {
                continue;
            }
            let key = RecordKey::beginning(hash, start, len);
            match self.free() {
                Some(hue) => {
                    let times = times(hash);
                    self.hued[hue] = Some(Hued { key, times });
                }
                None if self.others.len() < OTHERS => self.others.push(key),
                None => break,
            }
        }
        self.count = counted.len();
        self.records = records;
    }

    /// The hue of the key with this hash.
    fn hue(&self, hash: u32) -> Option<usize> {
        let is_it = |hued: &Option<Hued>| hued.as_ref().is_some_and(|hued| hued.key.hash == hash);
        self.hued.iter().position(is_it)
    }

    /// A hue nobody has, or whose key is out of view.
    fn free(&self) -> Option<usize> {
        let unused = self.hued.iter().position(Option::is_none);
        let is_away = |hued: &Hued| hued.times == 0 && !self.follows(&hued.key);
        unused.or_else(|| {
            let mut hued = self.hued.iter();
            hued.position(|hued| hued.as_ref().is_some_and(is_away))
        })
    }

    /// How a record with this hash of its key is drawn.
    pub fn shade(&self, hash: Option<u32>) -> Shade {
        let followed = self.followed.as_ref().map(|key| key.hash);
        match hash {
            _ if followed.is_some() && followed != hash => Shade::Back,
            None => Shade::Null,
            Some(hash) => self.hue(hash).map_or(Shade::Other, Shade::Hue),
        }
    }

    /// The keys that have a hue and are in view or followed, with their hues.
    pub fn named(&self) -> impl Iterator<Item = (usize, &RecordKey)> {
        let hued = self.hued.iter().enumerate();
        let hued = hued.filter_map(|(hue, hued)| Some((hue, hued.as_ref()?)));
        let shown = hued.filter(|(_, hued)| hued.times > 0 || self.follows(&hued.key));
        shown.map(|(hue, hued)| (hue, &hued.key))
    }

    /// All keys that can be named, those with a hue first.
    pub fn in_view(&self) -> impl Iterator<Item = &RecordKey> {
        self.named().map(|(_, key)| key).chain(&self.others)
    }

    /// The most seen of the keys without a hue.
    pub fn others(&self) -> &[RecordKey] {
        &self.others
    }

    /// Different keys in view, with the followed one wherever it is.
    pub fn count(&self) -> usize {
        let mut hued = self.hued.iter().flatten();
        let is_away = hued.any(|hued| hued.times == 0 && self.follows(&hued.key));
        self.count + usize::from(is_away)
    }

    /// The key whose records stand out.
    pub fn followed(&self) -> Option<&RecordKey> {
        self.followed.as_ref()
    }

    pub fn follows(&self, key: &RecordKey) -> bool {
        let followed = self.followed.as_ref();
        followed.is_some_and(|followed| followed.hash == key.hash)
    }

    /// Follows a key, or does not any more if it is the followed one.
    pub fn toggle(&mut self, key: RecordKey) {
        if self.follows(&key) {
            self.unfollow();
        } else {
            self.follow(key);
        }
    }

    /// Has a key's records stand out everywhere. It gets a hue if it has none, from the key seen least if need be.
    pub fn follow(&mut self, key: RecordKey) {
        if self.hue(key.hash).is_none() {
            let times = |hue: &usize| self.hued[*hue].as_ref().map_or(0, |hued| hued.times);
            let least = (0..HUES).min_by_key(times).unwrap_or(0);
            let hue = self.free().unwrap_or(least);
            self.others.retain(|other| other.hash != key.hash);
            let (key, times) = (key.clone(), 0);
            self.hued[hue] = Some(Hued { key, times });
            // Its records in view are counted with the next frame.
            self.records = Records::None;
        }
        self.followed = Some(key);
    }

    /// The key that comes after the followed one in the legend; `None` behind the last.
    pub fn next_key(&self) -> Option<RecordKey> {
        if self.followed.is_none() {
            return self.named().next().map(|(_, key)| key.clone());
        }
        let mut after = self.named().skip_while(|(_, key)| !self.follows(key));
        after.nth(1).map(|(_, key)| key.clone())
    }

    /// Lets all records be seen alike again; false when no key was followed.
    pub fn unfollow(&mut self) -> bool {
        self.followed.take().is_some()
    }
}

/// The records of a picture whose keys are in view.
#[derive(Debug, Clone, Default)]
enum Records {
    #[default]
    None,
    Lanes(Vec<Arc<Lane>>),
    /// What a search found, where no lanes are shown.
    Found(Arc<Browse>),
    /// What klar's consumers read last, where nothing else is.
    Read(Vec<Arc<Vec<ConsumedRecord>>>),
}

/// A key that can be named.
struct Named<'a> {
    hash: u32,
    start: &'a [u8],
    len: u64,
}

impl Records {
    fn in_view(picture: &ClusterSnapshot) -> Records {
        if picture.lanes.iter().any(|lane| !lane.cells.is_empty()) {
            return Records::Lanes(picture.lanes.clone());
        }
        let found = picture.browse.as_ref();
        if let Some(found) = found.filter(|found| !found.rows.is_empty()) {
            return Records::Found(Arc::clone(found));
        }
        let read = picture.consumers.iter().map(|consumer| &consumer.newest);
        let read: Vec<_> = read.filter(|newest| !newest.is_empty()).cloned().collect();
        if read.is_empty() {
            Records::None
        } else {
            Records::Read(read)
        }
    }

    /// Whether these are the very records of an earlier picture.
    fn are_those(&self, before: &Records) -> bool {
        fn same<T>(a: &[Arc<T>], b: &[Arc<T>]) -> bool {
            a.len() == b.len() && a.iter().zip(b).all(|(a, b)| Arc::ptr_eq(a, b))
        }
        match (self, before) {
            (Records::Lanes(a), Records::Lanes(b)) => same(a, b),
            (Records::Found(a), Records::Found(b)) => Arc::ptr_eq(a, b),
            (Records::Read(a), Records::Read(b)) => same(a, b),
            _ => false,
        }
    }

    /// The hash of each record's key, if it has one.
    fn hashes(&self) -> Vec<u32> {
        match self {
            Records::None => Vec::new(),
            Records::Lanes(lanes) => {
                let cells = lanes.iter().flat_map(|lane| &lane.cells);
                cells.filter_map(|cell| cell.key_hash).collect()
            }
            Records::Found(found) => found.rows.iter().filter_map(|row| row.key_hash).collect(),
            Records::Read(read) => {
                let records = read.iter().flat_map(|newest| newest.iter());
                records.filter_map(|record| record.key_hash).collect()
            }
        }
    }

    /// The keys whose bytes are at hand, each once.
    fn named(&self) -> Vec<Named<'_>> {
        let mut named: Vec<Named<'_>> = match self {
            Records::None => Vec::new(),
            Records::Lanes(lanes) => {
                let keys = lanes.iter().flat_map(|lane| &lane.keys);
                let named = keys.map(|key| Named {
                    hash: key.hash,
                    start: &key.start,
                    len: u64::from(key.len),
                });
                named.collect()
            }
            Records::Found(found) => {
                let rows = found.rows.iter();
                let named = rows.filter_map(|row| {
                    Some(Named {
                        hash: row.key_hash?,
                        start: row.key.as_deref()?,
                        len: row.key_len,
                    })
                });
                named.collect()
            }
            Records::Read(read) => {
                let records = read.iter().flat_map(|newest| newest.iter());
                let named = records.filter_map(|record| {
                    let start = record.key.as_deref()?;
                    Some(Named {
                        hash: record.key_hash?,
                        start,
                        len: start.len() as u64,
                    })
                });
                named.collect()
            }
        };
        named.sort_by_key(|named| named.hash);
        named.dedup_by_key(|named| named.hash);
        named
    }
}

#[cfg(test)]
mod tests;
