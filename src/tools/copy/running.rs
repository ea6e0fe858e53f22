//! The steps of a confirmed copy, in order. Each is safe to repeat after a crash.

use klar_base::ids::ProducerId;
use klar_base::word_lists::join_at_most;
use klar_client::{AdminRequest, ClientError};
use klar_cluster::clients::span_length;
use klar_model::amounts::pluralize;
use klar_model::{CopyReport, CopyState, Failure, FailureKind, FieldRule, FieldRuleReport};
use klar_protocol::ErrorCode;

use super::journal::{CopyJournal, JournalFile, JournalTopic};
use super::session::CopySession;
use super::{CopyJob, checking, failure, groups, schemas, settings, writing};

/// The most topics that a failure names.
const MAX_NAMED_TOPICS: usize = 5;

pub async fn run(
    job: &mut CopyJob<'_>,
    mut journal: CopyJournal,
    mut file: JournalFile,
) -> Result<CopyReport, Failure> {
    job.verify_cluster_ids().await?;
    file.lock()?;
    job.writes
        .send_replace(Some(journal.write_counts(None).with_uncounted_rest()));
    (job.report_state)(CopyState::Copying(journal.progress()));
    if journal.producer.0 == ProducerId::NONE {
        let init = async |target: &mut CopySession| target.connection.init_producer_id().await;
        journal.producer = job.target.with_retries("a producer id", init).await?;
    }
    for topic in &mut journal.topics {
        // Record content stays out of the journal.
        topic.forecast.example = None;
    }
    schemas::register(job, &mut journal).await?;
    file.save(&journal)?;
    for topic in &mut journal.topics {
        if topic.target_id.is_none() {
            prepare(job, topic).await?;
        }
    }
    for index in 0..journal.topics.len() {
        job.verify_cluster_ids().await?;
        writing::write_topic(job, &mut journal, &file, index).await?;
    }
    job.writes.send_replace(Some(journal.write_counts(None)));
    let mut report = checking::check(job, &journal).await?;
    report.schemas = journal.registered_schemas;
    for topic in &journal.topics {
        apply_deferred(&mut job.target, topic).await?;
        report_rules(topic, &journal.plan.rules, &mut report);
        report.warnings.extend(uncopied_warnings(job, topic).await);
    }
    groups::commit(&mut job.target, &journal, &mut report).await?;
    file.delete()?;

    // This comes last, because stopping earlier would only let the source delete more.
    check_nothing_was_deleted(&journal.topics, &report)?;
    Ok(report)
}

/// The failure includes the report, because the journal is gone and no later run can give it.
fn check_nothing_was_deleted(topics: &[JournalTopic], report: &CopyReport) -> Result<(), Failure> {
    let incomplete = topics.iter().filter(|topic| topic.lost_records);
    let names = Vec::from_iter(incomplete.map(JournalTopic::source_name));
    if names.is_empty() {
        return Ok(());
    }

    let names = join_at_most(&names, MAX_NAMED_TOPICS);
    let copied = report.sentence();
    Err(Failure::new(
        FailureKind::RecordsDeleted,
        format!("the source deleted records of {names} before they were copied. {copied}"),
        "If the target needs every record, raise the source's retention before the next copy",
    ))
}

fn report_rules(topic: &JournalTopic, rules: &[FieldRule], report: &mut CopyReport) {
    let counts = Vec::from_iter(topic.lanes.values().map(|entry| &entry.done.counts));
    let rules = topic.rule_reports(rules, &counts);
    report
        .warnings
        .extend(rules.iter().filter_map(FieldRuleReport::warning));

    let copied = topic.copied_records();
    if let Some(rule) = rules
        .first()
        .filter(|rule| rule.records < copied && topic.by_key.is_none())
    {
        let (records, name) = (pluralize(copied - rule.records, "record"), &rule.topic);
        report.warnings.push(format!("An earlier klar copied {records} of {name} without counting matches or following renamed fields."));
    }
    report.rules.extend(rules);
}

/// Creates the topic if the plan requires it, and records its log end offsets.
async fn prepare(job: &mut CopyJob<'_>, topic: &mut JournalTopic) -> Result<(), Failure> {
    let target = &mut job.target;
    let mut is_created = false;
    if !topic.forecast.exists {
        let create = AdminRequest::CreateTopic {
            name: topic.target_name().to_owned(),
            partitions: topic.forecast.partitions as i32,
            replication_factor: topic.forecast.replication_factor,
            configs: topic.forecast.settings.clone().into_iter().collect(),
        };
        match target.connection.request(create).await {
            Ok(_) => is_created = true,
            // An earlier run may have created it just before it ended.
            Err(ClientError::Broker { code, .. })
                if code == ErrorCode::TopicAlreadyExists.code() => {}
            Err(error) => return Err(target.failure_for(topic.target_name(), &error)),
        }
    }
    let found = target.await_topic(topic.target_name()).await?;
    let mut obstacles = Vec::new();
    if !is_created {
        // The topic may have been created or changed since planning.
        settings::check_existing_topic(job, topic, &found, &mut obstacles).await?;
    }
    if !obstacles.is_empty() {
        return Err(failure("CANNOT_COPY", obstacles.join(" "), ""));
    }
    let logs = job.target.log_ranges(topic.target_name()).await?;
    if job.request.plan.partition_by.is_some() {
        topic.by_key = Some(
            logs.keys()
                .map(|partition| (*partition, Default::default()))
                .collect(),
        );
    }
    for (entry, (_, end)) in topic.targets_mut().values_mut().zip(logs.into_values()) {
        entry.written = (end, end);
    }
    topic.target_id = Some(found.topic_id);
    Ok(())
}

async fn apply_deferred(target: &mut CopySession, topic: &JournalTopic) -> Result<(), Failure> {
    if !topic.deferred.is_empty() {
        let alter = AdminRequest::AlterTopic {
            topic: topic.target_name().to_owned(),
            configs: topic.deferred.clone(),
        };
        let altered = target.connection.request(alter).await;
        altered.map_err(|error| target.failure_for(topic.target_name(), &error))?;
    }
    Ok(())
}

/// Warnings about source records that the target did not get.
async fn uncopied_warnings(job: &CopyJob<'_>, topic: &JournalTopic) -> Vec<String> {
    let (name, mut warnings) = (topic.source_name(), Vec::new());
    let some = |records: u64| (records > 0).then(|| pluralize(records, "record"));
    if let Some(records) = some(topic.lanes.values().map(|entry| entry.done.skipped).sum()) {
        warnings.push(format!(
            "Skipped {records} of {name} that a rule could not be applied to."
        ));
    }
    if topic.skipped_aborted {
        warnings.push(format!(
            "The records of aborted transactions in {name} were not copied."
        ));
    }
    if topic.skipped_older {
        warnings.push(format!("Records of {name} with older timestamps, written among or after the newest, were not copied."));
    }
    if job.request.plan.slice != Default::default() {
        return warnings;
    }
    match job.source.log_ranges(name).await {
        Ok(logs) => {
            if logs.len() > topic.lanes.len() {
                warnings.push(format!(
                    "{name} has new partitions, which this copy does not include."
                ));
            }
            let entries = topic.lanes.values().zip(logs.values());
            let newer = some(
                entries
                    .map(|(entry, log)| span_length(entry.span.1, log.1))
                    .sum(),
            );
            warnings.extend(
                newer.map(|records| {
                    format!("{name} has up to {records} after the end of this copy.")
                }),
            );
        }
        Err(_) => warnings.push(format!(
            "The source did not report whether {name} has newer records."
        )),
    }
    warnings
}
