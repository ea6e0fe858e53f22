//! Creates what a start file describes and the cluster lacks, dependencies first.

use std::collections::BTreeMap;
use std::sync::Arc;

use klar_base::ids::PartitionIndex;
use klar_inspect::{
    ClusterSnapshot, Command, Done, Failure, IsolatedPlan, ReplicaState, TopicSnapshot,
};
use klar_wire::ErrorCode;

use super::format::StartFile;
use super::load::{MissingRecords, load};
use super::plan::{self, Step};
use super::report::Report;
use crate::transfers::{TopicLimits, left_out};
use crate::way::Way;

/// Applies a file to a cluster that looks like this, and notes in `report` what was done and what failed. An error ended
/// the errand.
pub async fn apply(
    way: &Way,
    file: &StartFile,
    mut picture: Arc<ClusterSnapshot>,
    report: &mut Report,
) -> Result<(), Failure> {
    if picture.pace.paused {
        return Err(Failure {
            name: "TIME_STANDS_STILL".into(),
            what: "nothing can be made while the cluster's time stands still".into(),
            what_to_do: "Let it go on: `klar ctl time resume`".into(),
        });
    }
    let unknown = plan::unknown_topics(file, &picture);
    if !unknown.is_empty() {
        for (about, failure) in unknown {
            report.fail(&about, failure);
        }
        return Ok(());
    }
    report.made.groups = plan::new_groups(file, &picture);
    if add_brokers(way, file, &picture, report).await {
        picture = way.picture().await?;
    }
    let mut picture = bring_topics(way, file, picture, report).await?;
    let are_led = |picture: &ClusterSnapshot| plan::are_led(file, picture);
    if !are_led(&picture) {
        picture = way.until_led(are_led).await?;
    }
    let Some(missing) = missing_records(file, &picture, report) else {
        return Ok(());
    };
    write_records(way, missing, report).await?;
    place_groups(way, file, report).await?;
    start_clients(way, file, report).await
}

/// True when there are more brokers now.
async fn add_brokers(
    way: &Way,
    file: &StartFile,
    picture: &ClusterSnapshot,
    report: &mut Report,
) -> bool {
    let there = u32::try_from(picture.brokers.len()).unwrap_or(u32::MAX);
    let missing = file.brokers.unwrap_or(0).saturating_sub(there);
    for number in 1..=missing {
        let about = format!("broker {}", there + number);
        let added = way.run(Command::AddBroker).await;
        if report.take(&about, "added", added).is_none() {
            break;
        }
    }
    missing > 0
}

/// Makes and changes topics. Returns a picture in which the new ones have leaders.
async fn bring_topics(
    way: &Way,
    file: &StartFile,
    before: Arc<ClusterSnapshot>,
    report: &mut Report,
) -> Result<Arc<ClusterSnapshot>, Failure> {
    let (mut steps, conflicts) = plan::topics(file, &before);
    steps.extend(plan::settings(file, &before));
    for (about, failure) in conflicts {
        report.fail(&about, failure);
    }
    if steps.is_empty() {
        return Ok(before);
    }
    let ended = way
        .run_all(steps.iter().map(|step| step.command.clone()))
        .await;
    let mut made = Vec::new();
    for (
        Step {
            about,
            done,
            command,
        },
        result,
    ) in steps.iter().zip(ended)
    {
        let result = match command {
            Command::CreateTopic { name, .. } => made_before(way, file, name, result).await,
            _ => result,
        };
        let is_done = report.take(about, done, result).is_some();
        if let Command::CreateTopic { name, .. } | Command::AddPartitions { name, .. } = command
            && is_done
        {
            made.push(name.as_str());
        }
    }
    let is_led = |picture: &ClusterSnapshot, name: &str| {
        let wanted = file.topics.iter().find(|topic| topic.name == name);
        let wanted = wanted.and_then(|topic| usize::try_from(topic.partitions).ok());
        picture
            .topic(name)
            .is_some_and(|topic| Some(topic.partitions.len()) == wanted && has_leaders(topic))
    };
    let all_led = |picture: &ClusterSnapshot| made.iter().all(|name| is_led(picture, name));
    let picture = way.until_led(all_led).await?;
    let is_new = |topic: &&Arc<TopicSnapshot>| {
        made.contains(&topic.name.as_str()) && before.topic(&topic.name).is_none()
    };
    let new = picture.topics.iter().filter(is_new);
    let new = new.map(|topic| (topic.name.clone(), topic.id));
    report.made.topics.extend(new);
    Ok(picture)
}

/// A request whose answer was lost with its controller is sent again, and finds the topic that it made. So a topic that
/// appeared meanwhile counts as made if it is as the file describes it.
async fn made_before(
    way: &Way,
    file: &StartFile,
    name: &str,
    result: Result<Done, Failure>,
) -> Result<Done, Failure> {
    let is_there = |failure: &Failure| {
        failure
            .name
            .starts_with(ErrorCode::TopicAlreadyExists.name())
    };
    let wanted = file.topics.iter().find(|topic| topic.name == name);
    let Some(wanted) = wanted.filter(|_| result.as_ref().is_err_and(is_there)) else {
        return result;
    };
    let shown = way.until(name, |picture| picture.topic(name).is_some());
    match shown.await?.topic(name) {
        Some(there) if plan::is_as_described(wanted, there) => Ok(Done::default()),
        _ => result,
    }
}

/// Every partition has a leader that serves it, and all brokers that hold it have reported it.
fn has_leaders(topic: &TopicSnapshot) -> bool {
    let mut replicas = topic.partitions.iter().flat_map(|p| &p.replicas);
    plan::is_led(topic) && replicas.all(|r| r.state != ReplicaState::Unknown)
}

/// The records to write; `None` if a topic would refuse one of them and `skip_wrong` is not set.
fn missing_records<'a>(
    file: &'a StartFile,
    snapshot: &ClusterSnapshot,
    report: &mut Report,
) -> Option<Vec<MissingRecords<'a>>> {
    let mut missing = Vec::new();
    for topic in &file.topics {
        let origin = &topic.origin;
        let place = origin.file.as_deref().unwrap_or("the start file");
        let mut limits =
            TopicLimits::after_changes(snapshot, &topic.name, &topic.settings, &file.settings);
        limits.compression = origin.compression;
        limits.name_columns(&origin.columns, |kind, names| match names {
            [name] => format!("{kind}_column = {name:?}"),
            names => format!("{kind}_column = {names:?}"),
        });
        let (mut skipped, mut first_skipped) = (0, None);
        let records = plan::records(topic, snapshot, |record| {
            let Some(Err(refusal)) = origin.skip_wrong.then(|| limits.check(record)) else {
                return true;
            };
            skipped += 1;
            first_skipped.get_or_insert(refusal.wrong);
            false
        });
        if let Some(note) = left_out(skipped, first_skipped.as_ref()) {
            report.notes.push(format!("{place}: {note}"));
        }
        if let Some(refusal) = records.iter().find_map(|record| limits.check(record).err()) {
            let failure = Failure {
                name: refusal.name.into(),
                what: format!("{place}, {}", refusal.wrong),
                what_to_do: "No record was written".into(),
            };
            report.fail(&format!("records of topic {}", topic.name), failure);
            return None;
        }
        if !records.is_empty() {
            missing.push(MissingRecords {
                topic: &topic.name,
                records,
                limits,
            });
        }
    }
    Some(missing)
}

async fn write_records(
    way: &Way,
    mut missing: Vec<MissingRecords<'_>>,
    report: &mut Report,
) -> Result<(), Failure> {
    let mut results = BTreeMap::new();
    // A producer has one codec.
    while let Some(compression) = missing.first().map(|topic| topic.limits.compression) {
        let alike = missing.extract_if(.., |topic| topic.limits.compression == compression);
        let alike: Vec<_> = alike.collect();
        results.extend(load(way.driver().await?, compression, &alike).await?);
    }
    for (topic, loaded) in results {
        if loaded.written > 0 {
            let s = if loaded.written == 1 { "" } else { "s" };
            report.say(format!("{} record{s} written to {topic}", loaded.written));
        }
        if let Some(failure) = loaded.failed {
            report.fail(&format!("records of topic {topic}"), failure);
        }
    }
    Ok(())
}

async fn place_groups(way: &Way, file: &StartFile, report: &mut Report) -> Result<(), Failure> {
    if file.groups.is_empty() {
        return Ok(());
    }
    let picture = way.picture().await?;
    let mut commits = Vec::new();
    for wanted in &file.groups {
        let offsets = plan::offsets(wanted, &picture);
        if !offsets.is_empty() {
            let group = wanted.name.clone();
            commits.push(Command::CommitOffsets { group, offsets });
        }
    }
    let ended = way.run_all(commits.iter().cloned()).await;
    for (command, result) in commits.iter().zip(ended) {
        if let Command::CommitOffsets { group, .. } = command {
            report.take(&format!("group {group}"), "placed", result);
        }
    }
    let is_there = |picture: &ClusterSnapshot, command: &Command| match command {
        Command::CommitOffsets { group, offsets } => {
            let group = picture.group(group);
            let has = |(topic, partition, _): &(String, PartitionIndex, _)| {
                group.is_some_and(|group| group.offset(topic, *partition).is_some())
            };
            offsets.iter().all(has)
        }
        _ => true,
    };
    if report.has_failed() {
        return Ok(());
    }
    // Applying the file again must find them.
    let all_there = |picture: &ClusterSnapshot| commits.iter().all(|c| is_there(picture, c));
    way.until("the groups' offsets", all_there).await.map(drop)
}

async fn start_clients(way: &Way, file: &StartFile, report: &mut Report) -> Result<(), Failure> {
    if file.producers.is_empty() && file.consumers.is_empty() {
        return Ok(());
    }
    let picture = way.picture().await?;
    for missing in plan::consumers(file, &picture) {
        let about = match missing.plan.group() {
            Some(group) => format!("{} × consumer of group {group}", missing.members),
            None => format!("consumer of {}", missing.plan.subject()),
        };
        let plan = IsolatedPlan {
            consumer: missing.plan,
            isolation: missing.isolation,
        };
        let started = way.run(plan.start(missing.members));
        if let Some(done) = report.take(&about, "started", started.await) {
            report.made.consumers.extend(done.consumers);
        }
    }
    let made = if report.cleared {
        &[]
    } else {
        picture.made.as_slice()
    };
    let (start, stop) = plan::producers(file, &picture, made);
    way.run_all(stop.into_iter().map(|id| Command::StopProducer { id }))
        .await;
    for producer in start {
        let started = way.run(producer.start()).await;
        let about = format!("producer {}", producer.plan.name);
        if let Some(done) = report.take(&about, "started", started) {
            report.made.producers.extend(done.producer);
        }
    }
    Ok(())
}
