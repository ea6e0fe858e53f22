//! References to start files in commands, and the record of what applying one created.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use klar_base::ids::TopicId;
use serde::{Deserialize, Serialize};

/// Where a start file's text is.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StartFrom {
    /// An absolute path, so that it means the same to klar and to the caller.
    File(PathBuf),
    /// Inline text with a name, as used for the window's scenes. It cannot refer to other files.
    Text { name: String, text: String },
}

/// How the name of a lesson's start file begins.
pub const LESSON_START_FILE_PREFIX: &str = "the experiment \u{201c}";

impl StartFrom {
    /// The display name: the file name without its directories, or the scene's name.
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

/// A snapshot's warning about a changed start file, with the command that applies the file to the cluster in `dir`.
pub fn with_reset_advice(warning: &str, dir: &Path) -> String {
    let dir = crate::shell_word(&dir.to_string_lossy());
    format!(
        "{warning} `klar ctl reset --yes --data-dir {dir}` deletes all topics, records, groups and schemas, and applies the file."
    )
}

/// The name of the start file that restarts the clients of a topic which belongs to no demo.
pub const RESTARTED_CLIENTS_START_FILE: &str = "the earlier clients";

/// A producer or consumer that klar can start again after its own restart. `demos.json` stores it in this form.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeptClient {
    /// A running client of the same name replaces it. A consumer's name includes its group.
    pub name: String,
    pub is_producer: bool,
    pub group: Option<String>,
    pub topics: BTreeMap<String, TopicId>,
    /// Its table in a start file.
    pub start_file: String,
}

/// How many applied start files klar remembers, with what they created.
pub const MAX_APPLIED_START_FILES: usize = 16;

/// What applying a start file created. Some of it may have been deleted since.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct CreatedResources {
    /// The result of [`StartFrom::name`].
    pub name: String,
    pub topics: Vec<(String, TopicId)>,
    pub groups: Vec<String>,
    /// The ids of klar's own producers.
    pub producers: Vec<u64>,
    pub consumers: Vec<u64>,
}

impl CreatedResources {
    /// Whether nothing was created.
    pub fn is_empty(&self) -> bool {
        self.topics.is_empty()
            && self.groups.is_empty()
            && self.producers.is_empty()
            && self.consumers.is_empty()
    }

    /// Adds what another application of the same file created.
    pub fn extend(&mut self, more: CreatedResources) {
        self.topics.extend(more.topics);
        self.groups.extend(more.groups);
        self.producers.extend(more.producers);
        self.consumers.extend(more.consumers);
    }
}
