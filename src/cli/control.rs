//! `klar ctl`: sends requests over a local socket to the klar that is running on a data directory.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::{Subcommand, ValueEnum};
use klar_base::ids::{BrokerId, PartitionIndex};
use klar_cluster::control::{ControlRequest, ReceivedControlResponse, socket_path};
use klar_diagnosis::ReplicaSpreadPlan;
use klar_model::{
    ClusterSnapshot, Command, CommandSuccess, Failure, MAX_SLOWDOWN, amounts, one_line,
};
use klar_os::{LocalClient, connect};

use super::consume::{self, ConsumeArguments};
use super::doctor;
use super::events::{self, EventsArguments};
use super::files::{self, FilesArguments};
use super::flow::{self, FlowArguments};
use super::groups::{self, GroupsCommand};
use super::health;
use super::injections::{self, InjectArguments, InjectionsArguments};
use super::options::GlobalOptions;
use super::print::{print_json, print_line};
use super::produce::{self, ProduceArguments};
use super::registry::{self, RegistrySwitchCommand};
use super::security::{self, AccessCommand};
use super::share_groups::{self, ShareGroupsCommand};
use super::start_files::{self, ExportArguments, ResetClusterArguments};
use super::topics::{TopicsCommand, list_topics, topics_command};
use super::traffic::{self, TrafficArguments};
use super::transactions::{self, TransactionsCommand};

/// What every snapshot line begins with; the rest of the line is the snapshot and one brace.
const SNAPSHOT_PREFIX: &str = "{\"snapshot\":";
const POWER_LOSS_WARNING: &str = "everything that is not synced to disk would be lost";

#[derive(Debug, Subcommand)]
pub enum CtlCommand {
    /// Print everything the window shows, as JSON
    Snapshot,
    /// Fail if a broker has crashed, its disk is full or its directory was deleted
    Health,
    /// Print what happened, oldest first, with the cause of each event
    Events(EventsArguments),
    /// Diagnose connections: the address each client dialed, the addresses Metadata returned, and which of them it
    /// reached
    Doctor {
        /// Only clients with this client id
        client_id: Option<String>,
    },
    #[command(flatten)]
    Requests(RequestsCommand),
    /// List the files of a broker that is not running: path, kind, offsets, bytes
    Files(FilesArguments),
    /// List, create, change and delete topics
    #[command(subcommand)]
    Topics(TopicsCommand),
    /// List, describe and delete consumer groups, and reset their offsets
    #[command(subcommand)]
    Groups(GroupsCommand),
    /// List, describe, configure and delete share groups, and run share consumers
    #[command(subcommand)]
    ShareGroups(ShareGroupsCommand),
    /// List, describe and abort transactions, and run producers that write them
    #[command(subcommand)]
    Transactions(TransactionsCommand),
    #[command(flatten)]
    Access(AccessCommand),
    /// Print the schema registry's address and subjects, or turn it on or off
    Registry {
        #[command(subcommand)]
        switch: Option<RegistrySwitchCommand>,
    },
    /// Create what a start file describes and the cluster lacks
    Apply { file: PathBuf },
    /// Write the cluster to a start file
    Export(ExportArguments),
    /// Reset the cluster to a start file, and delete everything else, injection rules included
    Reset(ResetClusterArguments),
    /// Send one record, or the records of a file
    Produce(Box<ProduceArguments>),
    /// Print records of a topic, or write them to a file
    Consume(ConsumeArguments),
    /// Run a command given as JSON, as the window sends it
    Run { json: String },
    /// Kill a broker as `kill -9` does: connections are reset, nothing is flushed
    Kill {
        #[arg(value_parser = parse_broker_id)]
        broker: BrokerId,
    },
    /// Simulate a power loss: every broker stops, every file is truncated to what was synced, and the cluster restarts
    PullPlug {
        /// Confirm that everything not synced may be lost
        #[arg(long)]
        yes: bool,
    },
    /// Start a broker that is not running, or stop a running one cleanly and start it again
    Restart {
        #[arg(value_parser = parse_broker_id)]
        broker: BrokerId,
    },
    /// Pause a broker, as SIGSTOP does
    Pause {
        #[arg(value_parser = parse_broker_id)]
        broker: BrokerId,
    },
    /// Resume a paused broker
    Resume {
        #[arg(value_parser = parse_broker_id)]
        broker: BrokerId,
    },
    /// Cut the link between two brokers (`cut 1 2`), or one direction of it (`cut "1>2"`)
    Cut { from: String, to: Option<i32> },
    /// Delay everything between two brokers by this many milliseconds, each way
    Slow {
        #[arg(value_parser = parse_broker_id)]
        a: BrokerId,
        #[arg(value_parser = parse_broker_id)]
        b: BrokerId,
        delay_ms: u32,
    },
    /// Slow time down for the brokers and klar's own clients: `speed 1/100` is a hundred times slower, `speed 1` is real time
    Speed {
        #[arg(value_parser = parse_speed)]
        speed: SlowdownFactor,
    },
    /// Pause time, resume it, or release one message between brokers
    Time {
        #[arg(value_enum)]
        what: TimeAction,
    },
    /// Stop replication by holding back the followers' fetches, or resume it
    Replication {
        #[arg(value_enum)]
        what: ReplicationAction,
    },
    /// Undo every cut and delay of the link between two brokers (`heal 1 2`); without brokers, heal all links and remove all
    /// injection rules
    Heal {
        #[arg(value_parser = parse_broker_id, requires = "b")]
        a: Option<BrokerId>,
        #[arg(value_parser = parse_broker_id)]
        b: Option<BrokerId>,
    },
    /// Cut all links between a broker and the other brokers; clients can still reach it
    Isolate {
        #[arg(value_parser = parse_broker_id)]
        broker: BrokerId,
    },
    /// Undo every cut and delay between a broker and the other brokers
    Reconnect {
        #[arg(value_parser = parse_broker_id)]
        broker: BrokerId,
    },
    /// Start one more broker
    AddBroker,
    /// Remove a broker that is stopped, holds no replicas and is not a voter; its directory is set aside
    RemoveBroker {
        #[arg(value_parser = parse_broker_id)]
        broker: BrokerId,
        /// Confirm that it cannot come back
        #[arg(long)]
        yes: bool,
    },
    /// Elect a broker as leader of a partition and make it the preferred one, such as `elect orders-0 2`
    Elect {
        #[arg(value_name = "TOPIC-P", value_parser = parse_topic_partition)]
        partition: (String, PartitionIndex),
        #[arg(value_parser = parse_broker_id)]
        broker: BrokerId,
        /// If no in-sync replica can lead, elect this one and lose the records it lacks
        #[arg(long)]
        unclean: bool,
    },
    /// Reassign a partition's replicas, such as `move orders-0 1,2,4`, the preferred leader first
    Move {
        #[arg(value_name = "TOPIC-P", value_parser = parse_topic_partition)]
        partition: (String, PartitionIndex),
        #[arg(value_name = "BROKERS", value_delimiter = ',', required = true, value_parser = parse_broker_id)]
        to: Vec<BrokerId>,
    },
    /// Give every partition back to its preferred leader, if that broker is in sync
    RebalanceLeaders,
    /// Spread the replicas of all but internal topics evenly over the running brokers, with as few moves as possible
    SpreadReplicas {
        /// Print the moves without starting them
        #[arg(long)]
        dry_run: bool,
    },
    /// Cancel a reassignment that is in progress
    CancelMove {
        #[arg(value_name = "TOPIC-P", value_parser = parse_topic_partition)]
        partition: (String, PartitionIndex),
    },
    /// List the reassignments in progress
    Moves,
    /// Stop one broker cleanly, or all of klar, and wait until it has stopped
    Stop {
        #[arg(value_parser = parse_broker_id)]
        broker: Option<BrokerId>,
    },
}

/// The subcommands that show requests or make them fail.
#[derive(Debug, Subcommand)]
pub enum RequestsCommand {
    /// Print which applications write and read which topics, with rates, lag and problems
    Flow(FlowArguments),
    /// Print the requests that clients sent, one line each with its result, or one request in full
    Traffic(TrafficArguments),
    /// Print the problems of clients, such as a stuck consumer, with the evidence and the fix
    Findings {
        /// Print a JSON object for each finding, with all its fields
        #[arg(long)]
        json: bool,
    },
    /// Make selected requests fail: with an error, a delay or a broken connection
    Inject(Box<InjectArguments>),
    /// List the rules of `inject` with their hits, or remove them
    Injections(InjectionsArguments),
}

/// The factor by which the cluster's time is slowed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SlowdownFactor(u32);

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum TimeAction {
    Pause,
    Resume,
    Step,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum ReplicationAction {
    Freeze,
    Thaw,
}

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
            eprintln!("klar: {}", one_line(&error.to_string()));
            ExitCode::FAILURE
        }
    }
}

fn dispatch(dir: &Path, ctl: CtlCommand) -> Result<(), CtlError> {
    match ctl {
        CtlCommand::Snapshot => print_json(&snapshot_json(dir)?),
        CtlCommand::Health => health::check(&fetch_snapshot(dir)?),
        CtlCommand::Events(arguments) => events::print(&fetch_snapshot(dir)?, arguments),
        CtlCommand::Doctor { client_id } => {
            doctor::print(&fetch_snapshot(dir)?, client_id.as_deref())
        }
        CtlCommand::Requests(command) => match command {
            RequestsCommand::Flow(arguments) => flow::print(&fetch_snapshot(dir)?, &arguments),
            RequestsCommand::Traffic(arguments) => traffic::run(dir, arguments),
            RequestsCommand::Findings { json } => super::findings::print(dir, json),
            RequestsCommand::Inject(arguments) => injections::inject(dir, *arguments),
            RequestsCommand::Injections(arguments) => injections::list_or_remove(dir, &arguments),
        },
        CtlCommand::Files(arguments) => list_files(dir, &arguments),
        CtlCommand::Topics(TopicsCommand::List) => list_topics(&fetch_snapshot(dir)?),
        CtlCommand::Groups(groups) => groups::run(dir, groups),
        CtlCommand::ShareGroups(command) => share_groups::run(dir, command),
        CtlCommand::Transactions(transactions) => transactions::run(dir, transactions),
        CtlCommand::Access(command) => security::run(dir, command),
        CtlCommand::Registry { switch } => registry::run(dir, switch),
        CtlCommand::Apply { file } => start_files::apply(dir, &file),
        CtlCommand::Export(arguments) => start_files::export(dir, &arguments),
        CtlCommand::Reset(arguments) => start_files::reset(dir, &arguments),
        CtlCommand::Produce(arguments) => produce::run(dir, *arguments),
        CtlCommand::Consume(arguments) => consume::run(dir, arguments),
        CtlCommand::SpreadReplicas { dry_run } => spread_replicas(dir, dry_run),
        CtlCommand::Stop { broker: None } => stop(dir),
        other => execute_and_print(dir, to_command(other)?),
    }
}

/// The cluster command for a subcommand.
fn to_command(ctl: CtlCommand) -> Result<Command, CtlError> {
    Ok(match ctl {
        CtlCommand::Snapshot
        | CtlCommand::Health
        | CtlCommand::Events(_)
        | CtlCommand::Doctor { .. }
        | CtlCommand::Requests(_)
        | CtlCommand::Files(_)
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
        | CtlCommand::SpreadReplicas { .. }
        | CtlCommand::Stop { broker: None } => unreachable!("handled before a command is built"),
        CtlCommand::Topics(topics) => topics_command(topics),
        CtlCommand::Run { json } => serde_json::from_str(&json)
            .map_err(|error| CtlError::Usage(format!("not a command: {error}")))?,
        CtlCommand::Kill { broker } => Command::KillBroker { broker },
        CtlCommand::Restart { broker } => Command::RestartBroker { broker },
        CtlCommand::Pause { broker } => Command::PauseBroker { broker },
        CtlCommand::Resume { broker } => Command::ResumeBroker { broker },
        CtlCommand::Cut { from, to } => cut_command(&from, to)?,
        CtlCommand::Slow { a, b, delay_ms } => Command::SlowLink { a, b, delay_ms },
        CtlCommand::Speed {
            speed: SlowdownFactor(times),
        } => Command::SlowTime { times },
        CtlCommand::Time { what } => what.command(),
        CtlCommand::Replication { what } => what.command(),
        CtlCommand::Heal { a, b } => a
            .zip(b)
            .map_or(Command::HealLinks, |(a, b)| Command::HealLink { a, b }),
        CtlCommand::PullPlug { yes: true } => Command::PullPlug,
        CtlCommand::PullPlug { yes: false } => return Err(needs_confirmation(POWER_LOSS_WARNING)),
        CtlCommand::Isolate { broker } => Command::IsolateBroker { broker },
        CtlCommand::Reconnect { broker } => Command::ReconnectBroker { broker },
        CtlCommand::RebalanceLeaders => Command::RebalanceLeaders,
        CtlCommand::AddBroker => Command::AddBroker,
        CtlCommand::RemoveBroker { yes: false, broker } => {
            let warning = format!("broker {broker} would be removed permanently");
            return Err(needs_confirmation(&warning));
        }
        CtlCommand::RemoveBroker { broker, .. } => Command::RemoveBroker { broker },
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
        CtlCommand::Moves => Command::ListMoves,
        CtlCommand::Stop {
            broker: Some(broker),
        } => Command::StopBroker { broker },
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

/// Parses from bytes, as recordings do, so that both share one compiled deserializer for each snapshot type.
pub fn parse_response<T: serde::de::DeserializeOwned>(json: &str) -> Result<T, CtlError> {
    serde_json::from_slice(json.as_bytes()).map_err(CtlError::InvalidResponse)
}

/// Fetches a snapshot from the running klar.
pub fn fetch_snapshot(dir: &Path) -> Result<ClusterSnapshot, CtlError> {
    parse_response(&snapshot_json(dir)?)
}

/// Fetches a snapshot exactly as the running klar wrote it, including fields that this version does not know.
fn snapshot_json(dir: &Path) -> Result<String, CtlError> {
    let (line, _) = round_trip(dir, &ControlRequest::Snapshot)?;
    let line = line.trim_end();
    match line
        .strip_prefix(SNAPSHOT_PREFIX)
        .and_then(|rest| rest.strip_suffix('}'))
    {
        Some(snapshot) => Ok(snapshot.to_owned()),
        None => Err(response_text(line)
            .err()
            .unwrap_or_else(|| CtlError::Usage("the running klar sent no snapshot".into()))),
    }
}

fn spread_replicas(dir: &Path, dry_run: bool) -> Result<(), CtlError> {
    let plan = ReplicaSpreadPlan::new(&fetch_snapshot(dir)?);
    if plan.moves.is_empty() {
        return print_line("No replica needs to move.");
    }
    for one in &plan.moves {
        let (topic, index, size) = (&one.topic, one.partition, amounts::bytes(one.bytes));
        print_line(&format!(
            "{topic}-{index}\tbroker {} → {}\t{size}",
            one.from, one.to
        ))?;
    }
    if dry_run {
        return Ok(());
    }
    execute_and_print(dir, plan.command())
}

fn list_files(dir: &Path, arguments: &FilesArguments) -> Result<(), CtlError> {
    let request = ControlRequest::Files {
        broker: arguments.broker,
    };
    let (line, _) = round_trip(dir, &request)?;
    match parse_response(&line)? {
        ReceivedControlResponse::Files(found) => files::print(&found, arguments.json),
        ReceivedControlResponse::Text(text) => print_line(&text),
        ReceivedControlResponse::Done(done) => print_line(&done.sentence),
        ReceivedControlResponse::Failed(failure) => Err(CtlError::Failed(failure)),
    }
}

pub fn execute_and_print(dir: &Path, command: Command) -> Result<(), CtlError> {
    let (line, _) = round_trip(dir, &ControlRequest::Run { command })?;
    print_line(&response_text(&line)?)
}

/// Executes a command in the running klar and returns its outcome.
pub fn execute(dir: &Path, command: Command) -> Result<CommandSuccess, CtlError> {
    let (line, _) = round_trip(dir, &ControlRequest::Run { command })?;
    match parse_response(&line)? {
        ReceivedControlResponse::Done(done) => Ok(done),
        ReceivedControlResponse::Files(_) | ReceivedControlResponse::Text(_) => {
            let why = "the running klar sent an unexpected response";
            Err(CtlError::Usage(why.into()))
        }
        ReceivedControlResponse::Failed(failure) => Err(CtlError::Failed(failure)),
    }
}

pub fn parse_broker_id(text: &str) -> Result<BrokerId, String> {
    let number = text.trim().parse();
    number
        .map(BrokerId)
        .map_err(|_| "not a broker id".to_owned())
}

/// Parses a speed as the window shows it: `1`, `1/20`.
fn parse_speed(text: &str) -> Result<SlowdownFactor, String> {
    let text = text.trim().trim_end_matches(['x', '×']);
    let times = text.strip_prefix("1/").unwrap_or(text).parse();
    let whole = text.starts_with("1/") || text == "1";
    match times {
        Ok(times) if whole && (1..=MAX_SLOWDOWN).contains(&times) => Ok(SlowdownFactor(times)),
        _ => Err(format!("write 1 for real time, or 1/2 to 1/{MAX_SLOWDOWN}")),
    }
}

/// Parses a topic partition: `orders-0`.
pub fn parse_topic_partition(text: &str) -> Result<(String, PartitionIndex), String> {
    let parts = text.rsplit_once('-').filter(|(topic, _)| !topic.is_empty());
    let named = parts.and_then(|(topic, index)| Some((topic.to_owned(), index.parse().ok()?)));
    let (topic, index) = named.ok_or("write topic and partition as in orders-0")?;
    Ok((topic, PartitionIndex(index)))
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

fn stop(dir: &Path) -> Result<(), CtlError> {
    let request = ControlRequest::Run {
        command: Command::Stop,
    };
    let (line, mut rest) = round_trip(dir, &request)?;
    let sentence = response_text(&line)?;
    // The socket closes when the running klar exits.
    let mut discarded = Vec::new();
    let _ = rest.read_to_end(&mut discarded);
    print_line(&sentence)
}

fn response_text(line: &str) -> Result<String, CtlError> {
    match parse_response(line)? {
        ReceivedControlResponse::Done(done) => Ok(done.sentence),
        ReceivedControlResponse::Files(files) => Ok(format!("{} files", files.count())),
        ReceivedControlResponse::Text(text) => Ok(text),
        ReceivedControlResponse::Failed(failure) => Err(CtlError::Failed(failure)),
    }
}

fn round_trip(
    dir: &Path,
    request: &ControlRequest,
) -> Result<(String, BufReader<LocalClient>), CtlError> {
    let mut response = send_request(dir, request)?;
    Ok((next_line(&mut response)?, response))
}

/// Sends a request. The response is read line by line from the returned reader.
pub fn send_request(
    dir: &Path,
    request: &ControlRequest,
) -> Result<BufReader<LocalClient>, CtlError> {
    let stream = connect(&socket_path(dir));
    let mut stream = stream.map_err(|cause| CtlError::NotRunning {
        dir: dir.display().to_string(),
        cause,
    })?;
    let mut text = serde_json::to_vec(request).map_err(CtlError::InvalidResponse)?;
    text.push(b'\n');
    stream.write_all(&text).map_err(CtlError::NoResponse)?;
    Ok(BufReader::new(stream))
}

pub fn next_line(response: &mut BufReader<LocalClient>) -> Result<String, CtlError> {
    let mut line = String::new();
    response
        .read_line(&mut line)
        .map_err(CtlError::NoResponse)?;
    if line.is_empty() {
        Err(CtlError::NoResponse(
            std::io::ErrorKind::UnexpectedEof.into(),
        ))
    } else {
        Ok(line)
    }
}
