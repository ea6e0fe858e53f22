//! The steps of a confirmed copy, in order. Each is safe to repeat after a crash.

use klar_base::ids::{ProducerEpoch, ProducerId};
use klar_client::{AdminRequest, Call, CallError};
use klar_inspect::amounts::counted;
use klar_inspect::{CopyReport, CopyState, Failure};
use klar_wire::messages::init_producer_id::{InitProducerIdRequest, InitProducerIdResponse};
use klar_wire::{ApiKey, ErrorCode};

use super::journal::{Journal, JournalFile, Topic};
use super::session::{Session, accepted};
use super::{Job, checking, failure, groups, settings, writing};
use crate::transfers::reading::length;

pub async fn run(
    job: &mut Job<'_>,
    mut journal: Journal,
    mut file: JournalFile,
) -> Result<CopyReport, Failure> {
    job.confirm_clusters().await?;
    file.lock()?;
    (job.show)(CopyState::Copying(journal.progress()));
    if journal.producer.0 == ProducerId::NONE {
        journal.producer = job.target.insist("a producer id", producer_id).await?;
    }
    for topic in &mut journal.topics {
        // Record content stays out of the journal.
        topic.forecast.example = None;
    }
    file.save(&journal)?;
    for topic in &mut journal.topics {
        if topic.target_id.is_none() {
            prepare(job, topic).await?;
        }
    }
    for index in 0..journal.topics.len() {
        job.confirm_clusters().await?;
        writing::write_topic(job, &mut journal, &file, index).await?;
    }
    let mut report = checking::check(job, &journal).await?;
    for topic in &journal.topics {
        apply_deferred(&mut job.target, topic).await?;
        report.warnings.extend(left_behind(job, topic).await);
    }
    groups::commit(&mut job.target, &journal, &mut report).await?;
    file.delete()?;
    Ok(report)
}

async fn producer_id(target: &mut Session) -> Result<(ProducerId, ProducerEpoch), CallError> {
    let request = InitProducerIdRequest {
        transactional_id: None,
        ..InitProducerIdRequest::default()
    };
    let call = Call::new(ApiKey::InitProducerId, move |w, v| request.encode(w, v));
    let answer = target
        .connection
        .call(call, InitProducerIdResponse::decode)
        .await?;
    accepted(answer.error_code)?;
    Ok((
        ProducerId(answer.producer_id),
        ProducerEpoch(answer.producer_epoch),
    ))
}

/// Creates the topic if the plan says so, and notes where its logs end.
async fn prepare(job: &mut Job<'_>, topic: &mut Topic) -> Result<(), Failure> {
    let target = &mut job.target;
    let mut is_created = false;
    if !topic.forecast.exists {
        let create = AdminRequest::CreateTopic {
            name: topic.to().to_owned(),
            partitions: topic.forecast.partitions as i32,
            replication_factor: topic.forecast.replication_factor,
            configs: topic.forecast.settings.clone().into_iter().collect(),
        };
        match target.connection.request(create).await {
            Ok(_) => is_created = true,
            // An earlier run may have created it just before it ended.
            Err(CallError::Broker { code, .. }) if code == ErrorCode::TopicAlreadyExists.code() => {
            }
            Err(error) => return Err(target.failed(topic.to(), &error)),
        }
    }
    let found = target.await_topic(topic.to()).await?;
    let mut obstacles = Vec::new();
    if !is_created {
        // Somebody may have created or changed it since the plan.
        settings::of_existing(job, topic, &found, &mut obstacles).await?;
    }
    if !obstacles.is_empty() {
        return Err(failure("CANNOT_COPY", obstacles.join(" "), ""));
    }
    let logs = job.target.logs(topic.to()).await?;
    for (lane, (_, end)) in topic.lanes.values_mut().zip(logs.into_values()) {
        lane.written = (end, end);
    }
    topic.target_id = Some(found.topic_id);
    Ok(())
}

async fn apply_deferred(target: &mut Session, topic: &Topic) -> Result<(), Failure> {
    if !topic.deferred.is_empty() {
        let alter = AdminRequest::AlterTopic {
            topic: topic.to().to_owned(),
            configs: topic.deferred.clone(),
        };
        let altered = target.connection.request(alter).await;
        altered.map_err(|error| target.failed(topic.to(), &error))?;
    }
    Ok(())
}

/// Warnings about source records that the target did not get.
async fn left_behind(job: &Job<'_>, topic: &Topic) -> Vec<String> {
    let (name, mut warnings) = (topic.from(), Vec::new());
    let some = |records: u64| (records > 0).then(|| counted(records, "record"));
    if let Some(records) = some(topic.lanes.values().map(|lane| lane.done.skipped).sum()) {
        warnings.push(format!(
            "Left out {records} of {name} that a rule could not be applied to."
        ));
    }
    if topic.lost_records {
        warnings.push(format!(
            "The source deleted records of {name} before they were copied."
        ));
    }
    if job.order.plan.slice != Default::default() {
        return warnings;
    }
    match job.source.logs(name).await {
        Ok(logs) => {
            if logs.len() > topic.lanes.len() {
                warnings.push(format!(
                    "{name} has gained partitions, which this copy leaves out."
                ));
            }
            let lanes = topic.lanes.values().zip(logs.values());
            let newer = some(lanes.map(|(lane, log)| length(lane.span.1, log.1)).sum());
            warnings.extend(
                newer.map(|records| {
                    format!("{name} has up to {records} after the end of this copy.")
                }),
            );
        }
        Err(_) => warnings.push(format!(
            "The source did not say whether {name} has newer records."
        )),
    }
    warnings
}
