//! Where the window's pictures come from.
//!
//! The window knows only [`Source`]: it reads the latest picture once a frame, says what it looks at,
//! and sends commands. A source never blocks its caller.

#[doc(hidden)]
pub mod copying;
#[deny(clippy::disallowed_methods, clippy::disallowed_types)]
#[doc(hidden)]
pub mod lessons;
#[doc(hidden)]
pub mod recorded;
#[doc(hidden)]
pub mod recording;
#[doc(hidden)]
pub mod remote;

use std::sync::Arc;

use klar_base::ids::Time;
use klar_client::Template;
use klar_inspect::{ClusterSnapshot, Command, CommandId, Focus, Sight};
use rand::SeedableRng as _;
use rand::rngs::SmallRng;

/// Something that can be watched and asked.
pub trait Source {
    /// The newest picture. Cheap: call it once a frame.
    fn latest(&self) -> Arc<ClusterSnapshot>;

    /// Says what pictures must contain from now on.
    fn set_focus(&self, focus: Focus);

    /// Says which rows are in view. Only a source that cannot afford to report everything needs to know.
    fn set_sight(&self, _sight: Sight) {}

    /// Queues a command; its outcome appears in a later picture. `None` when the queue is full.
    fn send(&self, command: Command) -> Option<CommandId>;

    /// What this source can do, so that one view serves several kinds.
    fn abilities(&self) -> Abilities;

    /// Calls `wake` (from any thread) whenever a newer picture is there; replaces an earlier one.
    fn on_news(&self, wake: Box<dyn Fn() + Send + Sync>);
}

/// Fills in the placeholders of `inspect::ProducerPlan`, as a producer does for record number `n`. `None` where a text
/// has none.
///
/// # Errors
/// A placeholder whose arguments make no sense.
pub fn filled(text: &str, n: u64, now: Time, seed: u64) -> Result<Option<String>, String> {
    let template = Template::parse(text).map_err(|error| error.to_string())?;
    let mut random = SmallRng::seed_from_u64(seed);
    let filled = !template.is_plain();
    Ok(filled.then(|| template.render(&mut random, n, now)))
}

/// What a source can do.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Abilities {
    pub change_topics: bool,
    pub produce: bool,
    /// Deleting a topic can be undone for a while.
    pub undo_delete: bool,
    /// Brokers can be killed, paused and added, links cut, leaders elected.
    pub break_things: bool,
    /// Time can be slowed and stand still, and messages between brokers be let through one by one.
    pub turn_time: bool,
}

impl Abilities {
    /// What a cluster within this program can do: everything.
    pub const ALL: Abilities = Abilities {
        change_topics: true,
        produce: true,
        undo_delete: true,
        break_things: true,
        turn_time: true,
    };

    /// What the past can do: nothing changes in it any more.
    pub const NONE: Abilities = Abilities {
        change_topics: false,
        produce: false,
        undo_delete: false,
        break_things: false,
        turn_time: false,
    };
}
