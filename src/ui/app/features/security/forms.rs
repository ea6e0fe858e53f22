//! The forms for a new ACL, user and quota.

use klar_model::{
    ACL_WILDCARD, AclBinding, AclOperation, AclPatternType, AclPermission, AclResourceType,
    CLUSTER_RESOURCE_NAME, SecurityCommand, UserPassword, full_principal,
};
use klar_widgets::config_value::value_to_send;

/// What is typed for the default entity of a quota, as `kafka-configs.sh` prints it.
pub const DEFAULT_ENTITY: &str = "<default>";

/// The quotas that the form offers, each with what it limits.
pub const QUOTA_KEYS: [(&str, &str); 3] = [
    ("producer_byte_rate", "bytes per second, such as 1 MiB"),
    ("consumer_byte_rate", "bytes per second, such as 1 MiB"),
    ("request_percentage", "percent of one thread, such as 50"),
];

/// The operations that some request needs on a resource of this type.
pub fn operations_of(kind: AclResourceType) -> &'static [AclOperation] {
    use AclOperation::*;
    match kind {
        AclResourceType::Topic => &[
            Write,
            Read,
            Describe,
            Create,
            Delete,
            Alter,
            DescribeConfigs,
            AlterConfigs,
            All,
        ],
        AclResourceType::Group => &[Read, Describe, Delete, DescribeConfigs, AlterConfigs, All],
        AclResourceType::TransactionalId => &[Write, Describe, TwoPhaseCommit, All],
        AclResourceType::Cluster => &[
            Describe,
            Create,
            Alter,
            DescribeConfigs,
            AlterConfigs,
            IdempotentWrite,
            ClusterAction,
            All,
        ],
        AclResourceType::DelegationToken => &[Describe, All],
        AclResourceType::User => &[CreateTokens, DescribeTokens, All],
    }
}

/// An ACL as it is typed.
pub struct AclForm(pub AclBinding);

impl Default for AclForm {
    fn default() -> Self {
        AclForm(AclBinding {
            resource_type: AclResourceType::Topic,
            resource_name: String::new(),
            pattern_type: AclPatternType::Literal,
            principal: String::new(),
            host: String::new(),
            operation: AclOperation::Write,
            permission: AclPermission::Allow,
        })
    }
}

impl AclForm {
    /// The ACL, with `User:` before a bare name and the wildcard for an empty host.
    pub fn acl(&self) -> Result<AclBinding, &'static str> {
        let mut acl = self.0.clone();
        acl.principal = match acl.principal.trim() {
            "" | "User:" => return Err("Enter a principal."),
            typed => full_principal(typed),
        };
        acl.resource_name = acl.resource_name.trim().to_owned();
        if acl.resource_type == AclResourceType::Cluster {
            acl.resource_name = CLUSTER_RESOURCE_NAME.to_owned();
            acl.pattern_type = AclPatternType::Literal;
        }
        let is_wildcard =
            acl.resource_name == ACL_WILDCARD && acl.pattern_type == AclPatternType::Literal;
        if acl.resource_name.is_empty() {
            return Err("Enter the resource's name.");
        } else if acl.resource_name.ends_with(ACL_WILDCARD) && !is_wildcard {
            return Err("For a prefix, choose “starts with” and leave out the *.");
        }
        acl.host = match acl.host.trim() {
            "" => ACL_WILDCARD.to_owned(),
            host => host.to_owned(),
        };
        Ok(acl)
    }
}

#[derive(Default)]
pub struct UserForm {
    pub name: String,
    pub password: String,
}

impl UserForm {
    pub fn command(&self) -> Result<SecurityCommand, &'static str> {
        match self.name.trim() {
            "" => Err("Enter a user name."),
            _ if self.password.is_empty() => Err("Enter a password."),
            name => Ok(SecurityCommand::SetUser {
                name: name.to_owned(),
                password: UserPassword(self.password.clone()),
            }),
        }
    }
}

#[derive(Default)]
pub struct QuotaForm {
    pub user: String,
    pub client_id: String,
    /// An index into [`QUOTA_KEYS`].
    pub key: usize,
    pub limit: String,
}

impl QuotaForm {
    pub fn command(&self) -> Result<SecurityCommand, &'static str> {
        let user = self.user.trim();
        let user = user.strip_prefix("User:").unwrap_or(user);
        let mut names = vec![("user", user), ("client-id", self.client_id.trim())];
        names.retain(|(_, name)| !name.is_empty());
        if names.is_empty() {
            return Err("Enter a user, a client id or both.");
        }
        let entity = names.into_iter().map(|(kind, name)| {
            (
                kind.to_owned(),
                (name != DEFAULT_ENTITY).then(|| name.to_owned()),
            )
        });
        let (key, _) = QUOTA_KEYS[self.key];
        let typed = self.limit.trim();
        let number = if key.ends_with("_byte_rate") {
            value_to_send("quota.bytes", typed.trim_end_matches("/s")).unwrap_or_default()
        } else {
            typed.trim_end_matches(['%', ' ']).to_owned()
        };
        let value = number.parse::<f64>().ok();
        let value = value.filter(|value| value.is_finite() && *value > 0.0);
        Ok(SecurityCommand::SetQuota {
            entity: entity.collect(),
            key: key.to_owned(),
            value: Some(value.ok_or("Enter a limit above zero.")?),
        })
    }
}
