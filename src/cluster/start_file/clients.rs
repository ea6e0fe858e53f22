//! klar's own producers and consumers as a start file describes them.
//!
//! Keys carry the names of Kafka's client configurations, with underscores, and their defaults.

use std::ops::Range;

use jiff::Timestamp;
use jiff::tz::TimeZone;
use klar_base::ids::{Offset, PartitionIndex};
use klar_base::typed_time::parse_time;
use klar_inspect::{
    Acks, AutoOffsetReset, ClassicAssignor, Command, CommitWhen, Compression, ConsumerPlan,
    ConsumerReads, Isolation, MemberPlan, MemberProtocol, PartitionBy, ProducerPlan,
    ProducerSettings, ProducerSnapshot, ReadFrom, Subscribed, TRANSACTION_TIMEOUT_MS,
    TransactionalPlan,
};
use serde::Deserialize;
use toml::Spanned;

use super::format::{StartConsumers, Wrong};
use super::values::{Pairs, Setting};

/// Kafka's `session.timeout.ms`, milliseconds.
pub const SESSION_TIMEOUT_MS: i32 = 45_000;
/// Kafka's `max.poll.records`.
pub const POLL_RECORDS: u32 = 500;

/// One of klar's own producers.
#[derive(Debug, Clone, PartialEq)]
pub struct StartProducer {
    pub plan: ProducerPlan,
    /// It writes in transactions.
    pub transactions: Option<StartTransactions>,
}

/// How a producer writes in transactions: as [`TransactionalPlan`] has it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StartTransactions {
    pub id: String,
    pub timeout_ms: i32,
    pub ends_after_ms: Option<u32>,
    pub aborts_one_in: u32,
}

impl StartProducer {
    /// What would start such a producer again.
    pub fn of(running: &ProducerSnapshot) -> StartProducer {
        let transactions = running.transactional.as_ref();
        StartProducer {
            plan: running.plan.clone(),
            transactions: transactions.map(|transactional| StartTransactions {
                id: transactional.id.clone(),
                timeout_ms: transactional.timeout_ms,
                ends_after_ms: transactional.ends_after_ms,
                aborts_one_in: transactional.aborts_one_in,
            }),
        }
    }

    pub fn start(&self) -> Command {
        let producer = self.plan.clone();
        let Some(transactions) = self.transactions.clone() else {
            return Command::StartProducer(producer);
        };
        Command::StartTransactions(Box::new(TransactionalPlan {
            producer,
            transactional_id: transactions.id,
            timeout_ms: transactions.timeout_ms,
            ends_after_ms: transactions.ends_after_ms,
            aborts_one_in: transactions.aborts_one_in,
        }))
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RawProducer {
    name: Option<String>,
    topic: Spanned<String>,
    key: Option<String>,
    value: Option<String>,
    #[serde(default)]
    headers: Pairs<String>,
    /// Records a second.
    rate: f64,
    count: Option<u64>,
    partition: Option<i32>,
    acks: Option<Spanned<Setting>>,
    #[serde(default)]
    compression: Compression,
    idempotence: Option<bool>,
    transactional_id: Option<Spanned<String>>,
    transaction_timeout_ms: Option<i32>,
    /// Without it, somebody ends each transaction.
    commit_after_ms: Option<u32>,
    abort_one_in: Option<u32>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RawConsumer {
    group: Option<String>,
    topic: Option<Spanned<String>>,
    #[serde(default)]
    topics: Vec<String>,
    pattern: Option<String>,
    #[serde(default)]
    rate: f64,
    members: Option<Spanned<u32>>,
    // Of a consumer without a group.
    partition: Option<i32>,
    from: Option<Spanned<Setting>>,
    // Of members.
    group_protocol: Option<Spanned<String>>,
    assignor: Option<Spanned<String>>,
    session_timeout_ms: Option<i32>,
    group_instance_id: Option<String>,
    auto_offset_reset: Option<AutoOffsetReset>,
    commit: Option<Spanned<Setting>>,
    max_poll_records: Option<u32>,
    // Of every consumer.
    #[serde(default)]
    isolation_level: Isolation,
}

fn wrong(at: Range<usize>, why: impl Into<String>) -> Wrong {
    let why = why.into();
    Wrong { at, why }
}

impl RawProducer {
    /// The producer, and where in the text it stands.
    pub(super) fn checked(self) -> Result<(Range<usize>, StartProducer), Wrong> {
        let transactions = self.transactions()?;
        let acks = match self.acks {
            None => Acks::All,
            Some(acks) => match acks.get_ref().0.as_str() {
                "all" | "-1" => Acks::All,
                "1" => Acks::Leader,
                "0" => Acks::None,
                other => {
                    let why = format!("acks is \"all\", 1 or 0, not {other}");
                    return Err(wrong(acks.span(), why));
                }
            },
        };
        let partition = self.partition.map(PartitionIndex);
        let at = self.topic.span();
        let topic = self.topic.into_inner();
        let plan = ProducerPlan {
            name: self.name.unwrap_or_else(|| topic.clone()),
            topic,
            key: self.key,
            value: self.value,
            headers: self.headers.0,
            settings: ProducerSettings {
                compression: self.compression,
                acks,
                idempotence: self.idempotence.unwrap_or(acks == Acks::All),
                partition: partition.map_or(PartitionBy::Automatic, PartitionBy::Fixed),
            },
            rate: self.rate,
            count: self.count,
        };
        if transactions.is_some() && !plan.settings.idempotence {
            return Err(wrong(
                at,
                "transactions need acks = \"all\" and idempotence",
            ));
        }
        Ok((at, StartProducer { plan, transactions }))
    }

    fn transactions(&self) -> Result<Option<StartTransactions>, Wrong> {
        let Some(id) = &self.transactional_id else {
            let others = self.transaction_timeout_ms.is_some()
                || self.commit_after_ms.is_some()
                || self.abort_one_in.is_some();
            let why =
                "transaction_timeout_ms, commit_after_ms and abort_one_in need a transactional_id";
            return if others {
                Err(wrong(self.topic.span(), why))
            } else {
                Ok(None)
            };
        };
        let timeout_ms = self
            .transaction_timeout_ms
            .unwrap_or(TRANSACTION_TIMEOUT_MS);
        if id.get_ref().is_empty() || timeout_ms < 1 || self.commit_after_ms == Some(0) {
            let why = "a transactional_id is not empty, and its milliseconds are above 0";
            return Err(wrong(id.span(), why));
        }
        if self.abort_one_in.is_some() && self.commit_after_ms.is_none() {
            let why =
                "abort_one_in is for transactions that end by themselves: set commit_after_ms";
            return Err(wrong(id.span(), why));
        }
        Ok(Some(StartTransactions {
            id: id.get_ref().clone(),
            timeout_ms,
            ends_after_ms: self.commit_after_ms,
            aborts_one_in: self.abort_one_in.unwrap_or(0),
        }))
    }
}

impl RawConsumer {
    /// How many consumers it stands for, and where the text says so.
    pub(super) fn members(&self) -> (u32, Range<usize>) {
        match &self.members {
            Some(members) => (*members.get_ref(), members.span()),
            None => (1, self.span()),
        }
    }

    pub(super) fn checked(mut self) -> Result<StartConsumers, Wrong> {
        let (members, at) = self.members();
        if members == 0 {
            return Err(wrong(at, "0 members: leave the consumer out"));
        }
        let (rate, isolation) = (self.rate, self.isolation_level);
        let reads = match self.group.take() {
            Some(group) => ConsumerReads::Group(self.member(group)?),
            None => self.standalone()?,
        };
        Ok(StartConsumers {
            plan: ConsumerPlan { reads, rate },
            isolation,
            members,
        })
    }

    /// Where its entry stands, as far as that is known.
    fn span(&self) -> Range<usize> {
        let topic = self.topic.as_ref().map(Spanned::span);
        let rest =
            [&self.group_protocol, &self.assignor].map(|part| part.as_ref().map(Spanned::span));
        topic.or(rest.into_iter().flatten().next()).unwrap_or(0..0)
    }

    fn standalone(self) -> Result<ConsumerReads, Wrong> {
        let at = self.span();
        let members_only = self.group_protocol.is_some()
            || self.assignor.is_some()
            || self.session_timeout_ms.is_some()
            || self.group_instance_id.is_some()
            || self.auto_offset_reset.is_some()
            || self.commit.is_some()
            || self.max_poll_records.is_some();
        let several = !self.topics.is_empty() || self.pattern.is_some();
        let topic = match self.topic {
            Some(topic) if !several && !members_only => topic.into_inner(),
            _ => {
                let why = "a consumer without a group has one topic, and may have partition and from; \
                           everything else is for members of a group";
                return Err(wrong(at, why));
            }
        };
        let from = match self.from {
            None => ReadFrom::Earliest,
            Some(from) => {
                let at = from.span();
                read_from(&from.into_inner().0).map_err(|why| wrong(at, why))?
            }
        };
        Ok(ConsumerReads::Standalone {
            topic,
            partition: self.partition.map(PartitionIndex),
            from,
        })
    }

    fn member(self, group: String) -> Result<MemberPlan, Wrong> {
        let at = self.span();
        if self.partition.is_some() || self.from.is_some() {
            let why = format!(
                "the group decides what members of {group} read: leave partition and from out"
            );
            return Err(wrong(at, why));
        }
        let protocol = self.protocol()?;
        let mut topics = self.topics;
        topics.extend(self.topic.map(Spanned::into_inner));
        let subscription = match self.pattern {
            None if !topics.is_empty() => Subscribed::Topics(topics),
            Some(pattern) if topics.is_empty() => Subscribed::Pattern(pattern),
            _ => {
                let why = format!("members of {group} need either topics or a pattern");
                return Err(wrong(at, why));
            }
        };
        let commit = match self.commit {
            None => CommitWhen::After,
            Some(commit) => commit_when(&commit.get_ref().0).ok_or_else(|| {
                let why = "commit is \"after\", \"before\", \"never\", or so many milliseconds";
                wrong(commit.span(), why)
            })?,
        };
        Ok(MemberPlan {
            group,
            subscription,
            protocol,
            instance: self.group_instance_id,
            reset: self.auto_offset_reset.unwrap_or_default(),
            commit,
            max_poll_records: self.max_poll_records.unwrap_or(POLL_RECORDS),
        })
    }

    fn protocol(&self) -> Result<MemberProtocol, Wrong> {
        let named = self.group_protocol.as_ref();
        let assignor = self.assignor.as_ref();
        match named.map_or("classic", |name| name.get_ref()) {
            "consumer" if self.session_timeout_ms.is_none() => Ok(MemberProtocol::Consumer {
                assignor: assignor.map(|name| name.get_ref().clone()),
            }),
            "classic" => Ok(MemberProtocol::Classic {
                assignor: match assignor {
                    None => ClassicAssignor::Range,
                    Some(name) => classic(name)?,
                },
                session_timeout_ms: self.session_timeout_ms.unwrap_or(SESSION_TIMEOUT_MS),
            }),
            other => {
                let why = match other {
                    "consumer" => "in the protocol \"consumer\" the group sets the session timeout",
                    _ => "group_protocol is \"classic\" or \"consumer\"",
                };
                Err(wrong(named.map_or(0..0, Spanned::span), why))
            }
        }
    }
}

fn classic(name: &Spanned<String>) -> Result<ClassicAssignor, Wrong> {
    let mut all = ClassicAssignor::ALL.into_iter();
    let found = all.find(|assignor| assignor.name() == name.get_ref());
    found.ok_or_else(|| {
        let names = ClassicAssignor::ALL.map(ClassicAssignor::name).join(", ");
        wrong(name.span(), format!("the assignors are {names}"))
    })
}

fn commit_when(text: &str) -> Option<CommitWhen> {
    Some(match text {
        "after" => CommitWhen::After,
        "before" => CommitWhen::Before,
        "never" => CommitWhen::Never,
        interval => CommitWhen::Interval {
            ms: interval.parse().ok()?,
        },
    })
}

fn read_from(text: &str) -> Result<ReadFrom, String> {
    Ok(match text {
        "earliest" => ReadFrom::Earliest,
        "latest" => ReadFrom::Latest,
        other => match other.trim().parse() {
            Ok(offset) => ReadFrom::Offset(Offset(offset)),
            // A start file must mean the same on every machine, so its local time is UTC, as for its records.
            Err(_) => ReadFrom::TimeMs(parse_time(
                other,
                &Timestamp::now().to_zoned(TimeZone::UTC),
            )?),
        },
    })
}
