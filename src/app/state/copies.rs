//! The copies between clusters that were confirmed in this window. They stay in sight whichever cluster is shown.

use std::path::PathBuf;

use super::OpenCluster;
use crate::source::copying::{CopyOrder, Copying};

/// Copies that have a line above the view; no more run at a time.
pub const MAX_COPIES: usize = 3;

#[derive(Debug, Clone, Default)]
pub struct Copies {
    /// Where journals are kept; without it nothing can be copied.
    pub data_dir: Option<PathBuf>,
    pub lines: Vec<CopyLine>,
}

#[derive(Debug, Clone)]
pub struct CopyLine {
    pub order: CopyOrder,
    pub copying: Copying,
    /// It was cancelled because its target was locked or closed.
    pub was_locked_out: bool,
}

/// What the copy dialog begins with.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CopyStart {
    /// Topics of the shown cluster to another one, with this topic chosen.
    Move(Option<String>),
    /// Records of this topic to klar's own cluster.
    Slice(String),
    /// The plan of the line with this index.
    Resume(usize),
}

impl CopyLine {
    pub fn is_running(&self) -> bool {
        !self.copying.state().has_ended()
    }

    pub fn may_write(&self, clusters: &[OpenCluster]) -> bool {
        clusters
            .iter()
            .any(|one| one.name == self.order.to.name && !one.locked)
    }
}

impl Copies {
    pub fn has_room(&self) -> bool {
        self.lines.iter().filter(|line| line.is_running()).count() < MAX_COPIES
    }

    /// Confirms a planned copy. Its line replaces that of its earlier run, or else the oldest ended one.
    pub fn begin(&mut self, line: CopyLine) {
        line.copying.confirm();
        let is_same =
            |old: &CopyOrder| old.plan == line.order.plan && old.to.name == line.order.to.name;
        self.lines
            .retain(|old| old.is_running() || !is_same(&old.order));
        let ended = self.lines.iter().position(|old| !old.is_running());
        if let Some(ended) = ended.filter(|_| self.lines.len() >= MAX_COPIES) {
            self.lines.remove(ended);
        }
        self.lines.push(line);
    }

    /// Stops writing to clusters that are locked again. Once a frame.
    pub fn see(&mut self, clusters: &[OpenCluster]) {
        for line in &mut self.lines {
            if line.is_running() && !line.may_write(clusters) {
                line.copying.cancel();
                line.was_locked_out = true;
            }
        }
    }
}
