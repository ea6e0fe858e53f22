//! A broker's requests to itself. The rig fails if one of them needs a socket.

use klar_base::ids::ConnectionId;
use klar_broker::effect::PeerChannel;
use klar_broker::internals::{CHANNELS, loopback_channel, loopback_connection};
use klar_model::Durability;

use crate::rig::TestBroker;

/// A broker that has asked itself for producer ids. The block is written, and the response waits for the sync.
fn waiting_broker() -> TestBroker {
    let mut rig = TestBroker::with(Durability::Batch, &[]);
    rig.auto_flush = false;
    rig.broker.request_producer_ids_by_loopback(rig.now);
    assert!(!rig.broker.is_own_control_channel_free());

    rig.broker.on_tick(rig.now);
    rig.execute_effects();
    assert!(is_parked(&rig));
    assert!(!rig.flushes.is_empty());
    rig
}

fn is_parked(rig: &TestBroker) -> bool {
    let connection = loopback_connection(PeerChannel::Control);
    rig.broker.wait_reason(connection).is_some()
}

#[test]
fn a_loopback_request_gets_its_response_once_it_is_durable() {
    let mut rig = waiting_broker();
    assert!(!rig.broker.has_producer_ids());

    rig.auto_flush = true;
    rig.flush(Ok(()));
    assert!(rig.broker.is_own_control_channel_free());
    assert!(rig.broker.has_producer_ids());
}

#[test]
fn a_loopback_request_times_out() {
    let mut rig = waiting_broker();
    rig.broker.on_tick(rig.now.plus_ms(60_000));
    assert!(!is_parked(&rig));
    assert!(rig.broker.is_own_control_channel_free());
    rig.broker.check_invariants();
}

#[test]
fn only_loopback_connections_map_to_channels() {
    for channel in CHANNELS {
        assert_eq!(
            loopback_channel(loopback_connection(channel)),
            Some(channel)
        );
    }
    assert_eq!(loopback_channel(ConnectionId(1)), None);
    assert_eq!(loopback_channel(ConnectionId(u64::MAX - 10)), None);
}
