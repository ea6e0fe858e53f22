//! Errands: work that reads files and waits, which the cluster's loop must not do. Each runs on its own thread, and reaches
//! the cluster by commands, pictures, and clients that it drives itself.

use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use klar_access::Access;
use klar_base::ids::Time;
use klar_client::{Address, LinksConfig, Machine};
use klar_inspect::{ClusterSnapshot, Command, Done, Failure};
use klar_runtime::{Clock, Course};
use tokio::runtime::{Builder, LocalOptions};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::Instant;

use super::commands::tell;
use super::link::{Reach, Request, going_down};
use super::wires::{Client, EVENTS_QUEUED, Happened, Wires, links};

/// How long an errand waits for something that is about to happen.
const PATIENCE: Duration = Duration::from_secs(15);
/// Between two looks.
const PAUSE: Duration = Duration::from_millis(3);
/// The longest a driven client is left alone.
const LOOK: Duration = Duration::from_millis(100);

/// The way.
pub struct Way {
    pub requests: mpsc::Sender<Request>,
}

/// What to do next with a client that is driven.
pub enum Turn<T> {
    Over(T),
    /// It may do more at once.
    Busy,
    /// It waits for an answer or a moment.
    Waits,
}

/// Runs an errand on its own thread. `report` makes a request to the cluster of its end, or of why it broke.
///
/// # Errors
/// There is no thread.
pub fn set_out<T>(
    name: &str,
    requests: mpsc::Sender<Request>,
    errand: impl AsyncFnOnce(&Way) -> T + Send + 'static,
    report: impl FnOnce(Result<T, String>) -> Request + Send + 'static,
) -> io::Result<JoinHandle<()>> {
    let work = move || {
        let way = Way { requests };
        let ended = catch_unwind(AssertUnwindSafe(|| way.block_on(errand)))
            .unwrap_or_else(|_| Err(io::Error::other("its thread panicked")));
        let request = report(ended.map_err(|error| error.to_string()));
        // A cluster that is gone wants to know nothing.
        let _ = way.requests.blocking_send(request);
    };
    std::thread::Builder::new().name(name.into()).spawn(work)
}

impl Way {
    /// Runs an errand on this thread, which must not be a runtime's.
    ///
    /// # Errors
    /// There is no runtime for it.
    pub fn block_on<T>(&self, errand: impl AsyncFnOnce(&Way) -> T) -> io::Result<T> {
        let mut runtime = Builder::new_current_thread();
        let runtime = runtime.enable_all().build_local(LocalOptions::default())?;
        Ok(runtime.block_on(errand(self)))
    }

    /// Runs a command to its end.
    pub async fn run(&self, command: Command) -> Result<Done, Failure> {
        let ended = self.run_all([command]).await.pop();
        ended.unwrap_or_else(|| Err(going_down()))
    }

    /// Runs commands side by side; their ends in the same order.
    pub async fn run_all(
        &self,
        commands: impl IntoIterator<Item = Command>,
    ) -> Vec<Result<Done, Failure>> {
        let mut outcomes = Vec::new();
        for command in commands {
            let (reply, outcome) = oneshot::channel();
            // A cluster that is gone drops the reply, too.
            let _ = self.requests.send(Request::Step(command, reply)).await;
            outcomes.push(outcome);
        }
        let mut ended = Vec::new();
        for outcome in outcomes {
            ended.push(outcome.await.unwrap_or_else(|_| Err(going_down())));
        }
        ended
    }

    /// A fresh picture.
    pub async fn picture(&self) -> Result<Arc<ClusterSnapshot>, Failure> {
        let (reply, picture) = oneshot::channel();
        let _ = self.requests.send(Request::Snapshot(reply)).await;
        picture.await.map_err(|_| going_down())
    }

    /// The first picture in which something holds.
    pub async fn until(
        &self,
        what: &str,
        holds: impl Fn(&ClusterSnapshot) -> bool,
    ) -> Result<Arc<ClusterSnapshot>, Failure> {
        let begun = Instant::now();
        loop {
            let picture = self.picture().await?;
            if holds(&picture) {
                return Ok(picture);
            }
            if begun.elapsed() > PATIENCE {
                return Err(Failure {
                    name: "TIMED_OUT".into(),
                    what: format!("{} s were not enough for {what}", PATIENCE.as_secs()),
                    what_to_do: "See what the brokers do: `klar ctl events`".into(),
                });
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// As [`Way::until`], for partitions that are to have leaders.
    pub async fn until_led(
        &self,
        holds: impl Fn(&ClusterSnapshot) -> bool,
    ) -> Result<Arc<ClusterSnapshot>, Failure> {
        self.until("all partitions to have leaders", holds).await
    }

    /// Separate connections to the brokers.
    pub async fn driver(&self) -> Result<Driver, Failure> {
        let (reply, reach) = oneshot::channel();
        let _ = self.requests.send(Request::Reach(reply)).await;
        let reach = reach.await.map_err(|_| going_down())?;
        Ok(Driver::of(reach))
    }
}

/// Drives one client on the errand's thread, in real time unless told otherwise. Its connections close with it.
pub struct Driver {
    addresses: Vec<Address>,
    wires: Wires,
    happened: mpsc::Receiver<Happened>,
    clock: Clock,
    /// What the cluster's clocks follow.
    courses: watch::Receiver<Course>,
}

/// What the connections know the client by.
const DRIVEN: Client = Client::Single(0);

impl Driver {
    /// Connections to any cluster. Use it inside a local runtime.
    pub fn to(access: Access) -> Driver {
        Driver::of(Reach::of(access))
    }

    fn of(reach: Reach) -> Driver {
        let (events, happened) = mpsc::channel(EVENTS_QUEUED);
        let mut wires = Wires::new(events, reach.access);
        for (port, own) in reach.own {
            wires.know_own(port, own);
        }
        Driver {
            addresses: reach.addresses,
            wires,
            happened,
            clock: Clock::new(),
            courses: reach.courses,
        }
    }

    /// How a client reaches the brokers.
    pub fn links(&self, client_id: &str) -> LinksConfig {
        links(&self.addresses, client_id)
    }

    /// Has the client live in the cluster's time, which may be slow or stand still.
    pub fn in_cluster_time(self) -> Driver {
        Driver {
            clock: Clock::following(self.courses.clone()),
            ..self
        }
    }

    pub fn now(&self) -> Time {
        self.clock.now()
    }

    /// Drives a client until `turn`, which takes what it has, says that it is over.
    pub async fn drive<M: Machine, T>(
        mut self,
        machine: &mut M,
        mut turn: impl FnMut(&mut M, Time) -> Turn<T>,
    ) -> T {
        loop {
            let now = self.now();
            self.carry_out(machine);
            match turn(machine, now) {
                Turn::Over(ended) => return ended,
                Turn::Busy => {}
                Turn::Waits => self.next_event(machine).await,
            }
        }
    }

    /// Drives a client until it has a result.
    pub async fn until<M: Machine, T>(
        &mut self,
        machine: &mut M,
        poll: impl Fn(&mut M) -> Option<T>,
    ) -> T {
        loop {
            if let Some(result) = poll(machine) {
                return result;
            }
            self.next_event(machine).await;
        }
    }

    /// Lets a client do everything it can do now, and waits until something happens to it or is due, at most [`LOOK`]. It
    /// may be dropped before.
    pub async fn next_event(&mut self, machine: &mut impl Machine) {
        self.carry_out(machine);
        let due = machine.next_wakeup();
        let due = due.and_then(|time| self.clock.instant_of(time));
        // What is due when time goes on again, nobody knows.
        let latest = Instant::now() + LOOK;
        let due = due.map_or(latest, |due| latest.min(Instant::from_std(due)));
        tokio::select! {
            Some(happened) = self.happened.recv() => {
                if self.wires.is_open(&happened) {
                    let (_, link, event) = happened;
                    tell(machine, self.now(), link, event);
                }
            }
            () = tokio::time::sleep_until(due) => {}
        }
    }

    /// Lets a client do everything it can do now.
    pub fn carry_out(&mut self, machine: &mut impl Machine) {
        let now = self.now();
        while let Some(action) = machine.poll_action(now) {
            self.wires.carry_out(DRIVEN, action);
        }
    }
}
