//! What all rules share: the clients of a snapshot, and the passing of time.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use klar_base::ids::{PartitionIndex, Time};
use klar_libraries::AdvisedClient;
use klar_model::amounts::count;
use klar_model::{
    ClientLibrary, ClusterSnapshot, ConnectionSnapshot, GroupSnapshot, LabelFacts, OddRecord,
    PartitionDeliveries, TopicSnapshot,
};

use super::DiagnosisScope;
use super::near_name::MisspellingIndex;
use super::problem::{DiagnosedProblem, ProblemSeverity, ProblemSubject};
use crate::flow::{FrameworkTopics, chosen_name, id_or_program};

/// How long a group or a client must have been in a state before it counts. Programs start in any order, and a rebalance
/// takes several steps.
pub(crate) const SETTLING_MS: i64 = 5_000;
/// How long the problem of a program stays after it has ended, so that a short one can be looked at. It also covers
/// a restart: the successor of a crashed member waits 45 s for its partitions.
pub(crate) const AFTER_EXIT_MS: i64 = 60_000;
/// The time for an election and for the client's reconnect backoff.
pub(crate) const MAX_RECONNECT_US: u64 = 30_000_000;
/// How long records must wait before that is a problem, unless the group's rhythm explains more. A consumer that
/// commits once a minute is healthy.
pub(crate) const WAIT_LIMIT_MS: i64 = 75_000;

/// The connections with one client id in one run.
pub(crate) struct DiagnosedClient<'a> {
    pub client_id: &'a str,
    pub host: &'a str,
    /// Open and recently closed ones.
    pub connections: Vec<&'a ConnectionSnapshot>,
    /// Those that it had to brokers which then went down.
    pub lost_connections: Vec<&'a ConnectionSnapshot>,
    pub groups: BTreeSet<&'a str>,
}

impl<'a> DiagnosedClient<'a> {
    pub fn open_connections(&self) -> impl Iterator<Item = &'a ConnectionSnapshot> {
        let connections = self.connections.iter().copied();
        connections.filter(|connection| connection.contact.ended.is_none())
    }

    /// The open, the closed and the lost connections.
    pub fn all_connections(&self) -> impl Iterator<Item = &'a ConnectionSnapshot> {
        self.connections
            .iter()
            .chain(&self.lost_connections)
            .copied()
    }

    /// The connections that are open, or would be if their broker had not gone down.
    pub fn open_or_interrupted(&self) -> impl Iterator<Item = &'a ConnectionSnapshot> {
        let lost = self.lost_connections.iter().copied();
        let interrupted = lost.filter(|one| !is_closed_by_client(one));
        self.open_connections().chain(interrupted)
    }

    /// Its client id, or its only group or its program if the id says nothing.
    pub fn name(&self) -> &'a str {
        if chosen_name(self.client_id).is_some() {
            return self.client_id;
        }
        let process = self
            .all_connections()
            .find_map(|one| one.contact.process.as_ref());
        match (process, self.groups.first()) {
            (Some(_), Some(group)) if self.groups.len() == 1 => group,
            (Some(process), _) if !process.program.is_empty() => &process.program,
            _ => client_name(self.client_id),
        }
    }
}

pub(crate) fn is_closed_by_client(connection: &ConnectionSnapshot) -> bool {
    let end = connection.contact.ended.as_ref();
    end.is_some_and(|end| end.is_by_client())
}

pub(crate) fn connection_name(connection: &ConnectionSnapshot) -> &str {
    client_name(id_or_program(&connection.client_id, connection.program()))
}

pub(crate) fn client_name(client_id: &str) -> &str {
    match client_id {
        "" => "A client without an id",
        id => id,
    }
}

pub(crate) struct ProblemSearch<'a> {
    pub snapshot: &'a ClusterSnapshot,
    pub now: Time,
    pub clients: Vec<DiagnosedClient<'a>>,
    pub framework_topics: FrameworkTopics<'a>,
    pub topic_names: MisspellingIndex<'a>,
    /// Indexes into `clients`.
    clients_by_group: BTreeMap<&'a str, Vec<usize>>,
    next_check: Cell<Option<Time>>,
    skips_settling: bool,
}

impl<'a> ProblemSearch<'a> {
    pub fn new(
        snapshot: &'a ClusterSnapshot,
        now: Time,
        scope: DiagnosisScope,
    ) -> ProblemSearch<'a> {
        let mut search = ProblemSearch {
            snapshot,
            now,
            clients: Vec::new(),
            framework_topics: FrameworkTopics::of(snapshot),
            topic_names: MisspellingIndex::new(
                snapshot.topics.iter().map(|topic| topic.name.as_str()),
            ),
            clients_by_group: BTreeMap::new(),
            next_check: Cell::new(None),
            skips_settling: false,
        };
        search.clients = search.find_clients(scope);
        for (index, client) in search.clients.iter().enumerate() {
            for group in &client.groups {
                search
                    .clients_by_group
                    .entry(group)
                    .or_default()
                    .push(index);
            }
        }
        search
    }

    /// For a test that has failed already, a state counts however briefly it has lasted.
    pub fn without_settling(self) -> ProblemSearch<'a> {
        ProblemSearch {
            skips_settling: true,
            ..self
        }
    }

    /// Whether a state that counts from this moment on counts now.
    pub fn has_settled(&self, moment: Time) -> bool {
        self.skips_settling || self.has_reached(moment)
    }

    fn find_clients(&self, scope: DiagnosisScope) -> Vec<DiagnosedClient<'a>> {
        let snapshot = self.snapshot;
        let own_consumers: BTreeSet<&str> = match scope {
            DiagnosisScope::External => BTreeSet::new(),
            DiagnosisScope::ExternalAndOwnConsumers => {
                let consumers = snapshot.consumers.iter();
                consumers.map(|one| one.client_id.as_str()).collect()
            }
        };

        let clients = snapshot
            .connections_by_client()
            .into_values()
            .filter_map(|mut client| {
                client.listed.retain(|connection| {
                    !connection.own || own_consumers.contains(&*connection.client_id)
                });
                let all = client.listed.iter().chain(&client.lost).copied();
                let first = all.clone().next()?;
                let groups = all.flat_map(|connection| &connection.contact.activity.groups);
                Some(DiagnosedClient {
                    client_id: &first.client_id,
                    host: first.host(),
                    groups: groups.map(String::as_str).collect(),
                    connections: client.listed,
                    lost_connections: client.lost,
                })
            });
        let is_present = |one: &DiagnosedClient<'a>| {
            !one.connections.is_empty() || self.just_interrupted(one).next().is_some()
        };
        clients.filter(is_present).collect()
    }

    /// The connections that the client lost with their broker, and may not have replaced yet.
    pub fn just_interrupted<'c>(
        &self,
        client: &DiagnosedClient<'c>,
    ) -> impl Iterator<Item = &'c ConnectionSnapshot> {
        client.lost_connections.iter().copied().filter(|one| {
            let end = one.contact.ended.as_ref();
            end.is_some_and(|end| {
                !end.is_by_client() && !self.has_reached(end.at.plus_us(MAX_RECONNECT_US))
            })
        })
    }

    /// Whether this moment has come. If not, the search must be repeated then.
    pub fn has_reached(&self, moment: Time) -> bool {
        if self.now < moment {
            let earliest = self
                .next_check
                .get()
                .map_or(moment, |next| next.min(moment));
            self.next_check.set(Some(earliest));
        }
        self.now >= moment
    }

    /// When a wait that began at `since` is over. The time in which the machine slept counts against no application.
    pub fn deadline(&self, since: Time, wait_ms: i64) -> Time {
        let sleeps = self.snapshot.sleeps.iter();
        sleeps.fold(since.plus_ms(wait_ms), |deadline, sleep| {
            if deadline <= sleep.start {
                return deadline;
            }
            deadline.plus_us(sleep.end.since_us(sleep.start.max(since)))
        })
    }

    /// Whether klar holds this group's fetch and commit in the partition, so that its wait is no fault.
    pub fn is_held(&self, group: &GroupSnapshot, topic: &str, partition: PartitionIndex) -> bool {
        self.snapshot.held_record.as_ref().is_some_and(|held| {
            let is_same_place = held.topic == topic && held.partition == partition;
            !held.has_ended && is_same_place && held.group.as_ref() == Some(&group.group)
        })
    }

    /// Whether a wait is over, without the time in which the machine slept.
    pub fn has_lasted(&self, since: Time, wait_ms: i64) -> bool {
        self.has_reached(self.deadline(since, wait_ms))
    }

    /// How long something has lasted so far, as text. The machine's sleep is left out.
    pub fn duration_since(&self, since: Time) -> String {
        duration_text(self.snapshot.awake_us(since, self.now))
    }

    /// Repeats the search in a second, for a text that counts down.
    pub fn refresh_durations(&self) {
        self.has_reached(self.now.plus_ms(1_000));
    }

    /// The library and the protocol of the group's members. A KIP-848 group may have only classic members left.
    pub fn library_of(&self, group: &GroupSnapshot) -> AdvisedClient {
        let connections = self
            .clients_of(group)
            .flat_map(DiagnosedClient::all_connections);
        let mut protocols = group.members.iter().map(|member| member.protocol);
        let protocol = match protocols.next() {
            Some(first) if protocols.all(|other| other == first) => first,
            _ => group.kind,
        };
        let library = ClientLibrary::of_any(connections);
        AdvisedClient { library, protocol }
    }

    /// Whether the group is diagnosed. The brokers forget the connections of an application that has stopped.
    pub fn covers(&self, group: &GroupSnapshot, partition: &PartitionDeliveries) -> bool {
        let consumer = partition.consumer.as_ref();
        consumer.is_some_and(|client| !client.is_own) || self.clients_of(group).next().is_some()
    }

    /// The deliveries of each group in each of its topics.
    pub fn deliveries_by_topic(
        &self,
    ) -> impl Iterator<Item = (&'a GroupSnapshot, &'a [Arc<PartitionDeliveries>])> + use<'a> {
        let snapshot = self.snapshot;
        let groups = snapshot.deliveries.groups.iter();
        let groups =
            groups.filter_map(move |known| Some((&**snapshot.group(&known.group)?, known)));
        groups.flat_map(|(group, known)| {
            let topics = known.partitions.chunk_by(|a, b| a.topic == b.topic);
            topics.map(move |partitions| (group, partitions))
        })
    }

    pub fn next_check(&self) -> Option<Time> {
        self.next_check.get()
    }

    pub fn clients_of(&self, group: &GroupSnapshot) -> impl Iterator<Item = &DiagnosedClient<'a>> {
        let indexes = self.clients_by_group.get(group.group.as_str());
        indexes.into_iter().flatten().map(|at| &self.clients[*at])
    }

    /// The consumer groups that have members, and a diagnosed client that is connected.
    pub fn running_groups(&self) -> impl Iterator<Item = &'a GroupSnapshot> {
        let groups = self.snapshot.groups.iter().map(|group| &**group);
        groups.filter(|group| {
            let mut clients = self.clients_of(group);
            group.protocol_type == "consumer"
                && !group.members.is_empty()
                && clients.any(|client| {
                    client
                        .open_connections()
                        .chain(self.just_interrupted(client))
                        .next()
                        .is_some()
                })
        })
    }

    pub fn is_settled(&self, group: &GroupSnapshot) -> bool {
        group.is_stable() && self.has_settled(group.since.plus_ms(SETTLING_MS))
    }

    /// Whether what these connections did still matters: one is open, or the last has only just closed and its program has
    /// not been started again.
    pub fn is_current(&self, connections: &[&ConnectionSnapshot]) -> bool {
        let ends = connections
            .iter()
            .map(|one| Some(one.contact.ended.as_ref()?.at));
        let Some(ends) = ends.collect::<Option<Vec<Time>>>() else {
            return true;
        };
        let (Some(ended), Some(first)) = (ends.into_iter().max(), connections.first()) else {
            return false;
        };
        let is_restarted = self.snapshot.connections.iter().any(|open| {
            // A failed handshake has no client id to compare, and a connection without a request may be about to fail too.
            let is_same_client = match first.requests {
                0 => {
                    open.requests > 0
                        && first.program().is_some()
                        && first.program() == open.program()
                }
                _ => open.client_id == first.client_id && !open.is_of_other_program(first),
            };
            let other_run = self
                .snapshot
                .run_of(open)
                .filter(|run| Some(run.id) != first.contact.run);
            let is_new =
                open.since > ended && other_run.is_none_or(|run| run.started > first.since);
            is_new && is_same_client && open.host() == first.host()
        });
        !is_restarted && !self.has_reached(ended.plus_ms(AFTER_EXIT_MS))
    }

    /// A warning without texts. `key` tells it from others of its kind, and `since` is in cluster time.
    pub fn problem(&self, kind: &str, key: &[&str], since: Time) -> DiagnosedProblem {
        let wall_offset = self.snapshot.pace.wall_offset();
        DiagnosedProblem {
            id: format!("{kind}/{}", key.join("/")),
            kind: kind.to_owned(),
            severity: ProblemSeverity::Warning,
            title: String::new(),
            label: String::new(),
            label_facts: LabelFacts::default(),
            text: String::new(),
            fix: String::new(),
            subject: ProblemSubject::default(),
            links: Vec::new(),
            first_seen: self.snapshot.wall_time_at(since),
            last_seen: wall_offset.wall_time(self.now),
        }
    }

    /// A [`Self::problem`] that has lasted since the group entered its state.
    pub fn group_problem(
        &self,
        kind: &str,
        key: &[&str],
        group: &GroupSnapshot,
    ) -> DiagnosedProblem {
        DiagnosedProblem {
            first_seen: self
                .snapshot
                .coordinator_wall_time(group.coordinator, group.since),
            ..self.problem(kind, key, group.since)
        }
    }

    pub fn group_subject(&self, group: &GroupSnapshot, topic: Option<&str>) -> ProblemSubject {
        // Without a process, a client of several groups may be several programs.
        let clients = self.clients_of(group).filter(|one| one.groups.len() == 1);
        let connections = clients.flat_map(|client| &client.connections);
        // The clients are sorted by id, so the first may be that of an earlier run.
        let connected =
            (self.clients_of(group)).find(|client| client.open_connections().next().is_some());
        let client = connected.or_else(|| {
            let started = |client: &&DiagnosedClient<'a>| {
                client.all_connections().map(|known| known.since).max()
            };
            self.clients_of(group).max_by_key(started)
        });

        ProblemSubject {
            group: Some(group.group.clone()),
            connections: connections.map(|one| (one.broker, one.id)).collect(),
            client_id: client.map(|client| client.client_id.to_owned()),
            topic: topic.map(str::to_owned),
            affected_topics: Vec::new(),
        }
    }
}

/// The subject for connections that have one client id.
pub(crate) fn client_subject(
    connections: &[&ConnectionSnapshot],
    topic: Option<&str>,
) -> ProblemSubject {
    ProblemSubject {
        group: None,
        connections: connections.iter().map(|one| (one.broker, one.id)).collect(),
        client_id: connections.first().map(|one| one.client_id.clone()),
        topic: topic.map(str::to_owned),
        affected_topics: Vec::new(),
    }
}

pub(crate) fn subscriptions(group: &GroupSnapshot) -> BTreeSet<&str> {
    let members = group.members.iter();
    members
        .flat_map(|member| &member.subscribed)
        .map(String::as_str)
        .collect()
}

pub(crate) fn subscribes_to(group: &GroupSnapshot, topic: &str) -> bool {
    let mut members = group.members.iter();
    members.any(|member| member.subscribed.iter().any(|name| name == topic))
}

pub(crate) fn has_never_committed(group: &GroupSnapshot) -> bool {
    group.offsets.is_empty() && group.pending.is_empty()
}

/// Whether its last member has gone. Consumers that assign their partitions themselves commit without being members.
pub(crate) fn has_left_group(group: &GroupSnapshot) -> bool {
    group.members.is_empty()
        && !group.protocol_type.is_empty()
        && group.offsets.iter().all(|offset| offset.at <= group.since)
}

/// What is known of a consumer that has left its group and still runs, as sentences that follow another one.
pub(crate) fn departure_text(partition: &PartitionDeliveries) -> String {
    let process = (partition.consumer.as_ref()).and_then(|client| client.process.as_ref());
    let mut text = match process {
        Some(process) => format!(
            " It has left its group, and {} (process {}) still runs.",
            process.program, process.id
        ),
        None => " It has left its group, and still runs.".to_owned(),
    };
    if let Some(codec) = &partition.last_codec {
        text += &format!(" The last records that it was sent were compressed with {codec}.");
    }
    text
}

/// Whether nothing was ever written to the topic.
pub(crate) fn is_unwritten(topic: &TopicSnapshot) -> bool {
    topic
        .partitions
        .iter()
        .all(|partition| partition.has_live_leader() && partition.log_end.0 == 0)
}

/// A duration in whole seconds, or in the largest of minutes, hours and days of which it has two.
pub(crate) fn duration_text(us: u64) -> String {
    match us / 1_000_000 {
        seconds @ ..120 => format!("{seconds} s"),
        seconds @ 120..7_200 => format!("{} min", seconds / 60),
        seconds @ 7_200..172_800 => format!("{} h", seconds / 3_600),
        seconds => format!("{} days", seconds / 86_400),
    }
}

pub(crate) fn odd_record_text(odd: &OddRecord) -> String {
    format!(
        "The record at offset {} is {}, while its neighbours are {}, so it probably cannot be deserialized.",
        count(odd.offset.0.unsigned_abs()),
        odd.format,
        odd.usual_format
    )
}
