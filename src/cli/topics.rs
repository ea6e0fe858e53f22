//! `klar ctl topics`: lists, creates, changes and deletes topics.

use clap::Subcommand;
use klar_model::{ClusterSnapshot, Command};

use super::control::CtlError;
use super::options::parse_setting;
use super::print::print_line;

#[derive(Debug, Subcommand)]
pub enum TopicsCommand {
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
        #[arg(long = "config", value_name = "KEY=VALUE", value_parser = parse_setting)]
        configs: Vec<(String, String)>,
    },
    /// Delete a topic
    Delete {
        name: String,
        /// Delete after ten seconds; until then `undo-delete` cancels it
        #[arg(long)]
        undoable: bool,
    },
    /// Cancel a pending deletion
    UndoDelete { name: String },
    /// Delete all records of a topic and keep the topic
    Empty { name: String },
    /// Apply retention now instead of at its next check, to one topic or to all
    ApplyRetention { name: Option<String> },
    /// Compact one topic, or all compacted topics, now and regardless of the dirty ratio
    Compact { name: Option<String> },
    /// Increase the number of partitions of a topic
    AddPartitions { name: String, total: i32 },
    /// Change a topic's configuration
    Alter {
        name: String,
        /// A topic configuration by Kafka's name; may be repeated
        #[arg(long = "config", value_name = "KEY=VALUE", value_parser = parse_setting)]
        configs: Vec<(String, String)>,
        /// Remove a configuration of the topic, so that the broker's applies; may be repeated
        #[arg(long = "unset", value_name = "KEY")]
        unset: Vec<String>,
    },
}

pub fn topics_command(topics: TopicsCommand) -> Command {
    match topics {
        TopicsCommand::List => unreachable!("answered from a snapshot"),
        TopicsCommand::Create {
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
        TopicsCommand::Delete { name, undoable } => Command::DeleteTopic {
            name,
            now: !undoable,
        },
        TopicsCommand::UndoDelete { name } => Command::UndoDelete { name },
        TopicsCommand::Empty { name } => Command::EmptyTopic { name },
        TopicsCommand::ApplyRetention { name } => Command::ApplyRetention { name },
        TopicsCommand::Compact { name } => Command::CompactNow { name },
        TopicsCommand::AddPartitions { name, total } => Command::AddPartitions { name, total },
        TopicsCommand::Alter {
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

pub fn list_topics(snapshot: &ClusterSnapshot) -> Result<(), CtlError> {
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
        let noun = if offsets == 1 { "record" } else { "records" };
        let line = format!(
            "{}\t{partitions}\t{}\t≈{offsets} {noun}",
            topic.name, topic.id
        );
        print_line(&line)?;
    }
    Ok(())
}
