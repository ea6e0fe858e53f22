//! Terms about producers and consumers.

use klar_inspect::{Acks, AutoOffsetReset, ConsumerMode, MemberPlan};

use super::{ExampleContext, GlossaryEntry};
use crate::format;

pub const ENTRIES: &[GlossaryEntry] = &[
    GlossaryEntry {
        term: "producer",
        aliases: &["publisher"],
        labels: &["klar's producers"],
        definition: [
            "A client that writes records.",
            "It chooses the partition, gathers records into batches and sends them to the \
             partition's leader.",
        ],
        example: |context| {
            let producer = context.producer()?;
            let rate = format::rate(producer.plan.rate);
            Some(format!(
                "{} writes {rate} to {}",
                producer.plan.name, producer.plan.topic
            ))
        },
    },
    GlossaryEntry {
        term: "acks",
        aliases: &["acknowledgement", "acks=all"],
        labels: &["Acks", "Acked", "acked", "An ack means"],
        definition: [
            "What a producer waits for before it counts a record as written: nothing (0), the \
             leader (1) or all replicas in sync.",
            "Only with acks=all is the record safe when the leader dies in the next moment.",
        ],
        example: |context| {
            let producer = context.producer()?;
            let settings = &producer.plan.settings;
            let waits = match settings.acks {
                Acks::None if !settings.idempotence => "for nobody",
                Acks::Leader if !settings.idempotence => "for the leader",
                _ => "for all replicas in sync",
            };
            Some(format!("{} waits {waits}", producer.plan.name))
        },
    },
    GlossaryEntry {
        term: "idempotent producer",
        aliases: &["enable.idempotence", "idempotence"],
        labels: &["Idempotent", "Idempotent by"],
        definition: [
            "A producer whose retries never write a record twice.",
            "It numbers its batches, so the broker notices one that it already has.",
        ],
        example: |context| {
            let (name, partition) = context.named_partition()?;
            let producers = format::pluralize(u64::from(partition.producers), "such producer");
            Some(format!("{name} knows {producers}"))
        },
    },
    GlossaryEntry {
        term: "producer id",
        aliases: &["PID"],
        labels: &["Producer id", "Producer", "producer"],
        definition: [
            "A number that an idempotent producer gets from a broker when it starts.",
            "Producer id, producer epoch and sequence together tell a repeated batch from a new \
             one.",
        ],
        example: |context| {
            let (record, place) = context.record()?;
            let id = record.batch.producer_id;
            (id.0 >= 0).then(|| format!("{place} is from producer {id}"))
        },
    },
    GlossaryEntry {
        term: "producer epoch",
        aliases: &["zombie fencing"],
        labels: &[],
        definition: [
            "A number that goes up when a producer with the same transactional.id starts again.",
            "Brokers then refuse what the older one still sends.",
        ],
        example: |context| {
            let (record, place) = context.record()?;
            let (id, epoch) = (record.batch.producer_id, record.batch.producer_epoch);
            (id.0 >= 0).then(|| format!("{place} was written in epoch {epoch}"))
        },
    },
    GlossaryEntry {
        term: "sequence",
        aliases: &["sequence number"],
        labels: &[],
        definition: [
            "The number of a record among those that one producer sent to one partition.",
            "A number that comes again is a retry, and one that is missing means that a batch was \
             lost.",
        ],
        example: |context| {
            let (record, place) = context.record()?;
            let batch = &record.batch;
            let first = format::signed(batch.base_sequence.into());
            (batch.producer_id.0 >= 0).then(|| format!("the batch of {place} begins with {first}"))
        },
    },
    GlossaryEntry {
        term: "client id",
        aliases: &["client.id"],
        labels: &["Client id", "client id"],
        definition: [
            "The name that a client gives itself.",
            "Logs and metrics show it, and nothing keeps two programs from using the same one.",
        ],
        example: |context| {
            let mut clients = context.snapshot.connections.iter();
            let named = clients.find(|one| !one.own && !one.client_id.is_empty())?;
            Some(named.client_id.clone())
        },
    },
    GlossaryEntry {
        term: "consumer",
        aliases: &["subscriber"],
        labels: &["klar's consumers"],
        definition: [
            "A client that reads records.",
            "It asks for records from a certain offset on, and keeps track of its own position.",
        ],
        example: |context| {
            let consumer = context.consumer()?;
            Some(format!(
                "{} reads {}",
                consumer.client_id,
                consumer.plan.subject()
            ))
        },
    },
    GlossaryEntry {
        term: "position",
        aliases: &["fetch position"],
        labels: &[],
        definition: [
            "The next offset that a consumer will read.",
            "Only that consumer knows it: if it dies, others go on from the committed offset.",
        ],
        example: |context| {
            let consumer = context.consumer()?;
            let one = consumer
                .partitions
                .iter()
                .find(|one| one.position.is_some())?;
            let next = format::signed(one.position?.0);
            let name = format!("{}-{}", one.topic, one.partition);
            Some(format!("{} is at {next} in {name}", consumer.client_id))
        },
    },
    GlossaryEntry {
        term: "auto.offset.reset",
        aliases: &["earliest", "latest"],
        labels: &[],
        definition: [
            "Where a consumer begins when its group has committed nothing yet.",
            "Kafka's default is latest, which skips all that is there already; earliest reads it.",
        ],
        example: |context| {
            let (name, plan) = member_plan(context)?;
            let reset = match plan.reset {
                AutoOffsetReset::Earliest => "earliest",
                AutoOffsetReset::Latest => "latest",
            };
            Some(format!("{name} has {reset}"))
        },
    },
    GlossaryEntry {
        term: "isolation level",
        aliases: &["isolation.level", "read_committed", "read_uncommitted"],
        labels: &["Isolation", "as seen by"],
        definition: [
            "Whether a consumer gets records of transactions that have not committed.",
            "With read_committed it gets them only after the commit, and nothing that comes after \
             the first open transaction; Kafka's default is read_uncommitted.",
        ],
        example: |context| {
            let (name, partition) = context.named_partition()?;
            let kept = partition.high_watermark - partition.last_stable;
            Some(match kept {
                0 => format!("both levels get all of {name}"),
                _ => format!(
                    "read_committed gets {} less of {name} now",
                    format::pluralize(kept.unsigned_abs(), "offset")
                ),
            })
        },
    },
    GlossaryEntry {
        term: "max.poll.records",
        aliases: &["poll"],
        labels: &["Poll"],
        definition: [
            "How many records a consumer takes at once.",
            "It can commit or give partitions away only between two polls, so many slow records \
             hold up its group.",
        ],
        example: |context| {
            let (name, plan) = member_plan(context)?;
            let records = format::pluralize(plan.max_poll_records.into(), "record");
            Some(format!("{name} takes {records}"))
        },
    },
];

/// The client id and plan of a built-in consumer that is a group member.
fn member_plan<'a>(context: &ExampleContext<'a>) -> Option<(&'a str, &'a MemberPlan)> {
    let consumer = context.consumer()?;
    match &consumer.plan.reads {
        ConsumerMode::Group(plan) => Some((&consumer.client_id, plan)),
        ConsumerMode::Standalone { .. } => None,
    }
}
