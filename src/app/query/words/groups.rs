//! Terms about consumer groups.

use klar_inspect::{GroupMember, GroupType};

use super::Word;
use crate::format;
use crate::query::groups::{each_committed, kind_word, lag_total, receives_total, state_words};

pub const WORDS: &[Word] = &[
    Word {
        term: "consumer group",
        names: &["group", "group.id"],
        labels: &["Group", "group", "groups"],
        says: [
            "Consumers that share the work: each partition is read by one of them.",
            "Groups know nothing of each other, so every group gets every record.",
        ],
        example: |here| {
            let group = here.group()?;
            let members = format::counted(group.members.len() as u64, "member");
            Some(format!("{} has {members}", group.group))
        },
    },
    Word {
        term: "member",
        names: &["member.id"],
        labels: &["Member", "Members", "Member id", "members"],
        says: [
            "One consumer in a group.",
            "It reads the partitions it was given, and keeps them as long as it shows that it is \
             alive.",
        ],
        example: |here| {
            let (group, _, name) = here.member()?;
            Some(format!("{name} in {}", group.group))
        },
    },
    Word {
        term: "static member",
        names: &["group.instance.id"],
        labels: &["Static", "Static name"],
        says: [
            "A member with a name of its own that outlives a restart.",
            "If it is back within the session timeout it gets its partitions again, and nobody \
             else notices.",
        ],
        example: |here| {
            let (_, member, name) = here.member()?;
            Some(match &member.instance {
                Some(instance) => format!("{name} is {instance}"),
                None => format!("{name} is none"),
            })
        },
    },
    Word {
        term: "group leader",
        names: &[],
        labels: &["Group leader"],
        says: [
            "The member that works out who reads what, in a group of the classic protocol.",
            "With the newer protocol (KIP-848) the coordinator does that and no member leads.",
        ],
        example: |here| {
            let group = here.group()?;
            let leads = |member: &&GroupMember| Some(&member.id) == group.leader.as_ref();
            Some(match group.members.iter().find(leads) {
                Some(member) => format!("{} in {}", member.client_id, group.group),
                None => format!("{} has none", group.group),
            })
        },
    },
    Word {
        term: "coordinator",
        names: &["group coordinator"],
        labels: &["Coordinator", "coordinator"],
        says: [
            "The broker that looks after a group: its members, their partitions and the committed \
             offsets.",
            "When it dies, another broker reads all that from the log and goes on.",
        ],
        example: |here| {
            let group = here.group()?;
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
    Word {
        term: "__consumer_offsets",
        names: &["offsets topic"],
        labels: &["Offsets partition"],
        says: [
            "The internal topic in which groups and their committed offsets are kept.",
            "A group's name decides in which partition, and the leader of that partition is the \
             group's coordinator.",
        ],
        example: |here| {
            let group = here.group()?;
            Some(format!(
                "{} is in partition {}",
                group.group, group.offsets_partition
            ))
        },
    },
    Word {
        term: "group protocol",
        names: &[
            "group.protocol",
            "KIP-848",
            "classic protocol",
            "consumer protocol",
        ],
        labels: &["Protocol", "Type", "type"],
        says: [
            "How members come to agree on who reads what.",
            "In the classic protocol a member decides and all wait for it; in the consumer \
             protocol (KIP-848) the coordinator decides, and only what changes hands waits.",
        ],
        example: |here| {
            let group = here.group()?;
            Some(format!(
                "{} speaks the {} protocol",
                group.group,
                kind_word(group.kind)
            ))
        },
    },
    Word {
        term: "subscription",
        names: &["subscribe"],
        labels: &["Subscribed"],
        says: [
            "The topics that a member wants to read.",
            "Its group shares out the partitions of these topics, those that are added later too.",
        ],
        example: |here| {
            let (_, member, name) = here.member()?;
            let topics = member.subscribed.join(", ");
            (!topics.is_empty()).then(|| format!("{name} subscribes to {topics}"))
        },
    },
    Word {
        term: "assignment",
        names: &["assigned partitions"],
        labels: &["Owns", "owns", "owner"],
        says: [
            "Which member of a group reads which partitions.",
            "A partition has at most one reader in a group, so members beyond the number of \
             partitions have nothing to do.",
        ],
        example: |here| {
            let (_, member, name) = here.member()?;
            let owned = member
                .owned()
                .map(|one| one.partitions.len())
                .sum::<usize>();
            Some(format!(
                "{name} has {}",
                format::counted(owned as u64, "partition")
            ))
        },
    },
    Word {
        term: "assignor",
        names: &["partition.assignment.strategy", "group.remote.assignor"],
        labels: &["Assignor", "assignor"],
        says: [
            "The rule by which a group's partitions are shared out.",
            "The sticky ones leave as much as possible where it was; the others start anew each \
             time.",
        ],
        example: |here| {
            let group = here.group()?;
            let named = !group.assignor.is_empty();
            named.then(|| format!("{} uses {}", group.group, group.assignor))
        },
    },
    Word {
        term: "generation",
        names: &["group epoch", "member epoch"],
        labels: &["Generation", "generation"],
        says: [
            "A number that goes up with every new assignment of a group.",
            "A member that is still in an old one cannot commit, so it does no harm when it wakes \
             up late.",
        ],
        example: |here| {
            let group = here.group()?;
            Some(match group.kind {
                GroupType::Classic => format!("{} is in {}", group.group, group.generation),
                GroupType::Consumer => format!("{} is in epoch {}", group.group, group.generation),
            })
        },
    },
    Word {
        term: "rebalance",
        names: &["rebalancing"],
        labels: &["rebalance"],
        says: [
            "Sharing out a group's partitions anew, because a member came or went or partitions \
             were added.",
            "Until it is over, nobody reads what changes hands.",
        ],
        example: |here| {
            let group = here.group()?;
            let state = format!("{} is {}", group.group, state_words(&group.state));
            Some(match group.changed() {
                Some(since) => format!("{state}, since {}", format::ago(here.now, since)),
                None => state,
            })
        },
    },
    Word {
        term: "rebalance timeout",
        names: &["max.poll.interval.ms", "rebalance.timeout.ms"],
        labels: &["Rebalance"],
        says: [
            "How long a member may take to join again once its group rebalances.",
            "Java's consumer takes max.poll.interval.ms for it: whoever works longer on one poll \
             loses its partitions.",
        ],
        example: |here| {
            let (_, member, name) = here.member()?;
            Some(format!("{name} has {}", time(member.rebalance_timeout_ms)))
        },
    },
    Word {
        term: "session timeout",
        names: &["session.timeout.ms", "heartbeat"],
        labels: &["Session"],
        says: [
            "How long a member may be silent before its coordinator considers it dead.",
            "After a crash nobody reads its partitions until this time is over.",
        ],
        example: |here| {
            let (_, member, name) = here.member()?;
            Some(format!("{name} has {}", time(member.session_timeout_ms)))
        },
    },
    Word {
        term: "committed offset",
        names: &["commit", "offset commit", "enable.auto.commit"],
        labels: &[
            "Commits",
            "Committed offsets",
            "Commit",
            "committed",
            "group's committed offset",
        ],
        says: [
            "How far a group has got in a partition: the next offset it wants to read.",
            "After a crash or a rebalance reading goes on from there, so what was read but not \
             committed comes again.",
        ],
        example: |here| {
            let group = here.group()?;
            let mut first = None;
            each_committed(group, here.picture, |reads| {
                first.get_or_insert((reads.topic, reads.partition, reads.committed));
            });
            let (topic, partition, committed) = first?;
            let committed = format::signed(committed.0);
            Some(format!(
                "{} is at {committed} in {topic}-{partition}",
                group.group
            ))
        },
    },
    Word {
        term: "pending offset",
        names: &["TxnOffsetCommit", "sendOffsetsToTransaction"],
        labels: &["pending", "Will commit", "will commit"],
        says: [
            "An offset that a group gets once the transaction with its results commits.",
            "If the transaction is aborted, the group's committed offset stays where it was, and the \
             same records are processed again.",
        ],
        example: |here| {
            let group = here.group()?;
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
    Word {
        term: "lag",
        names: &["consumer lag", "offset lag"],
        labels: &["Lag", "lag", "lag over time"],
        says: [
            "How many offsets a group is behind the end of what it can read.",
            "It grows while records come faster than they are processed; a lag that stays the \
             same is only a delay.",
        ],
        example: |here| {
            let group = here.group()?;
            let lag = lag_total(group, here.picture);
            Some(format!("{} is {} behind", group.group, format::signed(lag)))
        },
    },
    Word {
        term: "records to receive",
        names: &["to receive"],
        labels: &["To receive", "to receive", "Deleted unread"],
        says: [
            "How many records a group will still be given.",
            "That is less than its lag where records were deleted before the group had read them.",
        ],
        example: |here| {
            let group = here.group()?;
            let records = receives_total(group, here.picture);
            let records = format::counted(records.unsigned_abs(), "record");
            Some(format!("{} gets {records}", group.group))
        },
    },
];

/// A timeout in words.
fn time(ms: i32) -> String {
    format::duration_ms(u64::try_from(ms).unwrap_or(0))
}
