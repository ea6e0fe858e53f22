//! The `[authorizer]`, `[[user]]`, `[[acl]]` and `[[quota]]` tables of a start file. Their keys are the options of
//! `klar ctl acls`, `users` and `quotas`, with underscores.
//!
//! No error quotes a password (invariant A2).

use std::collections::BTreeSet;
use std::io::Read;
use std::ops::Range;
use std::path::Path;

use klar_encoding::UnmarkedEncoding;
use klar_model::{
    ACL_WILDCARD, AclBinding, AclOperation, AclPatternType, AclPermission, AclResourceType,
    AuthorizerSettings, CLUSTER_RESOURCE_NAME, ClientQuota, QuotaEntity, UserPassword,
    full_principal, one_line, quota_entity_text,
};
use klar_os::open_regular;
use serde::Deserialize;
use toml::Spanned;
use toml::de::{DeTable, DeValue};

use super::format::{StartFileError, collect_unique};
use super::values::OneOrMany;

const MAX_PASSWORD_BYTES: u64 = 4_096;

/// The users, ACLs and quotas of a start file.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct StartSecurity {
    /// Set if the file has the table, or any ACL.
    pub authorizer: Option<StartAuthorizer>,
    pub users: Vec<(String, UserPassword)>,
    pub acls: BTreeSet<AclBinding>,
    pub quotas: Vec<ClientQuota>,
}

/// A key that is left out keeps its value if the authorizer is on, and has Kafka's default otherwise.
#[derive(Debug, Clone, PartialEq, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct StartAuthorizer {
    /// A list of principals.
    pub super_users: Option<Vec<String>>,
    /// Default: false.
    pub allow_everyone_if_no_acl: Option<bool>,
}

impl StartAuthorizer {
    /// These settings, changed by the keys that the table has.
    pub fn applied_to(&self, settings: AuthorizerSettings) -> AuthorizerSettings {
        AuthorizerSettings {
            super_users: self.super_users.clone().unwrap_or(settings.super_users),
            allows_everyone_if_no_acl: self
                .allow_everyone_if_no_acl
                .unwrap_or(settings.allows_everyone_if_no_acl),
        }
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RawUser {
    /// A SCRAM user. Required.
    name: Spanned<String>,
    /// Required, unless `password_file` names a file with one non-blank line, whose spaces are kept.
    password: Option<UserPassword>,
    password_file: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RawAcl {
    /// Required, with `operations`; both as in `kafka-acls.sh`.
    principal: String,
    operations: Spanned<OneOrMany>,
    /// The resource, or `"*"` for all. The alternatives are `group`, `transactional_id`, `user_principal` and
    /// `delegation_token`.
    topic: Option<String>,
    group: Option<String>,
    transactional_id: Option<String>,
    user_principal: Option<String>,
    delegation_token: Option<String>,
    /// `true` makes the cluster the resource.
    #[serde(default)]
    cluster: bool,
    /// `true` matches names by prefix.
    #[serde(default)]
    prefixed: bool,
    /// `true` denies the operations.
    #[serde(default)]
    deny: bool,
    /// An IP address or CIDR range.
    host: Option<String>,
}

#[derive(Deserialize, Default)]
#[serde(deny_unknown_fields, default)]
pub struct RawQuota {
    /// Whom it limits: a user, a `client_id` or both, or an `ip`. For defaults, set `default_user`, `default_client_id`
    /// or `default_ip` to `true`.
    user: Option<String>,
    default_user: bool,
    client_id: Option<String>,
    default_client_id: bool,
    ip: Option<String>,
    default_ip: bool,
    /// A number; likewise `consumer_byte_rate`, `request_percentage`, `controller_mutation_rate` and
    /// `connection_creation_rate`.
    producer_byte_rate: Option<f64>,
    consumer_byte_rate: Option<f64>,
    request_percentage: Option<f64>,
    controller_mutation_rate: Option<f64>,
    connection_creation_rate: Option<f64>,
}

/// Parses an operation by its name in `kafka-acls.sh`.
///
/// # Errors
/// There is no such operation. The error lists all of them.
pub fn parse_acl_operation(name: &str) -> Result<AclOperation, String> {
    AclOperation::from_name(name).ok_or_else(|| {
        let names: Vec<&str> = AclOperation::VALUES.iter().map(|one| one.name()).collect();
        format!(
            "{name} is not an operation: write one of {}",
            names.join(", ")
        )
    })
}

/// The key that names a resource of this type. With hyphens, it is the option of `kafka-acls.sh`.
pub fn acl_resource_key(resource_type: AclResourceType) -> &'static str {
    match resource_type {
        AclResourceType::Topic => "topic",
        AclResourceType::Group => "group",
        AclResourceType::Cluster => "cluster",
        AclResourceType::TransactionalId => "transactional_id",
        AclResourceType::DelegationToken => "delegation_token",
        AclResourceType::User => "user_principal",
    }
}

/// Reads a user's password from the only line that is not blank. Spaces around it belong to it, and get a warning.
///
/// # Errors
/// It cannot be read, or is not one line of text.
pub fn read_password(user: &str, from: impl Read) -> Result<UserPassword, String> {
    let mut bytes = Vec::new();
    let read = from.take(MAX_PASSWORD_BYTES + 1).read_to_end(&mut bytes);
    if read.map_err(|error| error.to_string())? as u64 > MAX_PASSWORD_BYTES {
        return Err(format!("a password has at most {MAX_PASSWORD_BYTES} bytes"));
    }

    let text =
        klar_encoding::decode(&bytes, UnmarkedEncoding::Utf8).map_err(|error| error.to_string())?;
    let mut lines = text.lines().filter(|line| !line.trim().is_empty());
    match (lines.next(), lines.next()) {
        (None, _) => Err("the password is empty".into()),
        (Some(password), None) => {
            if password.trim() != password {
                let user = one_line(user);
                tracing::warn!(
                    "the password of {user} begins or ends with a space, which clients must send, too"
                );
            }
            Ok(UserPassword(password.to_owned()))
        }
        _ => Err("a password is one line, but this has several".into()),
    }
}

fn error_at(span: &Range<usize>, message: impl Into<String>) -> StartFileError {
    StartFileError {
        span: span.clone(),
        message: message.into(),
    }
}

/// Checks the types around passwords before serde does, because its errors quote the value.
pub(super) fn check_user_types(document: &DeTable<'_>) -> Result<(), StartFileError> {
    const NOT_A_TABLE: &str = "write each user as a [[user]] table with a name and a password";
    let Some(users) = document.get("user") else {
        return Ok(());
    };
    let DeValue::Array(tables) = users.get_ref() else {
        return Err(error_at(&users.span(), NOT_A_TABLE));
    };
    for table in tables.iter() {
        let DeValue::Table(user) = table.get_ref() else {
            return Err(error_at(&table.span(), NOT_A_TABLE));
        };
        if let Some(password) = user.get("password")
            && !matches!(password.get_ref(), DeValue::String(_))
        {
            return Err(error_at(&password.span(), "put the password in quotes"));
        }
    }
    Ok(())
}

pub(super) fn validate(
    authorizer: Option<StartAuthorizer>,
    users: Vec<RawUser>,
    acls: Vec<Spanned<RawAcl>>,
    quotas: Vec<Spanned<RawQuota>>,
    dir: Option<&Path>,
) -> Result<StartSecurity, StartFileError> {
    let users = users.into_iter().map(|user| user.validate(dir));
    let users: Vec<_> = users.collect::<Result<_, StartFileError>>()?;
    let mut security = StartSecurity {
        authorizer: authorizer.or_else(|| (!acls.is_empty()).then(StartAuthorizer::default)),
        users: collect_unique("user", users.into_iter(), |user| &user.0)?,
        ..StartSecurity::default()
    };
    let super_users = security.authorizer.iter_mut();
    for principal in super_users.flat_map(|one| &mut one.super_users).flatten() {
        *principal = full_principal(principal);
    }
    for table in acls {
        let span = table.span();
        security.acls.extend(table.into_inner().validate(&span)?);
    }
    let mut defined = BTreeSet::new();
    for table in quotas {
        let span = table.span();
        let quotas = table.into_inner().validate();
        for quota in quotas.map_err(|message| error_at(&span, message))? {
            if !defined.insert((quota.entity.clone(), quota.key.clone())) {
                let (key, whom) = (&quota.key, quota_entity_text(&quota.entity));
                return Err(error_at(&span, format!("{key} of {whom} is defined twice")));
            }
            security.quotas.push(quota);
        }
    }
    Ok(security)
}

impl RawUser {
    fn validate(
        self,
        dir: Option<&Path>,
    ) -> Result<(Range<usize>, (String, UserPassword)), StartFileError> {
        let span = self.name.span();
        let name = self.name.into_inner();
        let password = match (self.password, self.password_file, dir) {
            _ if name.is_empty() => return Err(error_at(&span, "a user's name cannot be empty")),
            (Some(password), None, _) if password.0.is_empty() => {
                Err("the password is empty".to_owned())
            }
            (Some(password), None, _) => Ok(password),
            (None, Some(file), Some(dir)) => open_regular(&dir.join(&file))
                .map_err(|error| error.to_string())
                .and_then(|opened| read_password(&name, opened))
                .map_err(|why| format!("{}: {why}", dir.join(&file).display())),
            (None, Some(_), None) => Err("only a start file on disk can name a file".to_owned()),
            _ => Err("write exactly one of password and password_file".to_owned()),
        };
        match password {
            Ok(password) => Ok((span, (name, password))),
            Err(why) => Err(error_at(&span, format!("user {name}: {why}"))),
        }
    }
}

impl RawAcl {
    /// Returns one ACL for each operation.
    fn validate(self, span: &Range<usize>) -> Result<Vec<AclBinding>, StartFileError> {
        let cluster = self.cluster.then(|| CLUSTER_RESOURCE_NAME.to_owned());
        let resources = [
            (AclResourceType::Topic, self.topic),
            (AclResourceType::Group, self.group),
            (AclResourceType::TransactionalId, self.transactional_id),
            (AclResourceType::User, self.user_principal),
            (AclResourceType::DelegationToken, self.delegation_token),
            (AclResourceType::Cluster, cluster),
        ];
        let mut resources = resources
            .into_iter()
            .filter_map(|(kind, name)| Some((kind, name?)));
        let (Some((resource_type, name)), None) = (resources.next(), resources.next()) else {
            let message = "an ACL needs exactly one of topic, group, transactional_id and cluster";
            return Err(error_at(span, message));
        };
        if name.is_empty() || self.principal.is_empty() {
            let message = "an ACL's resource and principal cannot be empty; \"*\" means every one";
            return Err(error_at(span, message));
        }
        let (names, at) = (self.operations.get_ref().as_slice(), self.operations.span());
        if names.is_empty() {
            return Err(error_at(&at, "operations is an empty list"));
        }
        let acl = AclBinding {
            resource_type,
            resource_name: name,
            pattern_type: if self.prefixed {
                AclPatternType::Prefixed
            } else {
                AclPatternType::Literal
            },
            principal: full_principal(&self.principal),
            host: self.host.unwrap_or_else(|| ACL_WILDCARD.to_owned()),
            operation: AclOperation::All,
            permission: if self.deny {
                AclPermission::Deny
            } else {
                AclPermission::Allow
            },
        };
        let acls = names.iter().map(|name| {
            let operation = parse_acl_operation(name).map_err(|why| error_at(&at, why))?;
            Ok(AclBinding {
                operation,
                ..acl.clone()
            })
        });
        acls.collect()
    }
}

impl RawQuota {
    fn validate(self) -> Result<Vec<ClientQuota>, String> {
        let mut entity = QuotaEntity::new();
        for (kind, name, is_default) in [
            ("user", self.user, self.default_user),
            ("client-id", self.client_id, self.default_client_id),
            ("ip", self.ip, self.default_ip),
        ] {
            if name.is_some() && is_default {
                let key = kind.replace('-', "_");
                return Err(format!("a quota has either {key} or default_{key}"));
            }
            if name.is_some() || is_default {
                entity.insert(kind.to_owned(), name);
            }
        }
        let is_ip = entity.contains_key("ip");
        if entity.is_empty() || is_ip && entity.len() > 1 {
            return Err("a quota is for a user, a client_id or both, or else for an ip".into());
        }
        let rates = [
            ("producer_byte_rate", self.producer_byte_rate),
            ("consumer_byte_rate", self.consumer_byte_rate),
            ("request_percentage", self.request_percentage),
            ("controller_mutation_rate", self.controller_mutation_rate),
            ("connection_creation_rate", self.connection_creation_rate),
        ];
        let mut quotas = Vec::new();
        for (key, value) in rates
            .into_iter()
            .filter_map(|(key, value)| Some((key, value?)))
        {
            if !value.is_finite() || value <= 0.0 {
                return Err(format!("{key} cannot be {value}: write a number above 0"));
            }
            if is_ip != (key == "connection_creation_rate") {
                return Err(format!(
                    "{} cannot have a {key}",
                    quota_entity_text(&entity)
                ));
            }
            let (entity, key) = (entity.clone(), key.to_owned());
            quotas.push(ClientQuota { entity, key, value });
        }
        if quotas.is_empty() {
            return Err("a quota needs a limit, such as producer_byte_rate".into());
        }
        Ok(quotas)
    }
}
