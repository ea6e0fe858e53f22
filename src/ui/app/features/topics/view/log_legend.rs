//! The legends of the Log tab: a line below the lanes, and a list of the marks for which that has no room.

use egui::{Frame, Grid, Popup, Sense, TextWrapMode, Ui, Vec2};
use klar_model::TopicSnapshot;
use klar_model::TransactionOutcome::{Aborted, Committed, Open};
use klar_query::isolation::LogPerspective;
use klar_query::replicas::ReplicaDisplayRole;
use klar_widgets::lane::LaneDetail;
use klar_widgets::lane::paint::{self, LegendSymbol};
use klar_widgets::theme::{self, ColorTheme, space};
use klar_widgets::{button, show_menu, small, small_term};

/// The extra entry for compacted topics.
const OBSOLETE_ENTRY: (LegendSymbol, &str) = (LegendSymbol::Obsolete, "≈ will be removed");

/// The entries for lanes with transactions.
const TRANSACTION_ENTRIES: &[(LegendSymbol, &str)] = &[
    (LegendSymbol::Span(Committed), "transaction committed"),
    (LegendSymbol::Span(Aborted), "aborted"),
    (LegendSymbol::Span(Open), "open"),
    (LegendSymbol::Hidden, "hidden from this consumer"),
    (LegendSymbol::Marker, "marker"),
    (LegendSymbol::Watermark, "high watermark"),
    (LegendSymbol::Keys, "colour = key"),
];

const FLAG_ENTRY: (LegendSymbol, &str) = (
    LegendSymbol::Flag,
    "A group's committed offset, or a share group's start offset",
);

const WATERMARK_ENTRY: (LegendSymbol, &str) = (
    LegendSymbol::Watermark,
    "The high watermark: consumers read up to here",
);

const WHOLE_LOG_LIST: &[(LegendSymbol, &str)] = &[
    FLAG_ENTRY,
    WATERMARK_ENTRY,
    (LegendSymbol::Hatched, "Not yet on all in-sync replicas"),
    (LegendSymbol::Unstable, "Held back by an open transaction"),
    (LegendSymbol::Deleted, "Deleted offsets, not to scale"),
    (
        LegendSymbol::Lost,
        "Lost in a fault, or deleted before the group committed them",
    ),
];

const LANES_LIST: &[(LegendSymbol, &str)] = &[
    FLAG_ENTRY,
    WATERMARK_ENTRY,
    (LegendSymbol::Waiting, "Not yet on all in-sync replicas"),
    (LegendSymbol::LostSlot, "Lost in a fault"),
    (
        LegendSymbol::EpochStart,
        "The start of a leader epoch, such as e3",
    ),
    (
        LegendSymbol::Replica(ReplicaDisplayRole::Leader),
        "The leader's log",
    ),
    (
        LegendSymbol::Replica(ReplicaDisplayRole::InSync),
        "An in-sync replica",
    ),
    (
        LegendSymbol::Replica(ReplicaDisplayRole::OutOfSync),
        "A replica outside the ISR",
    ),
    (
        LegendSymbol::Replica(ReplicaDisplayRole::Offline),
        "An offline replica",
    ),
    (LegendSymbol::Span(Committed), "A committed transaction"),
    (LegendSymbol::Span(Aborted), "An aborted transaction"),
    (LegendSymbol::Span(Open), "An open transaction"),
];

/// Draws the button that opens the list.
pub fn draw_button(ui: &mut Ui, shows_whole_log: bool) {
    let button = button(ui, "?")
        .accessible_name("Legend")
        .on_hover_text("Legend");
    let entries = if shows_whole_log {
        WHOLE_LOG_LIST
    } else {
        LANES_LIST
    };

    let frame = Frame::popup(ui.style()).inner_margin(space::M);
    show_menu(&button, Popup::menu(&button).frame(frame), |ui| {
        ui.style_mut().wrap_mode = Some(TextWrapMode::Extend);
        ui.spacing_mut().interact_size = Vec2::ZERO;
        Grid::new("log legend").show(ui, |ui| {
            for (symbol, text) in entries {
                let (rect, _) = ui.allocate_exact_size(paint::symbol_size(*symbol), Sense::hover());
                paint::paint_symbol(ui, rect, *symbol);
                ui.label(*text);
                ui.end_row();
            }

            ui.label("≤");
            ui.label("Also counts compacted records and transaction markers");
            ui.end_row();
        });
    });
}

/// Draws as many entries as fit. `seen_by` is set if transactions are shown.
pub fn draw(
    ui: &mut Ui,
    detail: LaneDetail,
    has_cards: bool,
    topic: &TopicSnapshot,
    seen_by: Option<LogPerspective>,
    knows_logs: bool,
    has_key_colours: bool,
) {
    let theme = ColorTheme::of(ui);
    let entries: &[(LegendSymbol, &str)] = match detail {
        LaneDetail::Cells if seen_by.is_some() => TRANSACTION_ENTRIES,
        LaneDetail::Cells if topic.replication_factor > 1 => &[
            (LegendSymbol::Watermark, "high watermark"),
            (LegendSymbol::Waiting, "not replicated"),
            (LegendSymbol::Flag, "group"),
            (LegendSymbol::Replica(ReplicaDisplayRole::Leader), "leader"),
            (LegendSymbol::Replica(ReplicaDisplayRole::InSync), "in-sync"),
            (
                LegendSymbol::Replica(ReplicaDisplayRole::OutOfSync),
                "out of ISR",
            ),
            (
                LegendSymbol::Replica(ReplicaDisplayRole::Offline),
                "offline",
            ),
            (LegendSymbol::Keys, "colour = key"),
        ],
        LaneDetail::Cells => &[
            (LegendSymbol::Keys, "colour = key"),
            (LegendSymbol::Waiting, "not replicated"),
            (LegendSymbol::Watermark, "high watermark"),
            (LegendSymbol::Flag, "group's committed offset"),
            (LegendSymbol::Tombstone, "tombstone"),
            (LegendSymbol::Control, "control"),
        ],
        LaneDetail::Bars => &[
            (LegendSymbol::Band, "replicated"),
            (LegendSymbol::Hatched, "not replicated"),
            (LegendSymbol::Watermark, "high watermark"),
        ],
        LaneDetail::Heatmap => &[],
    };
    ui.spacing_mut().item_spacing.x = space::XS;
    let is_cleaned = topic.partitions.iter().any(|p| p.cleaning.is_some());
    let obsolete = (detail == LaneDetail::Cells && is_cleaned).then_some(OBSOLETE_ENTRY);
    let entries = entries
        .iter()
        .filter(|(mark, _)| has_key_colours || *mark != LegendSymbol::Keys);
    for (mark, text) in obsolete.iter().chain(entries) {
        // A remote cluster shows nothing above the high watermark.
        if !knows_logs && matches!(mark, LegendSymbol::Waiting | LegendSymbol::Hatched) {
            continue;
        }
        // Nothing is withheld in the view that shows everything.
        if *mark == LegendSymbol::Hidden && seen_by == Some(LogPerspective::Everyone) {
            continue;
        }
        let symbol = match mark {
            // Cards have labels instead of these shapes.
            LegendSymbol::Tombstone | LegendSymbol::Control if has_cards => {
                continue;
            }
            LegendSymbol::Obsolete if has_cards => LegendSymbol::Tombstone,
            _ => *mark,
        };
        let size = paint::symbol_size(symbol);
        let galley = ui
            .painter()
            .layout_no_wrap((*text).to_owned(), theme::small(), theme.muted);
        let wanted = size.x + galley.size().x + space::L;
        if ui.available_width() < wanted {
            return;
        }
        let (rect, _) = ui.allocate_exact_size(size, Sense::hover());
        paint::paint_symbol(ui, rect, symbol);
        match mark {
            // The glossary has no terms for these.
            LegendSymbol::Band | LegendSymbol::Span(_) | LegendSymbol::Obsolete => small(ui, text),
            _ => small_term(ui, text),
        };
        ui.add_space(space::S);
    }
}
