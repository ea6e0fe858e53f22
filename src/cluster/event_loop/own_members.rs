//! Remembers which group members are klar's own consumers, so that the next klar on this data directory knows them.
//!
//! A group stores its members. Those of a klar that was killed would pass for the user's applications, and keep their
//! partitions until their sessions expire. They are known by their random member ids, because a client id proves nothing.

use klar_base::ids::Time;
use klar_model::{ClientProcess, ClusterSnapshot, ExitedMember};

use crate::jobs::start_files::KeptMember;

/// A further member replaces the oldest, whose session then expires as in Kafka.
const MAX_OWN_MEMBERS: usize = 256;

#[derive(Clone, Copy)]
enum MemberLife {
    /// It has joined since klar started. If the user crashes it, its session must expire as in Kafka.
    Current,
    /// It is from an earlier klar, and its group has not been loaded yet.
    Former,
    /// It is from an earlier klar, and was found in its group at this time.
    Found(Time),
}

pub struct OwnMembers {
    known: Vec<(KeptMember, MemberLife)>,
    /// The members of an earlier klar that were found, until the event loop removes them from their groups.
    pub removals: Vec<KeptMember>,
}

impl OwnMembers {
    pub fn new(stored: &[KeptMember]) -> OwnMembers {
        let stored = stored.iter().take(MAX_OWN_MEMBERS);
        OwnMembers {
            known: Vec::from_iter(stored.map(|kept| (kept.clone(), MemberLife::Former))),
            removals: Vec::new(),
        }
    }

    /// Reports the members of an earlier klar as exited. Returns all members that are to be stored.
    pub fn observe(&mut self, snapshot: &mut ClusterSnapshot) -> Vec<KeptMember> {
        let running = running_members(snapshot);
        self.known.retain(|(kept, _)| {
            running.contains(kept) || membership(snapshot, kept) != GroupPresence::Absent
        });
        for member in running {
            if self.known.iter().all(|(kept, _)| *kept != member) {
                self.known.push((member, MemberLife::Current));
            }
        }
        let excess = self.known.len().saturating_sub(MAX_OWN_MEMBERS);
        self.known.drain(..excess);

        for (kept, life) in &mut self.known {
            let GroupPresence::Member { session_timeout_ms } = membership(snapshot, kept) else {
                continue;
            };
            let found_at = match *life {
                MemberLife::Current => continue,
                MemberLife::Found(at) => at,
                MemberLife::Former => {
                    *life = MemberLife::Found(snapshot.time);
                    self.removals.push(kept.clone());
                    snapshot.time
                }
            };
            snapshot.exited_members.push(ExitedMember {
                group: kept.group.clone(),
                member: kept.member.clone(),
                process: ClientProcess {
                    id: kept.process_id,
                    program: "klar".to_owned(),
                    language: String::new(),
                },
                disconnected_at: found_at,
                session_deadline: found_at.plus_ms(session_timeout_ms.into()),
            });
        }

        Vec::from_iter(self.known.iter().map(|(kept, _)| kept.clone()))
    }
}

fn running_members(snapshot: &ClusterSnapshot) -> Vec<KeptMember> {
    let kept = |group: &str, member: &str, is_share_group| KeptMember {
        group: group.to_owned(),
        member: member.to_owned(),
        is_share_group,
        process_id: std::process::id(),
    };

    let mut members = Vec::new();
    for own in snapshot.consumers.iter().filter(|own| own.state.is_alive()) {
        if let Some((group, member)) = own.plan.group().zip(own.member.as_ref())
            && !member.id.is_empty()
        {
            members.push(kept(group, &member.id, false));
        }
    }
    for own in snapshot
        .share_consumers
        .iter()
        .filter(|own| own.state.is_alive())
    {
        members.push(kept(&own.plan.group, &own.member_id, true));
    }
    members
}

#[derive(PartialEq)]
enum GroupPresence {
    Member {
        session_timeout_ms: i32,
    },
    Absent,
    /// The group is missing or has no coordinator, as while the brokers load it.
    Unknown,
}

fn membership(snapshot: &ClusterSnapshot, kept: &KeptMember) -> GroupPresence {
    let session_timeout_ms = if kept.is_share_group {
        let Some(group) = snapshot
            .share_group(&kept.group)
            .filter(|group| !group.orphaned)
        else {
            return GroupPresence::Unknown;
        };
        let member = group.members.iter().find(|member| member.id == kept.member);
        member.map(|_| {
            group
                .settings
                .as_ref()
                .map_or(0, |settings| settings.session_timeout_ms)
        })
    } else {
        let Some(group) = snapshot.group(&kept.group).filter(|group| !group.orphaned) else {
            return GroupPresence::Unknown;
        };
        let member = group.members.iter().find(|member| member.id == kept.member);
        member.map(|member| member.session_timeout_ms)
    };

    match session_timeout_ms {
        Some(session_timeout_ms) => GroupPresence::Member { session_timeout_ms },
        None => GroupPresence::Absent,
    }
}
