//! Does the cleaner's work away from the broker's thread.
//!
//! The broker sends a run, a thread advances it by one step and returns it, and this repeats until the broker stops sending
//! it. Records that are only in memory belong to the broker's thread: there the steps are short, and other work runs
//! between them. All brokers of the program share one machine, so only one run is active at a time.

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::panic::resume_unwind;
use std::sync::Arc;
use std::time::Duration;

use klar_storage::{Cleaning, MemoryDisk, RealDisk};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::sync::{Semaphore, SemaphorePermit, oneshot};
use tokio::task::yield_now;
use tokio::time::{Instant, sleep};

use super::driver::{Driver, Gone};
use super::kill::KillSwitch;

/// Held by the run that has the word.
static WORD: Semaphore = Semaphore::const_new(1);

/// Bytes read in a step on a thread.
const STEP_BYTES: u64 = 16 * 1024 * 1024;
/// Bytes read in a step on the broker's thread, which does nothing else meanwhile.
const SHORT_STEP_BYTES: u64 = 128 * 1024;
/// How often a pause looks whether the broker stops.
const LOOK_INTERVAL: Duration = Duration::from_millis(100);
/// Longest pause between two steps, seconds, however few bytes a second are allowed.
const MOST_PAUSE_S: f64 = 60.0;
/// The thread's stack, bytes.
const STACK_BYTES: usize = 1024 * 1024;

/// A run, and how many bytes a second it may move.
type Order = (Box<Cleaning>, f64);
/// Runs to carry on.
pub type Orders = UnboundedReceiver<Order>;

/// Where the broker's runs go, and who waits for them. There is one run at a time.
pub struct CleanerQueue {
    orders: UnboundedSender<Order>,
    word: RefCell<Option<SemaphorePermit<'static>>>,
    /// A step is under way, or its result is on its way back.
    busy: Cell<bool>,
    askers: RefCell<HashMap<u64, oneshot::Sender<Result<u64, String>>>>,
    /// What was done before its asker was known.
    early: RefCell<HashMap<u64, u64>>,
}

impl CleanerQueue {
    pub fn new() -> (CleanerQueue, Orders) {
        let (orders, queue) = unbounded_channel();
        let cleaner = CleanerQueue {
            orders,
            word: RefCell::default(),
            busy: Cell::new(false),
            askers: RefCell::default(),
            early: RefCell::default(),
        };
        (cleaner, queue)
    }

    /// Queues a run.
    pub fn put(&self, cleaning: Box<Cleaning>, bytes_per_s: f64) {
        // Nobody takes it any more when the broker ends.
        let _ = self.orders.send((cleaning, bytes_per_s));
    }

    /// Whether something may be written for the cleaner now.
    pub fn is_busy(&self) -> bool {
        self.busy.get()
    }

    /// Lets other brokers compact while this one stands still.
    pub fn let_others(&self) {
        self.word.take();
    }

    /// Has somebody wait for what the broker began for them.
    pub fn expect(&self, begun: Result<u64, String>, saved: oneshot::Sender<Result<u64, String>>) {
        // Whoever asked may have given up.
        let answer = match begun {
            Err(why) => Err(why),
            Ok(token) => match self.early.borrow_mut().remove(&token) {
                Some(bytes) => Ok(bytes),
                None => {
                    self.askers.borrow_mut().insert(token, saved);
                    return;
                }
            },
        };
        let _ = saved.send(answer);
    }

    /// Answers who waits for this.
    pub fn done(&self, token: u64, saved_bytes: u64) {
        match self.askers.borrow_mut().remove(&token) {
            Some(asker) => drop(asker.send(Ok(saved_bytes))),
            None => drop(self.early.borrow_mut().insert(token, saved_bytes)),
        }
    }

    async fn take_word(&self) {
        if self.word.borrow().is_none() {
            let word = WORD.acquire().await;
            self.word.replace(Some(word.expect("it is never closed")));
        }
    }
}

/// Carries on the runs that come. `memory`: the broker's files, where they are no files.
pub async fn run(driver: &Driver, mut orders: Orders, memory: Option<MemoryDisk>) {
    let mut next = None;
    loop {
        let order = match next.take() {
            Some(order) => Some(order),
            None => orders.recv().await,
        };
        let Some(order) = order else {
            return;
        };
        driver.cleaner.take_word().await;
        driver.cleaner.busy.set(true);
        next = carry_on(driver, order, &mut orders, memory.as_ref()).await;
        driver.cleaner.busy.set(false);
        driver.cleaner.let_others();
    }
}

/// Carries one run on until it is over; returns the next one, if it is here already.
async fn carry_on(
    driver: &Driver,
    (mut cleaning, mut bytes_per_s): Order,
    orders: &mut Orders,
    memory: Option<&MemoryDisk>,
) -> Option<Order> {
    let run = cleaning.run();
    loop {
        // Another one may have had it while this broker stood still.
        driver.cleaner.take_word().await;
        let began = Instant::now();
        // A broker that stops gets the run back as it is, and removes what it has written.
        if may_clean(driver) {
            cleaning = match memory {
                Some(disk) => step_here(cleaning, disk.clone()).await,
                None => step_on_thread(cleaning, Arc::clone(&driver.switch)).await,
            };
        }
        let moved = cleaning.take_moved_bytes();
        let taken = driver.drive(|broker, now| broker.on_cleaned(now, cleaning));
        if taken == Err(Gone) {
            return None;
        }
        pause(driver, moved, bytes_per_s, began).await;
        match orders.try_recv() {
            Ok(order) if order.0.run() == run => (cleaning, bytes_per_s) = order,
            Ok(another) => return Some(another),
            Err(_) => return None,
        }
    }
}

fn may_clean(driver: &Driver) -> bool {
    driver.drive(|broker, _| broker.may_clean()) == Ok(true)
}

/// Waits as long as these bytes must take, counted from the step's begin.
async fn pause(driver: &Driver, moved: u64, bytes_per_s: f64, began: Instant) {
    let due = Duration::from_secs_f64((moved as f64 / bytes_per_s.max(1.0)).min(MOST_PAUSE_S));
    while let Some(left) = due
        .checked_sub(began.elapsed())
        .filter(|left| !left.is_zero())
    {
        sleep(left.min(LOOK_INTERVAL)).await;
        if !may_clean(driver) {
            return;
        }
    }
}

async fn step_here(mut cleaning: Box<Cleaning>, mut disk: MemoryDisk) -> Box<Cleaning> {
    yield_now().await;
    cleaning.step(&mut disk, SHORT_STEP_BYTES, || true);
    cleaning
}

/// A step on a thread of its own, which ends early when the broker is killed.
async fn step_on_thread(mut cleaning: Box<Cleaning>, switch: Arc<KillSwitch>) -> Box<Cleaning> {
    let (done, stepped) = oneshot::channel();
    let thread = std::thread::Builder::new()
        .name("cleaner".to_owned())
        .stack_size(STACK_BYTES);
    let thread = thread.spawn(move || {
        // A disk of its own: nothing stays open when the log's owner renames files.
        cleaning.step(&mut RealDisk::new(), STEP_BYTES, || !switch.is_thrown());
        // Nobody waits when the broker is gone.
        drop(done.send(cleaning));
    });
    let thread = thread.expect("the system has room for another thread");
    match stepped.await {
        Ok(cleaning) => cleaning,
        // What it ran into ends the broker, as any panic in it does.
        Err(_) => match thread.join() {
            Err(payload) => resume_unwind(payload),
            Ok(()) => unreachable!("it sends before it ends"),
        },
    }
}
