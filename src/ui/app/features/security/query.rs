//! What would allow a denied request, and whom a new ACL would lock out.

use klar_model::{
    AccessDenial, AclBinding, AclOperation, AclPermission, DenialCause, SecuritySnapshot,
};
use klar_query::security::is_first_acl;

/// The smallest change of ACLs that allows a denied action.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DenialRemedy {
    /// Why the present ACLs deny it.
    pub cause: DenialCause,
    /// Every deny that matches, because each of them wins over an allow.
    pub delete: Vec<AclBinding>,
    pub create: Option<AclBinding>,
}

impl DenialRemedy {
    /// `None` if the present ACLs allow the action.
    pub fn new(security: &SecuritySnapshot, denial: &AccessDenial) -> Option<DenialRemedy> {
        let cause = security.present_cause(denial, &[])?;
        let action = &denial.action;
        let mut denies = security.acls_of_resource(action.resource_type, &action.resource_name);
        denies.retain(|acl| acl.permission == AclPermission::Deny && acl.matches_request(denial));
        let delete: Vec<AclBinding> = denies.into_iter().cloned().collect();
        let needs_allow = security.present_cause(denial, &delete).is_some();
        Some(DenialRemedy {
            cause,
            delete,
            create: needs_allow.then(|| AclBinding::allowing(&denial.principal, action)),
        })
    }

    /// Producers and consumers fail at Metadata, which needs only Describe, before they can show whether they will write or
    /// read. Either operation implies Describe.
    pub fn wider_alternatives(&self, denial: &AccessDenial) -> Vec<(AclOperation, DenialRemedy)> {
        let is_lookup =
            denial.api == "Metadata" && denial.action.operation == AclOperation::Describe;
        let Some(acl) = self
            .create
            .as_ref()
            .filter(|_| is_lookup && self.delete.is_empty())
        else {
            return Vec::new();
        };
        let widen = |operation| {
            let create = Some(AclBinding {
                operation,
                ..acl.clone()
            });
            (
                operation,
                DenialRemedy {
                    create,
                    ..self.clone()
                },
            )
        };
        [AclOperation::Read, AclOperation::Write].map(widen).into()
    }

    /// The text of its button.
    pub fn label(&self) -> String {
        let denies = match self.delete.len() {
            0 => return "Allow".to_owned(),
            1 => "the deny".to_owned(),
            count => format!("{count} denies"),
        };
        match self.create {
            Some(_) => format!("Delete {denies} and allow"),
            None => format!("Delete {denies}"),
        }
    }

    /// One line for each ACL that changes.
    pub fn changes(&self) -> String {
        let deleted = self
            .delete
            .iter()
            .map(|acl| format!("Deletes the ACL: {acl}"));
        let created = self.create.iter().map(|acl| format!("Adds the ACL: {acl}"));
        deleted.chain(created).collect::<Vec<_>>().join("\n")
    }
}

/// A warning if this ACL closes resources that are open to everybody now.
pub fn lockout_warning(security: &SecuritySnapshot, new: &AclBinding) -> Option<String> {
    let is_open = security.authorizer.as_ref()?.allows_everyone_if_no_acl;
    (is_open && is_first_acl(security, new)).then(|| {
        format!(
            "This is the first ACL for {}. It locks out everybody whom no ACL allows.",
            new.resource_text()
        )
    })
}
