//! `klar ctl activity`: the lines of the window's Activity view.

use std::io::{self, ErrorKind, Write as _};
use std::path::Path;

use clap::Args;
use jiff::{Timestamp, Zoned};
use klar_cluster::control::{ActivityLineKind, ReceivedControlResponse, SocketRequest};
use klar_model::{ActivityQuery, RunId, one_line, plain_json};
use serde::Deserialize;

use crate::cli::control_client::{ResponseReader, next_line, parse_response, send_request};
use crate::cli::error::{CLUSTER_STOPPED, CtlError};
use crate::cli::print::is_json;
use crate::cli::time_options::parse_timestamp;
use crate::cli::value_parsers::parse_filter;

#[derive(Debug, Args)]
pub struct ActivityArguments {
    /// Keep printing new lines, each a second after it has happened
    #[arg(long, short)]
    follow: bool,
    /// Begin at this time, such as now, -10m or 14:05; records from before klar's start count by their timestamps [default: klar's start]
    #[arg(long, value_name = "TIME", value_parser = parse_timestamp, allow_hyphen_values = true)]
    since: Option<i64>,
    /// Only the runs of this program, client id or group, and what they wrote
    #[arg(long, value_name = "NAME")]
    application: Option<String>,
    /// Only the run with this number, and what it wrote; runs are numbered from 1 after klar's start
    #[arg(long, value_name = "N")]
    run: Option<u64>,
    /// Only the records of this topic, and the runs that used it
    #[arg(long)]
    topic: Option<String>,
    /// Only records that match when they are decoded: an expression such as 'value.total > 100', a /regex/ or text
    #[arg(long = "where", value_name = "EXPR", value_parser = parse_filter, allow_hyphen_values = true)]
    filter: Option<String>,
    /// Print each record of a burst
    #[arg(long)]
    expand: bool,
}

/// The fields that a line of text needs.
#[derive(Deserialize)]
struct ReceivedLine {
    kind: ActivityLineKind,
    time_ms: Option<i64>,
    application: Option<String>,
    text: String,
    /// It says nothing that is worth a line of text.
    #[serde(default)]
    bare: bool,
}

pub fn run(dir: &Path, arguments: ActivityArguments) -> Result<(), CtlError> {
    let query = ActivityQuery {
        since_us: arguments.since.map(|ms| ms.saturating_mul(1_000)),
        reads_earlier: arguments.since.is_some(),
        application: arguments.application,
        run: arguments.run.map(RunId),
        topic: arguments.topic,
        filter: arguments.filter.unwrap_or_default(),
        expands_bursts: arguments.expand,
        ..ActivityQuery::default()
    };
    let follow = arguments.follow;
    let response = send_request(dir, &SocketRequest::Activity { query, follow })?;

    match print_lines(response) {
        Err(error) if follow && error.has_cluster_stopped() => {
            eprintln!("{CLUSTER_STOPPED}");
            Ok(())
        }
        printed => printed,
    }
}

fn print_lines(mut response: ResponseReader) -> Result<(), CtlError> {
    loop {
        let json = match parse_response(&next_line(&mut response)?)? {
            ReceivedControlResponse::Text(json) => json,
            ReceivedControlResponse::Failed(failure) => return Err(CtlError::Failed(failure)),
            ReceivedControlResponse::Done(_) | ReceivedControlResponse::Files(_) => return Ok(()),
        };

        let line: ReceivedLine = parse_response(&json)?;
        let written = match (line.kind, is_json()) {
            (ActivityLineKind::Warning, _) => {
                writeln!(io::stderr(), "klar: {}", one_line(&line.text))
            }
            (ActivityLineKind::Pause, true) => Ok(()),
            (ActivityLineKind::Pause, false) => writeln!(io::stdout(), "-- {} --", line.text),
            (ActivityLineKind::Listed, true) => writeln!(io::stdout(), "{}", plain_json(&json)),
            (ActivityLineKind::Listed, false) if line.bare => Ok(()),
            (ActivityLineKind::Listed, false) => {
                writeln!(io::stdout(), "{}", one_line(&line_text(&line)))
            }
        };
        match written {
            // A closed pipe (`| head`) is not an error.
            Err(error) if error.kind() == ErrorKind::BrokenPipe => return Ok(()),
            written => written.map_err(CtlError::Output)?,
        }
    }
}

fn line_text(line: &ReceivedLine) -> String {
    let now = Zoned::now();
    let time = line
        .time_ms
        .and_then(|ms| Timestamp::from_millisecond(ms).ok());
    let time = match time.map(|time| time.to_zoned(now.time_zone().clone())) {
        Some(time) if time.date() == now.date() => time.strftime("%H:%M:%S%.3f").to_string(),
        Some(time) => time.strftime("%Y-%m-%d %H:%M:%S%.3f").to_string(),
        None => "-".to_owned(),
    };

    let application = line.application.as_deref().unwrap_or("unknown");
    format!("{time}  {application:<16}  {}", line.text)
}
