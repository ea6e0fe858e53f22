//! `klar ctl produce --example` and `--count`: records from templates, sent by one of the running klar's producers.

use std::io::IsTerminal as _;
use std::path::Path;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use klar_base::ids::PartitionIndex;
use klar_cluster::clients::with_write_report;
use klar_cluster::control::SnapshotScope;
use klar_files::import::TopicLimits;
use klar_files::{
    DEFAULT_DISTINCT_KEYS, FileRecord, RecordPreparer, RecordRefusal, SubjectEncoder, TimeWarnings,
    base64_key_template, example_records, is_template, key_template, value_template,
};
use klar_model::{
    Command, CommandSuccess, EndTransaction, Failure, FormatChoice, MAX_PRODUCER_RATE,
    ProducerPlan, ProducerSnapshot, RecordPart, WriteDoubt,
};
use klar_runtime::ClusterClock;

use super::following::print_formats;
use super::new_topic::report_creation;
use super::{ProduceArguments, print_note};
use crate::cli::control_client::{execute, fetch_snapshot};
use crate::cli::ctl::transfer::{ACKNOWLEDGEMENT_WAIT, clear_progress, show_progress};
use crate::cli::error::{CtlError, cancelled_failure};
use crate::cli::interrupt;
use crate::cli::print::print_success;

/// The interval between polls of the producer doubles up to a limit, so that a short run ends promptly.
const FIRST_POLL_INTERVAL: Duration = Duration::from_millis(2);
const MAX_POLL_INTERVAL: Duration = Duration::from_millis(32);

pub fn run(dir: &Path, arguments: &mut ProduceArguments) -> Result<(), CtlError> {
    if !arguments.example && arguments.value.is_none() && !arguments.tombstone {
        return Err(CtlError::Usage(
            "--count needs a template: give --value, --tombstone or --example".into(),
        ));
    }
    let count = arguments.count.unwrap_or(1);
    let now = ClusterClock::new().now();

    // The examples of a Protobuf schema depend on its message.
    let given = example_records(
        arguments.key.as_deref(),
        arguments.value.as_deref(),
        Some(count),
        now,
    );
    let has_keys = arguments.key.is_some() || arguments.example;
    let mut preparer = arguments.follow_topic(dir, &given, has_keys)?;
    if arguments.example && arguments.value.is_none() {
        choose_example_subject(dir, arguments, &preparer)?;
        preparer = arguments.follow_topic(dir, &given, has_keys)?;
        check_example_message(&preparer)?;
    }
    if arguments.example && arguments.key.is_none() && takes_only_numbers(&preparer) {
        arguments.key = Some("1".into());
    }

    let (key, value) = templates(arguments, &preparer)?;
    let plan = ProducerPlan {
        name: ProducerPlan::default_name(&arguments.topic),
        topic: arguments.topic.clone(),
        key,
        value,
        headers: arguments.headers.clone(),
        settings: arguments.settings(),
        rate: MAX_PRODUCER_RATE,
        count: Some(count),
    };
    // The producer checks them too, but does not report its notes.
    let mut notes = TimeWarnings::default();
    if !preparer.needs_unread_partitions(has_keys) {
        preparer
            .check_templates(&plan, now, &mut notes)
            .map_err(CtlError::Failed)?;
    }
    print_formats(&preparer, &given);
    notes.first_examples().for_each(print_note);
    if arguments.example && !plan.value.as_deref().is_some_and(is_template) {
        print_note("no field of the value can vary, so all values are the same");
    }

    let snapshot = fetch_snapshot(dir, SnapshotScope::Topic(arguments.topic.clone()))?;
    let limits = TopicLimits::from_snapshot(&snapshot, &arguments.topic);
    let missing = Some(limits).filter(TopicLimits::is_created_by_write);
    let producer = run_producer(dir, arguments.command(plan), count)?;
    report(arguments, producer, count)
        .map_err(|error| report_creation(dir, missing.as_ref(), error))
}

fn report(
    arguments: &ProduceArguments,
    producer: ProducerSnapshot,
    count: u64,
) -> Result<(), CtlError> {
    let mut counts = producer.write_counts();
    if producer.running {
        // A stopped producer still delivers what it has accepted.
        counts.unknown = producer.sent.saturating_sub(counts.written);
        counts.not_written = count.saturating_sub(producer.sent);
    }

    let sentence = counts.sentence(Some(&arguments.topic));
    if !counts.is_complete() {
        let stopped = || cancelled_failure("the producer was stopped", "");
        let failure = with_write_report(producer.last_error.unwrap_or_else(stopped), sentence);
        return Err(CtlError::Failed(failure.with_writes(counts)));
    }
    print_success(&CommandSuccess {
        sentence,
        producer: Some(producer.id),
        writes: Some(Box::new(counts)),
        ..CommandSuccess::default()
    })
}

/// Made-up values get the latest version of the topic's subject, unless another subject or a format is given.
fn choose_example_subject(
    dir: &Path,
    arguments: &mut ProduceArguments,
    preparer: &RecordPreparer,
) -> Result<(), CtlError> {
    let chosen = &mut arguments.choice.subjects.value;
    let schema = preparer.expectation().schema(RecordPart::Value);
    if chosen.is_none() {
        *chosen = schema.and_then(|schema| schema.subject.clone());
    }
    // A schema that headers name by its GUID comes without a subject.
    if chosen.is_some() || schema.is_some() {
        return Ok(());
    }

    let topic = &arguments.topic;
    let why = match fetch_snapshot(dir, SnapshotScope::Registry)?.registry {
        Some(_) => format!("there is no subject {topic}-value"),
        None => "the schema registry is off".to_owned(),
    };
    Err(CtlError::Failed(Failure::new(
        "NO_SCHEMA",
        format!("{topic} has no schema to make examples from: {why}"),
        "Register one, name another with --value-subject, or give an example with --value",
    )))
}

/// A made-up value fits the message that klar has picked. The user has named no field, which fits them all.
fn check_example_message(preparer: &RecordPreparer) -> Result<(), CtlError> {
    let mut empty = FileRecord {
        value: Some(b"{}".to_vec()),
        ..FileRecord::default()
    };
    match preparer.prepare(&mut empty, &mut TimeWarnings::default()) {
        Err(RecordRefusal::Doubt(doubt))
            if matches!(*doubt, WriteDoubt::SeveralMessages { .. }) =>
        {
            Err(CtlError::Failed((*doubt).into()))
        }
        _ => Ok(()),
    }
}

/// Whether keys have a format that takes no words.
fn takes_only_numbers(preparer: &RecordPreparer) -> bool {
    let takes = |key: &str| {
        let mut record = FileRecord {
            key: Some(key.into()),
            partition: Some(PartitionIndex(0)),
            ..FileRecord::default()
        };
        preparer
            .prepare(&mut record, &mut TimeWarnings::default())
            .is_ok()
    };
    schema_encoder(preparer, RecordPart::Key).is_none() && takes("1") && !takes("key-1")
}

fn schema_encoder(preparer: &RecordPreparer, part: RecordPart) -> Option<&SubjectEncoder> {
    let expected = preparer
        .expectation()
        .schema(part)
        .map(|schema| &*schema.encoder);
    preparer.encoders().for_part(part).or(expected)
}

/// The templates of the key and the value.
fn templates(
    arguments: &ProduceArguments,
    preparer: &RecordPreparer,
) -> Result<(Option<String>, Option<String>), CtlError> {
    if !arguments.example {
        return Ok((arguments.key.clone(), arguments.value.clone()));
    }

    let now = ClusterClock::new().now();
    let [key, value] =
        [&arguments.key, &arguments.value].map(|text| text.as_deref().unwrap_or_default());
    let key = match arguments.keys {
        Some(_) if is_template(key) => {
            return Err(CtlError::Usage(
                "--keys needs a --key without placeholders".into(),
            ));
        }
        None if is_template(key) => Some(key.to_owned()),
        Some(0) => None,
        count => {
            let count = count.unwrap_or(DEFAULT_DISTINCT_KEYS);
            let template = match arguments.key_format {
                Some(FormatChoice::Bytes) => base64_key_template(key, count),
                _ => key_template(key, count, schema_encoder(preparer, RecordPart::Key), now),
            };
            Some(template.map_err(|why| CtlError::Usage(format!("--keys {count}: {why}")))?)
        }
    };
    Ok((
        key,
        Some(value_template(
            value,
            schema_encoder(preparer, RecordPart::Value),
            now,
        )),
    ))
}

/// Starts the producer and waits for its end. Ctrl-C stops it, and so does its first failed record. After Ctrl-C
/// it is given only a moment for its acknowledgements.
fn run_producer(dir: &Path, command: Command, count: u64) -> Result<ProducerSnapshot, CtlError> {
    let interrupted = interrupt::listen().map_err(CtlError::NoResponse)?;
    let started = execute(dir, command)?;
    let unknown = |what: &str| {
        CtlError::Failed(Failure::new(
            "OUTCOME_UNKNOWN",
            what,
            "Look at the topic's records",
        ))
    };
    let id = started
        .producer
        .ok_or_else(|| unknown("klar did not name the producer that it started"))?;

    let (mut stopped_at, mut has_given_up) = (None::<Instant>, false);
    let mut interval = FIRST_POLL_INTERVAL;
    loop {
        let listed = fetch_snapshot(dir, SnapshotScope::Base)?
            .producer(id)
            .cloned();
        let producer = listed.ok_or_else(|| unknown("klar no longer lists the producer"))?;
        let is_interrupted = interrupted.load(Ordering::Relaxed);
        let has_waited = stopped_at.is_some_and(|at| at.elapsed() >= ACKNOWLEDGEMENT_WAIT);
        if !producer.running || has_given_up {
            clear_progress();
            return Ok(producer);
        }

        if is_interrupted && has_waited {
            // Its counts are final only if it sends nothing more. It may have ended meanwhile.
            let how = EndTransaction::Crash;
            let _ = execute(dir, Command::EndTransaction { producer: id, how });
            has_given_up = true;
        }
        if stopped_at.is_none() && (producer.failed > 0 || is_interrupted) {
            // It may have ended meanwhile.
            let _ = execute(dir, Command::StopProducer { id });
            stopped_at = Some(Instant::now());
        }
        if std::io::stderr().is_terminal() {
            show_progress(producer.acked, count, producer.acked);
        }
        std::thread::sleep(interval);
        interval = MAX_POLL_INTERVAL.min(interval * 2);
    }
}
