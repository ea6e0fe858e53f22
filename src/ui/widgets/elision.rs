//! Lays out one line of text within a width. Names keep the piece that tells them apart; other text is cut at its end.
//!
//! The names of the shown snapshot are kept in egui's memory, so that every widget shortens a name in the same way.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

use egui::cache::FramePublisher;
use egui::text::{LayoutJob, TextWrapping};
use egui::{Color32, Context, FontFamily, FontId, Galley, Id, Label, Response, Ui};
use klar_model::one_line;
use klar_query::short_names::{SnapshotNames, shorten_names_in};

use crate::bidi::in_display_order;
use crate::theme;

/// The lines of the last frame with their names shortened, by a hash of all that they depend on.
type ShortenedLines = FramePublisher<u64, Option<String>>;

/// The widest name is sought among this many that are at most so many bytes shorter than the longest.
const MAX_MEASURED_NAMES: usize = 32;
const MAX_MEASURED_SHORTFALL_BYTES: usize = 3;
/// No character of the monospaced font is narrower than this share of its size.
const MIN_MONO_ADVANCE: f32 = 0.55;
/// Stands for a partition's number when a column is measured.
pub const PARTITION_SUFFIX: &str = "-00";

fn known_names_id() -> Id {
    Id::unique("known names")
}

/// Sets the names that [`elided`] recognizes. Call in every frame, before drawing.
pub fn set_known_names(ctx: &Context, names: &SnapshotNames) {
    ctx.data_mut(|data| data.insert_temp(known_names_id(), names.clone()));
}

/// Lays out one line of text no wider than `width`, whatever characters are in it. Names are shortened only if the line
/// does not fit, and keep their partition and offset. The galley's `text` stays complete, for tooltips, copying and
/// screen readers, so callers pass whole names.
pub fn elided(ui: &Ui, text: &str, font: FontId, color: Color32, width: f32) -> Arc<Galley> {
    let whole = cut_at_end(ui, text, font.clone(), color, width);
    if !whole.elided {
        return whole;
    }
    let Some(line) = shortened_line(ui, whole.text(), &font, width) else {
        return whole;
    };
    let uncut = ui.painter().layout_no_wrap(line, font.clone(), color);
    let mut short = if uncut.size().x <= width {
        Arc::unwrap_or_clone(in_display_order(uncut))
    } else {
        Galley::clone(&cut_at_end(ui, uncut.text(), font, color, width))
    };
    (short.job, short.elided) = (Arc::clone(&whole.job), true);
    Arc::new(short)
}

/// The width of a column that shows each of `names` whole, followed by `suffix`.
pub fn name_column_width<'a>(
    ui: &Ui,
    names: impl Iterator<Item = &'a str> + Clone,
    suffix: &str,
    font: &FontId,
) -> f32 {
    let longest = names.clone().map(str::len).max().unwrap_or(0);
    let long = names.filter(|name| name.len() + MAX_MEASURED_SHORTFALL_BYTES >= longest);
    let widths = long.take(MAX_MEASURED_NAMES).map(|name| {
        let (text, color) = (format!("{name}{suffix}"), Color32::PLACEHOLDER);
        let galley = cut_at_end(ui, &text, font.clone(), color, f32::INFINITY);
        galley.size().x
    });
    widths.fold(0.0, f32::max).ceil() + theme::size::LINE
}

fn shortened_line(ui: &Ui, text: &str, font: &FontId, width: f32) -> Option<String> {
    let known = ui.data(|data| data.get_temp::<SnapshotNames>(known_names_id()));
    let known = known.unwrap_or_default();
    let sets = known.sets();
    let mut hasher = DefaultHasher::new();
    (text, font, width.to_bits(), ui.pixels_per_point().to_bits()).hash(&mut hasher);
    for set in &sets {
        set.fingerprint().hash(&mut hasher);
    }
    let key = hasher.finish();
    let cached = ui.memory_mut(|memory| memory.caches.cache::<ShortenedLines>().get(&key).cloned());
    let measure = |text: &str| {
        let painter = ui.painter();
        let galley = painter.layout_no_wrap(text.to_owned(), font.clone(), Color32::PLACEHOLDER);
        galley.size().x
    };
    let line = cached.unwrap_or_else(|| shorten_names_in(text, &sets, width, measure));
    ui.memory_mut(|memory| {
        memory
            .caches
            .cache::<ShortenedLines>()
            .set(key, line.clone())
    });
    line
}

/// Lays out one line of text and cuts it at its end, so that every character that is shown keeps its position.
pub(super) fn cut_at_end(
    ui: &Ui,
    text: &str,
    font: FontId,
    color: Color32,
    width: f32,
) -> Arc<Galley> {
    let line = one_line(text);
    let job_of = |text: &str| {
        let format = egui::TextFormat::simple(font.clone(), color);
        let mut job = LayoutJob::single_section(text.to_owned(), format);
        job.wrap = TextWrapping::truncate_at_width(width.max(0.0));
        job
    };

    // epaint shapes a whole text before it cuts it, and most of a record's value is never seen.
    let enough = (width.max(0.0) / (MIN_MONO_ADVANCE * font.size) + 2.0) as usize;
    let has_ascii_start = line.len() > enough && line.as_bytes()[..enough].is_ascii();
    if font.family == FontFamily::Monospace && has_ascii_start {
        let mut galley = Galley::clone(&ui.painter().layout_job(job_of(&line[..enough])));
        galley.job = Arc::new(job_of(&line));
        return Arc::new(galley);
    }
    in_display_order(ui.painter().layout_job(job_of(&line)))
}

/// A label of one line that takes at most the available width. Its tooltip has the whole text if it is shortened.
pub fn elided_label(ui: &mut Ui, text: &str, font: FontId, color: Color32) -> Response {
    let galley = elided(ui, text, font, color, ui.available_width());
    ui.add(Label::new(galley))
}

/// A name as the text of a button or check box that takes at most the available width.
pub fn control_text(ui: &Ui, name: &str) -> Arc<Galley> {
    let spacing = ui.spacing();
    let icon = spacing.icon_width + spacing.icon_spacing;
    let width = ui.available_width() - icon.max(2.0 * spacing.button_padding.x);
    elided(ui, name, theme::body(), Color32::PLACEHOLDER, width)
}

/// Gives a widget that paints `galley` the whole text as its tooltip, if it is shortened.
pub fn full_text_on_hover(response: Response, galley: &Galley) -> Response {
    if galley.elided {
        response.on_hover_text(galley.text())
    } else {
        response
    }
}

/// Offers to copy the full name when a widget that shows it is clicked with the right button.
pub fn copy_name_menu(response: &Response, name: &str) {
    response.context_menu(|ui| copy_name_entry(ui, name));
}

/// A menu's *Copy name*. A widget cannot confirm anything, so the window does the copying: see [`take_name_to_copy`].
pub fn copy_name_entry(ui: &mut Ui, name: &str) {
    if crate::button(ui, "Copy name").clicked() {
        ui.data_mut(|data| data.insert_temp(name_to_copy_id(), name.to_owned()));
        ui.close();
    }
}

/// The name whose [`copy_name_entry`] was clicked in this frame.
pub fn take_name_to_copy(ctx: &Context) -> Option<String> {
    ctx.data_mut(|data| data.remove_temp(name_to_copy_id()))
}

fn name_to_copy_id() -> Id {
    Id::unique("name to copy")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_value_is_cut_as_if_all_of_it_had_been_laid_out() {
        let ctx = Context::default();
        theme::install(&ctx);
        // Only the visible start has to be ASCII.
        let text = r#"{"id": 17, "city": "Oslo"} "#.repeat(10) + "Tromsø…";

        let mut output = ctx.run_ui(egui::RawInput::default(), |ui| {
            for width in [30.0, 200.0, 900.0] {
                let format = egui::TextFormat::simple(theme::mono(), Color32::WHITE);
                let mut job = LayoutJob::single_section(text.clone(), format);
                job.wrap = TextWrapping::truncate_at_width(width);
                let expected = ui.painter().layout_job(job);

                let cut = cut_at_end(ui, &text, theme::mono(), Color32::WHITE, width);
                assert!(cut.elided);
                assert_eq!(cut.text(), text);
                assert_eq!(cut.rows[0].text(), expected.rows[0].text());
                assert_eq!(cut.size(), expected.size());
            }
        });
        output.textures_delta.clear();
    }
}
