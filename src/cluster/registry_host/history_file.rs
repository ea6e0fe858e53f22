//! The file in which the registry's history outlasts klar, so that a retired id keeps its schema.
//!
//! `schema-history.json` has `version` (1), the id of the `_schemas` that was read last as `topic`, and `history`. It also
//! has the schemas of that topic, because the topic may be deleted while the registry is off.

use std::io::{self, ErrorKind, Write as _};
use std::path::Path;

use klar_base::ids::TopicId;
use klar_model::Failure;
use klar_os::{AtomicFile, read_regular};
use klar_registry::SchemaHistory;
use serde::{Deserialize, Serialize};

use crate::link::RegistryHandover;

pub const HISTORY_FILE: &str = "schema-history.json";
const FILE_VERSION: u32 = 1;
/// A history has at most 32 MiB, and JSON may escape each byte with six.
const MAX_FILE_BYTES: usize = 256 * 1024 * 1024;

#[derive(Serialize, Deserialize)]
struct SchemaHistoryFile {
    version: u32,
    topic: Option<TopicId>,
    history: SchemaHistory,
}

/// A file that cannot be read keeps the registry off, which would otherwise give its ids to other schemas.
pub fn read(path: &Path) -> Result<RegistryHandover, Failure> {
    let unreadable = |why: String| {
        Failure::new(
            "REGISTRY_FAILED",
            format!("cannot read the schema ids in {}: {why}", path.display()),
            "Restore the file, or delete it if no record has a schema from before a reset",
        )
    };
    let bytes = match read_regular(path, MAX_FILE_BYTES) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(RegistryHandover::default()),
        Err(error) => return Err(unreadable(error.to_string())),
    };

    let stored: SchemaHistoryFile =
        serde_json::from_slice(&bytes).map_err(|error| unreadable(error.to_string()))?;
    if stored.version != FILE_VERSION {
        return Err(unreadable("a newer klar has written it".to_owned()));
    }
    Ok(RegistryHandover {
        history: stored.history,
        topic: stored.topic,
        outdated_file: None,
    })
}

pub fn write(path: &Path, history: SchemaHistory, topic: Option<TopicId>) -> Result<(), Failure> {
    let stored = SchemaHistoryFile {
        version: FILE_VERSION,
        topic,
        history,
    };
    write_if_changed(path, &stored).map_err(|error| {
        Failure::new(
            "REGISTRY_FAILED",
            format!("cannot store the schema ids in {}: {error}", path.display()),
            "Make room on the disk, or make the file writable",
        )
    })
}

fn write_if_changed(path: &Path, stored: &SchemaHistoryFile) -> io::Result<()> {
    // A full disk must not prevent a reset if the file already has every id.
    let bytes = serde_json::to_vec(stored)?;
    if read_regular(path, MAX_FILE_BYTES).is_ok_and(|old| old == bytes) {
        return Ok(());
    }

    let mut file = AtomicFile::create(path, true)?;
    file.write_all(&bytes)?;
    file.finish()
}
