//! Explains why a broker was fenced while its link to the controller was slow, and whether Apache Kafka would keep it.

use klar_model::{ClusterEvent, ClusterSnapshot, EventKind};

use super::phrases::{KAFKA_DEFAULT_SESSION_MS, SESSION_TIMEOUT_KEY};

/// Apache Kafka 4.4 keeps a broker with this delay each way. With 1000 ms, its metadata fetches time out, and it is fenced too.
const MAX_DELAY_KAFKA_TOLERATES_MS: u64 = 500;
/// Kafka's default for `controller.quorum.fetch.timeout.ms`.
const KAFKA_FETCH_TIMEOUT_MS: u64 = 2_000;

/// The slow link between a broker and the controller that declared it dead.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct SlowControllerLink {
    /// The delay in each direction.
    delay_ms: u64,
    session_timeout_ms: i64,
}

impl SlowControllerLink {
    /// Returns `None` unless the event declares a broker dead whose link to that controller is slow.
    pub fn from_event(
        event: &ClusterEvent,
        snapshot: &ClusterSnapshot,
    ) -> Option<SlowControllerLink> {
        let EventKind::BrokerUnheard {
            subject,
            timeout_ms,
            ..
        } = event.kind
        else {
            return None;
        };

        let link = snapshot.link(subject, event.broker?)?;
        let is_only_slow = link.delay_ms > 0 && !link.cut;
        is_only_slow.then_some(SlowControllerLink {
            delay_ms: link.delay_ms,
            session_timeout_ms: timeout_ms,
        })
    }

    /// What happened to the broker, as the predicate of a sentence.
    pub fn describe_fencing(self) -> &'static str {
        if self.would_kafka_keep_broker() {
            "was fenced over a slow link (Kafka would keep it)"
        } else {
            "was fenced over a slow link to the controller"
        }
    }

    pub fn explain(self) -> String {
        let round_trip_ms = 2 * self.delay_ms;
        let session_ms = self.session_timeout_ms;
        let comparison = if round_trip_ms < KAFKA_FETCH_TIMEOUT_MS {
            format!("With --strict, klar has Kafka\u{2019}s default of {KAFKA_DEFAULT_SESSION_MS}.")
        } else {
            "In Kafka too, a broker loses the controller when a metadata fetch takes over 2 s."
                .to_owned()
        };

        format!(
            "A round trip to the controller took {round_trip_ms} ms, and {SESSION_TIMEOUT_KEY} is {session_ms}. \
             The broker is unfenced whenever a heartbeat arrives. {comparison}"
        )
    }

    fn would_kafka_keep_broker(self) -> bool {
        self.session_timeout_ms < KAFKA_DEFAULT_SESSION_MS
            && self.delay_ms <= MAX_DELAY_KAFKA_TOLERATES_MS
    }
}
