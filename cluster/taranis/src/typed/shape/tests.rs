//! Tests of what the tracer finds, and of what the comparison tolerates.
#![expect(
    clippy::disallowed_types,
    reason = "users keep their state in hash maps"
)]

use std::{
    collections::{BTreeMap, HashMap},
    net::SocketAddr,
    num::NonZeroU64,
    ops::Range,
    time::Duration,
};

use chrono::{DateTime, NaiveDate, Utc};
use rust_decimal::Decimal;
use serde::de::DeserializeOwned;
use uuid::Uuid;

use super::*;

trait Type: Serialize + DeserializeOwned {}
impl<T: Serialize + DeserializeOwned> Type for T {}

fn trace<T: Type>() -> (Shapes, Vec<String>) {
    let mut tracer = Tracer::default();
    let problems = tracer.trace::<T>("T").problems;
    (
        tracer.finish(),
        problems.iter().map(Problem::to_string).collect(),
    )
}

fn conflict_within<A: Type, B: Type>(tolerance: Tolerance) -> Option<String> {
    let shapes = [&trace::<A>().0, &trace::<B>().0];
    Shapes::conflict(shapes, (0, "T"), ["A", "B"], tolerance)
}

#[track_caller]
fn matches<A: Type, B: Type>() {
    assert_eq!(conflict_within::<A, B>(Tolerance::None), None);
    assert_eq!(conflict_within::<B, A>(Tolerance::None), None);
}

#[track_caller]
fn differs<A: Type, B: Type>(expected: &str) {
    assert_eq!(
        conflict_within::<A, B>(Tolerance::Widths).as_deref(),
        Some(expected)
    );
    assert!(conflict_within::<B, A>(Tolerance::Widths).is_some());
    assert_eq!(trace::<A>().1, [""; 0]);
}

#[track_caller]
fn has_problem<T: Type>(start: &str) {
    let problems = trace::<T>().1;
    assert!(
        matches!(&problems[..], [it] if it.starts_with(start)),
        "{problems:#?}"
    );
}

macro_rules! types {
    ($($item:item)*) => {$(#[derive(Clone, Serialize, Deserialize)] $item)*};
}

types! {
    struct Account<A> { owner: String, balance: A }
    struct Renamed { holder: String, funds: u64 }
    struct Pair { low: u64, high: u64 }
    struct Swapped { high: u64, low: u64 }
    struct Longer { low: u64, high: u64, more: u8 }
    struct Single { low: u64 }
    struct Id(u64);
    enum Order { Withdraw(u64), Deposit(u64) }
    enum Sorted { Deposit(u64), Withdraw(u64) }
    enum Extended { Take(u64), Deposit(u64), Close { at: u32 } }
    enum Inserted { Withdraw(u64), Close, Deposit(u64) }
    enum Tree<A> { Branch(Box<Tree<A>>, Box<Tree<A>>, A), Leaf }
    struct Chain<A>(Option<Box<Chain<A>>>, A);
}

#[test]
fn a_change_of_meaning_is_named_with_its_place() {
    differs::<Account<u64>, Account<i64>>("`T.balance` is u64 in A, and i64 in B");
    differs::<Account<u8>, Account<u16>>("`T.balance` is u8 in A, and u16 in B");
    differs::<Account<f32>, Account<f64>>("`T.balance` is f32 in A, and f64 in B");
    differs::<Account<u8>, Account<Option<u8>>>("`T.balance` is u8 in A, and an option in B");
    differs::<Pair, Swapped>("`T.low` is at index 0 in A, and at index 1 in B");
    differs::<Pair, Longer>("`T` is a value with 2 fields in A, and a value with 3 fields in B");
    differs::<Single, Pair>("`T` is a value with 1 field in A, and a value with 2 fields in B");
    differs::<Order, Sorted>("`T::Withdraw` is at index 0 in A, and at index 1 in B");
    differs::<Order, Inserted>("`T::Deposit` is at index 1 in A, and at index 2 in B");
    differs::<imbl::OrdMap<u8, Vec<Account<u64>>>, imbl::OrdMap<u8, Vec<Account<i64>>>>(
        "`T[].1[].balance` is u64 in A, and i64 in B",
    );
    differs::<(Account<u8>, Account<u64>), (Account<u8>, Account<i64>)>(
        "`T.1.balance` is u64 in A, and i64 in B",
    );
    differs::<Tree<u64>, Tree<i64>>("`T::Branch.2` is u64 in A, and i64 in B");
    differs::<Chain<u64>, Chain<i64>>("`T.1` is u64 in A, and i64 in B");
}

#[test]
fn names_wrappers_collections_and_last_variants_may_change() {
    matches::<Account<u64>, Renamed>();
    matches::<Account<u64>, (String, Id)>();
    matches::<Order, Extended>();
    matches::<Vec<u8>, serde_bytes::ByteBuf>();
    matches::<BTreeMap<u8, Id>, imbl::HashMap<u8, u64>>();
    matches::<Vec<Pair>, imbl::Vector<Box<(Pair,)>>>();
    matches::<Tree<u64>, Tree<Id>>();
}

#[test]
fn only_a_client_may_have_other_widths() {
    assert!(conflict_within::<u32, u64>(Tolerance::None).is_some());
    assert_eq!(
        conflict_within::<(u32, i16), (u64, i64)>(Tolerance::Widths),
        None
    );
}

types! {
    #[serde(try_from = "String")]
    struct Isin(String);
    struct Price(#[serde(with = "rust_decimal::serde::str")] Decimal);
    struct Trade<A> { isin: Isin, amount: A }
    #[serde(try_from = "String")]
    struct Panics(String);
}

impl TryFrom<String> for Isin {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        (text.len() == 12).then_some(Self(text)).ok_or("no ISIN")
    }
}

impl From<String> for Panics {
    fn from(text: String) -> Self {
        assert_eq!(text.len(), 12);
        Self(text)
    }
}

#[test]
fn a_type_that_validates_its_input_is_its_primitive_and_hides_nothing() {
    type Common<A> = (
        (Uuid, Price, DateTime<Utc>, NaiveDate, NonZeroU64),
        (Duration, Range<u8>, SocketAddr, [u8; 32], char),
        A,
    );
    differs::<Common<u64>, Common<i64>>("`T.2` is u64 in A, and i64 in B");
    differs::<Trade<u64>, Trade<i64>>("`T.amount` is u64 in A, and i64 in B");
    matches::<Trade<u64>, (String, u64)>();
    matches::<Uuid, Vec<u8>>();
    #[derive(Serialize, Deserialize, PartialEq, Eq, Hash)]
    struct Key(#[serde(deserialize_with = "never")] String);
    fn never<'de, D: serde::Deserializer<'de>>(it: D) -> Result<String, D::Error> {
        String::deserialize(it).and(Err(serde::de::Error::custom("never")))
    }
    differs::<HashMap<Key, u64>, HashMap<Key, i64>>("`T[].1` is u64 in A, and i64 in B");
}

#[test]
fn what_cannot_be_traced_is_reported_once_and_matches_anything() {
    has_problem::<Account<(Isin, u8, u8)>>(
        "`T.balance.1` and the fields after it cannot be traced",
    );
    has_problem::<(Panics, u8)>("`T.1` and the fields after it cannot be traced");
    matches::<(Isin, u64), (Isin, i64)>();
}

types! {
    struct Aliased<A> { #[serde(alias = "a", alias = "z")] low: u64, #[serde(skip)] _cache: u8, high: A }
    enum AliasedOrder { #[serde(alias = "Deposit")] Credit(u64), Withdraw(u64) }
    #[serde(deny_unknown_fields)]
    struct Strict { #[serde(alias = "a")] low: u64, high: u64 }
}

#[test]
fn aliases_and_skipped_fields_shift_no_index() {
    matches::<Aliased<u64>, Pair>();
    matches::<Strict, Pair>();
    matches::<AliasedOrder, Sorted>();
    differs::<Aliased<u64>, Aliased<i64>>("`T.high` is u64 in A, and i64 in B");
    differs::<Order, AliasedOrder>("`T::Withdraw` is at index 0 in A, and at index 1 in B");
}

types! {
    enum Side { #[serde(skip)] _Draft, Buy(u32), Sell(u32) }
    enum SkippedLast { Buy(u32), Sell(u32), #[serde(skip)] _Draft }
    #[serde(untagged)]
    enum Untagged { Number(u32) }
    struct Sparse { #[serde(skip_serializing_if = "Option::is_none")] note: Option<u8> }
    struct WrittenOnly { #[serde(skip_deserializing)] cache: u8, total: u8 }
    struct Flattened { #[serde(flatten)] rest: Pair }
}

#[test]
fn a_type_that_postcard_cannot_read_back_is_reported_with_its_path() {
    has_problem::<Account<imbl::HashMap<u32, Decimal>>>("`T.balance[].1` cannot be read");
    has_problem::<Account<Vec<Untagged>>>("`T.balance[]` cannot be read");
    has_problem::<Account<Option<Flattened>>>("`T.balance` cannot be read");
    has_problem::<Account<Vec<Side>>>(
        "`T.balance[]` does not decode to what was encoded: `(owner: \"1\", balance: [Buy(1)])` would be \
         read as `(owner: \"1\", balance: [Sell(1)])`",
    );
    has_problem::<BTreeMap<u8, Side>>("`T[]` does not decode to what was encoded");
    has_problem::<Vec<Sparse>>(
        "`T[]` does not decode to what was encoded: the field `note` is left out",
    );
    has_problem::<WrittenOnly>("`T` does not decode to what was encoded");
    assert_eq!(trace::<SkippedLast>().1, [""; 0]);
}

#[test]
fn the_encoding_of_a_shape_never_changes() {
    let (shapes, _) = trace::<(Option<i8>, Vec<Order>)>();
    let expected =
        b"\x06\x01\x05\x02\x00\x05\x02\x01\x08Withdraw\x03\x01\x07Deposit\x03\x01\x0d\x03\x02\x04\x02\x00\x01\x00\x04\x01\x05";
    let bytes = crate::typed::encode(&shapes).unwrap();
    assert_eq!(
        bytes.escape_ascii().to_string(),
        expected.escape_ascii().to_string()
    );
}
