//! A client's process with a producer and, if it transforms records, a member of a group.
//!
//! To its driver it is one machine: the links of the producer have even numbers, those of the member odd ones.

use bytes::Bytes;
use klar_base::ids::Time;
use klar_client::{Action, GroupConsumer, LinkId, Machine, Producer};

/// Both clients of a process.
pub(super) struct Process {
    pub producer: Producer,
    pub member: Option<GroupConsumer>,
}

impl Process {
    /// The client a link belongs to, and its own number for it.
    fn owner(&mut self, link: LinkId) -> (&mut dyn Machine, LinkId) {
        let own = LinkId(link.0 / 2);
        match &mut self.member {
            Some(member) if link.0 % 2 == 1 => (member, own),
            _ => (&mut self.producer, own),
        }
    }
}

/// What a client wants done, with the number that its process has for the link.
fn renumbered(action: Action, odd: u32) -> Action {
    let number = |link: LinkId| LinkId(link.0 * 2 + odd);
    match action {
        Action::Connect { link, to } => Action::Connect {
            link: number(link),
            to,
        },
        Action::Send { link, parts } => Action::Send {
            link: number(link),
            parts,
        },
        Action::Close { link } => Action::Close { link: number(link) },
    }
}

impl Machine for Process {
    fn on_connected(&mut self, now: Time, link: LinkId) {
        let (client, link) = self.owner(link);
        client.on_connected(now, link);
    }

    fn on_frame(&mut self, now: Time, link: LinkId, frame: Bytes) {
        let (client, link) = self.owner(link);
        client.on_frame(now, link, frame);
    }

    fn on_disconnected(&mut self, now: Time, link: LinkId, why: &str) {
        let (client, link) = self.owner(link);
        client.on_disconnected(now, link, why);
    }

    fn poll_action(&mut self, now: Time) -> Option<Action> {
        if let Some(action) = self.producer.poll_action(now) {
            return Some(renumbered(action, 0));
        }
        let action = self.member.as_mut()?.poll_action(now)?;
        Some(renumbered(action, 1))
    }

    fn next_wakeup(&self) -> Option<Time> {
        let member = self.member.as_ref().and_then(Machine::next_wakeup);
        self.producer.next_wakeup().into_iter().chain(member).min()
    }
}
