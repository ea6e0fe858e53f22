//! Reads the keys from which their format is guessed.

use klar_decode::KeySample;
use klar_model::{ExportEnd, ExportPlan, Failure, Isolation};

use crate::clients::driver::ClientDriver;
use crate::clients::topic_reader::{TopicRangeReader, find_spans};

/// The format of keys is guessed from the first records of this many partitions.
const MAX_SAMPLED_PARTITIONS: usize = 8;

/// Samples the first keys of the topic, so that the format of a key depends on neither range nor filter.
pub async fn sample_keys(
    mut driver: ClientDriver,
    client_id: &str,
    plan: &ExportPlan,
) -> Result<KeySample, Failure> {
    let whole = ExportPlan {
        from: ExportEnd::Log,
        until: ExportEnd::Log,
        ..plan.clone()
    };
    let isolation = Isolation::ReadUncommitted;
    let spans = find_spans(&mut driver, client_id, &whole, isolation).await?;
    let filled = spans.into_iter().filter(|(_, (start, end))| start < end);
    let spans = filled.take(MAX_SAMPLED_PARTITIONS).collect();

    let mut source = TopicRangeReader::new(driver, client_id, (&plan.topic, spans), isolation);
    let mut sample = KeySample::default();
    // A damaged batch only ends the sample: it may be outside the range to export.
    while !sample.is_full() && source.wait(|_| {}).await.unwrap_or(false) {
        while let Some((_, record)) = source.next() {
            sample.add(record.key.as_deref());
        }
    }
    Ok(sample)
}
