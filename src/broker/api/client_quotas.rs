//! DescribeClientQuotas (48) and AlterClientQuotas (49): what users, clients and addresses may use.
//!
//! Differs from Apache Kafka: quotas are stored and described, but not enforced. An address has to be a number, not a
//! host name.

use std::collections::BTreeSet;

use crate::control::controller::NotDone;
use crate::control::error_codes::code_of;
use crate::control_steps::controller::commit;
use crate::request::{Answer, Answered, Asked, check_lists};
use crate::state::Broker;
use klar_state::metadata::QuotaEntity;
use klar_state::metadata::decide::{QUOTA_ENTITIES, Refusal, alter_quotas};
use klar_wire::messages::alter_client_quotas;
use klar_wire::messages::describe_client_quotas::{
    self, ComponentData, DescribeClientQuotasRequest, DescribeClientQuotasResponse, EntityData,
    EntryData, ValueData,
};
use klar_wire::{ErrorCode, Reader};

/// What a component of a filter accepts: this name, the default, or any.
const EXACT: i8 = 0;
const DEFAULT: i8 = 1;
const ANY: i8 = 2;

pub(super) fn answer_describe(broker: &mut Broker, asked: &Asked, reader: &mut Reader) -> Answered {
    let request = DescribeClientQuotasRequest::decode(reader, asked.version)?;
    check_lists([request.components.len()])?;
    let mut response = DescribeClientQuotasResponse::default();
    match check_filter(&request.components) {
        Err((error, why)) => {
            response.error_code = asked.code(error);
            response.error_message = Some(why);
            response.entries = None;
        }
        Ok(()) => {
            let quotas = broker.node.image.clients().quotas();
            let found = quotas.filter(|(entity, _)| is_meant(&request, entity));
            let found = found.map(|(entity, quotas)| EntryData {
                entity: entity.iter().map(described).collect(),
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
    let parts = asked.reply(|writer| response.encode(writer, asked.version))?;
    Ok(Answer::Reply(parts))
}

fn described((kind, name): (&String, &Option<String>)) -> EntityData {
    describe_client_quotas::EntityData {
        entity_type: kind.clone(),
        entity_name: name.clone(),
    }
}

fn check_filter(components: &[ComponentData]) -> Result<(), (ErrorCode, String)> {
    let mut seen = BTreeSet::new();
    for component in components {
        let kind = component.entity_type.as_str();
        let refuse = |why: String| Err((ErrorCode::InvalidRequest, why));
        if !QUOTA_ENTITIES.contains(&kind) {
            let why = format!("Unsupported entity type {kind}");
            return Err((ErrorCode::UnsupportedVersion, why));
        }
        if !seen.insert(kind) {
            return refuse(format!(
                "Entity type {kind} cannot appear more than once in the filter."
            ));
        }
        if !matches!(component.match_type, EXACT | DEFAULT | ANY) {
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

fn is_meant(request: &DescribeClientQuotasRequest, entity: &QuotaEntity) -> bool {
    let accepts = |component: &ComponentData| match entity.get(&component.entity_type) {
        None => false,
        Some(name) => match component.match_type {
            EXACT => name.is_some() && *name == component.r#match,
            DEFAULT => name.is_none(),
            _ => true,
        },
    };
    let whole = entity.len() == request.components.len();
    request.components.iter().all(accepts) && (whole || !request.strict)
}

pub(super) fn answer_alter(broker: &mut Broker, asked: &Asked, reader: &mut Reader) -> Answered {
    use alter_client_quotas::{
        AlterClientQuotasRequest, AlterClientQuotasResponse, EntityData, EntryResult,
    };
    let request = AlterClientQuotasRequest::decode(reader, asked.version)?;
    check_lists(request.entries.iter().map(|entry| entry.ops.len()))?;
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
        let done = if entity.len() == entry.entity.len() && seen.insert(entity.clone()) {
            alter_quotas_asked(broker, asked, &entity, &changes, request.validate_only)
        } else {
            Err(Refusal::InvalidRequest("Ignoring duplicate entity".to_owned()).into())
        };
        let (error, why) = match &done {
            Ok(()) => (ErrorCode::None, None),
            Err(not_done) => {
                let (error, why) = code_of(not_done);
                (error, Some(why))
            }
        };
        let entity = entity
            .into_iter()
            .map(|(entity_type, entity_name)| EntityData {
                entity_type,
                entity_name,
            });
        response.entries.push(EntryResult {
            error_code: asked.code(error),
            error_message: why,
            entity: entity.collect(),
        });
    }
    let parts = asked.reply(|writer| response.encode(writer, asked.version))?;
    Ok(Answer::Reply(parts))
}

fn alter_quotas_asked(
    broker: &mut Broker,
    asked: &Asked,
    entity: &QuotaEntity,
    changes: &[(String, Option<f64>)],
    validate_only: bool,
) -> Result<(), NotDone> {
    let records = alter_quotas(broker.control.facts(&broker.node), entity, changes)?;
    if validate_only {
        return Ok(());
    }
    let cause = broker.connections.who(asked);
    commit(broker, asked.now, &records, &cause)
}
