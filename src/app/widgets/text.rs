//! Text in the window's few styles, cut with an ellipsis where it does not fit.

use std::sync::Arc;

use egui::text::{LayoutJob, TextWrapping};
use egui::{Align, Color32, FontId, Galley, Label, Layout, Response, RichText, Ui};
use klar_inspect::one_line;

use crate::theme::{self, Theme, space};

/// A page title.
pub fn title(ui: &mut Ui, text: &str) -> Response {
    let color = Theme::of(ui).text;
    ui.add(Label::new(
        RichText::new(text).font(theme::title()).color(color),
    ))
}

/// A section heading.
pub fn heading(ui: &mut Ui, text: &str) -> Response {
    let color = Theme::of(ui).text;
    ui.add(Label::new(
        RichText::new(text).font(theme::heading()).color(color),
    ))
}

/// Body text that steps back.
pub fn muted(ui: &mut Ui, text: &str) -> Response {
    let color = Theme::of(ui).muted;
    ui.add(Label::new(
        RichText::new(text).font(theme::body()).color(color),
    ))
}

/// Small text that steps back.
pub fn small(ui: &mut Ui, text: &str) -> Response {
    let color = Theme::of(ui).muted;
    ui.add(Label::new(
        RichText::new(text).font(theme::small()).color(color),
    ))
}

/// Small text that steps back and wraps.
pub fn small_wrapped(ui: &mut Ui, text: &str) -> Response {
    let color = Theme::of(ui).muted;
    ui.add(Label::new(RichText::new(text).font(theme::small()).color(color)).wrap())
}

/// A number, offset, id or bytes.
pub fn mono(ui: &mut Ui, text: &str) -> Response {
    let color = Theme::of(ui).text;
    ui.add(Label::new(
        RichText::new(text).font(theme::mono()).color(color),
    ))
}

/// A paragraph of plain sentences, wrapped and selectable.
pub fn paragraph(ui: &mut Ui, text: &str) -> Response {
    let color = Theme::of(ui).muted;
    ui.add(
        Label::new(RichText::new(text).font(theme::body()).color(color))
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
    ui.painter()
        .hline(rect.x_range(), rect.center().y, Theme::of(ui).hairline());
    ui.add_space(space::XS);
}

/// Lays out one line of text no wider than `width`, cut with an ellipsis, whatever characters are in it. A partition
/// keeps its number.
pub fn elided(ui: &Ui, text: &str, font: FontId, color: Color32, width: f32) -> Arc<Galley> {
    let text = one_line(text);
    let format = egui::TextFormat::simple(font.clone(), color);
    let mut job = LayoutJob::single_section(text.clone().into_owned(), format);
    job.wrap = TextWrapping::truncate_at_width(width.max(0.0));
    let galley = ui.painter().layout_job(job);
    if !galley.elided {
        return galley;
    }
    let wide = |c: char| ui.fonts_mut(|fonts| fonts.glyph_width(&font, c));
    let Some(short) = with_number(&text, width, wide) else {
        return galley;
    };
    let mut short = Galley::clone(&ui.painter().layout_no_wrap(short, font.clone(), color));
    short.elided = true;
    Arc::new(short)
}

/// `customer-ev…-12`: a partition's name cut before its number. `None` where it is no partition's name, or not even
/// that has room.
fn with_number(name: &str, width: f32, wide: impl Fn(char) -> f32) -> Option<String> {
    let (topic, number) = name.rsplit_once('-')?;
    let is_number = !number.is_empty() && number.chars().all(|c| c.is_ascii_digit());
    if !is_number || topic.contains(' ') {
        return None;
    }
    let end = format!("…-{number}");
    let mut room = width - end.chars().map(&wide).sum::<f32>();
    let fits = |c: &char| {
        room -= wide(*c);
        room >= 0.0
    };
    let begin: String = topic.chars().take_while(fits).collect();
    (!begin.is_empty()).then_some(begin + &end)
}

/// The first of several ways to say something that has room, the longest first; cut is only the last.
pub fn fitting(ui: &Ui, ways: &[String], font: FontId, color: Color32, width: f32) -> Arc<Galley> {
    let cut = |text: &String| elided(ui, text, font.clone(), color, width);
    let mut galleys = ways.iter().map(cut);
    let whole = galleys.find(|galley| !galley.elided);
    whole.unwrap_or_else(|| cut(ways.last().unwrap_or(&String::new())))
}

/// What a side panel is about: its name on the left, its kind on the right.
pub fn header(ui: &mut Ui, name: &str, kind: &str) {
    ui.horizontal(|ui| {
        let theme = Theme::of(ui);
        let kind_width = kind.len() as f32 * 7.0;
        let room = ui.available_width() - kind_width - space::S;
        let galley = elided(ui, name, theme::heading(), theme.text, room);
        let label = ui.label(galley);
        label.on_hover_text(name);
        ui.with_layout(Layout::right_to_left(Align::Center), |ui| {
            ui.label(RichText::new(kind).color(theme.muted));
        });
    });
    ui.add_space(space::XS);
}

/// A side panel about something that does not exist any more.
pub fn gone(ui: &mut Ui, name: &str, kind: &str, sentence: &str) {
    header(ui, name, kind);
    paragraph(ui, sentence);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_partition_that_is_cut_keeps_its_number() {
        let cut = |name, width| with_number(name, width, |_| 10.0);
        let name = "customer-events-12";
        assert_eq!(cut(name, 100.0).as_deref(), Some("custom…-12"));
        assert_eq!(cut(name, 30.0), None);
        assert_eq!(cut("customer-events", 100.0), None);
        assert_eq!(cut("a broker of link 1-2", 100.0), None);
    }
}
