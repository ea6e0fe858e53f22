//! What requests wait for, and how long they take.

use klar_model::{ProducerSnapshot, WaitReason};

use crate::format;

/// A duration in a few characters: `42 µs`, `1.4 ms`, `500 ms`, `4.2 s`, `12 min`.
pub fn duration_text(us: u64) -> String {
    match us {
        0..100 => format!("{us} µs"),
        100..1_000_000 => format::milliseconds(us),
        1_000_000..60_000_000 => format!("{:.1} s", us as f64 / 1e6),
        _ => format!("{} min", format::count(us / 60_000_000)),
    }
}

/// The number of records that a producer has sent and that are neither acknowledged nor failed yet.
pub fn waiting_records(producer: &ProducerSnapshot) -> u64 {
    producer
        .sent
        .saturating_sub(producer.acked + producer.failed)
}

/// What a request waits for, in words.
pub fn wait_reason_text(what: WaitReason) -> &'static str {
    match what {
        WaitReason::Answer => "awaiting a response",
        WaitReason::Records => "waiting for records",
        WaitReason::Replicas => "waiting for replicas",
        WaitReason::Durability => "waiting for the disk or the quorum",
        WaitReason::Controller => "waiting for the controller",
        WaitReason::Group => "waiting for the other group members",
        WaitReason::Coordinator => "waiting for the group coordinator",
        WaitReason::Joining => "waiting for the broker to catch up with the metadata",
    }
}
