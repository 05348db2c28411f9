//! A hash of any serializable value, in which the order of maps and sets does not count.
//!
//! Members keep digests, and compare later replays with them. The hash of a value must therefore never
//! change.

use std::{
    any::type_name,
    collections::{LinkedList, VecDeque},
    sync::mpsc::{self, Receiver, Sender},
};

use postcard::{Error, Result};
use serde::{Serialize, Serializer, ser};
use taranis_cluster::__private::{hash, mix};

use super::steps::Pause;

/// The largest state that is hashed in one call, in about the bytes of its snapshot.
const SMALL: usize = 32 << 10;
/// Long texts are hashed in parts of this length.
const PART_LENGTH: usize = 4 << 10;

/// The digest of a large state, which is the hash of its last snapshot.
///
/// Members finish a snapshot at different times, and one that catches up leaves some out. Each therefore
/// offers a hash only once it has it, and only while that is of the last snapshot that the log has asked for.
#[derive(Debug, Default)]
pub(super) struct SnapshotDigest {
    position: i64,
    awaited: Option<Receiver<u64>>,
    digest: Option<u64>,
}

impl SnapshotDigest {
    pub(super) fn on_snapshot(&mut self, position: i64) -> Sender<u64> {
        let (sender, receiver) = mpsc::channel();
        (self.position, self.awaited, self.digest) = (position, Some(receiver), None);
        sender
    }

    #[inline]
    pub(super) fn on_event(&mut self, last_snapshot_position: i64) {
        if self.position != last_snapshot_position {
            (self.position, self.awaited, self.digest) = (last_snapshot_position, None, None);
        } else if let Some(Ok(digest)) = self.awaited.as_ref().map(Receiver::try_recv) {
            (self.awaited, self.digest) = (None, Some(digest));
        }
    }

    pub(super) const fn get(&self) -> Option<u64> {
        self.digest
    }
}

/// Returns the hash of a small value. The work is bounded, and equal values are either all small or not.
pub(super) fn of_small(value: &impl Serialize) -> Option<u64> {
    run(value, SMALL, SMALL, &mut |()| false).ok()
}

/// Returns the hash of a value, and pauses after about every `step` bytes.
pub(super) fn in_steps(value: &impl Serialize, step: usize, pause: Pause<'_, ()>) -> Result<u64> {
    run(value, usize::MAX, step, pause)
}

fn run(
    value: &impl Serialize,
    length_max: usize,
    step: usize,
    pause: Pause<'_, ()>,
) -> Result<u64> {
    let mut hasher = Hasher {
        digest: 0,
        length_max,
        step,
        spent: 0,
        pause,
    };
    value.serialize(&mut hasher)?;
    Ok(hasher.digest)
}

struct Hasher<'p> {
    digest: u64,
    /// A longer collection or text ends the work at once.
    length_max: usize,
    step: usize,
    spent: usize,
    pause: Pause<'p, ()>,
}

/// The elements of a map or a set. Each is hashed alone, and the sum counts.
struct Unordered<'h, 'p> {
    hasher: &'h mut Hasher<'p>,
    before: u64,
    sum: u64,
    count: u64,
}

impl<'p> Hasher<'p> {
    #[inline]
    fn spend(&mut self, bytes: usize) -> Result<()> {
        self.spent += bytes;
        while self.spent > self.step {
            self.spent -= self.step;
            (self.pause)(())
                .then_some(())
                .ok_or(Error::SerializeBufferFull)?;
        }
        Ok(())
    }

    #[inline]
    fn word(&mut self, word: u64) -> Result<()> {
        self.digest = mix(self.digest.wrapping_add(1), word);
        self.spend(1 + (word | 1).ilog2() as usize / 7)
    }

    fn ensure_short(&self, length: usize) -> Result<()> {
        (length <= self.length_max)
            .then_some(())
            .ok_or(Error::SerializeBufferFull)
    }

    fn unordered(&mut self, length: Option<usize>) -> Result<Unordered<'_, 'p>> {
        self.ensure_short(length.unwrap_or(0))?;
        Ok(Unordered {
            before: std::mem::take(&mut self.digest),
            hasher: self,
            sum: 0,
            count: 0,
        })
    }
}

impl Unordered<'_, '_> {
    #[inline]
    fn last_of_element<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<()> {
        value.serialize(&mut *self.hasher)?;
        self.sum = self
            .sum
            .wrapping_add(mix(std::mem::take(&mut self.hasher.digest), 1));
        self.count += 1;
        Ok(())
    }

    fn finish(self) -> Result<()> {
        self.hasher.digest = mix(self.before, self.sum);
        self.hasher.word(self.count)
    }
}

/// Returns whether `I` is one of the standard library's lists. Serde calls a set a sequence too, so only the
/// type tells them apart. Another crate's list counts as a set, which hides a difference in its order, but
/// never shows a false one.
#[inline]
fn is_list<I>() -> bool {
    let lists = [
        type_name::<&Vec<()>>(),
        type_name::<&VecDeque<()>>(),
        type_name::<&LinkedList<()>>(),
    ];
    let name = type_name::<I>();
    name.starts_with("&[")
        || lists.iter().any(|list| {
            list.strip_suffix("()>")
                .is_some_and(|it| name.starts_with(it))
        })
}

/// Implements the methods for values that make one word.
macro_rules! words {
    ($($method:ident($($name:tt: $type:ty),*) => $word:expr;)*) => {$(
        #[inline]
        fn $method(self, $($name: $type),*) -> Result<()> {
            self.word($word)
        }
    )*};
}

const fn zigzag(value: i64) -> u64 {
    ((value << 1) ^ (value >> 63)).cast_unsigned()
}

type Name = &'static str;

impl<'h, 'p> Serializer for &'h mut Hasher<'p> {
    type Ok = ();
    type Error = Error;
    type SerializeSeq = Unordered<'h, 'p>;
    type SerializeMap = Unordered<'h, 'p>;
    type SerializeTuple = Self;
    type SerializeTupleStruct = Self;
    type SerializeTupleVariant = Self;
    type SerializeStruct = Self;
    type SerializeStructVariant = Self;

    words! {
        serialize_bool(value: bool) => value.into();
        serialize_u8(value: u8) => value.into();
        serialize_u16(value: u16) => value.into();
        serialize_u32(value: u32) => value.into();
        serialize_u64(value: u64) => value;
        serialize_i8(value: i8) => zigzag(value.into());
        serialize_i16(value: i16) => zigzag(value.into());
        serialize_i32(value: i32) => zigzag(value.into());
        serialize_i64(value: i64) => zigzag(value);
        serialize_f32(value: f32) => value.to_bits().into();
        serialize_f64(value: f64) => value.to_bits();
        serialize_char(value: char) => value.into();
        serialize_none() => 0;
        serialize_unit_variant(_: Name, index: u32, _: Name) => index.into();
    }

    fn serialize_u128(self, value: u128) -> Result<()> {
        self.word(value as u64)?;
        self.word((value >> 64) as u64)
    }

    fn serialize_i128(self, value: i128) -> Result<()> {
        self.serialize_u128(((value << 1) ^ (value >> 127)).cast_unsigned())
    }

    fn serialize_str(self, value: &str) -> Result<()> {
        self.serialize_bytes(value.as_bytes())
    }

    fn serialize_bytes(self, value: &[u8]) -> Result<()> {
        self.ensure_short(value.len())?;
        self.word(value.len() as u64)?;
        value.chunks(PART_LENGTH).try_for_each(|part| {
            self.digest = hash(self.digest, part);
            self.spend(part.len())
        })
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<()> {
        self.word(1)?;
        value.serialize(self)
    }

    fn serialize_unit(self) -> Result<()> {
        Ok(())
    }

    fn serialize_unit_struct(self, _: Name) -> Result<()> {
        Ok(())
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, _: Name, value: &T) -> Result<()> {
        value.serialize(self)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: Name,
        index: u32,
        _: Name,
        value: &T,
    ) -> Result<()> {
        self.word(index.into())?;
        value.serialize(self)
    }

    fn collect_seq<I: IntoIterator<Item: Serialize>>(self, items: I) -> Result<()> {
        let mut items = items.into_iter();
        let length = items.size_hint().0;
        if is_list::<I>() {
            self.ensure_short(length)?;
            self.word(length as u64)?;
            return items.try_for_each(|item| item.serialize(&mut *self));
        }
        let mut set = self.unordered(Some(length))?;
        items.try_for_each(|item| set.last_of_element(&item))?;
        set.finish()
    }

    fn serialize_seq(self, length: Option<usize>) -> Result<Unordered<'h, 'p>> {
        self.unordered(length)
    }

    fn serialize_map(self, length: Option<usize>) -> Result<Unordered<'h, 'p>> {
        self.unordered(length)
    }

    fn serialize_tuple(self, _: usize) -> Result<Self> {
        Ok(self)
    }

    fn serialize_tuple_struct(self, _: Name, _: usize) -> Result<Self> {
        Ok(self)
    }

    fn serialize_tuple_variant(self, _: Name, index: u32, _: Name, _: usize) -> Result<Self> {
        self.word(index.into()).map(|()| self)
    }

    fn serialize_struct(self, _: Name, _: usize) -> Result<Self> {
        Ok(self)
    }

    fn serialize_struct_variant(self, _: Name, index: u32, _: Name, _: usize) -> Result<Self> {
        self.word(index.into()).map(|()| self)
    }

    fn is_human_readable(&self) -> bool {
        false
    }
}

/// Implements the traits for values whose fields have a fixed order.
macro_rules! fields {
    ($($name:ident::$method:ident($($key:ty)?);)*) => {$(
        impl ser::$name for &mut Hasher<'_> {
            type Ok = ();
            type Error = Error;

            #[inline]
            fn $method<T: Serialize + ?Sized>(&mut self, $(_: $key,)? value: &T) -> Result<()> {
                value.serialize(&mut **self)
            }

            $(
                /// Postcard would write a value that it cannot read.
                fn skip_field(&mut self, _: $key) -> Result<()> {
                    Err(Error::WontImplement)
                }
            )?

            fn end(self) -> Result<()> {
                Ok(())
            }
        }
    )*};
}

fields! {
    SerializeTuple::serialize_element();
    SerializeTupleStruct::serialize_field();
    SerializeTupleVariant::serialize_field();
    SerializeStruct::serialize_field(Name);
    SerializeStructVariant::serialize_field(Name);
}

impl ser::SerializeSeq for Unordered<'_, '_> {
    type Ok = ();
    type Error = Error;

    fn serialize_element<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<()> {
        self.last_of_element(value)
    }

    fn end(self) -> Result<()> {
        self.finish()
    }
}

impl ser::SerializeMap for Unordered<'_, '_> {
    type Ok = ();
    type Error = Error;

    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Result<()> {
        key.serialize(&mut *self.hasher)
    }

    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<()> {
        self.last_of_element(value)
    }

    fn end(self) -> Result<()> {
        self.finish()
    }
}

#[cfg(test)]
#[expect(
    clippy::disallowed_types,
    reason = "users keep their state in hash maps"
)]
mod tests {
    use std::collections::{BTreeMap, BinaryHeap, HashMap, HashSet};

    use super::*;

    #[test]
    fn equal_maps_and_sets_have_equal_digests_in_any_order() {
        let state = |keys: &mut dyn Iterator<Item = u32>| {
            let keys: Vec<_> = keys.collect();
            let set = |key: &u32| (*key, (0..key % 9).collect::<HashSet<_>>());
            of_small(&(
                keys.iter().map(set).collect::<HashMap<_, _>>(),
                keys.iter().map(set).collect::<imbl::HashMap<_, _>>(),
                keys.iter().copied().collect::<imbl::HashSet<u32>>(),
                keys.iter().collect::<BinaryHeap<_>>(),
            ))
        };
        let forward = state(&mut (0..200));
        assert!(forward.is_some());
        assert_eq!(forward, state(&mut (0..200).rev()));
        assert_ne!(forward, state(&mut (1..201)));
    }

    #[test]
    fn values_of_one_type_that_differ_have_different_digests() {
        fn all_differ<T: Serialize>(values: &[T]) {
            let digests: HashSet<_> = values.iter().map(|it| of_small(it).unwrap()).collect();
            assert_eq!(digests.len(), values.len(), "{}", type_name::<T>());
        }
        all_differ(&[vec![], vec![0], vec![0, 0], vec![1, 2], vec![2, 1]]);
        all_differ(&[VecDeque::from([1, 2]), VecDeque::from([2, 1])]);
        all_differ(&[LinkedList::from([1, 2]), LinkedList::from([2, 1])]);
        all_differ::<Box<[u8]>>(&[Box::new([1, 2]), Box::new([2, 1])]);
        all_differ(&[("ab", "c"), ("a", "bc"), ("", "abc")]);
        all_differ(&[None, Some(None), Some(Some(0))]);
        all_differ(&[Ok(0), Err(0)]);
        all_differ(&[0, 1, -1, i128::MIN, i128::MAX, 1 << 64]);
        all_differ(&[[(0, 0), (1, 1)], [(0, 1), (1, 0)], [(0, 0), (1, 0)]].map(BTreeMap::from));
        all_differ(
            &[(vec![1], vec![]), (vec![], vec![1])]
                .map(|(a, b)| [a, b].map(HashSet::<u8>::from_iter)),
        );
    }

    #[test]
    fn the_digest_of_a_value_never_changes() {
        let map = BTreeMap::from([("a", vec![Some(-1), None]), ("b", vec![])]);
        assert_eq!(
            of_small(&(map, 1.5, 'x', true, u128::MAX)),
            Some(9_341_785_022_268_333_987)
        );
    }

    #[test]
    fn a_large_value_is_hashed_only_in_steps() {
        let texts = vec!["x".repeat(1_000); 100];
        assert_eq!(of_small(&texts), None);
        assert_eq!(of_small(&vec![(); SMALL + 1]), None);
        let mut pauses = 0;
        let stepped = in_steps(&texts, 1_000, &mut |()| (true, pauses += 1).0);
        assert_eq!(pauses, 100);
        assert_eq!(stepped, in_steps(&texts, usize::MAX, &mut |()| false));
    }

    #[test]
    fn the_hash_of_a_snapshot_counts_from_the_next_event_until_the_next_snapshot() {
        let mut digest = SnapshotDigest::default();
        digest.on_snapshot(64).send(7).unwrap();
        assert_eq!(
            digest.get(),
            None,
            "one that leaves the snapshot out has its last hash here"
        );
        digest.on_event(64);
        assert_eq!(digest.get(), Some(7));
        digest.on_event(128);
        assert_eq!(digest.get(), None, "this member has left a snapshot out");
    }
}
