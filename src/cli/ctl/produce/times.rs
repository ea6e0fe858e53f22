//! The warnings of `klar ctl produce` about `--timestamp`, and about times in the JSON that it has encoded with a schema.
//!
//! The running klar reports those of a file. Typed records, templates and piped lines are checked here.

use std::path::Path;

use klar_cluster::control::{ControlRequest, SocketRequest};
use klar_files::import::{KEEP_FOREVER, TopicLimits, kept_forever_note};
use klar_files::{FileRecord, RecordEncoders, TimeWarnings};
use klar_model::{Command, Failure, FailureKind, RecordPart, RecordSubjects, one_line};
use klar_runtime::ClusterClock;

use crate::cli::control_client::{execute, fetch_snapshot, request_line};
use crate::cli::error::CtlError;
use crate::cli::print::print_warning;

/// Prints each field's warning once, as soon as it arises, because a pipe may never end.
pub struct FieldTimeCheck {
    encoders: RecordEncoders,
    warnings: TimeWarnings,
    printed: usize,
}

impl FieldTimeCheck {
    pub fn new(encoders: RecordEncoders) -> FieldTimeCheck {
        FieldTimeCheck {
            encoders,
            warnings: TimeWarnings::default(),
            printed: 0,
        }
    }

    /// Looks up the schemas, and checks `--key` and `--value`. If a schema is missing, sending reports that.
    pub fn of_record(
        dir: &Path,
        arguments: &super::ProduceArguments,
        subjects: &RecordSubjects,
    ) -> FieldTimeCheck {
        let encoders = super::look_up_encoders(dir, subjects);
        let mut check = FieldTimeCheck::new(encoders.unwrap_or_default());
        for (part, text) in [
            (RecordPart::Key, &arguments.key),
            (RecordPart::Value, &arguments.value),
        ] {
            if let Some(text) = text {
                check.add_text(part, text.as_bytes(), 0);
            }
        }
        check
    }

    /// `line` is 0 unless the text is a line of standard input.
    pub fn add_text(&mut self, part: RecordPart, text: &[u8], line: u64) {
        if let Some(encoder) = self.encoders.for_part(part) {
            encoder.check_times(text, line, &mut self.warnings);
            self.print_new();
        }
    }

    pub fn add_template(&mut self, part: RecordPart, text: Option<&str>, count: u64) {
        if let Some((encoder, text)) = self.encoders.for_part(part).zip(text) {
            let now = ClusterClock::new().now();
            encoder.check_template_times(text, Some(count), now, &mut self.warnings);
            self.print_new();
        }
    }

    fn print_new(&mut self) {
        for warning in self.warnings.first_examples().skip(self.printed) {
            print_warning(warning);
            self.printed += 1;
        }
    }
}

pub fn print_time_warnings(warnings: &[String]) {
    for warning in warnings {
        print_warning(warning);
    }
}

/// Creates a missing topic so that it keeps a record with an old `--timestamp`, or else warns of what the topic will do.
/// Call it after the checks that may refuse the command, with the first record's own key and its value.
pub fn prepare_topic(
    dir: &Path,
    arguments: &super::ProduceArguments,
    subjects: &RecordSubjects,
    key: Option<Vec<u8>>,
    value: Option<Vec<u8>>,
) -> Result<(), CtlError> {
    if arguments.timestamp.is_none() {
        return Ok(());
    }

    let topic = &arguments.topic;
    let timestamp_ms = arguments.timestamp;
    let mut limits = TopicLimits::from_snapshot(&fetch_snapshot(dir)?, topic);
    // With `--as-user`, that user's ACLs decide whether the topic is created.
    if limits.needs_creation_to_keep(timestamp_ms) && arguments.as_user.is_none() {
        // A record that will be refused must not leave a new topic behind.
        let command = arguments.record_command(key.clone(), value.clone(), subjects.clone());
        let mut record = FileRecord {
            key: key.or_else(|| arguments.key_bytes()),
            value,
            headers: arguments.header_bytes(),
            partition: arguments.partition,
            timestamp_ms,
            ..FileRecord::default()
        };
        let encoders = arguments.encoders(dir, subjects)?;
        let encoded = encoders.encode(&mut record.key, &mut record.value, &mut record.headers);
        encoded.map_err(CtlError::Failed)?;
        limits.compression = arguments.compression;
        check_first_record(topic, &limits, &record).map_err(CtlError::Failed)?;
        request_line(&SocketRequest::Public(ControlRequest::Run { command }))?;

        let (config, forever) = KEEP_FOREVER;
        let create = Command::CreateTopic {
            name: topic.clone(),
            partitions: -1,
            replication_factor: -1,
            configs: vec![(config.to_owned(), forever.to_owned())],
        };
        match execute(dir, create) {
            Ok(_) => {
                eprintln!("klar: note: {}", one_line(&kept_forever_note(topic, "was")));
                return Ok(());
            }
            Err(CtlError::Failed(failure)) if failure.is(FailureKind::TopicAlreadyExists) => {}
            Err(error) => return Err(error),
        }
    }

    let warning = limits.timestamp_warning();
    if let Some(warning) = warning.or_else(|| limits.retention_warning(timestamp_ms)) {
        print_warning(&warning);
    }
    Ok(())
}

/// Fails as the write would, once the missing topic had been created with the brokers' defaults.
fn check_first_record(
    topic: &str,
    limits: &TopicLimits,
    record: &FileRecord,
) -> Result<(), Failure> {
    // Unlike an import, a single record does not decide the number of partitions.
    if let Some(partition) = record.partition
        && limits.partitions_to_create(partition).is_some()
    {
        return Err(Failure::new(
            "UNKNOWN_TOPIC_OR_PARTITION",
            format!("{topic} does not exist, and a new topic would have no partition {partition}"),
            "Create the topic first, or choose another partition",
        ));
    }

    limits.check(record).map_err(|rejected| {
        let remedy = format!("Create the topic first, and {}", rejected.error.remedy);
        Failure::new(rejected.name, rejected.error.why, remedy)
    })
}
