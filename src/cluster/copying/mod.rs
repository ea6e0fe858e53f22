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

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::{Duration, Instant};

use klar_inspect::{CopyReport, CopyState, Failure};
pub use klar_source::copying::{CopyEnd, CopyOrder, Copying};
use klar_source::copying::{CopyWorker, RequestedStage};
use tokio::runtime::{Builder, LocalOptions};
use tokio::sync::watch;

pub use self::journal::unfinished_copies;
use self::session::Session;

/// Between two looks at the deadline.
const DEADLINE_LOOK: Duration = Duration::from_millis(50);

/// Begins to plan a copy. `wake` is called from another thread whenever the state changes.
pub fn plan_copy(order: CopyOrder, wake: Box<dyn Fn() + Send>) -> Copying {
    let (
        copying,
        CopyWorker {
            stages,
            deadlines,
            states,
        },
    ) = Copying::channel();
    let shown = states.clone();
    let show = move |state: CopyState| {
        if **shown.borrow() != state {
            shown.send_replace(Arc::new(state));
            wake();
        }
    };
    let thread = std::thread::Builder::new().name("klar-copy".into());
    let spawned = thread.spawn(move || {
        let ended = catch_unwind(AssertUnwindSafe(|| work(&order, stages, &deadlines, &show)));
        show(ended.unwrap_or_else(|_| broken("its thread panicked")));
    });
    if let Err(error) = spawned {
        states.send_replace(Arc::new(broken(error)));
    }
    copying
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
    mut stages: watch::Receiver<RequestedStage>,
    deadline: &watch::Receiver<Option<Instant>>,
    show: &dyn Fn(CopyState),
) -> CopyState {
    let mut runtime = Builder::new_current_thread();
    let runtime = match runtime.enable_all().build_local(LocalOptions::default()) {
        Ok(runtime) => runtime,
        Err(error) => return broken(error),
    };
    let copied = Box::pin(copy(order, stages.clone(), show));
    let expired = async {
        while deadline.borrow().is_none_or(|at| Instant::now() < at) {
            tokio::time::sleep(DEADLINE_LOOK).await;
        }
    };
    let ended = runtime.block_on(async {
        tokio::select! {
            biased;
            _ = stages.wait_for(|stage| *stage == RequestedStage::Cancel) => CopyState::Cancelled,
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
    mut stages: watch::Receiver<RequestedStage>,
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
    if stages
        .wait_for(|stage| *stage == RequestedStage::Run)
        .await
        .is_err()
    {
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
