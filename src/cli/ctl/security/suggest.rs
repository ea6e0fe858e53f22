//! `klar ctl acls suggest`: the smallest set of ACLs that covers what a principal was allowed to do.
//!
//! The ACLs go to stdout, so that they can be piped into a shell or a file. Whatever qualifies them goes to stderr.

use std::collections::BTreeSet;

use clap::{Args, ValueEnum};
use klar_base::word_lists::comma_list_at_most;
use klar_model::{
    ACL_WILDCARD, AclAction, AclBinding, AclOperation, AclPatternType, AclResourceType,
    ClusterSnapshot, PrincipalUsage, SecuritySnapshot, WILDCARD_PRINCIPAL, full_principal,
    one_line, shell_word,
};
use klar_start_file::{acl_resource_key, acls_to_toml};

use crate::cli::error::CtlError;
use crate::cli::print::{print_as_json, print_line};

/// How many principals or denied actions a message names; the rest are counted.
const MAX_NAMED: usize = 10;
const AUTHORIZER_IS_OFF: &str =
    "The authorizer is off, and klar records what principals do only while it is on.";

#[derive(Debug, Args)]
pub struct SuggestArguments {
    /// Such as User:alice, or only alice; a client that does not log in is ANONYMOUS
    principal: String,
    /// What to print
    #[arg(long, value_enum, default_value_t = SuggestionFormat::KafkaAcls)]
    format: SuggestionFormat,
    /// The cluster that the kafka-acls.sh commands name [default: this one]
    #[arg(long, value_name = "HOST:PORT")]
    bootstrap_server: Option<String>,
    /// Print a JSON object for each ACL
    #[arg(long, conflicts_with = "format")]
    json: bool,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum SuggestionFormat {
    /// Commands for kafka-acls.sh
    KafkaAcls,
    /// Tables for a start file
    StartFile,
}

pub fn print(snapshot: &ClusterSnapshot, arguments: SuggestArguments) -> Result<(), CtlError> {
    let (security, principal) = (&snapshot.security, full_principal(&arguments.principal));
    if principal == WILDCARD_PRINCIPAL {
        let why = "an ACL for User:* applies to everybody; name one principal";
        return Err(CtlError::Usage(why.into()));
    }
    let usage = security.usage.get(&principal);
    let Some(usage) = usage.filter(|usage| !usage.actions.is_empty() || usage.is_truncated) else {
        return Err(CtlError::Usage(nothing_recorded(security, &principal)));
    };
    for note in notes(security, &principal, usage) {
        eprintln!("{}", one_line(&note));
    }
    let acls = covering_acls(&principal, &usage.actions);
    if arguments.json {
        return acls.iter().try_for_each(print_as_json);
    }
    match arguments.format {
        SuggestionFormat::StartFile => print_line(acls_to_toml(&acls).trim_end()),
        SuggestionFormat::KafkaAcls => {
            let servers = arguments.bootstrap_server;
            let servers = servers.as_ref().unwrap_or(&snapshot.bootstrap);
            let mut resources = acls.chunk_by(|a, b| {
                (a.resource_type, &a.resource_name) == (b.resource_type, &b.resource_name)
            });
            resources.try_for_each(|acls| print_line(&kafka_acls_command(servers, acls)))
        }
    }
}

/// One ACL for each action that no other action on its resource implies, sorted by resource.
fn covering_acls(principal: &str, actions: &BTreeSet<AclAction>) -> Vec<AclBinding> {
    let is_implied = |action: &AclAction| {
        let others = AclOperation::VALUES.iter().copied();
        let mut stronger =
            others.filter(|one| *one != action.operation && one.implies(action.operation));
        stronger.any(|operation| {
            actions.contains(&AclAction {
                operation,
                ..action.clone()
            })
        })
    };
    let needed = actions
        .iter()
        .filter(|action| !action.resource_name.is_empty() && !is_implied(action));
    let acls = needed.map(|action| {
        let mut acl = AclBinding::allowing(principal, action);
        if action.resource_name == ACL_WILDCARD {
            acl.pattern_type = AclPatternType::Prefixed;
        }
        acl
    });
    acls.collect()
}

/// The command that adds ACLs which differ only in their operation.
fn kafka_acls_command(servers: &str, acls: &[AclBinding]) -> String {
    let acl = &acls[0];
    let mut command = format!(
        "kafka-acls.sh --bootstrap-server {} --add --allow-principal {}",
        shell_word(servers),
        shell_word(&acl.principal)
    );
    for acl in acls {
        command += &format!(" --operation {}", acl.operation);
    }
    command += &format!(
        " --{}",
        acl_resource_key(acl.resource_type).replace('_', "-")
    );
    if acl.resource_type != AclResourceType::Cluster {
        command += &format!(" {}", shell_word(&acl.resource_name));
    }
    if acl.pattern_type == AclPatternType::Prefixed {
        command += " --resource-pattern-type prefixed";
    }
    command
}

fn nothing_recorded(security: &SecuritySnapshot, principal: &str) -> String {
    let mut message = format!("{principal} has done nothing that needs an ACL.");
    if security.authorizer.is_none() {
        message = format!(
            "nothing is recorded for {principal}. {AUTHORIZER_IS_OFF} Run `klar ctl acls on`, and then the application."
        );
    }
    if let Some(denied) = denied_note(security, principal) {
        message += &format!(" {denied}");
    }
    let active = security
        .usage
        .iter()
        .filter(|(_, usage)| !usage.actions.is_empty());
    if let Some(names) = name_some(active.map(|(name, _)| name.clone()).collect()) {
        message += &format!(" These principals have done something: {names}.");
    }
    message
}

fn notes(security: &SecuritySnapshot, principal: &str, usage: &PrincipalUsage) -> Vec<String> {
    let mut notes = Vec::new();
    if security.authorizer.is_none() {
        notes.push(AUTHORIZER_IS_OFF.to_owned());
    }
    if usage.is_truncated {
        notes.push(format!(
            "The list is incomplete: {principal} has used more resources than klar records. Prefixed ACLs may suit it better."
        ));
    }
    for action in &usage.actions {
        let (noun, name) = (action.resource_type.noun(), &action.resource_name);
        let note = match name.as_str() {
            "" => format!(
                "Not included: the {noun} with an empty name, which only an ACL for every {noun} covers."
            ),
            ACL_WILDCARD => format!(
                "The {noun} named * gets a prefixed ACL, because a literal one would cover every {noun}."
            ),
            name if name != name.trim() => format!(
                "kafka-acls.sh would drop the spaces around the name of {noun} \"{name}\"; add its ACL in another way."
            ),
            _ => continue,
        };
        notes.push(note);
    }
    notes.dedup();
    notes.extend(denied_note(security, principal));
    notes
}

/// Names the denied actions that the suggestion does not cover.
fn denied_note(security: &SecuritySnapshot, principal: &str) -> Option<String> {
    let usage = security.usage.get(principal);
    let is_covered = |denied: &AclAction| {
        usage
            .into_iter()
            .flat_map(|usage| &usage.actions)
            .any(|used| {
                (used.resource_type, &used.resource_name)
                    == (denied.resource_type, &denied.resource_name)
                    && used.operation.implies(denied.operation)
            })
    };
    let denials = security.denials.iter();
    let denied = denials.filter(|one| one.principal == principal && !is_covered(&one.action));
    let actions = name_some(denied.map(|one| one.action.to_string()).collect())?;
    Some(format!("Denied, and therefore not included: {actions}."))
}

/// `None` for an empty list.
fn name_some(names: Vec<String>) -> Option<String> {
    (!names.is_empty()).then(|| comma_list_at_most(&names, MAX_NAMED))
}
