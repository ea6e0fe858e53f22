//! Freezes group members, as a debugger does, and has the brokers hold the timeouts of most of them.
//!
//! C7: a held member of a stable group stays in it for as long as its coordinator runs.

use klar_base::ids::{BrokerId, Time};
use klar_model::{HeldTimeouts, MemberSession};
use rand::RngExt as _;

use crate::clients::SimWorkload;
use crate::rng::stream;
use crate::schedule::{ScheduledFault, SimFault, SimSchedule};
use crate::world::SimWorld;
use crate::world::queue::SimEvent;

/// The profile whose runs have paused members.
pub(crate) const PROFILE: &str = "paused-members";
const PURPOSE: u64 = 910;
/// A fifth of the shortest session.
const HOLD_INTERVAL_MS: i64 = 100;
/// The time for the requests that the member sent before its pause, one of which may be a LeaveGroup.
const DRAIN_MS: i64 = 500;

/// One pause whose timeouts are held.
#[derive(Debug, Clone)]
pub(crate) struct HeldPause {
    client: usize,
    session: MemberSession,
    since: Time,
    until: Time,
    /// The broker, and its incarnation, that has had the member in a stable group during this pause.
    coordinator: Option<(BrokerId, u32)>,
}

pub(crate) fn plan(schedule: &mut SimSchedule, mut at_ms: i64, last_ms: i64) {
    let rng = &mut stream(schedule.seed, PURPOSE);
    while at_ms < last_ms {
        let fault = SimFault::PauseMember {
            member: rng.random_range(0..schedule.members.len()),
            for_ms: rng.random_range(100..7_000).min(last_ms - at_ms),
            is_held: rng.random_ratio(3, 4),
        };
        schedule.faults.push(ScheduledFault { at_ms, fault });
        at_ms += rng.random_range(1..4_000);
    }
    schedule.faults.sort_by_key(|planned| planned.at_ms);
}

impl SimWorld {
    pub(crate) fn pause_member(&mut self, member: usize, for_ms: i64, is_held: bool) {
        let now = self.queue.now;
        // The admin client comes first.
        let number = 1 + self.schedule.writers.len() + self.schedule.readers.len() + member;
        let Some(client) = self.clients.get_mut(number) else {
            return;
        };
        let SimWorkload::Member(member) = &client.role else {
            return;
        };
        if client.paused_until > Some(now) {
            return;
        }

        let pause = HeldPause {
            client: number,
            session: MemberSession {
                group: format!("group-{}", member.group.0),
                member: member.consumer.member_id().to_owned(),
            },
            since: now,
            until: now.plus_ms(for_ms),
            coordinator: None,
        };
        client.paused_until = Some(pause.until);
        client.wake = client.paused_until;
        if is_held {
            self.hold_timeouts(pause);
        }
    }

    pub(crate) fn hold_timeouts(&mut self, mut pause: HeldPause) {
        // A member that was killed meanwhile has been replaced by one that is not paused.
        if self.queue.now >= pause.until
            || self.clients[pause.client].paused_until != Some(pause.until)
        {
            return;
        }

        let held = HeldTimeouts {
            members: vec![pause.session.clone()],
            ..HeldTimeouts::default()
        };
        for id in Vec::from_iter(self.nodes.keys().copied()) {
            self.drive(id, |broker, now| broker.hold_timeouts(now, &held));
            if self.queue.now >= pause.since.plus_ms(DRAIN_MS) {
                self.check_held_member(id, &mut pause);
            }
        }
        self.queue
            .push_in_ms(HOLD_INTERVAL_MS, SimEvent::HoldTimeouts(Box::new(pause)));
    }

    fn check_held_member(&mut self, id: BrokerId, pause: &mut HeldPause) {
        let Some(node) = self.nodes.get_mut(&id) else {
            return;
        };
        let coordinator = Some((id, node.incarnation));
        let Some(snapshot) = node.snapshot(self.queue.now) else {
            return;
        };
        let MemberSession { group, member } = &pause.session;
        let Some(view) = snapshot.groups.iter().find(|view| view.group == *group) else {
            return;
        };

        let is_member = view.members.iter().any(|known| known.id == *member);
        if is_member && view.is_stable() {
            pause.coordinator = coordinator;
            self.counters.count("paused member held");
        } else if !is_member && pause.coordinator == coordinator {
            let what = format!(
                "broker {id} has removed the held member {member} of {group}: {}",
                view.cause
            );
            self.report_failure(Some(("C7", what)));
        }
    }
}
