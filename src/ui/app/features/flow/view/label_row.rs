//! Finds room for the labels beside one row of arrowheads.
//!
//! Guarantees: a label covers no other label and no arrowhead. Only its shortest form may interrupt a line.

use egui::{Rangef, Rect};
use klar_widgets::theme::{lane, space};

use super::geometry::LinkRoute;
use crate::features::flow::measures;

pub struct LabelRow {
    bounds: Rect,
    /// Where arrowheads and labels are.
    taken: Vec<Rangef>,
    /// Where lines cross the row.
    crossed: Vec<Rangef>,
}

impl LabelRow {
    pub fn new<'a>(bounds: Rect, routes: impl Iterator<Item = &'a LinkRoute>) -> LabelRow {
        let (mut taken, mut crossed) = (Vec::new(), Vec::new());
        let reaches_row = |a: f32, b: f32| a.min(b) < bounds.bottom() && a.max(b) > bounds.top();
        for route in routes {
            if reaches_row(route.points[route.points.len() - 1].y, route.tip.y) {
                taken.push(Rangef::point(route.tip.x).expand(space::S - 1.0));
            }
            let pieces = route.points.windows(2);
            let pieces = pieces.filter(|ends| reaches_row(ends[0].y, ends[1].y));
            crossed.extend(pieces.map(|ends| {
                Rect::from_points(ends)
                    .x_range()
                    .expand(measures::LINK_WIDTH)
            }));
        }
        LabelRow {
            bounds,
            taken,
            crossed,
        }
    }

    /// Takes the room for the first of the texts that fits on either side of the arrowhead at `x`.
    pub fn place<'a>(
        &mut self,
        x: f32,
        prefers_left: bool,
        texts: &'a [String],
    ) -> Option<(Rect, &'a str)> {
        let sides = |text: &'a String| {
            let width = text.chars().count() as f32 * lane::MONO_CHAR;
            [prefers_left, !prefers_left].map(|is_left| {
                let left = if is_left {
                    x - space::S - width
                } else {
                    x + space::S
                };
                (Rangef::new(left, left + width), text.as_str())
            })
        };
        let avoids = |all: &[Rangef], span: Rangef| !all.iter().any(|one| one.intersects(span));
        let rect = |span: Rangef| Rect::from_x_y_ranges(span, self.bounds.y_range());
        let (span, text) = (texts.iter().flat_map(sides))
            .filter(|(span, _)| avoids(&self.crossed, *span))
            .chain(sides(texts.last()?))
            .find(|(span, _)| {
                self.bounds.contains_rect(rect(*span)) && avoids(&self.taken, *span)
            })?;
        self.taken.push(span.expand(space::XS));
        Some((rect(span), text))
    }
}

#[cfg(test)]
mod tests {
    use egui::pos2;

    use super::*;

    #[test]
    fn a_label_changes_sides_or_is_shortened_rather_than_cover_an_arrow() {
        let texts = ["lag 212 · rising · 18 s behind", "lag 212"].map(str::to_owned);
        let (long, short) = (texts[0].as_str(), texts[1].as_str());
        // An arrow that ends at 30 has its head in the row, and one that ends at 90 passes through it.
        for (left, right, end, expected) in [
            (0.0, 800.0, 30.0, Some((long, "right"))),
            (0.0, 550.0, 30.0, Some((long, "left"))),
            (250.0, 550.0, 30.0, Some((short, "right"))),
            (250.0, 550.0, 90.0, Some((short, "right"))),
            (372.0, 428.0, 90.0, Some((short, "right"))),
            (372.0, 428.0, 30.0, None),
        ] {
            let routes = [(left, end), (400.0, 30.0), (right, end)].map(|(x, y)| LinkRoute {
                points: vec![pos2(x, 0.0), pos2(x, y - measures::ARROW[0])],
                tip: pos2(x, y),
            });
            let bounds = Rect::from_x_y_ranges(0.0..=800.0, 12.0..=26.0);
            let placed = LabelRow::new(bounds, routes.iter()).place(400.0, false, &texts);
            let side = |rect: Rect| if rect.left() < 400.0 { "left" } else { "right" };
            assert_eq!(placed.map(|(rect, text)| (text, side(rect))), expected);
        }
    }
}
