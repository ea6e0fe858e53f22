//! Writes records of a topic to a file, or to `klar ctl`.
//!
//! The file gets its name when it is whole; an export that fails or is cancelled leaves nothing behind.

use std::io::{self, Write as _};

use klar_formats::RecordWriter;
use klar_inspect::amounts::counted;
use klar_inspect::{Done, ExportPlan, Failure, FileFormat, Isolation};
use klar_system::NewFile;
use tokio::sync::mpsc;

use super::reading::Source;
use super::{Cancelled, Meter, cancelled_failure};
use crate::link::TransferEnd;
use crate::way::Way;

/// Bytes written at a time.
const WRITE_BYTES: usize = 512 * 1024;

/// Who takes the text.
pub enum Sink {
    File,
    /// Whoever asked, over the control socket. The plan's file is of no account.
    Asker(mpsc::Sender<Vec<u8>>),
}

/// Exports records.
pub async fn export(
    way: &Way,
    (plan, isolation): (&ExportPlan, Isolation),
    sink: Sink,
    meter: &mut Meter<'_>,
    cancelled: Cancelled,
) -> TransferEnd {
    let what = format!("the export of {} was cancelled", plan.topic);
    let written = async {
        match sink {
            Sink::File => write_file(way, (plan, isolation), meter).await,
            Sink::Asker(asker) => tell(way, (plan, isolation), asker, meter).await,
        }
    };
    tokio::select! {
        biased;
        _ = cancelled => cancelled_failure(what, "No file was written".into()),
        written = written => match written {
            Ok(done) => TransferEnd::Complete(done),
            Err(failure) => TransferEnd::Failed(failure),
        }
    }
}

async fn write_file(
    way: &Way,
    (plan, isolation): (&ExportPlan, Isolation),
    meter: &mut Meter<'_>,
) -> Result<Done, Failure> {
    let failed = |error: io::Error| not_written(plan, &error);
    let name = plan.file.file_name().unwrap_or_default().to_string_lossy();
    let (format, separator) = RecordWriter::for_name(&name);
    let format = plan.format.unwrap_or(format);
    let mut writer = RecordWriter::new(format, plan.separator.unwrap_or(separator));
    let mut file = NewFile::create(&plan.file, plan.replace).map_err(failed)?;
    let mut source = Source::open(way, plan, isolation).await?;
    let mut records = 0;
    let mut text = Vec::new();
    while let Some(more) = next_text(&mut source, &mut writer, &mut text).await? {
        records += more;
        file.write_all(&text).map_err(failed)?;
        text.clear();
        meter.is_at(source.progress(records));
    }
    file.write_all(&text).map_err(failed)?;
    file.finish().map_err(failed)?;
    meter.is_at(source.progress(records));
    let file = plan.file.display();
    Ok(done(plan, &source, records, &format!("written to {file}")))
}

async fn tell(
    way: &Way,
    (plan, isolation): (&ExportPlan, Isolation),
    asker: mpsc::Sender<Vec<u8>>,
    meter: &mut Meter<'_>,
) -> Result<Done, Failure> {
    let format = plan.format.unwrap_or(FileFormat::JsonLines);
    let mut writer = RecordWriter::new(format, plan.separator.unwrap_or(','));
    let mut source = tokio::select! {
        biased;
        () = asker.closed() => return Ok(Done {
            sentence: format!("Nobody waited for the records of {}.", plan.topic),
            ..Done::default()
        }),
        source = Source::open(way, plan, isolation) => source?,
    };
    let mut records = 0;
    let mut text = Vec::new();
    let mut is_over = false;
    while !is_over {
        let more = tokio::select! {
            biased;
            // Whoever asked has seen enough.
            () = asker.closed() => break,
            more = next_text(&mut source, &mut writer, &mut text) => more?,
        };
        match more {
            Some(more) => records += more,
            None => is_over = true,
        }
        if !text.is_empty() {
            // One that hung up meanwhile is noticed above.
            let _ = asker.send(std::mem::take(&mut text)).await;
        }
        meter.is_at(source.progress(records));
    }
    Ok(done(plan, &source, records, "read"))
}

/// Adds the text of the next records, and returns how many; `None` after the last one, with what ends the file.
async fn next_text(
    source: &mut Source,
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

fn done(plan: &ExportPlan, source: &Source, records: u64, what: &str) -> Done {
    let mut sentence = format!("{} of {} {what}.", counted(records, "record"), plan.topic);
    if source.deleted() > 0 {
        let deleted = counted(source.deleted(), "record");
        sentence += &format!(" Retention deleted {deleted} before they were read.");
    }
    Done {
        sentence,
        ..Done::default()
    }
}

fn not_written(plan: &ExportPlan, error: &io::Error) -> Failure {
    let what_to_do = match error.kind() {
        io::ErrorKind::AlreadyExists => {
            "Choose another name, or replace it (in a shell, say --replace)"
        }
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => {
            "Free space on the disk, or choose another place"
        }
        _ => "Choose another place",
    };
    Failure {
        name: "NOT_EXPORTED".into(),
        what: format!("{}: {error}", plan.file.display()),
        what_to_do: what_to_do.into(),
    }
}
