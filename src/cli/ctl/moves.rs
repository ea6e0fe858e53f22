//! `klar ctl moves` and `spread-replicas`: reassignments that are in progress or planned.

use std::path::Path;

use klar_diagnosis::ReplicaSpreadPlan;
use klar_model::{Command, amounts};
use serde_json::json;

use crate::cli::control_client::{execute, execute_and_print, fetch_snapshot};
use crate::cli::error::CtlError;
use crate::cli::print::{
    DRY_RUN, comma_separated, is_json, print_as_json, print_line, print_table, shows_tables,
};

pub fn list(dir: &Path) -> Result<(), CtlError> {
    let done = execute(dir, Command::ListMoves)?;
    if !is_json() && !shows_tables() {
        return print_line(&done.sentence);
    }
    let snapshot = fetch_snapshot(dir)?;
    let topics = snapshot.topics.iter();
    let mut moving = topics
        .flat_map(|topic| topic.partitions.iter().map(|one| (&topic.name, one)))
        .filter(|(_, one)| !one.adding.is_empty() || !one.removing.is_empty());
    if is_json() {
        return moving.try_for_each(|(topic, one)| {
            print_as_json(&json!({
                "topic": topic, "partition": one.index, "adding": one.adding, "removing": one.removing,
            }))
        });
    }
    let rows = moving.map(|(topic, one)| {
        vec![
            format!("{topic}-{}", one.index),
            comma_separated(&one.adding),
            comma_separated(&one.removing),
        ]
    });
    print_table(&["partition", "adding", "removing"], rows)
}

pub fn spread_replicas(dir: &Path, dry_run: bool) -> Result<(), CtlError> {
    const NO_MOVES: &str = "No replica needs to move.";
    let plan = ReplicaSpreadPlan::new(&fetch_snapshot(dir)?);
    if is_json() {
        let sentence = match (plan.moves.is_empty(), dry_run) {
            (true, _) => NO_MOVES.to_owned(),
            (_, true) => DRY_RUN.to_owned(),
            _ => execute(dir, plan.command())?.sentence,
        };
        let moves = plan.moves.iter().map(|one| {
            json!({
                "topic": one.topic, "partition": one.partition,
                "from": one.from, "to": one.to, "bytes": one.bytes,
            })
        });
        return print_as_json(&json!({"sentence": sentence, "moves": Vec::from_iter(moves)}));
    }
    if plan.moves.is_empty() {
        return print_line(NO_MOVES);
    }
    let rows = plan.moves.iter().map(|one| {
        vec![
            format!("{}-{}", one.topic, one.partition),
            format!("broker {} → {}", one.from, one.to),
            amounts::bytes(one.bytes),
        ]
    });
    print_table(&["partition", "move", "size"], rows)?;
    if dry_run {
        return Ok(());
    }
    execute_and_print(dir, plan.command())
}
