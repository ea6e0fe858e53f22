//! The decisions and the settings of Kafka's StandardAuthorizer.
//!
//! A super user may do everything. Otherwise a matching deny wins, and then a matching allow.
//! `allow.everyone.if.no.acl.found` applies only to a resource that no ACL covers, whatever that ACL's principal.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use klar_model::configs::{ConfigConstraint, ConfigType, InvalidConfigValue, check_value};
use klar_model::{
    AclBinding, AclOperation, AclPatternType, AclPermission, AclResourceType, AuthorizerSettings,
    DenialCause, STANDARD_AUTHORIZER, WILDCARD_PRINCIPAL, acl_host_matches,
};

use super::acls::{AclIndex, StoredAcl};
use super::security_configs::{AUTHORIZER_CLASS_NAME, is_removed_authorizer};

const SUPER_USERS: &str = "super.users";
const ALLOW_EVERYONE: &str = "allow.everyone.if.no.acl.found";
/// The settings that the authorizer itself reads. Kafka's table of broker configurations does not have them.
pub(super) const AUTHORIZER_CONFIGS: [&str; 2] = [SUPER_USERS, ALLOW_EVERYONE];

/// Reads the authorizer's settings from a broker's static configuration. `None` means that there is no authorizer.
pub(super) fn parse_authorizer_settings(
    statics: &BTreeMap<String, String>,
) -> Result<Option<AuthorizerSettings>, InvalidConfigValue> {
    let value = |name: &str| statics.get(name).map_or("", |value| value.trim());
    let invalid = |name: &str, why: String| InvalidConfigValue {
        name: name.to_owned(),
        value: value(name).to_owned(),
        why,
    };
    match value(AUTHORIZER_CLASS_NAME) {
        "" => return Ok(None),
        STANDARD_AUTHORIZER => {}
        class if is_removed_authorizer(class) => {}
        _ => {
            let why = format!("klar cannot load Java classes. Use {STANDARD_AUTHORIZER}.");
            return Err(invalid(AUTHORIZER_CLASS_NAME, why));
        }
    }
    let users = value(SUPER_USERS).split(';').map(str::trim);
    let users = users.filter(|user| !user.is_empty());
    let super_users: Vec<String> = users.map(str::to_owned).collect();
    if super_users.iter().any(|user| !user.contains(':')) {
        let why = "Expected principals separated by semicolons, such as User:alice;User:bob.";
        return Err(invalid(SUPER_USERS, why.to_owned()));
    }
    let flag = value(ALLOW_EVERYONE);
    if !flag.is_empty() {
        check_value(
            ALLOW_EVERYONE,
            ConfigType::Boolean,
            ConfigConstraint::Any,
            flag,
        )?;
    }
    Ok(Some(AuthorizerSettings {
        super_users,
        allows_everyone_if_no_acl: flag.eq_ignore_ascii_case("true"),
    }))
}

/// What one principal at one address may do, by the ACLs of one moment.
#[derive(Debug, Clone)]
pub struct ClientAccess {
    pub principal: String,
    pub is_super_user: bool,
    address: IpAddr,
    allows_everyone_if_no_acl: bool,
    acls: Arc<AclIndex>,
}

impl ClientAccess {
    pub fn new(
        settings: &AuthorizerSettings,
        acls: &Arc<AclIndex>,
        principal: String,
        address: IpAddr,
    ) -> ClientAccess {
        ClientAccess {
            is_super_user: settings.super_users.contains(&principal),
            principal,
            address,
            allows_everyone_if_no_acl: settings.allows_everyone_if_no_acl,
            acls: Arc::clone(acls),
        }
    }

    /// Decides on one action.
    ///
    /// # Errors
    /// The rule that denies it.
    pub fn authorize(
        &self,
        operation: AclOperation,
        resource_type: AclResourceType,
        name: &str,
    ) -> Result<(), DenialCause> {
        if self.is_super_user {
            return Ok(());
        }

        let (mut has_acls, mut is_allowed) = (false, false);
        for acls in self.acls.covering(resource_type, name) {
            has_acls = true;
            let own = self.own_acls(acls);
            for acl in own.filter(|acl| acl.covers_operation(operation)) {
                match acl.permission {
                    AclPermission::Allow => is_allowed = true,
                    AclPermission::Deny => return Err(DenialCause::DenyAcl(Box::new(acl.clone()))),
                }
            }
        }

        match (is_allowed, has_acls) {
            (true, _) => Ok(()),
            (false, true) => Err(DenialCause::NoAllowAcl),
            (false, false) if self.allows_everyone_if_no_acl => Ok(()),
            (false, false) => Err(DenialCause::NoAclFound),
        }
    }

    pub fn allows(
        &self,
        operation: AclOperation,
        resource_type: AclResourceType,
        name: &str,
    ) -> bool {
        self.authorize(operation, resource_type, name).is_ok()
    }

    /// Whether the operation is allowed on some resource of a type, which need not exist (KIP-679).
    pub fn allows_on_any(&self, operation: AclOperation, resource_type: AclResourceType) -> bool {
        // No literal ACL has such a name, so it stands for the other resources with this prefix.
        let allows_under =
            |prefix: &str| self.allows(operation, resource_type, &format!("{prefix}\0"));
        let mut own = self
            .acls
            .of_type(resource_type)
            .flat_map(|acls| self.own_acls(acls));
        allows_under("")
            || own.any(|acl| match (acl.permission, acl.pattern_type) {
                (AclPermission::Deny, _) => false,
                _ if !acl.operation.implies(operation) => false,
                (_, AclPatternType::Prefixed) => allows_under(&acl.resource_name),
                (_, AclPatternType::Literal) => {
                    self.allows(operation, resource_type, &acl.resource_name)
                }
            })
    }

    /// Those of one pattern's ACLs that apply to this principal and address.
    fn own_acls<'a>(&'a self, acls: &'a [Arc<StoredAcl>]) -> impl Iterator<Item = &'a AclBinding> {
        let of_principal = move |principal: &'a str| {
            let first = acls.partition_point(|stored| stored.acl.principal.as_str() < principal);
            let rest = acls[first..].iter().map(|stored| &stored.acl);
            rest.take_while(move |acl| acl.principal == principal)
        };
        let own = of_principal(&self.principal).chain(of_principal(WILDCARD_PRINCIPAL));
        own.filter(|acl| acl_host_matches(&acl.host, self.address))
    }
}
