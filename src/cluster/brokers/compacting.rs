//! Starts compaction at once on every running broker, and ends when all are done.
//!
//! Kafka has no request for it. A broker only does earlier what it would have done once enough of a log was dirty.

use klar_inspect::amounts::count;
use klar_inspect::{CommandId, Failure};
use klar_runtime::Order;

use super::everywhere::Answers;
use super::{Brokers, Found};
use crate::concluded::Concluded;

/// Why a superseded record may still be there.
const LIMIT: &str = "It stops at the first record that is in an open transaction, younger than \
                     min.compaction.lag.ms, or not yet replicated and synced. \
                     The last record of a partition always stays.";

/// What brokers made of it.
#[derive(Debug)]
pub struct Compacted {
    id: CommandId,
    topic: Option<String>,
    /// Bytes each broker saved, or why it compacts nothing.
    saved: Answers<Result<u64, String>>,
}

impl Brokers {
    /// Has every broker compact one topic or all compacted ones, however little of them is dirty.
    pub fn compact_now(&mut self, id: CommandId, topic: Option<String>) {
        let wanted = topic.clone();
        let order = |saved| Order::Compact {
            topic: wanted.clone(),
            saved,
        };
        self.order_everywhere(order, move |saved| {
            Found::Compacted(Compacted { id, topic, saved })
        });
    }
}

impl Compacted {
    pub(super) fn concluded(self) -> Concluded {
        let (id, saved) = (self.id, &self.saved);
        let bytes: u64 = saved.given.iter().flatten().sum();
        if saved.given.iter().any(Result::is_ok) {
            let topic = self.topic.map(|topic| format!("topic {topic}"));
            let sentence = if bytes == 0 {
                let place = topic.as_deref().unwrap_or("any compacted topic");
                format!("Compaction found nothing to remove in {place}. {LIMIT}")
            } else {
                let place = topic.as_deref().unwrap_or("all compacted topics");
                let bytes = count(bytes);
                format!("Compaction saved {bytes} bytes of {place}, all replicas together.")
            };
            return Concluded::done(id, saved.with_left_out(&sentence));
        }
        let why = saved.given.iter().find_map(|saved| saved.clone().err());
        let failure = Failure {
            name: "NOT_COMPACTED".into(),
            what: why.unwrap_or_else(|| "no broker runs".to_owned()),
            what_to_do: saved.advice(
                "See `klar ctl topics list`; `klar ctl topics alter TOPIC --config cleanup.policy=compact` has a \
                 topic compacted.",
            ),
        };
        Concluded::failed(id, failure)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_all_brokers_saved_is_reported_in_one_sentence() {
        let refused = || Err("there is no topic t".to_owned());
        for (saved, expected) in [
            (
                vec![Ok(7), refused(), Ok(5)],
                "Compaction saved 12 bytes of topic t, all replicas together.",
            ),
            (
                vec![Ok(0), refused()],
                "Compaction found nothing to remove in topic t. \
                 It stops at the first record that is in an open transaction, younger than \
                 min.compaction.lag.ms, or not yet replicated and synced. \
                 The last record of a partition always stays.",
            ),
            (vec![refused()], "there is no topic t"),
            (vec![], "no broker runs"),
        ] {
            let compacted = Compacted {
                id: CommandId(1),
                topic: Some("t".to_owned()),
                saved: Answers {
                    given: saved,
                    left_out: Vec::new(),
                },
            };
            let said = match compacted.concluded().result {
                Ok(done) => done.sentence,
                Err(failure) => failure.what,
            };
            assert_eq!(said, expected);
        }
    }
}
