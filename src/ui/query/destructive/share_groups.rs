//! What a command for a share group would destroy on a remote cluster.

use klar_model::{ClusterSnapshot, ShareCommand};

use super::{
    ConfirmedResourceKind, DestructivePreview, config_change, delete_offsets, join_group,
    reset_offsets,
};
use crate::share_groups::config_values;

pub(super) const DELETE_WARNING: &str = "The group forgets which records it has accepted. Its next member starts \
     according to share.auto.offset.reset, by default at the end of the log. This cannot be undone.";

pub(super) fn preview(
    snapshot: &ClusterSnapshot,
    command: &ShareCommand,
) -> Option<DestructivePreview> {
    Some(match command {
        ShareCommand::StartConsumers { plan, members } => DestructivePreview {
            warning: "If an application uses this share group, klar's members get some of its records, and it never \
                      receives those that they accept or reject.",
            ..join_group(snapshot, &plan.group, *members)?
        },
        // The consumer's joining was confirmed.
        ShareCommand::Acknowledge { .. } | ShareCommand::SetBehaviour { .. } => return None,
        ShareCommand::ResetOffsets { group, offsets } => DestructivePreview {
            warning: "The group forgets the state and delivery count of its records in flight, and skips or repeats \
                      records. This cannot be undone.",
            ..reset_offsets(snapshot, group, offsets)
        },
        ShareCommand::DeleteOffsets { group, topics } => {
            let found = snapshot.share_group(group);
            let states = found.iter().flat_map(|group| &group.partitions);
            let deleted = states.filter(|state| topics.contains(&state.topic));
            let places = deleted.map(|state| (&state.topic, state.partition));
            delete_offsets(snapshot, "Delete offsets", group, places)
        }
        ShareCommand::AlterGroup { group, configs } => {
            let found = snapshot.share_group(group);
            let settings = found.and_then(|group| group.settings.as_ref());
            let values = settings.map(config_values).unwrap_or_default();
            let change = |(key, value): &(String, Option<String>)| {
                let before = values.iter().find(|one| one.name == key);
                config_change(key, before.map(|one| one.value.as_str()), value.as_deref())
            };
            DestructivePreview {
                action_label: "Change settings",
                resource_kind: ConfirmedResourceKind::Group,
                confirmation_name: group.clone(),
                warning: "These settings decide which records the group gets and when it gives up on one. Changing \
                          them back does not bring back a record that was skipped or archived.",
                rows: configs.iter().map(change).collect(),
            }
        }
    })
}
