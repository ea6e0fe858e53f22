//! DescribeAcls (29), CreateAcls (30), DeleteAcls (31): list and change the ACLs in the metadata log.
//!
//! Without an authorizer they get SECURITY_DISABLED, except from klar's own clients. The ACLs are kept while it is off.
//!
//! Differs from Apache Kafka: a change gets its response once every live broker enforces it. A code that is not valid in
//! an ACL or a filter gets INVALID_REQUEST for its entry, where Kafka fails the request or closes the connection. A
//! cluster has at most 50,000 ACLs, whose names, principals and hosts have at most 1,024 bytes.

use std::collections::{BTreeMap, BTreeSet};

use klar_model::{AclBinding, AclOperation, AclPatternType, AclPermission, AclResourceType};
use klar_protocol::messages::create_acls::{
    AclCreation, AclCreationResult, CreateAclsRequest, CreateAclsResponse,
};
use klar_protocol::messages::delete_acls::{
    DeleteAclsFilter, DeleteAclsFilterResult, DeleteAclsMatchingAcl, DeleteAclsRequest,
    DeleteAclsResponse,
};
use klar_protocol::messages::describe_acls::{
    AclDescription, DescribeAclsRequest, DescribeAclsResource, DescribeAclsResponse,
};
use klar_protocol::{ErrorCode, WireReader};
use klar_state::metadata::decide::{ControllerError, check_new_acl};
use klar_state::metadata::{AclBindingFilter, MetadataRecord, StoredAcl};

use super::mark_propagation_timeout;
use crate::control::error_codes::change_error_code_and_message;
use crate::control_steps::controller::write_metadata_records;
use crate::principal::KafkaPrincipal;
use crate::request::{Disposition, HandlerResult, RequestContext, check_entry_count};
use crate::state::Broker;

/// The code with which a filter accepts any resource type, pattern type, operation or permission.
const ANY: i8 = 1;
/// The pattern type with which a filter selects every pattern that covers its resource name.
const MATCH: i8 = 2;
/// Kafka's limit on the ACLs that one request creates or deletes.
const MAX_ACLS_PER_REQUEST: usize = 10_000;
/// How long a response waits for every live broker to apply the change. These requests carry no timeout.
const PROPAGATION_TIMEOUT_MS: i32 = 5_000;

const NO_AUTHORIZER: &str = "No Authorizer is configured.";

/// The error code and message of an entry that has failed.
type AclFailure = (ErrorCode, String);

fn check_enabled(
    broker: &Broker,
    context: &RequestContext,
    message: &str,
) -> Result<(), AclFailure> {
    if broker.authorizer.settings.is_none() && context.principal != KafkaPrincipal::Internal {
        return Err((ErrorCode::SecurityDisabled, message.to_owned()));
    }
    Ok(())
}

fn invalid_request(message: impl Into<String>) -> AclFailure {
    (ErrorCode::InvalidRequest, message.into())
}

fn code_and_message(
    context: &RequestContext,
    failure: Option<AclFailure>,
) -> (i16, Option<String>) {
    // Apache Kafka sends an empty message with a success.
    failure.map_or((0, Some(String::new())), |(error, message)| {
        (context.error_code(error), Some(message))
    })
}

fn write_acl_records(
    broker: &mut Broker,
    context: &RequestContext,
    records: &[MetadataRecord],
) -> Result<(), AclFailure> {
    let cause = broker.connections.describe_requester(context);
    let written = write_metadata_records(broker, context.now, records, &cause);
    written.map_err(|error| change_error_code_and_message(&error))
}

fn parse_filter(filter: DeleteAclsFilter) -> Result<AclBindingFilter, AclFailure> {
    fn or_any<T>(
        code: i8,
        parse: fn(i8) -> Option<T>,
        part: &str,
    ) -> Result<Option<T>, AclFailure> {
        match parse(code) {
            None if code != ANY => Err(invalid_request(format!("Unknown {part}."))),
            value => Ok(value),
        }
    }
    let is_match = filter.pattern_type_filter == MATCH;
    let pattern_type = if is_match {
        ANY
    } else {
        filter.pattern_type_filter
    };
    Ok(AclBindingFilter {
        resource_type: or_any(
            filter.resource_type_filter,
            AclResourceType::from_code,
            "patternFilter",
        )?,
        resource_name: filter.resource_name_filter,
        pattern_type: or_any(pattern_type, AclPatternType::from_code, "patternFilter")?,
        includes_covering_patterns: is_match,
        principal: filter.principal_filter,
        host: filter.host_filter,
        operation: or_any(filter.operation, AclOperation::from_code, "entryFilter")?,
        permission: or_any(
            filter.permission_type,
            AclPermission::from_code,
            "entryFilter",
        )?,
    })
}

pub(super) fn handle_describe_acls(
    broker: &mut Broker,
    context: &RequestContext,
    reader: &mut WireReader,
) -> HandlerResult {
    let request = DescribeAclsRequest::decode(reader, context.version)?;
    let filter = DeleteAclsFilter {
        resource_type_filter: request.resource_type_filter,
        resource_name_filter: request.resource_name_filter,
        pattern_type_filter: request.pattern_type_filter,
        principal_filter: request.principal_filter,
        host_filter: request.host_filter,
        operation: request.operation,
        permission_type: request.permission_type,
    };
    let enabled = check_enabled(broker, context, "No Authorizer is configured on the broker");
    let filter = enabled.and_then(|()| parse_filter(filter));
    let mut response = DescribeAclsResponse::default();
    if let Ok(filter) = &filter {
        let selected = broker.node.image.acls().select(filter);
        let patterns =
            selected.chunk_by(|a, b| resource_pattern(&a.acl) == resource_pattern(&b.acl));
        response.resources = patterns.map(describe_resource).collect();
    }
    (response.error_code, response.error_message) = code_and_message(context, filter.err());
    let parts = context.encode_response(|writer| response.encode(writer, context.version))?;
    Ok(Disposition::Reply(parts))
}

fn resource_pattern(acl: &AclBinding) -> (AclResourceType, &str, AclPatternType) {
    (acl.resource_type, &acl.resource_name, acl.pattern_type)
}

/// Describes the ACLs of one resource pattern, of which there is at least one.
fn describe_resource(acls: &[&StoredAcl]) -> DescribeAclsResource {
    let (resource_type, name, pattern_type) = resource_pattern(&acls[0].acl);
    let acls = acls.iter().map(|StoredAcl { acl, .. }| AclDescription {
        principal: acl.principal.clone(),
        host: acl.host.clone(),
        operation: acl.operation.code(),
        permission_type: acl.permission.code(),
    });
    DescribeAclsResource {
        resource_type: resource_type.code(),
        resource_name: name.to_owned(),
        pattern_type: pattern_type.code(),
        acls: acls.collect(),
    }
}

fn parse_creation(creation: AclCreation) -> Result<AclBinding, AclFailure> {
    fn known<T>(code: i8, parse: fn(i8) -> Option<T>, field: &str) -> Result<T, AclFailure> {
        let name = match code {
            ANY => "ANY",
            MATCH => "MATCH",
            _ => "UNKNOWN",
        };
        parse(code).ok_or_else(|| invalid_request(format!("Invalid {field} {name}")))
    }
    Ok(AclBinding {
        resource_type: known(
            creation.resource_type,
            AclResourceType::from_code,
            "resourceType",
        )?,
        resource_name: creation.resource_name,
        pattern_type: known(
            creation.resource_pattern_type,
            AclPatternType::from_code,
            "patternType",
        )?,
        principal: creation.principal,
        host: creation.host,
        operation: known(creation.operation, AclOperation::from_code, "operation")?,
        permission: known(
            creation.permission_type,
            AclPermission::from_code,
            "permissionType",
        )?,
    })
}

pub(super) fn handle_create_acls(
    broker: &mut Broker,
    context: &RequestContext,
    reader: &mut WireReader,
) -> HandlerResult {
    let request = CreateAclsRequest::decode(reader, context.version)?;
    check_entry_count(request.creations.len())?;
    let existing = broker.control.decision_inputs(&broker.node).image.acls();
    let mut added = BTreeSet::new();
    let decide = |creation| -> Result<(), AclFailure> {
        check_enabled(broker, context, NO_AUTHORIZER)?;
        let acl = parse_creation(creation)?;
        if existing.contains(&acl) || added.contains(&acl) {
            return Ok(());
        }
        let checked = if added.len() < MAX_ACLS_PER_REQUEST {
            check_new_acl(&acl, existing.count() + added.len())
        } else {
            let why = format!("One request may create at most {MAX_ACLS_PER_REQUEST} ACLs.");
            Err(ControllerError::PolicyViolation(why))
        };
        checked.map_err(|error| change_error_code_and_message(&error.into()))?;
        added.insert(acl);
        Ok(())
    };
    let decisions: Vec<_> = request.creations.into_iter().map(decide).collect();
    let record = |acl| MetadataRecord::Acl {
        id: broker.node.new_topic_id(),
        acl: Some(acl),
    };
    let records: Vec<_> = added.into_iter().map(record).collect();
    let written = write_acl_records(broker, context, &records);
    let result = |decision: Result<(), AclFailure>| {
        let failure = decision.and_then(|()| written.clone()).err();
        let (error_code, error_message) = code_and_message(context, failure);
        AclCreationResult {
            error_code,
            error_message,
        }
    };
    let response = CreateAclsResponse {
        results: decisions.into_iter().map(result).collect(),
        ..CreateAclsResponse::default()
    };
    let encode = |response: &_, writer: &mut _| {
        CreateAclsResponse::encode(response, writer, context.version)
    };
    context.reply_after_propagation(PROPAGATION_TIMEOUT_MS, response, encode, |response| {
        for result in &mut response.results {
            mark_propagation_timeout(&mut result.error_code, &mut result.error_message);
        }
    })
}

pub(super) fn handle_delete_acls(
    broker: &mut Broker,
    context: &RequestContext,
    reader: &mut WireReader,
) -> HandlerResult {
    let request = DeleteAclsRequest::decode(reader, context.version)?;
    check_entry_count(request.filters.len())?;
    let existing = broker.control.decision_inputs(&broker.node).image.acls();
    let (mut removed, mut matches) = (BTreeMap::new(), 0);
    let decide = |filter| -> Result<Vec<DeleteAclsMatchingAcl>, AclFailure> {
        check_enabled(broker, context, NO_AUTHORIZER)?;
        let filter = parse_filter(filter)?;
        // Once the limit is exceeded, no further filter is evaluated.
        let selected = (matches <= MAX_ACLS_PER_REQUEST).then(|| existing.select(&filter));
        let selected = selected.unwrap_or_default();
        matches += selected.len();
        if matches > MAX_ACLS_PER_REQUEST {
            let why = format!(
                "Cannot remove more than {MAX_ACLS_PER_REQUEST} acls in a single delete operation."
            );
            return Err(invalid_request(why));
        }
        for StoredAcl { id, .. } in &selected {
            removed.insert(*id, MetadataRecord::Acl { id: *id, acl: None });
        }
        Ok(selected.into_iter().map(matching_acl).collect())
    };
    let decisions: Vec<_> = request.filters.into_iter().map(decide).collect();
    let records: Vec<_> = removed.into_values().collect();
    let written = write_acl_records(broker, context, &records);
    let result = |decision: Result<Vec<DeleteAclsMatchingAcl>, AclFailure>| {
        let outcome = decision.and_then(|acls| written.clone().map(|()| acls));
        let (error_code, error_message) =
            code_and_message(context, outcome.as_ref().err().cloned());
        DeleteAclsFilterResult {
            error_code,
            // Only here does Apache Kafka send no message with a success.
            error_message: error_message.filter(|_| outcome.is_err()),
            matching_acls: outcome.unwrap_or_default(),
        }
    };
    let response = DeleteAclsResponse {
        filter_results: decisions.into_iter().map(result).collect(),
        ..DeleteAclsResponse::default()
    };
    let encode = |response: &_, writer: &mut _| {
        DeleteAclsResponse::encode(response, writer, context.version)
    };
    context.reply_after_propagation(PROPAGATION_TIMEOUT_MS, response, encode, |response| {
        for result in &mut response.filter_results {
            mark_propagation_timeout(&mut result.error_code, &mut result.error_message);
        }
    })
}

fn matching_acl(StoredAcl { acl, .. }: &StoredAcl) -> DeleteAclsMatchingAcl {
    DeleteAclsMatchingAcl {
        error_code: ErrorCode::None.code(),
        error_message: None,
        resource_type: acl.resource_type.code(),
        resource_name: acl.resource_name.clone(),
        pattern_type: acl.pattern_type.code(),
        principal: acl.principal.clone(),
        host: acl.host.clone(),
        operation: acl.operation.code(),
        permission_type: acl.permission.code(),
    }
}
