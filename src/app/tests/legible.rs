//! Whether a frame can be read: no text lies over another one or is cut off at a side, and every sign has a glyph.

use egui::epaint::TextShape;
use egui::{FullOutput, Rect, Shape};

use crate::rig::Window;

/// Points that letters may reach over an edge or into each other: their boxes are a little larger than their ink.
const SLACK: f32 = 2.0;

/// A line of text as it stands in the window.
struct Line {
    text: String,
    ink: Rect,
    /// What is seen of it.
    seen: Rect,
}

impl Line {
    /// It is not wholly scrolled away.
    fn shows(&self) -> bool {
        self.seen.width() > SLACK && self.seen.height() > SLACK
    }
}

/// Whether a text stands somewhere in the newest frame, whole.
pub fn is_in_sight(window: &Window, text: &str) -> bool {
    let lines = lines(window.output());
    let whole = |line: &Line| line.seen.expand(SLACK).contains_rect(line.ink);
    lines.iter().any(|line| line.text == text && whole(line))
}

/// What cannot be read in the newest frame, each as a sentence.
pub fn faults(window: &Window) -> Vec<String> {
    let mut faults = faults_within(window, Rect::EVERYTHING);
    faults.extend(without_glyph(window));
    faults
}

/// Texts in a part of the window that are cut off or lie over each other.
pub fn faults_within(window: &Window, part: Rect) -> Vec<String> {
    let lines: Vec<Line> = lines(window.output())
        .into_iter()
        .filter(|line| line.shows() && part.contains_rect(line.seen))
        .collect();
    let mut faults = Vec::new();
    for (nth, line) in lines.iter().enumerate() {
        let Line { text, ink, seen } = line;
        // Above and below, a list that scrolls cuts what it shows.
        if ink.left() < seen.left() - SLACK || ink.right() > seen.right() + SLACK {
            faults.push(format!("{text:?} is cut off at {seen:?}"));
        }
        for other in &lines[nth + 1..] {
            let both = seen.intersect(other.seen);
            if both.width() > SLACK && both.height() > SLACK {
                faults.push(format!("{text:?} lies below {:?} at {both:?}", other.text));
            }
        }
    }
    faults
}

/// All lines of text that nothing covers.
fn lines(output: &FullOutput) -> Vec<Line> {
    let mut lines = Vec::new();
    for clipped in &output.shapes {
        collect(&clipped.shape, clipped.clip_rect, &mut lines);
    }
    lines
}

fn collect(shape: &Shape, clip: Rect, lines: &mut Vec<Line>) {
    match shape {
        Shape::Vec(shapes) => shapes.iter().for_each(|shape| collect(shape, clip, lines)),
        Shape::Text(text) => lines.extend(rows(text, clip)),
        // A dialog over a view, a button over nothing.
        Shape::Rect(card) if card.fill.is_opaque() => {
            let covered = card.rect.intersect(clip);
            lines.retain(|line| !covered.intersects(line.seen));
        }
        _ => {}
    }
}

fn rows(text: &TextShape, clip: Rect) -> impl Iterator<Item = Line> {
    let rows = text.galley.rows.iter();
    rows.filter(|row| row.visuals.mesh_bounds.is_positive())
        .map(move |row| {
            let at = text.pos.to_vec2() + row.pos.to_vec2();
            let ink = row.visuals.mesh_bounds.translate(at);
            Line {
                text: row.text(),
                ink,
                seen: ink.intersect(clip),
            }
        })
}

/// Signs that none of the fonts has: a box stands in their place.
fn without_glyph(window: &Window) -> Vec<String> {
    let mut missing = Vec::new();
    for clipped in &window.output().shapes {
        let Shape::Text(text) = &clipped.shape else {
            continue;
        };
        for section in &text.galley.job.sections {
            let range = &section.byte_range;
            let written = &text.galley.job.text[range.start.0..range.end.0];
            let signs = written.chars().filter(|c| !c.is_whitespace());
            let font = &section.format.font_id;
            window.ctx.fonts_mut(|fonts| {
                let none = signs.filter(|c| !fonts.has_glyph(font, *c));
                missing.extend(none.map(|c| format!("{c:?} has no glyph in {written:?}")));
            });
        }
    }
    missing
}
