//! The hint about a run that has probably misspelt the name of a topic.

use klar_model::EventKind;

use super::hints::RunHint;
use super::story::RunStory;
use crate::problems::search::{ProblemSearch, SETTLING_MS, subscribes_to};
use crate::problems::topics::{auto_creation_clause, similar_topic_with_records, was_auto_created};

pub(super) fn similar_topic(search: &ProblemSearch<'_>, story: &RunStory<'_>) -> Option<RunHint> {
    created_similar_topic(search, story).or_else(|| reads_similar_topic(search, story))
}

/// The topic may be older than the run, because an earlier run with the same mistake has created it.
fn reads_similar_topic(search: &ProblemSearch<'_>, story: &RunStory<'_>) -> Option<RunHint> {
    let requested = &story.totals.facts.requested_topics;
    let (topic, near) = story.known_readings(search).find_map(|reading| {
        let near = similar_topic_with_records(search, reading.topic)?;
        let uses_both = requested.iter().any(|name| name == near);

        // A group that subscribes to the topic has the warning `misspelt-topic` instead.
        let names = story.totals.activity.groups.iter();
        let mut groups = names.filter_map(|name| search.snapshot.group(name));
        let is_subscribed = groups.any(|group| subscribes_to(group, reading.topic));
        (!uses_both && !is_subscribed).then_some((reading.topic, near))
    })?;

    // A program that has just started may be about to use the other topic too.
    if story.ended.is_none() && !search.has_settled(story.run.started.plus_ms(SETTLING_MS)) {
        return None;
    }

    let origin = auto_creation_clause(search, topic);
    Some(RunHint {
        label: "may read the wrong topic".to_owned(),
        fact: format!("asked for {topic}, which {origin}has never had a record."),
        cause: Some(format!("Did you mean {near}?")),
        topic: Some(topic.to_owned()),
        ..RunHint::default()
    })
}

/// The creation alone is weak evidence, so it counts only once the run can no longer use the other topic.
fn created_similar_topic(search: &ProblemSearch<'_>, story: &RunStory<'_>) -> Option<RunHint> {
    story.ended?;
    let snapshot = search.snapshot;
    let requested = &story.totals.facts.requested_topics;

    let events = snapshot
        .events
        .iter()
        .rev()
        .take_while(|event| event.time >= story.run.started);
    let created = Vec::from_iter(events.filter_map(|event| match &event.kind {
        EventKind::TopicCreated { topic, .. } => Some(topic),
        _ => None,
    }));

    let mut candidates = created.iter().filter(|topic| requested.contains(topic));
    let (topic, near, origin) = candidates.find_map(|&topic| {
        let mut others = search.topic_names.similar_to(topic).into_iter();
        let near = others.find(|other| !requested.iter().any(|name| name == other))?;
        if was_auto_created(snapshot, topic)? {
            return Some((topic, near, "was created automatically"));
        }

        // A script that only sets up topics, or that creates both, has chosen their names.
        story.totals.facts.last_request("CreateTopics")?;
        let activity = &story.totals.activity;
        let mut used = activity.produced.iter().chain(&activity.fetched);
        let is_suspect =
            used.any(|used| *used.topic == **topic) && !created.iter().any(|name| *name == near);
        is_suspect.then_some((topic, near, "it had created"))
    })?;

    Some(RunHint {
        label: "used a new topic".to_owned(),
        fact: format!("asked for {topic}, which {origin}."),
        cause: Some(format!("Did you mean {near}?")),
        topic: Some(topic.clone()),
        ..RunHint::default()
    })
}
