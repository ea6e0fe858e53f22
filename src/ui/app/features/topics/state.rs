//! What shortcuts and other features have asked of the Log tab, until it is next drawn, and the flag that is being moved.

use egui::Context;
use klar_base::ids::PartitionIndex;
use klar_widgets::marks::flag_drag::FlagMove;

use crate::context::state::UiState;

/// A pan or zoom of the log lanes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LaneMove {
    Follow,
    Fit,
    ZoomIn,
    ZoomOut,
    Earlier,
    Later,
}

#[derive(Debug, Clone, Default)]
pub struct LogRequests {
    /// Set by a key, for this frame only.
    pub lane_move: Option<LaneMove>,
    /// The topic to show as single records, however large it is.
    pub topic_to_zoom_in: Option<String>,
    /// The group to show over the whole log.
    pub group: Option<String>,
}

impl LogRequests {
    pub fn of(state: &mut UiState) -> &mut LogRequests {
        state.features.get_mut::<LogRequests>()
    }
}

/// A flag of the Log tab that the user has moved and not dropped yet.
#[derive(Debug, Clone)]
pub struct MovingLogFlag {
    pub group: String,
    pub partition: PartitionIndex,
    pub state: FlagMove,
    drawn_in_pass: u64,
}

impl MovingLogFlag {
    /// A move ends when its flag is no longer drawn, as in another view.
    pub fn current<'a>(ctx: &Context, state: &'a UiState) -> Option<&'a MovingLogFlag> {
        let moving = state.features.get::<Option<MovingLogFlag>>().as_ref()?;
        (ctx.cumulative_pass_nr() <= moving.drawn_in_pass + 1).then_some(moving)
    }

    /// Keeps a move for the next frame.
    pub fn keep(
        ctx: &Context,
        state: &mut UiState,
        group: &str,
        partition: PartitionIndex,
        next: FlagMove,
    ) {
        *state.features.get_mut::<Option<MovingLogFlag>>() = Some(MovingLogFlag {
            group: group.to_owned(),
            partition,
            state: next,
            drawn_in_pass: ctx.cumulative_pass_nr(),
        });
    }

    pub fn end(state: &mut UiState) {
        *state.features.get_mut::<Option<MovingLogFlag>>() = None;
    }
}
