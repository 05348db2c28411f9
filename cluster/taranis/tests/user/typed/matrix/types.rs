//! The types of the table. Those that work share a struct with their kin, which keeps the build short.

use std::{
    collections::{BTreeMap, BTreeSet, BinaryHeap, HashMap, HashSet, LinkedList, VecDeque},
    num::NonZeroU32,
    ops::Range,
    sync::Arc,
    time::Duration,
};

use chrono::{DateTime, FixedOffset, NaiveDate, TimeDelta, Utc};
use fastrand::Rng;
use ordered_float::{NotNan, OrderedFloat};
use rust_decimal::Decimal;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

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
        map: imbl::HashMap<u32, f64>, set: imbl::HashSet<u32>,
    }
    OtherCollections {
        index_map: indexmap::IndexMap<u32, f64>, index_set: indexmap::IndexSet<u32>,
        map: hashbrown::HashMap<u32, f64>, set: hashbrown::HashSet<u32>, small: smallvec::SmallVec<[f64; 2]>,
        bytes: bytes::Bytes, mutable: bytes::BytesMut, buffer: serde_bytes::ByteBuf,
    }
    Scalars {
        #[serde(with = "rust_decimal::serde::str")] price: Decimal,
        #[serde(with = "rust_decimal::serde::str_option")] limit: Option<Decimal>,
        id: uuid::Uuid, ordered: OrderedFloat<f64>, number: NotNan<f64>,
        utc: DateTime<Utc>, local: DateTime<FixedOffset>, day: NaiveDate, delta: TimeDelta,
        instant: time::OffsetDateTime, date: time::Date, span: time::Duration,
    }

    #[serde(rename = "Other", rename_all = "camelCase", deny_unknown_fields, expecting = "anything")]
    #[serde(crate = "serde", bound = "")]
    ContainerAttributes {
        with_default: Defaulted, transparent: Transparent, converted: Converted, checked: Checked,
        #[serde(with = "Remote")] remote: Foreign,
        variant: Variant,
    }
    #[derive(Default)]
    #[serde(default)]
    Defaulted { count: u32 }
    #[serde(transparent)]
    Transparent { inner: HashMap<u32, f64> }
    FieldAttributes {
        #[serde(rename = "other", alias = "former")] renamed: u32,
        #[serde(default)] defaulted: u32,
        #[serde(default = "String::new", bound = "")] made: String,
        #[serde(serialize_with = "write_inverted", deserialize_with = "read_inverted")] inverted: u32;
        #[serde(skip)] _cache: u32,
    }

    NegativeZeros {
        it: Fee, optional: OptionalFee, keys: BTreeMap<Fee, Fee>, set: HashSet<Fee>, map: imbl::HashMap<u32, Fee>,
    }
    PlainDecimal { it: Decimal }
    FixedMap { it: rustc_hash::FxHashMap<u32, f64> }
    FixedSet { it: rustc_hash::FxHashSet<u32> }
    Slots { it: slab::Slab<u32> }
    HiddenMap { it: Hiding }
    #[serde(transparent)]
    Hiding { inner: imbl::HashMap<u32, f64> }
    Flattened { #[serde(flatten)] it: Defaulted }
    Sparse { #[serde(skip_serializing_if = "Option::is_none")] it: Option<u32>, last: u32 }
    SparseNumber { #[serde(skip_serializing_if = "is_zero", default)] it: u32, last: u32 }
    SparseTuple { it: Unnamed }
    Unwritten { #[serde(skip_serializing)] it: u32, last: u32 }
    Unread { #[serde(skip_deserializing)] it: u32, last: u32 }
    WithUntagged { it: Untagged }
    WithTag { it: Tagged }
    WithContent { it: Adjacent }
    WithSkippedVariant { it: SkippedFirst }
    Lossy { it: Rounded }
    ParsedZero { it: Parsed }
}

/// It is often a negative zero.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Fee(#[serde(with = "rust_decimal::serde::str")] Decimal);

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

#[derive(Clone, Serialize, Deserialize)]
#[serde(transparent)]
pub struct OptionalFee(#[serde(with = "rust_decimal::serde::str_option")] Option<Decimal>);

impl Value for OptionalFee {
    fn random(rng: &mut Rng) -> Self {
        Self(Option::<Fee>::random(rng).map(|it| it.0))
    }

    fn meaning(&self) -> String {
        self.0.meaning()
    }
}

/// A negative zero whose own code reads it from a string, and so loses the sign.
#[derive(Clone, Serialize, Deserialize)]
#[serde(try_from = "String")]
pub struct Parsed(#[serde(with = "rust_decimal::serde::str")] Decimal);

impl TryFrom<String> for Parsed {
    type Error = rust_decimal::Error;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        text.parse().map(Self)
    }
}

impl Value for Parsed {
    fn random(rng: &mut Rng) -> Self {
        Self(-Decimal::new(0, rng.u32(..=28)))
    }

    fn meaning(&self) -> String {
        self.0.meaning()
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(from = "String", into = "String")]
pub struct Converted(Vec<char>);

impl From<String> for Converted {
    fn from(text: String) -> Self {
        Self(text.chars().collect())
    }
}

impl From<Converted> for String {
    fn from(it: Converted) -> Self {
        it.0.into_iter().collect()
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(try_from = "u8")]
pub struct Checked(u8);

impl TryFrom<u8> for Checked {
    type Error = &'static str;

    fn try_from(percent: u8) -> Result<Self, Self::Error> {
        (percent <= 100).then_some(Self(percent)).ok_or("too high")
    }
}

/// A load rounds it, and a second one changes nothing more.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(from = "u32")]
pub struct Rounded(u32);

impl From<u32> for Rounded {
    fn from(amount: u32) -> Self {
        Self(if amount > 1_000 {
            amount / 10 * 10
        } else {
            amount
        })
    }
}

#[derive(Clone, Debug)]
pub struct Foreign {
    size: u32,
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "Foreign")]
struct Remote {
    #[serde(getter = "size_of")]
    size: u32,
}

const fn size_of(it: &Foreign) -> u32 {
    it.size
}

impl From<Remote> for Foreign {
    fn from(Remote { size }: Remote) -> Self {
        Self { size }
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", rename_all_fields = "UPPERCASE")]
pub enum Variant {
    #[serde(rename = "none", alias = "nothing")]
    Unit,
    #[serde(serialize_with = "write_inverted", deserialize_with = "read_inverted")]
    Newtype(u32),
    Tuple(u8, bool),
    Struct {
        size: u32,
    },
    #[serde(other)]
    Unknown,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(untagged)]
pub enum Untagged {
    Number(u32),
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(tag = "type")]
pub enum Tagged {
    Struct { size: u32 },
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(tag = "type", content = "content")]
pub enum Adjacent {
    Number(u32),
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum SkippedFirst {
    #[serde(skip)]
    #[expect(dead_code, reason = "it only takes an index")]
    Internal,
    Buy,
    Sell,
}

/// Without its first field, its bytes are those of another value.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Unnamed(#[serde(skip_serializing_if = "is_zero")] u32, u32, Vec<u32>);

leaves! {
    Unnamed: |rng| Self(0, u32::random(rng), vec![1, 7]);
    Converted: |rng| String::random(rng).into();
    Checked: |rng| Self(rng.u8(..=100));
    Rounded: |rng| Self(rng.u32(..));
    Foreign: |rng| Self { size: u32::random(rng) };
    Variant: |rng| {
        let size = u32::random(rng);
        one_of(rng, [Self::Unit, Self::Newtype(size), Self::Tuple(1, true), Self::Struct { size }, Self::Unknown])
    };
    Untagged: |rng| Self::Number(u32::random(rng));
    Tagged: |rng| Self::Struct { size: u32::random(rng) };
    Adjacent: |rng| Self::Number(u32::random(rng));
    SkippedFirst: |rng| one_of(rng, [Self::Buy, Self::Sell]);
}

fn write_inverted<S: Serializer>(value: &u32, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_u32(!value)
}

fn read_inverted<'de, D: Deserializer<'de>>(deserializer: D) -> Result<u32, D::Error> {
    u32::deserialize(deserializer).map(|it| !it)
}

const fn is_zero(value: &u32) -> bool {
    *value == 0
}
