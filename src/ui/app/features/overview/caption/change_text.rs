//! The caption of a change. Its numbers are the present ones, so that they agree with the diagram.

use klar_base::ids::PartitionIndex;
use klar_base::word_lists::join_at_most;
use klar_diagnosis::faults::partitions_text;

use super::changes::{SeekDirection, TopicChange};
use crate::components::answer_card::CardText;
use crate::features::overview::explanation::{self, MAX_NAMED_ITEMS, consumers_text, record_rate};
use crate::features::overview::lag_causes::{self, backlog_sentence};
use crate::features::overview::members::MemberTraffic;
use crate::features::overview::traffic::TopicTraffic;

/// `None` if the diagram no longer bears the change out.
pub fn describe(change: &TopicChange, traffic: &TopicTraffic<'_>) -> Option<CardText> {
    let find = |id: &str| traffic.members.iter().find(|member| member.id == id);
    match change {
        TopicChange::Joined { member_id } => joined(traffic, find(member_id)?),
        TopicChange::Left { name, partitions } => left(traffic, name, partitions),
        TopicChange::Paused { member_id } => lag_causes::paused(traffic, find(member_id)?),
        TopicChange::Resumed { member_id } => {
            let member = find(member_id).filter(|member| member.is_running())?;
            let headline = format!("{} resumed.", member.name);
            Some(CardText::new(
                headline,
                backlog_sentence(traffic, &member.partitions),
            ))
        }
        TopicChange::SpeedChanged { member_id } => {
            let member = find(member_id).filter(|member| member.is_running())?;
            let headline = match member.max_rate() {
                Some(rate) => format!("{} now reads at most {}.", member.name, record_rate(rate)),
                None => format!("{} now reads as fast as it can.", member.name),
            };
            let text = CardText::new(headline, backlog_sentence(traffic, &member.partitions));
            lag_causes::too_slow(traffic, member).or(Some(text))
        }
        TopicChange::Moved(direction, partitions) => moved(
            traffic,
            *direction,
            &Vec::from_iter(partitions.iter().copied()),
        ),
        TopicChange::PartitionsAdded { before } => Some(CardText::new(
            format!(
                "{} went from {before} to {} partitions.",
                traffic.topic.name,
                traffic.partitions.len()
            ),
            "Old records stay where they are, but a key's new records may go to another partition.",
        )),
        // It only replaces the older reports, because the caption describes a reassignment for as long as it runs.
        TopicChange::ReassignmentStarted => None,
        TopicChange::OvertakenByRetention => lag_causes::overtaken(traffic),
    }
}

fn joined(traffic: &TopicTraffic<'_>, member: &MemberTraffic<'_>) -> Option<CardText> {
    let group = traffic.group?.name();
    if member.partitions.is_empty() {
        let text = CardText::new(
            format!("{} joined {group}.", member.name),
            consumers_text(traffic),
        );
        return explanation::idle_members(traffic).or(Some(text));
    }

    Some(CardText::new(
        format!(
            "{} joined {group}, and got {}.",
            member.name,
            partitions_text(&member.partitions)
        ),
        explanation::repetitions(traffic).unwrap_or_else(|| consumers_text(traffic)),
    ))
}

fn left(traffic: &TopicTraffic<'_>, name: &str, partitions: &[PartitionIndex]) -> Option<CardText> {
    // A snapshot does not show whether it left or was removed.
    let left = format!("{name} is no longer in {}.", traffic.group?.name());
    if let Some(empty) = lag_causes::no_members(traffic) {
        return Some(CardText {
            headline: left,
            detail: empty.headline,
            note: empty.detail,
        });
    }

    let was_its = |index: &PartitionIndex| partitions.binary_search(index).is_ok();
    let successors = traffic
        .members
        .iter()
        .filter(|member| member.partitions.iter().any(was_its));
    let taken = successors
        .clone()
        .flat_map(|member| member.partitions.iter().copied())
        .filter(was_its);
    if partitions.is_empty() || taken.count() < partitions.len() || traffic.is_shared() {
        return Some(CardText::new(left, consumers_text(traffic)));
    }

    let names = Vec::from_iter(successors.map(|member| &member.name));
    let names = join_at_most(&names, MAX_NAMED_ITEMS);
    Some(CardText::new(
        format!("{left} {names} took over {}.", partitions_text(partitions)),
        consumers_text(traffic),
    ))
}

fn moved(
    traffic: &TopicTraffic<'_>,
    direction: SeekDirection,
    partitions: &[PartitionIndex],
) -> Option<CardText> {
    let group = traffic.group?.name();
    let place = partitions_text(partitions);
    Some(CardText {
        headline: match direction {
            SeekDirection::Back => {
                format!("The offset of {group} moved back in {place}.")
            }
            SeekDirection::Forward => {
                format!("{group} was moved forward in {place}, and skipped records.")
            }
        },
        detail: backlog_sentence(traffic, partitions),
        note: "Only this group's offset moved. The records stay in the log.".to_owned(),
    })
}
