//! A fault in plain sentences.

use std::collections::BTreeSet;
use std::fmt::Write as _;

use klar_base::ids::{BrokerId, Time};

use super::fault::{Fault, Fell, Kind, Missed, Thin};
use super::losses::{Lost, Writers};
use super::steps::{Step, Stretch};
use super::words::{brokers, brokers_first, list, took};
use crate::amounts::counted;
use crate::{Durability, Place, one_line};

const SESSION: &str = "broker.session.timeout.ms";
const UNCLEAN: &str = "unclean.leader.election.enable";
const LEAST: &str = "min.insync.replicas";
/// Settings that stories name.
pub const SETTINGS: [&str; 3] = [SESSION, UNCLEAN, LEAST];
/// What [`SESSION`] is in Apache Kafka unless somebody changes it.
const KAFKAS_SESSION_MS: i64 = 9_000;
/// Names that are listed; more are counted.
const LISTED: usize = 3;
/// Characters of a crash's message.
const MESSAGE_CHARS: usize = 200;

/// What a fault did.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Story {
    /// What was done, who took over after how long, and what was lost.
    pub headline: String,
    /// What clients felt.
    pub felt: String,
    /// What decided how long it took; empty where nothing did.
    pub why: String,
    /// In the order they came.
    pub steps: Vec<Step>,
    pub stretches: Vec<Stretch>,
    /// `orders-1: 1,204 to 1,250 lost`.
    pub lost: Vec<String>,
}

impl Story {
    /// All of it as plain text, with the time it began.
    pub fn text(&self, began: &str) -> String {
        let mut text = self.headline.clone();
        for part in [&self.felt, &self.why].into_iter().chain(&self.lost) {
            if !part.is_empty() {
                let _ = write!(text, "\n{part}");
            }
        }
        text.push('\n');
        for step in &self.steps {
            let at = match step.at_us {
                0 => began.to_owned(),
                us => format!("+{}", took(us)),
            };
            let _ = write!(text, "\n{at}  {}", step.word);
        }
        text
    }
}

impl Fault {
    pub fn story(&self) -> Story {
        let lost = self.lost.iter();
        let named = |lost: &Lost| format!("{}-{}: {}", lost.topic, lost.partition, lost.words());
        Story {
            headline: joined([self.act(), self.outcome(), self.verdict()]),
            felt: joined(self.felt()),
            why: joined(self.why()),
            steps: self.steps(),
            stretches: self.stretches(),
            lost: lost.map(named).collect(),
        }
    }

    /// What was done: `Broker 2 was killed.`
    pub fn act(&self) -> String {
        let first = brokers_first(&self.brokers);
        match &self.kind {
            Kind::Killed => format!("{first} was killed."),
            Kind::Crashed { .. } => format!("{first} crashed."),
            Kind::Stopped => format!("{first} was stopped cleanly."),
            Kind::Paused => format!("{first} was paused."),
            Kind::Silent => format!(
                "The controller heard nothing more from {}.",
                brokers(&self.brokers)
            ),
            Kind::Plug { .. } => format!("The plug was pulled on {}.", brokers(&self.brokers)),
            Kind::Cut { from } => {
                let mut ends = self.brokers.clone();
                ends.push(*from);
                ends.sort_unstable();
                format!("The link between {} was cut.", brokers(&ends))
            }
        }
    }

    /// The broker after a sentence about it.
    fn it(&self) -> String {
        match self.kind {
            Kind::Cut { .. } | Kind::Silent => brokers_first(&self.brokers),
            _ => "It".to_owned(),
        }
    }

    fn after(&self, time: Time) -> String {
        took(time.since_us(self.began))
    }

    pub(super) fn is_plug(&self) -> bool {
        matches!(self.kind, Kind::Plug { .. })
    }

    /// The users' partitions that lost their leader.
    pub(super) fn users(&self) -> impl Iterator<Item = (&Place, &Fell)> {
        self.fell.iter().filter(|(_, fell)| !fell.internal)
    }

    /// Those that nobody led for a while.
    pub(super) fn down(&self) -> impl Iterator<Item = (&Place, &Fell)> {
        self.users().filter(|(_, fell)| fell.was_down)
    }

    /// Those that nobody may lead.
    fn leaderless(&self) -> Vec<&Place> {
        let none = self.users().filter(|(_, fell)| fell.leader.is_none());
        none.map(|(place, _)| place).collect()
    }

    /// When the last of some partitions had a leader again.
    pub(super) fn led_again<'a>(
        &self,
        of: impl Iterator<Item = (&'a Place, &'a Fell)>,
    ) -> Option<Time> {
        let all: Option<Vec<Time>> = of.map(|(_, fell)| fell.elected).collect();
        all?.into_iter().max()
    }

    /// When each of them was written to again, or else the first, and whether it was each.
    pub(super) fn written(&self) -> Option<(Time, bool)> {
        let acked: Vec<Time> = self.users().filter_map(|(_, fell)| fell.acked).collect();
        let all = acked.len() == self.users().count();
        let time = if all {
            acked.into_iter().max()
        } else {
            acked.into_iter().min()
        };
        Some((time?, all))
    }

    /// It leads again itself what nobody else could.
    fn leads_again(&self) -> bool {
        let mut leaders = self.users().map(|(_, fell)| fell.leader).peekable();
        let own = |id: Option<BrokerId>| id.is_some_and(|id| self.brokers.contains(&id));
        leaders.peek().is_some() && leaders.all(own)
    }

    /// The controller did not miss it before it was back.
    pub(super) fn was_not_missed(&self) -> bool {
        self.back.is_some() && self.is_idle()
    }

    /// Nothing that it led waits for the controller.
    pub(super) fn is_taken_over(&self) -> bool {
        let decided = self.fenced.is_some() || self.ended.is_some();
        self.kind == Kind::Stopped || self.back.is_some() || decided && self.led.is_empty()
    }

    /// Who took over, or why nobody did.
    fn outcome(&self) -> String {
        if self.is_plug() {
            return String::new();
        }
        if self.alone {
            return match self.back {
                Some(back) => format!("It was back after {}.", self.after(back)),
                None => "It is the only broker, so nothing can be written or read.".to_owned(),
            };
        }
        if let Some((left, all)) = self.votes {
            let are = if left == 1 { "is" } else { "are" };
            let needed = all / 2 + 1;
            return format!(
                "{left} of {all} controllers {are} left and {needed} must agree, so nobody can take over."
            );
        }
        let leaderless = self.leaderless();
        if !leaderless.is_empty() {
            return format!("Nobody can lead {}.", self.partitions(&leaderless));
        }
        match self.led_again(self.users()) {
            Some(time) => self.takeover(&self.after(time)),
            None => self.no_takeover(),
        }
    }

    fn takeover(&self, after: &str) -> String {
        if self.leads_again() {
            let places: Vec<&Place> = self.users().map(|(place, _)| place).collect();
            let places = self.partitions(&places);
            return format!("{places} had no leader until it was back, {after} later.");
        }
        let leaders = self.users().filter_map(|(_, fell)| fell.leader);
        let leaders: Vec<BrokerId> = leaders.collect::<BTreeSet<_>>().into_iter().collect();
        let first = brokers_first(&leaders);
        match self.kind {
            Kind::Stopped => format!(
                "It handed its partitions over to {} in {after}.",
                brokers(&leaders)
            ),
            Kind::Cut { .. } | Kind::Silent => {
                let from = brokers(&self.brokers);
                format!("{first} took over from {from} after {after}.")
            }
            _ => format!("{first} took over after {after}."),
        }
    }

    fn no_takeover(&self) -> String {
        let it = self.it();
        if let Some(back) = self.back.filter(|_| self.was_not_missed()) {
            let after = self.after(back);
            return format!("{it} was back after {after}, before the controller missed it.");
        }
        if self.is_idle() {
            return match self.kind {
                Kind::Stopped => String::new(),
                _ => "The controller has not missed it yet.".to_owned(),
            };
        }
        if !self.is_taken_over() {
            return "Its partitions wait for another leader.".to_owned();
        }
        if self.fell.is_empty() {
            format!("{it} led no partition, so nobody had to take over.")
        } else {
            format!("{it} led internal partitions only.")
        }
    }

    /// What was lost, or that nothing was where that is known.
    fn verdict(&self) -> String {
        let records: u64 = self.lost.iter().map(Lost::records).sum();
        let are = if records == 1 { "is" } else { "are" };
        let of = match self.lost.as_slice() {
            [] if self.nothing_went() => return "Nothing acknowledged was lost.".to_owned(),
            [] => return String::new(),
            [one] => format!("{}-{}", one.topic, one.partition),
            several => counted(several.len() as u64, "partition"),
        };
        format!("{} of {of} {are} lost.", counted(records, "record"))
    }

    fn nothing_went(&self) -> bool {
        if self.is_plug() {
            return self.back.is_some();
        }
        let mut users = self.users().peekable();
        users.peek().is_some() && self.untold == 0 && users.all(|(_, fell)| fell.is_whole())
    }

    /// What clients felt, sentence by sentence.
    fn felt(&self) -> Vec<String> {
        let mut felt = vec![self.outage(), self.others()];
        let thin = self.thin.iter().take(LISTED);
        felt.extend(thin.map(|(place, thin)| refusals(place, thin)));
        felt.extend(self.clients.sentences());
        felt.push(self.had_alone());
        let says_so = self.alone || self.was_not_missed() || self.leads_again();
        let says_so = says_so && !self.is_plug();
        if let Some(back) = self.back.filter(|_| !says_so) {
            let it = if self.is_plug() {
                "Everything".to_owned()
            } else {
                brokers_first(&self.brokers)
            };
            felt.push(format!("{it} was back after {}.", self.after(back)));
        }
        if let Kind::Crashed { message } = &self.kind {
            let message: String = message.chars().take(MESSAGE_CHARS).collect();
            felt.push(format!("It said: {}", one_line(&message)));
        }
        felt
    }

    /// Which partitions had no leader, and for how long.
    fn outage(&self) -> String {
        if self.alone || self.is_plug() {
            return String::new();
        }
        if let Some(back) = self.back.filter(|_| self.was_not_missed()) {
            return if self.led.is_empty() {
                String::new()
            } else {
                format!(
                    "{} answered nobody for {}.",
                    self.led_there(),
                    self.after(back)
                )
            };
        }
        let (leaderless, down) = (self.leaderless(), self.down().map(|(place, _)| place));
        let down: Vec<&Place> = down.collect();
        if !leaderless.is_empty() || down.is_empty() && !self.is_taken_over() {
            let places = if leaderless.is_empty() {
                self.led_there()
            } else {
                self.partitions(&leaderless)
            };
            return format!("{places} can be neither written nor read.");
        }
        let Some(led) = self.led_again(self.down()) else {
            return match self.users().next() {
                Some(_) => "Every partition had a leader all the time.".to_owned(),
                None => String::new(),
            };
        };
        let lasted = self.after(led);
        let mut told = format!("{} had no leader for {lasted}", self.partitions(&down));
        if let Some((time, all)) = self.written() {
            let after = self.after(time);
            told.push_str(&match (all, down.len()) {
                (_, 1) => format!("; the first write to it was acknowledged after {after}"),
                (true, _) => format!("; each was written to again within {after}"),
                (false, _) => format!("; the first write to them was acknowledged after {after}"),
            });
        }
        told + "."
    }

    fn others(&self) -> String {
        let fell = self.users().count();
        let decided = self.fenced.is_some() && self.kind != Kind::Stopped;
        let others = self.partitions > fell && self.votes.is_none() && !self.is_plug();
        match fell {
            _ if !decided || !others || self.alone => String::new(),
            0 if self.led.is_empty() => "Every partition kept its leader.".to_owned(),
            0 => String::new(),
            _ => "Every other partition kept its leader.".to_owned(),
        }
    }

    /// Records of which nobody knows whether somebody counts on them.
    fn had_alone(&self) -> String {
        let unsure = |fell: &Fell| !fell.counts() && fell.writers == Writers::Unknown;
        let unsure = self.users().filter(|(_, fell)| unsure(fell));
        let records: u64 = unsure.map(|(_, fell)| fell.tail.records()).sum();
        let (were, are) = match records {
            0 => return String::new(),
            1 => ("was", "is"),
            _ => ("were", "are"),
        };
        format!(
            "{} {were} on {} alone and {are} gone; only a producer with acks=1 or acks=0 counts them as written.",
            counted(records, "record"),
            brokers(&self.brokers)
        )
    }

    /// What decided how long it took.
    fn why(&self) -> Vec<String> {
        let mut why = Vec::new();
        if let Some((time, by)) = self.controller.filter(|_| self.kind != Kind::Stopped) {
            let after = self.after(time);
            let it = brokers_first(&self.brokers);
            why.push(format!(
                "{it} was the controller, so the others elected broker {by} first, after {after}."
            ));
        }
        why.extend(match (&self.kind, self.missed) {
            (Kind::Plug { durability }, _) => durability.map(|kept| kept_by(kept).to_owned()),
            (Kind::Stopped, _) if !self.is_idle() && !self.alone => Some(
                "A clean stop waits for no timeout: the controller moves every leadership first."
                    .to_owned(),
            ),
            (_, Some(missed)) => Some(self.timeout(&missed)),
            _ => None,
        });
        if !self.leaderless().is_empty() {
            why.push(format!(
                "No other replica was in sync, and one that may lack records leads only with {UNCLEAN}."
            ));
        }
        let mut careless = self.users().filter(|(_, fell)| fell.tail.records() > 0);
        if !self.lost.is_empty() && careless.any(|(_, fell)| fell.writers == Writers::Careless) {
            why.push("With acks=1 a record is acknowledged before another broker has it.".into());
        }
        why
    }

    fn timeout(&self, missed: &Missed) -> String {
        let timeout = match missed.timeout_ms {
            KAFKAS_SESSION_MS => format!("{SESSION} ({KAFKAS_SESSION_MS})"),
            ms => format!("{SESSION} (here {ms}, Kafka\u{2019}s default {KAFKAS_SESSION_MS})"),
        };
        let by = match missed.by {
            Some(id) => format!("controller {id}"),
            None => "the controller".to_owned(),
        };
        let led = self.led_again(self.users()).or(self.fenced);
        let given_up = self.after(led.unwrap_or(missed.time));
        match missed.lost {
            Some(lost) => format!(
                "Why {given_up}: {by} lost the connection after {} and gives a broker a third of {timeout} to come back.",
                self.after(lost)
            ),
            None => format!(
                "Why {given_up}: the connection stayed open, so {by} waited for a heartbeat for all of {timeout}."
            ),
        }
    }

    /// What it led when it began.
    pub(super) fn led_there(&self) -> String {
        self.partitions(&self.led.iter().collect::<Vec<_>>())
    }

    /// Up to [`LISTED`] partitions by name, more by number.
    pub(super) fn partitions(&self, places: &[&Place]) -> String {
        if places.len() > LISTED || self.untold > 0 {
            let number = counted(places.len() as u64, "partition");
            return match self.untold {
                0 => number,
                _ => format!("more than {number}"),
            };
        }
        let names = places.iter();
        let names = names.map(|(topic, index)| format!("{topic}-{index}"));
        list(&names.collect::<Vec<_>>())
    }
}

/// Writes that too few replicas in sync refuse.
fn refusals((topic, index): &Place, thin: &Thin) -> String {
    let (least, only) = (thin.least, brokers(&thin.in_sync));
    let are = if thin.in_sync.len() == 1 { "is" } else { "are" };
    match thin.until {
        None => format!(
            "Writes to {topic}-{index} with acks=all are refused: only {only} {are} in sync, and {LEAST} is {least}."
        ),
        Some(until) => {
            let lasted = took(until.since_us(thin.since));
            format!(
                "Writes to {topic}-{index} with acks=all were refused for {lasted}, because {LEAST} is {least}."
            )
        }
    }
}

/// What a power loss leaves, by when a record is on the disk.
fn kept_by(durability: Durability) -> &'static str {
    match durability {
        Durability::Os => {
            "With durability os an acknowledgement does not wait for the disk, so what was not synced can be lost."
        }
        Durability::Batch => "With durability batch an acknowledgement waits for the disk.",
        Durability::Memory => "With durability memory nothing is on a disk, so everything is lost.",
    }
}

/// Sentences in one line, without those that say nothing.
fn joined(sentences: impl IntoIterator<Item = String>) -> String {
    let sentences = sentences.into_iter().filter(|one| !one.is_empty());
    sentences.collect::<Vec<_>>().join(" ")
}
