//! Finds out what a copy will do and what blocks it, without writing anything.

use std::collections::BTreeSet;

use klar_base::ids::{ProducerEpoch, ProducerId};
use klar_inspect::amounts::{count, counted};
use klar_inspect::{CopyForecast, CopyTopic, Failure, TopicForecast};
use ring::rand::{SecureRandom as _, SystemRandom};

use super::journal::{Journal, JournalFile, Lane, Topic, journals};
use super::{Job, failure, groups, refusals, settings, slicing};
use crate::transfers::reading::length;

/// Partitions in one copy: the whole journal is written for every round of batches.
const MAX_PARTITIONS: usize = 10_000;
/// Brokers create these when they first need them, so a target may not have them yet.
const INTERNAL: [&str; 3] = [
    "__consumer_offsets",
    "__transaction_state",
    "__share_group_state",
];

pub async fn plan(job: &mut Job<'_>) -> Result<(CopyForecast, Journal, JournalFile), Failure> {
    let clusters = [&*job.source.cluster_id, &*job.target.cluster_id];
    let file = JournalFile::find(&job.order.data_dir, clusters, &job.order.plan)?;
    let unfinished = if job.order.start_over {
        None
    } else {
        file.journal()?
    };
    let mut forecast = CopyForecast::default();
    let mut journal = match unfinished {
        Some(journal) => resume(job, journal, &mut forecast).await?,
        None => begin(job, &mut forecast).await?,
    };
    journal.plan.skip_unreadable = job.order.plan.skip_unreadable;
    forecast.groups = groups::forecast(job, &journal, &mut forecast.obstacles).await?;
    Ok((forecast, journal, file))
}

async fn begin(job: &mut Job<'_>, forecast: &mut CopyForecast) -> Result<Journal, Failure> {
    let mut secret = [0; 32];
    let filled = SystemRandom::new().fill(&mut secret);
    filled.map_err(|_| failure("NOT_COPIED", "the system gave no random bytes", "Try again"))?;
    let mut journal = Journal {
        from: job.order.from.name.clone(),
        to: job.order.to.name.clone(),
        plan: job.order.plan.clone(),
        secret,
        producer: (ProducerId::NONE, ProducerEpoch(0)),
        topics: Vec::new(),
    };
    let obstacles = &mut forecast.obstacles;
    for names in topic_names(job, obstacles).await? {
        journal
            .topics
            .extend(plan_topic(job, names, obstacles).await?);
        if journal.lanes().count() > MAX_PARTITIONS {
            let most = count(MAX_PARTITIONS as u64);
            let what = format!("one copy takes at most {most} partitions");
            return Err(failure("CANNOT_COPY", what, "Copy fewer topics at a time"));
        }
    }
    groups::read_commits(job, &mut journal, obstacles).await?;
    slicing::try_rules(job, &mut journal, obstacles).await?;
    let topics = journal.topics.iter();
    forecast.topics = topics.map(|topic| topic.forecast.clone()).collect();
    if !job.order.start_over {
        find_unfinished(job, forecast).await?;
    }
    Ok(journal)
}

/// A changed option makes another plan. Appending that to the first one's records would double them.
async fn find_unfinished(job: &mut Job<'_>, forecast: &mut CopyForecast) -> Result<(), Failure> {
    for other in journals(&job.order.data_dir).flat_map(|journal| journal.topics) {
        let name = other.to();
        let is_shared = forecast
            .topics
            .iter()
            .any(|one| one.exists && one.topic.to == name);
        if is_shared && job.target.topic(name).await?.map(|now| now.topic_id) == other.target_id {
            forecast.meets_unfinished = true;
            let obstacle = format!(
                "An unfinished copy with other options has written to {name}, so this one may double records. \
                 Resume that copy, delete the topic, or start over (--start-over)."
            );
            forecast.obstacles.insert(0, obstacle);
        }
    }
    Ok(())
}

async fn topic_names(
    job: &mut Job<'_>,
    obstacles: &mut Vec<String>,
) -> Result<Vec<CopyTopic>, Failure> {
    let mut topics = job.order.plan.topics.clone();
    if topics.is_empty() {
        let all = job.source.metadata(None).await?.topics.into_iter();
        let all = all.filter(|topic| !topic.is_internal);
        let names: BTreeSet<String> = all.filter_map(|topic| topic.name).collect();
        topics.extend(names.iter().map(|name| CopyTopic::named(name)));
    }
    if topics.is_empty() {
        obstacles.push(format!("{} has no topics.", job.order.from.name));
    }
    let is_one_cluster = job.source.cluster_id == job.target.cluster_id;
    let mut targets = BTreeSet::new();
    for CopyTopic { to, .. } in &topics {
        if !targets.insert(to.replace('.', "_")) {
            obstacles.push(format!(
                "{to} is the target of two topics. Name each once; '.' and '_' count as the same."
            ));
        }
        // Clusters from one container image share an id, so the topics' ids decide.
        if is_one_cluster && topics.iter().any(|topic| topic.from == *to) {
            let both = job.source.topic(to).await?.zip(job.target.topic(to).await?);
            if both.is_some_and(|(source, target)| source.topic_id == target.topic_id) {
                obstacles.push(format!(
                    "{to} is both source and target. Choose another name or cluster."
                ));
            }
        }
    }
    Ok(topics)
}

async fn plan_topic(
    job: &mut Job<'_>,
    names: CopyTopic,
    obstacles: &mut Vec<String>,
) -> Result<Option<Topic>, Failure> {
    let Some(source) = job.source.topic(&names.from).await? else {
        obstacles.push(format!(
            "{} has no topic {}.",
            job.order.from.name, names.from
        ));
        return Ok(None);
    };
    let target = job.target.topic(&names.to).await?;
    if source.is_internal
        || INTERNAL.contains(&names.to.as_str())
        || target.as_ref().is_some_and(|topic| topic.is_internal)
    {
        obstacles.push(format!("{names}: internal topics cannot be copied."));
        return Ok(None);
    }
    let mut forecast = TopicForecast {
        topic: names,
        exists: target.is_some(),
        partitions: source.partitions.len() as u64,
        ..TopicForecast::default()
    };
    let readable = async {
        let spans = slicing::choose(job, &source, &mut forecast).await?;
        refusals::read_ends(job, &forecast.topic.from, &spans).await?;
        Ok::<_, Failure>(spans)
    };
    let spans = match readable.await {
        Ok(spans) => spans,
        Err(failure) => {
            obstacles.push(refusals::old_format_obstacle(failure)?);
            return Ok(None);
        }
    };
    let mut topic = Topic {
        forecast,
        source_id: source.topic_id,
        target_id: None,
        deferred: Vec::new(),
        lost_records: false,
        lanes: Default::default(),
    };
    for (partition, span) in spans {
        let lane: &mut Lane = topic.lanes.entry(partition).or_default();
        (lane.span, lane.done.next) = (span, span.0);
    }
    let in_force = match &target {
        Some(target) => settings::of_existing(job, &mut topic, target, obstacles).await?,
        None => settings::of_new(job, &mut topic, &source, obstacles).await?,
    };
    if settings::is_compacted(&in_force) {
        refusals::check_compacted(job, &mut topic, obstacles).await?;
    }
    settings::warn_of_retention(job, &mut topic, &in_force).await?;
    Ok(Some(topic))
}

/// Offsets mean nothing in a topic that was deleted and created again, so its id must be the same (KIP-516).
async fn resume(
    job: &mut Job<'_>,
    journal: Journal,
    forecast: &mut CopyForecast,
) -> Result<Journal, Failure> {
    forecast.resumes_after = Some(journal.progress().records);
    for topic in &journal.topics {
        for (session, name, id) in [
            (&mut job.source, topic.from(), Some(topic.source_id)),
            (&mut job.target, topic.to(), topic.target_id),
        ] {
            if id.is_some() && session.topic(name).await?.map(|now| now.topic_id) != id {
                forecast.obstacles.push(format!(
                    "{name} was deleted on {} after this copy began. Start over (--start-over).",
                    session.end.name
                ));
            }
        }
        let mut shown = topic.forecast.clone();
        shown.exists |= topic.target_id.is_some();
        if forecast.obstacles.is_empty() {
            shown.warnings.extend(expired(job, topic).await?);
        }
        forecast.topics.push(shown);
    }
    Ok(journal)
}

async fn expired(job: &Job<'_>, topic: &Topic) -> Result<Option<String>, Failure> {
    let logs = job.source.logs(topic.from()).await?;
    let lanes = topic.lanes.values().zip(logs.values());
    let lost = lanes.map(|(lane, log)| length(lane.done.next, log.0.min(lane.span.1)));
    let lost = Some(lost.sum()).filter(|lost| *lost > 0);
    Ok(lost.map(|lost| {
        let lost = counted(lost, "record");
        format!("The source has deleted up to {lost} that this copy had not reached.")
    }))
}
