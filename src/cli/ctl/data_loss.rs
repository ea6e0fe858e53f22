//! Asks before a command deletes records, schemas or offsets that the user has not named.

use std::path::Path;
use std::time::{Duration, Instant};

use klar_diagnosis::DeletionPreview;
use klar_model::Command;
use klar_start_file::config_commands;
use klar_start_file::plan::knows_topics;

use crate::cli::confirmation::require_confirmation;
use crate::cli::control_client::fetch_snapshot;
use crate::cli::error::CtlError;

/// How long to wait for the counts. A new partition and a cluster that has just started have no leader for a moment.
const LEADER_WAIT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Succeeds if the command deletes nothing else, or if the user agrees.
pub fn confirm(dir: &Path, command: &Command, yes: bool) -> Result<(), CtlError> {
    if yes {
        return Ok(());
    }
    let commands = match command {
        Command::ApplyStart { from } => config_commands(from),
        other => vec![other.clone()],
    };
    if !DeletionPreview::is_possible(&commands) {
        return Ok(());
    }

    let deadline = Instant::now() + LEADER_WAIT;
    loop {
        let snapshot = fetch_snapshot(dir)?;
        let loss = DeletionPreview::of(&snapshot, &commands, snapshot.wall_time());
        let has_topics = knows_topics(&snapshot);
        let is_counted = has_topics && !loss.as_ref().is_some_and(DeletionPreview::lacks_leader);
        if !is_counted && Instant::now() < deadline {
            std::thread::sleep(POLL_INTERVAL);
            continue;
        }

        let what = match loss {
            Some(loss) => format!("this would delete {loss}"),
            None if has_topics => return Ok(()),
            None => "this may delete records, but no broker can count them yet".to_owned(),
        };
        return require_confirmation(&what, yes);
    }
}
