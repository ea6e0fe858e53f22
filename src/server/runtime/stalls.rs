//! Measures the time in which the brokers' threads could not run: a suspended process, a sleeping or overloaded
//! machine.
//!
//! Each thread wakes at short intervals and publishes when it is due next. A thread that is overdue is stalled. Every
//! broker learns of every thread's stalls, because a starved broker looks dead to the others. A broker that was killed
//! or paused on purpose is not watched, so its silence counts in full. All times are the cluster's, so slow motion is
//! no stall, and a system clock that jumps ahead after the machine slept is one.
//!
//! Clients' timeouts are seconds long, and a busy broker still reads their heartbeats between two short stalls. So they
//! are extended only for a long stall of the broker's own thread.

use std::cell::{Cell, RefCell};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering::SeqCst};

use klar_base::ids::Time;
use klar_model::EventKind;

/// How often a thread shows that it runs. With [`TOLERATED_US`] it is the most that one stall can cost a broker, and a
/// heartbeat that meets several stalls must still arrive within `broker.session.timeout.ms`.
const INTERVAL_US: u64 = 50_000;
/// The interval during a rest, when only long stalls matter. What it hides of one is no more than ordinary load.
const RESTING_INTERVAL_US: u64 = LONG_STALL_US;
/// A thread that wakes no later than this is on time.
const TOLERATED_US: u64 = 20_000;
/// One part in this many of the other threads' stalls still counts, so that a dead broker is detected however often
/// they stall.
const COUNTED_SHARE: u64 = 20;
/// The others wait for no more than this of one stall, so a thread that hangs for good is fenced about as late as in
/// Kafka.
const MAX_SHARED_STALL_US: u64 = 10_000_000;
/// Stalls are passed to the broker once they add up to this, because postponing visits every partition.
const MIN_REPORTED_STALL_US: u64 = 50_000;
/// A stall at least this long also extends clients' timeouts. Shorter ones are ordinary load, however many there are.
const LONG_STALL_US: u64 = 1_000_000;
/// A busy broker reads the other threads' state at most this often.
const READ_INTERVAL_US: u64 = 1_000;

/// The window within which stalls are counted to detect an overloaded machine.
const OVERLOAD_WINDOW_US: u64 = 10_000_000;
/// How many stalls of one thread within the window indicate overload.
const OVERLOAD_STALLS: u32 = 5;
/// How long those stalls must last in total. A single long stall indicates a suspended process instead.
const OVERLOAD_STALLED_US: u64 = 2_000_000;

/// The due time of a slot that no thread uses.
const UNUSED: i64 = i64::MAX;

/// How punctual the threads of one cluster are. All of them share it.
#[derive(Debug)]
pub struct StallBoard {
    slots: Box<[ThreadSlot]>,
    overload_reported: AtomicBool,
}

#[derive(Debug)]
struct ThreadSlot {
    /// When the thread should wake next, or [`UNUSED`].
    due_us: AtomicI64,
    /// The sum of the finished stalls of all threads that have used this slot, each up to [`MAX_SHARED_STALL_US`].
    stalled_us: AtomicU64,
}

/// One thread's access to the board.
#[derive(Debug)]
pub struct StallWatch {
    board: Arc<StallBoard>,
    own_slot: Cell<Option<usize>>,
    /// The whole length of this thread's finished stalls.
    own_stalled_us: Cell<u64>,
    /// The part of that which was in long stalls.
    long_stalled_us: Cell<u64>,
    /// How much of the long stalls the broker was given, including one that is not finished.
    reported_long_us: Cell<u64>,
    /// Each slot's stalled time when it was last read.
    read_us: RefCell<Vec<u64>>,
    read_at: Cell<Time>,
    unreported_us: Cell<u64>,
    recent: Cell<RecentStalls>,
}

/// This thread's stalls within [`OVERLOAD_WINDOW_US`].
#[derive(Debug, Clone, Copy, Default)]
struct RecentStalls {
    since: Time,
    count: u32,
    stalled_us: u64,
}

impl StallBoard {
    /// A board for `threads` threads at a time; further ones are not watched.
    pub fn new(threads: usize) -> Arc<StallBoard> {
        let slot = |_| ThreadSlot {
            due_us: AtomicI64::new(UNUSED),
            stalled_us: AtomicU64::new(0),
        };
        Arc::new(StallBoard {
            slots: (0..threads).map(slot).collect(),
            overload_reported: AtomicBool::new(false),
        })
    }

    /// Expects every thread within the usual interval again, so that one that cannot wake up counts as stalled.
    pub fn on_rest_ended(&self, now: Time) {
        let latest_us = now.plus_us(INTERVAL_US).0;
        let earlier = |due_us: i64| (due_us != UNUSED).then_some(due_us.min(latest_us));
        for slot in &self.slots {
            // This fails only for an unused slot.
            let _ = slot.due_us.try_update(SeqCst, SeqCst, earlier);
        }
    }
}

impl ThreadSlot {
    /// All stalled time up to now, including a stall that is not over.
    fn total_stalled_us(&self, now: Time) -> u64 {
        // `replace_due` writes in the opposite order, so a stall that ends meanwhile is never counted twice.
        let finished_us = self.stalled_us.load(SeqCst);
        finished_us + stall_us(now, self.due_us.load(SeqCst)).min(MAX_SHARED_STALL_US)
    }

    /// Ends the current interval, and returns for how long it was stalled.
    fn replace_due(&self, now: Time, due_us: i64) -> u64 {
        let stalled_us = stall_us(now, self.due_us.swap(due_us, SeqCst));
        self.stalled_us
            .fetch_add(stalled_us.min(MAX_SHARED_STALL_US), SeqCst);
        stalled_us
    }
}

fn stall_us(now: Time, due_us: i64) -> u64 {
    let late_us = now.since_us(Time(due_us));
    if late_us > TOLERATED_US { late_us } else { 0 }
}

fn if_long(stalled_us: u64) -> u64 {
    if stalled_us >= LONG_STALL_US {
        stalled_us
    } else {
        0
    }
}

impl StallWatch {
    /// The thread is not watched before [`StallWatch::start`].
    pub fn new(board: Arc<StallBoard>) -> StallWatch {
        StallWatch {
            board,
            own_slot: Cell::new(None),
            own_stalled_us: Cell::new(0),
            long_stalled_us: Cell::new(0),
            reported_long_us: Cell::new(0),
            read_us: RefCell::default(),
            read_at: Cell::default(),
            unreported_us: Cell::new(0),
            recent: Cell::default(),
        }
    }

    /// Starts to watch this thread. Earlier stalls do not concern it.
    pub fn start(&self, now: Time) {
        self.stop(now);
        self.reported_long_us.set(self.long_stalled_us.get());
        let due_us = now.plus_us(INTERVAL_US).0;
        let claim = |slot: &ThreadSlot| {
            let claimed = slot.due_us.compare_exchange(UNUSED, due_us, SeqCst, SeqCst);
            claimed.is_ok()
        };
        let slots = &self.board.slots;
        self.own_slot.set(slots.iter().position(claim));
        let totals = (0..slots.len()).map(|index| self.total_stalled_us(now, index));
        self.read_us.replace(totals.collect());
    }

    fn total_stalled_us(&self, now: Time, index: usize) -> u64 {
        let slot = &self.board.slots[index];
        if self.own_slot.get() == Some(index) {
            self.own_stalled_us.get() + stall_us(now, slot.due_us.load(SeqCst))
        } else {
            slot.total_stalled_us(now)
        }
    }

    /// Stops watching this thread, which is silent on purpose from now on.
    pub fn stop(&self, now: Time) {
        if let Some(own) = self.own_slot.take() {
            self.board.slots[own].replace_due(now, UNUSED);
        }
    }

    /// When to call [`StallWatch::on_wakeup`] next; `None` while the thread is not watched.
    pub fn next_wakeup(&self) -> Option<Time> {
        let slot = &self.board.slots[self.own_slot.get()?];
        Some(Time(slot.due_us.load(SeqCst)))
    }

    /// Shows that this thread runs. Returns an event the first time that any thread of the cluster finds the machine
    /// overloaded.
    pub fn on_wakeup(&self, now: Time) -> Option<EventKind> {
        let slot = &self.board.slots[self.own_slot.get()?];
        let stalled_us = slot.replace_due(now, now.plus_us(INTERVAL_US).0);
        if stalled_us == 0 {
            return None;
        }
        self.own_stalled_us.update(|before| before + stalled_us);
        self.long_stalled_us
            .update(|before| before + if_long(stalled_us));
        let mut recent = self.recent.get();
        if now.since_us(recent.since) > OVERLOAD_WINDOW_US {
            recent = RecentStalls {
                since: Time(now.0.saturating_sub_unsigned(stalled_us)),
                ..RecentStalls::default()
            };
        }
        recent.count += 1;
        recent.stalled_us += stalled_us;
        self.recent.set(recent);
        let overloaded =
            recent.count >= OVERLOAD_STALLS && recent.stalled_us >= OVERLOAD_STALLED_US;
        let is_first = overloaded && !self.board.overload_reported.swap(true, SeqCst);
        is_first.then(|| EventKind::MachineOverloaded {
            stalled_ms: recent.stalled_us / 1_000,
            within_ms: now.since_us(recent.since) / 1_000,
        })
    }

    /// Lets this thread sleep longer. Call it after [`StallWatch::on_wakeup`] while the cluster rests.
    pub fn rest(&self, now: Time) {
        if let Some(own) = self.own_slot.get() {
            let due_us = now.plus_us(RESTING_INTERVAL_US).0;
            self.board.slots[own].due_us.store(due_us, SeqCst);
        }
    }

    /// The time in long stalls of this thread that its broker has not been given yet, in microseconds.
    pub fn take_long_stall_us(&self, now: Time) -> Option<u64> {
        let current_us = if_long(now.since_us(self.next_wakeup()?));
        let total_us = self.long_stalled_us.get() + current_us;
        let new_us = total_us.saturating_sub(self.reported_long_us.replace(total_us));
        (new_us > 0).then_some(new_us)
    }

    /// The stalled time that this thread's broker has not been given yet, in microseconds.
    pub fn take_stalled_us(&self, now: Time) -> Option<u64> {
        let own = self.own_slot.get()?;
        if now.since_us(self.read_at.get()) < READ_INTERVAL_US {
            return None;
        }
        self.read_at.set(now);
        let mut read_us = self.read_us.borrow_mut();
        // Threads usually stall together, so the longest stall counts and not their sum.
        let mut longest_us = 0;
        for (index, read_us) in read_us.iter_mut().enumerate() {
            let new_us = self.total_stalled_us(now, index).saturating_sub(*read_us);
            *read_us += new_us;
            let counted_us = if index == own {
                0
            } else {
                new_us / COUNTED_SHARE
            };
            longest_us = longest_us.max(new_us - counted_us);
        }
        self.unreported_us.update(|before| before + longest_us);
        (self.unreported_us.get() >= MIN_REPORTED_STALL_US).then(|| self.unreported_us.take())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: i64) -> Time {
        Time::from_ms(1_000_000 + ms)
    }

    /// Two threads that started at 0, so both are due at 50 ms.
    fn two_threads() -> [StallWatch; 2] {
        let board = StallBoard::new(2);
        [(); 2].map(|()| {
            let watch = StallWatch::new(Arc::clone(&board));
            watch.start(at(0));
            watch
        })
    }

    /// Wakes a thread on time until then, and adds up the milliseconds that its broker is given.
    fn run_until(watch: &StallWatch, until: Time) -> u64 {
        let mut stalled_us = 0;
        while let Some(now) = watch.next_wakeup().filter(|due| *due <= until) {
            assert_eq!(watch.on_wakeup(now), None);
            stalled_us += watch.take_stalled_us(now).unwrap_or(0);
        }
        stalled_us / 1_000
    }

    #[test]
    fn a_stall_of_the_whole_process_is_given_once_to_each_broker() {
        for watch in two_threads() {
            assert_eq!(watch.take_stalled_us(at(60_050)), Some(60_000_000));
            assert_eq!(watch.on_wakeup(at(60_050)), None, "it is no overload");
            assert_eq!(watch.take_stalled_us(at(60_060)), None);
        }
    }

    #[test]
    fn most_of_another_threads_stall_is_given_while_it_lasts() {
        let [running, _starved] = two_threads();
        assert_eq!(run_until(&running, at(1_050)), 950);
    }

    #[test]
    fn a_thread_that_hangs_for_good_delays_the_others_once() {
        let [running, _hung] = two_threads();
        assert_eq!(run_until(&running, at(600_000)), 9_500);
    }

    #[test]
    fn a_thread_that_is_silent_on_purpose_is_no_stall() {
        let [running, paused] = two_threads();
        paused.stop(at(10));
        assert_eq!(run_until(&running, at(5_000)), 0);
        paused.start(at(5_000));
        assert_eq!(paused.take_stalled_us(at(5_010)), None);
    }

    #[test]
    fn a_resting_thread_is_stalled_only_if_it_does_not_wake_up() {
        let [running, starved] = two_threads();
        starved.rest(at(0));
        assert_eq!(run_until(&running, at(500)), 0);

        running.board.on_rest_ended(at(500));
        assert_eq!(run_until(&running, at(1_550)), 950);
    }

    #[test]
    fn a_slightly_late_thread_is_on_time() {
        let [watch, other] = two_threads();
        other.stop(at(0));
        for now in (1..100).map(|turn| at(70 * turn)) {
            assert_eq!(watch.take_stalled_us(now), None);
            assert_eq!(watch.on_wakeup(now), None);
        }
    }

    #[test]
    fn ordinary_load_extends_no_timeout_of_a_client() {
        let [loaded, _hung] = two_threads();
        for now in (1..=20).map(|turn| at(900 * turn)) {
            assert!(loaded.take_stalled_us(now).is_some());
            assert_eq!(loaded.take_long_stall_us(now), None);
            loaded.on_wakeup(now);
        }
        assert_eq!(loaded.take_long_stall_us(at(18_001)), None);
    }

    #[test]
    fn a_long_stall_is_given_once_for_clients_before_or_after_the_wakeup() {
        let [early, late] = two_threads();
        assert_eq!(early.take_long_stall_us(at(3_050)), Some(3_000_000));
        for watch in [&early, &late] {
            watch.on_wakeup(at(3_050));
        }
        assert_eq!(late.take_long_stall_us(at(3_051)), Some(3_000_000));
        for watch in [&early, &late] {
            assert_eq!(watch.take_long_stall_us(at(3_060)), None);
        }
    }

    #[test]
    fn repeated_stalls_are_reported_once_as_overload() {
        let threads = two_threads();
        let wakeups = (1..100).flat_map(|turn| threads.iter().map(move |watch| (watch, turn)));
        let events = wakeups.filter_map(|(watch, turn)| watch.on_wakeup(at(250 * turn)));
        let overload = EventKind::MachineOverloaded {
            stalled_ms: 2_000,
            within_ms: 2_450,
        };
        assert_eq!(events.collect::<Vec<_>>(), [overload]);
    }
}
