//! The types of the comparison. They must never change, because their transcript in format 7 is kept.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet, BinaryHeap, LinkedList, VecDeque},
    marker::PhantomData,
    num::NonZeroU32,
    ops::Range,
    sync::Arc,
    time::Duration,
};

use chrono::{DateTime, FixedOffset, NaiveDate, NaiveDateTime, NaiveTime, TimeDelta, Utc};
use indexmap::{IndexMap, IndexSet};
use ordered_float::{NotNan, OrderedFloat};
use rust_decimal::Decimal;
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;
use taranis::typed::Data;

use super::tables::{BrownMap, BrownSet, HashMap, HashSet, PersistentMap, PersistentSet};
use uuid::Uuid;

/// The number of the variants of [`Tree`] that do not contain another.
pub const LEAVES: u64 = 13;

macro_rules! types {
    ($($item:item)*) => {$(#[derive(Clone, Serialize, Deserialize, Data)] $item)*};
}

types! {
    /// Each value nests the kinds of types in another way.
    pub enum Tree {
        End,
        Numbers(u8, u16, u32, u64, u128, usize, i8, i16, i32, i64, i128, isize),
        Scalars { flag: bool, letter: char, single: f32, double: f64, text: String, unit: Unit, empty: Empty },
        Texts(Box<str>, Arc<str>, Vec<u8>, Box<[u8]>, [u8; 3], [u16; 2], PhantomData<u8>),
        Buffers(ByteBuf, bytes::Bytes, bytes::BytesMut, smallvec::SmallVec<[u8; 2]>, Uuid),
        Sets(HashSet<u8>, BTreeSet<i16>, BinaryHeap<Reverse<u8>>, IndexSet<u8>, BrownSet<u32>),
        PersistentSets(PersistentSet<u16>, imbl::OrdSet<Decimal>, Vec<()>),
        Validated(Decimal, NonZeroU32, OrderedFloat<f32>, NotNan<f64>, Duration, Side),
        Chrono(DateTime<Utc>, DateTime<FixedOffset>, NaiveDate, NaiveTime, NaiveDateTime, TimeDelta),
        Dates(time::Date, time::Time, time::UtcOffset, time::Duration),
        Instants(time::OffsetDateTime, time::PrimitiveDateTime, time::UtcDateTime),
        Converted(Converted, Skipping),
        Drawn(Box<Drawn>),
        Boxed(Box<Tree>),
        Shared(Arc<Tree>),
        Optional(Option<Box<Tree>>),
        Pair(u8, Box<Tree>),
        Struct { next: Box<Tree>, after: i16 },
        Tuple((Box<Tree>,)),
        Array([Box<Tree>; 1]),
        Newtype(Newtype<Box<Tree>>),
        Named(Named<Box<Tree>>),
        Hidden(Hidden<Box<Tree>>),
        Choice(Choice<Box<Tree>>),
        Either(Result<Box<Tree>, Box<Tree>>),
        List(Vec<Tree>),
        Deque(VecDeque<Tree>),
        Linked(LinkedList<Tree>),
        Map(HashMap<u8, Tree>),
        OrdMap(BTreeMap<String, Tree>),
        IndexMap(IndexMap<u8, Tree>),
        OtherMap(BrownMap<i32, Tree>),
        PersistentVector(imbl::Vector<Tree>),
        PersistentMap(PersistentMap<char, Tree>),
        PersistentOrdMap(imbl::OrdMap<u8, Tree>),
    }

    pub struct Unit;
    pub struct Empty {}
    pub struct Newtype<T>(T);
    pub struct Named<T> { id: u32, value: T }
    pub enum Choice<T> { One(T), Two(bool, T), Named { value: T } }
    #[serde(transparent)]
    #[data(transparent)]
    pub struct Hidden<T> { value: T }
    #[derive(PartialEq, Eq, PartialOrd, Ord, Hash)]
    pub enum Side { Buy, Sell, #[serde(other)] #[data(other)] Unknown }
    #[serde(try_from = "Named<u8>", into = "Named<u8>")]
    #[data(via = Named<u8>)]
    #[derive(PartialEq)]
    pub struct Converted(u32, u8);
    pub struct Skipping(u8, #[serde(skip)] #[data(skip)] PhantomData<u8>);

    /// These nestings were drawn at random.
    pub enum Drawn {
        T0(HashMap<Side, Choice<[Unit; 0]>>),
        T1(BTreeMap<String, BTreeMap<i32, u16>>),
        T2(Range<BTreeMap<char, Result<ByteBuf, u32>>>),
        T3(Vec<imbl::Vector<Hidden<f64>>>),
        T4(Option<Newtype<Named<()>>>),
        T5(Choice<Hidden<[i128; 3]>>),
        T6(imbl::Vector<Range<IndexMap<Uuid, i64>>>),
        T7(Named<Result<[NaiveDate; 0], imbl::Vector<i128>>>),
        T8(BTreeMap<Side, Choice<Vec<NaiveDate>>>),
        T9([BTreeMap<u8, [u32; 3]>; 3]),
        T10(IndexMap<u8, imbl::Vector<Option<f64>>>),
        T11(Named<BTreeMap<Uuid, Result<u64, f64>>>),
        T12(Vec<Newtype<Vec<Decimal>>>),
        T13(Vec<Choice<VecDeque<char>>>),
        T14(Hidden<Hidden<BTreeMap<i32, i8>>>),
        T15(Result<u128, Box<[Decimal; 1]>>),
        T16(Choice<(u128, Box<usize>)>),
        T17(HashMap<String, Hidden<[Decimal; 1]>>),
        T18([IndexMap<String, Choice<i32>>; 0]),
        T19(imbl::Vector<(Decimal, IndexMap<String, ()>)>),
        T20(IndexMap<u8, Result<(), [NaiveDate; 0]>>),
        T21(Option<VecDeque<Vec<String>>>),
        T22(Range<Box<HashMap<i32, i64>>>),
        T23(Newtype<Hidden<Vec<Duration>>>),
    }
}

impl From<Converted> for Named<u8> {
    fn from(Converted(id, value): Converted) -> Self {
        Self { id, value }
    }
}

impl TryFrom<Named<u8>> for Converted {
    type Error = &'static str;

    fn try_from(Named { id, value }: Named<u8>) -> Result<Self, Self::Error> {
        (value != 0x80).then_some(Self(id, value)).ok_or("refused")
    }
}
