//! What happens to a cluster that runs for weeks: its disk fills, its machine sleeps, and offsets and records expire.

use std::ops::Range;

use klar_base::ids::{Offset, PartitionIndex, Time};
use serde::{Deserialize, Serialize};

use crate::{ClusterSnapshot, EventKind};

/// Smaller logs are not what fills a disk.
const MIN_FILLING_LOG_BYTES: u64 = 16 * 1024 * 1024;
/// The logs fill the disk once less than this multiple of their size is free.
const MIN_FREE_PER_LOG_BYTE: u64 = 2;

/// The space on the volume of the data directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskUsage {
    /// The logs of all brokers.
    pub log_bytes: u64,
    pub free_bytes: u64,
}

impl DiskUsage {
    /// Returns the usage if the logs have taken a third of the space that they could take. It does not go by the disk's
    /// own size, because a disk that other programs have filled says nothing about klar.
    pub fn if_filling(
        log_bytes: u64,
        free_bytes: impl FnOnce() -> Option<u64>,
    ) -> Option<DiskUsage> {
        if log_bytes < MIN_FILLING_LOG_BYTES {
            return None;
        }

        let free_bytes = free_bytes()?;
        (free_bytes < log_bytes.saturating_mul(MIN_FREE_PER_LOG_BYTE)).then_some(DiskUsage {
            log_bytes,
            free_bytes,
        })
    }
}

/// Records that an application wrote, and that were deleted before any application had fetched them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnreadDeletion {
    pub topic: String,
    pub partition: PartitionIndex,
    /// They end at the log's new start.
    pub offsets: Range<Offset>,
    /// When the last of them was appended.
    pub written: Time,
}

impl ClusterSnapshot {
    /// The microseconds between two moments, without those in which the machine slept.
    pub fn awake_us(&self, from: Time, to: Time) -> u64 {
        let overlaps = self
            .sleeps
            .iter()
            .map(|sleep| sleep.end.min(to).since_us(sleep.start.max(from)));
        to.since_us(from).saturating_sub(overlaps.sum())
    }

    /// When the offsets of unused groups have expired, the oldest first.
    pub fn offset_expiries(&self) -> impl Iterator<Item = (&str, Time)> {
        let earlier = self.earlier_offset_expiries.iter();
        let recent = self.events.iter().filter_map(|event| match &event.kind {
            EventKind::OffsetsExpired {
                group,
                has_members: false,
                ..
            } => Some((group.as_str(), event.time)),
            _ => None,
        });
        earlier
            .map(|(group, time)| (group.as_str(), *time))
            .chain(recent)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn logs_fill_a_disk_from_a_third_of_their_room_on() {
        let is_filling = |log_mib: u64, free_mib: u64| {
            DiskUsage::if_filling(log_mib << 20, || Some(free_mib << 20)).is_some()
        };
        assert!(is_filling(100, 199) && is_filling(16, 0));
        assert!(!is_filling(100, 200) && !is_filling(15, 0));
    }

    #[test]
    fn a_sleep_is_left_out_of_the_durations_that_it_overlaps() {
        let snapshot = ClusterSnapshot {
            sleeps: vec![Time(10)..Time(100), Time(110)..Time(200)],
            ..ClusterSnapshot::default()
        };
        let spans = [(0, 5), (5, 105), (0, 205), (50, 105), (200, 230)];
        let awake = spans.map(|(from, to)| snapshot.awake_us(Time(from), Time(to)));
        assert_eq!(awake, [5, 10, 25, 5, 30]);
    }
}
