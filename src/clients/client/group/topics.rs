//! Resolves a member's subscription to topic names.

use klar_base::ids::Time;
use regex_automata::meta::Regex;

use super::{GroupConsumer, GroupConsumerConfig, GroupProtocol, GroupSubscription, MemberState};
use crate::ClientError;

/// The topics a member subscribes to, as far as it knows.
pub(super) struct ResolvedSubscription {
    pub topics: Vec<String>,
    /// Matched here against the names of all topics.
    pattern: Option<Regex>,
    /// The number of Metadata responses processed so far.
    seen: u64,
}

impl ResolvedSubscription {
    pub fn new(config: &GroupConsumerConfig) -> Result<ResolvedSubscription, ClientError> {
        let classic = matches!(config.protocol, GroupProtocol::Classic { .. });
        let (topics, pattern) = match &config.subscription {
            GroupSubscription::Topics(topics) => (topics.clone(), None),
            GroupSubscription::Pattern(_) if !classic => (Vec::new(), None),
            GroupSubscription::Pattern(pattern) => {
                let whole = Regex::new(&format!("^(?:{pattern})$"));
                let why = "the pattern is not a valid regular expression";
                let whole = whole.map_err(|_| ClientError::Settings(why))?;
                (Vec::new(), Some(whole))
            }
        };
        Ok(ResolvedSubscription {
            topics,
            pattern,
            seen: 0,
        })
    }

    pub fn needs_all_topics(&self) -> bool {
        self.pattern.is_some()
    }

    /// Whether it is known what the pattern matches.
    pub fn is_known(&self) -> bool {
        self.pattern.is_none() || self.seen > 0
    }
}

impl GroupConsumer {
    /// Matches the pattern against the topic list again whenever new metadata has arrived.
    pub(super) fn match_pattern(&mut self, now: Time) {
        let responses = self.links_mut().metadata_response_count();
        let Some(pattern) = &self.subscribed.pattern else {
            return;
        };
        if self.subscribed.seen == responses {
            return;
        }
        let known = self.partitions.fetcher.cluster().topics.iter();
        let matching = known
            .filter(|(name, topic)| topic.error == 0 && !topic.internal && pattern.is_match(name));
        let topics: Vec<String> = matching.map(|(name, _)| name.clone()).collect();
        let changed = topics != self.subscribed.topics;
        self.subscribed.seen = responses;
        self.subscribed.topics = topics;
        if changed && self.member.state == MemberState::Stable {
            self.rejoin(now, "the topics that match the pattern changed");
        }
    }
}
