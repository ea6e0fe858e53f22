//! `klar ctl produce --key-separator`: each line is a key and a value.

use std::io::{Read as _, Write as _};
use std::path::Path;

use klar_files::import::SampledFile;
use klar_files::{
    FileRecord, ImportLineWriter, KeySeparator, NamedFileFormat, PLACEHOLDER_LINE,
    RecordFormatError, RecordReader, SplitRecordDetector, SplitRecordWarning,
};
use klar_model::amounts::pluralize;
use klar_model::{FileFormat, FileReadSettings, FormatChoice};

use super::remedies::split_refusal;
use super::{ProduceArguments, SpooledStdin, buffer_error};
use crate::cli::error::CtlError;

const READ_BYTES: u64 = 256 * 1024;

impl ProduceArguments {
    pub(super) fn is_keyed(&self) -> bool {
        self.reading.key_separator.is_some()
    }

    /// Whether input is refused that looks as if it were cut into other records than it has.
    pub(super) fn refuses_split_records(&self) -> bool {
        if self.is_keyed() {
            return self.value_format != Some(FormatChoice::Text);
        }
        self.reading.format.is_none()
    }
}

pub fn check_options(arguments: &ProduceArguments) -> Result<(), CtlError> {
    let options = arguments.reading.options();
    let has_columns = options
        .form
        .is_some_and(|form| form.format != FileFormat::Lines)
        || options.reading.separator.is_some()
        || options.reading.has_header.is_some()
        || !options.columns.is_empty();
    if arguments.is_keyed() && has_columns {
        let why = "--key-separator is for plain lines; for a table or JSON, use --key-column";
        return Err(CtlError::Usage(why.into()));
    }
    Ok(())
}

/// A file of keyed lines as JSON lines.
pub struct ConvertedFile {
    pub spool: SpooledStdin,
    /// The notes about the original file, such as its detected encoding.
    pub notes: Vec<String>,
}

/// Rewrites a file of keyed lines as JSON lines with the same name and line numbers, and sets the options that read those.
pub fn convert(
    dir: &Path,
    path: &Path,
    arguments: &mut ProduceArguments,
) -> Result<Option<ConvertedFile>, CtlError> {
    let Some(separator) = arguments.reading.key_separator.clone() else {
        return Ok(None);
    };
    let name = path.file_name().unwrap_or_default();
    let unreadable = |error| CtlError::Usage(format!("{}: {error}", path.display()));
    let mut input = SampledFile::open(path).map_err(unreadable)?;
    let reading = FileReadSettings {
        format: Some(FileFormat::Lines),
        encoding: arguments.reading.encoding.take(),
        ..FileReadSettings::default()
    };
    let no_schema = klar_files::SchemaFieldNames::default();
    let sample =
        super::scanning::with_progress(&input, "", |input| input.sample(&reading, &no_schema))?;
    // If the sample fails, the reader reports the same error.
    let (reading, mut notes) = sample.map_or((reading, Vec::new()), |sample| {
        (sample.reading, sample.notes)
    });
    let mut reader = RecordReader::new(&reading);

    let (spool, mut output) = SpooledStdin::named(dir, name).map_err(buffer_error)?;
    let mut converter = KeyedFileConverter {
        separator,
        empty_as_null: arguments.reading.empty_as_null,
        writer: ImportLineWriter::new(true, &FileRecord::default()),
        lines: 0,
        skipped: 0,
        first_skipped: None,
        split: None,
    };
    let invalid = |error: RecordFormatError| {
        CtlError::Usage(format!("{}, {error}. Nothing was written", name.display()))
    };
    let mut is_finished = false;
    while !is_finished {
        let mut chunk = Vec::new();
        let read = (&mut input.file).take(READ_BYTES).read_to_end(&mut chunk);
        is_finished = read.map_err(unreadable)? == 0;
        reader.feed(&chunk);
        if is_finished {
            reader.finish();
        }

        let mut text = Vec::new();
        while let Some(line) = reader.next() {
            let added = converter.add(line.map_err(invalid)?, arguments.skip_wrong, &mut text);
            added.map_err(invalid)?;
        }
        output.write_all(&text).map_err(buffer_error)?;
    }

    if arguments.refuses_split_records()
        && let Some(split) = converter.split
    {
        return Err(CtlError::Usage(split_refusal(split, true)));
    }
    notes.extend(converter.skipped_note());
    arguments.reading.encoding = Some("utf-8".into());
    arguments.reading.format = Some(NamedFileFormat {
        format: FileFormat::JsonLines,
        separator: None,
    });
    Ok(Some(ConvertedFile { spool, notes }))
}

struct KeyedFileConverter {
    separator: KeySeparator,
    empty_as_null: bool,
    writer: ImportLineWriter,
    lines: u64,
    skipped: u64,
    first_skipped: Option<RecordFormatError>,
    split: Option<SplitRecordWarning>,
}

impl KeyedFileConverter {
    fn add(
        &mut self,
        mut record: FileRecord,
        skips_wrong: bool,
        to: &mut Vec<u8>,
    ) -> Result<(), RecordFormatError> {
        to.extend((self.lines + 1..record.line).map(|_| b'\n'));
        self.lines = record.line;

        match self.separator.split(&mut record) {
            Ok(()) => {}
            Err(error) if skips_wrong => {
                self.skipped += 1;
                self.first_skipped.get_or_insert(error);
                // `--skip` and `--already-sent` count it, so that they still hold once the line is corrected.
                to.extend_from_slice(PLACEHOLDER_LINE.as_bytes());
                to.push(b'\n');
                return Ok(());
            }
            Err(error) => {
                let remedy = "correct it, or skip such lines with --skip-wrong".into();
                return Err(RecordFormatError { remedy, ..error });
            }
        }
        if self.empty_as_null {
            record.replace_empty_with_null();
        }
        if self.split.is_none() {
            self.split = SplitRecordDetector::default().add(&record);
        }

        self.writer.write(&record, to);
        Ok(())
    }

    fn skipped_note(&self) -> Option<String> {
        let first = self.first_skipped.as_ref()?;
        Some(format!(
            "Skipped {} without a key, first {first}.",
            pluralize(self.skipped, "line")
        ))
    }
}
