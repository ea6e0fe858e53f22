//! The wires from the producers to the rows, and from the rows to the consumers.

use egui::{Rect, Stroke, Ui, pos2};

use super::scene::{ClientCard, SceneTone, WireEnd};
use super::{DiagramColumn, DiagramPass};
use crate::panels::{draw_arrow, draw_connector};
use crate::theme::{ColorTheme, size, space};

pub fn draw(ui: &Ui, pass: &DiagramPass<'_>, side: DiagramColumn, clients: &[&ClientCard]) {
    let Some(all_rows) = pass.rows.values().copied().reduce(Rect::union) else {
        return;
    };
    let connect = |card: Rect, row: Rect, stroke| {
        if side == DiagramColumn::Producers {
            draw_connector(ui, card.right_center(), row.left_center(), stroke);
        } else {
            draw_connector(ui, row.right_center(), card.left_center(), stroke);
        }
    };

    for (index, client) in clients.iter().enumerate() {
        let Some(&card) = pass.clients.get(&client.id) else {
            continue;
        };
        for wire in &client.wires {
            let stroke = stroke_of(wire.tone, ColorTheme::of(ui));
            match wire.to {
                WireEnd::Partition(partition) => {
                    if let Some(&row) = pass.rows.get(&partition) {
                        connect(card, row, stroke);
                    }
                }
                WireEnd::AllPartitions => {
                    let bars = all_rows.expand2(egui::vec2(space::XS, 0.0));
                    let x = if side == DiagramColumn::Producers {
                        bars.left()
                    } else {
                        bars.right()
                    };
                    ui.painter().vline(x, bars.y_range(), stroke);
                    let end = pos2(x, bars.y_range().clamp(card.center().y));
                    connect(card, Rect::from_pos(end), stroke);
                }
                WireEnd::NextCard => {
                    let next = clients
                        .get(index + 1)
                        .and_then(|next| pass.clients.get(&next.id));
                    if let Some(next) = next {
                        draw_arrow(ui, card.center_bottom(), next.center_top(), stroke.color);
                    }
                }
            }
        }
    }
}

/// A wire that says nothing but where records go is thin and grey.
fn stroke_of(tone: SceneTone, theme: &ColorTheme) -> Stroke {
    match tone {
        SceneTone::Muted => Stroke::new(size::LINE, theme.faint),
        SceneTone::Plain => Stroke::new(size::LINE, theme.muted),
        SceneTone::Accent | SceneTone::Ok | SceneTone::Warning | SceneTone::Bad => {
            Stroke::new(size::LINE_STRONG, tone.color(theme))
        }
    }
}
