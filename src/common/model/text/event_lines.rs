//! Formats events as lines of text or JSON for export.

use crate::ClusterEvent;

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

impl ClusterEvent {
    /// Formats the event as one line, without a line ending.
    pub fn line(&self, form: EventFormat) -> String {
        match form {
            EventFormat::Text => {
                let (time, reporter) = (self.time.iso(), self.reporter());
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
    fn json_line_round_trips() {
        let event = deleted("requested by \"me\"\n");
        let line = event.line(EventFormat::JsonLines);
        assert!(!line.contains('\n'), "{line}");
        assert_eq!(serde_json::from_str::<ClusterEvent>(&line).unwrap(), event);
    }
}
