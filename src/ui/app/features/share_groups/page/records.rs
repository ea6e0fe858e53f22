//! The Records tab of a share group: the choice of a partition, and its diagram.

use egui::{ScrollArea, Sense, Ui};
use klar_model::{ClusterSnapshot, ShareGroupSnapshot};
use klar_query::format;
use klar_query::reported::or_dash;
use klar_query::share_groups::{
    ShareGroupPartition, dead_letter_problem, other_members_text, shared_partitions,
    skipped_records,
};
use klar_widgets as widgets;
use klar_widgets::share_diagram::{ShareDiagram, ShareDiagramClick};
use klar_widgets::theme::{ColorTheme, share, space};

use super::tables::draw_no_partitions;
use crate::context::ViewContext;
use crate::context::state::{NavigationTarget, SelectedItem, ShareGroupTab};

/// More partitions are chosen from a drop-down list.
const MAX_PARTITION_CHIPS: usize = 4;
/// The most partitions in that list. The Partitions tab has all.
const MAX_OFFERED_PARTITIONS: usize = 200;
/// The height that the diagram leaves for the sentence below it.
const SENTENCE_HEIGHT: f32 = 4.0 * share::LINE;

pub fn draw(ui: &mut Ui, view: &mut ViewContext<'_>, group: &ShareGroupSnapshot) {
    let partitions = shared_partitions(view.snapshot, group);
    let Some(chosen) = chosen_partition(view, group, &partitions) else {
        return draw_no_partitions(ui, view, group);
    };
    draw_choice(ui, view, group, &partitions, chosen);
    ScrollArea::vertical()
        .auto_shrink([false, false])
        .show(ui, |ui| {
            draw_diagram(ui, view, group, chosen);
            draw_sentence(ui, view, group, &partitions, chosen);
        });
}

/// The partition that the user has chosen. At first it is one in which something happens, and then that stays.
fn chosen_partition<'a>(
    view: &mut ViewContext<'_>,
    group: &ShareGroupSnapshot,
    partitions: &[ShareGroupPartition<'a>],
) -> Option<ShareGroupPartition<'a>> {
    if let Some(nth) = position_of_chosen(view, group, partitions) {
        return Some(partitions[nth]);
    }
    let activity = |one: &&ShareGroupPartition<'_>| {
        let log = view.snapshot.partition(one.topic, one.index);
        (
            one.state.is_some_and(|state| state.locked_count > 0),
            one.lag(view.snapshot) > Some(0),
            log.is_some_and(|log| log.high_watermark > log.log_start),
        )
    };
    let first = *partitions.iter().rev().max_by_key(activity)?;
    choose(view, group, first);
    Some(first)
}

pub(super) fn position_of_chosen(
    view: &ViewContext<'_>,
    group: &ShareGroupSnapshot,
    partitions: &[ShareGroupPartition<'_>],
) -> Option<usize> {
    let chosen = view.state.location.share_partition.as_ref();
    let (_, (topic, index)) = chosen.filter(|(name, _)| *name == group.group)?;
    let place = (topic.as_str(), *index);
    let found = partitions.binary_search_by(|one| (one.topic, one.index).cmp(&place));
    found.ok()
}

pub(super) fn choose(
    view: &mut ViewContext<'_>,
    group: &ShareGroupSnapshot,
    partition: ShareGroupPartition<'_>,
) {
    let place = (partition.topic.to_owned(), partition.index);
    view.state.location.share_partition = Some((group.group.clone(), place));
}

/// A partition's progress: `start offset 42 · lag 6`.
fn progress_text(snapshot: &ClusterSnapshot, partition: &ShareGroupPartition<'_>) -> String {
    match partition.start_offset() {
        Some(start) => {
            let lag = or_dash(partition.lag(snapshot).map(format::signed));
            format!("start offset {} · lag {lag}", format::signed(start.0))
        }
        None => "not read yet".to_owned(),
    }
}

fn draw_choice(
    ui: &mut Ui,
    view: &mut ViewContext<'_>,
    group: &ShareGroupSnapshot,
    partitions: &[ShareGroupPartition<'_>],
    chosen: ShareGroupPartition<'_>,
) {
    let snapshot = view.snapshot;
    let is_chosen =
        |one: &ShareGroupPartition<'_>| (one.topic, one.index) == (chosen.topic, chosen.index);
    ui.horizontal_wrapped(|ui| {
        if partitions.len() <= MAX_PARTITION_CHIPS {
            for one in partitions {
                let lag = format!("lag {}", or_dash(one.lag(snapshot).map(format::signed)));
                let chip = widgets::chip(ui, is_chosen(one), &one.name(), &lag);
                if chip.on_hover_text(progress_text(snapshot, one)).clicked() {
                    choose(view, group, *one);
                }
            }
            return;
        }
        let (name, width) = (chosen.name(), share::PARTITION_CHOICE);
        widgets::drop_down(ui, "Partition to show", &name, width, |ui| {
            ui.style_mut().wrap_mode = Some(egui::TextWrapMode::Extend);
            for one in partitions.iter().take(MAX_OFFERED_PARTITIONS) {
                let text = format!("{} · {}", one.name(), progress_text(snapshot, one));
                if ui.selectable_label(is_chosen(one), text).clicked() {
                    choose(view, group, *one);
                }
            }
            let all = format!("All {} partitions", format::count(partitions.len() as u64));
            if partitions.len() > MAX_OFFERED_PARTITIONS && widgets::link(ui, &all).clicked() {
                view.state.location.share_group_tab = ShareGroupTab::Partitions;
            }
        });
        widgets::muted(ui, &progress_text(snapshot, &chosen));
    });
}

fn draw_diagram(
    ui: &mut Ui,
    view: &mut ViewContext<'_>,
    group: &ShareGroupSnapshot,
    chosen: ShareGroupPartition<'_>,
) {
    let (mut selected_record, mut selected_member) = (None, None);
    match &view.state.location.selection {
        SelectedItem::Record(topic, index, offset)
            if (topic.as_str(), *index) == (chosen.topic, chosen.index) =>
        {
            selected_record = Some(*offset);
        }
        SelectedItem::Member(_, member) => selected_member = Some(member.as_str()),
        _ => {}
    }
    let diagram = ShareDiagram {
        snapshot: view.snapshot,
        group: &group.group,
        topic: chosen.topic,
        partition: chosen.index,
        keys: &view.state.key_palette,
        now: view.now,
        consumer_names: &[],
        selected_record,
        selected_member,
        controls_height: 0.0,
        predicts_outcomes: true,
    };
    let mut area = ui.available_rect_before_wrap();
    area.max.y -= SENTENCE_HEIGHT;
    let output = diagram.show(ui, area);
    ui.allocate_rect(output.rect, Sense::empty());
    view.focus.lanes.extend(output.lanes);
    match output.clicked {
        Some(ShareDiagramClick::Record {
            topic,
            partition,
            offset,
        }) => view
            .state
            .select(SelectedItem::Record(topic, partition, offset)),
        Some(ShareDiagramClick::Member(id)) => view
            .state
            .select(SelectedItem::Member(group.group.clone(), id)),
        None => {}
    }
}

/// Says what is surprising about the diagram, or else how to read it.
fn draw_sentence(
    ui: &mut Ui,
    view: &mut ViewContext<'_>,
    group: &ShareGroupSnapshot,
    partitions: &[ShareGroupPartition<'_>],
    chosen: ShareGroupPartition<'_>,
) {
    ui.spacing_mut().item_spacing.y = space::XS;
    if let Some(others) = other_members_text(group, chosen.topic, chosen.index) {
        widgets::paragraph(ui, &others);
    }
    let dead_letter_topic = group
        .settings
        .as_ref()
        .and_then(|one| one.dead_letter_topic.as_deref());
    let problem = dead_letter_topic.and_then(|topic| dead_letter_problem(view.snapshot, topic));
    if let Some(problem) = &problem {
        widgets::colored_paragraph(ui, &problem.sentence, ColorTheme::of(ui).bad);
    }
    if let Some(reason) = skipped_records(view.snapshot, group, partitions) {
        widgets::colored_paragraph(ui, &reason.reason, ColorTheme::of(ui).text);
        if view.abilities.change_topics && widgets::link(ui, reason.remedy.label()).clicked() {
            view.state
                .navigate(NavigationTarget::ResetOffsetsToStart(group.group.clone()));
        }
        return;
    }
    if problem.is_some() {
        return;
    }
    let is_stored = chosen.state.is_some_and(|state| state.leader.is_none());
    let mut own = view.snapshot.share_consumers.iter();
    let has_own = own.any(|own| own.plan.group == group.group && own.state.is_alive());
    let rule = "Each record is locked to one member until it is accepted, released or rejected, or its lock expires.";
    let sentence = if is_stored && chosen.start_offset().is_some() {
        "This is the stored state. Locks are not stored: they exist only in the leader's memory, while members fetch."
            .to_owned()
    } else if has_own && view.abilities.produce {
        format!("{rule} Click one of klar's consumers to control it.")
    } else {
        rule.to_owned()
    };
    widgets::paragraph(ui, &sentence);
}
