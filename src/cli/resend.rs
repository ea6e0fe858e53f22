//! `klar ctl resend`: sends dead letters back to their origins, or any records to a topic.

use std::path::Path;

use clap::{ArgGroup, Args};
use klar_base::ids::{Offset, PartitionIndex};
use klar_cluster::control::{ControlRequest, SocketRequest};
use klar_model::{Command, CopyPartitioner, Isolation, RecordSelection, ResendRequest};
use serde_json::json;

use super::consume::{RecordRangeArguments, parse_isolation, parse_partition_index};
use super::control::{CtlError, fetch_snapshot};
use super::decoding::explain_older_klar;
use super::print::{self, comma_separated, counted, labelled};
use super::produce::parse_enum;
use super::transfer;

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("target").args(["to_origin", "to"]).required(true)))]
#[command(group(ArgGroup::new("decoding").arg("filter")))]
pub struct ResendArguments {
    /// Send each record to the topic and partition in its dead-letter headers
    #[arg(long)]
    to_origin: bool,
    /// Send all records to this topic, which must exist
    #[arg(long, value_name = "TOPIC")]
    to: Option<String>,
    /// How --to places keys: murmur2 as the Java client does, or crc32 as librdkafka does [default: murmur2]
    #[arg(long, value_name = "HASH", value_parser = parse_enum::<CopyPartitioner>, conflicts_with = "to_origin")]
    partition_by: Option<CopyPartitioner>,
    /// Check the records and list their targets, but send nothing
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    range: RecordRangeArguments,
    /// Send only the first N matching records
    #[arg(long, value_name = "N", conflicts_with = "latest_per_key")]
    limit: Option<u64>,
    /// Read these offsets in place of --from-… and --until-…; an interrupted resend prints them
    #[arg(long, value_name = "P:FROM-UNTIL", value_delimiter = ',', value_parser = parse_span)]
    offsets: Option<Vec<(PartitionIndex, (Offset, Offset))>>,
    /// read_uncommitted also sends the records of aborted and open transactions
    #[arg(long, value_name = "LEVEL", default_value = "read_committed", value_parser = parse_isolation)]
    isolation: Isolation,
}

pub fn run(dir: &Path, arguments: ResendArguments) -> Result<(), CtlError> {
    let range = arguments.range;
    range.warn_if_reversed();
    let latest = range
        .latest_per_key
        .then_some(RecordSelection::LatestPerKey);
    let command = Command::Resend(Box::new(ResendRequest {
        dry_run: arguments.dry_run,
        partition_by: arguments.partition_by,
        spans: arguments.offsets,
        decoding: range.decoding(false),
        isolation: arguments.isolation,
        selection: latest.unwrap_or_default(),
        last: range.last,
        limit: arguments.limit,
        ..ResendRequest::preview(std::process::id().into(), range.plan(), arguments.to)
    }));

    let snapshot = fetch_snapshot(dir)?;
    let request = SocketRequest::Public(ControlRequest::Run {
        command: command.clone(),
    });
    let done = transfer::await_outcome(dir, request, &command);
    let done = done.map_err(|error| explain_older_klar(error, "resend"))?;
    let preview = done.resend.unwrap_or_default();

    if print::is_json() {
        let targets = preview.targets.iter().map(|(topic, target)| {
            json!({"topic": topic, "records": target.records, "partitions": target.partitions,
                "groups": snapshot.groups_reading(topic), "failed_groups": target.failed_groups})
        });
        return print::print_as_json(&json!({
            "sentence": done.sentence, "dry_run": arguments.dry_run, "records": preview.records,
            "targets": Vec::from_iter(targets), "warnings": preview.warnings,
        }));
    }

    print::print_line(&done.sentence)?;
    let rows = preview.targets.iter().map(|(topic, target)| {
        vec![
            topic.clone(),
            counted(target.records, "record"),
            labelled("partitions", comma_separated(&target.partitions)),
            labelled("failed in", comma_separated(&target.failed_groups)),
            labelled("read by", comma_separated(snapshot.groups_reading(topic))),
        ]
    });
    let headings = ["target", "records", "partitions", "failed in", "read by"];
    print::print_section(None, &headings, rows)
}

fn parse_span(text: &str) -> Result<(PartitionIndex, (Offset, Offset)), String> {
    let usage =
        "write a partition, its first offset and the offset to end before, such as 0:120-500";
    let (partition, offsets) = text.split_once(':').ok_or(usage)?;
    let (from, until) = offsets.split_once('-').ok_or(usage)?;

    let span = from.parse().ok().zip(until.parse().ok());
    let (from, until) = span
        .filter(|(from, until): &(i64, i64)| from <= until)
        .ok_or(usage)?;
    Ok((
        parse_partition_index(partition)?,
        (Offset(from), Offset(until)),
    ))
}
