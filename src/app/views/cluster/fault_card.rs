//! The card below the cluster diagram that explains in plain sentences what the newest fault did, until the user
//! dismisses it.
//!
//! It takes space from the diagram only if the diagram keeps its level of detail. Otherwise it shows only the headline,
//! and the rest covers part of the diagram when the user expands it.

use std::sync::Arc;

use egui::text::{LayoutJob, TextFormat, TextWrapping};
use egui::{
    Align, Color32, CornerRadius, FontId, Galley, Layout as Place, Pos2, Rect, Role, Sense, Stroke,
    StrokeKind, Ui, UiBuilder, WidgetInfo, pos2, vec2,
};
use klar_base::ids::{BrokerId, Time};
use klar_inspect::faults::{FaultReport, SETTINGS};
use klar_inspect::one_line;

use super::fault_bar;
use crate::actions::cluster::copy_fault;
use crate::actions::replay::{can_replay_from, replay_from};
use crate::input::click_guard;
use crate::query::fault_text;
use crate::state::SelectedItem;
use crate::theme::{self, ColorTheme, cluster as measure, radius, size, space};
use crate::view_context::ViewContext;
use crate::{format, widgets};

/// The most rows of a paragraph in the card, and in the expanded overlay.
const PARAGRAPH_ROWS: usize = 2;
const PARAGRAPH_ROWS_EXPANDED: usize = 8;
/// The most partitions whose lost offsets are listed.
const MAX_LISTED_LOSSES: usize = 3;

/// Splits `area` into what remains for the diagram and the card's space. `fits` says whether the diagram keeps its
/// level of detail.
pub fn split(
    ui: &Ui,
    view: &ViewContext<'_>,
    area: Rect,
    fits: impl FnOnce(Rect) -> bool,
) -> (Rect, Rect) {
    let without = |height: f32| area.with_max_y(area.bottom() - height - space::S);
    let wanted = match view.state.fault_cards.fault() {
        None => 0.0,
        Some(_)
            if area.width() >= measure::MIN_WIDTH_FOR_FAULT_DETAILS
                && fits(without(measure::FAULT)) =>
        {
            measure::FAULT + space::S
        }
        Some(_) => measure::FAULT_SHORT + space::S,
    };
    let height = click_guard::stable_bottom_height(ui.ctx(), "fault card", wanted);
    area.split_top_bottom_at_y(area.bottom() - height)
}

/// Draws the card into the room it was given.
pub fn draw(ui: &mut Ui, view: &mut ViewContext<'_>, room: Rect) {
    let cards = &view.state.fault_cards;
    let Some(fault) = cards.fault().filter(|_| room.height() > 0.0) else {
        return;
    };
    let card = FaultCardContent {
        name: fault_text::name(fault),
        text: fault_text::text(fault),
        broker: fault.brokers.first().copied(),
        began: fault.began,
        story: fault.report(),
        position: cards.visible_index() + 1,
        total: cards.count(),
    };
    let rect = room.with_min_y(room.top() + space::S);
    card.draw_background(ui, rect);
    if rect.height() >= measure::FAULT {
        card.draw_full(ui, view, rect);
    } else {
        card.draw_compact(ui, view, rect);
        if view.state.fault_cards.is_expanded {
            card.draw_overlay(ui, rect);
        }
    }
}

struct FaultCardContent {
    /// Distinguishes this card's buttons from another card's, so that a double click cannot dismiss two cards.
    name: String,
    /// The card's complete text.
    text: String,
    broker: Option<BrokerId>,
    began: Time,
    story: FaultReport,
    /// The card's position among all cards, starting at 1.
    position: usize,
    total: usize,
}

impl FaultCardContent {
    fn draw_background(&self, ui: &Ui, rect: Rect) {
        let theme = ColorTheme::of(ui);
        let edge = if self.story.lost.is_empty() {
            theme.line
        } else {
            theme.bad
        };
        let corner = CornerRadius::same(radius::CARD);
        let edge = Stroke::new(size::LINE, edge);
        ui.painter()
            .rect(rect, corner, theme.card, edge, StrokeKind::Inside);
    }

    fn draw_full(&self, ui: &mut Ui, view: &mut ViewContext<'_>, rect: Rect) {
        let inner = rect.shrink2(vec2(space::L, space::M));
        let top = self.draw_headline(ui, view, inner, 1);
        let buttons = inner.with_min_y(inner.bottom() - size::CONTROL);
        let details = FaultCardDetails::new(ui, &self.story, inner.width(), PARAGRAPH_ROWS);
        let room = Rect::from_min_max(pos2(inner.left(), top + space::XS), buttons.right_top());
        self.describe(ui, room, Sense::hover(), details.is_truncated());
        details.draw(ui, &self.story, room, PARAGRAPH_ROWS);
        let layout = Place::left_to_right(Align::Center);
        ui.scope_builder(UiBuilder::new().max_rect(buttons).layout(layout), |ui| {
            self.replay_button(ui, view);
            self.copy_button(ui, view);
            self.dismiss_button(ui, view);
            self.next_button(ui, view);
        });
    }

    fn draw_compact(&self, ui: &mut Ui, view: &mut ViewContext<'_>, rect: Rect) {
        let inner = rect.shrink2(vec2(space::M, 0.0));
        let layout = Place::right_to_left(Align::Center);
        let drawn = ui.scope_builder(UiBuilder::new().max_rect(inner).layout(layout), |ui| {
            self.dismiss_button(ui, view);
            self.copy_button(ui, view);
            let open = view.state.fault_cards.is_expanded;
            let (word, name) = if open {
                ("Less", "Less of what the fault did")
            } else {
                ("More", "More of what the fault did")
            };
            if button(ui, word, name) {
                view.state.fault_cards.is_expanded = !open;
            }
            self.next_button(ui, view);
            ui.min_rect().left()
        });
        let words = inner.with_max_x(drawn.inner - space::S);
        self.draw_headline(ui, view, words, 2);
    }

    /// Draws the details over the diagram, directly above the headline.
    fn draw_overlay(&self, ui: &mut Ui, rect: Rect) {
        let width = rect.width() - 2.0 * space::M;
        let details = FaultCardDetails::new(ui, &self.story, width, PARAGRAPH_ROWS_EXPANDED);
        let height = details.height() + 2.0 * space::M;
        let covered = Rect::from_min_max(
            pos2(rect.left(), rect.top() - height - space::XS),
            pos2(rect.right(), rect.top() - space::XS),
        );
        // The overlay blocks clicks on what lies beneath it.
        self.describe(ui, covered, Sense::click(), details.is_truncated());
        self.draw_background(ui, covered);
        details.draw(ui, &self.story, covered.shrink(space::M), 0);
    }

    /// Draws the headline and handles clicks on it. Returns the y coordinate of its bottom.
    fn draw_headline(&self, ui: &Ui, view: &mut ViewContext<'_>, room: Rect, rows: usize) -> f32 {
        let theme = ColorTheme::of(ui);
        let words = &self.story.headline;
        let font = match rows {
            1 => theme::heading(),
            _ => theme::small_heading(),
        };
        let galley = layout_paragraph(ui, words, font, theme.text, room.width(), rows);
        let top = match rows {
            1 => room.top(),
            _ => room.center().y - galley.size().y / 2.0,
        };
        let rect = Rect::from_min_size(pos2(room.left(), top), galley.size());
        let response = ui.interact(rect, ui.scope_id().with("fault headline"), Sense::click());
        response.widget_info(|| WidgetInfo::labeled(Role::Button, true, words));
        widgets::focus_ring(ui, &response, rect.expand(2.0));
        if let Some(broker) = self.broker.filter(|_| response.clicked()) {
            view.state.select(SelectedItem::Broker(broker));
        }
        if galley.elided {
            response.on_hover_text(words);
        }
        ui.painter().galley(rect.min, galley, theme.text);
        rect.bottom()
    }

    /// Offers the card's text to screen readers, and as a tooltip if it is truncated.
    fn describe(&self, ui: &Ui, rect: Rect, sense: Sense, is_truncated: bool) {
        let response = ui.interact(rect, ui.scope_id().with("fault story"), sense);
        response.widget_info(|| WidgetInfo::labeled(Role::Label, true, &self.text));
        if is_truncated {
            response.on_hover_text_at_pointer(&self.text);
        }
    }

    fn replay_button(&self, ui: &mut Ui, view: &mut ViewContext<'_>) {
        let name = format!("Watch again: {}", self.name);
        if can_replay_from(view, self.began) && button(ui, "Watch again at 1/50", &name) {
            replay_from(view, self.began);
        }
    }

    fn copy_button(&self, ui: &mut Ui, view: &mut ViewContext<'_>) {
        if button(ui, "Copy", &format!("Copy: {}", self.name)) {
            copy_fault(view);
        }
    }

    fn dismiss_button(&self, ui: &mut Ui, view: &mut ViewContext<'_>) {
        if button(ui, "Dismiss", &format!("Dismiss: {}", self.name)) {
            view.state.fault_cards.dismiss();
        }
    }

    fn next_button(&self, ui: &mut Ui, view: &mut ViewContext<'_>) {
        let word = format!("{} of {} \u{203A}", self.position, self.total);
        if self.total > 1 && button(ui, &word, "Next fault's card") {
            view.state.fault_cards.show_next();
        }
    }
}

fn button(ui: &mut Ui, word: &str, name: &str) -> bool {
    let button = widgets::button(ui, word);
    button.widget_info(|| WidgetInfo::labeled(Role::Button, true, name));
    button.clicked()
}

/// The lost offsets, followed by the fault's impact on clients.
fn client_impact_text(story: &FaultReport) -> String {
    let mut lost = story
        .lost
        .iter()
        .take(MAX_LISTED_LOSSES)
        .cloned()
        .collect::<Vec<_>>();
    if let Some(more) = story
        .lost
        .len()
        .checked_sub(MAX_LISTED_LOSSES)
        .filter(|n| *n > 0)
    {
        let more = format::counted_as(more as u64, "more partition", "more partitions");
        lost.push(format!("and records of {more}"));
    }
    if lost.is_empty() {
        story.felt.clone()
    } else {
        format!("{}. {}", lost.join(", "), story.felt)
    }
}

/// The content below the headline: two paragraphs with the bar between them.
struct FaultCardDetails {
    client_impact: Arc<Galley>,
    explanation: Arc<Galley>,
}

impl FaultCardDetails {
    fn new(ui: &Ui, story: &FaultReport, width: f32, rows: usize) -> FaultCardDetails {
        let muted = ColorTheme::of(ui).muted;
        FaultCardDetails {
            client_impact: layout_paragraph(
                ui,
                &client_impact_text(story),
                theme::small(),
                muted,
                width,
                rows,
            ),
            explanation: layout_paragraph(ui, &story.why, theme::small(), muted, width, rows),
        }
    }

    fn is_truncated(&self) -> bool {
        self.client_impact.elided || self.explanation.elided
    }

    fn height(&self) -> f32 {
        self.client_impact.size().y + self.explanation.size().y + fault_bar::HEIGHT + 2.0 * space::S
    }

    /// Reserves at least `rows` rows above the bar, so that the bar stays in place.
    fn draw(self, ui: &Ui, story: &FaultReport, room: Rect, rows: usize) {
        let row = ui.fonts_mut(|fonts| fonts.row_height(&theme::small()));
        let above = self.client_impact.size().y.max(row * rows as f32);
        let bar = Rect::from_min_size(
            room.min + vec2(0.0, above + space::S),
            vec2(room.width(), fault_bar::HEIGHT),
        );
        let put = |at: Pos2, galley| ui.painter().galley(at, galley, ColorTheme::of(ui).muted);
        put(room.min, self.client_impact);
        fault_bar::draw(ui, story, bar);
        put(bar.left_bottom() + vec2(0.0, space::S), self.explanation);
    }
}

/// Lays out a text in at most `rows` rows, with the names of settings highlighted.
fn layout_paragraph(
    ui: &Ui,
    text: &str,
    font: FontId,
    color: Color32,
    width: f32,
    rows: usize,
) -> Arc<Galley> {
    let text = one_line(text);
    let mut job = LayoutJob::default();
    let mut rest: &str = &text;
    let next = |rest: &str| {
        let found = SETTINGS
            .iter()
            .filter_map(|name| Some((rest.find(*name)?, name.len())));
        found.min()
    };
    while let Some((at, length)) = next(rest) {
        let (before, behind) = rest.split_at(at);
        let (setting, after) = behind.split_at(length);
        job.append(before, 0.0, TextFormat::simple(font.clone(), color));
        let strong = TextFormat::simple(theme::mono_small(), ColorTheme::of(ui).text);
        job.append(setting, 0.0, strong);
        rest = after;
    }
    job.append(rest, 0.0, TextFormat::simple(font, color));
    job.wrap = TextWrapping {
        max_width: width.max(0.0),
        max_rows: rows,
        ..TextWrapping::default()
    };
    ui.painter().layout_job(job)
}
