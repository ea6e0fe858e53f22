//! Decides which connections, groups and clients of klar's own are one application.
//!
//! The evidence is applied from the strongest to the weakest, so a guess counts only where it adds something. A default
//! client id never joins anything by itself.

use std::collections::{BTreeMap, BTreeSet};

use klar_base::ids::{ProducerId, Time};
use klar_model::{
    ClientActivity, ClusterSnapshot, ConnectionSnapshot, ConsumerMode, ProducerSnapshot,
};

use super::client_ids::{
    chosen_name, connector_of, is_admin_id, is_connect_storage, is_named_after_group, language_of,
};
use super::graph::JoinEvidence;
use super::groups::{
    ReadingGroup, base_group, base_groups, groups_by_member, host, reading_groups,
};
use super::identity::{identity, is_admin_client};
use super::shared_groups::split_by_program;
use crate::only;
use crate::problems::search::is_closed_by_client;

/// How long a client without a group stays in the graph after it has ended.
pub const STOPPED_CLIENT_VISIBLE_MS: i64 = 10 * 60 * 1_000;

/// An address or client id with more unrelated groups or client names than this is shown as several applications.
const MAX_UNRELATED_PARTS: usize = 2;

/// The parts of one application.
#[derive(Debug, Default)]
pub struct JoinedClients<'a> {
    pub connections: Vec<&'a ConnectionSnapshot>,
    /// By name.
    pub groups: Vec<ReadingGroup<'a>>,
    pub own_producers: Vec<&'a ProducerSnapshot>,
    pub own_consumers: Vec<OwnConsumerFacts<'a>>,
    pub evidence: JoinEvidence,
    /// Its program, if another program is in one of its groups.
    pub sharing_program: Option<&'a str>,
}

/// One of klar's own consumers or share consumers.
#[derive(Debug, Clone, Copy)]
pub struct OwnConsumerFacts<'a> {
    pub id: u64,
    pub client_id: &'a str,
    pub is_alive: bool,
    pub group: Option<&'a str>,
    /// The topic of a consumer without a group.
    pub topic: Option<&'a str>,
}

/// Where an instance of an application runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ClientPlace<'a> {
    Process(u32, &'a str),
    /// An address that probably only this instance has, as a container does.
    Host(&'a str),
}

pub fn place_of(connection: &ConnectionSnapshot) -> Option<ClientPlace<'_>> {
    if let Some(process) = &connection.contact.process {
        return Some(ClientPlace::Process(process.id, &process.program));
    }
    let address = host(connection.host());
    let (broker, _) = connection
        .contact
        .dialed
        .rsplit_once(':')
        .unwrap_or_default();
    let is_shared = is_proxy_address(address) || address == host(broker);
    (!is_shared && !connection.own).then_some(ClientPlace::Host(address))
}

/// Whether several programs may come from this address.
pub fn is_proxy_address(address: &str) -> bool {
    let address = host(address);
    // Everything that passes Docker's port forwarding comes from the gateway, the first address of its network.
    let is_gateway = address.ends_with(".1") || address.ends_with("::1");
    is_gateway || address.starts_with("127.")
}

/// What the parts of one application have in common.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum JoinKey<'a> {
    /// An index into the connections.
    Connection(usize),
    Group(&'a str),
    OwnClient(String),
    Producer(ProducerId),
    Transaction(&'a str),
    Place(ClientPlace<'a>),
    Name(&'a str, Option<ClientPlace<'a>>),
    Connector(&'a str),
}

/// Disjoint sets of keys, each with the weakest evidence that has merged it.
#[derive(Default)]
struct KeySets<'a> {
    nodes: BTreeMap<JoinKey<'a>, usize>,
    parents: Vec<usize>,
    evidence: Vec<JoinEvidence>,
}

impl<'a> KeySets<'a> {
    fn root(&mut self, key: JoinKey<'a>) -> usize {
        let mut node = *self.nodes.entry(key).or_insert(self.parents.len());
        if node == self.parents.len() {
            self.parents.push(node);
            self.evidence.push(JoinEvidence::Certain);
        }
        while self.parents[node] != node {
            self.parents[node] = self.parents[self.parents[node]];
            node = self.parents[node];
        }
        node
    }

    /// The first use of `shared` joins nothing yet, so its evidence does not count.
    fn join(&mut self, part: JoinKey<'a>, shared: JoinKey<'a>, evidence: JoinEvidence) {
        let root = self.root(part);
        self.nodes.entry(shared.clone()).or_insert(root);
        let other = self.root(shared);
        if root != other {
            self.parents[root] = other;
            self.evidence[other] = evidence.max(self.evidence[root]).max(self.evidence[other]);
        }
    }
}

struct ClientJoiner<'a> {
    connections: Vec<&'a ConnectionSnapshot>,
    /// The groups of each connection.
    used_groups: Vec<Vec<&'a str>>,
    groups: BTreeMap<&'a str, ReadingGroup<'a>>,
    sets: KeySets<'a>,
    /// The connections that belong to no application, or to one of several.
    left_out: BTreeSet<usize>,
}

/// The applications of a snapshot, by id.
pub fn join_clients(snapshot: &ClusterSnapshot, now: Time) -> BTreeMap<String, JoinedClients<'_>> {
    let mut joiner = ClientJoiner {
        connections: client_connections(snapshot, now),
        used_groups: Vec::new(),
        groups: reading_groups(snapshot),
        sets: KeySets::default(),
        left_out: BTreeSet::new(),
    };
    joiner.join_by_requests();
    let mut loose = joiner.join_by_place();
    joiner.join_connect_workers(&mut loose);
    joiner.join_ended_consumers(snapshot, &mut loose);
    joiner.leave_out_bootstrap_connections(&mut loose);
    joiner.join_by_inference(&loose);

    let mut applications: BTreeMap<String, JoinedClients<'_>> = BTreeMap::new();
    let sets = joiner.into_sets(snapshot).into_iter();
    for clients in sets.flat_map(|clients| split_by_program(snapshot, clients)) {
        let Some((id, evidence)) = identity(&clients) else {
            continue;
        };
        let known = applications.entry(id).or_default();
        if known.connections.is_empty() {
            *known = clients;
            continue;
        }
        // Only sets without groups and own clients can have the same id.
        let place = place_of(known.connections[0]);
        let is_same_process = matches!(place, Some(ClientPlace::Process(..)))
            && clients.connections.iter().all(|one| place_of(one) == place);
        let evidence = if is_same_process {
            JoinEvidence::Process
        } else {
            evidence
        };
        known.evidence = evidence.max(known.evidence).max(clients.evidence);
        known.connections.extend(clients.connections);
    }
    applications
}

/// The open connections of clients, and the closed ones that are recent or whose process still runs.
fn client_connections(snapshot: &ClusterSnapshot, now: Time) -> Vec<&ConnectionSnapshot> {
    let running: BTreeSet<_> = snapshot.connections.iter().filter_map(place_of).collect();
    let since = now.plus_ms(-STOPPED_CLIENT_VISIBLE_MS);

    // A producer keeps its edge when the leader goes down. A restarted broker gives its connection ids out again.
    let listed = snapshot.connections.iter().chain(&snapshot.gone);
    let key = |connection: &ConnectionSnapshot| (connection.broker, connection.id);
    let mut keys: BTreeSet<_> = listed.map(key).collect();
    let lost = snapshot.lost_connections.iter().rev().map(AsRef::as_ref);
    let lost = lost.filter(|connection| keys.insert(key(connection)));

    let closed = snapshot.gone.iter().chain(lost).filter(|one| {
        one.contact.ended.as_ref().is_some_and(|end| end.at > since)
            || place_of(one).is_some_and(|place| running.contains(&place))
    });
    let is_client =
        |connection: &&ConnectionSnapshot| connection.requests > 0 && !connection.is_from_broker();
    snapshot
        .connections
        .iter()
        .chain(closed)
        .filter(is_client)
        .collect()
}

impl<'a> ClientJoiner<'a> {
    /// Joins by what requests name: groups, producer ids and transactional ids.
    fn join_by_requests(&mut self) {
        let activities = self.connections.iter().map(|one| &one.contact.activity);
        let accepted = activities.filter(|activity| activity.refusals.is_empty());
        let joined: BTreeSet<&String> = accepted.flat_map(|activity| &activity.groups).collect();
        let groups: Vec<_> = self
            .connections
            .iter()
            .map(|one| self.groups_of(one, &joined))
            .collect();
        for (index, connection) in self.connections.iter().enumerate() {
            let mut join =
                |key, evidence| self.sets.join(JoinKey::Connection(index), key, evidence);
            if connection.own {
                join(
                    JoinKey::OwnClient(connection.client_id.clone()),
                    JoinEvidence::Certain,
                );
                continue;
            }
            for &name in &groups[index] {
                let awaited = || ReadingGroup {
                    name,
                    ..ReadingGroup::default()
                };
                self.groups.entry(name).or_insert_with(awaited);
                join(JoinKey::Group(name), JoinEvidence::Certain);
            }
            let activity = &connection.contact.activity;
            for id in &activity.producer_ids {
                join(JoinKey::Producer(*id), JoinEvidence::Certain);
            }
            for id in &activity.transactional_ids {
                join(JoinKey::Transaction(id), JoinEvidence::Transaction);
            }
        }
        self.used_groups = groups;
        // From here on, joining a group that has no connection counts as evidence, too.
        for name in self.groups.keys() {
            self.sets.root(JoinKey::Group(name));
        }
    }

    /// `joined` has the groups that any connection has used. Those of them that do not exist were deleted.
    fn groups_of(
        &self,
        connection: &'a ConnectionSnapshot,
        joined: &BTreeSet<&String>,
    ) -> Vec<&'a str> {
        if connection.own || is_admin_client(connection) {
            return Vec::new();
        }
        let activity = &connection.contact.activity;
        let used = activity.groups.iter().map(String::as_str);
        let mut groups: Vec<&str> = used.filter(|name| self.groups.contains_key(name)).collect();

        // A refused join creates no group. Its client awaits the group as it did before the join, and so keeps its id.
        let mut refusals = activity.refusals.iter();
        if groups.is_empty() && refusals.any(|refusal| refusal.is_membership()) {
            groups.extend(activity.groups.last().map(String::as_str));
        }

        // A tool that describes groups looks them up, too. But they exist, and it asks for no missing topic.
        if let ([group], true) = (&activity.looked_up_groups[..], activity.groups.is_empty()) {
            let is_awaited = if self.groups.contains_key(group.as_str()) {
                !activity.missing_topics.is_empty()
            } else {
                !(is_closed_by_client(connection) && joined.contains(group))
            };
            groups.extend(is_awaited.then_some(group.as_str()));
        }
        groups
    }

    /// Joins the tasks of each connector, and the other connections of each process or host. Returns those that remain.
    fn join_by_place(&mut self) -> Vec<usize> {
        let mut places: BTreeMap<Option<ClientPlace<'a>>, Vec<usize>> = BTreeMap::new();
        for (index, &connection) in self.connections.iter().enumerate() {
            match connector_of(&connection.client_id) {
                _ if connection.own => {}
                Some(name) => {
                    let (task, connector) = (JoinKey::Connection(index), JoinKey::Connector(name));
                    self.sets.join(task, connector, JoinEvidence::ClientId);
                }
                None => places.entry(place_of(connection)).or_default().push(index),
            }
        }

        let mut loose = places.remove(&None).unwrap_or_default();
        for (place, indexes) in places
            .into_iter()
            .filter_map(|(place, all)| Some((place?, all)))
        {
            let groups = indexes.iter().flat_map(|index| &self.used_groups[*index]);
            let groups: BTreeSet<&str> = groups.copied().collect();
            let connections = indexes.iter().map(|index| self.connections[*index]);
            let (evidence, is_one_program) = match place {
                ClientPlace::Process(..) => (JoinEvidence::Process, !is_forwarded(connections)),
                ClientPlace::Host(_) => {
                    let names = connections.filter_map(|one| chosen_name(&one.client_id));
                    let names = base_groups(&names.collect()).len();
                    let parts = base_groups(&groups).len().max(names);
                    (JoinEvidence::Address, parts <= MAX_UNRELATED_PARTS)
                }
            };
            if is_one_program {
                for index in indexes {
                    self.sets
                        .join(JoinKey::Connection(index), JoinKey::Place(place), evidence);
                }
                continue;
            }

            for group in &groups {
                let base = JoinKey::Group(base_group(group, &groups));
                self.sets
                    .join(JoinKey::Group(group), base, JoinEvidence::Address);
            }
            loose.extend(indexes);
        }
        loose
    }

    /// Joins a Connect worker's own clients by the ids that Connect gives them, if its process is unknown.
    fn join_connect_workers(&mut self, loose: &mut Vec<usize>) {
        let clusters = self
            .groups
            .values()
            .filter(|group| group.is_connect_cluster);
        let clusters: Vec<_> = clusters.collect();

        loose.retain(|&index| {
            let connection = self.connections[index];
            let client @ (id, _) = (connection.client_id.as_str(), host(connection.host()));
            let candidates = clusters.iter().filter(|cluster| {
                is_connect_storage(id, cluster.name) || cluster.members.contains(&client)
            });
            let Some(cluster) = only(candidates) else {
                return true;
            };

            let (part, worker) = (JoinKey::Connection(index), JoinKey::Group(cluster.name));
            self.sets.join(part, worker, JoinEvidence::ClientId);
            false
        });
    }

    /// Joins the fetches of an ended run to its only group, which has no member left to match them with.
    fn join_ended_consumers(&mut self, snapshot: &'a ClusterSnapshot, loose: &mut Vec<usize>) {
        loose.retain(|&index| {
            let connection = self.connections[index];
            let has_fetched = !connection.contact.activity.fetched.is_empty();
            let run = snapshot
                .run_of(connection)
                .filter(|run| has_fetched && run.ended().is_some());
            let group = run.and_then(|run| only(&run.totals.activity.groups));
            let Some(group) = group.filter(|group| self.groups.contains_key(group.as_str())) else {
                return true;
            };

            self.sets.join(
                JoinKey::Connection(index),
                JoinKey::Group(group),
                JoinEvidence::Address,
            );
            chosen_name(&connection.client_id).is_some()
        });
    }

    /// A connection that has done nothing is an application only if it cannot be another one's. Otherwise each reconnect
    /// would add one for a moment.
    fn leave_out_bootstrap_connections(&mut self, loose: &mut Vec<usize>) {
        let is_unused = |index: usize| {
            self.used_groups[index].is_empty() && is_idle(&self.connections[index].contact.activity)
        };
        let (mut placed, mut used) = (BTreeSet::new(), BTreeSet::new());
        for (index, connection) in self.connections.iter().enumerate() {
            let client = (connection.client_id.as_str(), host(connection.host()));
            placed.extend(place_of(connection).map(|_| client));
            used.extend((!is_unused(index)).then_some(client));
        }
        used.extend(self.groups.values().flat_map(|group| &group.members));

        loose.retain(|&index| {
            let connection = self.connections[index];
            let client @ (id, _) = (connection.client_id.as_str(), host(connection.host()));
            let is_anothers = if chosen_name(id).is_some() || is_named_after_group(id) {
                place_of(connection).is_none() && placed.contains(&client)
            } else {
                is_admin_id(id) || placed.contains(&client) || used.contains(&client)
            };

            let is_left_out = is_anothers && is_unused(index);
            self.left_out.extend(is_left_out.then_some(index));
            !is_left_out
        });
    }

    /// Joins by chosen client ids, and finds the group of a connection that only fetches.
    fn join_by_inference(&mut self, loose: &[usize]) {
        let groups_by_member = groups_by_member(&self.groups);
        let mut groups_by_name: BTreeMap<_, BTreeSet<&str>> = BTreeMap::new();
        let mut groups_by_place: BTreeMap<_, BTreeSet<&str>> = BTreeMap::new();
        for &index in loose {
            let (connection, groups) = (self.connections[index], &self.used_groups[index]);
            let (name, place) = (chosen_name(&connection.client_id), place_of(connection));
            groups_by_name
                .entry((name, place))
                .or_default()
                .extend(groups);
            groups_by_place.entry(place).or_default().extend(groups);
        }
        groups_by_name.retain(|_, groups| base_groups(groups).len() > MAX_UNRELATED_PARTS);
        for &index in loose {
            let (connection, part) = (self.connections[index], JoinKey::Connection(index));
            let (id, place) = (connection.client_id.as_str(), place_of(connection));
            let name =
                chosen_name(id).filter(|name| !groups_by_name.contains_key(&(Some(*name), place)));
            if let Some(name) = name {
                self.sets.join(
                    part.clone(),
                    JoinKey::Name(name, place),
                    JoinEvidence::ClientId,
                );
                if self.groups.contains_key(name) {
                    self.sets
                        .join(part.clone(), JoinKey::Group(name), JoinEvidence::ClientId);
                }
            }
            if !self.used_groups[index].is_empty() {
                continue;
            }
            let activity = &connection.contact.activity;
            let is_specific = name.is_some() || is_named_after_group(id);
            let fetched = activity.fetched.iter().map(|one| Some(&*one.topic));
            let any_topic = (is_specific && activity.fetched.is_empty()).then_some(None);
            let member = (id, host(connection.host()));
            let mut fitting = (fetched.chain(any_topic))
                .filter_map(|topic| groups_by_member.get(&(member, topic)))
                .flatten()
                .copied()
                .filter(|group| place.is_none() || groups_by_place[&place].contains(group));
            let first = fitting.next();
            let candidates = (first, fitting.find(|group| Some(*group) != first));
            let evidence = if is_specific {
                JoinEvidence::ClientId
            } else {
                JoinEvidence::Address
            };
            match candidates {
                (Some(group), None) => self.sets.join(part, JoinKey::Group(group), evidence),
                (Some(_), Some(_)) if name.is_none() => _ = self.left_out.insert(index),
                _ => {}
            }
        }
    }

    fn into_sets(mut self, snapshot: &'a ClusterSnapshot) -> Vec<JoinedClients<'a>> {
        let consumers = own_consumers(snapshot);
        let own_key = |client_id: &str| JoinKey::OwnClient(client_id.to_owned());
        for consumer in &consumers {
            if let Some(group) = consumer
                .group
                .filter(|group| self.groups.contains_key(group))
            {
                let part = own_key(consumer.client_id);
                self.sets
                    .join(part, JoinKey::Group(group), JoinEvidence::Certain);
            }
        }
        let mut sets: BTreeMap<usize, JoinedClients<'a>> = BTreeMap::new();
        for (index, connection) in self.connections.iter().enumerate() {
            if !self.left_out.contains(&index) {
                let root = self.sets.root(JoinKey::Connection(index));
                sets.entry(root).or_default().connections.push(connection);
            }
        }
        for (name, group) in self.groups {
            let root = self.sets.root(JoinKey::Group(name));
            sets.entry(root).or_default().groups.push(group);
        }
        for producer in &snapshot.producers {
            let root = self.sets.root(JoinKey::OwnClient(producer.client_id()));
            sets.entry(root).or_default().own_producers.push(producer);
        }
        for consumer in consumers {
            let root = self.sets.root(own_key(consumer.client_id));
            sets.entry(root).or_default().own_consumers.push(consumer);
        }
        let with_evidence = |(root, clients): (usize, JoinedClients<'a>)| JoinedClients {
            evidence: self.sets.evidence[root],
            ..clients
        };
        sets.into_iter().map(with_evidence).collect()
    }
}

/// Whether one process has the connections of several languages, as a proxy does that klar does not know by name.
fn is_forwarded<'a>(connections: impl Iterator<Item = &'a ConnectionSnapshot>) -> bool {
    let languages = connections.flat_map(|connection| {
        let process = connection.contact.process.as_ref();
        let interpreted = process.map(|process| process.language.as_str());
        [interpreted, language_of(&connection.software, "")]
    });
    let languages = languages.flatten().filter(|language| !language.is_empty());
    languages.collect::<BTreeSet<_>>().len() > 1
}

/// Whether a connection without a group has done nothing that the graph could show.
fn is_idle(activity: &ClientActivity) -> bool {
    activity.produced.is_empty()
        && activity.fetched.is_empty()
        && activity.missing_topics.is_empty()
        && activity.transactional_ids.is_empty()
        && activity
            .refused_writes()
            .chain(activity.refused_reads())
            .next()
            .is_none()
}

fn own_consumers(snapshot: &ClusterSnapshot) -> Vec<OwnConsumerFacts<'_>> {
    let consumers = snapshot.consumers.iter().map(|one| OwnConsumerFacts {
        id: one.id,
        client_id: &one.client_id,
        is_alive: one.state.is_alive(),
        group: one.plan.group(),
        topic: match &one.plan.reads {
            ConsumerMode::Standalone { topic, .. } => Some(topic),
            ConsumerMode::Group(_) => None,
        },
    });
    let sharers = snapshot.share_consumers.iter().map(|one| OwnConsumerFacts {
        id: one.id,
        client_id: &one.client_id,
        is_alive: one.state.is_alive(),
        group: Some(&one.plan.group),
        topic: None,
    });
    consumers.chain(sharers).collect()
}
