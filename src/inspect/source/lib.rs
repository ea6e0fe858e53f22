//! The sources of the window's snapshots.
//!
//! The window knows only [`SnapshotSource`]: it reads the latest snapshot once per frame, reports what it is showing,
//! and sends commands. A source never blocks its caller.
//!
//! Reading the latest snapshot never slows a broker, and a reader may miss snapshots in between. `recording` keeps the
//! snapshots that a window has seen, within limits of time and memory; it counts shared parts once, and trusts nothing in a
//! file that it reads. `recorded` presents one of them as a source that rejects every command. `remote` and `copying` let
//! the window open other clusters without depending on `klar-cluster`. `attached` shows a klar in another process.

pub mod attached;
pub mod copying;
pub mod locations;
pub mod recorded;
pub mod recording;
pub mod remote;

use std::sync::Arc;
use std::time::Duration;

use klar_base::ids::Time;
use klar_client::RecordTemplate;
use klar_model::{ClusterSnapshot, Command, CommandId, SnapshotFocus, VisibleRows};
use rand::SeedableRng as _;
use rand::rngs::SmallRng;

/// A cluster that can be observed and sent commands.
pub trait SnapshotSource {
    /// The newest snapshot. It is cheap enough to call every frame.
    fn latest(&self) -> Arc<ClusterSnapshot>;

    /// The newest snapshot, for a reader that requests the next one with `request_paced`.
    fn peek_latest(&self) -> Arc<ClusterSnapshot> {
        self.latest()
    }

    /// Requests the next snapshot. Unless it has a new event, outcome or focus, it may wait until the newest one is
    /// `interval` old. Returns false if the queue is full, so that the caller must try again.
    fn request_paced(&self, _interval: Duration) -> bool {
        true
    }

    /// Sets the details that snapshots must contain from now on.
    fn set_focus(&self, focus: SnapshotFocus);

    /// Reports which rows are visible. Only a source that cannot afford to report everything needs this.
    fn set_sight(&self, _sight: VisibleRows) {}

    /// Queues a command, whose outcome appears in a later snapshot. Returns `None` if the queue is full.
    fn send(&self, command: Command) -> Option<CommandId>;

    /// What this source can do, so that one view serves several kinds.
    fn abilities(&self) -> SourceCapabilities;

    /// Registers `wake` to be called, from any thread, whenever a newer snapshot is available. It replaces an earlier
    /// callback.
    fn on_news(&self, wake: Box<dyn Fn() + Send + Sync>);

    /// The state of the connection, if the cluster is a klar in another process.
    fn attachment(&self) -> Option<attached::AttachStatus> {
        None
    }
}

/// Expands the placeholders of `ProducerPlan` as a producer does for record number `n`. Returns `None` if the
/// text has none.
///
/// # Errors
/// A placeholder has invalid arguments.
pub fn expand_template(text: &str, n: u64, now: Time, seed: u64) -> Result<Option<String>, String> {
    let template = RecordTemplate::parse(text).map_err(|error| error.to_string())?;
    let mut random = SmallRng::seed_from_u64(seed);
    let filled = !template.is_plain();
    Ok(filled.then(|| template.render(&mut random, n, now)))
}

/// What a source can do.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SourceCapabilities {
    pub change_topics: bool,
    pub produce: bool,
    /// Deleting a topic can be undone for a while.
    pub undo_delete: bool,
    /// Brokers can be killed, paused and added, links cut, leaders elected.
    pub break_things: bool,
    /// Time can be slowed and paused, and messages between brokers can be released one by one.
    pub turn_time: bool,
}

impl SourceCapabilities {
    /// All capabilities, as for the embedded cluster.
    pub const ALL: SourceCapabilities = SourceCapabilities {
        change_topics: true,
        produce: true,
        undo_delete: true,
        break_things: true,
        turn_time: true,
    };

    /// No capabilities, as for a recording.
    pub const NONE: SourceCapabilities = SourceCapabilities {
        change_topics: false,
        produce: false,
        undo_delete: false,
        break_things: false,
        turn_time: false,
    };
}
