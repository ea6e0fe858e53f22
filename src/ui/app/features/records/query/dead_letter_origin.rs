//! Where a dead letter came from, and whether its original still exists.

use klar_base::ids::PartitionIndex;
use klar_libraries::DeadLetter;
use klar_model::{ClusterSnapshot, RecordAddress, RecordDetail};
use klar_query::reported;

/// What people put after or before a topic's name to name its dead-letter topic.
const NAME_MARKS: [&str; 8] = [
    "dlt",
    "dlq",
    "dead-letter",
    "dead-letters",
    "dead_letter",
    "dead_letters",
    "deadletter",
    "deadletters",
];

const NAME_SEPARATORS: [char; 3] = ['.', '-', '_'];

/// Where a dead letter is sent back to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DeadLetterOrigin<'a> {
    pub topic: &'a str,
    pub partition: Option<PartitionIndex>,
    /// Whether only the name of the dead-letter topic suggests it.
    pub is_by_name: bool,
}

impl<'a> DeadLetterOrigin<'a> {
    /// `None` for an ordinary record, and for one that is already in the topic that its headers name.
    pub fn of(
        snapshot: &ClusterSnapshot,
        record: &'a RecordDetail,
    ) -> Option<DeadLetterOrigin<'a>> {
        let letter = DeadLetter::from_headers(&record.headers);
        let named = letter.and_then(|letter| letter.topic);
        let origin = DeadLetterOrigin {
            topic: named.or_else(|| origin_by_name(snapshot, &record.topic))?,
            partition: named
                .and(letter)
                .and_then(|letter| letter.partition)
                .map(PartitionIndex),
            is_by_name: named.is_none(),
        };
        (origin.topic != record.topic).then_some(origin)
    }

    /// Why the record cannot be sent there, as a sentence.
    pub fn refusal(&self, snapshot: &ClusterSnapshot, record: &RecordDetail) -> Option<String> {
        let (has_key, has_value) = (record.key.is_some(), record.value.is_some());
        let letter = DeadLetter::from_headers(&record.headers);
        let missing = letter.and_then(|letter| letter.missing_contents(has_key, has_value));

        let name = self.topic;
        let what = match (missing, snapshot.topic(name), self.partition) {
            (Some(missing), ..) => missing,
            _ if !has_key && !has_value => "the record has neither key nor value".to_owned(),
            (_, None, _) => format!("the cluster lists no topic {name}"),
            (_, Some(topic), _) if topic.internal => format!("{name} is an internal topic"),
            (_, Some(topic), Some(index)) if topic.partition(index).is_none() => {
                format!("{name} has no partition {index}")
            }
            _ => return None,
        };
        Some(format!("Cannot be sent back: {what}."))
    }
}

/// Finds `orders` for `orders.DLT`, `orders-dlq` and `dlq.orders`, if it exists. Many applications write no headers.
fn origin_by_name<'a>(snapshot: &ClusterSnapshot, topic: &'a str) -> Option<&'a str> {
    NAME_MARKS.iter().find_map(|mark| {
        let before = topic.split_at_checked(topic.len().checked_sub(mark.len())?);
        let before = before.filter(|(_, end)| end.eq_ignore_ascii_case(mark));
        let after = topic.split_at_checked(mark.len());
        let after = after.filter(|(start, _)| start.eq_ignore_ascii_case(mark));

        let origin = before.and_then(|(name, _)| name.strip_suffix(NAME_SEPARATORS));
        let origin = origin.or_else(|| after?.1.strip_prefix(NAME_SEPARATORS))?;
        snapshot.topic(origin).map(|_| origin)
    })
}

/// Why a dead letter's original cannot be opened, as far as the offsets show it.
pub fn why_original_is_missing(
    snapshot: &ClusterSnapshot,
    original: &RecordAddress,
) -> Option<&'static str> {
    let Some(topic) = snapshot.topic(&original.topic) else {
        return Some("The original's topic was not found");
    };
    let Some(partition) = topic.partition(original.partition) else {
        return Some("The original's partition does not exist");
    };

    if !reported::has_offsets(partition) || !partition.has_live_leader() {
        None
    } else if original.offset < partition.log_start {
        Some("The original was deleted")
    } else {
        (original.offset >= partition.log_end).then_some("The log ends before the original")
    }
}
