//! DescribeClientQuotas (48) and AlterClientQuotas (49): quotas of users, client ids and IP addresses.
//!
//! Differs from Apache Kafka: `controller_mutation_rate` and `connection_creation_rate` are stored and described, but
//! not enforced. An address has to be numeric, not a host name.

use std::collections::BTreeSet;

use klar_model::QuotaEntity;
use klar_protocol::messages::alter_client_quotas;
use klar_protocol::messages::describe_client_quotas::{
    self, ComponentData, DescribeClientQuotasRequest, DescribeClientQuotasResponse, EntityData,
    EntryData, ValueData,
};
use klar_protocol::{ErrorCode, WireReader};
use klar_state::metadata::decide::{ControllerError, QUOTA_ENTITIES, alter_quotas};

use crate::control::controller::MetadataChangeError;
use crate::control::error_codes::change_error_code_and_message;
use crate::control_steps::controller::write_metadata_records;
use crate::request::{Disposition, HandlerResult, RequestContext, check_nested_entry_count};
use crate::state::Broker;

/// The match types of a filter component: an exact name, the default entity, or any name.
const MATCH_EXACT: i8 = 0;
const MATCH_DEFAULT: i8 = 1;
const MATCH_ANY: i8 = 2;

pub(super) fn handle_describe_client_quotas(
    broker: &mut Broker,
    context: &RequestContext,
    reader: &mut WireReader,
) -> HandlerResult {
    let request = DescribeClientQuotasRequest::decode(reader, context.version)?;
    check_nested_entry_count([request.components.len()])?;
    let mut response = DescribeClientQuotasResponse::default();
    match check_filter(&request.components) {
        Err((error, message)) => {
            response.error_code = context.error_code(error);
            response.error_message = Some(message);
            response.entries = None;
        }
        Ok(()) => {
            let quotas = broker.node.image.clients().quotas();
            let found = quotas.filter(|(entity, _)| matches_filter(&request, entity));
            let found = found.map(|(entity, quotas)| EntryData {
                entity: entity.iter().map(entity_data).collect(),
                values: quotas
                    .iter()
                    .map(|(key, value)| ValueData {
                        key: key.clone(),
                        value: (*value).into(),
                    })
                    .collect(),
            });
            response.entries = Some(found.collect());
        }
    }
    let parts = context.encode_response(|writer| response.encode(writer, context.version))?;
    Ok(Disposition::Reply(parts))
}

fn entity_data((kind, name): (&String, &Option<String>)) -> EntityData {
    describe_client_quotas::EntityData {
        entity_type: kind.clone(),
        entity_name: name.clone(),
    }
}

fn check_filter(components: &[ComponentData]) -> Result<(), (ErrorCode, String)> {
    let mut seen = BTreeSet::new();
    for component in components {
        let kind = component.entity_type.as_str();
        let refuse = |message: String| Err((ErrorCode::InvalidRequest, message));
        if !QUOTA_ENTITIES.contains(&kind) {
            let message = format!("Unsupported entity type {kind}");
            return Err((ErrorCode::UnsupportedVersion, message));
        }
        if !seen.insert(kind) {
            return refuse(format!(
                "Entity type {kind} cannot appear more than once in the filter."
            ));
        }
        if !matches!(
            component.match_type,
            MATCH_EXACT | MATCH_DEFAULT | MATCH_ANY
        ) {
            return refuse(format!("Unexpected match type {}", component.match_type));
        }
    }
    if seen.contains("ip") && seen.len() > 1 {
        Err((
            ErrorCode::InvalidRequest,
            "Invalid entity filter component combination. IP filter component should not be used with user or \
             clientId filter component."
                .to_owned(),
        ))
    } else {
        Ok(())
    }
}

fn matches_filter(request: &DescribeClientQuotasRequest, entity: &QuotaEntity) -> bool {
    let accepts = |component: &ComponentData| match entity.get(&component.entity_type) {
        None => false,
        Some(name) => match component.match_type {
            MATCH_EXACT => name.is_some() && *name == component.r#match,
            MATCH_DEFAULT => name.is_none(),
            _ => true,
        },
    };
    let whole = entity.len() == request.components.len();
    request.components.iter().all(accepts) && (whole || !request.strict)
}

pub(super) fn handle_alter_client_quotas(
    broker: &mut Broker,
    context: &RequestContext,
    reader: &mut WireReader,
) -> HandlerResult {
    use alter_client_quotas::{
        AlterClientQuotasRequest, AlterClientQuotasResponse, EntityData, EntryResult,
    };
    let request = AlterClientQuotasRequest::decode(reader, context.version)?;
    check_nested_entry_count(request.entries.iter().map(|entry| entry.ops.len()))?;
    let mut response = AlterClientQuotasResponse::default();
    let mut seen = BTreeSet::new();
    for entry in request.entries {
        let parts = entry.entity.iter();
        let entity: QuotaEntity = parts
            .map(|part| (part.entity_type.clone(), part.entity_name.clone()))
            .collect();
        let ops = entry.ops.into_iter();
        let changes: Vec<_> = ops
            .map(|op| (op.key, (!op.remove).then_some(op.value)))
            .collect();
        let result = if entity.len() == entry.entity.len() && seen.insert(entity.clone()) {
            alter_entity_quotas(broker, context, &entity, &changes, request.validate_only)
        } else {
            Err(ControllerError::InvalidRequest("Ignoring duplicate entity".to_owned()).into())
        };
        let (error, message) = match &result {
            Ok(()) => (ErrorCode::None, None),
            Err(change_error) => {
                let (error, message) = change_error_code_and_message(change_error);
                (error, Some(message))
            }
        };
        let entity = entity
            .into_iter()
            .map(|(entity_type, entity_name)| EntityData {
                entity_type,
                entity_name,
            });
        response.entries.push(EntryResult {
            error_code: context.error_code(error),
            error_message: message,
            entity: entity.collect(),
        });
    }
    let parts = context.encode_response(|writer| response.encode(writer, context.version))?;
    Ok(Disposition::Reply(parts))
}

fn alter_entity_quotas(
    broker: &mut Broker,
    context: &RequestContext,
    entity: &QuotaEntity,
    changes: &[(String, Option<f64>)],
    validate_only: bool,
) -> Result<(), MetadataChangeError> {
    let records = alter_quotas(
        broker.control.decision_inputs(&broker.node),
        entity,
        changes,
    )?;
    if validate_only {
        return Ok(());
    }
    let cause = broker.connections.describe_requester(context);
    write_metadata_records(broker, context.now, &records, &cause)
}
