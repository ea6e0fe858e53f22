//! Runs an operation on the group coordinator, writes its records, and responds to the members that wait for it.

use std::sync::Arc;

use super::waits::{deliver, refuse_waiting};
use crate::coordinators::finding::found_here;
use crate::coordinators::group_config::group_config;
use crate::coordinators::groups::{NotHere, tell_group_news};
use crate::coordinators::waits::Gate;
use crate::coordinators::writing::may_write;
use crate::request::Asked;
use crate::state::Broker;
use klar_base::ids::{ConnectionId, Time};
use klar_inspect::EventKind;
use klar_state::group::{Caller, MAX_TEXT_BYTES, OFFSETS_TOPIC, Refusal, Reply, Shard, Turn};
use klar_wire::ApiKey;

/// The partition a group belongs to, if this broker coordinates it.
pub(crate) fn coordinated(broker: &Broker, asked: &Asked, group: &str) -> Result<i32, NotHere> {
    // Consumers without a group could always commit under the empty name, as in Kafka.
    let nameless = matches!(
        asked.api,
        ApiKey::OffsetCommit | ApiKey::OffsetFetch | ApiKey::DescribeGroups | ApiKey::DeleteGroups
    );
    if (group.is_empty() && !nameless) || group.len() > MAX_TEXT_BYTES {
        return Err(Refusal::InvalidGroupId.into());
    }
    found_here(
        &broker.node,
        &broker.replicas,
        &broker.groups.led,
        asked,
        group,
    )
}

/// Carries a verb out on the groups of a partition, and what it came to. Returns the reply to the one who asked,
/// unless that comes later, and what must be committed first.
pub(crate) fn on_shard(
    broker: &mut Broker,
    asked: &Asked,
    index: i32,
    writes: bool,
    verb: impl FnOnce(&mut Shard, &Caller) -> Turn,
) -> Result<(Option<Reply>, Gate), Refusal> {
    use rand::Rng as _;
    if writes && !may_write(&broker.replicas, &broker.groups.led, index) {
        return Err(Refusal::NotAvailable);
    }
    let fresh = broker.node.random.random();
    let connection = broker.connections.get(asked.connection);
    let client_id = connection.map(|c| c.client_id().to_owned());
    let host = connection.map(|c| format!("/{}", c.facts.peer.ip().to_canonical()));
    let caller = Caller {
        now: asked.now,
        connection: asked.connection,
        client_id: client_id.as_deref().unwrap_or_default(),
        client_host: host.as_deref().unwrap_or_default(),
        fresh,
        topics: &broker.node.image,
    };
    let coordinator = broker.groups.led.by_partition.get_mut(&index);
    let coordinator = coordinator.ok_or(Refusal::NotCoordinator)?;
    let turn = verb(&mut coordinator.shard, &caller);
    carry_turn_out(broker, asked.now, index, turn, Some(asked.connection))
}

fn carry_turn_out(
    broker: &mut Broker,
    now: Time,
    index: i32,
    turn: Turn,
    asks: Option<ConnectionId>,
) -> Result<(Option<Reply>, Gate), Refusal> {
    let written =
        broker
            .groups
            .write_groups(&mut broker.node, &mut broker.replicas, now, index, &turn);
    let Turn { replies, news, .. } = turn;
    if let Err(why) = &written {
        on_write_failed(broker, now, index, why);
    }
    for one in news {
        tell_group_news(&mut broker.node, one);
    }
    let Some(coordinator) = broker.groups.led.by_partition.get(&index) else {
        return Err(Refusal::NotCoordinator);
    };
    let gate = Gate::of(coordinator, 0);
    let mut own = None;
    for (to, reply) in replies {
        match written {
            Ok(()) if asks == Some(to) => own = Some(reply),
            Ok(()) => deliver(broker, now, to, reply, gate),
            Err(_) => refuse_waiting(broker, to, Refusal::NotAvailable),
        }
    }
    broker.groups.led.restless = true;
    broker.groups.unshown = true;
    match written {
        Ok(()) => Ok((own, gate)),
        Err(_) => Err(Refusal::NotAvailable),
    }
}

/// The decision is not in the log, so it must not count: the partition is read again.
fn on_write_failed(broker: &mut Broker, now: Time, index: i32, why: &str) {
    let path = format!("{OFFSETS_TOPIC}-{index}");
    let cause = format!("its groups could not be written down and are read again: {why}");
    broker.node.note(EventKind::StorageFailed { path, cause });
    let config = group_config(&broker.node);
    let before = broker.groups.led.read_again(now, index, Shard::new(config));
    let waiting = before.map(|mut shard| shard.end().replies);
    for (to, _) in waiting.unwrap_or_default() {
        refuse_waiting(broker, to, Refusal::NotAvailable);
    }
}

/// Starts to coordinate the partitions that this broker leads now, and gives up those it does not lead any more.
fn align_coordinators(broker: &mut Broker, now: Time) {
    for mut shard in broker.groups.led.resign(&broker.replicas) {
        for (to, _) in shard.end().replies {
            refuse_waiting(broker, to, Refusal::NotCoordinator);
        }
        broker.groups.unshown = true;
    }
    let image = broker.node.image.topic_named(OFFSETS_TOPIC);
    let topic = image.and_then(|image| broker.replicas.topics.get(&image.id));
    let Some(topic) = topic else {
        return;
    };
    let config = group_config(&broker.node);
    let led = &mut broker.groups.led;
    led.take_up(topic, || Shard::new(Arc::clone(&config)));
    for coordinator in led.by_partition.values_mut() {
        coordinator.shard.set_config(Arc::clone(&config));
        // What brought this broker here may have been a topic that was made or is gone.
        coordinator.shard.topics_changed();
    }
    broker.groups.load_groups(
        &mut broker.node,
        &mut broker.replicas,
        &mut broker.waits,
        now,
    );
}

/// What every verb does for groups at its end.
pub(crate) fn drive_groups(broker: &mut Broker, now: Time) {
    if std::mem::take(&mut broker.groups.led.stale) {
        align_coordinators(broker, now);
        broker.waits.retry = true;
    }
    broker.groups.load_groups(
        &mut broker.node,
        &mut broker.replicas,
        &mut broker.waits,
        now,
    );
    forget_gone_topics(broker, now);
    broker.groups.led.plan_wakeup();
}

/// What time does to groups.
pub(crate) fn tick_groups(broker: &mut Broker, now: Time) {
    for index in broker.groups.led.on_tick(now) {
        if !may_write(&broker.replicas, &broker.groups.led, index) {
            // Members are not thrown out while nobody can write that they are.
            broker.groups.led.retry_later(now);
            continue;
        }
        if let Some(coordinator) = broker.groups.led.by_partition.get_mut(&index) {
            let turn = coordinator.shard.on_tick(now, &broker.node.image);
            // Whoever waited has been told.
            let _told = carry_turn_out(broker, now, index, turn, None);
        }
    }
}

fn forget_gone_topics(broker: &mut Broker, now: Time) {
    if broker.groups.topics_gone.is_empty() {
        return;
    }
    let gone = std::mem::take(&mut broker.groups.topics_gone);
    let indexes: Vec<i32> = broker.groups.led.by_partition.keys().copied().collect();
    for index in indexes {
        if !may_write(&broker.replicas, &broker.groups.led, index) {
            continue;
        }
        if let Some(coordinator) = broker.groups.led.by_partition.get_mut(&index) {
            let turn = coordinator.shard.forget_topics(&gone);
            let _told = carry_turn_out(broker, now, index, turn, None);
        }
    }
}
