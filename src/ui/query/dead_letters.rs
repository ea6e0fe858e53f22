//! What is known about a topic's dead letters. It comes from a sample, so the topic may hold other records too.

use std::collections::BTreeSet;

use klar_base::ids::Time;
use klar_model::{BrowseRow, ClusterSnapshot, DeadLetterSample, TopicSnapshot};

/// How long after its last dead letter a topic counts as filling.
pub const FILLING_MS: i64 = 60_000;
const SAMPLED_ROWS: usize = 50;

fn samples(topic: &TopicSnapshot) -> impl Iterator<Item = &DeadLetterSample> {
    topic
        .partitions
        .iter()
        .filter_map(|partition| partition.dead_letters.as_deref())
}

pub fn failure_text(row: &BrowseRow) -> Option<&str> {
    Some(&row.dead_letter.as_ref()?.failed_with)
}

pub fn has_dead_letters(topic: &TopicSnapshot) -> bool {
    samples(topic).next().is_some()
}

/// If the topic is filling: a sentence about its latest dead letter.
pub fn filling_text(topic: &TopicSnapshot, now: Time) -> Option<String> {
    let latest = samples(topic).max_by_key(|sample| sample.arrived_at)?;
    let is_recent = now < latest.arrived_at?.plus_ms(FILLING_MS);

    is_recent.then(|| match &latest.letter.origin {
        Some(origin) => format!("A dead letter from {origin} arrived in the last minute."),
        None => "A dead letter arrived in the last minute.".to_owned(),
    })
}

/// `dead letters from orders`, from the brokers' samples and the table's first rows.
pub fn origins_text(snapshot: &ClusterSnapshot, topic: &TopicSnapshot) -> Option<String> {
    let search = snapshot
        .browse
        .iter()
        .filter(|search| search.query.topic == topic.name);
    let rows = search.flat_map(|search| search.rows.iter().take(SAMPLED_ROWS));
    let origins: BTreeSet<_> = rows
        .filter_map(|row| row.dead_letter.as_deref())
        .chain(samples(topic).map(|sample| &sample.letter))
        .map(|letter| letter.origin.as_deref())
        .filter(|origin| *origin != Some(&topic.name))
        .collect();

    Some(match Vec::from_iter(origins)[..] {
        [] => return None,
        [Some(only)] => format!("dead letters from {only}"),
        [.., Some(_), Some(_)] => "dead letters from several topics".to_owned(),
        _ => "dead letters".to_owned(),
    })
}
