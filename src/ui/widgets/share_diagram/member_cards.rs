//! The diagram's cards of members, and the lines from the records that they hold.

use std::ops::Range;

use egui::{Align, Color32, Rect, Ui, pos2, vec2};
use klar_model::{ConsumerState, ShareBehaviour};
use klar_query::consumers::state_label;
use klar_query::format;
use klar_query::share_groups::{
    MemberCondition, ShareGroupRecord, ShareMemberRow, counts_text, seconds_text,
};

use super::record_panel::{VisibleRecords, lock_color};
use super::{
    DiagramFrame, ShareDiagramClick, ShareMemberCard, line_end, paint_line, paint_text, take_line,
};
use crate::fewer_phrases;
use crate::marks::dashed_outline;
use crate::theme::{self, radius, share, space};

/// Draws as many cards as there are `slots` into `area`, and says in `note` which members they are.
pub(super) fn draw(
    ui: &Ui,
    frame: &mut DiagramFrame<'_>,
    [area, note]: [Rect; 2],
    (width, slots): (f32, usize),
    row: &VisibleRecords<'_>,
) -> Vec<ShareMemberCard> {
    if frame.members.is_empty() {
        dashed_outline(ui, area, frame.theme.faint);
        let texts = ["No member reads this partition.", "No members."].map(str::to_owned);
        frame.note(ui, area, Align::Center, &texts);
        return Vec::new();
    }
    let shown = visible_members(frame, slots);
    let members = &frame.members[shown.clone()];
    // Each card is centred in an equal share of the width, so that the lines stay short.
    let pitch = (area.width() + space::S) / members.len() as f32;
    let place = |nth: usize| {
        let left = area.left() + nth as f32 * pitch + (pitch - space::S - width) / 2.0;
        Rect::from_min_size(pos2(left.round(), area.top()), vec2(width, area.height()))
    };
    for record in &row.records {
        let Some(lock) = record.lock else {
            continue;
        };
        let (from, color) = (row.line_start(record.offset), lock_color(frame, lock));
        if let Some(nth) = members.iter().position(|member| member.id == lock.member) {
            paint_line(
                ui,
                from,
                line_end(from, row.panel, place(nth)),
                color,
                false,
            );
            continue;
        }
        // The member's card is out of view, so its name stands in for it.
        let size = vec2(row.pitch - space::XS, share::LINE);
        let line = Rect::from_center_size(from + vec2(0.0, share::LINE / 2.0), size);
        let holder = frame.members.iter().find(|member| member.id == lock.member);
        let names = holder.map(names).unwrap_or_default();
        paint_text(ui, line, Align::Center, &names, (theme::small(), color));
    }
    draw_paging(ui, frame, note, &shown);
    let cards = members.iter().enumerate();
    cards
        .map(|(nth, member)| draw_card(ui, frame, member, place(nth)))
        .collect()
}

/// The indexes of the members in view. A newly selected member is moved into view.
fn visible_members(frame: &mut DiagramFrame<'_>, slots: usize) -> Range<usize> {
    let (position, selected) = (&mut frame.position, frame.diagram.selected_member);
    let mut first = position.first_member;
    if position.revealed_member.as_deref() != selected {
        position.revealed_member = selected.map(str::to_owned);
        let mut members = frame.members.iter();
        if let Some(nth) = members.position(|member| Some(member.id) == selected) {
            first = first.clamp((nth + 1).saturating_sub(slots), nth);
        }
    }
    let count = frame.members.len();
    position.first_member = first.min(count.saturating_sub(slots));
    position.first_member..count.min(position.first_member + slots)
}

fn draw_paging(ui: &Ui, frame: &mut DiagramFrame<'_>, line: Rect, shown: &Range<usize>) {
    let line = line.with_min_y(line.top() + space::XS);
    let members = |count: usize| format::pluralize(count as u64, "member");
    if shown.start > 0 {
        let texts = [format!("‹ {} before", members(shown.start))];
        let place = line.with_max_x(line.center().x);
        let link = frame.link(ui, place, Align::Min, &texts, "Previous members");
        if link.clicked() {
            frame.position.first_member = shown.start.saturating_sub(shown.len());
        }
    }
    if let rest @ 1.. = frame.members.len() - shown.end {
        let more = format::counted_as(rest as u64, "more member", "more members");
        let (place, texts) = (line.with_min_x(line.center().x), [format!("{more} ›")]);
        let link = frame.link(ui, place, Align::Max, &texts, "More members");
        if link.clicked() {
            frame.position.first_member = shown.end;
        }
    }
}

/// A member's name, followed by shorter ones.
fn names(member: &ShareMemberRow<'_>) -> Vec<String> {
    let own = member.own.filter(|own| own.client_id == member.name);
    let short = own.map(|own| own.name());
    [member.name.clone()].into_iter().chain(short).collect()
}

fn draw_card(
    ui: &Ui,
    frame: &mut DiagramFrame<'_>,
    member: &ShareMemberRow<'_>,
    rect: Rect,
) -> ShareMemberCard {
    let (diagram, theme) = (frame.diagram, frame.theme);
    let condition = member.condition(diagram.now);
    let (status, color) = status_texts(frame, member, condition);
    let has_ended = matches!(condition, MemberCondition::NotRunning(state) if !state.is_alive());
    match condition {
        _ if has_ended => {}
        MemberCondition::Silent(_) => frame.paint_panel(ui, rect, color),
        _ => frame.paint_panel(ui, rect, theme.line),
    }
    let is_silent = matches!(condition, MemberCondition::Silent(_));
    frame.has_countdown |= is_silent || member.own.is_none() && member.oldest.is_some();
    let mut inside = card_inside(rect);
    let controls = inside.with_min_y(inside.bottom() - diagram.controls_height);
    let height = ((inside.height() - diagram.controls_height) / 3.0).floor();
    let detail = detail_texts(frame, member, condition);
    let lines = [
        (&names(member), theme::heading(), theme.text),
        (&status, theme::body(), color),
        (&detail, theme::small(), theme.muted),
    ];
    for (texts, font, color) in lines {
        let line = take_line(&mut inside, height);
        paint_text(ui, line, Align::Min, texts, (font, color));
    }
    let name = format!("{}: {}", member.name, status[0]);
    let id = frame.id.with((member.id, member.own.map(|own| own.id)));
    let is_selected = diagram.selected_member == Some(member.id);
    let response = frame.interact(ui, rect, radius::CARD, id, &name, is_selected);
    // The square corners of the dashes would stick out of the rounded outline.
    if has_ended && !is_selected && !response.hovered() {
        dashed_outline(ui, rect, color);
    }
    if response.clicked() {
        frame.clicked = Some(ShareDiagramClick::Member(member.id.to_owned()));
    }
    response.on_hover_text(format!("{name}\n{}", detail[0]).trim_end());
    ShareMemberCard {
        member: member.id.to_owned(),
        name: member.name.clone(),
        consumer: member.own.map(|own| own.id),
        controls,
    }
}

/// A card without its margins.
pub(super) fn card_inside(card: Rect) -> Rect {
    let side = if card.width() >= share::WIDE_MEMBER {
        space::M
    } else {
        space::S
    };
    card.shrink2(vec2(side, space::S))
}

/// A record's label, or its offset while the label is unknown.
fn record_name(frame: &DiagramFrame<'_>, record: &ShareGroupRecord<'_>) -> String {
    match frame.diagram.card(record.offset).key {
        label if label.is_empty() => format!("offset {}", format::signed(record.offset.0)),
        label => label,
    }
}

/// What the member is doing, in one or more lengths, and its colour.
fn status_texts(
    frame: &DiagramFrame<'_>,
    member: &ShareMemberRow<'_>,
    condition: MemberCondition,
) -> (Vec<String>, Color32) {
    let theme = frame.theme;
    let texts = |all: &[&str]| all.iter().map(|text| (*text).to_owned()).collect();
    match condition {
        MemberCondition::Joining => (texts(&["joining"]), theme.muted),
        MemberCondition::Waiting => (texts(&["waiting for records", "waiting"]), theme.muted),
        MemberCondition::Working => {
            let what = match &member.oldest {
                Some((_, record)) if member.locked_count == 1 => record_name(frame, record),
                _ => format::pluralize(member.locked_count, "record"),
            };
            let all = [format!("working on {what}"), format!("has {what}"), what];
            (all.into(), theme.text)
        }
        MemberCondition::Silent(since) => {
            let time = seconds_text(frame.diagram.now.since_us(since) / 1_000_000);
            let all = [format!("silent for {time}"), "silent".to_owned()];
            (all.into(), theme.warning)
        }
        MemberCondition::NotRunning(state @ (ConsumerState::Crashed | ConsumerState::Failed)) => {
            (texts(&[state_label(state)]), theme.bad)
        }
        MemberCondition::NotRunning(state) => (texts(&[state_label(state)]), theme.muted),
    }
}

/// What will happen next if the member is stuck, and otherwise its counts. There is at least one text.
fn detail_texts(
    frame: &DiagramFrame<'_>,
    member: &ShareMemberRow<'_>,
    condition: MemberCondition,
) -> Vec<String> {
    let is_silent = matches!(condition, MemberCondition::Silent(_));
    let held = member.oldest.map(|(_, record)| record);
    if let Some((record, lock)) = held.and_then(|record| Some((record, record.lock?)))
        && is_silent
    {
        let name = record_name(frame, &record);
        let time = lock.time_left_text(frame.diagram.now);
        let limit = frame.settings.map(|settings| settings.delivery_count_limit);
        let (long, short) = if limit.is_some_and(|limit| record.delivery_count >= limit) {
            ("is archived", "is archived")
        } else {
            ("goes to another member", "returns")
        };
        let predictions = [long, short].map(|what| format!("{name} {what} in {time}"));
        let predictions = predictions.into_iter();
        return predictions
            .filter(|_| frame.diagram.predicts_outcomes)
            .chain([format!("lock ends in {time}"), format!("{time} left")])
            .collect();
    }
    let behaviour = member.own.map(|own| own.plan.behaviour);
    if is_silent && member.locked_count == 0 {
        vec!["its lock has expired".to_owned(), "lock expired".to_owned()]
    } else if condition == MemberCondition::Waiting && behaviour == Some(ShareBehaviour::Hang) {
        vec![
            "hangs on its next record".to_owned(),
            "will hang".to_owned(),
        ]
    } else {
        fewer_phrases(&counts_text(&member.counts))
    }
}
