//! Text with Kafka's names in backticks. The names are drawn in the fixed-width font, and explained if they are terms.

use egui::text::{LayoutJob, TextFormat};
use egui::{Color32, FontId, Label, Response, Ui};

use super::term::explain_hovered;
use crate::query::words::{self, Word};
use crate::theme::{self, Theme};

/// Such a text, to be laid out.
pub fn named(text: &str, font: &FontId, color: Color32) -> LayoutJob {
    let mut job = LayoutJob::default();
    for (nth, part) in text.split('`').enumerate() {
        let is_name = nth % 2 == 1;
        let font = if is_name { theme::mono() } else { font.clone() };
        job.append(part, 0.0, TextFormat::simple(font, color));
    }
    job
}

/// Such a text as a paragraph. Pointing at a term shows what it means.
pub fn named_wrapped(ui: &mut Ui, text: &str, font: &FontId, color: Color32) -> Response {
    let mut job = named(text, font, color);
    job.wrap.max_width = ui.available_width();
    // Where each term ends, in characters, with what else stands before it.
    let mut ends: Vec<(usize, Option<&'static Word>)> = Vec::new();
    for section in &mut job.sections {
        let range = &section.byte_range;
        let part = &job.text[range.start.0..range.end.0];
        let is_name = section.format.font_id == theme::mono();
        let word = term(part).filter(|_| is_name);
        if word.is_some() {
            section.format.color = Theme::of(ui).accent;
        }
        let before = ends.last().map_or(0, |(end, _)| *end);
        ends.push((before + part.chars().count(), word));
    }
    let galley = ui.painter().layout_job(job);
    let response = ui.add(Label::new(galley.clone()));
    if let Some(at) = response.hover_pos() {
        let over = galley.cursor_from_pos(at - response.rect.min).index.0;
        let part = ends.iter().find(|(end, _)| over < *end);
        if let Some((_, Some(word))) = part {
            explain_hovered(&response, word);
        }
    }
    response
}

/// The term that a name in a text is: `acks` of `acks = all`.
fn term(name: &str) -> Option<&'static Word> {
    let term = name.split([' ', '=']).next()?;
    words::named(term)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_lose_their_backticks_and_get_their_font() {
        let job = named(
            "With `acks=all` it waits.",
            &theme::body(),
            theme::DARK.text,
        );
        assert_eq!(job.text, "With acks=all it waits.");
        let fonts = job.sections.iter().map(|part| part.format.font_id.clone());
        let expected = [theme::body(), theme::mono(), theme::body()];
        assert_eq!(fonts.collect::<Vec<_>>(), expected);
    }

    #[test]
    fn a_setting_with_its_value_is_still_a_term() {
        assert_eq!(term("acks=all").map(|word| word.term), Some("acks"));
        let setting = term("min.insync.replicas = 2");
        assert!(setting.is_some() && term("alerts").is_none());
    }
}
