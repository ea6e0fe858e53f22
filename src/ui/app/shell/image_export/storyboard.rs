//! Chooses the recorded snapshots that show a failover, and how long each stays on screen.
//!
//! A failover may take a quarter of a second or a minute. The animation is about equally long either way: it pauses
//! whenever a stage is reached, and shows a few snapshots in between.

use std::collections::BTreeMap;

use klar_diagnosis::failover::{Failover, FailoverCause};
use klar_query::replicas::is_up;
use klar_source::recording::SnapshotRecording;

/// How much cluster time is shown before the fault and after the last stage.
const MARGIN_MS: i64 = 1_000;
/// The most frames before the first stage, between two stages, and after the last. It bounds the size of the file.
const MAX_FRAMES_BETWEEN_STAGES: usize = 7;
const FRAME_MS: u16 = 400;
/// Time to take in the healthy cluster.
const FIRST_FRAME_MS: u16 = 1_500;
/// Long enough to read the sentence about a stage.
const STAGE_MS: u16 = 2_500;
/// The pause before the animation repeats.
const LAST_FRAME_MS: u16 = 4_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StoryboardFrame {
    /// The snapshot's index in the recording.
    pub index: usize,
    pub hold_ms: u16,
}

/// Returns no frames if the recording does not reach back to the failover.
pub fn plan(recording: &SnapshotRecording, failover: &Failover) -> Vec<StoryboardFrame> {
    let began = failover.began();
    if recording.index_at(began).is_none() {
        return Vec::new();
    }
    let steps = failover.steps.iter();
    let reported = steps.filter_map(|step| recording.time_of_event(step.event?));
    let ended = reported.clone().max().unwrap_or(began);
    let mut stages: Vec<usize> = reported.filter_map(|at| recording.index_at(at)).collect();
    let first = recording.index_at(began.plus_ms(-MARGIN_MS)).unwrap_or(0);
    let last = recording
        .index_at(ended.plus_ms(MARGIN_MS))
        .unwrap_or(first);
    let unsettled = stages.first().map_or(0..0, |kill| {
        *kill..first_with_broker_down(recording, failover, *kill)
    });
    stages
        .iter_mut()
        .for_each(|index| *index = unsettled.end.max(*index));
    let mut frames = frames_between(first, &stages, last);
    frames.retain(|frame| !unsettled.contains(&frame.index));
    frames
}

/// A kill is reported a moment before the broker's thread has ended. Returns the first snapshot from `kill` on that
/// shows the broker as down, or `kill` itself for any other fault.
fn first_with_broker_down(
    recording: &SnapshotRecording,
    failover: &Failover,
    kill: usize,
) -> usize {
    let is_down = |index: &usize| {
        let snapshot = recording.snapshot(*index);
        snapshot.is_some_and(|one| {
            one.broker(failover.broker)
                .is_some_and(|broker| !is_up(&broker.state))
        })
    };
    let mut candidates = (kill..recording.len()).take(MAX_FRAMES_BETWEEN_STAGES);
    let found = candidates.find(is_down);
    found
        .filter(|_| failover.cause == FailoverCause::Killed)
        .unwrap_or(kill)
}

fn frames_between(first: usize, stages: &[usize], last: usize) -> Vec<StoryboardFrame> {
    let mut holds = BTreeMap::from([(first, FIRST_FRAME_MS)]);
    holds.extend(stages.iter().map(|index| (*index, STAGE_MS)));
    holds.insert(last, LAST_FRAME_MS);
    let fixed: Vec<usize> = holds.keys().copied().collect();
    for (from, to) in fixed.iter().zip(&fixed[1..]) {
        let stride = (to - from).div_ceil(MAX_FRAMES_BETWEEN_STAGES + 1);
        let between = (*from..*to).step_by(stride).skip(1);
        holds.extend(between.map(|index| (index, FRAME_MS)));
    }
    let frame = |(index, hold_ms)| StoryboardFrame { index, hold_ms };
    holds.into_iter().map(frame).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_stage_is_held_however_long_the_failover_took() {
        for stages in [[1, 2, 2], [30, 37, 39], [30, 55, 4_000]] {
            let last = stages[2] + 30;
            let frames = frames_between(0, &stages, last);
            let hold = |index| {
                frames
                    .iter()
                    .find(|one| one.index == index)
                    .unwrap()
                    .hold_ms
            };
            assert_eq!(stages.map(hold), [STAGE_MS; 3]);
            assert_eq!((hold(0), hold(last)), (FIRST_FRAME_MS, LAST_FRAME_MS));
            assert!(frames.len() <= 5 + 4 * MAX_FRAMES_BETWEEN_STAGES);
        }
        assert_eq!(frames_between(7, &[7], 7).len(), 1);
    }
}
