//! Which commands for a remote cluster's schema registry need a typed name, and what they change.

use klar_model::{Command, RegistryCommand};
use klar_model::{CompatibilityLevel, RegistrySnapshot};

use super::{ConfirmedResourceKind, DestructivePreview, row};
use crate::format;

/// `None` if the registry becomes no less strict.
pub(super) fn weaken_level(
    registry: Option<&RegistrySnapshot>,
    cluster: &str,
    subject: Option<&str>,
    level: Option<CompatibilityLevel>,
) -> Option<DestructivePreview> {
    let default = registry.map(|registry| registry.compatibility);
    let own = subject.and_then(|name| registry?.subject(name)?.compatibility);
    let before = own.or(default);
    let after = level.or(default.filter(|_| subject.is_some()));
    let checks = |level: CompatibilityLevel| {
        [
            level.is_backward(),
            level.is_forward(),
            level.is_transitive(),
        ]
    };
    let keeps_every_check = before.zip(after).is_some_and(|(before, after)| {
        let mut pairs = checks(before).into_iter().zip(checks(after));
        pairs.all(|(before, after)| after || !before)
    });
    (!keeps_every_check).then(|| DestructivePreview {
        action_label: "Change compatibility",
        resource_kind: match subject {
            Some(_) => ConfirmedResourceKind::Subject,
            None => ConfirmedResourceKind::Cluster,
        },
        confirmation_name: subject.unwrap_or(cluster).to_owned(),
        warning: "The registry will accept schemas that it rejects now. They may break running consumers.",
        rows: vec![row(
            "Compatibility",
            before.map(|level| level.name().to_owned()),
            after.map_or("the registry's default", CompatibilityLevel::name),
        )],
    })
}

pub(super) fn delete(
    registry: Option<&RegistrySnapshot>,
    subject: &str,
    version: Option<i32>,
    permanent: bool,
) -> DestructivePreview {
    let found = registry.and_then(|registry| registry.subject(subject));
    let (action_label, change) = match version {
        Some(number) => {
            let id = found.and_then(|subject| subject.version(version));
            let id = id.map(|version| format!("schema id {}", version.id));
            (
                "Delete version",
                row(format!("Version {number}"), id, "deleted"),
            )
        }
        None => {
            let count = found.map(|subject| subject.versions.len() as u64);
            let count = count.filter(|count| *count > 0).map(format::count);
            ("Delete subject", row("Versions", count, "none"))
        }
    };
    DestructivePreview {
        action_label,
        resource_kind: ConfirmedResourceKind::Subject,
        confirmation_name: subject.to_owned(),
        warning: if permanent {
            "Records that were written with a permanently deleted schema can no longer be decoded. This cannot be undone."
        } else {
            SOFT_DELETE_WARNING
        },
        rows: vec![change],
    }
}

pub const SOFT_DELETE_WARNING: &str = "Existing records can still be decoded, because the registry keeps each schema under its id. \
Producers that look up a deleted version will fail, unless they register it again.";

/// The command that deletes this version, or all of them.
pub fn delete_schema_command(subject: &str, version: Option<i32>) -> Command {
    Command::Registry(RegistryCommand::Delete {
        subject: subject.to_owned(),
        version,
        permanent: false,
    })
}
