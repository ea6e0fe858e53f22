//! A broker's clock, and the time scale that all clocks of one cluster follow.
//!
//! Time never runs backwards within one clock, clocks that follow one time scale agree, and any moment can be waited
//! for. At full speed the clock runs by the monotonic clock and follows a system clock that is set ahead, but not one
//! that is set back. When slowed or paused, it ignores the system clock and falls behind; [`ClusterClock::behind_us`]
//! says how far.

use std::cell::{Cell, RefCell};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use klar_base::ids::Time;
use tokio::sync::watch;

/// If the system clock is further ahead than this, it was set or the machine slept, and the clock jumps to it.
const FOLLOW_AHEAD_US: i64 = 1_000_000;

/// How cluster time passes from a given instant on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TimeScale {
    since: Instant,
    /// The cluster time at `since`, in microseconds since the Unix epoch.
    at_us: i64,
    /// How far that is behind the system's clock, microseconds.
    behind_us: i64,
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
    time_scale: Cell<TimeScale>,
    last_us: Cell<i64>,
}

impl TimeScale {
    /// Real time, from now on.
    pub fn real_time() -> TimeScale {
        TimeScale {
            since: Instant::now(),
            at_us: system_us(),
            behind_us: 0,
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
}

impl ClusterClock {
    /// An independent clock in real time.
    pub fn new() -> ClusterClock {
        ClusterClock::following(watch::channel(TimeScale::real_time()).1)
    }

    /// A clock that follows the time scales sent on this channel.
    pub fn following(time_scales: watch::Receiver<TimeScale>) -> ClusterClock {
        let time_scale = *time_scales.borrow();
        ClusterClock {
            time_scales: RefCell::new(time_scales),
            time_scale: Cell::new(time_scale),
            last_us: Cell::new(time_scale.at_us),
        }
    }

    /// This moment.
    pub fn now(&self) -> Time {
        self.read(Instant::now())
    }

    /// The instant at which `time` is reached, for a timer. It is now if `time` has passed, and `None` while time is
    /// paused.
    pub fn instant_of(&self, time: Time) -> Option<Instant> {
        let now = Instant::now();
        let wait_us = time.since_us(self.read(now));
        match self.time_scale.get().speed {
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
        let at_us = self.read(since).0;
        TimeScale {
            since,
            at_us,
            behind_us: (system_us() - at_us).max(0),
            speed,
        }
    }

    /// Whether time is slowed or paused.
    pub fn is_slowed(&self) -> bool {
        self.time_scales.borrow().borrow().speed != ClockSpeed::Slowed(1)
    }

    /// How many microseconds the clock is behind the system's because time was slowed or paused.
    pub fn behind_us(&self) -> i64 {
        let now = self.now();
        match self.time_scale.get() {
            // In real time the clock follows the system's at a constant distance.
            TimeScale {
                speed: ClockSpeed::Slowed(1),
                behind_us,
                ..
            } => behind_us,
            _ => (system_us() - now.0).max(0),
        }
    }

    fn read(&self, instant: Instant) -> Time {
        let mut time_scales = self.time_scales.borrow_mut();
        // If the sender is gone, the last time scale stays in force.
        if time_scales.has_changed().unwrap_or(false) {
            self.time_scale.set(*time_scales.borrow_and_update());
        }
        let time_scale = self.time_scale.get();
        let mut us = time_scale.micros_at(instant);
        if time_scale.speed == ClockSpeed::Slowed(1) {
            let wall_us = system_us() - time_scale.behind_us;
            if wall_us - us > FOLLOW_AHEAD_US {
                us = wall_us;
                self.time_scale.set(TimeScale {
                    since: instant,
                    at_us: us,
                    ..time_scale
                });
            }
        }
        let us = us.max(self.last_us.get());
        self.last_us.set(us);
        Time(us)
    }
}

impl Default for ClusterClock {
    fn default() -> ClusterClock {
        ClusterClock::new()
    }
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

    #[test]
    fn a_clock_behind_the_systems_follows_it() {
        let clock = ClusterClock::new();
        let time_scale = clock.time_scale.get();
        let at_us = time_scale.at_us - 60_000_000;
        clock.time_scale.set(TimeScale {
            at_us,
            ..time_scale
        });
        clock.last_us.set(at_us);
        assert!(clock.now().0 >= time_scale.at_us);
    }

    #[test]
    fn slowed_time_passes_in_proportion_and_timers_wait_as_much_longer() {
        let (_turn, clock) = clock(ClockSpeed::Slowed(100), Duration::from_millis(200), 0);
        let began = clock.time_scale.get().at_us;
        let passed_us = clock.now().0 - began;
        let since = clock.time_scale.get().since;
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
        assert_eq!(now.0, clock.time_scale.get().at_us);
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
        assert!(
            clock.behind_us() >= HOUR_US,
            "it does not jump to the system's time"
        );
        turn.send_replace(clock.with_speed(ClockSpeed::Paused));
        assert!(has_not_jumped());
        turn.send_replace(clock.with_speed(ClockSpeed::Slowed(1)));
        assert!(has_not_jumped());
        assert!(clock.behind_us() >= HOUR_US);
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
