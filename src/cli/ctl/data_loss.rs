//! Asks before a command deletes records, schemas or offsets that the user has not named.

use std::path::Path;
use std::sync::Arc;

use klar_model::Command;

use crate::cli::confirmation::require_confirmation;
use crate::cli::control_client::fetch_snapshot;
use crate::cli::deletion_preview;
use crate::cli::error::CtlError;

/// Succeeds if the command deletes nothing else, or if the user agrees.
pub fn confirm(dir: &Path, command: &Command, yes: bool) -> Result<(), CtlError> {
    if yes {
        return Ok(());
    }
    match deletion_preview::describe(command, || fetch_snapshot(dir).map(Arc::new))? {
        Some(loss) => require_confirmation(&format!("this {loss}"), yes),
        None => Ok(()),
    }
}
