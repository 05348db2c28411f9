//! Random values of each type, and what they mean. The meaning does not depend on their encoding.

use std::{
    collections::{BTreeMap, BTreeSet, BinaryHeap, LinkedList, VecDeque},
    num::NonZeroU32,
    ops::Range,
    sync::Arc,
    time::Duration,
};

use chrono::{DateTime, FixedOffset, NaiveDate, TimeDelta, Utc};
use fastrand::Rng;
use indexmap::{IndexMap, IndexSet};
use ordered_float::{NotNan, OrderedFloat};
use smallvec::SmallVec;
use taranis::typed::Data;

use crate::tables::{
    BrownMap, BrownSet, FxHashMap, FxHashSet, HashMap, HashSet, PersistentMap, PersistentSet,
};

use super::types::Fee;

pub trait Value: Sized + Clone + Send + 'static {
    fn random(rng: &mut Rng) -> Self;

    /// Returns a text that is the same exactly for values that mean the same.
    fn meaning(&self) -> String;

    /// Adds to a collection, which may then show what a snapshot has not kept.
    fn change(&mut self, _: &mut Rng) {}
}

/// A type that can be a row of the table.
pub trait Row: Value + Data {}

impl<T: Value + Data> Row for T {}

/// Declares a struct whose fields are all random. Those after `;` have no meaning, and are their defaults.
macro_rules! record {
    ($($(#[$outer:meta])* $name:ident {
        $($(#[$inner:meta])* $field:ident: $type:ty),*
        $(; $(#[$other:meta])* $cache:ident: $cached:ty)? $(,)?
    })*) => {$(
        #[derive(Clone, Data)]
        $(#[$outer])*
        pub struct $name {
            $($(#[$inner])* pub $field: $type,)*
            $($(#[$other])* pub $cache: $cached,)?
        }

        impl Value for $name {
            fn random(rng: &mut fastrand::Rng) -> Self {
                Self { $($field: Value::random(rng),)* $($cache: Default::default())? }
            }

            fn meaning(&self) -> String {
                [$(format!("{}: {}", stringify!($field), self.$field.meaning())),*].join("; ")
            }

            fn change(&mut self, rng: &mut fastrand::Rng) {
                $(self.$field.change(rng);)*
            }
        }
    )*};
}

/// Implements [`Value`] for types whose `Debug` shows their meaning.
macro_rules! leaves {
    ($($type:ty: |$rng:pat_param| $random:expr;)*) => {$(
        impl Value for $type {
            fn random($rng: &mut fastrand::Rng) -> Self {
                $random
            }

            fn meaning(&self) -> String {
                format!("{self:?}")
            }
        }
    )*};
}

pub(super) use {leaves, record};

pub fn one_of<T, const N: usize>(rng: &mut Rng, values: [T; N]) -> T {
    rng.choice(values).unwrap()
}

/// Returns zero, a limit or any value in between.
macro_rules! number {
    ($rng:ident . $type:ident) => {{
        let any = $rng.$type(..);
        one_of($rng, [0, $type::MIN, $type::MAX, any % 100, any])
    }};
}

fn float(rng: &mut Rng) -> f64 {
    let any = f64::from_bits(rng.u64(..));
    one_of(
        rng,
        [0.0, -0.0, f64::NAN, -f64::NAN, f64::INFINITY, 0.1, any],
    )
}

fn bytes(rng: &mut Rng) -> Vec<u8> {
    (0..rng.usize(..4)).map(|_| rng.u8(..)).collect()
}

leaves! {
    (): |_| ();
    bool: |rng| rng.bool();
    char: |rng| rng.char(..);
    u8: |rng| number!(rng.u8);
    u32: |rng| number!(rng.u32);
    i64: |rng| number!(rng.i64);
    i128: |rng| number!(rng.i128);
    NonZeroU32: |rng| Self::new(rng.u32(1..)).unwrap();
    Range<u32>: |rng| rng.u32(..9)..rng.u32(..9);
    Duration: |rng| Self::new(rng.u64(..1 << 40), rng.u32(..1_000_000_000));
    String: |rng| one_of(rng, ["", "-0", "0.00", "a", "größer\0"]).to_owned();
    bytes::Bytes: |rng| bytes(rng).into();
    bytes::BytesMut: |rng| bytes(rng)[..].into();
    serde_bytes::ByteBuf: |rng| bytes(rng).into();
    uuid::Uuid: |rng| Self::from_u128(i128::random(rng).cast_unsigned());
    DateTime<Utc>: |rng| Self::from_timestamp_nanos(i64::random(rng));
    DateTime<FixedOffset>: |rng| {
        let offset = FixedOffset::east_opt(rng.i32(-720..=720) * one_of(rng, [0, 1, 60])).unwrap();
        DateTime::<Utc>::random(rng).with_timezone(&offset)
    };
    NaiveDate: |rng| DateTime::<Utc>::random(rng).date_naive();
    TimeDelta: |rng| Self::nanoseconds(i64::random(rng));
    time::OffsetDateTime: |rng| {
        let offset = time::UtcOffset::from_whole_seconds(rng.i32(-3_600..=3_600)).unwrap();
        Self::from_unix_timestamp_nanos(i64::random(rng).into()).unwrap().to_offset(offset)
    };
    time::Date: |rng| time::OffsetDateTime::random(rng).date();
    time::Duration: |rng| Self::nanoseconds(i64::random(rng));
}

/// Implements [`Value`] for floats, which mean their bits unless they are NaN.
macro_rules! floats {
    ($($type:ty: $make:expr;)*) => {$(
        impl Value for $type {
            fn random(rng: &mut Rng) -> Self {
                $make(float(rng))
            }

            fn meaning(&self) -> String {
                format!("{:x?}", (!self.is_nan()).then(|| self.to_bits()))
            }
        }
    )*};
}

floats! {
    f32: |it| it as f32;
    f64: |it| it;
    OrderedFloat<f64>: OrderedFloat;
    NotNan<f64>: |it| NotNan::new(it).unwrap_or_default();
}

impl Value for rust_decimal::Decimal {
    fn random(rng: &mut Rng) -> Self {
        -Self::new(i64::random(rng), rng.u32(..=28))
    }

    fn meaning(&self) -> String {
        self.to_string()
    }
}

impl<T: Value> Value for Option<T> {
    fn random(rng: &mut Rng) -> Self {
        rng.bool().then(|| T::random(rng))
    }

    fn meaning(&self) -> String {
        format!("{:?}", self.as_ref().map(T::meaning))
    }
}

impl<A: Value, B: Value> Value for (A, B) {
    fn random(rng: &mut Rng) -> Self {
        (A::random(rng), B::random(rng))
    }

    fn meaning(&self) -> String {
        format!("({}, {})", self.0.meaning(), self.1.meaning())
    }
}

impl<T: Value> Value for [T; 2] {
    fn random(rng: &mut Rng) -> Self {
        <(T, T)>::random(rng).into()
    }

    fn meaning(&self) -> String {
        <(T, T)>::from(self.clone()).meaning()
    }
}

impl<T: Value + Sync> Value for Arc<T> {
    fn random(rng: &mut Rng) -> Self {
        Self::new(T::random(rng))
    }

    fn meaning(&self) -> String {
        T::meaning(self)
    }
}

/// What a table's iterator has, without its references.
trait Entry {
    fn text(self) -> String;
}

impl<K: Value> Entry for &K {
    fn text(self) -> String {
        K::meaning(self)
    }
}

impl<K: Value, V: Value> Entry for (&K, &V) {
    fn text(self) -> String {
        Value::meaning(&(self.0.clone(), self.1.clone()))
    }
}

macro_rules! entries {
    (hashed, $it:expr) => {
        $it.sorted().map(Entry::text)
    };
    ($order:ident, $it:expr) => {
        $it.clone().into_iter().map(|it| Value::meaning(&it))
    };
}

/// Implements [`Value`] for collections. Most of a collection's entries are removed again, so that it has more
/// capacity than it would after a load. `sorted` says that its order has no meaning.
macro_rules! collections {
    ($($type:ty, $order:ident, |$it:ident, $key:pat_param, $rng:pat_param| $add:expr, $remove:expr;)*) => {$(
        impl Value for $type {
            fn random(rng: &mut Rng) -> Self {
                let mut $it = Self::default();
                let added = one_of(rng, [0, 1, 40]);
                for index in 0..added {
                    let ($key, $rng) = (index * 7_919, &mut *rng);
                    _ = $add;
                }
                let mut indices: Vec<u32> = (0..added).collect();
                rng.shuffle(&mut indices);
                for index in indices.into_iter().skip(rng.usize(..6)) {
                    let $key = index * 7_919;
                    _ = $remove;
                }
                $it
            }

            fn meaning(&self) -> String {
                let mut entries: Vec<_> = entries!($order, self).collect();
                if stringify!($order) == "sorted" {
                    entries.sort();
                }
                format!("[{}]", entries.join(", "))
            }

            fn change(&mut self, rng: &mut Rng) {
                let ($it, $key, $rng) = (self, rng.u32(..), rng);
                _ = $add;
            }
        }
    )*};
}

collections! {
    Vec<f64>, ordered, |it, _, rng| it.push(float(rng)), it.pop();
    VecDeque<i64>, ordered, |it, _, rng| it.push_back(i64::random(rng)), it.pop_front();
    LinkedList<String>, ordered, |it, _, rng| it.push_back(String::random(rng)), it.pop_front();
    BinaryHeap<u32>, sorted, |it, _, rng| it.push(u32::random(rng)), it.pop();
    BTreeMap<u32, f64>, ordered, |it, key, rng| it.insert(key, float(rng)), it.remove(&key);
    BTreeSet<u32>, ordered, |it, key, _| it.insert(key), it.remove(&key);
    HashMap<u32, f64>, hashed, |it, key, rng| it.insert(key, float(rng)), it.remove(&key);
    HashSet<u32>, hashed, |it, key, _| it.insert(key), it.remove(&key);
    imbl::Vector<f64>, ordered, |it, _, rng| it.push_back(float(rng)), it.pop_front();
    imbl::OrdMap<u32, f64>, ordered, |it, key, rng| it.insert(key, float(rng)), it.remove(&key);
    imbl::OrdSet<u32>, ordered, |it, key, _| it.insert(key), it.remove(&key);
    PersistentMap<u32, f64>, hashed, |it, key, rng| it.insert(key, float(rng)), it.remove(&key);
    PersistentSet<u32>, hashed, |it, key, _| it.insert(key), it.remove(&key);
    IndexMap<u32, f64>, ordered, |it, key, rng| it.insert(key, float(rng)), it.swap_remove(&key);
    IndexSet<u32>, ordered, |it, key, _| it.insert(key), it.swap_remove(&key);
    BrownMap<u32, f64>, hashed, |it, key, rng| it.insert(key, float(rng)), it.remove(&key);
    BrownSet<u32>, hashed, |it, key, _| it.insert(key), it.remove(&key);
    FxHashMap<u32, f64>, hashed, |it, key, rng| it.insert(key, float(rng)), it.remove(&key);
    FxHashSet<u32>, hashed, |it, key, _| it.insert(key), it.remove(&key);
    SmallVec<[f64; 2]>, ordered, |it, _, rng| it.push(float(rng)), it.pop();
    BTreeMap<Fee, Fee>, ordered, |it, key, rng| it.insert(Fee::of(key), Fee::random(rng)), it.remove(&Fee::of(key));
    HashSet<Fee>, hashed, |it, key, _| it.insert(Fee::of(key)), it.remove(&Fee::of(key));
    PersistentMap<u32, Fee>, hashed, |it, key, rng| it.insert(key, Fee::random(rng)), it.remove(&key);
}
