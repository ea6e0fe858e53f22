//! The step of the persister that needs the controller.

use klar_base::ids::Time;
use klar_model::SHARE_STATE_TOPIC;

use super::internal_topics::ensure_internal_topic;
use crate::coordinators::lookup::SHARE_STATE_INTERNAL_TOPIC;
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
