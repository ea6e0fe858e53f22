//! DescribeAcls (29), CreateAcls (30), DeleteAcls (31): refused with SECURITY_DISABLED, as by a broker of Apache Kafka
//! without an authorizer.
//!
//! Differs from Apache Kafka: there is no authorizer to configure.

use crate::request::{Answer, Answered, Asked, check_entries};
use crate::state::Broker;
use klar_wire::messages::create_acls::{AclCreationResult, CreateAclsRequest, CreateAclsResponse};
use klar_wire::messages::delete_acls::{
    DeleteAclsFilterResult, DeleteAclsRequest, DeleteAclsResponse,
};
use klar_wire::messages::describe_acls::{DescribeAclsRequest, DescribeAclsResponse};
use klar_wire::{ErrorCode, Reader};

pub(super) fn answer_describe(_: &mut Broker, asked: &Asked, reader: &mut Reader) -> Answered {
    DescribeAclsRequest::decode(reader, asked.version)?;
    let response = DescribeAclsResponse {
        error_code: asked.code(ErrorCode::SecurityDisabled),
        error_message: Some("No Authorizer is configured on the broker".to_owned()),
        ..DescribeAclsResponse::default()
    };
    let parts = asked.reply(|writer| response.encode(writer, asked.version))?;
    Ok(Answer::Reply(parts))
}

pub(super) fn answer_create(_: &mut Broker, asked: &Asked, reader: &mut Reader) -> Answered {
    let request = CreateAclsRequest::decode(reader, asked.version)?;
    check_entries(request.creations.len())?;
    let refused = |_| AclCreationResult {
        error_code: asked.code(ErrorCode::SecurityDisabled),
        error_message: Some(NO_AUTHORIZER.to_owned()),
    };
    let response = CreateAclsResponse {
        results: request.creations.iter().map(refused).collect(),
        ..CreateAclsResponse::default()
    };
    let parts = asked.reply(|writer| response.encode(writer, asked.version))?;
    Ok(Answer::Reply(parts))
}

pub(super) fn answer_delete(_: &mut Broker, asked: &Asked, reader: &mut Reader) -> Answered {
    let request = DeleteAclsRequest::decode(reader, asked.version)?;
    check_entries(request.filters.len())?;
    let refused = |_| DeleteAclsFilterResult {
        error_code: asked.code(ErrorCode::SecurityDisabled),
        error_message: Some(NO_AUTHORIZER.to_owned()),
        ..DeleteAclsFilterResult::default()
    };
    let response = DeleteAclsResponse {
        filter_results: request.filters.iter().map(refused).collect(),
        ..DeleteAclsResponse::default()
    };
    let parts = asked.reply(|writer| response.encode(writer, asked.version))?;
    Ok(Answer::Reply(parts))
}

const NO_AUTHORIZER: &str = "No Authorizer is configured.";
