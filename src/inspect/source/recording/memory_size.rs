//! Estimates a snapshot's memory use by walking it with a serializer that only counts.
//!
//! Padding between fields is not counted, and the allocator's overhead is an estimate. Topics are too many to walk, so
//! their size is computed from the lengths of their lists.

use std::cmp::Ordering;
use std::collections::BTreeSet;
use std::fmt::Error;
use std::sync::Arc;

use klar_base::offset_gaps::OffsetGaps;
use klar_model::{
    ClusterSnapshot, ConfigValue, PartitionSnapshot, SecuritySnapshot, ShareGroupSnapshot,
    TopicSnapshot, TracedRequest,
};
use serde::Serialize;
use serde::ser::{self, Serializer};

use super::deliveries::DeliveryDelta;
use super::health::{HealthMemoryDelta, list_delta};
use super::security::RepeatedSecurityLists;

/// The allocator's overhead per allocation.
const ALLOCATION_OVERHEAD: usize = 16;
/// The size of an enum's discriminant.
const TAG: usize = 4;

/// The size of a value, including what it owns.
pub fn of(value: &(impl Serialize + ?Sized)) -> usize {
    ALLOCATION_OVERHEAD + walk(value).bytes
}

/// The largest absolute value of any offset or time in a value.
pub fn max_magnitude(value: &impl Serialize) -> u64 {
    walk(value).max_magnitude
}

fn walk(value: &(impl Serialize + ?Sized)) -> SizeCounter {
    let mut counter = SizeCounter::default();
    // Counting never fails, and everything in a snapshot is serializable.
    let _ = value.serialize(&mut counter);
    counter
}

/// The size of a snapshot without the parts that other snapshots may share.
pub fn of_own(snapshot: &ClusterSnapshot) -> usize {
    let lists = snapshot.topics.len() + snapshot.groups.len() + snapshot.lanes.len();
    let lists = lists + snapshot.transactions.len() + traced_requests(snapshot).len();
    let lists = lists + snapshot.share_groups.len();
    let lists = lists + snapshot.topic_events.len() + snapshot.recent_records.len();
    let lists = lists + snapshot.story_facts.len();
    let query = snapshot.traffic.iter().flat_map(|traffic| &traffic.view);
    let queries: usize = query.map(|(query, _)| of(query)).sum();
    let own = of(&(
        &snapshot.cluster_id,
        &snapshot.bootstrap,
        &snapshot.data_dir,
        &snapshot.quorum,
        &snapshot.brokers,
        &snapshot.links,
        &snapshot.pace,
        &snapshot.connections,
        &snapshot.gone,
        &snapshot.polls,
        &snapshot.in_flight,
        &snapshot.outcomes,
        &snapshot.producers,
        &snapshot.consumers,
        &snapshot.deleting,
        (
            &snapshot.made,
            &snapshot.interrupted_clients,
            &snapshot.changed_start_file,
            &snapshot.transfers,
            &snapshot.group_resets,
            &snapshot.remote,
            &snapshot.injections,
            &snapshot.check,
            &snapshot.share_consumers,
            &snapshot.lost_connections,
            &snapshot.record_timelines,
            &snapshot.splits,
        ),
    ));
    size_of::<ClusterSnapshot>() + own + queries + lists * size_of::<usize>()
}

/// The sizes of a snapshot's changed topics, without their configurations.
///
/// A frame is measured when it is added and again when it is evicted. With these, its partitions are read only once.
#[derive(Debug, Default)]
pub struct TopicSizes {
    /// Sorted. The snapshot keeps its topics alive, so no other topic can get one of these addresses.
    by_address: Vec<(usize, usize)>,
}

impl TopicSizes {
    pub fn of_changed(snapshot: &ClusterSnapshot, previous: &ClusterSnapshot) -> TopicSizes {
        let mut by_address = Vec::new();
        for_each_unshared(&snapshot.topics, &previous.topics, by_name, |topic, _| {
            by_address.push((address_of(topic), of_topic_without_configs(topic)));
        });

        by_address.sort_unstable();
        by_address.shrink_to_fit();
        TopicSizes { by_address }
    }

    fn get_or_measure(&self, topic: &TopicSnapshot) -> usize {
        let sizes = &self.by_address;
        match sizes.binary_search_by_key(&address_of(topic), |(address, _)| *address) {
            Ok(index) => sizes[index].1,
            Err(_) => of_topic_without_configs(topic),
        }
    }
}

fn address_of(topic: &TopicSnapshot) -> usize {
    std::ptr::from_ref(topic).addr()
}

fn by_name(a: &TopicSnapshot, b: &TopicSnapshot) -> Ordering {
    a.name.cmp(&b.name)
}

/// The size of the shareable parts of a snapshot that its neighbour does not share. `sizes` belong to `snapshot`.
pub fn of_shared(
    snapshot: &ClusterSnapshot,
    sizes: &TopicSizes,
    neighbour: &ClusterSnapshot,
) -> usize {
    let mut bytes = 0;
    for_each_unshared(
        &snapshot.topics,
        &neighbour.topics,
        by_name,
        |topic, counterpart| {
            bytes += sizes.get_or_measure(topic) + of_configs(topic, counterpart);
        },
    );
    for_each_unshared(
        &snapshot.groups,
        &neighbour.groups,
        |a, b| a.group.cmp(&b.group),
        |group, _| bytes += of(group),
    );
    for_each_unshared(
        &snapshot.share_groups,
        &neighbour.share_groups,
        |a, b| a.group.cmp(&b.group),
        |group, counterpart| bytes += of_share_group(group, counterpart),
    );
    for_each_unshared(
        &snapshot.transactions,
        &neighbour.transactions,
        |a, b| a.id.cmp(&b.id),
        |one, _| bytes += of(one),
    );
    // Lanes are not sorted: they follow the order of the views that requested them.
    let others: BTreeSet<_> = neighbour.lanes.iter().map(Arc::as_ptr).collect();
    for lane in &snapshot.lanes {
        if !others.contains(&Arc::as_ptr(lane)) {
            bytes += of(lane);
        }
    }
    for_each_unshared(
        traced_requests(snapshot),
        traced_requests(neighbour),
        |a, b| a.id.cmp(&b.id),
        |request, _| bytes += of(request),
    );
    let findings = |of: &ClusterSnapshot| Some(Arc::clone(&of.traffic.as_ref()?.findings));
    bytes += of_one(&findings(snapshot), &findings(neighbour));
    if !Arc::ptr_eq(&snapshot.security, &neighbour.security) {
        let repeated = RepeatedSecurityLists::between(&snapshot.security, &neighbour.security);
        // What an empty one takes is too little to count, and would differ between a recording and its file.
        let empty = of(&SecuritySnapshot::default());
        bytes += of(&*repeated.leave_out(&snapshot.security)).saturating_sub(empty);
    }
    let health = HealthMemoryDelta::between(&neighbour.health_memory, &snapshot.health_memory);
    bytes += health.as_ref().map_or(0, of);
    bytes += list_delta(&neighbour.runs, &snapshot.runs)
        .as_ref()
        .map_or(0, of);
    let events = list_delta(&neighbour.topic_events, &snapshot.topic_events);
    let records = list_delta(&neighbour.recent_records, &snapshot.recent_records);
    bytes += events.as_ref().map_or(0, of) + records.as_ref().map_or(0, of);
    let stories = list_delta(&neighbour.story_facts, &snapshot.story_facts);
    bytes += stories.as_ref().map_or(0, of);
    let deliveries = DeliveryDelta::between(&neighbour.deliveries, &snapshot.deliveries);
    bytes += deliveries.as_ref().map_or(0, of);
    bytes += of_one(&snapshot.record, &neighbour.record);
    bytes += of_one(&snapshot.record_fields, &neighbour.record_fields);
    bytes += of_one(&snapshot.held_record, &neighbour.held_record);
    bytes += of_one(&snapshot.registry, &neighbour.registry);
    bytes += of_one(&snapshot.segment, &neighbour.segment);
    bytes + of_one(&snapshot.files, &neighbour.files)
}

fn traced_requests(snapshot: &ClusterSnapshot) -> &[Arc<TracedRequest>] {
    let view = snapshot.traffic.as_ref().and_then(|one| one.view.as_ref());
    view.map_or(&[], |(_, page)| &page.requests)
}

/// The size of a topic. Its configurations are not counted if it shares them with `before`.
pub fn of_topic(topic: &TopicSnapshot, before: Option<&TopicSnapshot>) -> usize {
    of_topic_without_configs(topic) + of_configs(topic, before)
}

/// Includes the topic's entry in [`TopicSizes`].
fn of_topic_without_configs(topic: &TopicSnapshot) -> usize {
    let partitions: usize = topic.partitions.iter().map(owned_by_partition).sum();
    ALLOCATION_OVERHEAD
        + size_of::<TopicSnapshot>()
        + size_of::<(usize, usize)>()
        + of_list(topic.name.as_bytes())
        + of_list(&topic.partitions)
        + partitions
}

fn of_configs(topic: &TopicSnapshot, before: Option<&TopicSnapshot>) -> usize {
    if before.is_some_and(|before| Arc::ptr_eq(&before.configs, &topic.configs)) {
        return 0;
    }
    let configs = topic.configs.iter();
    let one =
        |config: &ConfigValue| size_of::<ConfigValue>() + config.value.len() + ALLOCATION_OVERHEAD;
    configs.map(one).sum()
}

/// What a partition has allocated. The window measures every changed partition several times a second, and walking
/// their segments and replicas would stall it.
fn owned_by_partition(partition: &PartitionSnapshot) -> usize {
    let replica_epochs = partition
        .replicas
        .iter()
        .map(|replica| of_list(&replica.epochs));
    of_list(&partition.replicas)
        + replica_epochs.sum::<usize>()
        + of_list(&partition.isr)
        + of_list(&partition.elr)
        + of_list(&partition.adding)
        + of_list(&partition.removing)
        + of_list(&partition.segments)
        + of_list(&partition.epochs)
        + of_list(&partition.open_transactions)
        + partition
            .gaps
            .as_ref()
            .map_or(0, OffsetGaps::allocated_bytes)
        + partition.trouble.as_ref().map_or(0, of)
        + partition.dead_letters.as_ref().map_or(0, of)
}

/// The allocation of a list, without what its items own.
fn of_list<T>(items: &[T]) -> usize {
    match size_of_val(items) {
        0 => 0,
        bytes => ALLOCATION_OVERHEAD + bytes,
    }
}

/// The size of a share group, without the partitions that it shares with `other`.
fn of_share_group(group: &ShareGroupSnapshot, other: Option<&ShareGroupSnapshot>) -> usize {
    let mut bytes = of_share_group_alone(group);
    for_each_unshared(
        &group.partitions,
        other.map_or(&[], |other| &other.partitions),
        |a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)),
        |partition, _| bytes += of(partition),
    );
    bytes
}

/// The size of a share group without any of its partitions.
pub fn of_share_group_alone(group: &ShareGroupSnapshot) -> usize {
    let names = (&group.group, &group.state, &group.assignor);
    let own = of(&(names, &group.settings, &group.members));
    size_of::<ShareGroupSnapshot>() + own + group.partitions.len() * size_of::<usize>()
}

fn of_one<T: Serialize>(part: &Option<Arc<T>>, neighbour: &Option<Arc<T>>) -> usize {
    match (part, neighbour) {
        (Some(part), Some(neighbour)) if Arc::ptr_eq(part, neighbour) => 0,
        (Some(part), _) => of(&**part),
        (None, _) => 0,
    }
}

/// Calls `found` with each part of `list` that the other list does not share, and with its counterpart there. Both
/// lists are sorted by `order`.
fn for_each_unshared<T>(
    list: &[Arc<T>],
    neighbour: &[Arc<T>],
    order: impl Fn(&T, &T) -> Ordering,
    mut found: impl FnMut(&T, Option<&T>),
) {
    let mut at = 0;
    'parts: for part in list {
        let mut counterpart = None;
        while let Some(other) = neighbour.get(at) {
            if Arc::ptr_eq(other, part) {
                at += 1;
                continue 'parts;
            }
            match order(other, part) {
                Ordering::Less => at += 1,
                Ordering::Equal => {
                    counterpart = Some(other.as_ref());
                    break;
                }
                Ordering::Greater => break,
            }
        }
        found(part, counterpart);
    }
}

/// A serializer that adds up sizes instead of writing.
#[derive(Default)]
struct SizeCounter {
    bytes: usize,
    /// The largest absolute value of any `i64`, which is the type of offsets and times.
    max_magnitude: u64,
}

/// Primitive values count with their own size.
macro_rules! plain {
    ($($name:ident $of:ty),*) => {$(
        fn $name(self, _: $of) -> Result<(), Error> {
            self.bytes += size_of::<$of>();
            Ok(())
        }
    )*};
}

impl Serializer for &mut SizeCounter {
    type Ok = ();
    type Error = Error;
    type SerializeSeq = Self;
    type SerializeTuple = Self;
    type SerializeTupleStruct = Self;
    type SerializeTupleVariant = Self;
    type SerializeMap = Self;
    type SerializeStruct = Self;
    type SerializeStructVariant = Self;

    plain!(serialize_bool bool, serialize_i8 i8, serialize_i16 i16, serialize_i32 i32);
    plain!(serialize_u8 u8, serialize_u16 u16, serialize_u32 u32, serialize_u64 u64);
    plain!(serialize_f32 f32, serialize_f64 f64, serialize_char char);

    fn serialize_i64(self, number: i64) -> Result<(), Error> {
        self.bytes += size_of::<i64>();
        self.max_magnitude = self.max_magnitude.max(number.unsigned_abs());
        Ok(())
    }

    fn serialize_str(self, text: &str) -> Result<(), Error> {
        self.bytes += size_of::<String>() + ALLOCATION_OVERHEAD + text.len();
        Ok(())
    }

    fn serialize_bytes(self, bytes: &[u8]) -> Result<(), Error> {
        self.bytes += size_of::<Vec<u8>>() + ALLOCATION_OVERHEAD + bytes.len();
        Ok(())
    }

    fn serialize_none(self) -> Result<(), Error> {
        self.bytes += 2 * TAG;
        Ok(())
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<(), Error> {
        self.bytes += TAG;
        value.serialize(self)
    }

    fn serialize_unit(self) -> Result<(), Error> {
        Ok(())
    }

    fn serialize_unit_struct(self, _: &'static str) -> Result<(), Error> {
        Ok(())
    }

    fn serialize_unit_variant(self, _: &'static str, _: u32, _: &'static str) -> Result<(), Error> {
        self.bytes += TAG;
        Ok(())
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(
        self,
        _: &'static str,
        value: &T,
    ) -> Result<(), Error> {
        value.serialize(self)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: &'static str,
        _: u32,
        _: &'static str,
        value: &T,
    ) -> Result<(), Error> {
        self.bytes += TAG;
        value.serialize(self)
    }

    fn serialize_seq(self, _: Option<usize>) -> Result<Self, Error> {
        self.bytes += size_of::<Vec<u8>>() + ALLOCATION_OVERHEAD;
        Ok(self)
    }

    fn serialize_tuple(self, _: usize) -> Result<Self, Error> {
        Ok(self)
    }

    fn serialize_tuple_struct(self, _: &'static str, _: usize) -> Result<Self, Error> {
        Ok(self)
    }

    fn serialize_tuple_variant(
        self,
        _: &'static str,
        _: u32,
        _: &'static str,
        _: usize,
    ) -> Result<Self, Error> {
        self.bytes += TAG;
        Ok(self)
    }

    fn serialize_map(self, _: Option<usize>) -> Result<Self, Error> {
        self.bytes += size_of::<Vec<u8>>() + ALLOCATION_OVERHEAD;
        Ok(self)
    }

    fn serialize_struct(self, _: &'static str, _: usize) -> Result<Self, Error> {
        Ok(self)
    }

    fn serialize_struct_variant(
        self,
        _: &'static str,
        _: u32,
        _: &'static str,
        _: usize,
    ) -> Result<Self, Error> {
        self.bytes += TAG;
        Ok(self)
    }
}

/// Compound values count as the sum of their parts.
macro_rules! parts {
    ($($of:ident $name:ident),*) => {$(
        impl ser::$of for &mut SizeCounter {
            type Ok = ();
            type Error = Error;

            fn $name<T: Serialize + ?Sized>(&mut self, part: &T) -> Result<(), Error> {
                part.serialize(&mut **self)
            }

            fn end(self) -> Result<(), Error> {
                Ok(())
            }
        }
    )*};
}

macro_rules! fields {
    ($($of:ident),*) => {$(
        impl ser::$of for &mut SizeCounter {
            type Ok = ();
            type Error = Error;

            fn serialize_field<T: Serialize + ?Sized>(
                &mut self,
                _: &'static str,
                field: &T,
            ) -> Result<(), Error> {
                field.serialize(&mut **self)
            }

            fn end(self) -> Result<(), Error> {
                Ok(())
            }
        }
    )*};
}

parts!(SerializeSeq serialize_element, SerializeTuple serialize_element);
parts!(SerializeTupleStruct serialize_field, SerializeTupleVariant serialize_field);
fields!(SerializeStruct, SerializeStructVariant);

impl ser::SerializeMap for &mut SizeCounter {
    type Ok = ();
    type Error = Error;

    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Result<(), Error> {
        key.serialize(&mut **self)
    }

    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Error> {
        value.serialize(&mut **self)
    }

    fn end(self) -> Result<(), Error> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use klar_base::ids::{BrokerId, LeaderEpoch, Offset, PartitionIndex, TopicId};
    use klar_model::{CellKind, RecordCell, RecordLane, ReplicaSnapshot};

    use super::*;

    #[test]
    fn records_take_about_what_they_take_in_memory() {
        let cells = 1_000;
        let lane = RecordLane {
            previews: Vec::new(),
            transactions: Vec::new(),
            topic: "orders".into(),
            partition: PartitionIndex(0),
            from: Offset(0),
            to: Offset(cells),
            cells: (0..cells)
                .map(|offset| RecordCell {
                    offset: Offset(offset),
                    key_hash: Some(7),
                    bytes: 187,
                    kind: CellKind::Record,
                })
                .collect(),
            batches: Vec::new(),
            keys: Vec::new(),
        };
        let real = size_of::<RecordLane>() + lane.cells.len() * size_of::<RecordCell>();
        let counted = of(&lane);
        assert!(
            counted * 10 >= real * 8 && counted * 10 <= real * 12,
            "{counted} of {real}"
        );
    }

    #[test]
    fn a_topics_computed_size_is_about_what_walking_it_finds() {
        let partition = PartitionSnapshot {
            replicas: vec![ReplicaSnapshot::unknown(BrokerId(1)); 3],
            isr: vec![BrokerId(1); 3],
            epochs: vec![(LeaderEpoch(0), Offset(0)); 50],
            trouble: Some("x".repeat(1_000)),
            ..PartitionSnapshot::default()
        };
        let topic = TopicSnapshot {
            name: "orders".into(),
            id: TopicId([1; 16]),
            internal: false,
            replication_factor: 3,
            configs: Arc::default(),
            partitions: vec![partition; 10],
        };

        // Only the computed size includes padding.
        let walked = of(&topic);
        let computed = of_topic(&topic, None);
        assert!(
            (walked..walked * 3 / 2).contains(&computed),
            "{computed} and {walked}"
        );
    }

    #[test]
    fn remembered_sizes_give_the_same_total_as_measuring() {
        let topic = |name: &str, partitions| {
            Arc::new(TopicSnapshot {
                name: name.into(),
                partitions: vec![PartitionSnapshot::default(); partitions],
                ..TopicSnapshot::default()
            })
        };
        let with_topics = |topics| ClusterSnapshot {
            topics,
            ..ClusterSnapshot::default()
        };
        let resting = topic("b", 2);
        let previous = with_topics(vec![topic("a", 1), Arc::clone(&resting)]);
        let snapshot = with_topics(vec![topic("a", 5), resting, topic("c", 9)]);
        let next = with_topics(vec![Arc::clone(&snapshot.topics[0]), topic("b", 3)]);

        let sizes = TopicSizes::of_changed(&snapshot, &previous);
        assert_eq!(sizes.by_address.len(), 2);
        for neighbour in [&previous, &next] {
            assert_eq!(
                of_shared(&snapshot, &sizes, neighbour),
                of_shared(&snapshot, &TopicSizes::default(), neighbour)
            );
        }
    }

    #[test]
    fn shared_parts_are_skipped_and_others_are_paired() {
        let part = |name: &str| Arc::new(name.to_owned());
        let (a, b, c) = (part("a"), part("b"), part("c"));
        let before = [a.clone(), b.clone(), c.clone()];
        let after = [a, part("aa"), part("b"), c, part("d")];
        let mut found = Vec::new();
        for_each_unshared(&after, &before, String::cmp, |part, counterpart| {
            found.push((part.clone(), counterpart.cloned()));
        });
        let expected = [
            ("aa".to_owned(), None),
            ("b".to_owned(), Some("b".to_owned())),
            ("d".to_owned(), None),
        ];
        assert_eq!(found, expected);
    }
}
