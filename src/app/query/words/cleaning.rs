//! Terms about compacted topics.

use klar_inspect::CleaningSnapshot;

use super::{Here, Word};
use crate::format;
use crate::query::cleaning::{dirty_share, is_compacted, least_dirty, percent};

pub const WORDS: &[Word] = &[
    Word {
        term: "compaction",
        names: &["cleanup.policy", "log compaction", "changelog"],
        labels: &["cleanup.policy"],
        says: [
            "Instead of deleting by age, a topic can keep the newest record of every key.",
            "Offsets never change, so a compacted log has gaps where older records of a key were.",
        ],
        example: |here| {
            let topic = here.topic()?;
            let policy = topic.config("cleanup.policy")?;
            Some(format!(
                "{} has cleanup.policy={}",
                topic.name, policy.value
            ))
        },
    },
    Word {
        term: "cleaner",
        names: &[
            "log cleaner",
            "log.cleaner.threads",
            "min.compaction.lag.ms",
        ],
        labels: &["Cleaner"],
        says: [
            "The broker's background thread that compacts topics.",
            "It rewrites the files that are no longer written to, so records in the newest file, \
             in open transactions or younger than min.compaction.lag.ms stay as they are.",
        ],
        example: |here| {
            let cleaned = |cleaning: &CleaningSnapshot| match cleaning.saved_bytes {
                0 => "nothing saved yet".to_owned(),
                bytes => format!("{} saved", format::bytes(bytes)),
            };
            compacted(here, cleaned)
        },
    },
    Word {
        term: "dirty ratio",
        names: &["min.cleanable.dirty.ratio", "dirty"],
        labels: &["Dirty", "dirty", "clean"],
        says: [
            "The share of a compacted log that the cleaner has not looked through yet.",
            "It begins once that exceeds min.cleanable.dirty.ratio: a lower ratio wastes less \
             disk space and makes it work more often.",
        ],
        example: |here| {
            let least = percent(least_dirty(here.topic()?));
            compacted(here, |cleaning| {
                let share = percent(dirty_share(cleaning));
                format!("{share} dirty, and the cleaner begins above {least}")
            })
        },
    },
];

/// `cars-1: 62 % dirty`.
fn compacted(here: &Here<'_>, say: impl Fn(&CleaningSnapshot) -> String) -> Option<String> {
    let (topic, (name, partition)) = (here.topic()?, here.place()?);
    if !is_compacted(topic) {
        return Some(format!("{} is not compacted", topic.name));
    }
    let cleaning = partition.cleaning.as_ref()?;
    Some(format!("{name}: {}", say(cleaning)))
}
