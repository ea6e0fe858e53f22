//! The curves along which links between brokers are drawn: straight tracks through stacked cards, and Bézier curves
//! between two columns.

use egui::{Pos2, Rect, pos2, vec2};
use klar_widgets::theme::{cluster as measure, space};

use super::layout::{CardsLayout, first_link_track};

/// The number of segments used to draw and hit-test a curve.
const STEPS: usize = 24;

/// The curve of a link between two cards.
#[derive(Debug, Clone, PartialEq)]
pub struct LinkCurve {
    pub points: Vec<Pos2>,
}

impl LinkCurve {
    /// Between the `i`th and the `j`th card, `i < j`.
    pub fn new(layout: &CardsLayout, i: usize, j: usize) -> LinkCurve {
        let (from, to) = (layout.cards[i], layout.cards[j]);
        let inner = layout.gutter;
        if layout.stacked {
            // Links of one length share a track wherever one ends before the next begins.
            let track = first_link_track(layout.cards.len(), j - i) + i % (j - i);
            let x = (inner.left() + track as f32 * measure::LINK_TRACK).round() + 0.5;
            let start = pos2(x, from.center().y + space::S);
            let end = pos2(x, to.center().y - space::S);
            let third = (end - start) / 3.0;
            return LinkCurve::cubic_bezier(start, start + third, end - third, end);
        }
        let leaves_right = |card: Rect| card.left() < inner.left();
        let edge = |card: Rect| {
            if leaves_right(card) {
                card.right()
            } else {
                card.left()
            }
        };
        let y = |card: Rect, own: usize, other: usize| {
            let others = layout.cards.len().max(2) as f32;
            let share = (other as f32 + if other > own { 0.0 } else { 1.0 }) / others;
            card.top() + card.height() * (0.12 + 0.76 * share)
        };
        let start = pos2(edge(from), y(from, i, j));
        let end = pos2(edge(to), y(to, j, i));
        let swing = |card: Rect| {
            let apart = (i.abs_diff(j) as f32).sqrt() * measure::LINK_CURVE * 1.6;
            let most = inner.width() * if from.left() == to.left() { 1.1 } else { 0.6 };
            let out = if from.left() == to.left() {
                apart
            } else {
                most
            }
            .min(most);
            vec2(if leaves_right(card) { out } else { -out }, 0.0)
        };
        let (near_start, near_end) = (start + swing(from), end + swing(to));
        LinkCurve::cubic_bezier(start, near_start, near_end, end)
    }

    /// A cubic Bézier curve from `start` to `end`, with `near_start` and `near_end` as control points.
    pub fn cubic_bezier(start: Pos2, near_start: Pos2, near_end: Pos2, end: Pos2) -> LinkCurve {
        let [p0, p1, p2, p3] = [start, near_start, near_end, end].map(Pos2::to_vec2);
        let at = |t: f32| {
            let u = 1.0 - t;
            (p0 * u * u * u + p1 * 3.0 * u * u * t + p2 * 3.0 * u * t * t + p3 * t * t * t)
                .to_pos2()
        };
        LinkCurve {
            points: (0..=STEPS)
                .map(|step| at(step as f32 / STEPS as f32))
                .collect(),
        }
    }

    /// The point at the given fraction of the curve.
    pub fn point_at(&self, share: f32) -> Pos2 {
        let place = share.clamp(0.0, 1.0) * STEPS as f32;
        let nth = (place.floor() as usize).min(STEPS - 1);
        self.points[nth] + (self.points[nth + 1] - self.points[nth]) * (place - nth as f32)
    }

    /// The direction of the curve at the given fraction.
    pub fn direction(&self, share: f32) -> egui::Vec2 {
        (self.point_at(share + 0.02) - self.point_at(share - 0.02)).normalized()
    }

    /// The distance from a point to the curve.
    pub fn distance(&self, to: Pos2) -> f32 {
        let each = self.points.windows(2).map(|pair| {
            let (start, along) = (pair[0], pair[1] - pair[0]);
            let length = along.length_sq().max(f32::EPSILON);
            let share = ((to - start).dot(along) / length).clamp(0.0, 1.0);
            (start + along * share).distance(to)
        });
        each.fold(f32::INFINITY, f32::min)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_through_stacked_cards_never_overlap() {
        let area = Rect::from_min_size(pos2(0.0, 0.0), vec2(916.0, 620.0));
        for brokers in 2..=5 {
            let layout = CardsLayout::new(area, &vec![vec![3]; brokers], true);
            let pairs = (0..brokers).flat_map(|i| (i + 1..brokers).map(move |j| (i, j)));
            let bounds = |(i, j)| Rect::from_points(&LinkCurve::new(&layout, i, j).points);
            let links: Vec<Rect> = pairs.map(bounds).collect();
            for (nth, link) in links.iter().enumerate() {
                let overlaps = |other: &Rect| other.intersects(link.expand(2.0));
                assert!(!links[nth + 1..].iter().any(overlaps), "{links:?}");
            }
        }
    }

    #[test]
    fn curves_stay_in_the_gutter() {
        let area = Rect::from_min_size(pos2(0.0, 0.0), vec2(916.0, 620.0));
        for brokers in 2..=10 {
            let layout = CardsLayout::new(area, &vec![vec![9]; brokers], true);
            let gutter = layout.gutter.expand(1.0);
            for i in 0..brokers {
                for j in i + 1..brokers {
                    for point in LinkCurve::new(&layout, i, j).points {
                        assert!(gutter.contains(point), "{brokers}: {i}-{j} {point:?}");
                    }
                }
            }
        }
    }
}
