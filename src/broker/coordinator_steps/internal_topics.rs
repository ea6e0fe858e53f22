//! Creates `__consumer_offsets` and `__transaction_state` when a client first needs a coordinator.

use crate::control_steps::controller::commit;
use crate::coordinators::finding::InternalTopic;
use crate::request::Asked;
use crate::state::Broker;
use klar_state::metadata::decide::create_topic;

/// Makes an internal topic unless it is there.
pub(crate) fn make_internal_topic(broker: &mut Broker, asked: &Asked, topic: &InternalTopic) {
    if broker.node.image.topic_named(topic.name).is_some() {
        return;
    }
    // Nobody adds replicas later: whoever asks while the cluster starts must not get a topic of one replica.
    let registered = broker.node.image.brokers().count();
    let wanted = broker.node.number(topic.replication_factor);
    let possible = i64::try_from(registered.max(1)).unwrap_or(1);
    let expected = i64::try_from(broker.node.config.voters.len()).unwrap_or(i64::MAX);
    if possible < wanted.min(expected) {
        return;
    }
    let planned = topic.planned(&broker.node, wanted, possible);
    if !broker.control.is_controller() {
        return broker
            .control
            .ask_for_topic(&broker.node, asked.now, &planned);
    }
    let facts = broker.control.facts(&broker.node);
    if facts.image.topic_named(topic.name).is_some() {
        // It is written and not committed yet.
        return;
    }
    let id = broker.node.fresh_topic_id();
    if let Ok(records) = create_topic(broker.control.facts(&broker.node), &planned, id) {
        let who = broker.connections.who(asked);
        let cause = format!("a {}'s coordinator is {who}", topic.about);
        // What cannot be written now is tried again by the next one who asks.
        let _written = commit(broker, asked.now, &records, &cause);
    }
}
