//! Finds records at which a copy would stop halfway: those that klar cannot read, and those that the target refuses.

use klar_base::ids::{Offset, PartitionIndex};
use klar_client::CallError;
use klar_formats::FieldRules;
use klar_inspect::{CopyState, Failure, Field, FieldChange, FieldRule};
use klar_wire::ErrorCode;

use super::Job;
use super::journal::Topic;
use super::settings::rule_against_compaction;
use super::slicing::split_off_ends;
use crate::transfers::reading::Spans;

/// Reads the first and the last record of each span, which fails if one of them has format 0 or 1.
///
/// A topic changes its format at one point of its logs, so both ends of a partition show what lies between them.
pub async fn read_ends(job: &Job<'_>, topic: &str, spans: &Spans) -> Result<(), Failure> {
    let mut firsts = spans.clone();
    let lasts = split_off_ends(&mut firsts, 1);
    for (from, end) in firsts.values_mut() {
        *end = (*from + 1).min(*end);
    }
    for ends in [firsts, lasts] {
        let mut records = job.read_slice(topic, ends);
        while job.source.wait(&mut records, |_| {}).await? {
            while records.next().is_some() {}
        }
    }
    Ok(())
}

/// Turns the failure to read an old record format into an obstacle, and passes every other one on.
pub fn old_format_obstacle(mut failure: Failure) -> Result<String, Failure> {
    let old_format = CallError::broker(ErrorCode::UnsupportedForMessageFormat.code(), None);
    if failure.name != old_format.name() {
        return Err(failure);
    }
    failure.what_to_do = "Choose a time range without such records (--from-time)".into();
    Ok(failure.sentence())
}

/// Checks a topic that is compacted on the target, where every record needs a key.
pub async fn check_compacted(
    job: &Job<'_>,
    topic: &mut Topic,
    obstacles: &mut Vec<String>,
) -> Result<(), Failure> {
    let (plan, exists) = (&job.order.plan, topic.forecast.exists);
    let drop_key = FieldRule {
        field: Field::Key(String::new()),
        change: FieldChange::Drop,
    };
    let place = format!("{} on {}", topic.to(), job.order.to.name);
    let (compacted, what_to_do) = if exists {
        ("is compacted", "Choose another name.")
    } else {
        (
            "would be compacted",
            "Copy into a topic that is not compacted (--topic-config cleanup.policy=delete).",
        )
    };
    let harmful_rule = rule_against_compaction(plan);
    let refused_rule = plan.rules.iter().find(|rule| **rule == drop_key);
    if let Some(rule) = refused_rule.or(harmful_rule.filter(|_| exists)) {
        let harm = describe_harm(rule);
        obstacles.push(format!("{place} {compacted}, and {harm}. {what_to_do}"));
    } else if let Some((partition, offset)) = first_without_key(job, topic).await? {
        let source = topic.from();
        obstacles.push(format!(
            "{place} {compacted} and needs keys, but {source}-{partition} has a record without one at offset \
             {offset}. {what_to_do}"
        ));
    } else if harmful_rule.is_some() {
        let warning =
            "The rules make keys equal or values null, so compaction may remove these records.";
        topic.forecast.warnings.push(warning.into());
    }
    Ok(())
}

/// Names a rule that does not go with compaction, and what it would do.
fn describe_harm(FieldRule { field, change }: &FieldRule) -> String {
    let (option, effect) = match (change, field) {
        (FieldChange::Drop, Field::Key(path)) if path.is_empty() => {
            ("--drop", "removes the keys that it needs")
        }
        (FieldChange::Drop, Field::Value(_)) => ("--drop", "turns every record into a tombstone"),
        (FieldChange::Drop, _) => ("--drop", "can make different keys equal"),
        _ => ("--replace", "can make different keys equal"),
    };
    format!("the rule `{option} {field}` {effect}")
}

/// Reads the whole slice. A compacted source proves nothing, because it may have had another policy before.
async fn first_without_key(
    job: &Job<'_>,
    topic: &Topic,
) -> Result<Option<(PartitionIndex, Offset)>, Failure> {
    let plan = &job.order.plan;
    let mut rules = FieldRules::new(&plan.rules, &[]);
    let show = |looked_at| (job.show)(CopyState::Planning { looked_at });
    let mut records = job.read_slice(topic.from(), topic.spans(|lane| Some(lane.span)));
    while job.source.wait(&mut records, show).await? {
        while let Some((offset, record)) = records.next() {
            let partition = record.partition.unwrap_or_default();
            // A record that the copy leaves out needs no key.
            if record.key.is_none() && (!plan.skip_unreadable || rules.apply(record).is_ok()) {
                return Ok(Some((partition, offset)));
            }
        }
    }
    Ok(None)
}
