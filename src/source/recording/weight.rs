//! What a picture takes in memory, measured by walking through it as if it were written down.
//!
//! Padding between fields is not counted, and what the allocator adds is an estimate.

use std::cmp::Ordering;
use std::collections::BTreeSet;
use std::fmt::Error;
use std::sync::Arc;

use klar_inspect::{ClusterSnapshot, ConfigValue, TopicSnapshot};
use serde::Serialize;
use serde::ser::{self, Serializer};

/// What the allocator adds to a piece of memory.
const ALLOCATED: usize = 16;
/// What says which variant of an enum a value is.
const TAG: usize = 4;

/// Bytes of a value with all that belongs to it.
pub fn of(value: &(impl Serialize + ?Sized)) -> usize {
    ALLOCATED + walk(value).bytes
}

/// How far from 0 the furthest offset or time of a value is.
pub fn furthest(value: &impl Serialize) -> u64 {
    walk(value).furthest
}

fn walk(value: &(impl Serialize + ?Sized)) -> Walked {
    let mut walked = Walked::default();
    // The count itself never fails, and nothing in a picture refuses to be written down.
    let _ = value.serialize(&mut walked);
    walked
}

/// Bytes of a picture without the parts that other pictures may have, too.
pub fn of_own(picture: &ClusterSnapshot) -> usize {
    let lists = picture.topics.len() + picture.groups.len() + picture.lanes.len();
    let lists = lists + picture.transactions.len();
    let own = of(&(
        &picture.cluster_id,
        &picture.bootstrap,
        &picture.data_dir,
        &picture.quorum,
        &picture.brokers,
        &picture.links,
        &picture.pace,
        &picture.connections,
        &picture.gone,
        &picture.polls,
        &picture.in_flight,
        &picture.outcomes,
        &picture.producers,
        &picture.consumers,
        &picture.deleting,
        (&picture.made, &picture.transfers, &picture.remote),
    ));
    size_of::<ClusterSnapshot>() + own + lists * size_of::<usize>()
}

/// Bytes of the parts of a picture that the one beside it does not share.
pub fn of_shared(picture: &ClusterSnapshot, beside: &ClusterSnapshot) -> usize {
    let mut bytes = 0;
    let by_name = |a: &TopicSnapshot, b: &TopicSnapshot| a.name.cmp(&b.name);
    each_apart(&picture.topics, &beside.topics, by_name, |topic, twin| {
        bytes += of_topic(topic, twin);
    });
    each_apart(
        &picture.groups,
        &beside.groups,
        |a, b| a.group.cmp(&b.group),
        |group, _| bytes += of(group),
    );
    each_apart(
        &picture.transactions,
        &beside.transactions,
        |a, b| a.id.cmp(&b.id),
        |one, _| bytes += of(one),
    );
    // They are in the order of the views that asked for them.
    let others: BTreeSet<_> = beside.lanes.iter().map(Arc::as_ptr).collect();
    for lane in &picture.lanes {
        if !others.contains(&Arc::as_ptr(lane)) {
            bytes += of(lane);
        }
    }
    bytes += of_one(&picture.record, &beside.record);
    bytes += of_one(&picture.segment, &beside.segment);
    bytes + of_one(&picture.files, &beside.files)
}

/// Bytes of a topic. Its configurations may be those that it had before.
pub fn of_topic(topic: &TopicSnapshot, before: Option<&TopicSnapshot>) -> usize {
    let bytes = of(&(&topic.name, &topic.partitions)) + size_of::<TopicSnapshot>();
    if before.is_some_and(|before| Arc::ptr_eq(&before.configs, &topic.configs)) {
        return bytes;
    }
    let configs = topic.configs.iter();
    let one = |config: &ConfigValue| size_of::<ConfigValue>() + config.value.len() + ALLOCATED;
    bytes + configs.map(one).sum::<usize>()
}

fn of_one<T: Serialize>(part: &Option<Arc<T>>, beside: &Option<Arc<T>>) -> usize {
    match (part, beside) {
        (Some(part), Some(beside)) if Arc::ptr_eq(part, beside) => 0,
        (Some(part), _) => of(&**part),
        (None, _) => 0,
    }
}

/// Calls `found` with each part of a list that the other one does not share, and with what stands in its place there.
/// Both are in this order.
fn each_apart<T>(
    list: &[Arc<T>],
    beside: &[Arc<T>],
    order: impl Fn(&T, &T) -> Ordering,
    mut found: impl FnMut(&T, Option<&T>),
) {
    let mut at = 0;
    'parts: for part in list {
        let mut twin = None;
        while let Some(other) = beside.get(at) {
            if Arc::ptr_eq(other, part) {
                at += 1;
                continue 'parts;
            }
            match order(other, part) {
                Ordering::Less => at += 1,
                Ordering::Equal => {
                    twin = Some(other.as_ref());
                    break;
                }
                Ordering::Greater => break,
            }
        }
        found(part, twin);
    }
}

/// Counts what a value takes instead of writing it.
#[derive(Default)]
struct Walked {
    bytes: usize,
    /// Of all signed numbers with 64 bits: offsets and times are such.
    furthest: u64,
}

/// Values that take what they are.
macro_rules! plain {
    ($($name:ident $of:ty),*) => {$(
        fn $name(self, _: $of) -> Result<(), Error> {
            self.bytes += size_of::<$of>();
            Ok(())
        }
    )*};
}

impl Serializer for &mut Walked {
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
        self.furthest = self.furthest.max(number.unsigned_abs());
        Ok(())
    }

    fn serialize_str(self, text: &str) -> Result<(), Error> {
        self.bytes += size_of::<String>() + ALLOCATED + text.len();
        Ok(())
    }

    fn serialize_bytes(self, bytes: &[u8]) -> Result<(), Error> {
        self.bytes += size_of::<Vec<u8>>() + ALLOCATED + bytes.len();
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
        self.bytes += size_of::<Vec<u8>>() + ALLOCATED;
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
        self.bytes += size_of::<Vec<u8>>() + ALLOCATED;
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

/// What consists of parts takes what its parts take.
macro_rules! parts {
    ($($of:ident $name:ident),*) => {$(
        impl ser::$of for &mut Walked {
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
        impl ser::$of for &mut Walked {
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

impl ser::SerializeMap for &mut Walked {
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
    use klar_base::ids::{Offset, PartitionIndex};
    use klar_inspect::{Cell, CellKind, Lane};

    use super::*;

    #[test]
    fn records_take_about_what_they_take_in_memory() {
        let cells = 1_000;
        let lane = Lane {
            transactions: Vec::new(),
            topic: "orders".into(),
            partition: PartitionIndex(0),
            from: Offset(0),
            to: Offset(cells),
            cells: (0..cells)
                .map(|offset| Cell {
                    offset: Offset(offset),
                    key_hash: Some(7),
                    bytes: 187,
                    kind: CellKind::Record,
                })
                .collect(),
            batches: Vec::new(),
            keys: Vec::new(),
        };
        let real = size_of::<Lane>() + lane.cells.len() * size_of::<Cell>();
        let counted = of(&lane);
        assert!(
            counted * 10 >= real * 8 && counted * 10 <= real * 12,
            "{counted} of {real}"
        );
    }

    #[test]
    fn parts_that_both_have_are_passed_over_and_others_are_found_with_their_twin() {
        let part = |name: &str| Arc::new(name.to_owned());
        let (a, b, c) = (part("a"), part("b"), part("c"));
        let before = [a.clone(), b.clone(), c.clone()];
        let after = [a, part("aa"), part("b"), c, part("d")];
        let mut found = Vec::new();
        each_apart(&after, &before, String::cmp, |part, twin| {
            found.push((part.clone(), twin.cloned()));
        });
        let expected = [
            ("aa".to_owned(), None),
            ("b".to_owned(), Some("b".to_owned())),
            ("d".to_owned(), None),
        ];
        assert_eq!(found, expected);
    }
}
