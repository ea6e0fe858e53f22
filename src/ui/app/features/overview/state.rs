//! What Overview keeps between frames: the chosen group, the flag that is being moved, and its menus' fields.

use std::cmp::Reverse;

use klar_base::ids::{Offset, PartitionIndex};
use klar_query::any_group::AnyGroup;

use super::slots::LogSlots;
use crate::components::diagram_subject::DiagramSubject;
use crate::context::ViewContext;
use crate::context::state::UiState;

/// A flag that the user has moved and not dropped yet.
#[derive(Debug, Clone)]
pub struct MovingFlag {
    pub partition: PartitionIndex,
    pub target: Offset,
    /// `None` if the keyboard moves it.
    pub grip: Option<FlagGrip>,
}

/// How things were when the pointer was pressed on a flag.
#[derive(Debug, Clone)]
pub struct FlagGrip {
    /// The row keeps these, so that new records do not move the target away.
    pub slots: LogSlots,
    pub offset: Offset,
    /// The pointer's distance from the flag's pole, in points.
    pub distance: f32,
}

#[derive(Debug, Clone)]
pub struct OverviewState {
    pub moving_flag: Option<MovingFlag>,
    /// The user's last record, once the rows have scrolled to it.
    pub revealed: Option<(PartitionIndex, Offset)>,
    /// Whether the user types in the producers' column. If it went away, the next letters would be shortcuts.
    pub keeps_producers: bool,
    pub seek_time: String,
    pub producer_rate: String,
    pub producer_keys: String,
}

impl Default for OverviewState {
    fn default() -> OverviewState {
        OverviewState {
            moving_flag: None,
            revealed: None,
            keeps_producers: false,
            seek_time: String::new(),
            producer_rate: "1".to_owned(),
            // Each of three partitions gets two of these.
            producer_keys: "ana, dev, kim, sam, lea, leo".to_owned(),
        }
    }
}

impl OverviewState {
    pub fn of<'a>(view: &'a mut ViewContext<'_>) -> &'a mut OverviewState {
        view.state.features.get_mut()
    }
}

/// Whether `Esc` cancels the move of a flag, instead of leaving the page.
pub fn is_moving_flag(state: &UiState) -> bool {
    state.shows_overview() && state.features.get::<OverviewState>().moving_flag.is_some()
}

/// The chosen group if it reads the topic, or else the largest that does. Among equals, the usual order decides.
pub fn shown_group<'a>(view: &ViewContext<'a>, topic: &str) -> Option<AnyGroup<'a>> {
    let chosen = view.state.features.get::<DiagramSubject>().group.as_deref();
    let chosen = chosen.and_then(|name| AnyGroup::find(view.snapshot, name));
    let largest = || {
        let groups = AnyGroup::of_topic(view.snapshot, topic).groups.into_iter();
        groups.min_by_key(|group| Reverse(group.member_count()))
    };
    chosen.filter(|group| group.reads(topic)).or_else(largest)
}

/// Like [`shown_group`], and keeps the choice, because a group that loses a member must not give way to another.
pub fn choose_group<'a>(view: &mut ViewContext<'a>, topic: &str) -> Option<AnyGroup<'a>> {
    let group = shown_group(view, topic)?;

    // A group that the user has just added reads nothing until its first member has joined.
    let chosen = view.state.features.get::<DiagramSubject>().group.as_deref();
    let is_awaited = chosen.is_some_and(|name| match AnyGroup::find(view.snapshot, name) {
        Some(AnyGroup::Consumer(chosen)) => chosen.state != "Stable" && chosen.offsets.is_empty(),
        Some(AnyGroup::Share(_)) => false,
        None => true,
    });
    // An inactive group only stands in until one runs.
    let are_all_inactive = || AnyGroup::of_topic(view.snapshot, topic).first_inactive == 0;
    if chosen != Some(group.name()) && !is_awaited && !are_all_inactive() {
        show_group(view, group.name());
    }
    Some(group)
}

pub fn show_group(view: &mut ViewContext<'_>, name: &str) {
    view.state.features.get_mut::<DiagramSubject>().group = Some(name.to_owned());
}
