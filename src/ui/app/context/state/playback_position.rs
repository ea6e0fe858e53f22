//! Which moment of the past is shown, and how time advances there.

use klar_base::ids::Time;

/// The slowdown factors of playback, fastest first.
pub const PLAYBACK_SLOWDOWNS: [u32; 3] = [1, 10, 50];

/// A moment of the past, in the cluster's time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PlaybackPosition {
    pub at: Time,
    pub is_playing: bool,
    /// One of [`PLAYBACK_SLOWDOWNS`].
    pub slowdown: u32,
}

impl PlaybackPosition {
    /// Paused at the given moment.
    pub fn at(at: Time) -> PlaybackPosition {
        PlaybackPosition {
            at,
            is_playing: false,
            slowdown: 1,
        }
    }

    /// The same position at the next slower or faster speed, if there is one.
    pub fn with_next_speed(self, slower: bool) -> PlaybackPosition {
        let index = PLAYBACK_SLOWDOWNS
            .iter()
            .position(|one| *one == self.slowdown);
        let index = index.unwrap_or_default();
        let index = if slower {
            (index + 1).min(PLAYBACK_SLOWDOWNS.len() - 1)
        } else {
            index.saturating_sub(1)
        };
        PlaybackPosition {
            slowdown: PLAYBACK_SLOWDOWNS[index],
            ..self
        }
    }
}
