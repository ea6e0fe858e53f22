//! `klar ctl`: sends requests over a local socket to the klar that is running on a data directory.

mod brokers;
pub mod cluster_choice;
mod consume;
mod doctor;
mod events;
mod files;
mod findings;
mod flow;
mod grammar;
mod groups;
mod health;
pub mod help;
mod injections;
mod moves;
pub mod produce;
mod recording;
mod registry;
mod resend;
mod security;
mod share_groups;
mod start_files;
mod status;
pub mod stream;
mod summary;
mod topics;
mod traffic;
mod transactions;
mod transfer;
mod wait;

use std::io::{IsTerminal as _, stderr, stdin};
use std::path::Path;
use std::process::ExitCode;

use klar_base::ids::BrokerId;
use klar_cluster::control::{ControlRequest, ReceivedControlResponse};
use klar_model::{BrokerAction, Command, Failure, one_line, shell_word};
use serde_json::json;

pub use self::grammar::*;
use super::control_client::{self, fetch_snapshot, parse_response, round_trip, snapshot_json};
use super::options::GlobalOptions;
use super::print::{is_json, print_as_json, print_json, print_line, print_success};

const POWER_LOSS_WARNING: &str = "everything that is not synced to disk would be lost";

/// Why a `klar ctl` command failed.
#[derive(Debug, thiserror::Error)]
pub enum CtlError {
    #[error(
        "no klar is running on {dir} ({cause}); start one, or name its directory with --data-dir"
    )]
    NotRunning { dir: String, cause: std::io::Error },
    #[error("no response from the running klar: {0}")]
    NoResponse(std::io::Error),
    #[error("cannot print the response: {0}")]
    Output(std::io::Error),
    #[error("invalid response from the running klar: {0}")]
    InvalidResponse(serde_json::Error),
    #[error("{}: {}", .0.name, .0.sentence())]
    Failed(Failure),
    #[error("{0}")]
    Usage(String),
    /// Something does not exist. Only JSON output has Kafka's name for the error.
    #[error("{1}")]
    NotFound(&'static str, String),
    /// An error with the lines of `ctl summary`.
    #[error("{0}")]
    WithSummary(Box<CtlError>, Vec<String>),
}

impl CtlError {
    fn json(&self) -> serde_json::Value {
        let (name, message) = match self {
            CtlError::Failed(failure) => {
                // The name of a Kafka error ends with its code in parentheses.
                let name = failure.name.split(" (").next().unwrap_or_default();
                (name, failure.sentence())
            }
            CtlError::WithSummary(error, lines) => {
                let mut printed = error.json();
                printed["error"]["summary"] = json!(lines);
                return printed;
            }
            CtlError::NotRunning { .. } => ("NOT_RUNNING", self.to_string()),
            CtlError::NoResponse(_) => ("NO_RESPONSE", self.to_string()),
            CtlError::Output(_) => ("OUTPUT_FAILED", self.to_string()),
            CtlError::InvalidResponse(_) => ("INVALID_RESPONSE", self.to_string()),
            CtlError::NotFound(name, _) => (*name, self.to_string()),
            CtlError::Usage(_) => ("USAGE", self.to_string()),
        };
        json!({"error": {"name": name, "message": message}})
    }
}

/// Runs a `klar ctl` command and prints its result.
pub fn run(options: &GlobalOptions, ctl: CtlCommand) -> ExitCode {
    let result = options
        .directory()
        .map_err(CtlError::Usage)
        .and_then(|dir| dispatch(&dir, ctl));
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            if is_json() {
                // If stdout is unwritable, stderr and the exit status still report the error.
                let _ = print_as_json(&error.json());
            }
            let message = with_data_dir(&error.to_string(), options.data_dir.as_deref());
            eprintln!("klar: {}", one_line(&message));
            if let CtlError::WithSummary(_, lines) = &error {
                eprintln!("  {}", lines.join("\n  "));
            }
            ExitCode::FAILURE
        }
    }
}

/// Adds the data directory to the commands that a message suggests, which would otherwise go to another cluster.
pub fn with_data_dir(message: &str, dir: Option<&Path>) -> String {
    const START: &str = "`klar ctl ";
    let Some(dir) = dir else {
        return message.to_owned();
    };

    let end = format!(" --data-dir {}`", shell_word(&dir.to_string_lossy()));
    let mut parts = message.split(START);
    let before = parts.next().unwrap_or_default().to_owned();
    parts.fold(before, |text, part| {
        text + START + &part.replacen('`', &end, 1)
    })
}

fn dispatch(dir: &Path, ctl: CtlCommand) -> Result<(), CtlError> {
    match ctl {
        CtlCommand::Snapshot => print_json(&snapshot_json(dir)?),
        CtlCommand::Stream => stream::run(dir),
        CtlCommand::Status => status::print(&fetch_snapshot(dir)?),
        CtlCommand::Wait(arguments) => {
            wait::run(dir, arguments).map_err(|error| summary::explain_timeout(dir, error))
        }
        CtlCommand::Summary => summary::print(&fetch_snapshot(dir)?),
        CtlCommand::Health => health::check(&fetch_snapshot(dir)?),
        CtlCommand::Events(arguments) => events::print(&fetch_snapshot(dir)?, arguments),
        CtlCommand::Doctor { client_id } => {
            doctor::print(&fetch_snapshot(dir)?, client_id.as_deref())
        }
        CtlCommand::Requests(command) => match command {
            RequestsCommand::Flow(arguments) => flow::print(&fetch_snapshot(dir)?, &arguments),
            RequestsCommand::Traffic(arguments) => traffic::run(dir, arguments),
            RequestsCommand::Findings {
                json,
                ended,
                intended,
            } => findings::print(dir, json, ended, intended),
            RequestsCommand::Inject(arguments) => injections::inject(dir, *arguments),
            RequestsCommand::Injections(arguments) => injections::list_or_remove(dir, &arguments),
        },
        CtlCommand::Files(arguments) => list_files(dir, &arguments),
        CtlCommand::Topics(command) => topics::run(dir, command),
        CtlCommand::Groups(groups) => groups::run(dir, groups),
        CtlCommand::ShareGroups(command) => share_groups::run(dir, command),
        CtlCommand::Transactions(transactions) => transactions::run(dir, transactions),
        CtlCommand::Access(command) => security::run(dir, command),
        CtlCommand::Registry { switch } => registry::run(dir, switch),
        CtlCommand::Apply { file } => start_files::apply(dir, &file),
        CtlCommand::Export(arguments) => start_files::export(dir, &arguments),
        CtlCommand::Reset(arguments) => start_files::reset(dir, &arguments),
        CtlCommand::Produce(arguments) => produce::run(dir, *arguments),
        CtlCommand::Recording(command) => recording::run(dir, command),
        CtlCommand::Consume(arguments) => consume::run(dir, arguments),
        CtlCommand::Resend(arguments) => resend::run(dir, *arguments),
        CtlCommand::SpreadReplicas { dry_run } => moves::spread_replicas(dir, dry_run),
        CtlCommand::Moves => moves::list(dir),
        CtlCommand::Stop {
            broker: None,
            rack: None,
        } => print_success(&control_client::stop(dir)?),
        CtlCommand::Stop { broker, rack } => {
            brokers::run(dir, &BrokerOrRack { broker, rack }, BrokerAction::Stop)
        }
        CtlCommand::Kill(target) => brokers::run(dir, &target, BrokerAction::Kill),
        CtlCommand::Restart(target) => brokers::run(dir, &target, BrokerAction::Restart),
        CtlCommand::Pause(target) => brokers::run(dir, &target, BrokerAction::Pause),
        CtlCommand::Resume(target) => brokers::run(dir, &target, BrokerAction::Resume),
        CtlCommand::Reconnect(target) => brokers::run(dir, &target, BrokerAction::Reconnect),
        CtlCommand::Isolate {
            target,
            from_clients,
        } => brokers::isolate(dir, &target, from_clients),
        CtlCommand::PullPlug { yes } => {
            require_confirmation(POWER_LOSS_WARNING, yes)?;
            execute_and_print(dir, Command::PullPlug)
        }
        CtlCommand::RemoveBroker { yes, broker } => {
            let warning = format!("broker {broker} would be removed permanently");
            require_confirmation(&warning, yes)?;
            execute_and_print(dir, Command::RemoveBroker { broker })
        }
        other => execute_and_print(dir, to_command(other)?),
    }
}

/// The cluster command for a subcommand.
fn to_command(ctl: CtlCommand) -> Result<Command, CtlError> {
    Ok(match ctl {
        CtlCommand::Snapshot
        | CtlCommand::Stream
        | CtlCommand::Health
        | CtlCommand::Status
        | CtlCommand::Summary
        | CtlCommand::Wait(_)
        | CtlCommand::Events(_)
        | CtlCommand::Doctor { .. }
        | CtlCommand::Requests(_)
        | CtlCommand::Files(_)
        | CtlCommand::Topics(_)
        | CtlCommand::Moves
        | CtlCommand::PullPlug { .. }
        | CtlCommand::RemoveBroker { .. }
        | CtlCommand::Groups(_)
        | CtlCommand::ShareGroups(_)
        | CtlCommand::Transactions(_)
        | CtlCommand::Access(_)
        | CtlCommand::Registry { .. }
        | CtlCommand::Apply { .. }
        | CtlCommand::Export(_)
        | CtlCommand::Reset(_)
        | CtlCommand::Produce(_)
        | CtlCommand::Consume(_)
        | CtlCommand::Resend(_)
        | CtlCommand::Recording(_)
        | CtlCommand::SpreadReplicas { .. }
        | CtlCommand::Kill(_)
        | CtlCommand::Restart(_)
        | CtlCommand::Pause(_)
        | CtlCommand::Resume(_)
        | CtlCommand::Reconnect(_)
        | CtlCommand::Isolate { .. }
        | CtlCommand::Stop { .. } => unreachable!("handled before a command is built"),
        CtlCommand::Run { json } => serde_json::from_slice(json.as_bytes())
            .map_err(|error| CtlError::Usage(format!("not a command: {error}")))?,
        CtlCommand::Cut { from, to } => cut_command(&from, to)?,
        CtlCommand::Slow { a, b, delay_ms } => Command::SlowLink { a, b, delay_ms },
        CtlCommand::Speed { speed } => Command::SlowTime { times: speed.0 },
        CtlCommand::Time { what } => what.command(),
        CtlCommand::Replication { what } => what.command(),
        CtlCommand::Heal { a, b } => a
            .zip(b)
            .map_or(Command::HealLinks, |(a, b)| Command::HealLink { a, b }),
        CtlCommand::RebalanceLeaders => Command::RebalanceLeaders,
        CtlCommand::AddBroker => Command::AddBroker,
        CtlCommand::Elect {
            partition: (topic, partition),
            broker,
            unclean,
        } => Command::ElectLeader {
            topic,
            partition,
            broker,
            unclean,
        },
        CtlCommand::Move { partition, to } => Command::MoveReplicas {
            topic: partition.0,
            partition: partition.1,
            brokers: to,
        },
        CtlCommand::CancelMove {
            partition: (topic, partition),
        } => Command::CancelMove { topic, partition },
    })
}

impl TimeAction {
    fn command(self) -> Command {
        match self {
            TimeAction::Pause => Command::PauseTime,
            TimeAction::Resume => Command::ResumeTime,
            TimeAction::Step => Command::Step,
        }
    }
}

impl ReplicationAction {
    fn command(self) -> Command {
        match self {
            ReplicationAction::Freeze => Command::FreezeReplication,
            ReplicationAction::Thaw => Command::ThawReplication,
        }
    }
}

/// Refuses a command that destroys something and was not confirmed.
pub fn needs_confirmation(what: &str) -> CtlError {
    CtlError::Usage(format!("{what}; confirm with --yes"))
}

/// Whether somebody can read a question and answer it.
pub fn is_interactive() -> bool {
    stdin().is_terminal() && stderr().is_terminal()
}

/// Asks on a terminal, unless `--yes` was given. A script proceeds without a question.
pub fn confirm_on_terminal(question: &str, yes: bool) -> Result<(), CtlError> {
    if yes || !is_interactive() || is_affirmed(question) {
        return Ok(());
    }
    Err(CtlError::Usage("nothing was changed".into()))
}

/// Asks on a terminal, unless `--yes` was given. A script is refused without `--yes`.
pub fn require_confirmation(what: &str, yes: bool) -> Result<(), CtlError> {
    if !yes && !is_interactive() {
        return Err(needs_confirmation(what));
    }
    confirm_on_terminal(&format!("klar: {what}. Continue?"), yes)
}

/// Asks a question on the terminal.
pub fn is_affirmed(question: &str) -> bool {
    eprint!("{} [y/N] ", one_line(question));
    let answer = stdin().lines().next().and_then(Result::ok);
    matches!(
        answer.unwrap_or_default().trim().to_lowercase().as_str(),
        "y" | "yes"
    )
}

fn list_files(dir: &Path, arguments: &files::FilesArguments) -> Result<(), CtlError> {
    let request = ControlRequest::Files {
        broker: arguments.broker,
    };
    let (line, _) = round_trip(dir, &request)?;
    print_response(&line)
}

pub fn execute_and_print(dir: &Path, command: Command) -> Result<(), CtlError> {
    let (line, _) = round_trip(dir, &ControlRequest::Run { command })?;
    print_response(&line)
}

fn print_response(line: &str) -> Result<(), CtlError> {
    match parse_response(line)? {
        ReceivedControlResponse::Files(found) => files::print(&found, is_json()),
        ReceivedControlResponse::Text(text) if is_json() => print_as_json(&json!({"text": text})),
        ReceivedControlResponse::Text(text) => print_line(&text),
        ReceivedControlResponse::Done(done) => print_success(&done),
        ReceivedControlResponse::Failed(failure) => Err(CtlError::Failed(failure)),
    }
}

/// `A B` is both directions, `A>B` one.
fn cut_command(from: &str, to: Option<i32>) -> Result<Command, CtlError> {
    let number = |text: &str| text.trim().parse().ok().map(BrokerId);
    let link = match (to, from.split_once('>')) {
        (Some(to), None) => number(from).map(|from| (from, BrokerId(to), true)),
        (None, Some((from, to))) => number(from).zip(number(to)).map(|(a, b)| (a, b, false)),
        _ => None,
    };
    let (from, to, both_ways) = link.ok_or_else(|| {
        CtlError::Usage("write `cut 1 2` for both directions or `cut \"1>2\"` for one".into())
    })?;
    Ok(Command::CutLink {
        from,
        to,
        both_ways,
    })
}
