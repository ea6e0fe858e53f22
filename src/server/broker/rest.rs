//! A broker's side of a rest (`rest_agreement`): whether it is quiet, and the timers that stand still meanwhile.
//!
//! A resting broker serves every request as usual, and the timers of clients and logs keep running. Only the timers between
//! brokers are postponed, at each input, so that a rest counts against nobody and can end at any moment. No safety rule depends
//! on these timers.

use klar_base::ids::Time;

use crate::rest_agreement::{QUIET_MS, RestStatus};
use crate::state::Broker;
use crate::timers::{ActivityCounts, CurrentRest};

pub(crate) fn rest_status(broker: &Broker, now: Time) -> RestStatus {
    if broker.timers.rest.is_some() {
        RestStatus::Resting
    } else if is_quiet(broker, now) {
        RestStatus::Quiet
    } else {
        RestStatus::Busy
    }
}

/// Whether nothing has changed for a while, and this broker waits for nothing from the others.
fn is_quiet(broker: &Broker, now: Time) -> bool {
    // Strict mode promises Kafka's timing.
    now >= broker.timers.quiet_from
        && !broker.node.settings.is_strict
        && !broker.control.is_heartbeat_due(now)
        && broker.node.peers.has_only_fetches()
        && broker.replicas.is_replication_settled(&broker.node)
        && broker.control.is_control_settled(&broker.node)
}

pub(crate) fn begin_rest_if_quiet(broker: &mut Broker, now: Time, end: Time) {
    if now < end && is_quiet(broker, now) {
        broker.timers.rest = Some(CurrentRest {
            counted_until: now,
            end,
        });
    }
}

/// Postpones the timers between brokers by the time rested so far. Call it before an input reads or sets one of them.
pub(crate) fn count_rested_time(broker: &mut Broker, now: Time) {
    let Some(rest) = &mut broker.timers.rest else {
        return;
    };
    let rested_us = now.since_us(std::mem::replace(&mut rest.counted_until, now));
    if rested_us == 0 {
        return;
    }

    broker.control.postpone_control_deadlines(now, rested_us);
    broker.node.peers.postpone_peer_deadlines(rested_us);
    // No follower lags, so the partitions need no visit.
    broker.replicas.busy.postpone_idle_followers(now, rested_us);

    let heartbeat = &mut broker.control.registration.due;
    if now < rest.end {
        *heartbeat = heartbeat.plus_us(rested_us);
        broker
            .parked
            .move_peer_fetch_deadlines(|deadline| deadline.plus_us(rested_us));
    } else {
        // Between two rests, the brokers exchange one round of heartbeats and fetches at once.
        *heartbeat = now;
        broker.parked.move_peer_fetch_deadlines(|_| now);
        broker.timers.rest = None;
    }
}

/// Ends a rest, and keeps the broker awake for a while.
pub(crate) fn stay_awake(broker: &mut Broker, now: Time) {
    count_rested_time(broker, now);
    broker.timers.rest = None;
    broker.timers.quiet_from = now.plus_ms(QUIET_MS);
}

/// Wakes the broker if an input has changed anything that concerns the others. Call it after every input.
pub(crate) fn wake_on_activity(broker: &mut Broker, now: Time) {
    let counts = ActivityCounts {
        partition_changes: broker.replicas.partition_changes,
        // The ledger judges a delivery once all replicas have sent a later report, which needs a change at each of them.
        delivery_facts: broker.node.deliveries.recorded_count,
        applied_metadata: broker.control.applied,
    };
    let has_changed = std::mem::replace(&mut broker.timers.activity, counts) != counts;

    if has_changed || broker.timers.rest.is_some() && !is_quiet(broker, now) {
        stay_awake(broker, now);
    }
}
