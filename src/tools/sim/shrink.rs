//! Shrinks a failing schedule while it keeps failing in the same way.
//!
//! It removes faults first, in halves and then one by one, then clients, and then shortens the run. The result is small
//! enough for a person to read.

use crate::schedule::{ScheduledFault, SimSchedule};

/// Shrinks `schedule` as long as `fails` returns true, calling it at most `tries` times.
pub fn shrink(
    schedule: &SimSchedule,
    mut tries: u32,
    mut fails: impl FnMut(&SimSchedule) -> bool,
) -> SimSchedule {
    let mut best = schedule.clone();
    let mut attempt = |best: &mut SimSchedule, smaller: SimSchedule| {
        if tries == 0 || smaller == *best {
            return false;
        }
        tries -= 1;
        let smaller_fails = fails(&smaller);
        if smaller_fails {
            *best = smaller;
        }
        smaller_fails
    };
    loop {
        let before = best.clone();
        remove_faults(&mut best, &mut attempt);
        for index in (0..best.clock_jumps.len()).rev() {
            let mut smaller = best.clone();
            smaller.clock_jumps.remove(index);
            attempt(&mut best, smaller);
        }
        for index in (0..best.writers.len()).rev() {
            let mut smaller = best.clone();
            smaller.writers.remove(index);
            attempt(&mut best, smaller);
        }
        for index in (0..best.readers.len()).rev() {
            let mut smaller = best.clone();
            smaller.readers.remove(index);
            attempt(&mut best, smaller);
        }
        for index in (0..best.transactors.len()).rev() {
            let mut smaller = best.clone();
            smaller.transactors.remove(index);
            attempt(&mut best, smaller);
        }
        for index in (0..best.share_consumers.len()).rev() {
            let mut smaller = best.clone();
            smaller.share_consumers.remove(index);
            attempt(&mut best, smaller);
        }
        // Remove members from the end, because faults refer to them by index.
        while let Some(fewer) = best.without_last_member() {
            if !attempt(&mut best, fewer) {
                break;
            }
        }
        if best.topics.len() > 1 {
            let mut smaller = best.clone();
            smaller.topics.pop();
            attempt(&mut best, smaller);
        }
        for index in 0..best.topics.len() {
            let mut smaller = best.clone();
            smaller.topics[index].partitions = 1;
            attempt(&mut best, smaller);
        }
        shorten_run(&mut best, &mut attempt);
        if best == before {
            return best;
        }
    }
}

type ShrinkAttempt<'a> = dyn FnMut(&mut SimSchedule, SimSchedule) -> bool + 'a;

/// Takes faults away, many at once and then fewer.
fn remove_faults(best: &mut SimSchedule, attempt: &mut ShrinkAttempt<'_>) {
    let mut chunk = best.faults.len().div_ceil(2);
    while chunk > 0 {
        let mut start = 0;
        while start < best.faults.len() {
            let end = (start + chunk).min(best.faults.len());
            let mut smaller = best.clone();
            smaller.faults.drain(start..end);
            if !attempt(best, smaller) {
                start = end;
            }
        }
        chunk /= 2;
    }
}

/// Ends the run sooner.
fn shorten_run(best: &mut SimSchedule, attempt: &mut ShrinkAttempt<'_>) {
    let last_ms = |faults: &[ScheduledFault]| faults.last().map_or(0, |planned| planned.at_ms);
    for length_ms in [
        last_ms(&best.faults) + 200,
        best.length_ms / 2,
        best.length_ms * 3 / 4,
    ] {
        if length_ms < best.length_ms && length_ms > last_ms(&best.faults) {
            let mut smaller = best.clone();
            smaller.length_ms = length_ms;
            attempt(best, smaller);
        }
    }
}

#[cfg(test)]
mod tests {
    use klar_base::ids::BrokerId;

    use super::*;
    use crate::schedule::SimFault;

    #[test]
    fn only_what_matters_is_left() {
        let mut schedule = SimSchedule::new(1, "test");
        let kill = |at_ms| ScheduledFault {
            at_ms,
            fault: SimFault::Kill {
                broker: BrokerId(1),
                down_ms: at_ms,
            },
        };
        schedule.faults = (1..40).map(kill).collect();
        let needs = |schedule: &SimSchedule| {
            let has = |at_ms| schedule.faults.contains(&kill(at_ms));
            has(7) && has(31)
        };
        let small = shrink(&schedule, 1_000, needs);
        assert_eq!(small.faults, [kill(7), kill(31)]);
        assert!((32..=231).contains(&small.length_ms), "{small:?}");
    }
}
