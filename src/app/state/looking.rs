//! Which moment of the past is shown, and how time advances there.

use klar_base::ids::Time;

/// How slowly the past can be played: a second takes so many. Fastest first.
pub const SLOWDOWNS: [u32; 3] = [1, 10, 50];

/// A moment of the past, in the cluster's time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Looking {
    pub at: Time,
    /// Time goes on there.
    pub plays: bool,
    /// A second takes so many: one of [`SLOWDOWNS`].
    pub slowdown: u32,
}

impl Looking {
    /// Stands still at a moment.
    pub fn at(at: Time) -> Looking {
        Looking {
            at,
            plays: false,
            slowdown: 1,
        }
    }

    /// The next slower speed, or the next faster one; the same where there is none.
    pub fn turned(self, slower: bool) -> Looking {
        let place = SLOWDOWNS.iter().position(|one| *one == self.slowdown);
        let place = place.unwrap_or_default();
        let place = if slower {
            (place + 1).min(SLOWDOWNS.len() - 1)
        } else {
            place.saturating_sub(1)
        };
        Looking {
            slowdown: SLOWDOWNS[place],
            ..self
        }
    }
}
