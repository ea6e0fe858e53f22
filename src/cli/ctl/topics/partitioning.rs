//! `klar ctl topics add-partitions --dry-run`: how a sample of the topic would spread with another partitioning.

use std::path::Path;
use std::sync::Arc;

use klar_base::ids::KeyHash;
use klar_decode::RecordExpression;
use klar_model::{
    Failure, FormatChoice, KeyHashChoice, LargeKey, PartitionSpread, PartitioningPreview,
    PartitioningRequest, TopicSnapshot, share_text,
};

use crate::cli::ctl::transfer;
use crate::cli::error::CtlError;
use crate::cli::print::{
    comma_separated, counted, is_json, labelled, or_dash, print_as_json, print_line, print_section,
};
use crate::cli::value_parsers::{mark_mistake, parse_record_format};

#[derive(Debug, clap::Args)]
pub struct PreviewArguments {
    /// Change nothing; show how the newest records would spread over TOTAL partitions, and how many keys would move
    #[arg(long)]
    pub dry_run: bool,
    /// The hash to try: auto (that of the topic's producers), murmur2, crc32, fnv1a or fnv1a-reference
    #[arg(long, value_name = "HASH", requires = "dry_run")]
    partition_by: Option<KeyHashChoice>,
    /// Try the text of a field as the key, such as value.customer
    #[arg(long, value_name = "FIELD", requires = "dry_run", value_parser = parse_field)]
    key_field: Option<String>,
    /// How to decode the values for --key-field, as in `consume`
    #[arg(long, value_name = "FORMAT", requires = "key_field", value_parser = parse_record_format)]
    value_format: Option<FormatChoice>,
}

fn parse_field(text: &str) -> Result<String, String> {
    match RecordExpression::parse(text) {
        Ok(_) => Ok(text.to_owned()),
        Err(error) => Err(mark_mistake(text, &error)),
    }
}

pub fn run(
    dir: &Path,
    topic: &TopicSnapshot,
    total: i32,
    arguments: PreviewArguments,
) -> Result<(), CtlError> {
    // A process id alone is used again, and would then find an old sample.
    let token =
        klar_runtime::wall_time().as_ms().unsigned_abs() << 20 ^ u64::from(std::process::id());
    let mut request = PartitioningRequest::new(token, &topic.name, total);
    request.sample.field = arguments.key_field;
    request.sample.formats.value = arguments.value_format.unwrap_or_default().into();
    request.hash = match arguments.partition_by {
        Some(KeyHashChoice::Hash(hash)) => Some(hash),
        Some(KeyHashChoice::Auto) | None => None,
    };

    let done = transfer::await_outcome(dir, &request.into_command())?;
    let Some(preview) = done.partitioning else {
        let failure = Failure::new("NO_PREVIEW", done.sentence, "Run the command again");
        return Err(CtlError::Failed(failure));
    };
    let mut preview = Arc::unwrap_or_clone(preview);
    let warning = klar_diagnosis::moved_keys_warning(topic, preview.moved_keys);
    preview.sentences.notes.extend(warning.map(str::to_owned));

    if is_json() {
        let mut json = serde_json::json!(preview);
        json["sentence"] = done.sentence.into();
        return print_as_json(&json);
    }
    print_sentences(&preview)?;
    print_partitions(&preview)?;
    print_largest_keys(&preview)
}

fn print_sentences(preview: &PartitioningPreview) -> Result<(), CtlError> {
    let sentences = &preview.sentences;
    print_line(&format!(
        "Dry run for {}; nothing has changed. {}",
        preview.topic, sentences.sample
    ))?;
    if preview.records == 0 {
        return Ok(());
    }

    let uses = |hash: KeyHash| {
        format!(
            "{} The preview uses {hash} ({}).",
            sentences.hash,
            hash.clients()
        )
    };
    let lines = match preview.hash {
        Some(hash) => vec![
            uses(hash),
            sentences.spread.clone(),
            sentences.movement.clone(),
        ],
        None => vec![format!(
            "{} Choose a hash with --partition-by.",
            sentences.spread
        )],
    };
    lines
        .iter()
        .chain(&sentences.notes)
        .try_for_each(|line| print_line(line))
}

fn print_partitions(preview: &PartitioningPreview) -> Result<(), CtlError> {
    let cells = |spread: &PartitionSpread| {
        // A partition's share includes its part of the spread records, so its count must too.
        let unhashed = spread.unhashed_records / spread.records.len().max(1) as u64;
        let shares = spread.records.iter().zip(spread.shares());
        Vec::from_iter(shares.map(|(records, share)| (records + unhashed, share_text(share))))
    };
    let (now, then) = (
        cells(&preview.now),
        preview.then.as_ref().map(cells).unwrap_or_default(),
    );

    let rows = (0..now.len().max(then.len())).map(|index| {
        let mut row = vec![index.to_string()];
        for (label, cell) in [("now", now.get(index)), ("then", then.get(index))] {
            row.push(labelled(label, or_dash(cell.map(|(records, _)| records))));
            row.push(or_dash(cell.map(|(_, share)| share)));
        }
        row
    });
    print_section(
        Some("partition"),
        &["partition", "records now", "share", "records then", "share"],
        rows,
    )
}

fn print_largest_keys(preview: &PartitioningPreview) -> Result<(), CtlError> {
    let partitions =
        |key: &LargeKey| comma_separated(key.partitions.iter().map(|(index, _)| index));
    let tried = preview.then.as_ref().unwrap_or(&preview.now);

    let rows = tried.largest_keys.iter().map(|key| {
        let mut present = preview.now.largest_keys.iter();
        let present = present.find(|now| {
            preview.field.is_none() && (&now.name, now.records) == (&key.name, key.records)
        });
        vec![
            key.name.clone(),
            counted(key.records, "record"),
            share_text(key.records as f64 / preview.records as f64),
            labelled("now", or_dash(present.map(partitions))),
            labelled(
                "then",
                or_dash(preview.then.as_ref().map(|_| partitions(key))),
            ),
        ]
    });
    print_section(
        Some("key"),
        &["key", "records", "share", "partition now", "partition then"],
        rows,
    )
}
