//! Describes a group and its members for their pages.

use klar_model::{ClusterSnapshot, ConsumerState, GroupMember, GroupSnapshot, GroupState};
use klar_query::any_group::AnyGroup;
use klar_query::groups::{client_software, host, state_label};
use klar_query::{consumers, format};

/// A member's flags, client software and host.
pub fn member_subtitle(
    snapshot: &ClusterSnapshot,
    group: &GroupSnapshot,
    member: &GroupMember,
) -> String {
    let mut facts = Vec::new();
    if let Some(own) = snapshot.own_member(&group.group, &member.id) {
        facts.push("klar's own".to_owned());
        if own.state != ConsumerState::Running {
            facts.push(consumers::state_label(own.state).to_owned());
        }
    }
    if member.instance.is_some() {
        facts.push("static".to_owned());
    }
    if let Some(software) = client_software(snapshot, &member.client_id) {
        facts.push(software.to_owned());
    }
    facts.push(host(member).to_owned());
    facts.join(" · ")
}

/// The words beside a group's name, while it has no coordinator or is rebalancing.
pub fn subtitle(group: &GroupSnapshot) -> String {
    if group.orphaned {
        return format!("no coordinator; the last was broker {}", group.coordinator);
    }
    match group.typed_state() {
        GroupState::Stable | GroupState::Empty => String::new(),
        _ => state_label(&group.state),
    }
}

/// Why members without partitions have none; `None` when all have some.
pub fn idle_members_explanation(
    group: &GroupSnapshot,
    snapshot: &ClusterSnapshot,
    names: &[String],
) -> Option<String> {
    let idle = group.members.iter().zip(names);
    let idle: Vec<(&GroupMember, &String)> = idle
        .filter(|(member, _)| member.owned().all(|a| a.partitions.is_empty()))
        .collect();
    let (first, name) = idle.first()?;
    let who = match idle.len() {
        1 => format!("{name} has no partitions"),
        2 => format!("{name} and {} have no partitions", idle[1].1),
        several => format!("{name} and {} others have no partitions", several - 1),
    };
    if !group.is_stable() {
        let state = state_label(&group.state);
        return Some(format!(
            "{who} yet: the group is {state}, and partitions are assigned when the rebalance completes."
        ));
    }
    let topics = &first.subscribed;
    let found = |name: &String| snapshot.topic(name);
    let missing: Vec<&str> = topics
        .iter()
        .filter(|name| found(name).is_none())
        .map(String::as_str)
        .collect();
    if topics.is_empty() {
        return Some(format!("{who}: it is not subscribed to any topic."));
    }
    if missing.len() == topics.len() {
        let missing = missing.join(", ");
        return Some(format!("{who}: {missing} does not exist."));
    }
    let counts = topics.iter().filter_map(found).map(|topic| {
        let partitions = topic.partitions.len() as u64;
        format!(
            "{} has {}",
            topic.name,
            format::pluralize(partitions, "partition")
        )
    });
    let counts: Vec<String> = counts.collect();
    let rule = "a partition has at most one owner in a group. Add partitions to give it work.";
    let them = match idle.len() {
        1 => rule.to_owned(),
        _ => rule.replace("give it work", "give them work"),
    };
    Some(format!("{who}: {}, and {them}", counts.join(", ")))
}

/// `group.initial.rebalance.delay.ms` of a group's coordinator.
pub fn rebalance_delay<'a>(
    group: &GroupSnapshot,
    snapshot: &'a ClusterSnapshot,
) -> Option<&'a str> {
    let mut brokers = snapshot.brokers.iter();
    let broker = brokers.find(|broker| broker.id == group.coordinator)?;
    let mut settings = broker.settings.iter();
    let found = settings.find(|(name, ..)| name == "group.initial.rebalance.delay.ms");
    found.map(|(_, value, _)| value.as_str())
}

/// The groups that the list's filter finds, by name.
pub fn matching_groups<'a>(snapshot: &'a ClusterSnapshot, filter: &str) -> Vec<AnyGroup<'a>> {
    let wanted = filter.trim().to_lowercase();
    let mut groups = Vec::from_iter(AnyGroup::all(snapshot));
    groups.retain(|group| matches_filter(*group, &wanted));
    groups.sort_by_key(|group| group.name());
    groups
}

/// Whether a group has this text, in lower case, in its name, its state or its members' client ids, or is of this type.
fn matches_filter(group: AnyGroup<'_>, wanted: &str) -> bool {
    let has = |text: &str| text.to_lowercase().contains(wanted);
    wanted.is_empty()
        || has(group.name())
        || group.type_label() == wanted
        || has(&state_label(group.state()))
        || group.members().any(|(_, client_id, _)| has(client_id))
}
