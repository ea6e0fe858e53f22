//! The passes that precede an export or resend with `--latest-per-key` or `--last`.
//!
//! They keep keys and offsets but no values, so the export reads the chosen records again.

use klar_base::ids::Offset;
use klar_files::FileRecord;
use klar_model::{Failure, KeyVerdict, LatestPerKey, MAX_LAST_RECORDS};

use super::ProgressReporter;
use crate::clients::{NewestRecordSearch, PartitionSpans, TopicRangeReader};
use crate::link::TransferProgress;

/// Finds each key's latest offset, and counts the records without a key. The source must not have a filter yet.
pub async fn find_latest(
    source: &mut TopicRangeReader,
    spans: &PartitionSpans,
    reporter: &mut ProgressReporter<'_>,
) -> Result<(LatestPerKey, u64), Failure> {
    let (mut latest, mut keyless) = (LatestPerKey::default(), 0);
    source.add_spans(spans.clone());

    while let Some((offset, record)) = next_record(source, reporter).await? {
        match latest.offer(
            record.partition.unwrap_or_default(),
            offset,
            record.key.as_deref(),
        ) {
            KeyVerdict::Latest { .. } | KeyVerdict::Superseded => {}
            KeyVerdict::NoKey => keyless += 1,
            KeyVerdict::OverLimit => {
                let what = format!(
                    "--latest-per-key holds at most {}",
                    LatestPerKey::limit_text()
                );
                let what_to_do = "Read one --partition at a time, or a shorter range";
                return Err(Failure::new("TOO_MANY_KEYS", what, what_to_do));
            }
        }
    }
    Ok((latest, keyless))
}

/// Shortens the spans to the newest `count` records that the source returns.
pub async fn keep_newest(
    source: &mut TopicRangeReader,
    spans: &mut PartitionSpans,
    count: u64,
    reporter: &mut ProgressReporter<'_>,
) -> Result<(), Failure> {
    if count > MAX_LAST_RECORDS {
        let what = format!("--last takes at most {MAX_LAST_RECORDS} records");
        return Err(Failure::new("NOT_EXPORTED", what, "Use --from-time"));
    }

    let mut search = NewestRecordSearch::new(spans, count);
    while let Some(step) = search.next_step() {
        source.add_spans(step);
        while let Some((offset, record)) = next_record(source, reporter).await? {
            search.add(offset, &record);
        }
    }

    search.shorten(spans);
    Ok(())
}

pub async fn next_record(
    source: &mut TopicRangeReader,
    reporter: &mut ProgressReporter<'_>,
) -> Result<Option<(Offset, FileRecord)>, Failure> {
    if let Some(record) = source.next() {
        return Ok(Some(record));
    }

    let progress = source.progress(0);
    source
        .wait(|done| reporter.update(TransferProgress { done, ..progress }))
        .await?;
    Ok(source.next())
}
