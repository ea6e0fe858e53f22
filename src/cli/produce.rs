//! `klar ctl produce`: one record, or those of a file.

mod dry_run;

use std::fs::File;
use std::hash::{BuildHasher as _, Hasher as _, RandomState};
use std::io;
use std::path::{Path, PathBuf};

use clap::builder::NonEmptyStringValueParser;
use clap::{Args, ValueEnum};
use klar_base::ids::PartitionIndex;
use klar_cluster::OpenFile;
use klar_formats::{ColumnOptions, FileForm, ReadOptions, Sample, file_form, separator};
use klar_inspect::{
    Acks, Command, Compression, DateOrder, EndTransaction, FileReading, ImportPlan, OneTransaction,
    PartitionBy, ProduceOne, ProducerSettings, TRANSACTION_TIMEOUT_MS, one_line,
};
use klar_system::make_private_dir;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::consume::partition_index;
use super::control::{CtlError, order};
use super::options::setting;
use super::start_files::absolute;
use super::transfer;

#[derive(Debug, Args)]
pub struct ProduceArguments {
    topic: String,
    /// The record's key; without it the key is null
    #[arg(long, allow_hyphen_values = true)]
    key: Option<String>,
    /// The record's value; without it the record is a tombstone
    #[arg(long, allow_hyphen_values = true)]
    value: Option<String>,
    /// The record's timestamp, milliseconds since the Unix epoch
    #[arg(long, allow_negative_numbers = true)]
    timestamp: Option<i64>,
    /// A header of the record; may be repeated
    #[arg(long = "header", value_name = "KEY=VALUE", value_parser = setting)]
    headers: Vec<(String, String)>,
    /// Write in a transaction of this transactional.id: a file as a whole, or nothing of it
    #[arg(long, value_name = "ID", value_parser = NonEmptyStringValueParser::new())]
    transactional_id: Option<String>,
    /// How the transaction ends
    #[arg(
        long,
        value_enum,
        default_value = "commit",
        requires = "transactional_id"
    )]
    end: End,
    /// transaction.timeout.ms: after this time the coordinator aborts an open transaction
    #[arg(long, value_name = "MS", default_value_t = TRANSACTION_TIMEOUT_MS, value_parser = clap::value_parser!(i32).range(1..), requires = "transactional_id")]
    transaction_timeout: i32,
    /// Send the records of this file instead; - is standard input
    #[arg(long, value_name = "FILE")]
    file: Option<PathBuf>,
    #[command(flatten)]
    reading: ReadingArguments,
    /// To this partition, whatever the file says
    #[arg(long, value_name = "P", value_parser = partition_index, requires = "file")]
    partition: Option<PartitionIndex>,
    /// none, gzip, snappy, lz4 or zstd
    #[arg(long, value_name = "CODEC", default_value = "none", value_parser = word::<Compression>, requires = "file")]
    compression: Compression,
    /// all, 1 or 0; with all, each record is written once and in order
    #[arg(long, default_value = "all", value_parser = acks, requires = "file")]
    acks: Acks,
    /// Leave out the first N records of the file, to go on after an import that ended early
    #[arg(long, value_name = "N", default_value_t = 0, requires = "file")]
    skip: u64,
    /// Leave out what cannot become a record or what the topic would refuse, instead of writing nothing
    #[arg(long, requires = "file")]
    skip_wrong: bool,
    /// Print how the file would be read and its first records, check all of it, and send nothing
    #[arg(long, requires = "file")]
    dry_run: bool,
}

/// How the transaction of a record ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum End {
    Commit,
    Abort,
    /// it stays open until `transactions end` ends it or its timeout is over
    Open,
    /// its producer ends as `kill -9` ends a process, and the coordinator aborts it after its timeout
    Crash,
}

/// How the file is read. What is not given here is found out from its beginning.
#[derive(Debug, Args)]
struct ReadingArguments {
    /// csv, tsv, json, jsonl or lines (each line is a value) [default: found out]
    #[arg(long, value_parser = file_form, requires = "file")]
    format: Option<FileForm>,
    /// The file's encoding, such as utf-8 or windows-1252 [default: found out]
    #[arg(long, requires = "file")]
    encoding: Option<String>,
    /// What is between the fields of a table, such as ";" or tab [default: found out]
    #[arg(long, value_name = "CHAR", value_parser = separator, requires = "file")]
    separator: Option<char>,
    /// Whether a row of the table names the columns: yes or no [default: found out]
    #[arg(long, value_name = "YES|NO", value_parser = yes_or_no, requires = "file")]
    header_row: Option<bool>,
    /// The column that is the key
    #[arg(long, value_name = "COLUMN", requires = "file")]
    key_column: Option<String>,
    /// The column that is the whole value; without one, the value is a JSON object of the columns
    #[arg(long, value_name = "COLUMN", requires = "file")]
    value_column: Option<String>,
    /// The column that is the timestamp
    #[arg(long, value_name = "COLUMN", requires = "file")]
    time_column: Option<String>,
    /// The column that is the partition
    #[arg(long, value_name = "COLUMN", requires = "file")]
    partition_column: Option<String>,
    /// A column that becomes a header; may be repeated
    #[arg(long = "header-column", value_name = "COLUMN", requires = "file")]
    header_columns: Vec<String>,
    /// A column that becomes text in the value; may be repeated
    #[arg(long = "text-column", value_name = "COLUMN", requires = "file")]
    text_columns: Vec<String>,
    /// A column that becomes a number in the value; may be repeated
    #[arg(long = "number-column", value_name = "COLUMN", requires = "file")]
    number_columns: Vec<String>,
    /// A column that is left out; may be repeated
    #[arg(long = "ignore-column", value_name = "COLUMN", requires = "file")]
    ignored_columns: Vec<String>,
    /// What comes first in dates such as 01/02/2024: day-first or month-first [default: found out]
    #[arg(long, value_name = "ORDER", value_parser = word::<DateOrder>, requires = "file")]
    date_order: Option<DateOrder>,
    /// The time zone of times that name none, such as Europe/Berlin [default: UTC]
    #[arg(long, value_name = "ZONE", requires = "file")]
    time_zone: Option<String>,
}

pub fn run(dir: &Path, arguments: ProduceArguments) -> Result<(), CtlError> {
    // Were this said to clap, it would take options of a file beside --key without a file.
    let has_record = arguments.key.is_some()
        || arguments.value.is_some()
        || arguments.timestamp.is_some()
        || !arguments.headers.is_empty();
    match &arguments.file {
        Some(_) if has_record => {
            let why = "--key, --value, --timestamp and --header are for one record, not for a file";
            Err(CtlError::Usage(why.into()))
        }
        Some(_) if arguments.end != End::Commit => {
            let why = "--end is for one record: the transaction of a file commits, or aborts if the import fails";
            Err(CtlError::Usage(why.into()))
        }
        None => order(dir, of_one_record(arguments)),
        Some(file) if file.as_os_str() == "-" => {
            let received = Received::new().map_err(|error| {
                CtlError::Usage(format!("standard input could not be kept: {error}"))
            })?;
            import(dir, &received.file(), arguments)
        }
        Some(file) => import(dir, &absolute(file)?, arguments),
    }
}

fn of_one_record(mut arguments: ProduceArguments) -> Command {
    let Some(transactional_id) = arguments.transactional_id.take() else {
        return Command::Produce(one_record(arguments));
    };
    Command::ProduceTransaction(Box::new(OneTransaction {
        transactional_id,
        timeout_ms: arguments.transaction_timeout,
        end: match arguments.end {
            End::Commit => Some(EndTransaction::Commit),
            End::Abort => Some(EndTransaction::Abort),
            End::Open => None,
            End::Crash => Some(EndTransaction::Crash),
        },
        records: vec![one_record(arguments)],
    }))
}

fn one_record(arguments: ProduceArguments) -> ProduceOne {
    let headers = arguments.headers.into_iter();
    let headers = headers.map(|(key, value)| (key.into_bytes(), Some(value.into_bytes())));
    ProduceOne {
        topic: arguments.topic,
        key: arguments.key.map(String::into_bytes),
        value: arguments.value.map(String::into_bytes),
        headers: headers.collect(),
        timestamp_ms: arguments.timestamp,
        ..ProduceOne::default()
    }
}

fn import(dir: &Path, file: &Path, arguments: ProduceArguments) -> Result<(), CtlError> {
    let sample = arguments.reading.sample(file)?;
    let plan = ImportPlan {
        file: file.to_owned(),
        topic: arguments.topic,
        reading: sample.reading.clone(),
        settings: ProducerSettings {
            compression: arguments.compression,
            acks: arguments.acks,
            idempotence: arguments.acks == Acks::All,
            partition: match arguments.partition {
                Some(partition) => PartitionBy::Fixed(partition),
                None => PartitionBy::Automatic,
            },
        },
        skip: arguments.skip,
        skip_wrong: arguments.skip_wrong,
    };
    if arguments.dry_run {
        return dry_run::run(dir, &plan, &sample);
    }
    let command = match arguments.transactional_id {
        Some(transactional_id) => Command::ImportTransaction {
            plan: Box::new(plan),
            transactional_id,
            timeout_ms: arguments.transaction_timeout,
        },
        None => Command::ImportRecords(plan),
    };
    transfer::run(dir, command)?;
    // Such as a first line that was taken for the names of the columns. The outcome has what was left out below the records.
    for note in &sample.notes {
        eprintln!("{}", one_line(note));
    }
    Ok(())
}

impl ReadingArguments {
    /// What the beginning of the file shows when it is read as asked.
    fn sample(&self, file: &Path) -> Result<Sample, CtlError> {
        let shown = file.file_name().unwrap_or_default().to_string_lossy();
        let failed = |why: String| CtlError::Usage(format!("{shown}: {why}"));
        let file = OpenFile::open(file).map_err(|error| failed(error.to_string()))?;
        let sample = self
            .options()
            .sample(&shown, &file.beginning, file.is_whole);
        let mut sample = sample.map_err(|wrong| failed(wrong.to_string()))?;
        sample.name_header_option("--header-row no");
        Ok(sample)
    }

    fn options(&self) -> ReadOptions {
        ReadOptions {
            form: self.format,
            reading: FileReading {
                encoding: self.encoding.clone(),
                separator: self.separator,
                has_header: self.header_row,
                date_order: self.date_order,
                time_zone: self.time_zone.clone(),
                ..FileReading::default()
            },
            columns: ColumnOptions {
                key: self.key_column.as_slice(),
                value: self.value_column.as_slice(),
                time: self.time_column.as_slice(),
                partition: self.partition_column.as_slice(),
                header: &self.header_columns,
                text: &self.text_columns,
                number: &self.number_columns,
                ignore: &self.ignored_columns,
            }
            .uses(),
        }
    }
}

/// Standard input, kept where the running klar can read it twice. It goes when this is dropped.
struct Received {
    dir: PathBuf,
}

impl Received {
    fn new() -> io::Result<Received> {
        // Others may write to the system's temporary directory, so nobody must foresee the name.
        let unique = RandomState::new().build_hasher().finish();
        let name = format!("klar-input-{}-{unique:016x}", std::process::id());
        let dir = std::env::temp_dir().join(name);
        make_private_dir(&dir)?;
        let received = Received { dir };
        let mut file = File::create_new(received.file())?;
        io::copy(&mut io::stdin().lock(), &mut file)?;
        Ok(received)
    }

    fn file(&self) -> PathBuf {
        self.dir.join("standard input")
    }
}

impl Drop for Received {
    fn drop(&mut self) {
        // The system clears its directory for such files from time to time.
        let _ = std::fs::remove_dir_all(&self.dir);
    }
}

/// A value by the word that klar's JSON has for it.
pub fn word<T: DeserializeOwned>(text: &str) -> Result<T, String> {
    let value = Value::String(text.to_lowercase().replace('-', "_"));
    serde_json::from_value(value).map_err(|error| error.to_string().replace('_', "-"))
}

fn acks(text: &str) -> Result<Acks, String> {
    match text {
        "all" | "-1" => Ok(Acks::All),
        "1" => Ok(Acks::Leader),
        "0" => Ok(Acks::None),
        _ => Err("write all, 1 or 0".into()),
    }
}

fn yes_or_no(text: &str) -> Result<bool, String> {
    match text {
        "yes" => Ok(true),
        "no" => Ok(false),
        _ => Err("write yes or no".into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_are_taken_as_help_names_them() {
        assert_eq!(word::<DateOrder>("day-first"), Ok(DateOrder::DayFirst));
        assert_eq!(word::<Compression>("LZ4"), Ok(Compression::Lz4));
        assert!(word::<Compression>("rar").unwrap_err().contains("snappy"));
        assert_eq!((separator("tab"), separator(";")), (Ok('\t'), Ok(';')));
        assert!(separator("ab").is_err());
    }
}
