//! Writes records of a topic to a file, or to `klar ctl`.
//!
//! The file gets its final name only when it is complete; a failed or cancelled export leaves nothing behind.

use std::io::{self, Write as _};

use klar_formats::RecordWriter;
use klar_inspect::amounts::pluralize;
use klar_inspect::{CommandSuccess, ExportPlan, Failure, FileFormat, Isolation};
use klar_system::AtomicFile;
use tokio::sync::mpsc;

use super::reading::TopicRangeReader;
use super::{CancelSignal, ProgressReporter, cancelled_failure};
use crate::job::JobContext;
use crate::link::TransferResult;

/// Bytes written at a time.
const WRITE_BYTES: usize = 512 * 1024;

/// The destination of an export.
pub enum ExportSink {
    File,
    /// A client of the control socket. The plan's file is ignored.
    ControlClient(mpsc::Sender<Vec<u8>>),
}

pub async fn export(
    context: &JobContext,
    (plan, isolation): (&ExportPlan, Isolation),
    sink: ExportSink,
    reporter: &mut ProgressReporter<'_>,
    cancelled: CancelSignal,
) -> TransferResult {
    let what = format!("the export of {} was cancelled", plan.topic);
    let written = async {
        match sink {
            ExportSink::File => write_file(context, (plan, isolation), reporter).await,
            ExportSink::ControlClient(client) => {
                stream_to_client(context, (plan, isolation), client, reporter).await
            }
        }
    };
    tokio::select! {
        biased;
        _ = cancelled => cancelled_failure(what, "No file was written".into()),
        written = written => match written {
            Ok(done) => TransferResult::Complete(done),
            Err(failure) => TransferResult::Failed(failure),
        }
    }
}

async fn write_file(
    context: &JobContext,
    (plan, isolation): (&ExportPlan, Isolation),
    reporter: &mut ProgressReporter<'_>,
) -> Result<CommandSuccess, Failure> {
    let failed = |error: io::Error| export_failure(plan, &error);
    let name = plan.file.file_name().unwrap_or_default().to_string_lossy();
    let (format, separator) = RecordWriter::for_name(&name);
    let format = plan.format.unwrap_or(format);
    let mut writer = RecordWriter::new(format, plan.separator.unwrap_or(separator));
    let mut file = AtomicFile::create(&plan.file, plan.replace).map_err(failed)?;
    let mut source = TopicRangeReader::open(context, plan, isolation).await?;
    let mut records = 0;
    let mut text = Vec::new();
    while let Some(more) = next_text(&mut source, &mut writer, &mut text).await? {
        records += more;
        file.write_all(&text).map_err(failed)?;
        text.clear();
        reporter.update(source.progress(records));
    }
    file.write_all(&text).map_err(failed)?;
    file.finish().map_err(failed)?;
    reporter.update(source.progress(records));
    let file = plan.file.display();
    Ok(success_result(
        plan,
        &source,
        records,
        &format!("written to {file}"),
    ))
}

async fn stream_to_client(
    context: &JobContext,
    (plan, isolation): (&ExportPlan, Isolation),
    client: mpsc::Sender<Vec<u8>>,
    reporter: &mut ProgressReporter<'_>,
) -> Result<CommandSuccess, Failure> {
    let format = plan.format.unwrap_or(FileFormat::JsonLines);
    let mut writer = RecordWriter::new(format, plan.separator.unwrap_or(','));
    let mut source = tokio::select! {
        biased;
        () = client.closed() => return Ok(CommandSuccess {
            sentence: format!("The export of {} was cancelled by the client.", plan.topic),
            ..CommandSuccess::default()
        }),
        source = TopicRangeReader::open(context, plan, isolation) => source?,
    };
    let mut records = 0;
    let mut text = Vec::new();
    let mut is_over = false;
    while !is_over {
        let more = tokio::select! {
            biased;
            // The client has disconnected.
            () = client.closed() => break,
            more = next_text(&mut source, &mut writer, &mut text) => more?,
        };
        match more {
            Some(more) => records += more,
            None => is_over = true,
        }
        if !text.is_empty() {
            // A disconnect in the meantime is detected above.
            let _ = client.send(std::mem::take(&mut text)).await;
        }
        reporter.update(source.progress(records));
    }
    Ok(success_result(plan, &source, records, "read"))
}

/// Appends the text of the next records and returns their count. After the last record, it appends the file's trailer
/// and returns `None`.
async fn next_text(
    source: &mut TopicRangeReader,
    writer: &mut RecordWriter,
    text: &mut Vec<u8>,
) -> Result<Option<u64>, Failure> {
    let mut records = 0;
    if !source.wait().await? {
        writer.finish(text);
        return Ok(None);
    }
    while text.len() < WRITE_BYTES
        && let Some((offset, record)) = source.next()
    {
        writer.write(&record, offset, text);
        records += 1;
    }
    Ok(Some(records))
}

fn success_result(
    plan: &ExportPlan,
    source: &TopicRangeReader,
    records: u64,
    what: &str,
) -> CommandSuccess {
    let mut sentence = format!("{} of {} {what}.", pluralize(records, "record"), plan.topic);
    if source.deleted() > 0 {
        let deleted = pluralize(source.deleted(), "record");
        sentence += &format!(" Retention deleted {deleted} before they were read.");
    }
    CommandSuccess {
        sentence,
        ..CommandSuccess::default()
    }
}

fn export_failure(plan: &ExportPlan, error: &io::Error) -> Failure {
    let what_to_do = match error.kind() {
        io::ErrorKind::AlreadyExists => "Choose another name, or replace it (--replace)",
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => {
            "Free up disk space, or choose another location"
        }
        _ => "Choose another location",
    };
    Failure {
        name: "NOT_EXPORTED".into(),
        what: format!("{}: {error}", plan.file.display()),
        what_to_do: what_to_do.into(),
    }
}
