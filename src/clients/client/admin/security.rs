//! Encodes and decodes the admin client's requests that change ACLs, SCRAM credentials and quotas.

use bytes::Bytes;
use klar_model::{AclBinding, QuotaEntity, one_line};
use klar_protocol::messages::alter_client_quotas::{
    AlterClientQuotasRequest, AlterClientQuotasResponse, EntityData, EntryData, OpData,
};
use klar_protocol::messages::alter_user_scram_credentials::{
    AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse, ScramCredentialDeletion,
    ScramCredentialUpsertion,
};
use klar_protocol::messages::create_acls::{AclCreation, CreateAclsRequest, CreateAclsResponse};
use klar_protocol::messages::delete_acls::{
    DeleteAclsFilter, DeleteAclsRequest, DeleteAclsResponse,
};
use klar_protocol::{ApiKey, DecodeError, EncodeError, ErrorCode, WireWriter};

use super::ResponseStatus;
use crate::connections::ClientResponse;

/// One request that changes ACLs, a credential or a quota. It has no `Debug`, because a salted password is a secret.
#[derive(Clone)]
pub enum SecurityRequest {
    CreateAcls(Vec<AclBinding>),
    /// Fails with `RESOURCE_NOT_FOUND` if one of the ACLs does not exist. The others are deleted.
    DeleteAcls(Vec<AclBinding>),
    UpsertCredential {
        name: String,
        mechanism: i8,
        iterations: i32,
        salt: Bytes,
        salted_password: Bytes,
    },
    DeleteCredential {
        name: String,
        mechanism: i8,
    },
    /// A value of `None` removes the quota.
    AlterQuota {
        entity: QuotaEntity,
        key: String,
        value: Option<f64>,
    },
}

impl SecurityRequest {
    pub(super) fn api(&self) -> ApiKey {
        match self {
            SecurityRequest::CreateAcls(_) => ApiKey::CreateAcls,
            SecurityRequest::DeleteAcls(_) => ApiKey::DeleteAcls,
            SecurityRequest::UpsertCredential { .. } | SecurityRequest::DeleteCredential { .. } => {
                ApiKey::AlterUserScramCredentials
            }
            SecurityRequest::AlterQuota { .. } => ApiKey::AlterClientQuotas,
        }
    }

    pub(super) fn encode(self, writer: &mut WireWriter, version: i16) -> Result<(), EncodeError> {
        match self {
            SecurityRequest::CreateAcls(acls) => {
                let creations = acls.into_iter().map(to_creation).collect();
                CreateAclsRequest { creations }.encode(writer, version)
            }
            SecurityRequest::DeleteAcls(acls) => {
                let filters = acls.into_iter().map(to_exact_filter).collect();
                DeleteAclsRequest { filters }.encode(writer, version)
            }
            SecurityRequest::UpsertCredential {
                name,
                mechanism,
                iterations,
                salt,
                salted_password,
            } => AlterUserScramCredentialsRequest {
                deletions: Vec::new(),
                upsertions: vec![ScramCredentialUpsertion {
                    name,
                    mechanism,
                    iterations,
                    salt,
                    salted_password,
                }],
            }
            .encode(writer, version),
            SecurityRequest::DeleteCredential { name, mechanism } => {
                AlterUserScramCredentialsRequest {
                    deletions: vec![ScramCredentialDeletion { name, mechanism }],
                    upsertions: Vec::new(),
                }
                .encode(writer, version)
            }
            SecurityRequest::AlterQuota { entity, key, value } => {
                let part = |(entity_type, entity_name)| EntityData {
                    entity_type,
                    entity_name,
                };
                let entry = EntryData {
                    entity: entity.into_iter().map(part).collect(),
                    ops: vec![OpData {
                        key,
                        value: value.unwrap_or_default(),
                        remove: value.is_none(),
                    }],
                };
                AlterClientQuotasRequest {
                    entries: vec![entry],
                    validate_only: false,
                }
                .encode(writer, version)
            }
        }
    }

    /// Decodes the status, which is `None` if the response lacks a result.
    pub(super) fn decode(
        &self,
        response: ClientResponse,
    ) -> Result<Option<ResponseStatus>, DecodeError> {
        let version = response.version;
        let reader = &mut { response.reader };
        Ok(match self {
            SecurityRequest::CreateAcls(acls) => {
                let results = CreateAclsResponse::decode(reader, version)?.results;
                let statuses = results.into_iter().map(|r| (r.error_code, r.error_message));
                first_acl_error(acls, statuses.collect())
            }
            SecurityRequest::DeleteAcls(acls) => {
                let results = DeleteAclsResponse::decode(reader, version)?.filter_results;
                let statuses = results.into_iter().map(|mut result| {
                    match (result.error_code, result.matching_acls.pop()) {
                        (0, Some(acl)) => (acl.error_code, acl.error_message),
                        (0, None) => (
                            ErrorCode::ResourceNotFound.code(),
                            Some("there is no such ACL".to_owned()),
                        ),
                        (code, _) => (code, result.error_message),
                    }
                });
                first_acl_error(acls, statuses.collect())
            }
            SecurityRequest::UpsertCredential { .. } | SecurityRequest::DeleteCredential { .. } => {
                let mut all = AlterUserScramCredentialsResponse::decode(reader, version)?.results;
                all.pop().map(|r| (r.error_code, r.error_message))
            }
            SecurityRequest::AlterQuota { .. } => {
                let mut all = AlterClientQuotasResponse::decode(reader, version)?.entries;
                all.pop().map(|r| (r.error_code, r.error_message))
            }
        })
    }
}

/// Each ACL of a request succeeds or fails by itself, so an error names its ACL and counts those that succeeded.
fn first_acl_error(acls: &[AclBinding], statuses: Vec<ResponseStatus>) -> Option<ResponseStatus> {
    if statuses.len() != acls.len() {
        return None;
    }
    let succeeded = statuses.iter().filter(|(code, _)| *code == 0).count();
    let failed = acls.iter().zip(statuses).find(|(_, (code, _))| *code != 0);
    let Some((acl, (code, message))) = failed else {
        return Some((0, None));
    };
    let why = message.unwrap_or_else(|| ErrorCode::from_code_or_unknown(code).message().to_owned());
    let mut message = format!(
        "{}: {}",
        one_line(&acl.to_string()),
        why.trim_end_matches('.')
    );
    if succeeded > 0 {
        message += &format!(" ({succeeded} of {} succeeded)", acls.len());
    }
    Some((code, Some(message)))
}

fn to_creation(acl: AclBinding) -> AclCreation {
    AclCreation {
        resource_type: acl.resource_type.code(),
        resource_name: acl.resource_name,
        resource_pattern_type: acl.pattern_type.code(),
        principal: acl.principal,
        host: acl.host,
        operation: acl.operation.code(),
        permission_type: acl.permission.code(),
    }
}

fn to_exact_filter(acl: AclBinding) -> DeleteAclsFilter {
    DeleteAclsFilter {
        resource_type_filter: acl.resource_type.code(),
        resource_name_filter: Some(acl.resource_name),
        pattern_type_filter: acl.pattern_type.code(),
        principal_filter: Some(acl.principal),
        host_filter: Some(acl.host),
        operation: acl.operation.code(),
        permission_type: acl.permission.code(),
    }
}
