//! Finds out whether the logs are filling the disk, without a system call for every snapshot.

use std::path::Path;
use std::time::{Duration, Instant};

use klar_model::{ClusterSnapshot, DiskUsage, Durability};

const MEASUREMENT_INTERVAL: Duration = Duration::from_secs(1);
/// After this much has been written or deleted, the free space is measured at once. No later snapshot may follow.
const MAX_UNMEASURED_BYTES: u64 = 4 * 1024 * 1024;

#[derive(Default)]
pub struct DiskWatch {
    last: Option<DiskMeasurement>,
}

#[derive(Clone, Copy)]
struct DiskMeasurement {
    at: Instant,
    log_bytes: u64,
    /// `None` if the system did not report it.
    free_bytes: Option<u64>,
}

impl DiskWatch {
    pub fn filling(&mut self, snapshot: &ClusterSnapshot, dir: &Path) -> Option<DiskUsage> {
        if snapshot.durability == Durability::Memory {
            return None;
        }

        let log_bytes = snapshot.brokers.iter().map(|broker| broker.log_bytes).sum();
        let measure = || Some(klar_os::volume(dir).ok()?.usable);
        DiskUsage::if_filling(log_bytes, || {
            self.free_bytes(Instant::now(), log_bytes, measure)
        })
    }

    fn free_bytes(
        &mut self,
        now: Instant,
        log_bytes: u64,
        measure: impl FnOnce() -> Option<u64>,
    ) -> Option<u64> {
        if let Some(last) = self.last
            && now < last.at + MEASUREMENT_INTERVAL
            && last.log_bytes.abs_diff(log_bytes) < MAX_UNMEASURED_BYTES
        {
            return last.free_bytes;
        }

        let free_bytes = measure();
        self.last = Some(DiskMeasurement {
            at: now,
            log_bytes,
            free_bytes,
        });
        free_bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_disk_is_measured_again_after_a_second_or_a_large_change() {
        let start = Instant::now();
        let mut watch = DiskWatch::default();
        for (ms, log_mib, on_disk, expected) in [
            (0, 20, 1, 1),
            (999, 21, 2, 1),
            (1_000, 21, 3, 3),
            (1_001, 17, 4, 4),
        ] {
            let now = start + Duration::from_millis(ms);
            let free = watch.free_bytes(now, log_mib << 20, || Some(on_disk));
            assert_eq!(free, Some(expected), "{ms}");
        }
    }
}
