//! Formats events as lines of text or JSON for export.

use klar_base::wall_clock::WallTime;

use crate::{ClusterEvent, ClusterSnapshot};

/// The format of exported events.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum EventFormat {
    /// Time, broker and sentence.
    #[default]
    Text,
    /// One JSON object per line, with all of the event's fields.
    JsonLines,
}

impl EventFormat {
    /// The usual file extension.
    pub fn extension(self) -> &'static str {
        match self {
            EventFormat::Text => "txt",
            EventFormat::JsonLines => "jsonl",
        }
    }
}

impl ClusterSnapshot {
    /// Like [`ClusterEvent::line`], but text is dated by the wall clock.
    pub fn event_line(&self, event: &ClusterEvent, form: EventFormat) -> String {
        event.dated_line(self.wall_time_at(event.time), form)
    }
}

impl ClusterEvent {
    /// Formats the event as one line, without a line ending. Its time is cluster time.
    pub fn line(&self, form: EventFormat) -> String {
        self.dated_line(WallTime(self.time.0), form)
    }

    fn dated_line(&self, date: WallTime, form: EventFormat) -> String {
        match form {
            EventFormat::Text => {
                let (time, reporter) = (date.to_iso(), self.reporter());
                format!("{time}  {reporter}  {}", self.kind.sentence())
            }
            EventFormat::JsonLines => {
                serde_json::to_string(self).expect("events serialize to JSON")
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use klar_base::ids::{BrokerId, Time};

    use super::*;
    use crate::EventKind;

    fn deleted(cause: &str) -> ClusterEvent {
        ClusterEvent {
            number: 7,
            time: Time::from_ms(1_709_210_096_789),
            broker: Some(BrokerId(2)),
            kind: EventKind::TopicDeleted {
                topic: "orders".into(),
                cause: cause.into(),
            },
        }
    }

    #[test]
    fn text_line_has_time_broker_and_sentence() {
        assert_eq!(
            deleted("requested by a\nb").line(EventFormat::Text),
            "2024-02-29T12:34:56.789Z  broker 2  Topic orders deleted: requested by a\\nb."
        );
    }

    #[test]
    fn after_a_pause_text_has_the_wall_clock_and_json_keeps_cluster_time() {
        let (mut snapshot, event) = (ClusterSnapshot::default(), deleted("requested"));
        snapshot.pace.behind_ms = 60_000;

        let text = snapshot.event_line(&event, EventFormat::Text);
        assert!(text.starts_with("2024-02-29T12:35:56.789Z"), "{text}");
        let json = snapshot.event_line(&event, EventFormat::JsonLines);
        assert_eq!(json, event.line(EventFormat::JsonLines));
    }

    #[test]
    fn json_line_round_trips() {
        let event = deleted("requested by \"me\"\n");
        let line = event.line(EventFormat::JsonLines);
        assert!(!line.contains('\n'), "{line}");
        assert_eq!(serde_json::from_str::<ClusterEvent>(&line).unwrap(), event);
    }
}
