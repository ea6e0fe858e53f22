//! A broker's clock, and the time scale that all clocks of one cluster follow.
//!
//! Cluster time never runs backwards, clocks that follow one time scale agree, and any moment can be waited for. It runs
//! by the monotonic clock. At full speed it also skips what the system clock skips, because that is how a machine that
//! slept looks. It does not follow a system clock that is set back, and falls behind while it is slowed or paused;
//! [`ClusterClock::now_with_wall_offset`] says how far the two are apart.

use std::cell::{Cell, RefCell};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use klar_base::ids::Time;
use klar_base::wall_clock::{WallOffset, WallTime};
use tokio::sync::watch;

/// If the system clock is further ahead than this, it was set or the machine slept, and the clock jumps to it.
const FOLLOW_AHEAD_US: i64 = 1_000_000;
/// The wall offset changes only when it is wrong by more than this, so that it does not flicker.
const WALL_TOLERANCE_US: i64 = 1_000;

/// How cluster time passes from a given instant on.
#[derive(Debug, Clone)]
pub struct TimeScale {
    since: Instant,
    /// The cluster time at `since`, in microseconds since the Unix epoch and without `skipped_us`.
    at_us: i64,
    /// How far the cluster time was behind the system's clock at `since`.
    behind_us: i64,
    /// The time skipped to follow the system clock. All clocks share it, because the system clock may be set back again
    /// before each of them has seen it.
    skipped_us: Arc<AtomicI64>,
    speed: ClockSpeed,
}

/// How fast time passes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClockSpeed {
    /// One second takes this many real seconds; 1 is real time.
    Slowed(u32),
    Paused,
}

/// The cluster's time, in microseconds since the Unix epoch.
#[derive(Debug)]
pub struct ClusterClock {
    time_scales: RefCell<watch::Receiver<TimeScale>>,
    time_scale: RefCell<TimeScale>,
    last_us: Cell<i64>,
    wall_offset: Cell<WallOffset>,
}

impl TimeScale {
    /// Real time, from now on.
    pub fn real_time() -> TimeScale {
        TimeScale {
            since: Instant::now(),
            at_us: system_us(),
            behind_us: 0,
            skipped_us: Arc::default(),
            speed: ClockSpeed::Slowed(1),
        }
    }

    fn micros_at(&self, instant: Instant) -> i64 {
        let passed_us = micros(instant.saturating_duration_since(self.since));
        match self.speed {
            ClockSpeed::Slowed(factor) => self.at_us + passed_us / i64::from(factor),
            ClockSpeed::Paused => self.at_us,
        }
    }

    fn skipped_us(&self) -> i64 {
        self.skipped_us.load(Ordering::Relaxed)
    }

    /// The cluster time at an instant at which the system clock shows `system_us`.
    fn read_us(&self, instant: Instant, system_us: i64) -> i64 {
        let steady_us = self.micros_at(instant);
        let ahead_us = system_us - self.behind_us - steady_us;
        if self.speed == ClockSpeed::Slowed(1) && ahead_us - self.skipped_us() > FOLLOW_AHEAD_US {
            self.skipped_us.fetch_max(ahead_us, Ordering::Relaxed);
        }
        steady_us + self.skipped_us()
    }
}

impl ClusterClock {
    /// An independent clock in real time.
    pub fn new() -> ClusterClock {
        ClusterClock::following(watch::channel(TimeScale::real_time()).1)
    }

    /// A clock that follows the time scales sent on this channel.
    pub fn following(time_scales: watch::Receiver<TimeScale>) -> ClusterClock {
        let time_scale = time_scales.borrow().clone();
        ClusterClock {
            time_scales: RefCell::new(time_scales),
            last_us: Cell::new(time_scale.at_us),
            time_scale: RefCell::new(time_scale),
            wall_offset: Cell::default(),
        }
    }

    /// This moment.
    pub fn now(&self) -> Time {
        self.read(Instant::now())
    }

    /// This moment, and how far the wall clock is ahead of it.
    pub fn now_with_wall_offset(&self) -> (Time, WallOffset) {
        self.read_with_wall_offset(Instant::now(), system_us())
    }

    pub fn wall_offset(&self) -> WallOffset {
        self.now_with_wall_offset().1
    }

    /// The instant at which `time` is reached, for a timer. It is now if `time` has passed, and `None` while time is
    /// paused.
    pub fn instant_of(&self, time: Time) -> Option<Instant> {
        let now = Instant::now();
        let wait_us = time.since_us(self.read(now));
        match self.time_scale.borrow().speed {
            ClockSpeed::Slowed(factor) => {
                Some(now + Duration::from_micros(wait_us.saturating_mul(u64::from(factor))))
            }
            ClockSpeed::Paused => (wait_us == 0).then_some(now),
        }
    }

    /// Waits until `time`, even if the time scale changes meanwhile.
    pub async fn sleep_until(&self, time: Time) {
        let mut time_scales = self.time_scales();
        loop {
            let due = self.instant_of(time);
            if due.is_some() && self.now() >= time {
                return;
            }
            tokio::select! {
                () = sleep_until_or_forever(due) => {}
                () = time_scale_changed(&mut time_scales) => {}
            }
        }
    }

    /// The channel of this clock's time scales, for [`time_scale_changed`].
    pub fn time_scales(&self) -> watch::Receiver<TimeScale> {
        self.time_scales.borrow().clone()
    }

    /// The time scale that continues from now at another speed.
    pub fn with_speed(&self, speed: ClockSpeed) -> TimeScale {
        let since = Instant::now();
        self.read(since);
        let before = self.time_scale.borrow();
        let at_us = before.micros_at(since);
        TimeScale {
            since,
            at_us,
            behind_us: (system_us() - at_us - before.skipped_us()).max(0),
            skipped_us: Arc::clone(&before.skipped_us),
            speed,
        }
    }

    /// Whether time is slowed or paused.
    pub fn is_slowed(&self) -> bool {
        self.time_scales.borrow().borrow().speed != ClockSpeed::Slowed(1)
    }

    fn read(&self, instant: Instant) -> Time {
        self.read_at(instant, system_us())
    }

    fn read_at(&self, instant: Instant, system_us: i64) -> Time {
        let mut time_scales = self.time_scales.borrow_mut();
        // If the sender is gone, the last time scale stays in force.
        if time_scales.has_changed().unwrap_or(false) {
            self.time_scale
                .replace(time_scales.borrow_and_update().clone());
        }
        let us = self.time_scale.borrow().read_us(instant, system_us);
        let us = us.max(self.last_us.get());
        self.last_us.set(us);
        Time(us)
    }

    /// The system clock was read after `instant`.
    fn read_with_wall_offset(&self, instant: Instant, system_us: i64) -> (Time, WallOffset) {
        let now = self.read_at(instant, system_us);
        let error_us = system_us - self.wall_offset.get().wall_time(now).0;
        // The thread may have waited for a processor between the two readings, which is no change of either clock.
        let has_changed = error_us < -WALL_TOLERANCE_US
            || error_us > WALL_TOLERANCE_US
                && error_us > WALL_TOLERANCE_US + micros(instant.elapsed());
        if has_changed {
            let offset_ms = (system_us - now.0 + 500).div_euclid(1_000);
            self.wall_offset.set(WallOffset::from_ms(offset_ms));
        }
        (now, self.wall_offset.get())
    }
}

impl Default for ClusterClock {
    fn default() -> ClusterClock {
        ClusterClock::new()
    }
}

/// This moment on the wall clock.
pub fn wall_time() -> WallTime {
    WallTime(system_us())
}

/// Waits until the time scale changes.
pub async fn time_scale_changed(time_scales: &mut watch::Receiver<TimeScale>) {
    if time_scales.changed().await.is_err() {
        // The sender is gone, so it will never change.
        std::future::pending::<()>().await;
    }
}

/// Sleeps until an instant, or forever without one.
pub async fn sleep_until_or_forever(due: Option<Instant>) {
    match due {
        Some(due) => tokio::time::sleep_until(due.into()).await,
        None => std::future::pending().await,
    }
}

fn system_us() -> i64 {
    SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .map_or(0, micros)
}

fn micros(duration: Duration) -> i64 {
    i64::try_from(duration.as_micros()).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR_US: i64 = 3_600_000_000;

    /// A time scale that began a while ago, and its clock.
    fn clock(
        speed: ClockSpeed,
        ago: Duration,
        behind_us: i64,
    ) -> (watch::Sender<TimeScale>, ClusterClock) {
        let now = Instant::now();
        let time_scale = TimeScale {
            since: now
                .checked_sub(ago)
                .expect("a machine that runs for a while"),
            at_us: system_us() - micros(ago) - behind_us,
            behind_us,
            skipped_us: Arc::default(),
            speed,
        };
        let (sender, time_scales) = watch::channel(time_scale);
        (sender, ClusterClock::following(time_scales))
    }

    #[test]
    fn time_never_runs_backwards_even_when_the_system_clock_does() {
        let clock = ClusterClock::new();
        clock.last_us.set(clock.last_us.get() + 5_000_000);
        let first = clock.now();
        assert!(clock.now() >= first);
    }

    /// Reads a clock a second after its time scale began, with the system clock moved by `set_us`. Returns the time that
    /// has passed and the wall offset, in milliseconds.
    fn read_after_a_second(clock: &ClusterClock, set_us: i64) -> (i64, i64) {
        let TimeScale { since, at_us, .. } = *clock.time_scale.borrow();
        let instant = since + Duration::from_secs(1);
        let (now, offset) = clock.read_with_wall_offset(instant, at_us + 1_000_000 + set_us);
        ((now.0 - at_us) / 1_000, offset.as_ms())
    }

    #[test]
    fn a_system_clock_that_is_set_back_moves_only_the_wall_clock() {
        let clock = ClusterClock::new();
        assert_eq!(read_after_a_second(&clock, 700), (1_000, 0));
        assert_eq!(read_after_a_second(&clock, -HOUR_US), (1_000, -3_600_000));
        assert_eq!(read_after_a_second(&clock, 0), (1_000, 0));
    }

    #[test]
    fn all_clocks_skip_the_time_that_one_saw_the_system_clock_skip() {
        let one = ClusterClock::new();
        let other = ClusterClock::following(one.time_scales());
        assert_eq!(read_after_a_second(&one, HOUR_US), (3_601_000, 0));
        // The system clock is corrected before the other clock is read.
        assert_eq!(read_after_a_second(&other, 0), (3_601_000, -3_600_000));
        let paused =
            ClusterClock::following(watch::channel(other.with_speed(ClockSpeed::Paused)).1);
        assert!(paused.now().0 >= one.time_scale.borrow().at_us + HOUR_US);
    }

    #[test]
    fn the_wall_clock_runs_on_while_time_is_paused() {
        let (_turn, clock) = clock(ClockSpeed::Paused, Duration::ZERO, 0);
        assert_eq!(read_after_a_second(&clock, 0), (0, 1_000));
    }

    #[test]
    fn slowed_time_passes_in_proportion_and_timers_wait_as_much_longer() {
        let (_turn, clock) = clock(ClockSpeed::Slowed(100), Duration::from_millis(200), 0);
        let began = clock.time_scale.borrow().at_us;
        let passed_us = clock.now().0 - began;
        let since = clock.time_scale.borrow().since;
        assert!(
            (2_000..=micros(since.elapsed()) / 100).contains(&passed_us),
            "{passed_us}"
        );
        let wait = clock.instant_of(Time(began + 12_000)).unwrap() - since;
        assert!(wait >= Duration::from_millis(1_200), "{wait:?}");
    }

    #[test]
    fn paused_time_fires_only_timers_that_are_already_due() {
        let (_turn, clock) = clock(ClockSpeed::Paused, Duration::from_millis(50), 0);
        let now = clock.now();
        assert_eq!(now.0, clock.time_scale.borrow().at_us);
        assert!(clock.instant_of(now).is_some());
        assert!(clock.instant_of(Time(now.0 + 1)).is_none());
    }

    #[test]
    fn after_slow_motion_time_continues_from_where_it_was() {
        let (turn, clock) = clock(ClockSpeed::Slowed(1), Duration::from_millis(1), HOUR_US);
        let began = Instant::now();
        let before = clock.now();
        // Each reading is rounded to a microsecond.
        let has_not_jumped = || clock.now().0 - before.0 <= micros(began.elapsed()) + 2;
        let is_behind = || system_us() - clock.now().0 > HOUR_US / 2;
        assert!(is_behind(), "it does not jump to the system's time");
        turn.send_replace(clock.with_speed(ClockSpeed::Paused));
        assert!(has_not_jumped());
        turn.send_replace(clock.with_speed(ClockSpeed::Slowed(1)));
        assert!(has_not_jumped());
        assert!(is_behind());
        assert!(clock.now() >= before);
    }

    #[test]
    fn clocks_that_follow_one_time_scale_agree() {
        let (turn, one) = clock(ClockSpeed::Slowed(1), Duration::ZERO, 0);
        turn.send_replace(one.with_speed(ClockSpeed::Slowed(1_000)));
        let other = ClusterClock::following(turn.subscribe());
        let instant = Instant::now();
        assert_eq!(one.read(instant), other.read(instant));
    }
}
