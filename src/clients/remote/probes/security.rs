//! DescribeAcls, DescribeUserScramCredentials and DescribeClientQuotas: all ACLs, SCRAM users and quotas.
//!
//! Kafka reveals only whether a cluster has an authorizer, so the authorizer's settings stay at their defaults.

use std::sync::Arc;

use klar_model::{
    AclBinding, AclOperation, AclPatternType, AclPermission, AclResourceType, AuthorizerSettings,
    ClientQuota, QuotaEntity, SaslUser,
};
use klar_protocol::ErrorCode;
use klar_protocol::messages::describe_acls::{
    AclDescription, DescribeAclsRequest, DescribeAclsResource, DescribeAclsResponse,
};
use klar_protocol::messages::describe_client_quotas::{
    DescribeClientQuotasRequest, DescribeClientQuotasResponse,
};
use klar_protocol::messages::describe_user_scram_credentials::{
    DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse,
};

use super::{ProbeDecodeResult, ProbeDecoder, ProbeEncodeResult, ProbeEncoder};
use crate::model::{RemoteClusterModel, update};

/// Kafka's code for a filter that matches every resource type, pattern type, operation or permission.
const ANY: i8 = 1;
/// The most text that the ACLs or the quotas may hold. Each repeats a name that the response has only once.
const MAX_LIST_BYTES: usize = 64 * 1024 * 1024;

pub fn request_acls(_: &mut RemoteClusterModel, encoder: ProbeEncoder<'_>) -> ProbeEncodeResult {
    let request = DescribeAclsRequest {
        resource_type_filter: ANY,
        resource_name_filter: None,
        pattern_type_filter: ANY,
        principal_filter: None,
        host_filter: None,
        operation: ANY,
        permission_type: ANY,
    };
    Some(request.encode(encoder.writer, encoder.version))
}

pub fn handle_acls(
    model: &mut RemoteClusterModel,
    decoder: &mut ProbeDecoder,
) -> ProbeDecodeResult {
    let response = DescribeAclsResponse::decode(&mut decoder.reader, decoder.version)?;
    decoder.throttle_ms = response.throttle_time_ms;
    let code = response.error_code;
    let has_authorizer = code != ErrorCode::SecurityDisabled.code();
    let is_denied = code == ErrorCode::ClusterAuthorizationFailed.code();
    if has_authorizer && decoder.record_error(code) && !is_denied {
        return Ok(());
    }
    let resources = response.resources.iter();
    let sizes = resources.clone();
    if is_too_large(sizes.map(|r| r.resource_name.len() * r.acls.len()), decoder) {
        return Ok(());
    }
    let acls = resources.flat_map(|r| r.acls.iter().filter_map(move |acl| to_binding(r, acl)));
    let mut acls: Vec<AclBinding> = acls.collect();
    acls.sort();
    let (security, changes) = (&mut model.security, &mut model.changes);
    let authorizer = has_authorizer.then(AuthorizerSettings::default);
    update(&mut security.authorizer, authorizer, changes);
    update(&mut security.acls, Arc::new(acls), changes);
    Ok(())
}

/// `None` for an ACL with a code that is newer than klar.
fn to_binding(resource: &DescribeAclsResource, acl: &AclDescription) -> Option<AclBinding> {
    Some(AclBinding {
        resource_type: AclResourceType::from_code(resource.resource_type)?,
        resource_name: resource.resource_name.clone(),
        pattern_type: AclPatternType::from_code(resource.pattern_type)?,
        principal: acl.principal.clone(),
        host: acl.host.clone(),
        operation: AclOperation::from_code(acl.operation)?,
        permission: AclPermission::from_code(acl.permission_type)?,
    })
}

fn is_too_large(sizes: impl Iterator<Item = usize>, decoder: &mut ProbeDecoder) -> bool {
    sizes.sum::<usize>() > MAX_LIST_BYTES && decoder.record_error(ErrorCode::MessageTooLarge.code())
}

pub fn request_users(_: &mut RemoteClusterModel, encoder: ProbeEncoder<'_>) -> ProbeEncodeResult {
    let request = DescribeUserScramCredentialsRequest { users: None };
    Some(request.encode(encoder.writer, encoder.version))
}

pub fn handle_users(
    model: &mut RemoteClusterModel,
    decoder: &mut ProbeDecoder,
) -> ProbeDecodeResult {
    let response =
        DescribeUserScramCredentialsResponse::decode(&mut decoder.reader, decoder.version)?;
    decoder.throttle_ms = response.throttle_time_ms;
    if decoder.record_error(response.error_code) {
        return Ok(());
    }
    let described = response.results.into_iter();
    let users = described.filter(|user| user.error_code == 0).map(|user| {
        let infos = &user.credential_infos;
        let known = [(1, "SCRAM-SHA-256"), (2, "SCRAM-SHA-512")].into_iter();
        let mechanisms = known.filter(|(code, _)| infos.iter().any(|one| one.mechanism == *code));
        SaslUser {
            mechanisms: mechanisms.map(|(_, name)| name.to_owned()).collect(),
            name: user.user,
        }
    });
    let mut users: Vec<SaslUser> = users.collect();
    users.sort_by(|a, b| a.name.cmp(&b.name));
    let users = Arc::new(users);
    update(&mut model.security.users, users, &mut model.changes);
    Ok(())
}

pub fn request_quotas(_: &mut RemoteClusterModel, encoder: ProbeEncoder<'_>) -> ProbeEncodeResult {
    let request = DescribeClientQuotasRequest {
        components: Vec::new(),
        strict: false,
    };
    Some(request.encode(encoder.writer, encoder.version))
}

pub fn handle_quotas(
    model: &mut RemoteClusterModel,
    decoder: &mut ProbeDecoder,
) -> ProbeDecodeResult {
    let response = DescribeClientQuotasResponse::decode(&mut decoder.reader, decoder.version)?;
    decoder.throttle_ms = response.throttle_time_ms;
    let entries = response.entries.unwrap_or_default();
    let sizes = entries.iter().map(|entry| {
        let parts = entry.entity.iter().map(|part| {
            let name = part.entity_name.as_deref().unwrap_or_default();
            size_of_val(part) + part.entity_type.len() + name.len()
        });
        parts.sum::<usize>() * entry.values.len()
    });
    if decoder.record_error(response.error_code) || is_too_large(sizes, decoder) {
        return Ok(());
    }
    let mut quotas = Vec::new();
    for entry in entries {
        let parts = entry.entity.into_iter();
        let entity: QuotaEntity = parts.map(|p| (p.entity_type, p.entity_name)).collect();
        // JSON has no way to write other numbers into a recording.
        let values = entry.values.into_iter().filter(|one| one.value.is_finite());
        quotas.extend(values.map(|one| ClientQuota {
            entity: entity.clone(),
            key: one.key,
            value: one.value,
        }));
    }
    quotas.sort_by(|a, b| (&a.entity, &a.key).cmp(&(&b.entity, &b.key)));
    let quotas = Arc::new(quotas);
    update(&mut model.security.quotas, quotas, &mut model.changes);
    Ok(())
}
