//! Applies retention at once on every running broker, and ends when all have answered.
//!
//! Kafka has no request for it. A broker only does earlier what it would have done at its next check.

use klar_inspect::amounts::count;
use klar_inspect::{CommandId, Failure};
use klar_runtime::Order;

use super::everywhere::Answers;
use super::{Brokers, Found};
use crate::concluded::Concluded;

/// What brokers made of it.
#[derive(Debug)]
pub struct Retained {
    id: CommandId,
    topic: Option<String>,
    /// Bytes each broker deleted; `None` if it knows no such topic.
    deleted: Answers<Option<u64>>,
}

impl Brokers {
    /// Has every broker look at once for what retention deletes, of one topic or of all.
    pub fn apply_retention(&mut self, id: CommandId, topic: Option<String>) {
        let wanted = topic.clone();
        let order = |deleted| Order::Retain {
            topic: wanted.clone(),
            deleted,
        };
        self.order_everywhere(order, move |deleted| {
            Found::Retained(Retained { id, topic, deleted })
        });
    }

    /// Every broker has answered.
    pub(super) fn on_retained(&mut self, retained: Retained) {
        self.concluded.push(retained.concluded());
    }
}

impl Retained {
    fn concluded(self) -> Concluded {
        let id = self.id;
        let bytes: u64 = self.deleted.given.iter().flatten().sum();
        let of = match &self.topic {
            Some(topic) => format!("topic {topic}"),
            None => "all topics".to_owned(),
        };
        if self.deleted.given.iter().flatten().next().is_none() {
            let failure = Failure {
                name: "RETENTION_NOT_APPLIED".into(),
                what: format!("no running broker has anything of {of}"),
                what_to_do: self
                    .deleted
                    .advice("Look at the topics: `klar ctl topics list`."),
            };
            return Concluded::failed(id, failure);
        }
        let sentence = match bytes {
            0 => format!("Retention had nothing to delete of {of}."),
            _ => format!(
                "Retention deleted {} bytes of {of}, all replicas together.",
                count(bytes)
            ),
        };
        Concluded::done(id, self.deleted.with_left_out(&sentence))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_all_brokers_deleted_is_told_in_one_sentence() {
        for (deleted, expected) in [
            (
                vec![Some(7), None, Some(5)],
                "Retention deleted 12 bytes of topic t, all replicas together.",
            ),
            (vec![Some(0)], "Retention had nothing to delete of topic t."),
            (vec![None], "no running broker has anything of topic t"),
            (vec![], "no running broker has anything of topic t"),
        ] {
            let retained = Retained {
                id: CommandId(1),
                topic: Some("t".to_owned()),
                deleted: Answers {
                    given: deleted,
                    left_out: Vec::new(),
                },
            };
            let said = match retained.concluded().result {
                Ok(done) => done.sentence,
                Err(failure) => failure.what,
            };
            assert_eq!(said, expected);
        }
    }
}
