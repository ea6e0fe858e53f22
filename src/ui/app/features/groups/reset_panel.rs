//! The panel that resets a group's committed offsets or a share group's start offsets: the target, the partitions, a
//! preview of the change, and which members must leave first.

use std::sync::Arc;

use egui::{ComboBox, Frame, Label, Panel, RichText, Role, ScrollArea, Ui, WidgetInfo, vec2};
use klar_base::ids::Offset;
use klar_base::wall_clock::WallTime;
use klar_base::word_lists::join_at_most;
use klar_diagnosis::{ResetRow, ResetTo, reset_effect};
use klar_model::{
    ClusterSnapshot, Command, ConsumerState, Failure, GroupSnapshot, NamedPartition, shell_word,
};
use klar_query::any_group::AnyGroup;
use klar_query::consumers::{AnyConsumer, stoppable_members};
use klar_query::groups::member_names;
use klar_query::share_groups::group_with_offsets;
use klar_query::source_profile::SourceProfile;
use klar_query::{format, reported};
use klar_widgets as widgets;
use klar_widgets::theme::{self, ColorTheme, size, space};

use super::reset_form::{OffsetResetForm, ResetStrategy, changed_rows, reset_command};
use crate::context::ViewContext;
use crate::context::sent_command::SentCommand;

const CHECKBOX_WIDTH: f32 = 28.0;
const PREVIEW_ROW_HEIGHT: f32 = 42.0;
const MAX_NAMED_MEMBERS: usize = 4;

/// Draws the panel in the inspector's place.
pub fn draw(ui: &mut Ui, view: &mut ViewContext<'_>) {
    let mut form = std::mem::take(view.state.features.get_mut::<OffsetResetForm>());
    match group_with_offsets(view.snapshot, &form.group) {
        Some(group) => draw_form(ui, view, &mut form, &group),
        None => {
            let name = form.group.clone();
            widgets::missing_item_panel(ui, &name, "reset offsets", "This group no longer exists.");
        }
    }
    *view.state.features.get_mut::<OffsetResetForm>() = form;
}

fn draw_form(
    ui: &mut Ui,
    view: &mut ViewContext<'_>,
    form: &mut OffsetResetForm,
    group: &Arc<GroupSnapshot>,
) {
    view.mark_group_visible(&group.group);
    if form.strategy == ResetStrategy::Copy && !form.source_group.is_empty() {
        view.mark_group_visible(&form.source_group);
    }
    let before = form.clone();
    let now = view.wall_time();
    let rows = form.rows(now, group, view.snapshot);
    Panel::bottom("reset buttons")
        .frame(Frame::new())
        .show_separator_line(false)
        .show(ui, |ui| {
            widgets::divider(ui);
            draw_result(ui, view, form);
            if let Some(why) = view.read_only_reason() {
                widgets::small_wrapped(ui, why);
            }
            draw_buttons(ui, view, form, group, &rows);
        });
    widgets::header(ui, "Reset offsets", &group.group);
    draw_target_fields(ui, view, form);
    form.pin_time(now);
    if let Some(note) = target_note(form.target(now, view.snapshot), &rows) {
        widgets::small_wrapped(ui, note);
    }
    draw_topic_choice(ui, form, group);
    if form.strategy == ResetStrategy::Time {
        request_offsets_for_time(view, form, &rows);
    }
    draw_members(ui, view, form, group);
    if let Some(sentence) = reported::omitted_partitions_note(view.snapshot, group) {
        widgets::small_wrapped(ui, &sentence);
    }
    if view.snapshot.share_group(&group.group).is_some() {
        let sentence = "A share group also forgets the state and delivery count of each record in flight. \
                        This cannot be undone.";
        widgets::small_wrapped(ui, sentence);
    }
    widgets::divider(ui);
    draw_preview_table(ui, view.snapshot, form, &rows);
    // The form has changed since it was sent, so the result no longer applies.
    let changed = (&before.strategy, &before.topic, &before.excluded)
        != (&form.strategy, &form.topic, &form.excluded);
    let ended = |(sent, _): &(SentCommand, _)| !sent.is_pending();
    if changed && form.sent.as_ref().is_some_and(ended) {
        form.sent = None;
    }
}

fn draw_target_fields(ui: &mut Ui, view: &ViewContext<'_>, form: &mut OffsetResetForm) {
    let all = [
        (ResetStrategy::Earliest, "Earliest"),
        (ResetStrategy::Latest, "Latest"),
        (ResetStrategy::Time, "Time"),
        (ResetStrategy::Shift, "Shift"),
        (ResetStrategy::Exact, "Exact"),
        (ResetStrategy::Copy, "Copy"),
    ];
    ui.scope(|ui| {
        ui.spacing_mut().item_spacing = vec2(space::XS, space::XS);
        widgets::choices(ui, &mut form.strategy, &all);
    });
    let field = |ui: &mut Ui, label: &str, text: &mut String| {
        ui.horizontal(|ui| {
            let cell = vec2(64.0, size::CONTROL);
            widgets::name_cell(ui, label, theme::body(), ColorTheme::of(ui).muted, cell);
            let width = ui.available_width() - space::S;
            widgets::text_field(ui, text, label, width);
        });
    };
    match form.strategy {
        ResetStrategy::Earliest | ResetStrategy::Latest => {}
        ResetStrategy::Time => field(ui, "To", &mut form.time),
        ResetStrategy::Shift => field(ui, "By", &mut form.shift),
        ResetStrategy::Exact => field(ui, "Offset", &mut form.exact),
        ResetStrategy::Copy => {
            let shown = match form.source_group.as_str() {
                "" => "choose a group",
                name => name,
            };
            let combo = ComboBox::from_id_salt("copy from")
                .selected_text(widgets::selected_name(ui, shown));
            let others = AnyGroup::all(view.snapshot).map(AnyGroup::name);
            let others = others.filter(|other| *other != form.group);
            let response = combo
                .height(size::MENU)
                .show_ui(ui, |ui| {
                    for other in others {
                        ui.selectable_value(&mut form.source_group, other.to_owned(), other);
                    }
                })
                .response;
            response.widget_info(|| WidgetInfo::labeled(Role::ComboBox, true, "Copy from group"));
        }
    }
}

/// Why there is no target, or that some partition cannot reach it.
fn target_note(target: Result<ResetTo, &'static str>, rows: &[ResetRow]) -> Option<&'static str> {
    let is_outside = |row: &ResetRow| {
        let wanted = match target {
            Ok(ResetTo::Exact(offset)) => Some(offset),
            Ok(ResetTo::Shift(by)) => row.now.map(|now| Offset(now.0.saturating_add(by))),
            _ => None,
        };
        row.becomes.is_some()
            && wanted.is_some_and(|offset| offset < row.log_start || offset > row.end)
    };

    let note = "An offset outside a partition's log becomes its start or end.";
    rows.iter().any(is_outside).then_some(note).or(target.err())
}

/// Draws the choice between all of the group's topics and a single one.
fn draw_topic_choice(ui: &mut Ui, form: &mut OffsetResetForm, group: &GroupSnapshot) {
    let committed = group.offsets.iter().map(|offset| &offset.topic);
    let subscribed = group.members.iter().flat_map(|member| &member.subscribed);
    let all: std::collections::BTreeSet<&String> = committed.chain(subscribed).collect();
    if all.len() < 2 {
        return;
    }
    let shown = form.topic.clone().unwrap_or("all topics".to_owned());
    let response = ComboBox::from_id_salt("reset topic")
        .selected_text(widgets::selected_name(ui, &shown))
        .height(size::MENU)
        .show_ui(ui, |ui| {
            ui.selectable_value(&mut form.topic, None, "all topics");
            for topic in all {
                ui.selectable_value(&mut form.topic, Some(topic.clone()), topic);
            }
        })
        .response;
    response.widget_info(|| WidgetInfo::labeled(Role::ComboBox, true, "Topics to reset"));
}

/// Asks the brokers for each partition's offset at the typed time, once per distinct time.
fn request_offsets_for_time(
    view: &mut ViewContext<'_>,
    form: &mut OffsetResetForm,
    rows: &[ResetRow],
) {
    let Ok(time_ms) = form.time_ms(view.wall_time()) else {
        return;
    };
    let wanted: Vec<NamedPartition> = rows
        .iter()
        .map(|row| (row.topic.clone(), row.partition))
        .collect();
    let same = |(lookup, places, _): &(i64, Vec<NamedPartition>, SentCommand)| {
        *lookup == time_ms && *places == wanted
    };
    let waits = form
        .time_lookup
        .as_ref()
        .is_some_and(|(.., sent)| sent.is_pending());
    if waits || form.time_lookup.as_ref().is_some_and(same) || wanted.is_empty() {
        return;
    }
    let id = view.send_quietly(Command::FindOffsets {
        time_ms,
        partitions: wanted.clone(),
    });
    form.time_lookup = id.map(|id| (time_ms, wanted, SentCommand::new(id)));
}

/// Says which members must leave before offsets can be reset. klar's own members can be stopped and restarted with a
/// click.
fn draw_members(
    ui: &mut Ui,
    view: &mut ViewContext<'_>,
    form: &mut OffsetResetForm,
    group: &GroupSnapshot,
) {
    let snapshot = Arc::clone(view.snapshot);
    if let Some(sentence) = describe_blocking_members(group, &snapshot) {
        ui.add_space(space::XS);
        widgets::paragraph(ui, &sentence);
    }
    let own = stoppable_members(&group.group, &snapshot);
    if !own.is_empty() {
        let labels = format!(
            "Stop klar's {}",
            format::pluralize(own.len() as u64, "member")
        );
        let why =
            "They report what they have processed and leave the group. You can restart them here.";
        if widgets::button(ui, &labels).on_hover_text(why).clicked() {
            for consumer in own {
                let stop = Command::StopConsumer { id: consumer.id() };
                if view.send(stop).is_some() {
                    form.restart_commands.push(consumer.restart_command());
                }
            }
        }
    } else if !form.restart_commands.is_empty() {
        let stopped = format::pluralize(form.restart_commands.len() as u64, "member");
        let labels = format!("Start klar's {stopped} again");
        if widgets::button(ui, &labels).clicked() {
            for again in std::mem::take(&mut form.restart_commands) {
                view.send(again);
            }
        }
    }
}

fn describe_blocking_members(group: &GroupSnapshot, snapshot: &ClusterSnapshot) -> Option<String> {
    if group.members.is_empty() {
        return None;
    }
    let names = member_names(group);
    let (mut others, mut ended) = (Vec::new(), Vec::new());
    let mut have_all_crashed = true;
    for (member, name) in group.members.iter().zip(&names) {
        match AnyConsumer::of_member(snapshot, &group.group, &member.id).map(AnyConsumer::state) {
            None => others.push(name.as_str()),
            Some(state) if state.is_alive() => {}
            Some(state) => {
                have_all_crashed &= state == ConsumerState::Crashed;
                ended.push(name.as_str());
            }
        }
    }
    let longest = group.members.iter().map(|member| member.session_timeout_ms);
    let longest = format::duration_ms(u64::try_from(longest.max().unwrap_or(0)).unwrap_or(0));
    let noun = if ended.is_empty() {
        "active member"
    } else {
        "member"
    };
    let all = format::pluralize(names.len() as u64, noun);
    let whose = match (names.len() - others.len(), others.len()) {
        (0, _) => String::new(),
        (1, 0) => ", klar's own".to_owned(),
        (_, 0) => ", all klar's own".to_owned(),
        (own, _) => format!(", {own} of them klar's own"),
    };
    let stop = list_names(&others)
        .map(|who| format!(": stop {who} first"))
        .unwrap_or_default();
    let text =
        format!("The group has {all}{whose}. Offsets can be reset only while it is empty{stop}.");
    let how = if have_all_crashed { "crashed" } else { "ended" };
    Some(match list_names(&ended) {
        Some(who) if ended.len() == 1 => format!(
            "{text} {who} has {how}, and stays a member until its session times out, after at most {longest}."
        ),
        Some(who) => format!(
            "{text} {who} have {how}, and stay members until their sessions time out, after at most {longest}."
        ),
        None if others.is_empty() || !SourceProfile::of(snapshot).knows_coordinator_state => text,
        None => format!(
            "{text} A member that is killed stays until its session times out, after at most {longest}."
        ),
    })
}

fn list_names(names: &[&str]) -> Option<String> {
    (!names.is_empty()).then(|| join_at_most(names, MAX_NAMED_MEMBERS))
}

/// Draws each partition on two lines: its name, and its offset before and after the reset.
fn draw_preview_table(
    ui: &mut Ui,
    snapshot: &ClusterSnapshot,
    form: &mut OffsetResetForm,
    rows: &[ResetRow],
) {
    ui.spacing_mut().item_spacing = vec2(0.0, 0.0);
    ScrollArea::vertical()
        .auto_shrink([false, false])
        .show_rows(ui, PREVIEW_ROW_HEIGHT, rows.len(), |ui, visible| {
            for row in &rows[visible] {
                ui.horizontal_top(|ui| {
                    partition_checkbox(ui, form, row);
                    draw_preview_row(ui, row, reset_effect(snapshot, &form.group, row));
                });
            }
        });
}

fn draw_preview_row(ui: &mut Ui, row: &ResetRow, effect: (i64, i64)) {
    let theme = ColorTheme::of(ui);
    let width = ui.available_width();
    let (rect, row_response) =
        ui.allocate_exact_size(vec2(width, PREVIEW_ROW_HEIGHT), egui::Sense::hover());
    let name = format!("{}-{}", row.topic, row.partition);
    let name = widgets::elided(ui, &name, theme::body(), theme.text, width);
    widgets::full_text_on_hover(row_response, &name);
    ui.painter()
        .galley(rect.min + vec2(0.0, space::XS), name, theme.text);
    let color = match effect {
        (1.., _) => theme.warning,
        (_, 1..) => theme.text,
        _ if row.moves() => theme.text,
        _ => theme.muted,
    };
    let texts = widgets::fewer_phrases(&describe_change(row, effect));
    let change = widgets::first_that_fits(ui, &texts, theme::mono_small(), color, width);
    ui.painter()
        .galley(rect.left_center() + vec2(0.0, size::LINE), change, color);
}

/// Describes a move such as `120 → 20 · re-read 100`.
fn describe_change(row: &ResetRow, (skipped, again): (i64, i64)) -> String {
    let number =
        |offset: Option<Offset>| offset.map_or("–".to_owned(), |offset| format::signed(offset.0));
    let mut text = format!("{} → {}", number(row.now), number(row.becomes));
    for (verb, count) in [("skip", skipped), ("re-read", again)] {
        if count > 0 {
            text += &format!(" · {verb} {}", format::signed(count));
        }
    }
    text
}

fn partition_checkbox(ui: &mut Ui, form: &mut OffsetResetForm, row: &ResetRow) {
    let place = (row.topic.clone(), row.partition);
    let mut is_included = !form.excluded.contains(&place);
    let response = ui.add_sized(
        vec2(CHECKBOX_WIDTH, size::ROW),
        egui::Checkbox::without_text(&mut is_included),
    );
    let number = |offset: Option<Offset>| {
        offset.map_or("nothing".to_owned(), |offset| format::signed(offset.0))
    };
    response.widget_info(|| {
        let name = format!(
            "{}-{}: now {}, becomes {}",
            row.topic,
            row.partition,
            number(row.now),
            number(row.becomes)
        );
        WidgetInfo::selected(Role::CheckBox, true, is_included, name)
    });
    if response.changed() {
        if is_included {
            form.excluded.remove(&place)
        } else {
            form.excluded.insert(place)
        };
    }
}

fn draw_result(ui: &mut Ui, view: &ViewContext<'_>, form: &OffsetResetForm) {
    let fails = |sent: &SentCommand| sent.failure().cloned();
    let lookup = form.time_lookup.as_ref().and_then(|(.., sent)| fails(sent));
    let lookup = lookup.filter(|_| form.strategy == ResetStrategy::Time);
    let sent = form.sent.as_ref();
    let failure: Option<Failure> = sent.and_then(|(sent, _)| fails(sent)).or(lookup);
    if let Some(failure) = failure {
        let name = RichText::new(&failure.name).font(theme::heading());
        ui.add(Label::new(name.color(ColorTheme::of(ui).bad)).wrap());
        widgets::paragraph(ui, &view.with_data_dir(&failure.sentence()));
    } else if let Some(Ok(done)) = sent.and_then(|(sent, _)| sent.result.as_ref()) {
        widgets::paragraph(ui, &done.sentence);
    }
}

fn draw_buttons(
    ui: &mut Ui,
    view: &mut ViewContext<'_>,
    form: &mut OffsetResetForm,
    group: &GroupSnapshot,
    rows: &[ResetRow],
) {
    let moved = changed_rows(view.snapshot, &group.group, rows).count();
    let waits = form
        .sent
        .as_ref()
        .is_some_and(|(sent, _)| sent.is_pending());
    let is_share = view.snapshot.share_group(&group.group).is_some();
    let now = view.wall_time();
    // A command that lists no partition would reset all of them.
    let is_excluded = |row: &ResetRow| form.excluded.contains(&(row.topic.clone(), row.partition));
    let none_chosen = rows
        .iter()
        .all(is_excluded)
        .then_some("Choose a partition.");
    let problem = form.target(now, view.snapshot).err().or(none_chosen);

    ui.horizontal_wrapped(|ui| {
        let labels = format!("Apply to {}", format::pluralize(moved as u64, "partition"));
        let can =
            group.members.is_empty() && moved > 0 && !waits && view.read_only_reason().is_none();
        let button = widgets::primary_button_if(ui, can, &labels);
        if button.clicked() {
            let id = view.send_quietly(reset_command(view.snapshot, &group.group, rows));
            // The old start offsets would not restore a share group's records in flight, so there is no undo.
            let moved = (!is_share).then(|| (group.group.clone(), rows.to_vec()));
            form.sent = id.map(|id| (SentCommand::new(id), moved));
        }
        // `klar ctl` would reset the group of that name on klar's own cluster.
        if view.profile().is_reached_by_ctl
            && widgets::button_unless(ui, problem, widgets::button, "Copy as command").clicked()
        {
            let kind = if is_share { "share-" } else { "" };
            let command = format!(
                "{} {kind}{}",
                view.ctl_command(),
                ctl_arguments(now, form, rows)
            );
            view.copy(command, "Command copied");
        }
        if widgets::button(ui, "Close").clicked() {
            view.state.form_panel = None;
        }
    });
}

/// The `klar ctl` arguments for the same reset. Partitions are listed only if some are excluded.
fn ctl_arguments(now: WallTime, form: &OffsetResetForm, rows: &[ResetRow]) -> String {
    let (option, value) = match form.strategy {
        ResetStrategy::Earliest => ("--to-earliest", None),
        ResetStrategy::Latest => ("--to-latest", None),
        ResetStrategy::Time => (
            "--to-time-ms",
            form.time_ms(now).ok().map(|ms| ms.to_string()),
        ),
        ResetStrategy::Shift => ("--shift-by", Some(form.shift.trim().to_owned())),
        ResetStrategy::Exact => ("--to-offset", Some(form.exact.trim().to_owned())),
        ResetStrategy::Copy => ("--from-group", Some(form.source_group.clone())),
    };
    let mut command = format!("groups reset {option}");
    if let Some(value) = value {
        command += &format!("={}", shell_word(&value));
    }
    if let Some(topic) = &form.topic {
        command += &format!(" --topic={}", shell_word(topic));
    }
    let is_out = |row: &ResetRow| form.excluded.contains(&(row.topic.clone(), row.partition));
    if rows.iter().any(is_out) {
        for row in rows.iter().filter(|row| !is_out(row)) {
            let partition = format!("{}-{}", row.topic, row.partition);
            command += &format!(" --partition={}", shell_word(&partition));
        }
    }
    // After `--`, a name that starts with a dash is not parsed as an option.
    let end = if form.group.starts_with('-') {
        " --"
    } else {
        ""
    };
    format!("{command}{end} {}", shell_word(&form.group))
}

#[cfg(test)]
mod tests {
    use klar_base::ids::PartitionIndex;

    use super::*;

    #[test]
    fn the_copied_command_matches_the_panel_and_quotes_names() {
        let place = |index| ("orders".to_owned(), PartitionIndex(index));
        let rows = [0, 1].map(|index| ResetRow::new(place(index), None, Offset(0), Offset(9)));
        let check = |form: &OffsetResetForm, command: &str| {
            assert_eq!(ctl_arguments(WallTime(0), form, &rows), command)
        };
        let mut form = OffsetResetForm {
            group: "billing".into(),
            strategy: ResetStrategy::Latest,
            ..OffsetResetForm::default()
        };
        check(&form, "groups reset --to-latest billing");
        form.excluded.insert(place(0));
        check(
            &form,
            "groups reset --to-latest --partition=orders-1 billing",
        );
        form.excluded.clear();
        form.group = "x'; reboot; '".into();
        check(&form, r"groups reset --to-latest 'x'\''; reboot; '\'''");
        form.group = "-rf".into();
        form.strategy = ResetStrategy::Copy;
        form.source_group = "$(reboot)".into();
        form.topic = Some("orders".into());
        check(
            &form,
            "groups reset --from-group='$(reboot)' --topic=orders -- -rf",
        );
    }
}
