//! Terms about producers and consumers.

use klar_inspect::{Acks, AutoOffsetReset, ConsumerReads, MemberPlan};

use super::{Here, Word};
use crate::format;

pub const WORDS: &[Word] = &[
    Word {
        term: "producer",
        names: &["publisher"],
        labels: &["producer of this window"],
        says: [
            "A client that writes records.",
            "It chooses the partition, gathers records into batches and sends them to the \
             partition's leader.",
        ],
        example: |here| {
            let producer = here.producer()?;
            let rate = format::rate(producer.plan.rate);
            Some(format!(
                "{} writes {rate} to {}",
                producer.plan.name, producer.plan.topic
            ))
        },
    },
    Word {
        term: "acks",
        names: &["acknowledgement", "acks=all"],
        labels: &["Acks", "Acked", "acked", "An ack means"],
        says: [
            "What a producer waits for before it counts a record as written: nothing (0), the \
             leader (1) or all replicas in sync.",
            "Only with acks=all is the record safe when the leader dies in the next moment.",
        ],
        example: |here| {
            let producer = here.producer()?;
            let settings = &producer.plan.settings;
            let waits = match settings.acks {
                Acks::None if !settings.idempotence => "for nobody",
                Acks::Leader if !settings.idempotence => "for the leader",
                _ => "for all replicas in sync",
            };
            Some(format!("{} waits {waits}", producer.plan.name))
        },
    },
    Word {
        term: "idempotent producer",
        names: &["enable.idempotence", "idempotence"],
        labels: &["Idempotent", "Idempotent by"],
        says: [
            "A producer whose retries never write a record twice.",
            "It numbers its batches, so the broker notices one that it already has.",
        ],
        example: |here| {
            let (name, partition) = here.place()?;
            let producers = format::counted(u64::from(partition.producers), "such producer");
            Some(format!("{name} knows {producers}"))
        },
    },
    Word {
        term: "producer id",
        names: &["PID"],
        labels: &["Producer id", "Producer", "producer"],
        says: [
            "A number that an idempotent producer gets from a broker when it starts.",
            "Producer id, producer epoch and sequence together tell a repeated batch from a new \
             one.",
        ],
        example: |here| {
            let (record, place) = here.record()?;
            let id = record.batch.producer_id;
            (id.0 >= 0).then(|| format!("{place} is from producer {id}"))
        },
    },
    Word {
        term: "producer epoch",
        names: &["zombie fencing"],
        labels: &[],
        says: [
            "A number that goes up when a producer with the same transactional.id starts again.",
            "Brokers then refuse what the older one still sends.",
        ],
        example: |here| {
            let (record, place) = here.record()?;
            let (id, epoch) = (record.batch.producer_id, record.batch.producer_epoch);
            (id.0 >= 0).then(|| format!("{place} was written in epoch {epoch}"))
        },
    },
    Word {
        term: "sequence",
        names: &["sequence number"],
        labels: &[],
        says: [
            "The number of a record among those that one producer sent to one partition.",
            "A number that comes again is a retry, and one that is missing means that a batch was \
             lost.",
        ],
        example: |here| {
            let (record, place) = here.record()?;
            let batch = &record.batch;
            let first = format::signed(batch.base_sequence.into());
            (batch.producer_id.0 >= 0).then(|| format!("the batch of {place} begins with {first}"))
        },
    },
    Word {
        term: "client id",
        names: &["client.id"],
        labels: &["Client id", "client id"],
        says: [
            "The name that a client gives itself.",
            "Logs and metrics show it, and nothing keeps two programs from using the same one.",
        ],
        example: |here| {
            let mut clients = here.picture.connections.iter();
            let named = clients.find(|one| !one.own && !one.client_id.is_empty())?;
            Some(named.client_id.clone())
        },
    },
    Word {
        term: "consumer",
        names: &["subscriber"],
        labels: &["own consumer"],
        says: [
            "A client that reads records.",
            "It asks for records from a certain offset on, and keeps track of its own position.",
        ],
        example: |here| {
            let consumer = here.consumer()?;
            Some(format!(
                "{} reads {}",
                consumer.client_id,
                consumer.plan.subject()
            ))
        },
    },
    Word {
        term: "position",
        names: &["fetch position"],
        labels: &[],
        says: [
            "The next offset that a consumer will read.",
            "Only that consumer knows it: if it dies, others go on from the committed offset.",
        ],
        example: |here| {
            let consumer = here.consumer()?;
            let one = consumer
                .partitions
                .iter()
                .find(|one| one.position.is_some())?;
            let next = format::signed(one.position?.0);
            let name = format!("{}-{}", one.topic, one.partition);
            Some(format!("{} is at {next} in {name}", consumer.client_id))
        },
    },
    Word {
        term: "auto.offset.reset",
        names: &["earliest", "latest"],
        labels: &[],
        says: [
            "Where a consumer begins when its group has committed nothing yet.",
            "Kafka's default is latest, which skips all that is there already; earliest reads it.",
        ],
        example: |here| {
            let (name, plan) = member_plan(here)?;
            let reset = match plan.reset {
                AutoOffsetReset::Earliest => "earliest",
                AutoOffsetReset::Latest => "latest",
            };
            Some(format!("{name} has {reset}"))
        },
    },
    Word {
        term: "isolation level",
        names: &["isolation.level", "read_committed", "read_uncommitted"],
        labels: &["Isolation", "as seen by"],
        says: [
            "Whether a consumer gets records of transactions that have not committed.",
            "With read_committed it gets them only after the commit, and nothing that comes after \
             the first open transaction; Kafka's default is read_uncommitted.",
        ],
        example: |here| {
            let (name, partition) = here.place()?;
            let kept = partition.high_watermark - partition.last_stable;
            Some(match kept {
                0 => format!("both levels get all of {name}"),
                _ => format!(
                    "read_committed gets {} less of {name} now",
                    format::counted(kept.unsigned_abs(), "offset")
                ),
            })
        },
    },
    Word {
        term: "max.poll.records",
        names: &["poll"],
        labels: &["Poll"],
        says: [
            "How many records a consumer takes at once.",
            "It can commit or give partitions away only between two polls, so many slow records \
             hold up its group.",
        ],
        example: |here| {
            let (name, plan) = member_plan(here)?;
            let records = format::counted(plan.max_poll_records.into(), "record");
            Some(format!("{name} takes {records}"))
        },
    },
];

/// One of klar's own consumers that is in a group, and what it was told.
fn member_plan<'a>(here: &Here<'a>) -> Option<(&'a str, &'a MemberPlan)> {
    let consumer = here.consumer()?;
    match &consumer.plan.reads {
        ConsumerReads::Group(plan) => Some((&consumer.client_id, plan)),
        ConsumerReads::Standalone { .. } => None,
    }
}
