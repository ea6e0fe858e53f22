//! `klar ctl traffic`: the requests that clients sent.
//!
//! Requests are read in pages, one connection each, so a slow reader of the output holds nothing in the running klar.

mod text;

use std::io::{self, BufWriter, ErrorKind, IsTerminal as _, Write as _};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use clap::Args;
use klar_base::ids::BrokerId;
use klar_model::amounts::pluralize;
use klar_model::{
    Command, MAX_TRAFFIC_ROWS, RequestSelection, TraceId, TracedRequest, TrafficCommand,
    TrafficFilter, TrafficPage, plain_json,
};

use self::text::{RequestColumns, detail_lines};
use crate::cli::control_client::execute;
use crate::cli::error::{CLUSTER_STOPPED, CtlError};
use crate::cli::interrupt;
use crate::cli::print::{print_as_json, print_line};
use crate::cli::value_parsers::parse_broker_id;

/// How long `--follow` waits after a page that had all new requests.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Debug, Args)]
pub struct TrafficArguments {
    /// Print this request in full: its fields, its response and the reason for its error
    #[arg(conflicts_with_all = ["follow", "apis", "client", "topic", "group", "broker", "errors", "internal", "limit"])]
    id: Option<u64>,
    /// Keep printing new requests until Ctrl-C
    #[arg(long, short)]
    follow: bool,
    /// Print a JSON object for each request, with all its fields
    #[arg(long)]
    json: bool,
    /// Only requests of this API, such as Produce; may be repeated
    #[arg(long = "api", value_name = "NAME", value_delimiter = ',', value_parser = parse_api)]
    apis: Vec<String>,
    /// Only requests with this client id
    #[arg(long, value_name = "ID")]
    client: Option<String>,
    /// Only requests that name this topic
    #[arg(long)]
    topic: Option<String>,
    /// Only requests that name this group
    #[arg(long)]
    group: Option<String>,
    /// Only requests to this broker
    #[arg(long, value_parser = parse_broker_id)]
    broker: Option<BrokerId>,
    /// Only requests that got an unexpected error or lost their response
    #[arg(long)]
    errors: bool,
    /// Include klar's own administration, and with --follow the requests between brokers
    #[arg(long)]
    internal: bool,
    /// Begin with only the newest N requests, at most 2000 [default: all that klar has kept]
    #[arg(long, value_name = "N", value_parser = parse_limit)]
    limit: Option<usize>,
}

fn parse_api(name: &str) -> Result<String, String> {
    let key = klar_inject::api_by_name(name).map_err(|failure| failure.sentence())?;
    Ok(klar_protocol::apis::api(key).name.to_owned())
}

fn parse_limit(text: &str) -> Result<usize, String> {
    let limit = text.parse().ok().filter(|limit| *limit <= MAX_TRAFFIC_ROWS);
    limit.ok_or_else(|| format!("write 0 to {MAX_TRAFFIC_ROWS}, or leave it out for all requests"))
}

pub fn run(dir: &Path, arguments: TrafficArguments) -> Result<(), CtlError> {
    if let Some(id) = arguments.id {
        return print_request(dir, TraceId(id), arguments.json);
    }
    let mut printer = TrafficPrinter {
        dir,
        filter: TrafficFilter {
            apis: arguments.apis,
            client: arguments.client,
            topic: arguments.topic,
            group: arguments.group,
            broker: arguments.broker,
            only_failed: arguments.errors,
            includes_internal: arguments.internal,
            ..TrafficFilter::default()
        },
        columns: (!arguments.json).then(|| RequestColumns::new(io::stdout().is_terminal())),
        printed_up_to: TraceId(0),
        skipped: 0,
    };
    let printed = if arguments.follow {
        let interrupted = interrupt::listen().map_err(CtlError::NoResponse)?;
        let kept = printer.print_kept(arguments.limit);
        kept.and_then(|()| printer.follow(&interrupted))
    } else {
        printer.print_kept(arguments.limit)
    };
    match printed {
        // A closed pipe (`| head`) is not an error.
        Err(CtlError::Output(error)) if error.kind() == ErrorKind::BrokenPipe => Ok(()),
        other => other,
    }
}

fn read_page(dir: &Path, read: TrafficCommand) -> Result<Arc<TrafficPage>, CtlError> {
    let done = execute(dir, Command::Traffic(read))?;
    done.traffic.ok_or(CtlError::UnexpectedResponse)
}

/// Prints each matching request once, and reports on stderr which ones it could not print.
struct TrafficPrinter<'a> {
    dir: &'a Path,
    filter: TrafficFilter,
    /// `None` prints JSON.
    columns: Option<RequestColumns>,
    printed_up_to: TraceId,
    /// The cluster's count of skipped requests, as far as it has been reported.
    skipped: u64,
}

impl TrafficPrinter<'_> {
    fn read(&self, after: Option<TraceId>, limit: usize) -> Result<Arc<TrafficPage>, CtlError> {
        let read = TrafficCommand::Read {
            filter: self.filter.clone(),
            after,
            limit,
            selected: None,
        };
        read_page(self.dir, read)
    }

    /// Prints the requests that klar has now, or the newest `limit` of them.
    fn print_kept(&mut self, limit: Option<usize>) -> Result<(), CtlError> {
        let newest = self.read(None, limit.unwrap_or(1).max(1))?;
        if let Some(limit) = limit {
            let older = newest.requests.len().saturating_sub(limit);
            self.printed_up_to = newest.read_up_to;
            // With a limit of 0, the user has not asked about the past.
            self.skipped = if limit == 0 { newest.counts.skipped } else { 0 };
            self.report_skipped(&newest);
            return self.print(&newest.requests[older..]);
        }
        // Clients may send faster than this prints, so the end is fixed beforehand.
        while self.print_next_page()? && self.printed_up_to < newest.read_up_to {}
        Ok(())
    }

    fn follow(&mut self, interrupted: &AtomicBool) -> Result<(), CtlError> {
        while !interrupted.load(Ordering::Relaxed) {
            match self.print_next_page() {
                Ok(true) => {}
                Ok(false) => std::thread::sleep(POLL_INTERVAL),
                Err(error) if error.has_cluster_stopped() => {
                    eprintln!("{CLUSTER_STOPPED}");
                    break;
                }
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Returns whether more requests are waiting.
    fn print_next_page(&mut self) -> Result<bool, CtlError> {
        let page = self.read(Some(self.printed_up_to), MAX_TRAFFIC_ROWS)?;
        // Nobody misses the requests that a reset removed before this command started.
        let is_after_reset = self.printed_up_to.0 == 0 && page.counts.evicted == 0;
        if page.complete_from.0 > self.printed_up_to.0 + 1 && !is_after_reset {
            let first = page.complete_from.0;
            eprintln!("klar: some requests before number {first} are no longer kept");
        }
        self.report_skipped(&page);
        self.printed_up_to = page.read_up_to;
        self.print(&page.requests)?;
        Ok(page.has_more)
    }

    fn report_skipped(&mut self, page: &TrafficPage) {
        // The count starts again at 0 when the traffic is cleared.
        let new = page.counts.skipped.checked_sub(self.skipped);
        let new = new.unwrap_or(page.counts.skipped);
        self.skipped = page.counts.skipped;
        if new > 0 {
            let requests = pluralize(new, "request");
            eprintln!(
                "klar: not traced, because they came too fast or while nobody was watching: {requests}"
            );
        }
    }

    fn print(&mut self, requests: &[Arc<TracedRequest>]) -> Result<(), CtlError> {
        let lines = match &mut self.columns {
            Some(columns) => columns.lines(requests),
            None => {
                let json = requests.iter().map(serde_json::to_string);
                let json = json.map(|json| Ok(plain_json(&json?).into_owned()));
                json.collect::<Result<_, _>>()
                    .map_err(CtlError::InvalidResponse)?
            }
        };
        let mut stdout = BufWriter::new(io::stdout().lock());
        let written = lines.iter().try_for_each(|line| writeln!(stdout, "{line}"));
        written
            .and_then(|()| stdout.flush())
            .map_err(CtlError::Output)
    }
}

fn print_request(dir: &Path, id: TraceId, json: bool) -> Result<(), CtlError> {
    let read = TrafficCommand::Read {
        filter: TrafficFilter::default(),
        after: None,
        limit: 1,
        selected: Some(RequestSelection::Id(id)),
    };
    let page = read_page(dir, read)?;
    let Some(detail) = &page.selected else {
        return Err(CtlError::Usage(format!(
            "request {} does not exist or is no longer kept; `klar ctl traffic` lists the requests",
            id.0
        )));
    };
    if json {
        return print_as_json(detail);
    }
    print_line(&detail_lines(detail).join("\n"))
}
