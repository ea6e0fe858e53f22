//! `klar ctl`: asks the klar that runs on a data directory, over its local socket.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::{Subcommand, ValueEnum};
use klar_base::ids::{BrokerId, PartitionIndex};
use klar_cluster::control::{Ask, Heard, socket_of};
use klar_inspect::{ClusterSnapshot, Command, Done, Failure, MAX_SLOWDOWN, one_line};
use klar_system::{LocalClient, connect};

use super::consume::{self, ConsumeArguments};
use super::doctor;
use super::events::{self, EventsArguments};
use super::files::{self, FilesArguments};
use super::groups::{self, Groups};
use super::options::{Options, setting};
use super::print::{print_json, print_line};
use super::produce::{self, ProduceArguments};
use super::start_files::{self, ExportArguments, ResetArguments};
use super::transactions::{self, Transactions};

/// What every snapshot line begins with; the rest of the line is the snapshot and one brace.
const SNAPSHOT: &str = "{\"snapshot\":";

#[derive(Debug, Subcommand)]
pub enum Ctl {
    /// Print everything the window shows, as JSON
    Snapshot,
    /// Print what happened, oldest first, with the cause of each event
    Events(EventsArguments),
    /// Show for each client the address it dialed, those Metadata gave it, and which of them it reached
    Doctor {
        /// Only clients with this client id
        client_id: Option<String>,
    },
    /// List the files of a broker that is not running: path, kind, offsets, bytes
    Files(FilesArguments),
    /// Make, change and remove topics
    #[command(subcommand)]
    Topics(Topics),
    /// List and describe consumer groups, move their offsets, delete them
    #[command(subcommand)]
    Groups(Groups),
    /// List, describe and abort transactions, and run producers that write them
    #[command(subcommand)]
    Transactions(Transactions),
    /// Create what a start file describes and the cluster lacks
    Apply { file: PathBuf },
    /// Write the cluster to a start file
    Export(ExportArguments),
    /// Reset the cluster to a start file, and delete everything else
    Reset(ResetArguments),
    /// Send one record, or the records of a file
    Produce(Box<ProduceArguments>),
    /// Print records of a topic, or write them to a file
    Consume(ConsumeArguments),
    /// Run a command given as JSON, as the window sends it
    Run { json: String },
    /// Kill a broker as `kill -9` does: connections are reset, nothing is flushed
    Kill {
        #[arg(value_parser = broker)]
        broker: BrokerId,
    },
    /// Simulate a power loss: every broker ends, every file is cut to what was synced, and the cluster starts again
    PullPlug {
        /// Confirm that everything not synced may be lost
        #[arg(long)]
        yes: bool,
    },
    /// Start a broker that is not running, or stop a running one cleanly and start it again
    Restart {
        #[arg(value_parser = broker)]
        broker: BrokerId,
    },
    /// Pause a broker, as SIGSTOP does
    Pause {
        #[arg(value_parser = broker)]
        broker: BrokerId,
    },
    /// Resume a paused broker
    Resume {
        #[arg(value_parser = broker)]
        broker: BrokerId,
    },
    /// Cut the link between two brokers (`cut 1 2`), or one direction of it (`cut "1>2"`)
    Cut { from: String, to: Option<i32> },
    /// Delay everything between two brokers by this many milliseconds, each way
    Slow {
        #[arg(value_parser = broker)]
        a: BrokerId,
        #[arg(value_parser = broker)]
        b: BrokerId,
        delay_ms: u32,
    },
    /// Slow time down for the brokers and klar's own clients: `speed 1/100`, `speed 1` is real time
    Speed {
        #[arg(value_parser = speed)]
        speed: Slowdown,
    },
    /// Pause time, resume it, or let one message between brokers through
    Time {
        #[arg(value_enum)]
        what: TimeVerb,
    },
    /// Stop replication by holding back the followers' fetches, or resume it
    Replication {
        #[arg(value_enum)]
        what: ReplicationVerb,
    },
    /// Undo every cut and delay of the link between two brokers (`heal 1 2`), or of all links
    Heal {
        #[arg(value_parser = broker, requires = "b")]
        a: Option<BrokerId>,
        #[arg(value_parser = broker)]
        b: Option<BrokerId>,
    },
    /// Start one more broker
    AddBroker,
    /// Remove a broker that is stopped, holds no replicas and has no vote; its directory is set aside
    RemoveBroker {
        #[arg(value_parser = broker)]
        broker: BrokerId,
        /// Confirm that it cannot come back
        #[arg(long)]
        yes: bool,
    },
    /// Elect a broker as leader of a partition and make it the preferred one, such as `elect orders-0 2`
    Elect {
        #[arg(value_name = "TOPIC-P", value_parser = partition)]
        partition: (String, PartitionIndex),
        #[arg(value_parser = broker)]
        broker: BrokerId,
        /// If no replica in sync can lead, elect this one and lose the records it lacks
        #[arg(long)]
        unclean: bool,
    },
    /// Move a partition's replicas, such as `move orders-0 1,2,4`, the preferred leader first
    Move {
        #[arg(value_name = "TOPIC-P", value_parser = partition)]
        partition: (String, PartitionIndex),
        #[arg(value_name = "BROKERS", value_delimiter = ',', required = true, value_parser = broker)]
        to: Vec<BrokerId>,
    },
    /// Cancel a move that is under way
    CancelMove {
        #[arg(value_name = "TOPIC-P", value_parser = partition)]
        partition: (String, PartitionIndex),
    },
    /// List the replicas that are being moved
    Moves,
    /// Stop one broker cleanly, or all of klar, and wait until it has stopped
    Stop {
        #[arg(value_parser = broker)]
        broker: Option<BrokerId>,
    },
}

/// How many seconds a second of the cluster takes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Slowdown(u32);

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum TimeVerb {
    Pause,
    Resume,
    Step,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum ReplicationVerb {
    Freeze,
    Thaw,
}

#[derive(Debug, Subcommand)]
pub enum Topics {
    /// Print each topic's name, partitions, id and records
    List,
    /// Create a topic
    Create {
        name: String,
        /// Number of partitions
        #[arg(long, default_value_t = 1)]
        partitions: i32,
        /// Replicas of each partition; -1 is the brokers' default.replication.factor
        #[arg(long, default_value_t = -1, allow_negative_numbers = true)]
        replication_factor: i16,
        /// A topic configuration by Kafka's name; may be repeated
        #[arg(long = "config", value_name = "KEY=VALUE", value_parser = setting)]
        configs: Vec<(String, String)>,
    },
    /// Delete a topic
    Delete {
        name: String,
        /// Delete after ten seconds; until then `undo-delete` takes it back
        #[arg(long)]
        undoable: bool,
    },
    /// Take back a deletion that has not happened yet
    UndoDelete { name: String },
    /// Delete all records of a topic and keep the topic
    Empty { name: String },
    /// Apply retention now instead of at its next check, to one topic or to all
    ApplyRetention { name: Option<String> },
    /// Compact now instead of once enough is dirty, one topic or all compacted ones
    Compact { name: Option<String> },
    /// Increase the number of partitions of a topic
    AddPartitions { name: String, total: i32 },
    /// Change a topic's configuration
    Alter {
        name: String,
        /// A topic configuration by Kafka's name; may be repeated
        #[arg(long = "config", value_name = "KEY=VALUE", value_parser = setting)]
        configs: Vec<(String, String)>,
        /// Remove a configuration of the topic, so that the broker's applies; may be repeated
        #[arg(long = "unset", value_name = "KEY")]
        unset: Vec<String>,
    },
}

/// Why the question got no answer.
#[derive(Debug, thiserror::Error)]
pub enum CtlError {
    #[error("no klar runs on {dir} ({cause}); start one, or name its directory with --data-dir")]
    NobodyThere { dir: String, cause: std::io::Error },
    #[error("the running klar answered nothing: {0}")]
    Silent(std::io::Error),
    #[error("the answer cannot be printed: {0}")]
    Unprintable(std::io::Error),
    #[error("the running klar answered something else: {0}")]
    Strange(serde_json::Error),
    #[error("{}: {}", .0.name, .0.sentence())]
    Failed(Failure),
    #[error("{0}")]
    Usage(String),
}

/// Asks and prints the answer.
pub fn run(options: &Options, ctl: Ctl) -> ExitCode {
    let answered = options
        .directory()
        .map_err(CtlError::Usage)
        .and_then(|dir| ask(&dir, ctl));
    match answered {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("klar: {}", one_line(&error.to_string()));
            ExitCode::FAILURE
        }
    }
}

fn ask(dir: &Path, ctl: Ctl) -> Result<(), CtlError> {
    match ctl {
        Ctl::Snapshot => print_json(&snapshot_json(dir)?),
        Ctl::Events(arguments) => events::print(&snapshot(dir)?, arguments),
        Ctl::Doctor { client_id } => doctor::print(&snapshot(dir)?, client_id.as_deref()),
        Ctl::Files(arguments) => list_files(dir, &arguments),
        Ctl::Topics(Topics::List) => list(&snapshot(dir)?),
        Ctl::Groups(groups) => groups::run(dir, groups),
        Ctl::Transactions(transactions) => transactions::run(dir, transactions),
        Ctl::Apply { file } => start_files::apply(dir, &file),
        Ctl::Export(arguments) => start_files::export(dir, &arguments),
        Ctl::Reset(arguments) => start_files::reset(dir, &arguments),
        Ctl::Produce(arguments) => produce::run(dir, *arguments),
        Ctl::Consume(arguments) => consume::run(dir, arguments),
        Ctl::Stop { broker: None } => stop(dir),
        other => order(dir, command(other)?),
    }
}

/// What a verb has the cluster do.
fn command(ctl: Ctl) -> Result<Command, CtlError> {
    Ok(match ctl {
        Ctl::Snapshot
        | Ctl::Events(_)
        | Ctl::Doctor { .. }
        | Ctl::Files(_)
        | Ctl::Groups(_)
        | Ctl::Transactions(_)
        | Ctl::Apply { .. }
        | Ctl::Export(_)
        | Ctl::Reset(_)
        | Ctl::Produce(_)
        | Ctl::Consume(_)
        | Ctl::Stop { broker: None } => unreachable!("answered otherwise"),
        Ctl::Topics(topics) => topics_command(topics),
        Ctl::Run { json } => serde_json::from_str(&json)
            .map_err(|error| CtlError::Usage(format!("not a command: {error}")))?,
        Ctl::Kill { broker } => Command::KillBroker { broker },
        Ctl::Restart { broker } => Command::RestartBroker { broker },
        Ctl::Pause { broker } => Command::PauseBroker { broker },
        Ctl::Resume { broker } => Command::ResumeBroker { broker },
        Ctl::Cut { from, to } => cut_command(&from, to)?,
        Ctl::Slow { a, b, delay_ms } => Command::SlowLink { a, b, delay_ms },
        Ctl::Speed {
            speed: Slowdown(times),
        } => Command::SlowTime { times },
        Ctl::Time { what } => what.command(),
        Ctl::Replication { what } => what.command(),
        Ctl::Heal { a, b } => match a.zip(b) {
            Some((a, b)) => Command::HealLink { a, b },
            None => Command::HealLinks,
        },
        Ctl::PullPlug { yes: true } => Command::PullPlug,
        Ctl::PullPlug { yes: false } => {
            return Err(unsure(
                "whatever is not on the disk yet would be lost for good",
            ));
        }
        Ctl::AddBroker => Command::AddBroker,
        Ctl::RemoveBroker { yes: false, broker } => {
            return Err(unsure(&format!(
                "broker {broker} would be forgotten for good"
            )));
        }
        Ctl::RemoveBroker { broker, .. } => Command::RemoveBroker { broker },
        Ctl::Elect {
            partition: (topic, partition),
            broker,
            unclean,
        } => Command::ElectLeader {
            topic,
            partition,
            broker,
            unclean,
        },
        Ctl::Move {
            partition: (topic, partition),
            to,
        } => Command::MoveReplicas {
            topic,
            partition,
            brokers: to,
        },
        Ctl::CancelMove {
            partition: (topic, partition),
        } => Command::CancelMove { topic, partition },
        Ctl::Moves => Command::ListMoves,
        Ctl::Stop {
            broker: Some(broker),
        } => Command::StopBroker { broker },
    })
}

impl TimeVerb {
    fn command(self) -> Command {
        match self {
            TimeVerb::Pause => Command::PauseTime,
            TimeVerb::Resume => Command::ResumeTime,
            TimeVerb::Step => Command::Step,
        }
    }
}

impl ReplicationVerb {
    fn command(self) -> Command {
        match self {
            ReplicationVerb::Freeze => Command::FreezeReplication,
            ReplicationVerb::Thaw => Command::ThawReplication,
        }
    }
}

/// Refuses a command that destroys something and was not confirmed.
pub fn unsure(what: &str) -> CtlError {
    CtlError::Usage(format!("{what}; say --yes if you mean it"))
}

fn topics_command(topics: Topics) -> Command {
    match topics {
        Topics::List => unreachable!("answered from a snapshot"),
        Topics::Create {
            name,
            partitions,
            replication_factor,
            configs,
        } => Command::CreateTopic {
            name,
            partitions,
            replication_factor,
            configs,
        },
        Topics::Delete { name, undoable } => Command::DeleteTopic {
            name,
            now: !undoable,
        },
        Topics::UndoDelete { name } => Command::UndoDelete { name },
        Topics::Empty { name } => Command::EmptyTopic { name },
        Topics::ApplyRetention { name } => Command::ApplyRetention { name },
        Topics::Compact { name } => Command::CompactNow { name },
        Topics::AddPartitions { name, total } => Command::AddPartitions { name, total },
        Topics::Alter {
            name,
            configs,
            unset,
        } => {
            let set = configs.into_iter().map(|(key, value)| (key, Some(value)));
            let unset = unset.into_iter().map(|key| (key, None));
            Command::AlterTopic {
                name,
                configs: set.chain(unset).collect(),
            }
        }
    }
}

/// Fetches a snapshot from the running klar.
pub fn snapshot(dir: &Path) -> Result<ClusterSnapshot, CtlError> {
    serde_json::from_str(&snapshot_json(dir)?).map_err(CtlError::Strange)
}

/// Fetches a snapshot exactly as the running klar wrote it, including fields that this version does not know.
fn snapshot_json(dir: &Path) -> Result<String, CtlError> {
    let (line, _) = converse(dir, &Ask::Snapshot)?;
    let line = line.trim_end();
    match line
        .strip_prefix(SNAPSHOT)
        .and_then(|rest| rest.strip_suffix('}'))
    {
        Some(snapshot) => Ok(snapshot.to_owned()),
        None => Err(heard(line)
            .err()
            .unwrap_or_else(|| CtlError::Usage("the running klar sent no snapshot".into()))),
    }
}

fn list(snapshot: &ClusterSnapshot) -> Result<(), CtlError> {
    for topic in &snapshot.topics {
        let offsets: i64 = topic
            .partitions
            .iter()
            .map(|partition| partition.log_end - partition.log_start)
            .sum();
        let partitions = match topic.partitions.len() {
            1 => "1 partition".to_owned(),
            n => format!("{n} partitions"),
        };
        let line = format!(
            "{}\t{partitions}\t{}\t≈{offsets} records",
            topic.name, topic.id
        );
        print_line(&line)?;
    }
    Ok(())
}

fn list_files(dir: &Path, arguments: &FilesArguments) -> Result<(), CtlError> {
    let ask = Ask::Files {
        broker: arguments.broker,
    };
    let (line, _) = converse(dir, &ask)?;
    match serde_json::from_str(&line).map_err(CtlError::Strange)? {
        Heard::Files(found) => files::print(&found, arguments.json),
        Heard::Text(text) => print_line(&text),
        Heard::Done(done) => print_line(&done.sentence),
        Heard::Failed(failure) => Err(CtlError::Failed(failure)),
    }
}

pub fn order(dir: &Path, command: Command) -> Result<(), CtlError> {
    let (line, _) = converse(dir, &Ask::Run { command })?;
    print_line(&heard(&line)?)
}

/// Has a command carried out; what came of it.
pub fn carry_out(dir: &Path, command: Command) -> Result<Done, CtlError> {
    let (line, _) = converse(dir, &Ask::Run { command })?;
    match serde_json::from_str(&line).map_err(CtlError::Strange)? {
        Heard::Done(done) => Ok(done),
        Heard::Files(_) | Heard::Text(_) => {
            let why = "the running klar sent something else than an outcome";
            Err(CtlError::Usage(why.into()))
        }
        Heard::Failed(failure) => Err(CtlError::Failed(failure)),
    }
}

pub fn broker(text: &str) -> Result<BrokerId, String> {
    let number = text.trim().parse();
    number
        .map(BrokerId)
        .map_err(|_| "not a broker's number".to_owned())
}

/// A speed as the window names it: `1`, `1/20`.
fn speed(text: &str) -> Result<Slowdown, String> {
    let text = text.trim().trim_end_matches(['x', '×']);
    let times = text.strip_prefix("1/").unwrap_or(text).parse();
    let whole = text.starts_with("1/") || text == "1";
    match times {
        Ok(times) if whole && (1..=MAX_SLOWDOWN).contains(&times) => Ok(Slowdown(times)),
        _ => Err(format!("write 1 for real time, or 1/2 to 1/{MAX_SLOWDOWN}")),
    }
}

/// A partition as logs name it: `orders-0`.
pub fn partition(text: &str) -> Result<(String, PartitionIndex), String> {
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
    let ask = Ask::Run {
        command: Command::Stop,
    };
    let (line, mut rest) = converse(dir, &ask)?;
    let sentence = heard(&line)?;
    // The end of the program closes the socket.
    let mut nothing = Vec::new();
    let _ = rest.read_to_end(&mut nothing);
    print_line(&sentence)
}

fn heard(line: &str) -> Result<String, CtlError> {
    match serde_json::from_str(line).map_err(CtlError::Strange)? {
        Heard::Done(done) => Ok(done.sentence),
        Heard::Files(files) => Ok(format!("{} files", files.count())),
        Heard::Text(text) => Ok(text),
        Heard::Failed(failure) => Err(CtlError::Failed(failure)),
    }
}

fn converse(dir: &Path, ask: &Ask) -> Result<(String, BufReader<LocalClient>), CtlError> {
    let mut answer = begin(dir, ask)?;
    Ok((next_line(&mut answer)?, answer))
}

/// Asks; the answer comes line by line.
pub fn begin(dir: &Path, ask: &Ask) -> Result<BufReader<LocalClient>, CtlError> {
    let stream = connect(&socket_of(dir));
    let mut stream = stream.map_err(|cause| CtlError::NobodyThere {
        dir: dir.display().to_string(),
        cause,
    })?;
    let mut text = serde_json::to_vec(ask).map_err(CtlError::Strange)?;
    text.push(b'\n');
    stream.write_all(&text).map_err(CtlError::Silent)?;
    Ok(BufReader::new(stream))
}

pub fn next_line(answer: &mut BufReader<LocalClient>) -> Result<String, CtlError> {
    let mut line = String::new();
    answer.read_line(&mut line).map_err(CtlError::Silent)?;
    if line.is_empty() {
        Err(CtlError::Silent(std::io::ErrorKind::UnexpectedEof.into()))
    } else {
        Ok(line)
    }
}
