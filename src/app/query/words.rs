//! Kafka's terms as the window explains them: two sentences each, and an example from the cluster in view.
//!
//! A label that means a term says so in [`Word::labels`], letter for letter; `tests/window/words.rs` walks all labels of
//! the window. The palette finds a term by each of its names.

mod cleaning;
mod clients;
mod cluster;
mod groups;
mod here;
mod partitions;
mod records;
mod remote;
mod transactions;

pub use self::here::Here;

/// One term.
#[derive(Debug)]
pub struct Word {
    /// As Kafka's documentation has it.
    pub term: &'static str,
    /// What else it is called: `HW`, `LEO`.
    pub names: &'static [&'static str],
    /// The labels and column names of the window that mean it.
    pub labels: &'static [&'static str],
    /// What it is, and why one would want to know.
    pub says: [&'static str; 2],
    /// The same in this cluster; `None` while it has nothing of the kind.
    pub example: fn(&Here<'_>) -> Option<String>,
}

impl Word {
    /// The live example as a sentence: `Here: cars-1 has 2 of 3 replicas in sync, broker 2 is missing.`
    pub fn here(&self, here: &Here<'_>) -> Option<String> {
        let example = match here.picture.remote {
            Some(_) => remote::example(self, here),
            None => (self.example)(here),
        };
        example.map(|example| format!("Here: {example}."))
    }
}

/// The words that somebody who knows nothing yet reads first.
const FIRST: [&str; 5] = ["broker", "controller", "topic", "partition", "replica"];

/// Every term.
pub fn all() -> impl Iterator<Item = &'static Word> {
    let rooms = [
        cluster::WORDS,
        partitions::WORDS,
        records::WORDS,
        cleaning::WORDS,
        clients::WORDS,
        transactions::WORDS,
        groups::WORDS,
    ];
    rooms.into_iter().flatten()
}

/// The term with this name.
pub fn named(term: &str) -> Option<&'static Word> {
    all().find(|word| word.term == term)
}

/// The term that a label of the window means.
pub fn of_label(label: &str) -> Option<&'static Word> {
    all().find(|word| word.labels.contains(&label))
}

/// The words to begin with, in the order to read them in.
pub fn first() -> impl Iterator<Item = &'static Word> {
    FIRST.into_iter().filter_map(named)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use klar_base::ids::Time;
    use klar_inspect::ClusterSnapshot;

    use super::*;

    /// PRODUCT.md's list.
    const PROMISED: &[&str] = &[
        "broker",
        "controller",
        "topic",
        "partition",
        "replica",
        "leader",
        "follower",
        "ISR",
        "leader epoch",
        "log start offset",
        "high watermark",
        "log end offset",
        "last stable offset",
        "segment",
        "offset index",
        "time index",
        "record",
        "record batch",
        "tombstone",
        "control record",
        "consumer group",
        "member",
        "generation",
        "assignment",
        "coordinator",
        "committed offset",
        "position",
        "lag",
        "producer id",
        "producer epoch",
        "sequence",
    ];

    #[test]
    fn every_promised_word_is_there() {
        let missing = PROMISED.iter().filter(|term| named(term).is_none());
        assert_eq!(missing.collect::<Vec<_>>(), Vec::<&&str>::new());
        assert_eq!(first().count(), FIRST.len());
    }

    #[test]
    fn a_name_and_a_label_mean_one_thing() {
        let (mut names, mut labels) = (BTreeSet::new(), BTreeSet::new());
        for word in all() {
            for name in word.names.iter().chain([&word.term]) {
                assert!(names.insert(name.to_lowercase()), "two words: {name}");
            }
            for label in word.labels {
                assert!(labels.insert(*label), "two words for the label {label}");
            }
        }
    }

    #[test]
    fn each_says_two_whole_sentences() {
        for word in all() {
            for said in word.says {
                let begins = said.starts_with(|c: char| !c.is_lowercase());
                assert!(
                    begins && said.ends_with('.') && !said.contains("  "),
                    "{said}"
                );
                assert!(
                    !said.trim_end_matches('.').contains(". "),
                    "one sentence: {said}"
                );
            }
        }
    }

    #[test]
    fn a_cluster_without_anything_has_no_example_that_is_made_up() {
        let picture = ClusterSnapshot::default();
        let here = Here::new(&picture, Time(0));
        for term in [
            "topic",
            "partition",
            "ISR",
            "consumer group",
            "lag",
            "record",
        ] {
            let word = named(term).unwrap();
            assert_eq!(word.here(&here), None, "{term}");
        }
    }
}
