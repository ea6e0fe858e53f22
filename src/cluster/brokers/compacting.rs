//! Starts compaction at once on every running broker, and ends when all are done.
//!
//! Kafka has no request for it. A broker only does earlier what it would have done once enough of a log was dirty.

use tokio::sync::oneshot;
use tokio::task::spawn_local;

use super::{Brokers, Found};
use crate::cluster::concluded::Concluded;
use crate::inspect::{CommandId, Failure};
use crate::runtime::Order;

/// Why a superseded record may still be there.
const LIMIT: &str = "It stops at the first record that is in an open transaction, younger than \
                     min.compaction.lag.ms, or not yet replicated and synced.";

/// What brokers made of it.
#[derive(Debug)]
pub struct Compacted {
    id: CommandId,
    topic: Option<String>,
    /// Bytes each broker saved, or why it compacts nothing.
    saved: Vec<Result<u64, String>>,
}

impl Brokers {
    /// Has every broker compact one topic or all compacted ones, however little of them is dirty.
    pub fn compact_now(&mut self, id: CommandId, topic: Option<String>) {
        let mut answers = Vec::new();
        for broker in self.running() {
            let (saved, answer) = oneshot::channel();
            let topic = topic.clone();
            let thread = self.members.get(&broker).and_then(|m| m.thread.as_ref());
            // A broker that takes no orders, or ends before it answers, compacts nothing now.
            let order = Order::Compact { topic, saved };
            if thread.is_some_and(|thread| thread.orders.try_send(order).is_ok()) {
                answers.push(answer);
            }
        }
        let found = self.found.clone();
        spawn_local(async move {
            let mut saved = Vec::new();
            for answer in answers {
                saved.extend(answer.await);
            }
            let compacted = Compacted { id, topic, saved };
            // Nobody listens when the whole program ends.
            let _ = found.send(Found::Compacted(compacted)).await;
        });
    }
}

impl Compacted {
    pub(super) fn concluded(self) -> Concluded {
        let id = self.id;
        let bytes: u64 = self.saved.iter().flatten().sum();
        if self.saved.iter().any(Result::is_ok) {
            let topic = self.topic.map(|topic| format!("topic {topic}"));
            let sentence = if bytes == 0 {
                let place = topic.as_deref().unwrap_or("any compacted topic");
                format!("Compaction found nothing to remove in {place}. {LIMIT}")
            } else {
                let place = topic.as_deref().unwrap_or("all compacted topics");
                format!("Compaction saved {bytes} bytes of {place}, all replicas together.")
            };
            return Concluded::done(id, sentence);
        }
        let why = self.saved.into_iter().find_map(Result::err);
        let failure = Failure {
            name: "NOT_COMPACTED".into(),
            what: why.unwrap_or_else(|| "no broker runs".to_owned()),
            what_to_do: "See `klar ctl topics list`; `klar ctl topics alter TOPIC --config cleanup.policy=compact` has a \
                         topic compacted."
                .into(),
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
                 min.compaction.lag.ms, or not yet replicated and synced.",
            ),
            (vec![refused()], "there is no topic t"),
            (vec![], "no broker runs"),
        ] {
            let compacted = Compacted {
                id: CommandId(1),
                topic: Some("t".to_owned()),
                saved,
            };
            let said = match compacted.concluded().result {
                Ok(done) => done.sentence,
                Err(failure) => failure.what,
            };
            assert_eq!(said, expected);
        }
    }
}
