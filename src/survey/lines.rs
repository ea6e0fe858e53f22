//! The connections of a survey: one to each listed broker, and to bootstrap addresses only while no broker answers.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use klar_base::ids::{BrokerId, Time};
use klar_client::{Action, Address, CallError, LinkId};
use klar_inspect::Failure;
use klar_wire::Writer;

use super::budget::Budget;
use super::line::{Heard, Line, Phase};
use super::questions::Written;
use super::schedule::Slot;
use super::troubles;

/// How long one address is tried alone before the next bootstrap address joins it, milliseconds.
const HEAD_START_MS: i64 = 1_000;
/// Refused logins after which an address is given up. More of them could lock the user's account.
const MAX_REFUSALS: u32 = 2;

pub struct Lines {
    bootstrap: Vec<Address>,
    /// The first usable one gets the questions that any broker can answer, so that answers never go back in time.
    lines: Vec<Line>,
    pub actions: VecDeque<Action>,
    lost: Vec<Slot>,
    last_link: u32,
}

impl Lines {
    pub fn new(bootstrap: Vec<Address>) -> Lines {
        Lines {
            lines: bootstrap.iter().cloned().map(Line::new).collect(),
            bootstrap,
            actions: VecDeque::new(),
            lost: Vec::new(),
            last_link: 0,
        }
    }

    /// Follows the brokers that Metadata lists.
    pub fn know(&mut self, brokers: &BTreeMap<BrokerId, Address>) {
        for line in &mut self.lines {
            line.broker = line.broker.filter(|id| brokers.get(id) == Some(&line.to));
        }
        for (id, to) in brokers {
            if self.lines.iter().any(|line| line.broker == Some(*id)) {
                continue;
            }
            let spare = self
                .lines
                .iter()
                .position(|line| line.broker.is_none() && line.to == *to);
            // A closed one is replaced: a broker that is back need not wait out the pause.
            let spare = spare
                .map(|at| self.lines.remove(at))
                .filter(|line| line.link.is_some());
            let mut line = spare.unwrap_or_else(|| Line::new(to.clone()));
            line.broker = Some(*id);
            self.lines.push(line);
        }
        let is_gone = |line: &mut Line| line.broker.is_none() && !self.bootstrap.contains(&line.to);
        let gone = self
            .lines
            .extract_if(.., is_gone)
            .filter_map(|line| line.link);
        self.actions.extend(gone.map(|link| Action::Close { link }));
    }

    /// Dials and negotiates as far as the budget allows, and closes bootstrap connections that have done their job.
    pub fn open(&mut self, now: Time, budget: &mut Budget) {
        let has_broker = self
            .lines
            .iter()
            .any(|line| line.broker.is_some() && line.has_answered && line.is_usable(now));
        let is_fresh = |line: &Line| line.link.is_some() && now < line.since.plus_ms(HEAD_START_MS);
        let mut needs_bootstrap = !self
            .lines
            .iter()
            .any(|line| line.is_usable(now) || is_fresh(line));
        for line in &mut self.lines {
            let is_wanted =
                (line.broker.is_some() || needs_bootstrap) && line.refusals < MAX_REFUSALS;
            match (line.phase, line.link) {
                (Phase::Closed, _) if is_wanted && line.since <= now && budget.allows(now) => {
                    self.last_link = self.last_link.wrapping_add(1);
                    self.actions
                        .push_back(line.dial(now, LinkId(self.last_link)));
                    budget.count_request(now);
                    needs_bootstrap = false;
                }
                (Phase::Open, Some(link)) if budget.allows(now) => {
                    self.actions.push_back(line.negotiate(now, link));
                    budget.count_request(now);
                }
                (Phase::Free, Some(link)) if line.broker.is_none() && has_broker => {
                    self.actions.push_back(Action::Close { link });
                    *line = Line::new(line.to.clone());
                }
                _ => {}
            }
        }
    }

    pub fn close_all(&mut self) {
        let open = self.lines.drain(..).filter_map(|line| line.link);
        self.actions.extend(open.map(|link| Action::Close { link }));
    }

    /// Brokers that can be asked at once.
    pub fn free(&self) -> impl Iterator<Item = (BrokerId, LinkId)> {
        let free = self.lines.iter().filter(|line| line.phase == Phase::Free);
        free.filter_map(|line| line.broker.zip(line.link))
    }

    /// The connection for questions that any broker can answer, if it is free.
    pub fn free_home(&self, now: Time) -> Option<LinkId> {
        let home = self.lines.iter().find(|line| line.is_usable(now))?;
        home.link.filter(|_| home.phase == Phase::Free)
    }

    /// Sends a question; false if there is nothing to ask about.
    pub fn ask(
        &mut self,
        now: Time,
        link: LinkId,
        slot: Slot,
        write: impl FnOnce(&mut Writer, i16) -> Written,
    ) -> Result<bool, CallError> {
        let line = self.line(link).expect("it was free a moment ago");
        let Some(parts) = line.ask(now, slot, write)? else {
            return Ok(false);
        };
        self.actions.push_back(Action::Send { link, parts });
        Ok(true)
    }

    pub fn on_connected(&mut self, link: LinkId) {
        if let Some(line) = self.line(link) {
            line.phase = Phase::Open;
        }
    }

    pub fn on_frame(&mut self, now: Time, link: LinkId, frame: Bytes) -> Option<Heard> {
        let heard = self.line(link)?.on_frame(frame);
        heard.map_err(|trouble| self.close(now, link, trouble)).ok()
    }

    pub fn on_disconnected(&mut self, now: Time, link: LinkId, why: &str) {
        let trouble = self.line(link).and_then(|line| line.explain(why));
        self.fail(now, link, trouble);
    }

    pub fn on_refused(&mut self, now: Time, link: LinkId, failure: Failure, is_final: bool) {
        if let Some(line) = self.line(link) {
            line.is_refused = is_final;
        }
        self.fail(now, link, Some(failure));
    }

    /// Closes connections whose answer is overdue. Returns every question lost since the last call.
    pub fn take_lost(&mut self, now: Time) -> Vec<Slot> {
        while let Some((link, trouble)) = self
            .lines
            .iter()
            .find_map(|line| line.link.zip(line.timed_out(now)))
        {
            self.close(now, link, trouble);
        }
        std::mem::take(&mut self.lost)
    }

    /// Why the cluster does not answer; `None` while any connection works.
    pub fn trouble(&self, now: Time) -> Option<Failure> {
        if self
            .lines
            .iter()
            .any(|line| line.has_answered && line.trouble(now).is_none())
        {
            return None;
        }
        let troubles = self
            .lines
            .iter()
            .filter_map(|line| Some((line, line.trouble(now)?)));
        let worst = troubles.min_by_key(|(line, _)| (!line.is_refused, &line.to));
        worst.map(|(_, trouble)| trouble)
    }

    /// Why trying is of no use: every address has failed, and one of them for good. A cluster that has worked gets a second try.
    pub fn refusal(&self, now: Time, has_worked: bool) -> Option<Failure> {
        let tries = if has_worked { MAX_REFUSALS } else { 1 };
        let all_failed = self.lines.iter().all(|line| line.trouble(now).is_some());
        let refused = self
            .lines
            .iter()
            .find(|line| all_failed && line.refusals >= tries)?;
        refused.trouble(now)
    }

    pub fn trouble_of(&self, now: Time, broker: BrokerId) -> Option<Failure> {
        let line = self.lines.iter().find(|line| line.broker == Some(broker))?;
        let trouble = line.trouble(now)?;
        if line.has_answered || line.is_refused || self.bootstrap.contains(&line.to) {
            return Some(trouble);
        }
        Some(troubles::advertised(broker, &line.to, &trouble))
    }

    fn close(&mut self, now: Time, link: LinkId, trouble: Failure) {
        self.actions.push_back(Action::Close { link });
        self.fail(now, link, Some(trouble));
    }

    /// A line that failed goes last, so that the others are preferred.
    fn fail(&mut self, now: Time, link: LinkId, trouble: Option<Failure>) {
        if let Some(at) = self.lines.iter().position(|line| line.link == Some(link)) {
            self.lost.extend(self.lines[at].fail(now, trouble));
            self.lines[at..].rotate_left(1);
        }
    }

    fn line(&mut self, link: LinkId) -> Option<&mut Line> {
        self.lines.iter_mut().find(|line| line.link == Some(link))
    }
}
