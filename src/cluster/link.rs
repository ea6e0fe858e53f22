//! How other threads reach the cluster: a watch for pictures, a bounded queue for everything else.
//!
//! No call here blocks but [`ClusterLink::run`].

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use klar_access::Access;
use klar_base::ids::BrokerId;
use klar_client::Address;
use klar_inspect::{
    BrokerFiles, ClusterSnapshot, Command, CommandId, Done, ExportPlan, Failure, Focus, Isolation,
    Made, Sight, StartFrom,
};
use klar_runtime::{Clock, Course};
use tokio::sync::{mpsc, oneshot, watch};

use super::blocking;

/// Requests not yet taken by the cluster's thread.
pub const REQUESTS_QUEUED: usize = 1_024;

/// What becomes of a command somebody waits for.
pub type Reply = oneshot::Sender<Result<Done, Failure>>;

/// Where the files of a broker go, or why there are none to list.
pub type FilesReply = oneshot::Sender<Result<oneshot::Receiver<BrokerFiles>, Failure>>;

/// Where the brokers listen, where each takes in which connections are klar's own, and how their time passes.
#[derive(Debug)]
pub struct Reach {
    pub addresses: Vec<Address>,
    pub own: Vec<(u16, mpsc::Sender<SocketAddr>)>,
    pub courses: watch::Receiver<Course>,
    /// How to get into a remote cluster; `None` for klar's own.
    pub access: Option<Access>,
}

impl Reach {
    /// Any cluster, as a foreign client reaches it.
    pub fn of(access: Access) -> Reach {
        Reach {
            addresses: access.servers.clone(),
            own: Vec::new(),
            courses: Clock::new().courses(),
            access: Some(access),
        }
    }
}

/// What an errand about a start file came to.
pub struct ErrandEnd {
    pub result: Result<Done, Failure>,
    /// What it made, also if it failed.
    pub made: Made,
    /// The file that counts as applied from now on.
    pub applied: Option<StartFrom>,
    /// All that was made before is gone.
    pub cleared: bool,
    /// What the file of this name made is gone.
    pub removed: Option<String>,
}

/// What a transfer of records reports.
pub enum TransferNews {
    Moved(Progress),
    Ended(TransferEnd),
}

/// How far a transfer is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Progress {
    /// Records that arrived.
    pub records: u64,
    /// Of a file its bytes, of a topic its offsets.
    pub done: u64,
    pub of: u64,
}

/// What a transfer came to.
pub enum TransferEnd {
    Complete(Done),
    /// Somebody ended it. This says how far it came.
    Cancelled(Failure),
    Failed(Failure),
}

/// The cluster ends while somebody waits for it.
pub fn going_down() -> Failure {
    Failure {
        name: "STOPPING".into(),
        what: "klar stops and takes no more commands".into(),
        what_to_do: "Start it again, then ask again.".into(),
    }
}

/// What the cluster's thread is asked.
pub enum Request {
    /// Run a command; its outcome appears in a later picture.
    Command(CommandId, Command),
    /// Run a command for one who waits.
    Run(Command, Reply),
    /// The same for a step of a larger command. Pictures have the outcome of that one alone.
    Step(Command, Reply),
    Focus(Focus),
    Sight(Sight),
    /// The newest picture was read: another is wanted when there is news.
    Look,
    /// Call this after each new picture.
    OnNews(Box<dyn Fn() + Send + Sync>),
    /// The files of a broker that does not run.
    Files(BrokerId, FilesReply),
    /// How clients that are driven elsewhere reach the brokers.
    Reach(oneshot::Sender<Reach>),
    /// What was asked about a start file has ended.
    ErrandEnded(CommandId, ErrandEnd),
    /// Send the text of records, piece by piece, to one who also waits for the end.
    Read((ExportPlan, Isolation), mpsc::Sender<Vec<u8>>, Reply),
    /// What happened to the transfer with this number.
    Transfer(u64, TransferNews),
    /// A fresh picture.
    Snapshot(oneshot::Sender<Arc<ClusterSnapshot>>),
    /// From now on signals that stop programs are passed to `requests` as a wish to stop. `heard` is dropped then.
    HeedSignals {
        requests: mpsc::Sender<Request>,
        heard: oneshot::Sender<()>,
    },
    Stop {
        cause: String,
    },
}

/// A cloneable way to the cluster.
#[derive(Debug, Clone)]
pub struct ClusterLink {
    requests: mpsc::Sender<Request>,
    shown: watch::Receiver<Arc<ClusterSnapshot>>,
    looking: Arc<AtomicBool>,
    next_command: Arc<AtomicU64>,
}

impl ClusterLink {
    pub(super) fn new(
        requests: mpsc::Sender<Request>,
        shown: watch::Receiver<Arc<ClusterSnapshot>>,
        looking: Arc<AtomicBool>,
        next_command: Arc<AtomicU64>,
    ) -> ClusterLink {
        ClusterLink {
            requests,
            shown,
            looking,
            next_command,
        }
    }

    /// The newest picture; asks for the next.
    pub fn latest(&self) -> Arc<ClusterSnapshot> {
        if !self.looking.swap(true, Ordering::AcqRel) && !self.try_send(Request::Look) {
            self.looking.store(false, Ordering::Release);
        }
        self.peek()
    }

    /// The newest picture, without asking for the next.
    pub(crate) fn peek(&self) -> Arc<ClusterSnapshot> {
        Arc::clone(&self.shown.borrow())
    }

    /// What pictures contain from now on.
    pub fn set_focus(&self, focus: Focus) {
        self.try_send(Request::Focus(focus));
    }

    pub(crate) fn set_sight(&self, sight: Sight) {
        self.try_send(Request::Sight(sight));
    }

    /// Queues a command; `None` when the queue is full or the cluster is gone.
    pub fn send(&self, command: Command) -> Option<CommandId> {
        let id = CommandId(self.next_command.fetch_add(1, Ordering::Relaxed));
        self.try_send(Request::Command(id, command)).then_some(id)
    }

    /// Runs a command and waits for its end. Not for threads that must go on meanwhile, such as an event loop's.
    ///
    /// # Errors
    /// Why the command failed, or that the cluster is gone.
    pub fn run(&self, command: Command) -> Result<Done, Failure> {
        let ended = blocking::wait(self.ask(|reply| Request::Run(command, reply)));
        ended.unwrap_or_else(|| Err(going_down()))
    }

    /// Asks the cluster's thread for something, however many others do. `None` once the cluster is gone.
    pub(super) async fn ask<T>(
        &self,
        request: impl FnOnce(oneshot::Sender<T>) -> Request,
    ) -> Option<T> {
        let (reply, answer) = oneshot::channel();
        // A cluster that is gone drops the reply, too.
        let _ = self.requests.send(request(reply)).await;
        answer.await.ok()
    }

    /// The queue to the cluster's thread.
    pub(super) fn requests(&self) -> mpsc::Sender<Request> {
        self.requests.clone()
    }

    /// Calls `wake` after each new picture, from the cluster's thread.
    pub fn on_news(&self, wake: Box<dyn Fn() + Send + Sync>) {
        self.try_send(Request::OnNews(wake));
    }

    /// Stops the cluster cleanly.
    pub fn stop(&self, cause: &str) {
        self.try_send(Request::Stop {
            cause: cause.to_owned(),
        });
    }

    fn try_send(&self, request: Request) -> bool {
        self.requests.try_send(request).is_ok()
    }
}
