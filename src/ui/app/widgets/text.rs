//! Text in the window's few styles, cut with an ellipsis where it does not fit.

use std::sync::Arc;

use egui::text::{LayoutJob, TextWrapping};
use egui::{Align, Color32, FontId, Galley, Label, Layout, Response, RichText, Ui};
use klar_model::one_line;

use super::inline_code_job;
use crate::theme::{self, ColorTheme, space};

/// A page title.
pub fn title(ui: &mut Ui, text: &str) -> Response {
    let color = ColorTheme::of(ui).text;
    ui.add(Label::new(
        RichText::new(text).font(theme::title()).color(color),
    ))
}

/// A section heading.
pub fn heading(ui: &mut Ui, text: &str) -> Response {
    let color = ColorTheme::of(ui).text;
    ui.add(Label::new(
        RichText::new(text).font(theme::heading()).color(color),
    ))
}

/// Muted body text.
pub fn muted(ui: &mut Ui, text: &str) -> Response {
    let color = ColorTheme::of(ui).muted;
    ui.add(Label::new(
        RichText::new(text).font(theme::body()).color(color),
    ))
}

/// Small muted text.
pub fn small(ui: &mut Ui, text: &str) -> Response {
    let color = ColorTheme::of(ui).muted;
    ui.add(Label::new(
        RichText::new(text).font(theme::small()).color(color),
    ))
}

/// Small muted text that wraps. Names in backticks get the fixed-width font.
pub fn small_wrapped(ui: &mut Ui, text: &str) -> Response {
    let color = ColorTheme::of(ui).muted;
    ui.add(Label::new(inline_code_job(text, &theme::small(), color)).wrap())
}

/// A number, offset, id or bytes.
pub fn mono(ui: &mut Ui, text: &str) -> Response {
    let color = ColorTheme::of(ui).text;
    ui.add(Label::new(
        RichText::new(text).font(theme::mono()).color(color),
    ))
}

/// A paragraph of plain sentences, wrapped and selectable. Names in backticks get the fixed-width font.
pub fn paragraph(ui: &mut Ui, text: &str) -> Response {
    colored_paragraph(ui, text, ColorTheme::of(ui).muted)
}

/// A [`paragraph`] in another colour.
pub fn colored_paragraph(ui: &mut Ui, text: &str, color: Color32) -> Response {
    ui.add(
        Label::new(inline_code_job(text, &theme::body(), color))
            .wrap()
            .selectable(true),
    )
}

/// A thin line across, with space around it.
pub fn divider(ui: &mut Ui) {
    ui.add_space(space::XS);
    let (rect, _) = ui.allocate_exact_size(
        egui::vec2(ui.available_width(), theme::size::LINE),
        egui::Sense::hover(),
    );
    ui.painter().hline(
        rect.x_range(),
        rect.center().y,
        ColorTheme::of(ui).hairline(),
    );
    ui.add_space(space::XS);
}

/// Lays out one line of text no wider than `width`, cut with an ellipsis, whatever characters are in it. A partition
/// name keeps its number.
pub fn elided(ui: &Ui, text: &str, font: FontId, color: Color32, width: f32) -> Arc<Galley> {
    let text = one_line(text);
    let format = egui::TextFormat::simple(font.clone(), color);
    let mut job = LayoutJob::single_section(text.clone().into_owned(), format);
    job.wrap = TextWrapping::truncate_at_width(width.max(0.0));
    let galley = ui.painter().layout_job(job);
    if !galley.elided {
        return galley;
    }
    let char_width = |c: char| ui.fonts_mut(|fonts| fonts.glyph_width(&font, c));
    let Some(short) = elide_before_number(&text, width, char_width) else {
        return galley;
    };
    let mut short = Galley::clone(&ui.painter().layout_no_wrap(short, font.clone(), color));
    short.elided = true;
    Arc::new(short)
}

/// Elides a partition name before its number: `customer-ev…-12`. `None` if it is not a partition name, or if not even
/// that fits.
fn elide_before_number(name: &str, width: f32, char_width: impl Fn(char) -> f32) -> Option<String> {
    let (topic, number) = name.rsplit_once('-')?;
    let is_number = !number.is_empty() && number.chars().all(|c| c.is_ascii_digit());
    if !is_number || topic.contains(' ') {
        return None;
    }
    let end = format!("…-{number}");
    let mut available = width - end.chars().map(&char_width).sum::<f32>();
    let fits = |c: &char| {
        available -= char_width(*c);
        available >= 0.0
    };
    let begin: String = topic.chars().take_while(fits).collect();
    (!begin.is_empty()).then_some(begin + &end)
}

/// Lays out the first of several texts that fits, given longest first. Only the last one is ever elided.
pub fn first_that_fits(
    ui: &Ui,
    candidates: &[String],
    font: FontId,
    color: Color32,
    width: f32,
) -> Arc<Galley> {
    let cut = |text: &String| elided(ui, text, font.clone(), color, width);
    let mut galleys = candidates.iter().map(cut);
    let whole = galleys.find(|galley| !galley.elided);
    whole.unwrap_or_else(|| cut(candidates.last().unwrap_or(&String::new())))
}

/// A text of phrases that ` · ` separates, followed by versions with fewer of them, for [`first_that_fits`].
pub fn fewer_phrases(text: &str) -> Vec<String> {
    let phrases: Vec<&str> = text.split(" · ").collect();
    let counts = (1..=phrases.len()).rev();
    counts.map(|kept| phrases[..kept].join(" · ")).collect()
}

/// A side panel's header: the item's name on the left, its kind on the right.
pub fn header(ui: &mut Ui, name: &str, kind: &str) {
    ui.horizontal(|ui| {
        let theme = ColorTheme::of(ui);
        let kind_width = kind.len() as f32 * 7.0;
        let available = ui.available_width() - kind_width - space::S;
        let galley = elided(ui, name, theme::heading(), theme.text, available);
        let label = ui.label(galley);
        label.on_hover_text(name);
        ui.with_layout(Layout::right_to_left(Align::Center), |ui| {
            ui.label(RichText::new(kind).color(theme.muted));
        });
    });
    ui.add_space(space::XS);
}

/// A side panel about something that does not exist any more.
pub fn missing_item_panel(ui: &mut Ui, name: &str, kind: &str, sentence: &str) {
    header(ui, name, kind);
    paragraph(ui, sentence);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_partition_that_is_cut_keeps_its_number() {
        let cut = |name, width| elide_before_number(name, width, |_| 10.0);
        let name = "customer-events-12";
        assert_eq!(cut(name, 100.0).as_deref(), Some("custom…-12"));
        assert_eq!(cut(name, 30.0), None);
        assert_eq!(cut("customer-events", 100.0), None);
        assert_eq!(cut("a broker of link 1-2", 100.0), None);
    }
}
