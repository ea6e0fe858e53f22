//! A consumer group's facts, and one member's.

use std::sync::Arc;

use egui::Ui;
use klar_inspect::{ClusterSnapshot, ConsumerSnapshot, ConsumerState, GroupMember, GroupSnapshot};

use super::{gone, header, what_just_happened};
use crate::panels::consume_running::state_badge;
use crate::query::consumers::numbers;
use crate::query::groups::{self, host, kind_word, lag_total, member_names, state_words};
use crate::scene::Scene;
use crate::state::Selection;
use crate::{format, widgets};

/// Offsets listed that wait for a transaction.
const PENDING_LISTED: usize = 4;

pub fn draw(ui: &mut Ui, scene: &mut Scene<'_>, name: &str) {
    let Some(group) = scene.picture.group(name).cloned() else {
        let sentence = "This group is gone: it was deleted, or had no members and no offsets left.";
        gone(ui, name, "group", sentence);
        return;
    };
    header(ui, name, "group");
    widgets::facts(ui, |facts| {
        if scene.is_remote() {
            return super::remote::group(facts, scene.picture, &group);
        }
        facts.text("Type", kind_word(group.kind));
        facts.text("State", &state_words(&group.state));
        if let Some(since) = group.changed() {
            facts.mono("Since", &format::moment(scene.now, since.as_ms()));
        }
        facts.mono("Generation", &group.generation.to_string());
        if !group.assignor.is_empty() {
            facts.text("Assignor", &group.assignor);
        }
        facts.mono("Members", &format::count(group.members.len() as u64));
        let lag = lag_total(&group, scene.picture);
        facts.mono("Lag", &format::signed(lag));
        let receives = groups::receives_total(&group, scene.picture);
        facts.mono("To receive", &format::signed(receives));
        if receives < lag {
            facts.mono("Deleted unread", &format::signed(lag - receives));
        }
        facts.mono("Offsets", &format::count(group.offsets.len() as u64));
        facts.mono("Coordinator", &format!("broker {}", group.coordinator));
        facts.mono("Offsets partition", &group.offsets_partition.to_string());
        if !group.protocol_type.is_empty() {
            facts.text("Protocol type", &group.protocol_type);
        }
    });
    pending(ui, scene.picture, &group);
    what_just_happened(ui, scene, None, |event| event.kind.of_group() == Some(name));
    if scene.state.open_group.as_deref() != Some(name) {
        widgets::divider(ui);
        if widgets::primary_button(ui, "Open group").clicked() {
            scene.state.open_group(name);
        }
    }
}

/// Offsets that wait for a transaction to commit.
fn pending(ui: &mut Ui, picture: &ClusterSnapshot, group: &GroupSnapshot) {
    if group.pending.is_empty() {
        return;
    }
    widgets::divider(ui);
    widgets::heading(ui, "Pending offsets");
    for one in group.pending.iter().take(PENDING_LISTED) {
        let place = format!("{}-{}", one.topic, one.partition);
        let offset = format::signed(one.offset.0);
        let whose = groups::transaction_of(picture, one.producer_id);
        let sentence = format!("{place} moves to {offset} once {whose} commits.");
        widgets::paragraph(ui, &sentence);
    }
    let more = group.pending.len().saturating_sub(PENDING_LISTED);
    if more > 0 {
        widgets::small(ui, &format!("And {} more.", format::count(more as u64)));
    }
}

/// One member of a group.
pub fn member(ui: &mut Ui, scene: &mut Scene<'_>, group: &str, id: &str) {
    let found = scene.picture.group(group).cloned();
    let place = |group: &Arc<GroupSnapshot>| group.members.iter().position(|m| m.id == id);
    let Some((group, at)) = found.and_then(|group| place(&group).map(|at| (group, at))) else {
        gone(
            ui,
            groups::id_end(id),
            "member",
            "This member has left its group.",
        );
        return;
    };
    let member = &group.members[at];
    header(ui, &member_names(&group)[at], "member");
    widgets::facts(ui, |facts| {
        facts.mono("Member id", &member.id);
        facts.text("Client id", &member.client_id);
        if let Some(software) = groups::software(scene.picture, &member.client_id) {
            facts.text("Software", software);
        }
        facts.mono("Host", host(member));
        facts.text("Protocol", groups::kind_word(member.protocol));
        let instance = member.instance.as_deref();
        facts.text(
            "Static",
            instance.unwrap_or("no, it has no group.instance.id"),
        );
        if group.leader.as_deref() == Some(member.id.as_str()) {
            facts.text("Group leader", "yes, it decides who reads what");
        }
        facts.text("Subscribed", &member.subscribed.join(", "));
        facts.mono("Owns", &owns(member));
        if scene.is_remote() {
            if member.epoch >= 0 {
                facts.mono("Generation", &member.epoch.to_string());
            }
            return;
        }
        let session = u64::try_from(member.session_timeout_ms).unwrap_or(0);
        facts.mono("Session", &format::duration_ms(session));
        let rebalance = u64::try_from(member.rebalance_timeout_ms).unwrap_or(0);
        facts.mono("Rebalance", &format::duration_ms(rebalance));
        facts.mono("Generation", &member.epoch.to_string());
    });
    if let Some(own) = scene.picture.own_member(&group.group, id).cloned() {
        own_state(ui, scene, &own);
        return;
    }
    let sentence = if scene.is_remote() {
        "The cluster does not report a member's timeouts, or its position between commits."
    } else {
        "It has to be heard within its session timeout, and to join again within its rebalance timeout."
    };
    ui.add_space(crate::theme::space::S);
    widgets::paragraph(ui, sentence);
}

/// A member that klar runs itself: how it stands.
fn own_state(ui: &mut Ui, scene: &mut Scene<'_>, own: &ConsumerSnapshot) {
    widgets::divider(ui);
    ui.horizontal(|ui| {
        if widgets::link(ui, "klar's own consumer").clicked() {
            scene.state.select(Selection::Consumer(own.id));
        }
        state_badge(ui, own.state);
    });
    let sentence = match own.state {
        ConsumerState::Crashed => {
            "It is not there any more, but nobody told its coordinator, which waits for it until its session is over."
                .to_owned()
        }
        _ => numbers(scene.picture, scene.consumer_rate(own), own),
    };
    widgets::paragraph(ui, &sentence);
}

/// `orders 0, 1; clicks 4`.
fn owns(member: &GroupMember) -> String {
    let topic = |assigned: &klar_inspect::TopicPartitions| {
        let partitions = assigned.partitions.iter().map(ToString::to_string);
        let partitions: Vec<String> = partitions.collect();
        format!("{} {}", assigned.topic, partitions.join(", "))
    };
    if member.owned().all(|a| a.partitions.is_empty()) {
        "nothing".to_owned()
    } else {
        let topics: Vec<String> = member.owned().map(topic).collect();
        topics.join("; ")
    }
}
