//! Validates new ACLs, with the messages of Kafka's controller.

use klar_model::{AclBinding, AclResourceType, CLUSTER_RESOURCE_NAME, parse_cidr};

use super::ControllerError;

/// The most ACLs in a cluster.
pub const MAX_ACLS: usize = 50_000;
/// The longest resource name, principal or host of an ACL.
pub const MAX_ACL_FIELD_BYTES: usize = 1_024;

/// Checks an ACL that is to be added to `existing` others.
///
/// # Errors
/// The ACL is invalid, or exceeds a limit.
pub fn check_new_acl(acl: &AclBinding, existing: usize) -> Result<(), ControllerError> {
    let AclBinding {
        resource_name,
        principal,
        host,
        ..
    } = acl;
    let fields = [resource_name, principal, host];
    let problem = if fields.iter().any(|field| field.len() > MAX_ACL_FIELD_BYTES) {
        format!(
            "The resource name, principal and host of an ACL may have {MAX_ACL_FIELD_BYTES} bytes each."
        )
    } else if acl.resource_type == AclResourceType::Cluster
        && resource_name != CLUSTER_RESOURCE_NAME
    {
        format!("The only valid name for the CLUSTER resource is {CLUSTER_RESOURCE_NAME}")
    } else if resource_name.is_empty() {
        "Invalid empty resource name".to_owned()
    } else if !principal.contains(':') {
        format!(
            "Could not parse principal from `{principal}` (no colon is present separating the principal type from \
             the principal name)"
        )
    } else if host.is_empty() {
        "Host pattern cannot be null or empty".to_owned()
    } else if host.contains('/') && parse_cidr(host).is_none() {
        format!(
            "Invalid CIDR notation '{host}': expected an address and a prefix length, such as 10.0.0.0/8"
        )
    } else if existing >= MAX_ACLS {
        let why = format!("A cluster may have at most {MAX_ACLS} ACLs.");
        return Err(ControllerError::PolicyViolation(why));
    } else {
        return Ok(());
    };
    Err(ControllerError::InvalidRequest(problem))
}
