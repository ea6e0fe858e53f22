//! Records that are gone, in the lanes of the cluster's picture: a red gap with their offsets until the card of their
//! fault is dismissed.
//!
//! The gap is right of the records until something else is written there, then left of them, because older is always on the
//! left.

use egui::{Align2, Rect, Role, Sense, Ui, WidgetInfo, pos2, vec2};
use klar_inspect::faults::Lost;

use super::lanes::Parts;
use super::rows::Row;
use crate::query::replicas::ReplicaRole;
use crate::theme::{self, Theme, lane as measure, radius, space};
use crate::widgets;
use crate::widgets::lane::{Form, Ink, Quad};

/// Points of the mark above a bar.
const MARK: f32 = 2.0;

/// A gap in one replica's lane.
pub struct Gap {
    rect: Rect,
    words: String,
    name: String,
}

impl Gap {
    /// Takes its room from the cells of a replica; `None` for one that has the records still, or need not say it again.
    pub fn carve(ui: &Ui, row: &Row<'_>, lost: &Lost, parts: &mut Parts) -> Option<Gap> {
        let written_anew = row.partition.log_end > lost.from;
        let shows = if written_anew {
            row.role == ReplicaRole::Leader
        } else {
            row.log_end() <= lost.from
        };
        if !shows {
            return None;
        }
        let words = lost.words();
        let font = theme::small();
        let text = ui
            .painter()
            .layout_no_wrap(words.clone(), font, Theme::of(ui).text);
        let cells = parts.cells;
        let wanted = text.size().x + 2.0 * space::S;
        let width = wanted.min(cells.width() / 2.0) / measure::CELL;
        let width = width.ceil() * measure::CELL;
        let rect = if written_anew {
            parts.cells.min.x = (cells.left() + width).min(cells.right());
            cells.with_max_x(parts.cells.left() - space::XS)
        } else {
            parts.cells.max.x = (cells.right() - width).max(cells.left());
            cells.with_min_x(parts.cells.right() + space::XS)
        };
        Some(Gap {
            rect,
            words,
            name: format!("{} on broker {}", row.name(), row.replica.broker),
        })
    }

    pub fn draw(&self, ui: &Ui) {
        let theme = Theme::of(ui);
        let rect = self.rect;
        let response = ui.interact(rect, ui.scope_id().with(&self.name), Sense::hover());
        let said = format!("Gap in {}: {}", self.name, self.words);
        response.widget_info(|| WidgetInfo::labeled(Role::Label, true, &said));
        response.on_hover_text(said);
        let corner = f32::from(radius::SMALL);
        ui.painter()
            .rect_filled(rect, corner, theme.stretch(theme.bad));
        let ways = [self.words.clone(), "lost".to_owned()];
        let room = rect.width() - space::S;
        let words = widgets::fitting(ui, &ways, theme::small(), theme.text, room);
        let at = Align2::CENTER_CENTER.anchor_size(rect.center(), words.size());
        ui.painter().galley(at.min, words, theme.text);
    }
}

/// The same above a replica's bar.
pub fn above_bar(quads: &mut Vec<Quad>, row: &Row<'_>, lost: &Lost, bar: Rect) {
    let first = row.partition.log_start.0.max(0);
    let span = (row.furthest().max(lost.below.0) - first).max(1) as f32;
    let x = |offset: i64| {
        let share = (offset - first).max(0) as f32 / span;
        bar.left() + bar.width() * share.min(1.0)
    };
    let least = vec2(MARK, MARK);
    let from = pos2(x(lost.from.0).min(bar.right() - MARK), bar.top() - MARK);
    let mark = Rect::from_min_max(from, pos2(x(lost.below.0), bar.top()));
    quads.push(Quad {
        rect: mark.union(Rect::from_min_size(from, least)),
        ink: Ink::Lost,
        form: Form::Filled,
    });
}
