//! UnregisterBroker (64): forgets a broker that will not come back. One that lives leaves the cluster and stays out of
//! it until it is started again.
//!
//! Differs from Apache Kafka: a lone broker answers that it is unregistered and continues, because no other broker
//! could serve.

use klar_base::ids::BrokerId;
use klar_state::metadata::decide::unregister;
use klar_wire::Reader;
use klar_wire::messages::unregister_broker::{UnregisterBrokerRequest, UnregisterBrokerResponse};

use super::super::Broker;
use super::super::control::controller::NotDone;
use super::super::dispatch::{Answer, Answered, Asked};
use super::code_of;

pub(super) fn answer(broker: &mut Broker, asked: &Asked, reader: &mut Reader) -> Answered {
    let request = UnregisterBrokerRequest::decode(reader, asked.version)?;
    let mut response = UnregisterBrokerResponse::default();
    if let Err(not_done) = broker.unregister_asked(asked, BrokerId(request.broker_id)) {
        let (error, why) = code_of(&not_done);
        response.error_code = asked.code(error);
        response.error_message = Some(why);
    }
    let parts = asked.reply(|writer| response.encode(writer, asked.version))?;
    Ok(Answer::Reply(parts))
}

impl Broker {
    fn unregister_asked(&mut self, asked: &Asked, id: BrokerId) -> Result<(), NotDone> {
        let records = unregister(self.control.facts(&self.node), id)?;
        if self.control.is_lone && id == self.node.config.id {
            // Without it there is no cluster left to ask.
            return Ok(());
        }
        let cause = self.connections.who(asked);
        self.commit(asked.now, &records, &cause)?;
        if let Some(controller) = self.control.controller_mut() {
            controller.sessions.on_unregistered(id);
        }
        Ok(())
    }
}
