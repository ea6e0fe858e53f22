//! Turns an export's records into text on a second thread, while the next ones are fetched and decoded.
//!
//! Batches come back in their order. The thread ends when either of its channels is closed, so it never outlives a
//! cancelled export for longer than one batch.

use klar_base::ids::Offset;
use klar_files::{DecodedPayload, FileRecord, RecordWriter};
use klar_model::{Failure, ReadOmission};
use tokio::sync::mpsc;
use tokio::task::{JoinHandle, spawn_blocking};

/// A batch ends when its records take this much memory.
const BATCH_BYTES: usize = 512 * 1024;

/// A record with its decoded key and value. Without them, its stored bytes are written.
type ExportedRecord = (FileRecord, Offset, Option<[DecodedPayload; 2]>);

#[derive(Default)]
pub struct ExportBatch {
    records: Vec<ExportedRecord>,
    bytes: usize,
    /// What was left out of a followed topic since the last batch.
    pub left_out: Vec<ReadOmission>,
    /// Whether the file's trailer follows.
    pub is_last: bool,
}

impl ExportBatch {
    pub fn push(&mut self, record: FileRecord, offset: Offset, parts: Option<[DecodedPayload; 2]>) {
        self.bytes += size_of::<ExportedRecord>() + record.bytes();
        for part in parts.iter().flatten() {
            if let DecodedPayload::Json(decoded) = part {
                self.bytes += decoded.json.len();
            }
        }
        self.records.push((record, offset, parts));
    }

    pub fn is_full(&self) -> bool {
        self.bytes >= BATCH_BYTES
    }
}

pub struct FormattedBatch {
    pub text: Vec<u8>,
    /// The export's first line that an import would change, if this batch has it.
    pub inexact_line: Option<Failure>,
    /// The records return to the thread that has allocated them. Freeing them on another would contend for its heap.
    pub batch: ExportBatch,
}

pub struct FormattedBatches {
    formatted: mpsc::Receiver<FormattedBatch>,
    thread: JoinHandle<()>,
}

impl FormattedBatches {
    /// Returns `None` once the sender of the batches is dropped. Do not call it again after that.
    pub async fn next(&mut self) -> Result<Option<FormattedBatch>, Failure> {
        if let Some(formatted) = self.formatted.recv().await {
            return Ok(Some(formatted));
        }

        // A panic closes the channel too, and must not pass for the end of the export.
        match (&mut self.thread).await {
            Ok(()) => Ok(None),
            Err(error) => Err(Failure::new("NOT_EXPORTED", error.to_string(), "Try again")),
        }
    }
}

/// Starts the thread. Call it inside a runtime.
pub fn start_formatter(
    writer: RecordWriter,
    topic: &str,
) -> (mpsc::Sender<ExportBatch>, FormattedBatches) {
    let (batches, mut incoming) = mpsc::channel::<ExportBatch>(1);
    let (outgoing, formatted) = mpsc::channel(1);
    let mut formatter = BatchFormatter {
        writer,
        topic: topic.to_owned(),
        is_exact: true,
    };

    let thread = spawn_blocking(move || {
        while let Some(batch) = incoming.blocking_recv() {
            if outgoing.blocking_send(formatter.format(batch)).is_err() {
                return;
            }
        }
    });
    (batches, FormattedBatches { formatted, thread })
}

struct BatchFormatter {
    writer: RecordWriter,
    topic: String,
    is_exact: bool,
}

impl BatchFormatter {
    fn format(&mut self, batch: ExportBatch) -> FormattedBatch {
        let mut text = Vec::with_capacity(batch.bytes);
        let mut inexact_line = None;
        for (record, offset, parts) in &batch.records {
            let Some(parts) = parts else {
                self.writer.write(record, *offset, &mut text);
                continue;
            };
            if self.is_exact
                && let Err(why) = self.writer.check_exact(record, &parts[1])
            {
                self.is_exact = false;
                inexact_line = Some(inexact_failure(&self.topic, record, *offset, &why));
            }
            self.writer.write_decoded(record, *offset, parts, &mut text);
        }

        if batch.is_last {
            self.writer.finish(&mut text);
        }
        FormattedBatch {
            text,
            inexact_line,
            batch,
        }
    }
}

fn inexact_failure(topic: &str, record: &FileRecord, offset: Offset, why: &str) -> Failure {
    let partition = record.partition.unwrap_or_default();
    Failure::new(
        "INEXACT_EXPORT",
        format!(
            "{topic}-{partition}, offset {offset}: a plain line would be imported as other bytes, because {why}"
        ),
        "Export as JSON lines (--format jsonl) or as a table, or without decoding",
    )
}
