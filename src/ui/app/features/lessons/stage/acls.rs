//! The stage of a lesson about ACLs: the users, the topic's rules in the order in which they are checked, and the log.
//!
//! A user's request runs down through the rules. It is marked at the one that decided, and goes on to the log only if it was
//! allowed. The verdict is the broker's; only the rule is looked up here.

use egui::{Align2, Color32, Pos2, Rect, Role, Sense, Stroke, Ui, WidgetInfo, pos2, vec2};
use klar_lessons::AccessAttempt;
use klar_model::{
    AclBinding, AclOperation, AclPermission, AclResourceType, WILDCARD_PRINCIPAL, one_line,
};
use klar_query::key_colours::KeyShade;
use klar_widgets::panels::{PanelEdge, draw_arrow, draw_panel, draw_phrases, draw_text, take_top};
use klar_widgets::record_card::{CardStyle, RecordCard};
use klar_widgets::theme::{self, size, space};

use super::canvas::StageCanvas;
use super::record_row::{OffsetColumns, draw_offset};
use crate::features::lessons::stage_measures;

const MAX_USERS: usize = 3;
/// The most ACLs that are drawn.
const MAX_ACLS: usize = 5;

/// The rows of rules: the denies, the allows, and last what applies if none of them matches.
struct RuleRows<'a> {
    acls: Vec<&'a AclBinding>,
    /// How many more ACLs there are.
    hidden: usize,
    first: Rect,
}

impl RuleRows<'_> {
    fn row(&self, nth: usize) -> Rect {
        self.first
            .translate(vec2(0.0, nth as f32 * self.first.height()))
    }

    /// The row that decided. An ACL that names the user explains more than a wildcard does.
    fn deciding(&self, principal: &str, attempt: &AccessAttempt) -> usize {
        let position = |principal: &str| {
            self.acls.iter().position(|acl| {
                acl.principal == principal
                    && (acl.permission == AclPermission::Allow) == attempt.is_allowed
                    && [AclOperation::All, attempt.operation()].contains(&acl.operation)
            })
        };
        position(principal)
            .or(position(WILDCARD_PRINCIPAL))
            .unwrap_or(self.acls.len())
    }
}

pub fn draw(ui: &Ui, canvas: &mut StageCanvas<'_>, mut area: Rect) {
    let (run, snapshot, topic) = (canvas.run, canvas.snapshot, canvas.topic);
    let users = Vec::from_iter(run.lesson().stage_users().into_iter().take(MAX_USERS));
    let mut acls = snapshot
        .security
        .acls_of_resource(AclResourceType::Topic, &topic.name);
    acls.sort_by_key(|acl| (acl.permission, acl.principal == WILDCARD_PRINCIPAL));
    let hidden = acls.len().saturating_sub(MAX_ACLS);
    acls.truncate(MAX_ACLS);

    // There is space for every ACL of the lesson from the start, so that nothing moves when one is created.
    let rule_count = run.lesson().acls().len().clamp(acls.len(), MAX_ACLS) + 1;
    let frames = 3.0 * (stage_measures::CAPTION_LINE + 2.0 * space::S)
        + stage_measures::NOTE_LINE
        + 2.0 * space::XL;
    let unit = ((area.height() - frames) / (rule_count + 3) as f32).min(stage_measures::RULE_ROW);
    let card_height = 1.5 * unit;
    let top = take_top(
        &mut area,
        stage_measures::CAPTION_LINE + card_height + 2.0 * space::S,
    );
    take_top(&mut area, space::XL);
    let panel = take_top(
        &mut area,
        stage_measures::CAPTION_LINE + rule_count as f32 * unit + 2.0 * space::S,
    );
    take_top(&mut area, space::XL);
    let log = take_top(
        &mut area,
        stage_measures::CAPTION_LINE + card_height + stage_measures::NOTE_LINE + 2.0 * space::S,
    );

    let text_left = area.center().x + space::M;
    draw_panel(ui, panel, PanelEdge::Plain);
    let mut inside = panel.shrink2(vec2(space::M, space::S));
    let caption = take_top(&mut inside, stage_measures::CAPTION_LINE).with_min_x(text_left);
    canvas.draw_caption(ui, caption, "ACLs of", &topic.name, "");
    let rows = RuleRows {
        acls,
        hidden,
        first: take_top(&mut inside, unit),
    };
    draw_rules(ui, canvas, &rows, text_left);
    draw_log(ui, canvas, log, card_height);

    let pitch = area.width() / 2.0 / users.len().max(1) as f32;
    let mut errors = top.with_min_x(text_left).shrink2(vec2(0.0, space::S));
    for (nth, user) in users.into_iter().enumerate() {
        let left = top.left() + nth as f32 * pitch;
        let place = top.with_min_x(left).with_max_x(left + pitch - space::S);
        let attempt = run.access_attempt(user);
        draw_user(ui, canvas, place, user, attempt);
        let Some(attempt) = attempt else {
            continue;
        };
        let row = rows.row(rows.deciding(&format!("User:{user}"), attempt));
        let lane = Rect::from_x_y_ranges(place.x_range(), place.bottom()..=log.top());
        draw_request(ui, canvas, lane, row.center().y, user, attempt);
        if !attempt.is_allowed {
            let theme = canvas.theme;
            let who = format!("{} gets", one_line(user));
            let phrases = [
                (who.as_str(), theme::body(), theme.muted),
                ("TOPIC_AUTHORIZATION_FAILED", theme::mono(), theme.bad),
            ];
            draw_phrases(
                ui,
                take_top(&mut errors, stage_measures::CAPTION_LINE),
                phrases,
            );
        }
    }
}

fn draw_rules(ui: &Ui, canvas: &StageCanvas<'_>, rows: &RuleRows<'_>, text_left: f32) {
    let theme = canvas.theme;
    for nth in 0..=rows.acls.len() {
        let row = rows.row(nth);
        ui.painter().hline(
            row.x_range(),
            row.top(),
            Stroke::new(size::LINE, theme.line),
        );
    }
    for (nth, acl) in rows.acls.iter().enumerate() {
        let (principal, operation) = (one_line(&acl.principal), format!("to {}", acl.operation));
        let phrases = [
            (
                acl.permission.name(),
                theme::headline(),
                verdict_color(canvas, acl.permission == AclPermission::Allow),
            ),
            (&*principal, theme::stage_mono(), theme.text),
            (operation.as_str(), theme::stage_body(), theme.text),
        ];
        draw_phrases(ui, rows.row(nth).with_min_x(text_left), phrases);
    }
    let last = rows.row(rows.acls.len()).with_min_x(text_left);
    let authorizer = canvas.snapshot.security.authorizer.as_ref();
    // What applies without a matching ACL would give the answer away before anybody has tried.
    let users = canvas.run.lesson().stage_users();
    let has_tried = users
        .iter()
        .any(|user| canvas.run.access_attempt(user).is_some());
    if !rows.acls.is_empty() {
        let text = match rows.hidden {
            0 if !has_tried => String::new(),
            0 => "No ACL matches: deny".to_owned(),
            more => format!("{more} more; if none matches: deny"),
        };
        draw_phrases(
            ui,
            last,
            [(text.as_str(), theme::stage_body(), theme.muted)],
        );
    } else if let Some(authorizer) = authorizer {
        let (upper, lower) = last
            .shrink2(vec2(0.0, space::XS / 2.0))
            .split_top_bottom_at_fraction(0.5);
        let setting = format!(
            "allow.everyone.if.no.acl.found={}",
            authorizer.allows_everyone_if_no_acl
        );
        draw_phrases(ui, upper, [("No ACLs", theme::heading(), theme.text)]);
        if has_tried {
            draw_phrases(ui, lower, [(setting.as_str(), theme::mono(), theme.text)]);
        }
    }
}

fn draw_user(
    ui: &Ui,
    canvas: &StageCanvas<'_>,
    place: Rect,
    user: &str,
    attempt: Option<&AccessAttempt>,
) {
    let theme = canvas.theme;
    draw_panel(
        ui,
        place,
        if attempt.is_some() {
            PanelEdge::Highlighted
        } else {
            PanelEdge::Plain
        },
    );
    let mut inside = place.shrink2(vec2(space::M, space::S));
    let principal = format!("User:{}", one_line(user));
    draw_phrases(
        ui,
        take_top(&mut inside, stage_measures::CAPTION_LINE),
        [(principal.as_str(), theme::headline(), theme.text)],
    );
    let Some(attempt) = attempt else {
        return;
    };
    let style = (theme::stage_body(), theme.text);
    let operation = draw_text(
        ui,
        inside.left_center(),
        Align2::LEFT_CENTER,
        attempt.operation().name(),
        style,
        inside.width(),
    );
    let Some(record) = &attempt.record else {
        return;
    };
    let stored = canvas
        .memory
        .newest_record()
        .map(|(_, _, seen)| canvas.card(seen));
    let card = stored
        .filter(|card| attempt.is_allowed && card.key == record.key)
        .unwrap_or_else(|| RecordCard {
            key: one_line(&record.key).into_owned(),
            value: one_line(&record.value).into_owned(),
            shade: KeyShade::Null,
            style: CardStyle::Hollow,
        });
    let left = (operation.right() + space::S).max(inside.right() - stage_measures::CARD_MAX[0]);
    card.paint(ui, inside.with_min_x(left));
}

/// Draws a request from the top of its lane, with the verdict at the height `decided`.
fn draw_request(
    ui: &Ui,
    canvas: &StageCanvas<'_>,
    lane: Rect,
    decided: f32,
    user: &str,
    attempt: &AccessAttempt,
) {
    let color = verdict_color(canvas, attempt.is_allowed);
    let x = lane.left() + space::XL + space::S;
    let (start, mark, end) = (
        pos2(x, lane.top()),
        pos2(x, decided),
        pos2(x, lane.bottom()),
    );
    match (attempt.is_allowed, attempt.operation()) {
        (true, AclOperation::Read) => draw_arrow(ui, end, start, color),
        (true, _) => draw_arrow(ui, start, end, color),
        (false, _) => {
            ui.painter()
                .line_segment([start, mark], Stroke::new(size::LINE_STRONG, color));
        }
    }
    draw_mark(ui, mark, attempt.is_allowed, color, canvas.theme.card);
    let verdict = if attempt.is_allowed {
        "allowed"
    } else {
        "denied"
    };
    let at = mark + vec2(stage_measures::VERDICT_RADIUS + space::S, 0.0);
    let label = draw_text(
        ui,
        at,
        Align2::LEFT_CENTER,
        verdict,
        (theme::headline(), color),
        lane.right() - at.x,
    );
    let description = format!("{} by {user}: {verdict}", attempt.operation());
    let response = ui.interact(label, ui.scope_id().with(("request", user)), Sense::hover());
    response.widget_info(|| WidgetInfo::labeled(Role::Label, true, &description));
}

/// Draws a tick or a cross in a disc, so that the verdict does not depend on its colour.
fn draw_mark(ui: &Ui, center: Pos2, is_tick: bool, fill: Color32, ink: Color32) {
    ui.painter()
        .circle_filled(center, stage_measures::VERDICT_RADIUS, fill);
    let strokes: &[&[(f32, f32)]] = if is_tick {
        &[&[(-0.45, 0.0), (-0.1, 0.35), (0.45, -0.35)]]
    } else {
        &[
            &[(-0.35, -0.35), (0.35, 0.35)],
            &[(-0.35, 0.35), (0.35, -0.35)],
        ]
    };
    for points in strokes {
        let points = points
            .iter()
            .map(|(x, y)| center + vec2(*x, *y) * stage_measures::VERDICT_RADIUS);
        ui.painter()
            .line(points.collect(), Stroke::new(size::LINE_STRONG, ink));
    }
}

fn verdict_color(canvas: &StageCanvas<'_>, is_allowed: bool) -> Color32 {
    if is_allowed {
        canvas.theme.ok
    } else {
        canvas.theme.bad
    }
}

fn draw_log(ui: &Ui, canvas: &mut StageCanvas<'_>, panel: Rect, card_height: f32) {
    draw_panel(ui, panel, PanelEdge::Plain);
    let mut inside = panel.shrink2(vec2(space::M, space::S));
    canvas.draw_caption(
        ui,
        take_top(&mut inside, stage_measures::CAPTION_LINE),
        "Topic",
        &canvas.topic.name,
        "",
    );
    let Some(partition) = canvas.partitions().first() else {
        return;
    };
    let columns = OffsetColumns::new(inside.x_range(), partition.log_end.0);
    let cards = take_top(&mut inside, card_height).y_range();
    let (memory, place) = (canvas.memory, format!("Partition {}", partition.index));
    for offset in columns.offsets_below(partition.log_end) {
        draw_offset(ui, &columns, offset, cards);
        if let Some(record) = memory.record(partition.index, offset) {
            let card = canvas.card(record);
            canvas.draw_record(
                ui,
                columns.card(offset.0, cards),
                &card,
                (partition.index, offset),
                &place,
            );
        }
    }
}
