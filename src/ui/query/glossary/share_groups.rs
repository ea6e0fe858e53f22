//! Terms about share groups.

use klar_model::SHARE_STATE_TOPIC;

use super::GlossaryEntry;
use crate::format;

pub const ENTRIES: &[GlossaryEntry] = &[
    GlossaryEntry {
        term: "share group",
        aliases: &["queue", "KIP-932", "share consumer"],
        labels: &["klar's share consumers"],
        definition: [
            "A set of consumers that take single records from the same partitions, as workers take jobs from a queue.",
            "It can have more members than partitions and one slow record holds up no other, but records are not \
             processed in order.",
        ],
        example: |context| {
            let group = context.share_group()?;
            Some(format!("{} is a share group", group.group))
        },
    },
    GlossaryEntry {
        term: "acquisition lock",
        aliases: &["record lock", "share.record.lock.duration.ms"],
        labels: &["Lock", "Locked", "locked", "Holds", "holds", "expired"],
        definition: [
            "Reserves a record for one member of a share group, for a limited time.",
            "If the member does not acknowledge the record before the lock expires, another member can get it.",
        ],
        example: |context| {
            let group = context.share_group()?;
            let ms = u64::try_from(group.settings.as_ref()?.lock_duration_ms).ok()?;
            let duration = format::duration_ms(ms);
            Some(format!("a lock of {} lasts {duration}", group.group))
        },
    },
    GlossaryEntry {
        term: "accept, release, reject",
        aliases: &["AcknowledgeType", "ShareAcknowledge"],
        labels: &[
            "Each record",
            "Deliveries",
            "accepted",
            "released",
            "rejected",
        ],
        definition: [
            "The ways in which a member of a share group acknowledges a record.",
            "An accepted record is done, a released one is delivered again, and a rejected one is archived.",
        ],
        example: |context| {
            let group = context.share_group()?;
            let state = group.partitions.iter().find(|p| p.counts.accepted > 0)?;
            let accepted = format::pluralize(state.counts.accepted, "record");
            let (topic, index) = (&state.topic, state.partition);
            Some(format!(
                "{} has accepted {accepted} of {topic}-{index} under its current leader",
                group.group
            ))
        },
    },
    GlossaryEntry {
        term: "delivery count",
        aliases: &["delivery limit", "share.delivery.count.limit"],
        labels: &["Delivery limit", "deliveries"],
        definition: [
            "How often a share group has given a record to a member.",
            "A record that reaches the limit without being accepted is archived, so that it is not retried forever.",
        ],
        example: |context| {
            let group = context.share_group()?;
            let limit = group.settings.as_ref()?.delivery_count_limit;
            Some(format!("the limit of {} is {limit}", group.group))
        },
    },
    GlossaryEntry {
        term: "start offset",
        aliases: &["SPSO", "share.auto.offset.reset"],
        labels: &["start offset"],
        definition: [
            "The first offset of a partition that a share group has neither accepted nor archived.",
            "By default a new group starts at the end of the log, so it gets only records that are written later.",
        ],
        example: |context| {
            let group = context.share_group()?;
            let state = group.partitions.first()?;
            let start = format::signed(state.start_offset?.0);
            let (topic, index) = (&state.topic, state.partition);
            Some(format!("{} is at {start} in {topic}-{index}", group.group))
        },
    },
    GlossaryEntry {
        term: "dead-letter topic",
        aliases: &["DLQ", "KIP-1191", "errors.deadletterqueue.topic.name"],
        labels: &["Dead letters", "dead letter", "failed with"],
        definition: [
            "The topic that gets a dead letter for each record that an application or a share group gives up on.",
            "A dead letter's headers name the record and the cause, so that somebody can look into it later.",
        ],
        example: |context| {
            let group = context.share_group()?;
            Some(match &group.settings.as_ref()?.dead_letter_topic {
                Some(topic) => format!("the dead letters of {} go to {topic}", group.group),
                None => format!("{} has no dead-letter topic", group.group),
            })
        },
    },
    GlossaryEntry {
        term: SHARE_STATE_TOPIC,
        aliases: &["share coordinator"],
        labels: &[],
        definition: [
            "The internal topic in which share coordinators store each share group's start offsets and the state of \
             its records in flight.",
            "A new partition leader continues from it, but without the locks, which are not stored.",
        ],
        example: |context| {
            Some(format!(
                "it has the state of {}",
                context.share_group()?.group
            ))
        },
    },
];
