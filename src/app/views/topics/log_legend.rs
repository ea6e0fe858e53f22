//! What the shapes in the log lanes mean.

use egui::{Sense, Ui};
use klar_inspect::TopicSnapshot;
use klar_inspect::TransactionOutcome::{Aborted, Committed, Open};

use crate::query::isolation::SeenBy;
use crate::query::replicas::ReplicaRole;
use crate::theme::{self, Theme, space};
use crate::widgets::lane::Detail;
use crate::widgets::lane_paint::{self, Mark};
use crate::widgets::{small, small_term};

/// Of compacted topics.
const OBSOLETE: (Mark, &str) = (Mark::Obsolete, "≈ will be removed");

/// Of lanes with transactions.
const TRANSACTIONS: &[(Mark, &str)] = &[
    (Mark::Span(Committed), "committed"),
    (Mark::Span(Aborted), "aborted"),
    (Mark::Span(Open), "open"),
    (Mark::Kept, "kept from this reader"),
    (Mark::Marker, "marker"),
    (Mark::Watermark, "high watermark"),
    (Mark::Keys, "colour = key"),
];

/// Draws as much of it as there is room for. `seen_by` is set where transactions are shown.
pub fn draw(
    ui: &mut Ui,
    detail: Detail,
    topic: &TopicSnapshot,
    seen_by: Option<SeenBy>,
    is_remote: bool,
) {
    let theme = Theme::of(ui);
    let entries: &[(Mark, &str)] = match detail {
        Detail::Cells if seen_by.is_some() => TRANSACTIONS,
        Detail::Cells if topic.replication_factor > 1 => &[
            (Mark::Watermark, "high watermark"),
            (Mark::Waiting, "not committed"),
            (Mark::Flag, "group"),
            (Mark::Replica(ReplicaRole::Leader), "leader"),
            (Mark::Replica(ReplicaRole::InSync), "in-sync"),
            (Mark::Replica(ReplicaRole::OutOfSync), "out of ISR"),
            (Mark::Replica(ReplicaRole::Offline), "offline"),
            (Mark::Keys, "colour = key"),
        ],
        Detail::Cells => &[
            (Mark::Keys, "colour = key"),
            (Mark::Waiting, "not committed"),
            (Mark::Watermark, "high watermark"),
            (Mark::Flag, "group's committed offset"),
            (Mark::Tombstone, "tombstone"),
            (Mark::Control, "control"),
        ],
        Detail::Bars => &[
            (Mark::Band, "committed"),
            (Mark::Hatched, "not committed"),
            (Mark::Watermark, "high watermark"),
        ],
        Detail::Heatmap => &[],
    };
    ui.spacing_mut().item_spacing.x = space::XS;
    let is_cleaned = topic.partitions.iter().any(|p| p.cleaning.is_some());
    let obsolete = (detail == Detail::Cells && is_cleaned).then_some(OBSOLETE);
    for (mark, text) in obsolete.iter().chain(entries) {
        // A remote cluster shows nothing above the high watermark.
        if is_remote && matches!(mark, Mark::Waiting | Mark::Hatched) {
            continue;
        }
        // Whoever sees everything is kept from nothing.
        if *mark == Mark::Kept && seen_by == Some(SeenBy::Everyone) {
            continue;
        }
        let size = lane_paint::mark_size(*mark);
        let words = ui
            .painter()
            .layout_no_wrap((*text).to_owned(), theme::small(), theme.muted);
        let wanted = size.x + words.size().x + theme::lane::LEGEND_LEAVES;
        if ui.available_width() < wanted {
            return;
        }
        let (rect, _) = ui.allocate_exact_size(size, Sense::hover());
        lane_paint::mark(ui.painter(), rect, *mark, theme);
        match mark {
            // Of records, where the term is about what groups commit.
            Mark::Band | Mark::Span(_) | Mark::Obsolete => small(ui, text),
            _ => small_term(ui, text),
        };
        ui.add_space(space::S);
    }
}
