//! UnregisterBroker (64): forgets a broker that will not come back. One that lives leaves the cluster and stays out of
//! it until it is started again.
//!
//! Differs from Apache Kafka: a lone broker answers that it is unregistered and continues, because no other broker
//! could serve.

use crate::control::controller::NotDone;
use crate::control::error_codes::code_of;
use crate::control_steps::controller::commit;
use crate::request::{Answer, Answered, Asked};
use crate::state::Broker;
use klar_base::ids::BrokerId;
use klar_state::metadata::decide::unregister;
use klar_wire::Reader;
use klar_wire::messages::unregister_broker::{UnregisterBrokerRequest, UnregisterBrokerResponse};

pub(super) fn answer(broker: &mut Broker, asked: &Asked, reader: &mut Reader) -> Answered {
    let request = UnregisterBrokerRequest::decode(reader, asked.version)?;
    let mut response = UnregisterBrokerResponse::default();
    if let Err(not_done) = unregister_asked(broker, asked, BrokerId(request.broker_id)) {
        let (error, why) = code_of(&not_done);
        response.error_code = asked.code(error);
        response.error_message = Some(why);
    }
    let parts = asked.reply(|writer| response.encode(writer, asked.version))?;
    Ok(Answer::Reply(parts))
}

fn unregister_asked(broker: &mut Broker, asked: &Asked, id: BrokerId) -> Result<(), NotDone> {
    let records = unregister(broker.control.facts(&broker.node), id)?;
    if broker.control.is_lone && id == broker.node.config.id {
        // Without it there is no cluster left to ask.
        return Ok(());
    }
    let cause = broker.connections.who(asked);
    commit(broker, asked.now, &records, &cause)?;
    if let Some(controller) = broker.control.controller_mut() {
        controller.sessions.on_unregistered(id);
    }
    Ok(())
}
