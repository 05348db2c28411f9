//! Hashes of any serializable value, in which the order of maps and sets does not count.
//!
//! Members keep digests, and compare later replays with them. What a [`Hash`] gives for a value must therefore
//! never change.

use std::{
    any::type_name,
    collections::{LinkedList, VecDeque},
    error::Error,
    fmt, mem,
};

use serde::{Serialize, Serializer, ser};
use taranis_cluster::__private::{self as cluster, StateHash, mix};

use super::{
    codec::UNSUPPORTED,
    collections::{Order, order_of},
    stack::{FOR_HASH, StackLimit},
};

/// Long texts are hashed in parts of this length.
const PART_LENGTH: usize = 4 << 10;
/// The length after which a hash checks that it is still wanted.
const STEP_LENGTH: usize = 1 << 20;

/// Which lists have an order that counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Hash {
    /// Only those of the standard library do. It has the number 0.
    First,
    /// All that are known to be lists do. It has the number 1.
    WholeState,
}

/// The reason why a value has no hash.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Stop {
    /// The value is too long, or the caller has cancelled the hash.
    Unwanted,
    TooDeep,
    Other(Box<str>),
}

type Result<T> = std::result::Result<T, Stop>;

/// Returns the hash of a value of up to about `length_max` bytes. A value that may be deep needs the large stack.
pub(super) fn hash(
    value: &impl Serialize,
    hash: Hash,
    length_max: usize,
    is_wanted: &dyn Fn() -> bool,
) -> Result<StateHash> {
    let mut hasher = Hasher {
        hash,
        digest: 0,
        name: "",
        length: 0,
        length_max,
        check_at: length_max.min(STEP_LENGTH),
        stack: StackLimit::after(FOR_HASH),
        is_wanted,
    };
    hasher.value(value)?;
    Ok(StateHash {
        value: hasher.digest,
        length: hasher.length,
    })
}

struct Hasher<'p> {
    hash: Hash,
    digest: u64,
    /// The name of the type of the value that has just begun.
    name: &'static str,
    length: usize,
    /// A longer collection or text ends the work at once.
    length_max: usize,
    check_at: usize,
    stack: StackLimit,
    is_wanted: &'p dyn Fn() -> bool,
}

/// The elements of a collection.
struct Elements<'h, 'p> {
    hasher: &'h mut Hasher<'p>,
    unordered: Option<Unordered>,
}

/// Each element of a map or a set is hashed alone, and the sum counts.
struct Unordered {
    before: u64,
    sum: u64,
    count: u64,
}

impl<'p> Hasher<'p> {
    #[inline]
    fn value<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<()> {
        if self.stack.is_reached() {
            return Err(Stop::TooDeep);
        }
        self.name = type_name::<T>();
        value.serialize(self)
    }

    #[inline]
    fn spend(&mut self, bytes: usize) -> Result<()> {
        self.length += bytes;
        if self.length > self.check_at {
            self.ensure_short(self.length)?;
            self.check_at = self.length_max.min(self.length + STEP_LENGTH);
            return (self.is_wanted)().then_some(()).ok_or(Stop::Unwanted);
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
            .ok_or(Stop::Unwanted)
    }

    fn list(&mut self, length: usize) -> Result<()> {
        self.ensure_short(length)?;
        self.word(length as u64)
    }

    fn unordered(&mut self, length: Option<usize>) -> Result<Elements<'_, 'p>> {
        self.ensure_short(length.unwrap_or(0))?;
        let unordered = Some(Unordered {
            before: mem::take(&mut self.digest),
            sum: 0,
            count: 0,
        });
        Ok(Elements {
            hasher: self,
            unordered,
        })
    }
}

impl Elements<'_, '_> {
    #[inline]
    fn last_of_element<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<()> {
        self.hasher.value(value)?;
        if let Some(Unordered { sum, count, .. }) = &mut self.unordered {
            *sum = sum.wrapping_add(mix(mem::take(&mut self.hasher.digest), 1));
            *count += 1;
        }
        Ok(())
    }

    fn finish(self) -> Result<()> {
        let Some(Unordered { before, sum, count }) = self.unordered else {
            return Ok(());
        };
        self.hasher.digest = mix(before, sum);
        self.hasher.word(count)
    }
}

impl fmt::Display for Stop {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Unwanted => "it is no longer wanted",
            Self::TooDeep => {
                "it is nested too deeply for the stack; keep a long chain in a collection"
            }
            Self::Other(text) => text,
        })
    }
}

impl Error for Stop {}

impl ser::Error for Stop {
    fn custom<T: fmt::Display>(text: T) -> Self {
        Self::Other(text.to_string().into())
    }
}

/// Returns whether `I` is one of the standard library's lists, as the first hash decides that.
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
    type Error = Stop;
    type SerializeSeq = Elements<'h, 'p>;
    type SerializeMap = Elements<'h, 'p>;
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
            self.digest = cluster::hash(self.digest, part);
            self.spend(part.len())
        })
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<()> {
        self.word(1)?;
        self.value(value)
    }

    fn serialize_unit(self) -> Result<()> {
        Ok(())
    }

    fn serialize_unit_struct(self, _: Name) -> Result<()> {
        Ok(())
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, _: Name, value: &T) -> Result<()> {
        self.value(value)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: Name,
        index: u32,
        _: Name,
        value: &T,
    ) -> Result<()> {
        self.word(index.into())?;
        self.value(value)
    }

    fn collect_seq<I: IntoIterator<Item: Serialize>>(self, items: I) -> Result<()> {
        let mut items = items.into_iter();
        let length = items.size_hint().0;
        let is_ordered = match self.hash {
            Hash::First => is_list::<I>(),
            Hash::WholeState => order_of(type_name::<I>()) == Order::Significant,
        };
        if is_ordered {
            self.list(length)?;
            return items.try_for_each(|item| self.value(&item));
        }
        let mut set = self.unordered(Some(length))?;
        items.try_for_each(|item| set.last_of_element(&item))?;
        set.finish()
    }

    fn serialize_seq(self, length: Option<usize>) -> Result<Elements<'h, 'p>> {
        match length {
            Some(length)
                if self.hash == Hash::WholeState && order_of(self.name) == Order::Significant =>
            {
                self.list(length)?;
                Ok(Elements {
                    hasher: self,
                    unordered: None,
                })
            }
            _ => self.unordered(length),
        }
    }

    fn serialize_map(self, length: Option<usize>) -> Result<Elements<'h, 'p>> {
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
            type Error = Stop;

            #[inline]
            fn $method<T: Serialize + ?Sized>(&mut self, $(_: $key,)? value: &T) -> Result<()> {
                self.value(value)
            }

            $(
                /// Postcard would write a value that it cannot read.
                fn skip_field(&mut self, name: $key) -> Result<()> {
                    Err(Stop::Other(format!("the field `{name}` is left out, and {UNSUPPORTED}").into()))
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

impl ser::SerializeSeq for Elements<'_, '_> {
    type Ok = ();
    type Error = Stop;

    fn serialize_element<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<()> {
        self.last_of_element(value)
    }

    fn end(self) -> Result<()> {
        self.finish()
    }
}

impl ser::SerializeMap for Elements<'_, '_> {
    type Ok = ();
    type Error = Stop;

    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Result<()> {
        self.hasher.value(key)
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
    use std::{
        cell::Cell,
        collections::{BTreeMap, BinaryHeap, HashMap, HashSet},
        sync::Arc,
    };

    use super::*;

    const BOTH: [Hash; 2] = [Hash::First, Hash::WholeState];

    fn of(value: &impl Serialize, kind: Hash) -> u64 {
        hash(value, kind, usize::MAX, &|| true).unwrap().value
    }

    #[test]
    fn equal_maps_and_sets_have_equal_digests_in_any_order() {
        let state = |keys: &mut dyn Iterator<Item = u32>| {
            let keys: Vec<_> = keys.collect();
            let set = |key: &u32| (*key, (0..key % 9).collect::<HashSet<_>>());
            let value = (
                keys.iter().map(set).collect::<HashMap<_, _>>(),
                keys.iter().map(set).collect::<imbl::HashMap<_, _>>(),
                imbl::vector![keys.iter().copied().collect::<imbl::HashSet<u32>>()],
                keys.iter().collect::<BinaryHeap<_>>(),
            );
            BOTH.map(|kind| of(&value, kind))
        };
        let (forward, other) = (state(&mut (0..200)), state(&mut (1..201)));
        assert_eq!(forward, state(&mut (0..200).rev()));
        assert!(forward[0] != other[0] && forward[1] != other[1]);
    }

    #[test]
    fn values_of_one_type_that_differ_have_different_digests() {
        fn all_differ<T: Serialize>(values: &[T]) {
            for kind in BOTH {
                let digests: HashSet<_> = values.iter().map(|it| of(it, kind)).collect();
                assert_eq!(digests.len(), values.len(), "{}", type_name::<T>());
            }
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
    fn the_order_of_a_persistent_vector_counts_only_in_the_new_hash() {
        let nested = |it: imbl::Vector<u8>| BTreeMap::from([(0, Some(Arc::new(it)))]);
        let (one, other) = (imbl::vector![1, 2], imbl::vector![2, 1]);
        assert_ne!(of(&one, Hash::WholeState), of(&other, Hash::WholeState));
        assert_eq!(
            of(&one, Hash::WholeState),
            of(&vec![1, 2_u8], Hash::WholeState)
        );
        let (one, other) = (nested(one), nested(other));
        assert_ne!(of(&one, Hash::WholeState), of(&other, Hash::WholeState));
        assert_eq!(of(&one, Hash::First), of(&other, Hash::First));
    }

    #[test]
    fn the_digest_of_a_value_never_changes() {
        let map = BTreeMap::from([("a", vec![Some(-1), None]), ("b", vec![])]);
        let value = (map, 1.5, 'x', true, u128::MAX);
        assert_eq!(
            BOTH.map(|it| of(&value, it)),
            [9_341_785_022_268_333_987; 2]
        );
    }

    #[test]
    fn a_hash_that_is_no_longer_wanted_ends_early() {
        let (texts, checks) = (vec!["x".repeat(1 << 20); 10], Cell::new(0));
        let is_wanted = || checks.replace(checks.get() + 1) < 2;
        let hashed = hash(&texts, Hash::First, usize::MAX, &is_wanted);
        assert_eq!((hashed, checks.get()), (Err(Stop::Unwanted), 3));
    }
}
