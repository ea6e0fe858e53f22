//! Runs the log cleaner's work off the broker's thread.
//!
//! The broker sends a run, a thread advances it by one step and returns it, and this repeats until the broker stops
//! sending it. In-memory files belong to the broker's thread, so their steps run there; they are short, and other work
//! runs between them. All brokers of the program share one machine, so only one run is active at a time.

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::panic::resume_unwind;
use std::sync::Arc;
use std::time::Duration;

use klar_storage::{CleanerRun, MemoryDisk, RealDisk};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::sync::{Semaphore, SemaphorePermit, oneshot};
use tokio::task::yield_now;
use tokio::time::{Instant, sleep};

use super::driver::{BrokerDown, BrokerDriver};
use super::kill::KillSwitch;

/// Held by the one run that is active in the whole program.
static CLEANER_PERMIT: Semaphore = Semaphore::const_new(1);

/// Bytes read in a step on a thread.
const STEP_BYTES: u64 = 16 * 1024 * 1024;
/// Bytes read in a step on the broker's thread, which does nothing else meanwhile.
const SHORT_STEP_BYTES: u64 = 128 * 1024;
/// How often a throttled run checks whether the broker is stopping.
const STOP_CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// The longest pause between two steps, however low the rate limit is.
const MAX_PAUSE_S: f64 = 60.0;
const STACK_BYTES: usize = 1024 * 1024;

/// A run and its rate limit in bytes per second.
type CleaningJob = (Box<CleanerRun>, f64);
/// The queue of runs to continue.
pub type CleaningJobReceiver = UnboundedReceiver<CleaningJob>;

/// The queue for the broker's runs, and the requests that wait for them. There is one run at a time.
pub struct CleanerQueue {
    jobs: UnboundedSender<CleaningJob>,
    permit: RefCell<Option<SemaphorePermit<'static>>>,
    /// Whether a step is running or its result is being returned.
    busy: Cell<bool>,
    waiters: RefCell<HashMap<u64, oneshot::Sender<Result<u64, String>>>>,
    /// Results that arrived before their waiter was registered.
    early_results: RefCell<HashMap<u64, u64>>,
}

impl CleanerQueue {
    pub fn new() -> (CleanerQueue, CleaningJobReceiver) {
        let (jobs, queue) = unbounded_channel();
        let cleaner = CleanerQueue {
            jobs,
            permit: RefCell::default(),
            busy: Cell::new(false),
            waiters: RefCell::default(),
            early_results: RefCell::default(),
        };
        (cleaner, queue)
    }

    /// Queues a run.
    pub fn enqueue(&self, cleaning: Box<CleanerRun>, bytes_per_s: f64) {
        // The receiver is gone when the broker has stopped.
        let _ = self.jobs.send((cleaning, bytes_per_s));
    }

    /// Whether the cleaner may be writing now.
    pub fn is_busy(&self) -> bool {
        self.busy.get()
    }

    /// Releases the permit, so that other brokers can compact while this one is paused.
    pub fn release_permit(&self) {
        self.permit.take();
    }

    /// Registers a waiter for a requested compaction.
    pub fn register_waiter(
        &self,
        begun: Result<u64, String>,
        saved: oneshot::Sender<Result<u64, String>>,
    ) {
        // The requester may have stopped waiting.
        let result = match begun {
            Err(why) => Err(why),
            Ok(token) => match self.early_results.borrow_mut().remove(&token) {
                Some(bytes) => Ok(bytes),
                None => {
                    self.waiters.borrow_mut().insert(token, saved);
                    return;
                }
            },
        };
        let _ = saved.send(result);
    }

    /// Sends the result of a requested compaction to its waiter.
    pub fn complete(&self, token: u64, saved_bytes: u64) {
        match self.waiters.borrow_mut().remove(&token) {
            Some(waiter) => drop(waiter.send(Ok(saved_bytes))),
            None => drop(self.early_results.borrow_mut().insert(token, saved_bytes)),
        }
    }

    async fn acquire_permit(&self) {
        if self.permit.borrow().is_none() {
            let permit = CLEANER_PERMIT.acquire().await;
            self.permit
                .replace(Some(permit.expect("the semaphore is never closed")));
        }
    }
}

/// Executes the queued runs. `memory` holds the broker's files if they are in memory.
pub async fn run(driver: &BrokerDriver, mut jobs: CleaningJobReceiver, memory: Option<MemoryDisk>) {
    let mut next = None;
    loop {
        let job = match next.take() {
            Some(job) => Some(job),
            None => jobs.recv().await,
        };
        let Some(job) = job else {
            return;
        };
        driver.cleaner.acquire_permit().await;
        driver.cleaner.busy.set(true);
        next = run_to_end(driver, job, &mut jobs, memory.as_ref()).await;
        driver.cleaner.busy.set(false);
        driver.cleaner.release_permit();
    }
}

/// Continues one run until it is over. Returns the next one if it is already queued.
async fn run_to_end(
    driver: &BrokerDriver,
    (mut cleaning, mut bytes_per_s): CleaningJob,
    jobs: &mut CleaningJobReceiver,
    memory: Option<&MemoryDisk>,
) -> Option<CleaningJob> {
    let run = cleaning.run_id();
    loop {
        // Another broker may have taken the permit while this one was paused.
        driver.cleaner.acquire_permit().await;
        let began = Instant::now();
        // A stopping broker gets the run back unchanged, and removes what it has written.
        if may_clean(driver) {
            cleaning = match memory {
                Some(disk) => step_in_memory(cleaning, disk.clone()).await,
                None => step_on_thread(cleaning, Arc::clone(&driver.kill_switch)).await,
            };
        }
        let moved = cleaning.take_io_bytes();
        let delivered = driver.drive(|broker, now| broker.on_cleaning_step(now, cleaning));
        if delivered == Err(BrokerDown) {
            return None;
        }
        throttle(driver, moved, bytes_per_s, began).await;
        match jobs.try_recv() {
            Ok(job) if job.0.run_id() == run => (cleaning, bytes_per_s) = job,
            Ok(another) => return Some(another),
            Err(_) => return None,
        }
    }
}

fn may_clean(driver: &BrokerDriver) -> bool {
    driver.drive(|broker, _| broker.may_clean()) == Ok(true)
}

/// Waits as long as these bytes must take at the rate limit, counted from the start of the step.
async fn throttle(driver: &BrokerDriver, moved: u64, bytes_per_s: f64, began: Instant) {
    let due = Duration::from_secs_f64((moved as f64 / bytes_per_s.max(1.0)).min(MAX_PAUSE_S));
    while let Some(left) = due
        .checked_sub(began.elapsed())
        .filter(|left| !left.is_zero())
    {
        sleep(left.min(STOP_CHECK_INTERVAL)).await;
        if !may_clean(driver) {
            return;
        }
    }
}

async fn step_in_memory(mut cleaning: Box<CleanerRun>, mut disk: MemoryDisk) -> Box<CleanerRun> {
    yield_now().await;
    cleaning.step(&mut disk, SHORT_STEP_BYTES, || true);
    cleaning
}

/// A step on a thread of its own, which ends early when the broker is killed.
async fn step_on_thread(
    mut cleaning: Box<CleanerRun>,
    kill_switch: Arc<KillSwitch>,
) -> Box<CleanerRun> {
    let (done, stepped) = oneshot::channel();
    let thread = std::thread::Builder::new()
        .name("cleaner".to_owned())
        .stack_size(STACK_BYTES);
    let thread = thread.spawn(move || {
        // The thread uses its own disk handle, so that no file stays open when the log's owner renames files.
        cleaning.step(&mut RealDisk::new(), STEP_BYTES, || {
            !kill_switch.is_triggered()
        });
        // The receiver is gone when the broker has stopped.
        drop(done.send(cleaning));
    });
    let thread = thread.expect("the cleaner thread can be spawned");
    match stepped.await {
        Ok(cleaning) => cleaning,
        // A panic in the cleaner crashes the broker, like any other panic in it.
        Err(_) => match thread.join() {
            Err(payload) => resume_unwind(payload),
            Ok(()) => unreachable!("the thread sends its result before it exits"),
        },
    }
}
