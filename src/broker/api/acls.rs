//! DescribeAcls (29), CreateAcls (30), DeleteAcls (31): refused with SECURITY_DISABLED, as by a broker of Apache Kafka
//! without an authorizer.
//!
//! Differs from Apache Kafka: there is no authorizer to configure.

use klar_wire::messages::create_acls::{AclCreationResult, CreateAclsRequest, CreateAclsResponse};
use klar_wire::messages::delete_acls::{
    DeleteAclsFilterResult, DeleteAclsRequest, DeleteAclsResponse,
};
use klar_wire::messages::describe_acls::{DescribeAclsRequest, DescribeAclsResponse};
use klar_wire::{ErrorCode, WireReader};

use crate::request::{Disposition, HandlerResult, RequestContext, check_entry_count};
use crate::state::Broker;

pub(super) fn handle_describe_acls(
    _: &mut Broker,
    context: &RequestContext,
    reader: &mut WireReader,
) -> HandlerResult {
    DescribeAclsRequest::decode(reader, context.version)?;
    let response = DescribeAclsResponse {
        error_code: context.error_code(ErrorCode::SecurityDisabled),
        error_message: Some("No Authorizer is configured on the broker".to_owned()),
        ..DescribeAclsResponse::default()
    };
    let parts = context.encode_response(|writer| response.encode(writer, context.version))?;
    Ok(Disposition::Reply(parts))
}

pub(super) fn handle_create_acls(
    _: &mut Broker,
    context: &RequestContext,
    reader: &mut WireReader,
) -> HandlerResult {
    let request = CreateAclsRequest::decode(reader, context.version)?;
    check_entry_count(request.creations.len())?;
    let refused = |_| AclCreationResult {
        error_code: context.error_code(ErrorCode::SecurityDisabled),
        error_message: Some(NO_AUTHORIZER.to_owned()),
    };
    let response = CreateAclsResponse {
        results: request.creations.iter().map(refused).collect(),
        ..CreateAclsResponse::default()
    };
    let parts = context.encode_response(|writer| response.encode(writer, context.version))?;
    Ok(Disposition::Reply(parts))
}

pub(super) fn handle_delete_acls(
    _: &mut Broker,
    context: &RequestContext,
    reader: &mut WireReader,
) -> HandlerResult {
    let request = DeleteAclsRequest::decode(reader, context.version)?;
    check_entry_count(request.filters.len())?;
    let refused = |_| DeleteAclsFilterResult {
        error_code: context.error_code(ErrorCode::SecurityDisabled),
        error_message: Some(NO_AUTHORIZER.to_owned()),
        ..DeleteAclsFilterResult::default()
    };
    let response = DeleteAclsResponse {
        filter_results: request.filters.iter().map(refused).collect(),
        ..DeleteAclsResponse::default()
    };
    let parts = context.encode_response(|writer| response.encode(writer, context.version))?;
    Ok(Disposition::Reply(parts))
}

const NO_AUTHORIZER: &str = "No Authorizer is configured.";
