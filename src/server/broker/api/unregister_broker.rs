//! UnregisterBroker (64): removes a broker that will not come back. A broker that is still running leaves the cluster
//! and stays out until it is restarted.
//!
//! Differs from Apache Kafka: a lone broker answers that it is unregistered and continues, because no other broker
//! could serve.

use klar_base::ids::BrokerId;
use klar_protocol::WireReader;
use klar_protocol::messages::unregister_broker::{
    UnregisterBrokerRequest, UnregisterBrokerResponse,
};
use klar_state::metadata::decide::unregister;

use crate::control::controller::MetadataChangeError;
use crate::control::error_codes::change_error_code_and_message;
use crate::control_steps::controller::write_metadata_records;
use crate::request::{Disposition, HandlerResult, RequestContext};
use crate::state::Broker;

pub(super) fn handle(
    broker: &mut Broker,
    context: &RequestContext,
    reader: &mut WireReader,
) -> HandlerResult {
    let request = UnregisterBrokerRequest::decode(reader, context.version)?;
    let mut response = UnregisterBrokerResponse::default();
    if let Err(change_error) = unregister_broker_by_id(broker, context, BrokerId(request.broker_id))
    {
        let (error, message) = change_error_code_and_message(&change_error);
        response.error_code = context.error_code(error);
        response.error_message = Some(message);
    }
    let parts = context.encode_response(|writer| response.encode(writer, context.version))?;
    Ok(Disposition::Reply(parts))
}

fn unregister_broker_by_id(
    broker: &mut Broker,
    context: &RequestContext,
    id: BrokerId,
) -> Result<(), MetadataChangeError> {
    let records = unregister(broker.control.decision_inputs(&broker.node), id)?;
    if broker.control.is_standalone && id == broker.node.config.id {
        // Removing the only broker would leave no cluster.
        return Ok(());
    }
    let cause = broker.connections.describe_requester(context);
    write_metadata_records(broker, context.now, &records, &cause)?;
    if let Some(controller) = broker.control.controller_mut() {
        controller.sessions.on_unregistered(id);
    }
    Ok(())
}
