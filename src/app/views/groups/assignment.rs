//! The Assignment tab: who reads what, why some read nothing, and the lag over time.

use std::sync::Arc;

use egui::Ui;
use klar_inspect::{GroupLag, GroupSnapshot};

use super::{lag_chart, matrix};
use crate::actions::help;
use crate::query::groups::{idle_sentence, member_names, partitions};
use crate::query::nothing::{Help, Nothing, all_read, no_offsets};
use crate::query::reported;
use crate::scene::Scene;
use crate::state::Selection;
use crate::theme::{group as measure, space};
use crate::views::topics::stepped;
use crate::widgets;

/// The most of the tab's height that members take.
const MEMBERS_SHARE: f32 = 0.62;
/// A heading, a legend and what is between them.
const AROUND_CHART: f32 = 64.0;

pub fn draw(ui: &mut Ui, scene: &mut Scene<'_>, group: &Arc<GroupSnapshot>) {
    let picture = Arc::clone(scene.picture);
    let shown = partitions(group, &picture);
    let names = member_names(group);
    let whole = ui.available_height();
    walk(scene, group);
    for of_topic in shown.chunk_by(|a, b| a.topic == b.topic) {
        scene.sight_topic(of_topic[0].topic);
    }
    if group.members.is_empty() {
        let reason = if shown.is_empty() {
            no_offsets(&picture, group)
        } else {
            Nothing {
                why: "Nobody is in this group: its offsets stay, and who joins it next goes on from them."
                    .to_owned(),
                helps: Help::AddMember(group.group.clone()),
            }
        };
        say(ui, scene, &reason);
        ui.add_space(space::XS);
    }
    if !shown.is_empty() || !group.members.is_empty() {
        matrix::draw(ui, scene, group, &shown, &names, whole * MEMBERS_SHARE);
    }
    if let Some(sentence) = idle_sentence(group, &picture, &names) {
        ui.add_space(space::S);
        widgets::paragraph(ui, &sentence);
    } else if let Some(reason) = all_read(&picture, group)
        .filter(|_| reported::has_lag(&picture, group) && is_quiet(scene, &shown))
    {
        ui.add_space(space::S);
        if widgets::nothing_in_short(ui, &reason, scene.abilities.change_topics) {
            scene.state.open_reset_to_start(&group.group);
        }
    }
    let height = ui.available_height() - AROUND_CHART;
    if shown.is_empty() || height < measure::CHART_LEAST {
        return;
    }
    ui.add_space(space::S);
    lag_chart::draw(ui, scene, group, &shown, height);
}

/// A reason above the partitions, with what helps.
fn say(ui: &mut Ui, scene: &mut Scene<'_>, reason: &Nothing) {
    let can = help::can(scene, &reason.helps);
    if widgets::nothing_in_short(ui, reason, can) {
        help::give(scene, &reason.helps);
    }
}

/// Nobody writes to what the group reads.
fn is_quiet(scene: &Scene<'_>, shown: &[GroupLag<'_>]) -> bool {
    let mut topics = shown.chunk_by(|a, b| a.topic == b.topic);
    topics.all(|of_topic| {
        let topic = scene.topic(of_topic[0].topic);
        topic.is_none_or(|topic| {
            scene.written(&topic).is_some() && scene.topic_rate(&topic).0 == 0.0
        })
    })
}

/// The arrows walk through the members.
fn walk(scene: &mut Scene<'_>, group: &GroupSnapshot) {
    let step = std::mem::take(&mut scene.state.row_step);
    if step == 0 || group.members.is_empty() {
        return;
    }
    let selected = match &scene.state.selection {
        Selection::Member(_, id) => group.members.iter().position(|m| m.id == *id),
        _ => None,
    };
    let next = stepped(selected, step, group.members.len());
    let id = group.members[next].id.clone();
    let member = Selection::Member(group.group.clone(), id);
    scene.state.select(member);
}
