//! Transfers: records of a file written to a topic, and records of a topic written to a file.
//!
//! Each runs on its own thread (`way`) with its own client, in memory that does not grow with the file. It reports its
//! progress a few times a second, can be cancelled at any moment, and has one outcome.

mod export;
mod import;
mod limits;
mod merge;
mod pieces;
pub mod reading;
mod tally;

use std::collections::{BTreeMap, VecDeque};
use std::path::Path;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use klar_base::ids::Time;
use klar_inspect::{
    CommandId, ExportPlan, Failure, ImportPlan, Isolation, TransferSnapshot, TransferState,
    TransferWay,
};
use tokio::sync::{mpsc, oneshot};

use self::export::Sink;
pub use self::import::{FileCheck, InTransaction, left_out};
pub use self::limits::{MAX_RECORD_BYTES, TopicLimits};
pub use self::pieces::{End, OpenFile, PieceReader, RecordSelection};
use super::concluded::Concluded;
use super::link::{Progress, Request, TransferEnd, TransferNews};
use super::way::{Way, set_out};

/// Transfers that may run at a time.
const RUNNING: usize = 8;
/// Ended transfers that are still shown.
const ENDED_SHOWN: usize = 16;
/// Between two reports of how far a transfer is.
const REPORTED_EVERY: Duration = Duration::from_millis(250);

/// Ends, or loses its sender, when the transfer is to end.
type Cancelled = oneshot::Receiver<()>;

pub enum TransferCommand {
    Import(ImportPlan, Option<InTransaction>),
    Export(ExportPlan, Isolation),
    Cancel(u64),
}

/// All transfers.
pub struct Transfers {
    requests: mpsc::Sender<Request>,
    last: u64,
    running: BTreeMap<u64, Running>,
    ended: VecDeque<TransferSnapshot>,
}

struct Running {
    command: CommandId,
    picture: TransferSnapshot,
    /// What `klar ctl` prints is no file, and pictures leave it out.
    has_file: bool,
    /// `None` once it was cancelled.
    cancel: Option<oneshot::Sender<()>>,
    thread: JoinHandle<()>,
}

/// What a transfer is to do.
enum Order {
    Import(ImportPlan, Option<InTransaction>),
    Export(ExportPlan, Isolation, Sink),
}

impl Order {
    /// As it is when it begins.
    fn picture(&self, id: u64, since: Time) -> TransferSnapshot {
        let (way, topic, file) = match self {
            Order::Import(plan, _) => (TransferWay::Import, &plan.topic, plan.file.display()),
            Order::Export(plan, ..) => (TransferWay::Export, &plan.topic, plan.file.display()),
        };
        TransferSnapshot {
            id,
            way,
            topic: topic.clone(),
            file: file.to_string(),
            since,
            records: 0,
            done: 0,
            of: 0,
            state: TransferState::Running,
            outcome: String::new(),
        }
    }
}

impl Transfers {
    pub fn new(requests: mpsc::Sender<Request>) -> Transfers {
        Transfers {
            requests,
            last: 0,
            running: BTreeMap::new(),
            ended: VecDeque::new(),
        }
    }

    /// Runs a command. What ended at once is returned; the rest ends with [`Transfers::on_news`].
    pub fn run(&mut self, now: Time, id: CommandId, command: TransferCommand) -> Option<Concluded> {
        match command {
            TransferCommand::Import(plan, transaction) => {
                self.begin(now, id, Order::Import(plan, transaction))
            }
            TransferCommand::Export(plan, isolation) => {
                self.begin(now, id, Order::Export(plan, isolation, Sink::File))
            }
            TransferCommand::Cancel(transfer) => Some(match self.cancel(transfer) {
                Ok(sentence) => Concluded::done(id, sentence),
                Err(failure) => Concluded::failed(id, failure),
            }),
        }
    }

    /// Sends the text of records to whoever asked for it.
    pub fn tell(
        &mut self,
        now: Time,
        id: CommandId,
        (plan, isolation): (ExportPlan, Isolation),
        asker: mpsc::Sender<Vec<u8>>,
    ) -> Option<Concluded> {
        let sink = Sink::Asker(asker);
        self.begin(now, id, Order::Export(plan, isolation, sink))
    }

    fn begin(&mut self, now: Time, command: CommandId, order: Order) -> Option<Concluded> {
        if self.running.len() == RUNNING {
            let failure = Failure {
                name: "BUSY".into(),
                what: format!("{RUNNING} files are being read or written"),
                what_to_do: "Wait until one is done, or cancel one".into(),
            };
            return Some(Concluded::failed(command, failure));
        }
        self.last += 1;
        let id = self.last;
        let picture = order.picture(id, now);
        let has_file = !matches!(order, Order::Export(_, _, Sink::Asker(_)));
        let (cancel, cancelled) = oneshot::channel();
        let errand = async move |way: &Way| run(way, id, order, cancelled).await;
        let report = move |ended: Result<TransferEnd, String>| {
            let end = ended.unwrap_or_else(|why| TransferEnd::Failed(broke(&why)));
            Request::Transfer(id, TransferNews::Ended(end))
        };
        match set_out("transfer", self.requests.clone(), errand, report) {
            Ok(thread) => {
                let running = Running {
                    command,
                    picture,
                    has_file,
                    cancel: Some(cancel),
                    thread,
                };
                self.running.insert(id, running);
                None
            }
            Err(error) => Some(Concluded::failed(command, broke(&error.to_string()))),
        }
    }

    fn cancel(&mut self, id: u64) -> Result<String, Failure> {
        let running = self.running.get_mut(&id).ok_or_else(|| Failure {
            name: "NO_SUCH_TRANSFER".into(),
            what: format!("transfer {id} is not running"),
            what_to_do: "It may have ended by itself".into(),
        })?;
        running.cancel = None;
        Ok(format!("Transfer {id} is cancelled."))
    }

    /// Takes in what a transfer reported; returns its command when it has ended.
    pub fn on_news(&mut self, id: u64, news: TransferNews) -> Option<Concluded> {
        let end = match news {
            TransferNews::Moved(progress) => {
                let picture = &mut self.running.get_mut(&id)?.picture;
                (picture.records, picture.done, picture.of) =
                    (progress.records, progress.done, progress.of);
                return None;
            }
            TransferNews::Ended(end) => end,
        };
        let Running {
            command,
            mut picture,
            has_file,
            ..
        } = self.running.remove(&id)?;
        let (state, result) = match end {
            TransferEnd::Complete(done) => (TransferState::Complete, Ok(done)),
            TransferEnd::Cancelled(failure) => (TransferState::Cancelled, Err(failure)),
            TransferEnd::Failed(failure) => (TransferState::Failed(failure.clone()), Err(failure)),
        };
        picture.state = state;
        picture.outcome = match &result {
            Ok(done) => done.sentence.clone(),
            Err(failure) => failure.sentence(),
        };
        if has_file {
            self.ended.push_back(picture);
        }
        if self.ended.len() > ENDED_SHOWN {
            self.ended.pop_front();
        }
        Some(Concluded {
            id: command,
            result,
        })
    }

    /// The newest ended transfers and the running ones, by number.
    pub fn pictures(&self) -> Vec<TransferSnapshot> {
        let running = self.running.values().filter(|running| running.has_file);
        let running = running.map(|running| &running.picture);
        let mut all: Vec<_> = self.ended.iter().chain(running).cloned().collect();
        all.sort_by_key(|transfer| transfer.id);
        all
    }

    /// Has all end soon: klar stops.
    pub fn cancel_all(&mut self) {
        for running in self.running.values_mut() {
            running.cancel = None;
        }
    }

    /// Cancels those that write to the cluster.
    pub fn cancel_imports(&mut self) {
        for running in self.running.values_mut() {
            running
                .cancel
                .take_if(|_| running.picture.way == TransferWay::Import);
        }
    }

    pub fn any_run(&self) -> bool {
        !self.running.is_empty()
    }
}

impl Drop for Transfers {
    /// Waits until unfinished files are removed.
    fn drop(&mut self) {
        self.cancel_all();
        for running in std::mem::take(&mut self.running).into_values() {
            // What it panicked with was printed.
            let _ = running.thread.join();
        }
    }
}

fn broke(why: &str) -> Failure {
    Failure {
        name: "NOT_DONE".into(),
        what: format!("the transfer broke off: {why}"),
        what_to_do: "Try again".into(),
    }
}

async fn run(way: &Way, id: u64, order: Order, cancelled: Cancelled) -> TransferEnd {
    let mut meter = Meter::new(way, id);
    let end = match order {
        Order::Import(plan, transaction) => {
            import::import(way, &plan, transaction.as_ref(), &mut meter, cancelled).await
        }
        Order::Export(plan, isolation, sink) => {
            export::export(way, (&plan, isolation), sink, &mut meter, cancelled).await
        }
    };
    meter.report_last().await;
    end
}

/// Reports how far a transfer is.
struct Meter<'a> {
    way: &'a Way,
    id: u64,
    progress: Progress,
    /// What was reported last, and when.
    reported: Option<(Progress, Instant)>,
}

impl Meter<'_> {
    fn new(way: &Way, id: u64) -> Meter<'_> {
        Meter {
            way,
            id,
            progress: Progress::default(),
            reported: None,
        }
    }

    /// Takes in how far it is, and reports it if the last report is old enough.
    fn is_at(&mut self, progress: Progress) {
        self.progress = progress;
        let is_due =
            |(last, at): (Progress, Instant)| progress != last && at.elapsed() >= REPORTED_EVERY;
        if self.reported.is_none_or(is_due) {
            let news = Request::Transfer(self.id, TransferNews::Moved(progress));
            // A cluster that is too busy for it hears the next one.
            if self.way.requests.try_send(news).is_ok() {
                self.reported = Some((progress, Instant::now()));
            }
        }
    }

    async fn report_last(&self) {
        let news = TransferNews::Moved(self.progress);
        // A cluster that is gone wants to know nothing.
        let _ = self
            .way
            .requests
            .send(Request::Transfer(self.id, news))
            .await;
    }
}

/// A file by its name, for messages.
fn name_of(file: &Path) -> String {
    let name = file.file_name().unwrap_or(file.as_os_str());
    name.to_string_lossy().into_owned()
}

fn cancelled_failure(what: String, what_to_do: String) -> TransferEnd {
    TransferEnd::Cancelled(Failure {
        name: "CANCELLED".into(),
        what,
        what_to_do,
    })
}
