//! How `klar ctl produce` places keys: `--partition-by`, and the warning if the topic's keys disagree with the default.

use std::path::Path;

use klar_base::ids::{KeyHash, PartitionIndex};
use klar_diagnosis::key_routing::{self, KeyRoute, describe};
use klar_model::{Command, CommandSuccess, HashVerdict, KeyHashChoice, one_line};

use super::ProduceArguments;
use crate::cli::control_client::execute;
use crate::cli::error::{CtlError, explain_older_klar};
use crate::cli::print::{is_json, print_as_json, print_success};

/// Where the records go that name no partition themselves.
#[derive(Debug, Default)]
pub struct ProducePlacement {
    pub hash: KeyHash,
    /// The partition in which `--partition-by auto` has found the key.
    pub partition: Option<PartitionIndex>,
    pub warning: Option<String>,
}

impl ProducePlacement {
    /// Decides for records with keys, and prints any warning. `key` is their only key, if its bytes are known.
    pub fn decide(
        dir: &Path,
        arguments: &ProduceArguments,
        key: Option<&[u8]>,
    ) -> Result<Self, CtlError> {
        let mut decided = ProducePlacement::default();
        let is_auto = match arguments.partition_by {
            _ if arguments.partition.is_some() => return Ok(decided),
            Some(KeyHashChoice::Hash(hash)) => return Ok(ProducePlacement { hash, ..decided }),
            choice => choice.is_some(),
        };

        let sample = match execute(dir, Command::sample_placement(&arguments.topic)) {
            Ok(done) => done.key_placement.unwrap_or_default(),
            Err(error) if is_auto => return Err(explain_older_klar(error, "--partition-by")),
            // The default needs no sample, which an older klar cannot take. The write reports any other problem.
            Err(_) => return Ok(decided),
        };
        let is_tombstone =
            arguments.value.is_none() && arguments.file.is_none() && !arguments.example;
        let (route, warning) =
            key_routing::decide(&sample, is_auto, key, is_tombstone).map_err(CtlError::Failed)?;
        match route {
            KeyRoute::Hash(hash) => decided.hash = hash,
            KeyRoute::Seen(partition) => decided.partition = Some(partition),
        }

        let is_open = matches!(
            sample.verdict,
            HashVerdict::Undecided(_) | HashVerdict::NoKeys
        );
        let is_fallback = is_auto && is_open && decided.partition.is_none();
        let fallback = || format!("{} klar uses {}.", describe(&sample), decided.hash);
        decided.warning = warning.or(is_fallback.then(fallback));
        if let Some(warning) = &decided.warning {
            eprintln!("klar: warning: {}", one_line(warning));
        }
        Ok(decided)
    }

    /// Prints the result of a write. JSON repeats the warning.
    pub fn print_success(&self, done: &CommandSuccess) -> Result<(), CtlError> {
        let Some(warning) = self.warning.as_ref().filter(|_| is_json()) else {
            return print_success(done);
        };

        let mut json = serde_json::json!(done);
        json["warnings"] = serde_json::json!([warning]);
        print_as_json(&json)
    }
}
