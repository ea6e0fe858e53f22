//! What shortcuts and other features have asked of the Log tab, until it is next drawn.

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
