//! Decides which refusals last, and words their problems. Every error goes the same way; only the remedies are a table.

use std::collections::BTreeMap;

use klar_base::ids::Time;
use klar_libraries::{AdvisedClient, ClientSetting};
use klar_model::amounts::pluralize;
use klar_model::{
    ClientRun, ConnectionSnapshot, EventKind, RefusalKind, RegistryRefusal, RequestRefusal,
    RunSilence, TrafficFilter,
};

use super::{ProgressStep, StepOutcome, StepReport};
use crate::problems::search::{
    AFTER_EXIT_MS, MAX_RECONNECT_US, ProblemSearch, SETTLING_MS, client_subject,
};
use crate::problems::{DiagnosedProblem, ProblemLink, ProblemSeverity};
use crate::runs::transaction_timeout_in;
use crate::{AvailabilityCheck, PartitionAvailability};

/// A refusal this soon after a pause is its consequence.
const MAX_DELAY_AFTER_PAUSE_US: u64 = 5_000_000;
/// A broker or the schema registry returns an error, such as `MESSAGE_TOO_LARGE`. A retriable error counts only if the
/// retries keep failing. Follow the printed fix, which depends on the error. If you injected the error, remove the
/// rule.
/// Title: "shop has its writes refused", or its reads, commits or other requests
pub(crate) const REFUSED_REQUEST: &str = "refused-request";
/// An error that a retry can overcome counts from this many requests on.
const MIN_RETRIES: u64 = 3;
/// An error that is usual in a failover counts once retries have failed for this long without an election.
const LONGEST_FAILOVER_MS: i64 = MAX_RECONNECT_US as i64 / 1_000;
/// After a success, a series is over once this many of its longest pauses have passed without a refusal.
const QUIET_PAUSES: u64 = 3;
/// A fenced producer gets either, depending on the API and its version.
const FENCING_ERRORS: &[&str] = &["PRODUCER_FENCED", "INVALID_PRODUCER_EPOCH"];

/// The errors, the advice, and the client's setting that it refers to.
#[rustfmt::skip]
const REMEDIES: &[(&[&str], &str, Option<ClientSetting>)] = &[
    (&["MESSAGE_TOO_LARGE"], "Send smaller records or batches, or raise the topic's max.message.bytes", None),
    (&["RECORD_LIST_TOO_LARGE"], "Send smaller batches, or raise the topic's segment.bytes", None),
    (&["INVALID_RECORD"], "Correct the records. On a compacted topic, each needs a key", None),
    (&["INVALID_TIMESTAMP"], "Give timestamps in milliseconds, or raise the topic's message.timestamp.after.max.ms or message.timestamp.before.max.ms", None),
    (&["INVALID_TOPIC_EXCEPTION"], "Name a topic that is not internal, with at most 249 ASCII letters, digits, '.', '_' and '-'", None),
    (&["INVALID_REPLICATION_FACTOR"], "Ask for no more replicas than there are running brokers, or for -1, the default", None),
    (FENCING_ERRORS, "End each transaction before its timeout, and give each running producer its own id", Some(ClientSetting::TransactionalId)),
    (&["INVALID_TRANSACTION_TIMEOUT"], "Keep the timeout within the broker's transaction.max.timeout.ms", Some(ClientSetting::TransactionTimeout)),
    (&["INVALID_SESSION_TIMEOUT"], "Keep the timeout between the broker's group.min.session.timeout.ms and group.max.session.timeout.ms", Some(ClientSetting::SessionTimeout)),
    (&["INCONSISTENT_GROUP_PROTOCOL"], "Members of different libraries may have no assignor in common, and then need a group each. Otherwise give them the same one", Some(ClientSetting::Assignor)),
    (&["UNSUPPORTED_ASSIGNOR"], "Name an assignor from the broker's group.consumer.assignors, uniform or range by default", Some(ClientSetting::Assignor)),
    (&["INVALID_GROUP_ID", "GROUP_ID_NOT_FOUND"], "Name a group that no other kind of client uses", Some(ClientSetting::GroupId)),
    (&["UNKNOWN_MEMBER_ID"], "Commit only as a member of the group, or while the group has none", None),
    (&["GROUP_MAX_SIZE_REACHED"], "Run fewer members, or raise the broker's limit for the size of this kind of group", None),
    (&["INVALID_REQUIRED_ACKS"], "Wait for no replica, for the leader or for all", Some(ClientSetting::AcksAll)),
    (&["OFFSET_OUT_OF_RANGE"], "Reset its offsets, or let it continue with the oldest record", Some(ClientSetting::ReadFromStart)),
    (&["NOT_ENOUGH_REPLICAS", "NOT_ENOUGH_REPLICAS_AFTER_APPEND"], "Bring the missing replicas back, or lower the topic's min.insync.replicas", None),
    (&["UNSUPPORTED_VERSION", "UNSUPPORTED_COMPRESSION_TYPE"], "Upgrade the library, or raise the Kafka version that it is configured for", None),
    (&["FENCED_INSTANCE_ID"], "Give each running member its own id", Some(ClientSetting::InstanceId)),
    (&["UNRELEASED_INSTANCE_ID"], "After a restart, remove the old member or let its session expire. Give each running member its own id", Some(ClientSetting::InstanceId)),
    (&["error 401"], "Give the registry client the name and password of a Kafka user (basic.auth.user.info)", None),
    (&["error 40901"], "Make the schema compatible, or change the subject's compatibility level", None),
    (&["error 40401", "error 40402", "error 40403"], "Register the schema, and check that producers and consumers use the same registry", None),
];

/// Whether the error has a remedy other than the general ones.
pub(crate) fn has_remedy(refusal: &RequestRefusal) -> bool {
    REMEDIES
        .iter()
        .any(|(errors, ..)| errors.contains(&&*refusal.error))
}

pub(crate) fn refusal_fix(refusal: &RequestRefusal, client: AdvisedClient) -> String {
    let is_listed = |errors: &[&str]| errors.contains(&&*refusal.error);
    match REMEDIES.iter().find(|(errors, ..)| is_listed(errors)) {
        Some((_, advice, Some(setting))) => client.remedy(advice, *setting),
        Some((_, advice, None)) => format!("{advice}."),
        None if refusal.is_storage_error() => {
            "The client is not at fault: a broker could not read or write its files. `klar ctl events` names the cause, and `klar ctl health` says whether it lasts.".to_owned()
        }
        None if matches!(refusal.kind, RefusalKind::Retriable | RefusalKind::Transitional) => {
            "Check that the brokers are running and in sync. If they are, restart the client.".to_owned()
        }
        None => "Trying again will not help. Look at the refused request, and correct the call that sends it.".to_owned(),
    }
}

/// A sentence about the timeout that has caused this refusal. Kafka's error speaks of a newer producer instead.
pub(crate) fn timed_out_transaction(
    search: &ProblemSearch<'_>,
    refusal: &RequestRefusal,
    connections: &[&ConnectionSnapshot],
) -> Option<String> {
    if !FENCING_ERRORS.contains(&&*refusal.error) && refusal.error != "INVALID_TXN_STATE" {
        return None;
    }

    // The refused connection may lead to the coordinator alone, and not know the id.
    let snapshot = search.snapshot;
    let run = connections
        .iter()
        .find_map(|refused| snapshot.run_of(refused))?;
    let open = snapshot.connections.iter();
    let open = open.filter(|connection| connection.contact.run == Some(run.id));
    let activities = open.chain(connections.iter().copied());
    let activities = activities.map(|connection| &connection.contact.activity);

    let mut ids = activities
        .chain([&run.totals.activity])
        .flat_map(|activity| &activity.transactional_ids);
    ids.find_map(|id| {
        let cause = transaction_timeout_in(snapshot, id, run.started..=refusal.first)?;
        Some(format!(
            "Its transaction {id} had timed out and was aborted: {cause}."
        ))
    })
}

pub(crate) fn timeout_fix(client: AdvisedClient) -> String {
    client.remedy(
        "End each transaction sooner, or allow it more time",
        ClientSetting::TransactionTimeout,
    )
}

/// Whether the coordinator no longer knew a member that had just been silent.
pub(crate) fn follows_pause(run: &ClientRun, refusal: &RequestRefusal) -> bool {
    let is_cause = |silence: &RunSilence| {
        let delay_us = refusal.last.since_us(silence.until.unwrap_or(refusal.last));
        !silence.members.is_empty()
            && silence.since <= refusal.last
            && delay_us < MAX_DELAY_AFTER_PAUSE_US
    };
    refusal.error == "UNKNOWN_MEMBER_ID" && run.silences.iter().any(is_cause)
}

pub(crate) fn pause_fix(client: AdvisedClient) -> String {
    let mut fix = client.remedy(
        "It had been silent, perhaps at a breakpoint. For such pauses, allow a longer session",
        ClientSetting::SessionTimeout,
    );
    if client.library.has_poll_interval() {
        fix += " A pause must also be shorter than max.poll.interval.ms.";
    }
    fix
}

/// A series of refusals over all connections of an application.
#[derive(Default)]
pub(super) struct LastingRefusal<'a> {
    pub series: RequestRefusal,
    /// The refused connections; for the registry, the application's.
    pub connections: Vec<&'a ConnectionSnapshot>,
    /// What the registry was asked for.
    resource: Option<&'a str>,
    pub problem: Option<String>,
}

impl<'a> LastingRefusal<'a> {
    pub fn by_brokers(
        search: &ProblemSearch<'_>,
        connections: &[&'a ConnectionSnapshot],
    ) -> Vec<LastingRefusal<'a>> {
        let mut recorded = Vec::new();
        for &connection in connections {
            // A member's stale commits are a matter of its group's rebalances.
            let is_member = || {
                connection.successes("JoinGroup") > 0
                    || connection.successes("ConsumerGroupHeartbeat") > 0
            };
            let refusals = connection.contact.activity.refusals.iter();
            let refusals = refusals.filter(|refusal| {
                let is_stale = refusal.is_of_unknown_member() || refusal.is_commit_in_rebalance();
                !is_stale || !is_member()
            });
            recorded.extend(refusals.map(|refusal| (refusal, connection)));
        }
        recorded.sort_by_key(|(refusal, _)| refusal.last);

        let mut merged: BTreeMap<_, LastingRefusal<'a>> = BTreeMap::new();
        for (refusal, connection) in recorded {
            let known = merged
                .entry((refusal.kind, &refusal.api, &refusal.topic, &refusal.error))
                .or_default();
            let earlier = std::mem::replace(&mut known.series, refusal.clone());
            if earlier.count > 0 {
                known.series.continue_from(&earlier);
            }
            known.connections.push(connection);
        }

        let lasts = |refusal: &LastingRefusal<'_>| {
            let has_succeeded = refusal.has_succeeded_since(connections);
            refusal.lasts(search, has_succeeded)
                && !is_outdated(search, &refusal.series, has_succeeded)
        };
        merged.into_values().filter(lasts).collect()
    }

    pub fn by_registry(
        search: &ProblemSearch<'_>,
        recorded: &'a RegistryRefusal,
        connections: &[&'a ConnectionSnapshot],
    ) -> Option<LastingRefusal<'a>> {
        let refusal = LastingRefusal {
            series: recorded.refusal.clone(),
            connections: connections.to_vec(),
            resource: Some(&recorded.resource),
            problem: None,
        };
        refusal
            .lasts(search, recorded.has_succeeded_since)
            .then_some(refusal)
    }

    /// Only the refused client and its successors count: a fenced instance is not helped by its rival's success.
    fn has_succeeded_since(&self, all: &[&ConnectionSnapshot]) -> bool {
        let (series, Some(&refused)) = (&self.series, self.connections.last()) else {
            return false;
        };
        all.iter().any(|&other| {
            let is_later = other.since > series.last && !other.is_of_other_program(refused);
            if series.api == "Produce" {
                let is_same_client = other.client_id == refused.client_id
                    && other.contact.process == refused.contact.process;
                let mut produced = other.contact.activity.produced.iter();
                (is_later || is_same_client)
                    && produced.any(|written| {
                        Some(&*written.topic) == series.topic.as_deref()
                            && written.last_record > Some(series.last)
                    })
            } else if std::ptr::eq(other, refused) {
                other.successes(&series.api) > series.earlier_successes
            } else {
                is_later && other.successes(&series.api) > 0
            }
        })
    }

    fn lasts(&self, search: &ProblemSearch<'_>, has_succeeded: bool) -> bool {
        let series = &self.series;
        let goes_on_for =
            |ms| series.count >= MIN_RETRIES && series.last >= series.first.plus_ms(ms);
        let has_begun = match series.kind {
            RefusalKind::Final => true,
            RefusalKind::NotRegistered => search.has_lasted(series.first, SETTLING_MS),
            RefusalKind::Retriable => goes_on_for(SETTLING_MS),
            RefusalKind::Transitional => goes_on_for(LONGEST_FAILOVER_MS),
        };

        let mut end = series.last.plus_us(series.kind.max_pause_us());
        if self
            .connections
            .iter()
            .all(|connection| connection.contact.ended.is_some())
        {
            end = end.min(series.last.plus_ms(AFTER_EXIT_MS));
        }
        if has_succeeded {
            let quiet = series
                .last
                .plus_us(series.longest_pause_us.saturating_mul(QUIET_PAUSES));
            end = end.min(quiet.max(series.last.plus_ms(SETTLING_MS)));
        }
        has_begun && !search.has_reached(end)
    }

    /// The step that it blocks; `None` for administration.
    pub fn step(&self) -> Option<ProgressStep> {
        let is_consumer = self
            .connections
            .iter()
            .any(|connection| is_consumer(connection));
        Some(match &*self.series.api {
            "JoinGroup"
            | "SyncGroup"
            | "Heartbeat"
            | "ConsumerGroupHeartbeat"
            | "ShareGroupHeartbeat" => ProgressStep::JoinGroup,
            "FindCoordinator" if is_consumer || self.series.error.starts_with("GROUP_") => {
                ProgressStep::JoinGroup
            }
            "Fetch" | "ShareFetch" | "ListOffsets" | "OffsetFetch" => ProgressStep::ReceiveRecords,
            "Metadata" if is_consumer => ProgressStep::ReceiveRecords,
            "OffsetCommit" | "ShareAcknowledge" => ProgressStep::MoveOn,
            "Metadata" | "FindCoordinator" => ProgressStep::ReachLeader,
            "Produce" | "InitProducerId" | "AddPartitionsToTxn" | "AddOffsetsToTxn"
            | "TxnOffsetCommit" | "EndTxn" => ProgressStep::GetAcknowledged,
            _ if self.resource?.starts_with("subject") => ProgressStep::GetAcknowledged,
            _ => ProgressStep::MoveOn,
        })
    }

    /// What is refused, in the plural.
    fn noun(&self) -> &'static str {
        match self.step() {
            _ if self.resource.is_some() => "schema requests",
            Some(ProgressStep::JoinGroup) => "group requests",
            Some(ProgressStep::ReceiveRecords) => "reads",
            Some(ProgressStep::MoveOn) => "commits",
            Some(ProgressStep::GetAcknowledged) => "writes",
            _ => "requests",
        }
    }

    fn requests(&self) -> String {
        pluralize(self.series.count, &format!("{} request", self.series.api))
    }

    /// The blocked step and its label.
    pub fn report(&self, step: ProgressStep) -> (StepReport, String) {
        let injected = self.series.injected_by.map_or("", |_| " (injected)");
        let report = StepReport {
            step,
            outcome: StepOutcome::Blocked,
            title: format!("Its {} are refused", self.noun()),
            detail: format!("{} got {}{injected}", self.requests(), self.series.error),
            since: Some(self.series.first),
            problem: self.problem.clone(),
        };
        (report, format!("{} refused", self.noun()))
    }

    /// The error and the topic that identify its problem. A producer or a member is fenced for all its topics.
    pub fn cause(&self) -> (&str, Option<&str>) {
        let series = &self.series;
        if series.injected_by.is_none() && FENCING_ERRORS.contains(&&*series.error) {
            return (FENCING_ERRORS[0], None);
        }
        if series.injected_by.is_none() && series.error == "FENCED_INSTANCE_ID" {
            return (&series.error, None);
        }
        (&series.error, series.topic.as_deref())
    }

    fn fix(&self, client: AdvisedClient) -> String {
        match self.connections.last() {
            Some(refused) if self.series.is_replication_timeout() => format!(
                "Broker {} waited in vain for its followers. Check that they are running, and that its links are neither cut nor delayed.",
                refused.broker
            ),
            _ => refusal_fix(&self.series, client),
        }
    }

    pub fn to_problem(
        &self,
        search: &ProblemSearch<'_>,
        (id, name): (&str, &str),
        client: AdvisedClient,
    ) -> DiagnosedProblem {
        let RequestRefusal {
            error, explanation, ..
        } = &self.series;
        let topic = self.series.topic.as_deref();
        let target = self.resource.or(topic);
        let place = target.map_or_else(String::new, |target| format!(" for {target}"));
        let symptom = format!("{}{place} got {error}", self.requests());

        let connections = self.connections.iter();
        let mut runs = connections.filter_map(|refused| search.snapshot.run_of(refused));
        let (text, fix) = if let Some(rule) = self.series.injected_by {
            (
                format!("{symptom}, which rule {rule} injected."),
                format!("Remove injection rule {rule} when the test is over."),
            )
        } else if let Some(timeout) = timed_out_transaction(search, &self.series, &self.connections)
        {
            (format!("{symptom}. {timeout}"), timeout_fix(client))
        } else if runs.any(|run| follows_pause(run, &self.series)) {
            (format!("{symptom}: {explanation}"), pause_fix(client))
        } else {
            (format!("{symptom}: {explanation}"), self.fix(client))
        };

        let mut subject = client_subject(&self.connections, topic);
        let latest = self.connections.last();
        subject.group =
            latest.and_then(|connection| connection.contact.activity.groups.last().cloned());
        let requests = TrafficFilter {
            client: latest.map(|connection| connection.client_id.clone()),
            ..TrafficFilter::default()
        };
        let requests = self
            .resource
            .is_none()
            .then(|| ProblemLink::Requests(Box::new(requests)));
        let topic = topic.filter(|topic| search.snapshot.topic(topic).is_some());

        let (cause, scope) = self.cause();
        let key = [id, self.resource.or(scope).unwrap_or_default(), cause];
        DiagnosedProblem {
            severity: ProblemSeverity::Error,
            title: format!("{name} has its {} refused", self.noun()),
            label: format!("{} refused", self.noun()),
            text,
            fix,
            subject,
            links: requests
                .into_iter()
                .chain(topic.map(|topic| ProblemLink::Topic(topic.to_owned())))
                .collect(),
            ..search.problem(REFUSED_REQUEST, &key, self.series.first)
        }
    }
}

pub(super) fn is_consumer(connection: &ConnectionSnapshot) -> bool {
    let activity = &connection.contact.activity;
    !(activity.groups.is_empty()
        && activity.looked_up_groups.is_empty()
        && activity.fetched.is_empty())
}

/// Whether the cluster has changed so that the refusal says nothing about the next request.
fn is_outdated(search: &ProblemSearch<'_>, series: &RequestRefusal, has_succeeded: bool) -> bool {
    let snapshot = search.snapshot;
    let topic = series.topic.as_deref().map(|name| snapshot.topic(name));
    let events_since = |since: Time| {
        let events = snapshot.events.iter().rev();
        let recent = events.take_while(move |event| event.time > since);
        recent.map(|event| &event.kind)
    };

    // A setting that the broker's message or the remedy names has been changed since.
    let mut remedies = REMEDIES.iter();
    let remedy = remedies.find(|(errors, ..)| errors.contains(&&*series.error));
    let names = |key: &str| {
        series.explanation.contains(key) || remedy.is_some_and(|row| row.1.contains(key))
    };
    let is_reconfigured = events_since(series.last).any(|event| {
        matches!(event, EventKind::ConfigChanged { topic, key, .. } if Some(topic) == series.topic.as_ref() && names(key))
    });
    let is_rule_removed = |id| snapshot.injections.iter().all(|rule| rule.id != id);
    // Followers and disks can also fail while the partitions look available, so only a success shows that this is over.
    let is_failed_write =
        series.is_replication_timeout() || series.is_write() && series.is_storage_error();
    let ends_with_outage = series.injected_by.is_none()
        && series.error.starts_with("NOT_ENOUGH_REPLICAS")
        || is_failed_write && has_succeeded;

    match topic {
        _ if series.injected_by.map_or(is_reconfigured, is_rule_removed) => true,
        Some(None) if series.is_write() || series.is_read() => true,
        Some(Some(_)) if series.api == "CreateTopics" => true,
        Some(Some(topic)) if ends_with_outage => {
            let check = AvailabilityCheck::new(snapshot);
            check
                .partitions(topic)
                .all(|(_, state)| state == PartitionAvailability::Available)
        }
        _ => {
            series.kind == RefusalKind::Transitional
                && events_since(series.last.plus_ms(-LONGEST_FAILOVER_MS))
                    .any(|event| matches!(event, EventKind::LeaderElected { .. }))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_error_has_a_fix() {
        let errors = include_str!("../../../common/protocol/definitions/errors.txt");
        for error in errors.lines().filter_map(|line| line.split(' ').nth(1)) {
            let refusal = RequestRefusal {
                error: error.to_owned(),
                ..RequestRefusal::default()
            };
            let fix = refusal_fix(&refusal, AdvisedClient::of([]));
            assert!(fix.ends_with('.'), "{error}: {fix}");
        }

        for error in REMEDIES.iter().flat_map(|(errors, ..)| *errors) {
            assert!(
                error.starts_with("error ") || errors.contains(&format!(" {error} ")),
                "{error}"
            );
        }
    }
}
