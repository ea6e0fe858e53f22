//! The subcommands of `klar ctl`, and the parsers of the values that several of them take.

use std::path::PathBuf;

use clap::{Arg, ArgAction, Args, Subcommand, ValueEnum};
use klar_base::ids::{BrokerId, PartitionIndex};
use klar_model::MAX_SLOWDOWN;
use klar_start_file::parse_duration_ms;

use super::consume::ConsumeArguments;
use super::events::EventsArguments;
use super::files::FilesArguments;
use super::flow::FlowArguments;
use super::groups::GroupsCommand;
use super::injections::{InjectArguments, InjectionsArguments};
use super::produce::ProduceArguments;
use super::registry::RegistrySwitchCommand;
use super::resend::ResendArguments;
use super::security::AccessCommand;
use super::share_groups::ShareGroupsCommand;
use super::start_files::{ExportArguments, ResetClusterArguments};
use super::topics::TopicsCommand;
use super::traffic::TrafficArguments;
use super::transactions::TransactionsCommand;

#[derive(Debug, Subcommand)]
pub enum CtlCommand {
    /// Print everything the window shows, as JSON
    Snapshot,
    /// Serve a window on standard input and output, for `klar attach -- COMMAND`
    Stream,
    /// Fail if a broker has crashed, its disk is full or its directory was deleted
    Health,
    /// Print the brokers, the state of each application, the active faults and the current problems
    Status,
    /// Print who connected, wrote and read what since the last reset, and what was refused
    Summary,
    /// Wait for the start, leaders, an assignment, zero lag, records or a rule's hit
    Wait(super::wait::WaitArguments),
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
    /// List, describe, create, change and delete topics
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
    /// Send one record, piped lines, or the records of a file
    Produce(Box<ProduceArguments>),
    /// Print records of a topic, or write them to a file
    Consume(ConsumeArguments),
    /// Send dead letters back, or any records to another topic
    Resend(Box<ResendArguments>),
    /// Save a recording that opens in the window
    #[command(subcommand)]
    Recording(super::recording::RecordingCommand),
    /// Run a command given as JSON, as the window sends it
    Run {
        // The id `json` belongs to the global option.
        #[arg(id = "command", value_name = "JSON")]
        json: String,
    },
    /// Kill a broker or a rack as `kill -9` does: connections are reset, nothing is flushed
    Kill(BrokerOrRack),
    /// Simulate a power loss: every broker stops, every file is truncated to what was synced, and the cluster restarts
    PullPlug {
        /// Confirm that everything not synced may be lost
        #[arg(long)]
        yes: bool,
    },
    /// Start a broker that is not running, or stop a running one cleanly and start it again
    Restart(BrokerOrRack),
    /// Pause a broker, as SIGSTOP does
    Pause(BrokerOrRack),
    /// Resume a paused broker
    Resume(BrokerOrRack),
    /// Cut the link between two brokers (`cut 1 2`), or one direction of it (`cut "1>2"`)
    Cut { from: String, to: Option<i32> },
    /// Delay everything between two brokers, each way, such as `slow 1 2 200ms`
    Slow {
        #[arg(value_parser = parse_broker_id)]
        a: BrokerId,
        #[arg(value_parser = parse_broker_id)]
        b: BrokerId,
        /// Milliseconds, or a duration such as 2s
        #[arg(value_parser = parse_ms::<u32>)]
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
    /// Cut all links between a broker or a rack and the other brokers; clients can still reach it
    Isolate {
        #[command(flatten)]
        target: BrokerOrRack,
        /// Cut off clients too: their requests get no response
        #[arg(long)]
        from_clients: bool,
    },
    /// Undo every cut and delay between a broker or a rack and the other brokers
    Reconnect(BrokerOrRack),
    /// Start one more broker
    AddBroker,
    /// Remove a broker that is stopped, holds no replicas and is not a voter; its directory is set aside
    #[command(alias = "delete-broker")]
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
        /// All brokers of this rack at once
        #[arg(long, value_name = "NAME", conflicts_with = "broker")]
        rack: Option<String>,
    },
}

#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
pub struct BrokerOrRack {
    #[arg(value_parser = parse_broker_id)]
    pub broker: Option<BrokerId>,
    /// All brokers of this rack at once
    #[arg(long, value_name = "NAME")]
    pub rack: Option<String>,
}

/// The subcommands that show requests or make them fail.
#[derive(Debug, Subcommand)]
pub enum RequestsCommand {
    /// Print which applications write and read which topics, with rates, lag and problems
    Flow(FlowArguments),
    /// Print the requests that clients sent, one line each with its result, or one request in full
    Traffic(TrafficArguments),
    /// Print the problems of clients, such as a blocked consumer, with the evidence and the fix
    Findings {
        /// Print the problems that have ended instead, the latest first
        #[arg(long)]
        ended: bool,
        /// Print the problems that are marked as intended instead
        #[arg(long, conflicts_with = "ended")]
        intended: bool,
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
pub struct SlowdownFactor(pub(super) u32);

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

/// The global `--json`. A subcommand may declare `json` again with its own help; clap gives both the same value.
pub fn json_option() -> Arg {
    Arg::new("json")
        .long("json")
        .global(true)
        .action(ArgAction::SetTrue)
        .help("Print the result or the failure as JSON, one object per line")
}

/// Parses milliseconds, or a duration with its unit.
pub fn parse_ms<T: TryFrom<i64>>(text: &str) -> Result<T, &'static str> {
    let ms = duration_ms(text, 1).ok_or("write whole milliseconds, or a duration such as 2s")?;
    T::try_from(ms).map_err(|_| "the duration is negative or too long")
}

/// As [`parse_ms`], but refuses 0.
pub fn parse_timeout_ms(text: &str) -> Result<i32, &'static str> {
    Some(parse_ms(text)?)
        .filter(|ms| *ms > 0)
        .ok_or("write a duration above 0")
}

/// Parses minutes, or a duration with its unit, into milliseconds.
pub fn parse_minutes_as_ms(text: &str) -> Result<i64, &'static str> {
    duration_ms(text, 60_000).ok_or("write whole minutes, or a duration such as 30s")
}

fn duration_ms(text: &str, default_unit_ms: i64) -> Option<i64> {
    match text.parse::<i64>() {
        Ok(number) => Some(number.saturating_mul(default_unit_ms)),
        Err(_) if matches!(text, "0ms" | "0s" | "0m" | "0h") => Some(0),
        Err(_) => parse_duration_ms(text).ok()?.try_into().ok(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bare_number_keeps_its_unit() {
        assert_eq!(["5", "5s", "0s"].map(parse_ms), [5, 5_000, 0].map(Ok));
        assert_eq!(
            ["5", "5s"].map(parse_minutes_as_ms),
            [300_000, 5_000].map(Ok)
        );
        for text in ["", "-1", "5x", "9999h"] {
            assert!(parse_ms::<u32>(text).is_err(), "{text}");
        }
        assert!(parse_timeout_ms("0s").is_err());
    }
}
