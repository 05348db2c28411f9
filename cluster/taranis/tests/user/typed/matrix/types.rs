//! The types of the table. Those that work share a struct with their kin, which keeps the build short.

use std::{
    collections::{BTreeMap, BTreeSet, BinaryHeap, LinkedList, VecDeque},
    num::NonZeroU32,
    ops::Range,
    sync::Arc,
    time::Duration,
};

use chrono::{DateTime, FixedOffset, NaiveDate, TimeDelta, Utc};
use fastrand::Rng;
use ordered_float::{NotNan, OrderedFloat};
use rust_decimal::Decimal;
use taranis::typed::Data;

use crate::tables::{
    BrownMap, BrownSet, FxHashMap, FxHashSet, HashMap, HashSet, PersistentMap, PersistentSet,
};

use super::values::{Value, leaves, one_of, record};

record! {
    Primitives {
        unit: (), flag: bool, letter: char, small: u8, signed: i64, wide: i128, single: f32, double: f64,
        text: String, nested: Option<Option<u8>>, pair: (u32, String), array: [f64; 2], shared: Arc<String>,
        positive: NonZeroU32, range: Range<u32>, duration: Duration,
    }
    Standard {
        vec: Vec<f64>, deque: VecDeque<i64>, list: LinkedList<String>, heap: BinaryHeap<u32>,
        tree_map: BTreeMap<u32, f64>, tree_set: BTreeSet<u32>, map: HashMap<u32, f64>, set: HashSet<u32>,
    }
    Persistent {
        vector: imbl::Vector<f64>, tree_map: imbl::OrdMap<u32, f64>, tree_set: imbl::OrdSet<u32>,
        map: PersistentMap<u32, f64>, set: PersistentSet<u32>,
    }
    OtherCollections {
        index_map: indexmap::IndexMap<u32, f64>, index_set: indexmap::IndexSet<u32>,
        map: BrownMap<u32, f64>, set: BrownSet<u32>, small: smallvec::SmallVec<[f64; 2]>,
        bytes: bytes::Bytes, mutable: bytes::BytesMut, buffer: serde_bytes::ByteBuf,
    }
    Scalars {
        price: Decimal,
        limit: Option<Decimal>,
        id: uuid::Uuid, ordered: OrderedFloat<f64>, number: NotNan<f64>,
        utc: DateTime<Utc>, local: DateTime<FixedOffset>, day: NaiveDate, delta: TimeDelta,
        instant: time::OffsetDateTime, date: time::Date, span: time::Duration,
    }

    ContainerAttributes { transparent: Transparent, converted: Converted, checked: Checked, variant: Variant }
    #[data(transparent)]
    Transparent { inner: HashMap<u32, f64> }
    FieldAttributes { #[data(via = Inverted)] inverted: u32, #[data(via = Size)] foreign: Foreign; #[data(skip)] _cache: u32 }

    NegativeZeros {
        it: Fee, optional: Option<Fee>, keys: BTreeMap<Fee, Fee>, set: HashSet<Fee>, map: PersistentMap<u32, Fee>,
    }
    FixedHashers { map: FxHashMap<u32, f64>, set: FxHashSet<u32> }
    Wrapped { hidden: Hiding, #[data(via = Hiding)] adapted: HashMap<u32, f64> }
    #[data(transparent)]
    Hiding { inner: PersistentMap<u32, f64> }
    Lossy { it: Rounded }
    ParsedZero { it: Parsed }
    Listed { #[data(via = Pairs)] it: Opaque }
}

/// It is often a negative zero.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Data)]
pub struct Fee(Decimal);

impl Fee {
    pub fn of(cents: u32) -> Self {
        Self(-Decimal::new(cents.into(), 2))
    }
}

impl Value for Fee {
    fn random(rng: &mut Rng) -> Self {
        Self(-Decimal::new(rng.i64(0..2), rng.u32(..=28)))
    }

    fn meaning(&self) -> String {
        self.0.meaning()
    }
}

/// A negative zero whose own code reads it from a string, and so loses the sign.
#[derive(Clone, Debug, PartialEq, Data)]
#[data(via = String)]
pub struct Parsed(Decimal);

impl TryFrom<String> for Parsed {
    type Error = rust_decimal::Error;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        text.parse().map(Self)
    }
}

#[derive(Clone, Debug, PartialEq, Data)]
#[data(via = String)]
pub struct Converted(Vec<char>);

/// Its length is left out, and rebuilt.
#[derive(Clone, Debug, Data)]
#[data(rebuild = Self::check)]
pub struct Checked(String, #[data(skip = || usize::MAX)] usize);

impl Checked {
    fn check(&mut self) -> Result<(), &'static str> {
        self.1 = self.0.len();
        (self.1 < 100).then_some(()).ok_or("too long")
    }
}

/// A load rounds it, and a second one changes nothing more.
#[derive(Clone, Debug, PartialEq, Data)]
#[data(via = u32)]
pub struct Rounded(u32);

#[derive(Clone, Debug, PartialEq)]
pub struct Foreign {
    size: u32,
}

#[derive(Data)]
struct Size(u32);

#[derive(Data)]
struct Inverted(u32);

/// The derived code cannot see its hash map.
#[derive(Clone, PartialEq)]
pub struct Opaque(std::collections::HashMap<u32, u32>);

impl std::fmt::Debug for Opaque {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        BTreeMap::from_iter(&self.0).fmt(f)
    }
}

/// It has the order of a hash map, which differs after a load.
#[derive(Data)]
struct Pairs(Vec<(u32, u32)>);

#[derive(Clone, Debug, Data)]
pub enum Variant {
    Unit,
    Newtype(#[data(via = Inverted)] u32),
    Tuple(u8, bool),
    Struct {
        size: u32,
    },
    #[data(other)]
    Unknown,
}

macro_rules! conversions {
    ($($from:ty => $into:ty: |$it:ident| $value:expr;)*) => {$(
        impl From<$from> for $into {
            fn from($it: $from) -> Self {
                $value
            }
        }
    )*};
}

conversions! {
    Parsed => String: |it| it.0.to_string();
    String => Converted: |it| Self(it.chars().collect());
    Converted => String: |it| it.0.into_iter().collect();
    u32 => Rounded: |it| Self(it - it % 10);
    Rounded => u32: |it| it.0;
    Foreign => Size: |it| Self(it.size);
    Size => Foreign: |it| Self { size: it.0 };
    u32 => Inverted: |it| Self(!it);
    Inverted => u32: |it| !it.0;
    HashMap<u32, f64> => Hiding: |it| Self { inner: it.sorted().map(|it| (*it.0, *it.1)).collect() };
    Hiding => HashMap<u32, f64>: |it| it.inner.sorted().map(|it| (*it.0, *it.1)).collect();
    Opaque => Pairs: |it| Self(it.0.into_iter().collect());
    Pairs => Opaque: |it| Self(it.0.into_iter().collect());
}

leaves! {
    Parsed: |rng| Self(-Decimal::new(0, rng.u32(..=28)));
    Converted: |rng| String::random(rng).into();
    Checked: |rng| {
        let length = rng.usize(..5);
        Self("x".repeat(length), length)
    };
    Rounded: |rng| Self(rng.u32(..));
    Opaque: |rng| Self((0..40).map(|key| (key, rng.u32(..))).collect());
    Foreign: |rng| Self { size: u32::random(rng) };
    Variant: |rng| {
        let size = u32::random(rng);
        one_of(rng, [Self::Unit, Self::Newtype(size), Self::Tuple(1, true), Self::Struct { size }, Self::Unknown])
    };
}
