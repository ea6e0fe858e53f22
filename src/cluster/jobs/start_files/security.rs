//! Applies, removes and exports the users, ACLs and quotas of a start file.
//!
//! Each command succeeds only once the brokers have applied it, so the steps that follow can rely on it.

use std::collections::BTreeSet;

use klar_model::amounts::pluralize;
use klar_model::{
    AclBinding, AuthorizerSettings, ClusterSnapshot, Command, OmissionReason, QuotaEntity,
    ReadOmission, SaslUser, SecurityCommand, SecuritySnapshot, one_line, quota_entity_text,
};
use klar_start_file::{StartAuthorizer, StartSecurity};

use super::report::StartFileReport;
use crate::jobs::JobContext;
use crate::link::CreatedSecurity;

/// The most ACLs in one request, which is well below what brokers accept.
const MAX_ACLS_PER_REQUEST: usize = 1_000;

/// Runs the commands of one job, and reports each.
pub struct SecuritySteps<'a> {
    pub context: &'a JobContext,
    pub report: &'a mut StartFileReport,
}

impl SecuritySteps<'_> {
    /// Creates what the cluster lacks. Passwords are always set, because klar cannot read the stored ones.
    pub async fn apply(mut self, wanted: &StartSecurity, existing: &SecuritySnapshot) {
        let mut missing: Vec<AclBinding> = wanted.acls.iter().cloned().collect();
        missing.retain(|acl| existing.acls.binary_search(acl).is_err());
        for acls in missing.chunks(MAX_ACLS_PER_REQUEST) {
            // Even a request that fails may have created some of them.
            self.report.security.acls.extend(acls.iter().cloned());
            let subject = pluralize(acls.len() as u64, "ACL");
            let acls = acls.to_vec();
            self.run(&subject, "added", SecurityCommand::CreateAcls { acls })
                .await;
        }
        // The ACLs exist by now, so a running client that they allow is never denied.
        if let Some(authorizer) = &wanted.authorizer {
            let before = &existing.authorizer;
            let settings = Some(authorizer.applied_to(before.clone().unwrap_or_default()));
            if self.set_authorizer(before, settings).await {
                let created = &mut self.report.security;
                created
                    .authorizer_before
                    .get_or_insert_with(|| before.clone());
            }
        }
        for (name, password) in wanted.users.iter().cloned() {
            let is_new = !scram_users(existing).any(|known| *known == name);
            if is_new {
                self.report.security.users.insert(name.clone());
            }
            let (subject, done) = if is_new {
                (format!("user {name}"), "created")
            } else {
                (format!("password of user {name}"), "set")
            };
            self.run(&subject, done, SecurityCommand::SetUser { name, password })
                .await;
        }
        for quota in &wanted.quotas {
            let (entity, key) = (&quota.entity, &quota.key);
            let before = quota_value(existing, entity, key);
            if self.set_quota(entity, key, before, Some(quota.value)).await {
                let quotas = &mut self.report.security.quotas_before;
                quotas
                    .entry((entity.clone(), key.clone()))
                    .or_insert(before);
            }
        }
    }

    /// Removes what still exists of `created`, and restores the quotas and the authorizer that it replaced.
    pub async fn remove(mut self, created: &CreatedSecurity, existing: &SecuritySnapshot) {
        if let Some(before) = &created.authorizer_before {
            self.set_authorizer(&existing.authorizer, before.clone())
                .await;
        }
        let mut doomed: Vec<AclBinding> = created.acls.iter().cloned().collect();
        doomed.retain(|acl| existing.acls.binary_search(acl).is_ok());
        for acls in doomed.chunks(MAX_ACLS_PER_REQUEST) {
            let subject = pluralize(acls.len() as u64, "ACL");
            let acls = acls.to_vec();
            self.run(&subject, "removed", SecurityCommand::DeleteAcls { acls })
                .await;
        }
        for name in scram_users(existing).filter(|name| created.users.contains(*name)) {
            let command = SecurityCommand::DeleteUser { name: name.clone() };
            self.run(&format!("user {name}"), "removed", command).await;
        }
        for ((entity, key), before) in &created.quotas_before {
            let value = quota_value(existing, entity, key);
            self.set_quota(entity, key, value, *before).await;
        }
    }

    /// Returns true if it changed something.
    async fn set_authorizer(
        &mut self,
        before: &Option<AuthorizerSettings>,
        settings: Option<AuthorizerSettings>,
    ) -> bool {
        let done = match (before, &settings) {
            _ if *before == settings => return false,
            (None, _) => "turned on",
            (_, None) => "turned off",
            _ => "configured",
        };
        let command = SecurityCommand::SetAuthorizer { settings };
        self.run("authorizer", done, command).await
    }

    /// Returns true if it changed something.
    async fn set_quota(
        &mut self,
        entity: &QuotaEntity,
        key: &str,
        before: Option<f64>,
        value: Option<f64>,
    ) -> bool {
        let subject = format!("{key} of {}", quota_entity_text(entity));
        let done = if value.is_some() { "set" } else { "removed" };
        let (entity, key) = (entity.clone(), key.to_owned());
        let command = SecurityCommand::SetQuota { entity, key, value };
        before != value && self.run(&subject, done, command).await
    }

    async fn run(&mut self, subject: &str, done: &str, command: SecurityCommand) -> bool {
        let result = self.context.run(Command::Security(Box::new(command))).await;
        self.report.record(subject, done, result).is_some()
    }
}

impl CreatedSecurity {
    /// Adds what a later job has created. The earlier values are the ones to restore.
    pub fn extend(&mut self, later: CreatedSecurity) {
        self.acls.extend(later.acls);
        self.users.extend(later.users);
        for (quota, before) in later.quotas_before {
            self.quotas_before.entry(quota).or_insert(before);
        }
        self.authorizer_before = self.authorizer_before.take().or(later.authorizer_before);
    }
}

fn quota_value(security: &SecuritySnapshot, entity: &QuotaEntity, key: &str) -> Option<f64> {
    let mut quotas = security.quotas.iter();
    let found = quotas.find(|quota| quota.entity == *entity && quota.key == key);
    found.map(|quota| quota.value)
}

/// The users in the metadata log. Those of PLAIN are part of a listener's settings.
fn scram_users(security: &SecuritySnapshot) -> impl Iterator<Item = &String> {
    let has_scram = |user: &&SaslUser| user.mechanisms.iter().any(|one| one.starts_with("SCRAM"));
    security
        .users
        .iter()
        .filter(has_scram)
        .map(|user| &user.name)
}

/// The SCRAM users, except the one of `--secure`.
fn added_users(snapshot: &ClusterSnapshot) -> impl Iterator<Item = &String> {
    scram_users(&snapshot.security).filter(|name| {
        let listeners = snapshot.listeners.iter();
        let mut generated = listeners.filter_map(|one| one.security.client_files.as_ref());
        !generated.any(|files| files.user == **name)
    })
}

/// What a reset removes: all that the file does not describe. `authorizer_before` is the authorizer as it was before
/// start files changed it, if they did.
pub fn not_described(
    file: &StartSecurity,
    snapshot: &ClusterSnapshot,
    authorizer_before: Option<&Option<AuthorizerSettings>>,
) -> CreatedSecurity {
    let existing = &snapshot.security;
    let acls = existing.acls.iter().filter(|acl| !file.acls.contains(*acl));
    let users = added_users(snapshot).filter(|name| file.users.iter().all(|one| one.0 != **name));
    let quotas = existing.quotas.iter();
    let quotas = quotas.filter(|quota| !file.quotas.contains(*quota));
    // An authorizer that the file needs goes straight to the file's settings, so that it is never off in between.
    let with_file = |before: &Option<AuthorizerSettings>| match &file.authorizer {
        Some(wanted) => Some(wanted.applied_to(before.clone().unwrap_or_default())),
        None => before.clone(),
    };
    CreatedSecurity {
        acls: acls.cloned().collect(),
        users: users.cloned().collect(),
        quotas_before: quotas
            .map(|quota| ((quota.entity.clone(), quota.key.clone()), None))
            .collect(),
        authorizer_before: authorizer_before.map(with_file),
    }
}

/// After a reset, all that the file describes counts as created by it, except the user of `--secure`.
pub fn described(file: &StartSecurity, snapshot: &ClusterSnapshot) -> CreatedSecurity {
    let users = added_users(snapshot).filter(|name| file.users.iter().any(|one| one.0 == **name));
    let quotas = file.quotas.iter();
    CreatedSecurity {
        acls: file.acls.clone(),
        users: users.cloned().collect(),
        quotas_before: quotas
            .map(|quota| ((quota.entity.clone(), quota.key.clone()), None))
            .collect(),
        authorizer_before: None,
    }
}

/// What an export has. ACLs that are not in force are left out, because applying them would turn the authorizer on.
pub fn exported(security: &SecuritySnapshot) -> StartSecurity {
    let authorizer = security
        .authorizer
        .as_ref()
        .map(|settings| StartAuthorizer {
            super_users: Some(settings.super_users.clone()),
            allow_everyone_if_no_acl: Some(settings.allows_everyone_if_no_acl),
        });
    let acls = security.acls.iter().filter(|_| authorizer.is_some());
    StartSecurity {
        acls: acls.cloned().collect(),
        authorizer,
        users: Vec::new(),
        quotas: security.quotas.to_vec(),
    }
}

/// The users of klar's own running clients. A start file has no key for them.
fn acting_users(snapshot: &ClusterSnapshot) -> BTreeSet<&str> {
    let producers = snapshot
        .producers
        .iter()
        .map(|own| (own.running, &own.user));
    let consumers = snapshot
        .consumers
        .iter()
        .map(|own| (own.state.is_alive(), &own.user));
    let share_consumers = snapshot
        .share_consumers
        .iter()
        .map(|own| (own.state.is_alive(), &own.user));

    let clients = producers.chain(consumers).chain(share_consumers);
    clients
        .filter_map(|(is_running, user)| user.as_deref().filter(|_| is_running))
        .collect()
}

/// The security settings that an exported start file lacks.
pub fn export_omissions(snapshot: &ClusterSnapshot) -> Vec<ReadOmission> {
    let mut sentences = Vec::new();
    let users: Vec<_> = added_users(snapshot).map(|name| one_line(name)).collect();
    if !users.is_empty() {
        let users = users.join(", ");
        sentences.push(format!(
            "Passwords cannot be exported. Add a [[user]] for each of: {users}."
        ));
    }

    for user in acting_users(snapshot) {
        let user = one_line(user);
        sentences.push(format!(
            "The clients that run as User:{user} will start without a user, so ACLs and quotas will not apply to them."
        ));
    }

    let security = &snapshot.security;
    if security.authorizer.is_none() && !security.acls.is_empty() {
        let acls = pluralize(security.acls.len() as u64, "ACL");
        sentences.push(format!("Left out, because the authorizer is off: {acls}."));
    }

    let omission = |sentence| ReadOmission::new(OmissionReason::NotInStartFile, sentence);
    sentences.into_iter().map(omission).collect()
}
