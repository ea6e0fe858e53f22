//! Navigates to a moment in the past, and back to the present.

use klar_base::ids::Time;

use super::ViewContext;
use super::state::{PLAYBACK_SLOWDOWNS, PlaybackPosition, ViewKey};

/// How long before an event its replay starts. At 1/50 speed this takes five seconds.
const LEAD_IN_MS: i64 = 100;

/// The slowdown factor at which an event is replayed.
const REPLAY_SLOWDOWN: u32 = PLAYBACK_SLOWDOWNS[PLAYBACK_SLOWDOWNS.len() - 1];

/// Replays everything that is recorded, from the beginning.
pub fn play_all(view: &mut ViewContext<'_>) {
    let Some((first, _)) = view.recording.span() else {
        return;
    };
    view.state.location.open_broker = None;
    view.state.go_to(ViewKey::Cluster);
    view.state.show_past(PlaybackPosition {
        is_playing: true,
        ..PlaybackPosition::at(first)
    });
}

/// Shows the present.
pub fn back_to_now(view: &mut ViewContext<'_>) {
    if can_go_back(view) {
        view.state.playback = None;
    }
}

/// Whether the past is shown and there is a running cluster to return to.
pub fn can_go_back(view: &ViewContext<'_>) -> bool {
    view.present.is_some_and(|present| present.is_live)
}

/// Whether the recording reaches back to this moment.
pub fn can_replay_from(view: &ViewContext<'_>, began: Time) -> bool {
    view.recording.index_at(began).is_some()
}

/// Replays from just before this moment, at 1/50 speed.
pub fn replay_from(view: &mut ViewContext<'_>, began: Time) {
    view.state.location.open_broker = None;
    view.state.go_to(ViewKey::Cluster);
    view.state.fault_cards.replay(began);
    view.state.show_past(PlaybackPosition {
        at: began.plus_ms(-LEAD_IN_MS),
        is_playing: true,
        slowdown: REPLAY_SLOWDOWN,
    });
}
