//! The card below the picture: what the newest fault did, in plain sentences, until somebody dismisses it.
//!
//! It takes room from the picture only while the picture keeps its detail. Otherwise it shows only the headline, and the
//! rest covers part of the picture when the user expands it.

use std::sync::Arc;

use egui::text::{LayoutJob, TextFormat, TextWrapping};
use egui::{
    Align, Color32, CornerRadius, FontId, Galley, Layout as Place, Pos2, Rect, Role, Sense, Stroke,
    StrokeKind, Ui, UiBuilder, WidgetInfo, pos2, vec2,
};
use klar_base::ids::{BrokerId, Time};
use klar_inspect::faults::{SETTINGS, Story};
use klar_inspect::one_line;

use super::fault_bar;
use crate::actions::cluster::copy_fault;
use crate::actions::past::{can_watch_again, watch_again};
use crate::input::steady;
use crate::query::fault_text;
use crate::scene::Scene;
use crate::state::Selection;
use crate::theme::{self, Theme, cluster as measure, radius, size, space};
use crate::{format, widgets};

/// Rows of a paragraph in the card, and where it covers the picture.
const ROWS: usize = 2;
const ROWS_OPEN: usize = 8;
/// Partitions whose lost offsets are named.
const LOSSES: usize = 3;

/// Takes the card's room from `area`: what is left, and the room. `fits` says whether the picture keeps its detail.
pub fn split(
    ui: &Ui,
    scene: &Scene<'_>,
    area: Rect,
    fits: impl FnOnce(Rect) -> bool,
) -> (Rect, Rect) {
    let without = |height: f32| area.with_max_y(area.bottom() - height - space::S);
    let wanted = match scene.state.fault_cards.fault() {
        None => 0.0,
        Some(_) if area.width() >= measure::FAULT_FROM && fits(without(measure::FAULT)) => {
            measure::FAULT + space::S
        }
        Some(_) => measure::FAULT_SHORT + space::S,
    };
    let height = steady::room(ui.ctx(), "fault card", wanted);
    area.split_top_bottom_at_y(area.bottom() - height)
}

/// Draws the card into the room it was given.
pub fn draw(ui: &mut Ui, scene: &mut Scene<'_>, room: Rect) {
    let cards = &scene.state.fault_cards;
    let Some(fault) = cards.fault().filter(|_| room.height() > 0.0) else {
        return;
    };
    let card = Card {
        name: fault_text::name(fault),
        text: fault_text::text(fault),
        broker: fault.brokers.first().copied(),
        began: fault.began,
        story: fault.story(),
        nth: cards.place() + 1,
        all: cards.count(),
    };
    let rect = room.with_min_y(room.top() + space::S);
    card.ground(ui, rect);
    if rect.height() >= measure::FAULT {
        card.whole(ui, scene, rect);
    } else {
        card.headline_alone(ui, scene, rect);
        if scene.state.fault_cards.open {
            card.above(ui, rect);
        }
    }
}

/// What one card says.
struct Card {
    /// Tells its buttons from another card's: no double click dismisses two.
    name: String,
    /// All it says.
    text: String,
    broker: Option<BrokerId>,
    began: Time,
    story: Story,
    /// Its place among all cards.
    nth: usize,
    all: usize,
}

impl Card {
    fn ground(&self, ui: &Ui, rect: Rect) {
        let theme = Theme::of(ui);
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

    fn whole(&self, ui: &mut Ui, scene: &mut Scene<'_>, rect: Rect) {
        let inner = rect.shrink2(vec2(space::L, space::M));
        let top = self.headline(ui, scene, inner, 1);
        let buttons = inner.with_min_y(inner.bottom() - size::CONTROL);
        let details = Details::new(ui, &self.story, inner.width(), ROWS);
        let room = Rect::from_min_max(pos2(inner.left(), top + space::XS), buttons.right_top());
        self.describe(ui, room, Sense::hover(), details.is_cut());
        details.draw(ui, &self.story, room, ROWS);
        let layout = Place::left_to_right(Align::Center);
        ui.scope_builder(UiBuilder::new().max_rect(buttons).layout(layout), |ui| {
            self.watch(ui, scene);
            self.copy(ui, scene);
            self.dismiss(ui, scene);
            self.next(ui, scene);
        });
    }

    fn headline_alone(&self, ui: &mut Ui, scene: &mut Scene<'_>, rect: Rect) {
        let inner = rect.shrink2(vec2(space::M, 0.0));
        let layout = Place::right_to_left(Align::Center);
        let drawn = ui.scope_builder(UiBuilder::new().max_rect(inner).layout(layout), |ui| {
            self.dismiss(ui, scene);
            self.copy(ui, scene);
            let open = scene.state.fault_cards.open;
            let (word, name) = if open {
                ("Less", "Less of what the fault did")
            } else {
                ("More", "More of what the fault did")
            };
            if button(ui, word, name) {
                scene.state.fault_cards.open = !open;
            }
            self.next(ui, scene);
            ui.min_rect().left()
        });
        let words = inner.with_max_x(drawn.inner - space::S);
        self.headline(ui, scene, words, 2);
    }

    /// The rest of the story over the picture, right above the headline.
    fn above(&self, ui: &mut Ui, rect: Rect) {
        let width = rect.width() - 2.0 * space::M;
        let details = Details::new(ui, &self.story, width, ROWS_OPEN);
        let height = details.height() + 2.0 * space::M;
        let covered = Rect::from_min_max(
            pos2(rect.left(), rect.top() - height - space::XS),
            pos2(rect.right(), rect.top() - space::XS),
        );
        // What lies below it is not clicked through it.
        self.describe(ui, covered, Sense::click(), details.is_cut());
        self.ground(ui, covered);
        details.draw(ui, &self.story, covered.shrink(space::M), 0);
    }

    /// Draws the headline and takes clicks on it; where it ends.
    fn headline(&self, ui: &Ui, scene: &mut Scene<'_>, room: Rect, rows: usize) -> f32 {
        let theme = Theme::of(ui);
        let words = &self.story.headline;
        let font = match rows {
            1 => theme::heading(),
            _ => theme::small_heading(),
        };
        let galley = paragraph(ui, words, font, theme.text, room.width(), rows);
        let top = match rows {
            1 => room.top(),
            _ => room.center().y - galley.size().y / 2.0,
        };
        let rect = Rect::from_min_size(pos2(room.left(), top), galley.size());
        let response = ui.interact(rect, ui.scope_id().with("fault headline"), Sense::click());
        response.widget_info(|| WidgetInfo::labeled(Role::Button, true, words));
        widgets::focus_ring(ui, &response, rect.expand(2.0));
        if let Some(broker) = self.broker.filter(|_| response.clicked()) {
            scene.state.select(Selection::Broker(broker));
        }
        if galley.elided {
            response.on_hover_text(words);
        }
        ui.painter().galley(rect.min, galley, theme.text);
        rect.bottom()
    }

    /// Everything below the headline, for those who cannot see it; and for all where it is cut.
    fn describe(&self, ui: &Ui, rect: Rect, sense: Sense, is_cut: bool) {
        let response = ui.interact(rect, ui.scope_id().with("fault story"), sense);
        response.widget_info(|| WidgetInfo::labeled(Role::Label, true, &self.text));
        if is_cut {
            response.on_hover_text_at_pointer(&self.text);
        }
    }

    fn watch(&self, ui: &mut Ui, scene: &mut Scene<'_>) {
        let name = format!("Watch again: {}", self.name);
        if can_watch_again(scene, self.began) && button(ui, "Watch again at 1/50", &name) {
            watch_again(scene, self.began);
        }
    }

    fn copy(&self, ui: &mut Ui, scene: &mut Scene<'_>) {
        if button(ui, "Copy", &format!("Copy: {}", self.name)) {
            copy_fault(scene);
        }
    }

    fn dismiss(&self, ui: &mut Ui, scene: &mut Scene<'_>) {
        if button(ui, "Dismiss", &format!("Dismiss: {}", self.name)) {
            scene.state.fault_cards.dismiss();
        }
    }

    fn next(&self, ui: &mut Ui, scene: &mut Scene<'_>) {
        let word = format!("{} of {} \u{203A}", self.nth, self.all);
        if self.all > 1 && button(ui, &word, "Next fault's card") {
            scene.state.fault_cards.show_next();
        }
    }
}

fn button(ui: &mut Ui, word: &str, name: &str) -> bool {
    let button = widgets::button(ui, word);
    button.widget_info(|| WidgetInfo::labeled(Role::Button, true, name));
    button.clicked()
}

/// What clients felt, behind the offsets that are gone.
fn felt(story: &Story) -> String {
    let mut lost = story.lost.iter().take(LOSSES).cloned().collect::<Vec<_>>();
    if let Some(more) = story.lost.len().checked_sub(LOSSES).filter(|n| *n > 0) {
        let more = format::counted_as(more as u64, "more partition", "more partitions");
        lost.push(format!("and records of {more}"));
    }
    if lost.is_empty() {
        story.felt.clone()
    } else {
        format!("{}. {}", lost.join(", "), story.felt)
    }
}

/// What stands below the headline: two paragraphs with the bar between them.
struct Details {
    felt: Arc<Galley>,
    why: Arc<Galley>,
}

impl Details {
    fn new(ui: &Ui, story: &Story, width: f32, rows: usize) -> Details {
        let muted = Theme::of(ui).muted;
        Details {
            felt: paragraph(ui, &felt(story), theme::small(), muted, width, rows),
            why: paragraph(ui, &story.why, theme::small(), muted, width, rows),
        }
    }

    fn is_cut(&self) -> bool {
        self.felt.elided || self.why.elided
    }

    fn height(&self) -> f32 {
        self.felt.size().y + self.why.size().y + fault_bar::HEIGHT + 2.0 * space::S
    }

    /// Keeps the bar where it is while fewer than `rows` stand above it.
    fn draw(self, ui: &Ui, story: &Story, room: Rect, rows: usize) {
        let row = ui.fonts_mut(|fonts| fonts.row_height(&theme::small()));
        let above = self.felt.size().y.max(row * rows as f32);
        let bar = Rect::from_min_size(
            room.min + vec2(0.0, above + space::S),
            vec2(room.width(), fault_bar::HEIGHT),
        );
        let put = |at: Pos2, galley| ui.painter().galley(at, galley, Theme::of(ui).muted);
        put(room.min, self.felt);
        fault_bar::draw(ui, story, bar);
        put(bar.left_bottom() + vec2(0.0, space::S), self.why);
    }
}

/// A text in at most so many rows; the settings in it stand out.
fn paragraph(
    ui: &Ui,
    text: &str,
    font: FontId,
    ink: Color32,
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
        job.append(before, 0.0, TextFormat::simple(font.clone(), ink));
        let strong = TextFormat::simple(theme::mono_small(), Theme::of(ui).text);
        job.append(setting, 0.0, strong);
        rest = after;
    }
    job.append(rest, 0.0, TextFormat::simple(font, ink));
    job.wrap = TextWrapping {
        max_width: width.max(0.0),
        max_rows: rows,
        ..TextWrapping::default()
    };
    ui.painter().layout_job(job)
}
