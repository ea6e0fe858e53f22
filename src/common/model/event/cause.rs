//! Converts the cause of an event into a type. No other code reads that text.
//!
//! [`EventKind`] is released with its causes as text, and recordings and an older klar send them in that form. When a
//! wording changes, this file must go on accepting the old one.

use klar_base::event_cause::{EventCause, MemberRemoval};

use super::EventKind;

impl EventKind {
    /// `None` for a cause that is only shown.
    pub fn typed_cause(&self) -> Option<EventCause> {
        use EventCause::*;
        let is = |text: &str, cause: EventCause| (text == cause.to_string()).then_some(cause);
        let begins = |text: &str, cause: EventCause| {
            let rest = text.strip_prefix(&cause.to_string())?;
            (rest.is_empty() || rest.starts_with([' ', ','])).then_some(cause)
        };

        match self {
            Self::BrokerKilled { cause } => is(cause, PowerLoss),
            Self::MorePartitionsChanged { cause, .. } => is(cause, UncleanElection),
            Self::SegmentsDeleted { cause, .. } => match first_number(cause) {
                Some(limit) => is(cause, RetentionTime(limit)).or(is(cause, RetentionSize(limit))),
                None => is(cause, Emptying),
            },
            Self::TopicCreated { cause, .. } if is_request_of_broker(cause) => Some(AutoCreation),
            Self::TopicCreated { cause, .. } => begins(cause, AutoCreation),
            Self::TopicDeleted { cause, .. } => begins(cause, EarlyDeletion),
            Self::GroupReset { change, .. } => begins(change, OffsetReset),
            Self::ConnectionRefused { cause, .. } => begins(cause, OpenFileLimit),
            _ => None,
        }
    }

    /// Why a group has lost a member that did not mean to leave, if that caused this change of its state.
    pub fn member_removal(&self) -> Option<MemberRemoval> {
        let Self::GroupChanged { cause, .. } = self else {
            return None;
        };
        if let Some((_, rest)) = cause.rsplit_once(" sent no heartbeat ") {
            return first_number(rest).map(MemberRemoval::SessionTimeout);
        }

        // The cause quotes the reason that a Java client or klar's own gave for leaving.
        let (_, reason) = cause.split_once(" left (")?;
        let is_late = reason.contains("poll timeout") || reason.contains("max.poll.interval.ms");
        is_late.then_some(MemberRemoval::PollTimeout)
    }
}

fn first_number<T: std::str::FromStr>(text: &str) -> Option<T> {
    text.split(' ').find_map(|word| word.parse().ok())
}

/// In older recordings, a broker requests auto-creation in its own name.
fn is_request_of_broker(cause: &str) -> bool {
    let rest = cause.strip_prefix("requested by broker-");
    let id = rest.and_then(|rest| rest.split(' ').next());
    id.is_some_and(|id| id.parse::<i32>().is_ok())
}

#[cfg(test)]
mod tests {
    use super::EventCause::*;
    use super::*;

    #[test]
    fn the_released_texts_are_read_and_so_are_the_present_ones() {
        #[rustfmt::skip]
        let cases = [
            ("broker_killed", "the plug was pulled", Some(PowerLoss)),
            ("more_partitions_changed", "unclean election", Some(UncleanElection)),
            ("segments_deleted", "retention.ms = 1000 passed", Some(RetentionTime(1_000))),
            ("segments_deleted", "retention.bytes = 0 reached", Some(RetentionSize(0))),
            ("segments_deleted", "DeleteRecords requested in klar", Some(Emptying)),
            ("segments_deleted", "DeleteRecords requested by retention.job", None),
            ("topic_created", "auto.create.topics.enable, metadata requested in klar", Some(AutoCreation)),
            ("topic_created", "requested by broker-2 through another broker", Some(AutoCreation)),
            ("topic_created", "requested by broker-admin (127.0.0.1:5000)", None),
            ("topic_deleted", "requested in klar, completed early by a", Some(EarlyDeletion)),
            ("connection_refused", "the open file limit is reached (9 connections)", Some(OpenFileLimit)),
            ("group_reset", "Reset 1 offset of group billing.", Some(OffsetReset)),
            ("group_reset", "Reset group billing: orders-0 7 → 0.", Some(OffsetReset)),
        ];

        for (kind, text, expected) in cases {
            let present = expected.map(|cause| cause.to_string());
            for text in [text.to_owned()].into_iter().chain(present) {
                let event = serde_json::json!({
                    "kind": kind, "cause": text, "change": text, "topic": "t", "group": "g", "peer": "p",
                    "partition": 0, "partitions": 1, "log_start": 0, "bytes": 0, "count": 1,
                });
                let event: EventKind = serde_json::from_value(event).unwrap();
                assert_eq!(event.typed_cause(), expected, "{text}");
            }
        }
    }
}
