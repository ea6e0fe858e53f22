//! `klar ctl produce --example` and `--count`: records from templates, sent by one of the running klar's producers.

use std::io::IsTerminal as _;
use std::path::Path;
use std::sync::atomic::Ordering;
use std::time::Duration;

use klar_files::{
    DEFAULT_DISTINCT_KEYS, RecordEncoders, is_template, key_template, value_template, with_encoding,
};
use klar_model::amounts::pluralize;
use klar_model::{
    Command, CommandSuccess, Failure, MAX_PRODUCER_RATE, ProducerPlan, ProducerSnapshot,
    RecordPart, RecordSubjects, SubjectChoice,
};
use klar_runtime::ClusterClock;

use super::ProduceArguments;
use super::placement::ProducePlacement;
use crate::cli::control::{CtlError, execute, fetch_snapshot};
use crate::cli::interrupt;
use crate::cli::transfer::{clear_progress, show_progress};

const POLL_INTERVAL: Duration = Duration::from_millis(100);

pub fn run(
    dir: &Path,
    mut arguments: ProduceArguments,
    mut subjects: RecordSubjects,
) -> Result<(), CtlError> {
    if arguments.example {
        add_topic_subjects(dir, &arguments, &mut subjects)?;
    } else if arguments.key.is_none() && arguments.value.is_none() {
        return Err(CtlError::Usage(
            "--count needs a template: give --value, or --example".into(),
        ));
    }
    let (key, value) = templates(&arguments, &super::look_up_encoders(dir, &subjects)?)?;

    if key.is_some() {
        arguments.placement = ProducePlacement::decide(dir, &arguments, None)?;
    }
    let count = arguments.count.unwrap_or(1);
    let plan = ProducerPlan {
        name: format!("{}-gen", arguments.topic),
        topic: arguments.topic.clone(),
        key,
        value,
        headers: arguments.headers.clone(),
        settings: arguments.settings(),
        rate: MAX_PRODUCER_RATE,
        count: Some(count),
    };
    let command = with_encoding(subjects, Command::StartProducer(plan))
        .with_key_hash(arguments.placement.hash)
        .with_user(arguments.as_user.as_deref());

    let producer = run_producer(dir, command, count)?;
    let sentence = format!(
        "Wrote {} to {}",
        pluralize(producer.acked, "record"),
        arguments.topic
    );
    if producer.acked < count {
        let stopped = || Failure::new("CANCELLED", "the producer was stopped", "");
        let mut failure = producer.last_error.unwrap_or_else(stopped);
        failure.what = format!(
            "{}. {sentence}, of {count}",
            failure.what.trim_end_matches('.')
        );
        return Err(CtlError::Failed(failure));
    }
    arguments.placement.print_success(&CommandSuccess {
        sentence: sentence + ".",
        producer: Some(producer.id),
        ..CommandSuccess::default()
    })
}

/// Uses `TOPIC-key` and `TOPIC-value` where they exist and no other subject is given.
fn add_topic_subjects(
    dir: &Path,
    arguments: &ProduceArguments,
    subjects: &mut RecordSubjects,
) -> Result<(), CtlError> {
    let (registry, topic) = (fetch_snapshot(dir)?.registry, &arguments.topic);
    for (part, choice) in [
        (RecordPart::Key, &mut subjects.key),
        (RecordPart::Value, &mut subjects.value),
    ] {
        let subject = part.subject_of(topic);
        if choice.is_none()
            && registry
                .as_ref()
                .is_some_and(|all| all.subject(&subject).is_some())
        {
            *choice = Some(SubjectChoice {
                subject,
                version: None,
                message: None,
            });
        }
    }

    if subjects.value.is_some() || arguments.value.is_some() {
        return Ok(());
    }
    let why = match registry {
        Some(_) => format!("there is no subject {topic}-value"),
        None => "the schema registry is off".to_owned(),
    };
    Err(CtlError::Failed(Failure::new(
        "NO_SCHEMA",
        format!("{topic} has no schema to make examples from: {why}"),
        "Register one, name another with --value-subject, or give an example with --value",
    )))
}

/// The templates of the key and the value.
fn templates(
    arguments: &ProduceArguments,
    encoders: &RecordEncoders,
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
            let template = key_template(key, count, encoders.for_part(RecordPart::Key), now);
            Some(template.map_err(|why| CtlError::Usage(format!("--keys {count}: {why}")))?)
        }
    };
    Ok((
        key,
        Some(value_template(
            value,
            encoders.for_part(RecordPart::Value),
            now,
        )),
    ))
}

/// Starts the producer and waits for its end. Ctrl-C stops it, and so does its first failed record.
fn run_producer(dir: &Path, command: Command, count: u64) -> Result<ProducerSnapshot, CtlError> {
    let interrupted = interrupt::listen().map_err(CtlError::NoResponse)?;
    let id = execute(dir, command)?.producer.unwrap_or_default();

    let mut is_stopping = false;
    loop {
        let Some(producer) = fetch_snapshot(dir)?.producer(id).cloned() else {
            let what = format!("klar no longer lists producer {id}");
            return Err(CtlError::Failed(Failure::new(
                "OUTCOME_UNKNOWN",
                what,
                "Look at the topic's records",
            )));
        };
        if !producer.running {
            clear_progress();
            return Ok(producer);
        }

        if !is_stopping && (producer.failed > 0 || interrupted.load(Ordering::Relaxed)) {
            // It may have ended meanwhile.
            let _ = execute(dir, Command::StopProducer { id });
            is_stopping = true;
        }
        if std::io::stderr().is_terminal() {
            show_progress(producer.acked, count, producer.acked);
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}
