//! Copies topics, records and groups' offsets between two clusters, over Kafka's protocol and on its own thread.
//!
//! A copy plans, waits for confirmation, writes, checks, and commits offsets. It only reads from the source, and writes
//! nothing anywhere before the confirmation. Cancelling drops the work wherever it is, as a crash would, so both resume the
//! same way.
//!
//! Reading order: `journal`, `planning`, `running`, `writing`, `checking`.

mod checking;
mod digest;
mod groups;
mod journal;
mod planning;
mod refusals;
mod running;
mod session;
mod settings;
mod slicing;
mod writing;

use std::num::NonZeroU32;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::runtime::{Builder, LocalOptions};
use tokio::sync::watch;

pub use self::journal::unfinished_copies;
use self::session::Session;
use crate::access::Access;
use crate::inspect::{Compression, CopyPlan, CopyReport, CopyState, Failure};

/// Between two looks at the deadline.
const DEADLINE_LOOK: Duration = Duration::from_millis(50);

/// The source or the target of a copy.
#[derive(Debug, Clone)]
pub struct CopyEnd {
    /// What messages call it.
    pub name: String,
    pub access: Access,
}

/// One run of a copy.
#[derive(Debug, Clone)]
pub struct CopyOrder {
    pub from: CopyEnd,
    pub to: CopyEnd,
    pub plan: CopyPlan,
    /// The journal is kept below this directory.
    pub data_dir: PathBuf,
    /// Plan afresh although an unfinished copy has the same plan.
    pub start_over: bool,
    pub max_records_per_s: Option<NonZeroU32>,
    /// `None` is LZ4, and Zstandard for a record that the target takes only when it is compressed.
    pub compression: Option<Compression>,
}

/// A copy under way. Dropping the last clone cancels it.
#[derive(Debug, Clone)]
pub struct Copying {
    wish: watch::Sender<Wish>,
    deadline: watch::Sender<Option<Instant>>,
    state: watch::Receiver<Arc<CopyState>>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Wish {
    Plan,
    Run,
    Cancel,
}

impl Copying {
    /// Begins to plan. `wake` is called from another thread whenever the state changes.
    pub fn plan(order: CopyOrder, wake: impl Fn() + Send + 'static) -> Copying {
        let (wish, wishes) = watch::channel(Wish::Plan);
        let (states, state) = watch::channel(Arc::new(CopyState::Planning { looked_at: 0 }));
        let (deadline, deadlines) = watch::channel(None);
        let shown = states.clone();
        let show = move |state: CopyState| {
            if **shown.borrow() != state {
                shown.send_replace(Arc::new(state));
                wake();
            }
        };
        let thread = std::thread::Builder::new().name("klar-copy".into());
        let spawned = thread.spawn(move || {
            let ended = catch_unwind(AssertUnwindSafe(|| work(&order, wishes, &deadlines, &show)));
            show(ended.unwrap_or_else(|_| broken("its thread panicked")));
        });
        if let Err(error) = spawned {
            states.send_replace(Arc::new(broken(error)));
        }
        Copying {
            wish,
            deadline,
            state,
        }
    }

    pub fn state(&self) -> Arc<CopyState> {
        Arc::clone(&self.state.borrow())
    }

    /// Lets the copy write once it is planned. A plan with obstacles fails instead.
    pub fn confirm(&self) {
        self.wish.send_modify(|wish| *wish = Wish::Run.max(*wish));
    }

    /// Cancels the copy at this moment, without a further call. It replaces an earlier deadline.
    pub fn cancel_at(&self, deadline: Instant) {
        self.deadline.send_replace(Some(deadline));
    }

    /// Stops soon. The same order resumes the copy.
    pub fn cancel(&self) {
        self.wish.send_replace(Wish::Cancel);
    }
}

/// What every stage works with.
struct Job<'a> {
    order: &'a CopyOrder,
    source: Session,
    target: Session,
    show: &'a dyn Fn(CopyState),
}

impl Job<'_> {
    /// Fails if an address leads to another cluster than it did for the plan, as a reopened tunnel may.
    async fn confirm_clusters(&self) -> Result<(), Failure> {
        for session in [&self.source, &self.target] {
            // New connections, like those that the records take.
            if Session::open(&session.end).await?.cluster_id != session.cluster_id {
                let what = format!(
                    "{} is not the cluster that the plan was made for",
                    session.end.name
                );
                return Err(failure("CANNOT_COPY", what, "Check its address"));
            }
        }
        Ok(())
    }
}

fn work(
    order: &CopyOrder,
    mut wishes: watch::Receiver<Wish>,
    deadline: &watch::Receiver<Option<Instant>>,
    show: &dyn Fn(CopyState),
) -> CopyState {
    let mut runtime = Builder::new_current_thread();
    let runtime = match runtime.enable_all().build_local(LocalOptions::default()) {
        Ok(runtime) => runtime,
        Err(error) => return broken(error),
    };
    let copied = Box::pin(copy(order, wishes.clone(), show));
    let expired = async {
        while deadline.borrow().is_none_or(|at| Instant::now() < at) {
            tokio::time::sleep(DEADLINE_LOOK).await;
        }
    };
    let ended = runtime.block_on(async {
        tokio::select! {
            biased;
            _ = wishes.wait_for(|wish| *wish == Wish::Cancel) => CopyState::Cancelled,
            () = expired => CopyState::Cancelled,
            ended = copied => ended.map_or_else(CopyState::Failed, CopyState::Complete),
        }
    });
    // A name lookup that hangs must not delay a cancellation.
    runtime.shutdown_background();
    ended
}

async fn copy(
    order: &CopyOrder,
    mut wishes: watch::Receiver<Wish>,
    show: &dyn Fn(CopyState),
) -> Result<CopyReport, Failure> {
    let mut job = Job {
        order,
        source: Session::open(&order.from).await?,
        target: Session::open(&order.to).await?,
        show,
    };
    let (forecast, journal, file) = planning::plan(&mut job).await?;
    let obstacles = forecast.obstacles.join(" ");
    show(CopyState::Planned(forecast));
    if wishes.wait_for(|wish| *wish == Wish::Run).await.is_err() {
        return Err(failure("CANCELLED", "nobody confirmed the plan", ""));
    }
    if !obstacles.is_empty() {
        return Err(failure("CANNOT_COPY", obstacles, ""));
    }
    running::run(&mut job, journal, file).await
}

fn broken(why: impl std::fmt::Display) -> CopyState {
    let what = format!("the copy broke off: {why}");
    CopyState::Failed(failure("NOT_COPIED", what, "Try again"))
}

fn failure(name: &str, what: impl Into<String>, what_to_do: &str) -> Failure {
    Failure {
        name: name.to_owned(),
        what: what.into(),
        what_to_do: what_to_do.to_owned(),
    }
}

/// Adds where a failure happened.
fn at(place: &str, failure: Failure) -> Failure {
    Failure {
        what: format!("{place}: {}", failure.what),
        ..failure
    }
}
