//! Labels that explain their term: a faint dot after the word, and a card that opens on hover, click or Enter.
//!
//! A label knows neither the picture nor what is selected, which the card takes its example from. So it only records the
//! request, and the shell draws the card at the end of the frame.

use egui::{
    Align2, Color32, Context, CursorIcon, FontId, Id, Label, Rect, Response, RichText, Role, Sense,
    Ui, Vec2, WidgetInfo, pos2, vec2,
};

use super::{elided, focus_ring, heading, name_cell};
use crate::query::words::{self, Here, Word};
use crate::theme::{self, Theme, size, space};

/// The dot behind a word, and how far behind it.
const DOT: f32 = 1.25;
const BEHIND: f32 = 3.5;

/// A term that is asked about, and the label it was asked at.
#[derive(Debug, Clone, Copy)]
pub struct Asked {
    pub word: &'static Word,
    pub label: Id,
    /// It was clicked in this frame.
    pub is_new: bool,
}

fn pointed_at() -> Id {
    Id::unique("the word pointed at")
}

fn opened() -> Id {
    Id::unique("the word opened")
}

/// What the pointer is over in this frame.
pub fn take_pointed_at(ctx: &Context) -> Option<Asked> {
    take(ctx, pointed_at())
}

/// What was clicked last; to be kept as long as its card is open.
pub fn take_opened(ctx: &Context) -> Option<Asked> {
    take(ctx, opened())
}

fn take(ctx: &Context, id: Id) -> Option<Asked> {
    ctx.data_mut(|kept| {
        let found = kept.get_temp(id);
        kept.remove::<Asked>(id);
        found
    })
}

/// Has the card of a word stay open.
pub fn keep_open(ctx: &Context, asked: Asked) {
    ctx.data_mut(|kept| kept.insert_temp(opened(), asked));
}

/// Has the pointer over a control show what a word means. Its clicks mean something else.
pub fn explain_hovered(control: &Response, word: &'static Word) {
    if control.hovered() {
        let asked = Asked {
            word,
            label: control.id,
            is_new: false,
        };
        let ctx = &control.ctx;
        ctx.data_mut(|kept| kept.insert_temp(pointed_at(), asked));
    }
}

/// Has a label that senses clicks explain a word.
pub fn explain(label: &Response, word: &'static Word, name: &str) {
    label.widget_info(|| WidgetInfo::labeled(Role::Link, true, name));
    let ctx = &label.ctx;
    ctx.accesskit_node_builder(label.id, |node| {
        node.set_description(word.says.join(" "));
    });
    explain_hovered(label, word);
    if label.hovered() {
        ctx.set_cursor_icon(CursorIcon::Help);
    }
    if label.clicked() {
        let asked = Asked {
            word,
            label: label.id,
            is_new: true,
        };
        keep_open(ctx, asked);
    }
}

/// The sign that a word behind `text` is explained.
pub fn dot(ui: &Ui, text: Rect, is_lit: bool) {
    let theme = Theme::of(ui);
    let ink = if is_lit { theme.accent } else { theme.faint };
    let at = pos2(text.right() + BEHIND, text.top() + text.height() * 0.35);
    ui.painter().circle_filled(at, DOT, ink);
}

/// A name in a cell of fixed size, explained where it is a term.
pub fn term_cell(ui: &mut Ui, name: &str, font: FontId, ink: Color32, cell: Vec2) -> Response {
    let Some(word) = words::of_label(name) else {
        return name_cell(ui, name, font, ink, cell);
    };
    let (rect, response) = ui.allocate_exact_size(cell, Sense::click());
    explain(&response, word, name);
    let is_lit = response.hovered() || response.has_focus();
    let ink = if is_lit { Theme::of(ui).text } else { ink };
    let galley = elided(ui, name, font, ink, cell.x);
    let text = Align2::LEFT_CENTER.align_size_within_rect(galley.size(), rect);
    ui.painter().galley(text.min, galley, ink);
    dot(ui, text, is_lit);
    focus_ring(ui, &response, text.expand2(vec2(space::XS, 0.0)));
    response
}

/// Small text that steps back, explained where it is a term.
pub fn small_term(ui: &mut Ui, text: &str) -> Response {
    muted_term(ui, text, theme::small())
}

/// Text that steps back, explained where it is a term.
pub fn muted_term(ui: &mut Ui, text: &str, font: FontId) -> Response {
    let muted = Theme::of(ui).muted;
    let wide = ui
        .painter()
        .layout_no_wrap(text.to_owned(), font.clone(), muted)
        .size();
    let room = match words::of_label(text) {
        Some(_) => vec2(BEHIND + DOT, 0.0),
        None => Vec2::ZERO,
    };
    term_cell(ui, text, font, muted, wide + room)
}

/// The name of a column, which stands at `text`: explained where it is a term.
pub fn column_term(ui: &Ui, text: Rect, id: Id, name: &str) {
    let Some(word) = words::of_label(name) else {
        return;
    };
    let response = ui.interact(text, id, Sense::click());
    explain(&response, word, &format!("Column {name}"));
    dot(ui, text, response.hovered() || response.has_focus());
    focus_ring(ui, &response, text.expand2(vec2(space::XS, 0.0)));
}

/// A term as a heading that opens its card.
pub fn term_heading(ui: &mut Ui, word: &'static Word) -> Response {
    let accent = Theme::of(ui).accent;
    let text = RichText::new(title(word)).font(theme::heading());
    let label = Label::new(text.color(accent)).sense(Sense::click());
    let response = ui.add(label);
    explain(&response, word, &title(word));
    focus_ring(ui, &response, response.rect.expand2(vec2(space::XS, 0.0)));
    response
}

/// What is said of a term: what it is called, two sentences, and the same in this cluster.
pub fn word_card(ui: &mut Ui, word: &Word, here: &Here<'_>) {
    let theme = Theme::of(ui);
    ui.set_width(size::WORD);
    ui.spacing_mut().item_spacing.y = space::XS;
    let line = |ui: &mut Ui, text: &str, ink| {
        let text = RichText::new(text).font(theme::body()).color(ink);
        ui.add(Label::new(text).wrap());
    };
    heading(ui, &title(word));
    if !word.names.is_empty() {
        let names = format!("also {}", word.names.join(", "));
        super::small_wrapped(ui, &names);
    }
    line(ui, &word.says.join(" "), theme.muted);
    match word.here(here) {
        Some(example) => line(ui, &example, theme.text),
        None => line(ui, "Nothing in sight shows it yet.", theme.text),
    }
}

/// A term at the beginning of a line. Names of settings stay as they are.
fn title(word: &Word) -> String {
    let term = word.term;
    let mut letters = term.chars();
    match letters.next() {
        Some(first) if !term.contains(['.', '_']) => first.to_uppercase().chain(letters).collect(),
        _ => term.to_owned(),
    }
}
