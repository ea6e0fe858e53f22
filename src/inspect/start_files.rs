//! Start files as the window and `klar ctl` ask for them, and what one made.

use std::path::PathBuf;

use klar_base::ids::TopicId;
use serde::{Deserialize, Serialize};

/// Where a start file's text is.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StartFrom {
    /// A path that means the same to klar and to whoever asks: an absolute one.
    File(PathBuf),
    /// The text itself, under a name, as the window has its scenes. It can name no other files.
    Text { name: String, text: String },
}

impl StartFrom {
    /// What people call it: the file's name without its directories, or the scene's.
    pub fn name(&self) -> String {
        match self {
            StartFrom::Text { name, .. } => name.clone(),
            StartFrom::File(path) => match path.file_name() {
                Some(name) => name.to_string_lossy().into_owned(),
                None => path.display().to_string(),
            },
        }
    }
}

/// How many start files klar remembers with what they made.
pub const MADE_KEPT: usize = 16;

/// What applying a start file made. Some of it may be gone meanwhile.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Made {
    /// As [`StartFrom::name`] says.
    pub name: String,
    pub topics: Vec<(String, TopicId)>,
    pub groups: Vec<String>,
    /// klar's own, by their numbers.
    pub producers: Vec<u64>,
    pub consumers: Vec<u64>,
}

impl Made {
    /// It made nothing.
    pub fn is_empty(&self) -> bool {
        self.topics.is_empty()
            && self.groups.is_empty()
            && self.producers.is_empty()
            && self.consumers.is_empty()
    }

    /// Adds what applying the same file again made.
    pub fn extend(&mut self, more: Made) {
        self.topics.extend(more.topics);
        self.groups.extend(more.groups);
        self.producers.extend(more.producers);
        self.consumers.extend(more.consumers);
    }
}
