//! Actions of the Groups view.

use std::sync::Arc;

use egui::Key;
use klar_base::ids::PartitionIndex;
use klar_inspect::{Command, GroupSnapshot};

use super::{Action, Keys, next_row, previous_row};
use crate::query::consumers::stoppable;
use crate::query::groups::can_join;
use crate::scene::Scene;
use crate::state::{Dialog, GroupTab};

const GROUP: &str = "Groups";

pub const ACTIONS: &[Action] = &[
    next_row(GROUP, shows_rows),
    previous_row(GROUP, shows_rows),
    Action {
        name: "Open the selected group",
        group: GROUP,
        keys: Some(Keys::plain(Key::Enter)),
        can: |scene| scene.state.open_group.is_none() && scene.state.selection.group().is_some(),
        run: |scene| {
            if let Some(group) = scene.state.selection.group().map(str::to_owned) {
                scene.state.open_group(&group);
            }
        },
    },
    Action {
        name: "Reset this group's offsets",
        group: GROUP,
        keys: Some(Keys::plain(Key::R)),
        can: can_change,
        run: |scene| {
            if let Some(group) = chosen(scene) {
                scene.state.open_reset(&group);
            }
        },
    },
    Action {
        name: "Add a member to this group",
        group: GROUP,
        keys: Some(Keys::shift(Key::C)),
        can: |scene| can_change(scene) && joinable(scene).is_some(),
        run: |scene| {
            if let Some(group) = joinable(scene) {
                scene.state.add_member(&group);
            }
        },
    },
    Action {
        name: "Stop klar's own members of this group",
        group: GROUP,
        keys: None,
        can: |scene| scene.abilities.produce && !own_members(scene).is_empty(),
        run: |scene| {
            for id in own_members(scene) {
                scene.send(Command::StopConsumer { id });
            }
        },
    },
    Action {
        name: "Delete this group",
        group: GROUP,
        keys: Some(Keys::shift(Key::Delete).on_view()),
        can: can_change,
        run: |scene| scene.state.dialog = chosen(scene).map(Dialog::DeleteGroup),
    },
    Action {
        name: "Delete this group's offset of the selected partition",
        group: GROUP,
        keys: None,
        can: |scene| can_change(scene) && offset(scene).is_some(),
        run: |scene| scene.state.dialog = offset(scene),
    },
    Action {
        name: "Assignment tab",
        group: GROUP,
        keys: None,
        can: shows_group,
        run: |scene| scene.state.group_tab = GroupTab::Assignment,
    },
    Action {
        name: "Offsets tab",
        group: GROUP,
        keys: None,
        can: shows_group,
        run: |scene| scene.state.group_tab = GroupTab::Offsets,
    },
    Action {
        name: "Rebalances tab",
        group: GROUP,
        keys: None,
        can: shows_group,
        run: |scene| scene.state.group_tab = GroupTab::Rebalances,
    },
];

/// Rows that the arrows walk through are in sight.
fn shows_rows(scene: &Scene<'_>) -> bool {
    let tab = scene.state.group_tab;
    scene.state.open_group.is_none() || tab != GroupTab::Rebalances
}

/// The group that is open or selected.
fn chosen(scene: &Scene<'_>) -> Option<String> {
    let state = &scene.state;
    let name = state.open_group.as_deref().or(state.selection.group())?;
    scene.picture.group(name).map(|group| group.group.clone())
}

fn joinable(scene: &Scene<'_>) -> Option<Arc<GroupSnapshot>> {
    let group = scene.picture.group(&chosen(scene)?)?;
    can_join(group).then(|| Arc::clone(group))
}

/// klar's own consumers in the chosen group, by their ids.
fn own_members(scene: &Scene<'_>) -> Vec<u64> {
    let group = chosen(scene).unwrap_or_default();
    let own = stoppable(&group, scene.picture);
    own.into_iter().map(|one| one.id).collect()
}

fn can_change(scene: &Scene<'_>) -> bool {
    scene.abilities.change_topics && chosen(scene).is_some()
}

/// The dialog about what the open group committed for the selected partition.
fn offset(scene: &Scene<'_>) -> Option<Dialog> {
    let group = scene.picture.group(scene.state.open_group.as_deref()?)?;
    let (topic, index) = selected_offset(scene, group)?;
    Some(Dialog::DeleteOffset(group.group.clone(), topic, index))
}

fn shows_group(scene: &Scene<'_>) -> bool {
    scene.state.open_group.is_some()
}

/// The selected partition, if this group has committed something for it.
pub fn selected_offset(
    scene: &Scene<'_>,
    group: &GroupSnapshot,
) -> Option<(String, PartitionIndex)> {
    let selection = &scene.state.selection;
    let (topic, index) = (selection.topic()?, selection.partition()?);
    group.offset(topic, index)?;
    Some((topic.to_owned(), index))
}
