//! Independent streams of random numbers from one seed.
//!
//! Each has one purpose, so that an extra draw from one does not change the others: a fault taken out of a schedule
//! does not change what clients write.

use rand::rngs::SmallRng;
use rand::{RngExt as _, SeedableRng as _};

/// The streams of one run.
#[derive(Debug)]
pub(super) struct RngStreams {
    pub workload: SmallRng,
    pub disk: SmallRng,
    pub brokers: SmallRng,
}

/// Derives the stream for one `purpose` from a seed.
pub(super) fn stream(seed: u64, purpose: u64) -> SmallRng {
    // The golden ratio keeps purposes of neighbouring seeds apart.
    SmallRng::seed_from_u64(seed ^ purpose.wrapping_mul(0x9e37_79b9_7f4a_7c15))
}

impl RngStreams {
    pub fn new(seed: u64) -> RngStreams {
        RngStreams {
            workload: stream(seed, 1),
            disk: stream(seed, 3),
            brokers: stream(seed, 4),
        }
    }
}

/// A random number from `low` to `high`, inclusive. If `high` is below `low`, the result is `low`.
pub(super) fn between(random: &mut SmallRng, (low, high): (u64, u64)) -> u64 {
    random.random_range(low..=high.max(low))
}
