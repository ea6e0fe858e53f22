//! Terms about consumer groups.

use klar_inspect::{GroupMember, GroupType};

use super::GlossaryEntry;
use crate::format;
use crate::query::groups::{
    for_each_committed, group_type_label, state_label, total_lag, total_to_receive,
};

pub const ENTRIES: &[GlossaryEntry] = &[
    GlossaryEntry {
        term: "consumer group",
        aliases: &["group", "group.id"],
        labels: &["Group", "group", "groups"],
        definition: [
            "Consumers that share the work: each partition is read by one of them.",
            "Groups know nothing of each other, so every group gets every record.",
        ],
        example: |context| {
            let group = context.group()?;
            let members = format::pluralize(group.members.len() as u64, "member");
            Some(format!("{} has {members}", group.group))
        },
    },
    GlossaryEntry {
        term: "member",
        aliases: &["member.id"],
        labels: &["Member", "Members", "Member id", "members"],
        definition: [
            "One consumer in a group.",
            "It reads the partitions it was given, and keeps them as long as it shows that it is \
             alive.",
        ],
        example: |context| {
            let (group, _, name) = context.member()?;
            Some(format!("{name} in {}", group.group))
        },
    },
    GlossaryEntry {
        term: "static member",
        aliases: &["group.instance.id"],
        labels: &["Static", "Static name"],
        definition: [
            "A member with a name of its own that outlives a restart.",
            "If it is back within the session timeout it gets its partitions again, and nobody \
             else notices.",
        ],
        example: |context| {
            let (_, member, name) = context.member()?;
            Some(match &member.instance {
                Some(instance) => format!("{name} is {instance}"),
                None => format!("{name} is none"),
            })
        },
    },
    GlossaryEntry {
        term: "group leader",
        aliases: &[],
        labels: &["Group leader"],
        definition: [
            "The member that works out who reads what, in a group of the classic protocol.",
            "With the newer protocol (KIP-848) the coordinator does that and no member leads.",
        ],
        example: |context| {
            let group = context.group()?;
            let leads = |member: &&GroupMember| Some(&member.id) == group.leader.as_ref();
            Some(match group.members.iter().find(leads) {
                Some(member) => format!("{} in {}", member.client_id, group.group),
                None => format!("{} has none", group.group),
            })
        },
    },
    GlossaryEntry {
        term: "coordinator",
        aliases: &["group coordinator"],
        labels: &["Coordinator", "coordinator"],
        definition: [
            "The broker that looks after a group: its members, their partitions and the committed \
             offsets.",
            "When it dies, another broker reads all that from the log and goes on.",
        ],
        example: |context| {
            let group = context.group()?;
            Some(if group.orphaned {
                format!(
                    "{} has none since broker {} died",
                    group.group, group.coordinator
                )
            } else {
                format!("broker {} for {}", group.coordinator, group.group)
            })
        },
    },
    GlossaryEntry {
        term: "__consumer_offsets",
        aliases: &["offsets topic"],
        labels: &["Offsets partition"],
        definition: [
            "The internal topic in which groups and their committed offsets are kept.",
            "A group's name decides in which partition, and the leader of that partition is the \
             group's coordinator.",
        ],
        example: |context| {
            let group = context.group()?;
            Some(format!(
                "{} is in partition {}",
                group.group, group.offsets_partition
            ))
        },
    },
    GlossaryEntry {
        term: "group protocol",
        aliases: &[
            "group.protocol",
            "KIP-848",
            "classic protocol",
            "consumer protocol",
        ],
        labels: &["Protocol", "Type", "type"],
        definition: [
            "How members come to agree on who reads what.",
            "In the classic protocol a member decides and all wait for it; in the consumer \
             protocol (KIP-848) the coordinator decides, and only what changes hands waits.",
        ],
        example: |context| {
            let group = context.group()?;
            Some(format!(
                "{} speaks the {} protocol",
                group.group,
                group_type_label(group.kind)
            ))
        },
    },
    GlossaryEntry {
        term: "subscription",
        aliases: &["subscribe"],
        labels: &["Subscribed"],
        definition: [
            "The topics that a member wants to read.",
            "Its group shares out the partitions of these topics, those that are added later too.",
        ],
        example: |context| {
            let (_, member, name) = context.member()?;
            let topics = member.subscribed.join(", ");
            (!topics.is_empty()).then(|| format!("{name} subscribes to {topics}"))
        },
    },
    GlossaryEntry {
        term: "assignment",
        aliases: &["assigned partitions"],
        labels: &["Owns", "owns", "owner"],
        definition: [
            "Which member of a group reads which partitions.",
            "A partition has at most one reader in a group, so members beyond the number of \
             partitions have nothing to do.",
        ],
        example: |context| {
            let (_, member, name) = context.member()?;
            let owned = member
                .owned()
                .map(|one| one.partitions.len())
                .sum::<usize>();
            Some(format!(
                "{name} has {}",
                format::pluralize(owned as u64, "partition")
            ))
        },
    },
    GlossaryEntry {
        term: "assignor",
        aliases: &["partition.assignment.strategy", "group.remote.assignor"],
        labels: &["Assignor", "assignor"],
        definition: [
            "The rule by which a group's partitions are shared out.",
            "The sticky ones leave as much as possible where it was; the others start anew each \
             time.",
        ],
        example: |context| {
            let group = context.group()?;
            let named = !group.assignor.is_empty();
            named.then(|| format!("{} uses {}", group.group, group.assignor))
        },
    },
    GlossaryEntry {
        term: "generation",
        aliases: &["group epoch", "member epoch"],
        labels: &["Generation", "generation"],
        definition: [
            "A number that goes up with every new assignment of a group.",
            "A member that is still in an old one cannot commit, so it does no harm when it wakes \
             up late.",
        ],
        example: |context| {
            let group = context.group()?;
            Some(match group.kind {
                GroupType::Classic => format!("{} is in {}", group.group, group.generation),
                GroupType::Consumer => format!("{} is in epoch {}", group.group, group.generation),
            })
        },
    },
    GlossaryEntry {
        term: "rebalance",
        aliases: &["rebalancing"],
        labels: &["rebalance"],
        definition: [
            "Sharing out a group's partitions anew, because a member came or went or partitions \
             were added.",
            "Until it is over, nobody reads what changes hands.",
        ],
        example: |context| {
            let group = context.group()?;
            let state = format!("{} is {}", group.group, state_label(&group.state));
            Some(match group.changed() {
                Some(since) => format!("{state}, since {}", format::ago(context.now, since)),
                None => state,
            })
        },
    },
    GlossaryEntry {
        term: "rebalance timeout",
        aliases: &["max.poll.interval.ms", "rebalance.timeout.ms"],
        labels: &["Rebalance"],
        definition: [
            "How long a member may take to join again once its group rebalances.",
            "Java's consumer takes max.poll.interval.ms for it: whoever works longer on one poll \
             loses its partitions.",
        ],
        example: |context| {
            let (_, member, name) = context.member()?;
            Some(format!(
                "{name} has {}",
                format_timeout(member.rebalance_timeout_ms)
            ))
        },
    },
    GlossaryEntry {
        term: "session timeout",
        aliases: &["session.timeout.ms", "heartbeat"],
        labels: &["Session"],
        definition: [
            "How long a member may be silent before its coordinator considers it dead.",
            "After a crash nobody reads its partitions until this time is over.",
        ],
        example: |context| {
            let (_, member, name) = context.member()?;
            Some(format!(
                "{name} has {}",
                format_timeout(member.session_timeout_ms)
            ))
        },
    },
    GlossaryEntry {
        term: "committed offset",
        aliases: &["commit", "offset commit", "enable.auto.commit"],
        labels: &[
            "Commits",
            "Committed offsets",
            "Commit",
            "committed",
            "group's committed offset",
        ],
        definition: [
            "How far a group has got in a partition: the next offset it wants to read.",
            "After a crash or a rebalance reading goes on from there, so what was read but not \
             committed comes again.",
        ],
        example: |context| {
            let group = context.group()?;
            let mut first = None;
            for_each_committed(group, context.snapshot, |committed_partition| {
                first.get_or_insert((
                    committed_partition.topic,
                    committed_partition.partition,
                    committed_partition.committed,
                ));
            });
            let (topic, partition, committed) = first?;
            let committed = format::signed(committed.0);
            Some(format!(
                "{} is at {committed} in {topic}-{partition}",
                group.group
            ))
        },
    },
    GlossaryEntry {
        term: "pending offset",
        aliases: &["TxnOffsetCommit", "sendOffsetsToTransaction"],
        labels: &["pending", "Will commit", "will commit"],
        definition: [
            "An offset that a group gets once the transaction with its results commits.",
            "If the transaction is aborted, the group's committed offset stays where it was, and the \
             same records are processed again.",
        ],
        example: |context| {
            let group = context.group()?;
            Some(match group.pending.first() {
                Some(one) => format!(
                    "{} waits for {} in {}-{}",
                    group.group,
                    format::signed(one.offset.0),
                    one.topic,
                    one.partition
                ),
                None => format!("{} has none", group.group),
            })
        },
    },
    GlossaryEntry {
        term: "lag",
        aliases: &["consumer lag", "offset lag"],
        labels: &["Lag", "lag", "lag over time"],
        definition: [
            "How many offsets a group is behind the end of what it can read.",
            "It grows while records come faster than they are processed; a lag that stays the \
             same is only a delay.",
        ],
        example: |context| {
            let group = context.group()?;
            let lag = total_lag(group, context.snapshot);
            Some(format!("{} is {} behind", group.group, format::signed(lag)))
        },
    },
    GlossaryEntry {
        term: "records to receive",
        aliases: &["to receive"],
        labels: &["To receive", "to receive", "Deleted unread"],
        definition: [
            "How many records a group will still be given.",
            "That is less than its lag where records were deleted before the group had read them.",
        ],
        example: |context| {
            let group = context.group()?;
            let records = total_to_receive(group, context.snapshot);
            let records = format::pluralize(records.unsigned_abs(), "record");
            Some(format!("{} gets {records}", group.group))
        },
    },
];

fn format_timeout(ms: i32) -> String {
    format::duration_ms(u64::try_from(ms).unwrap_or(0))
}
