//! The steps of the persister that need the controller or the peer connections.

use klar_base::ids::Time;
use klar_model::SHARE_STATE_TOPIC;

use super::internal_topics::ensure_internal_topic;
use crate::coordinators::lookup::SHARE_STATE_INTERNAL_TOPIC;
use crate::effect::{BrokerEffect, PeerChannel};
use crate::peers::PeerRequestPurpose;
use crate::state::Broker;

const TOPIC_CREATION_BACKOFF_MS: i64 = 200;

/// Creates `__share_group_state` if a request waits for it. Call it before the controller's pending work.
pub(crate) fn create_share_state_topic_if_needed(broker: &mut Broker, now: Time) {
    let persister = &mut broker.share_persister;
    if persister.has_requests()
        && persister.next_topic_creation <= now
        && broker.node.image.topic_by_name(SHARE_STATE_TOPIC).is_none()
    {
        persister.next_topic_creation = now.plus_ms(TOPIC_CREATION_BACKOFF_MS);
        // No request waits for this change of the metadata.
        let wrote_before = broker.wrote_metadata;
        ensure_internal_topic(broker, now, None, &SHARE_STATE_INTERNAL_TOPIC);
        broker.wrote_metadata = wrote_before;
    }
}

/// Sends what is queued for share coordinators. Call it last after every input, so that a request carries all it can.
pub(crate) fn send_share_state_requests(broker: &mut Broker, now: Time) {
    let (node, persister) = (&mut broker.node, &mut broker.share_persister);
    if persister.has_requests() {
        let channel = PeerChannel::ShareState;
        for to in node.peers.peers_in_flight_on(channel) {
            // A fenced broker coordinates nothing any more, so waiting for its response would only delay the retry.
            if to != node.config.id
                && node.image.broker(to).is_none_or(|broker| broker.fenced)
                && let Some(PeerRequestPurpose::ShareState(_, keys)) =
                    node.peers.cancel_peer_request(to, channel)
            {
                node.effects.push(BrokerEffect::Disconnect { to, channel });
                persister.on_share_state_request_failed(now, &keys);
            }
        }
    }
    persister.send_ready_requests(node, now);
}
