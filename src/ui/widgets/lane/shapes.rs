//! The quads and labels that a lane layout consists of, with the roles and styles that `lane_paint` draws them by.

use egui::{Align2, Pos2, Rect};
use klar_model::TransactionOutcome;
use klar_query::key_colours::KeyShade;
use klar_query::replicas::ReplicaDisplayRole;

/// What a shape stands for; the painter maps it to a colour.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ColorRole {
    Key {
        shade: KeyShade,
        committed: bool,
    },
    Control {
        committed: bool,
    },
    /// The end of a transaction.
    Marker {
        outcome: TransactionOutcome,
        committed: bool,
    },
    /// The outline of a record that is hidden from the consumer.
    Hidden(KeyShade),
    /// Part of a transaction with this outcome.
    Outcome(TransactionOutcome),
    Band,
    Waiting,
    Grid,
    Bracket,
    Epoch,
    Selected,
    Cut,
    /// Lost records.
    Lost,
    /// A replica's strip, by its role.
    Replica(ReplicaDisplayRole),
    Heat(u8),
    /// The background of something that is selected as a whole.
    SelectedBackground,
}

/// How a rectangle is drawn.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum QuadStyle {
    Filled,
    /// Filled, its four corner pixels left out.
    Round,
    Outline,
    /// An outline with a stroke through it: a tombstone.
    Struck,
    /// A thin bar in the middle: a transaction's marker.
    Tick,
    Hatched,
    Dashed,
}

impl QuadStyle {
    /// The style of a replica's strip, which shows its role without relying on colour.
    pub fn for_replica(role: ReplicaDisplayRole) -> QuadStyle {
        match role {
            ReplicaDisplayRole::Leader => QuadStyle::Round,
            ReplicaDisplayRole::InSync => QuadStyle::Outline,
            ReplicaDisplayRole::OutOfSync
            | ReplicaDisplayRole::Adding
            | ReplicaDisplayRole::Offline
            | ReplicaDisplayRole::Unknown => QuadStyle::Dashed,
            ReplicaDisplayRole::Failed => QuadStyle::Hatched,
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub struct LaneQuad {
    pub rect: Rect,
    pub color_role: ColorRole,
    pub style: QuadStyle,
}

/// The font and colour of a label.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LabelStyle {
    Name,
    Small,
    Mono,
    /// A letter on a cell.
    Glyph,
    /// A transaction's label.
    Outcome(TransactionOutcome),
    Warning,
    Trouble,
}

#[derive(Debug, Clone, PartialEq)]
pub struct LaneLabel {
    pub at: Pos2,
    pub align: Align2,
    pub text: String,
    pub style: LabelStyle,
}
