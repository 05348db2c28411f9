//! Tests of what the tracer finds, and of what the comparison tolerates.
#![expect(
    clippy::disallowed_types,
    reason = "users keep their state in hash maps"
)]

use std::{
    cell::Cell,
    collections::{BTreeMap, HashMap},
    net::SocketAddr,
    num::NonZeroU64,
    ops::Range,
    time::Duration,
};

use chrono::{DateTime, NaiveDate, Utc};
use rust_decimal::Decimal;
use serde::de::DeserializeOwned;
use taranis_cluster::__private::Verdict;
use uuid::Uuid;

use super::*;

trait Type: Serialize + DeserializeOwned {}
impl<T: Serialize + DeserializeOwned> Type for T {}

fn trace<T: Type>() -> (Shapes, Vec<String>) {
    trace_as::<T>(Role::Message)
}

fn trace_as<T: Type>(role: Role) -> (Shapes, Vec<String>) {
    let mut tracer = Tracer::default();
    let problems = tracer.trace::<T>("T", role).problems;
    (
        tracer.finish(),
        problems.iter().map(Problem::to_string).collect(),
    )
}

fn compare(shapes: [&Shapes; 2], tolerance: Tolerance) -> Verdict {
    let shapes = shapes.map(|it| Shapes::from_bytes(&it.to_bytes()).unwrap());
    let comparison = Comparison {
        shapes: shapes.each_ref(),
        sides: ["A", "B"],
        tolerance,
    };
    comparison.verdict(0, "T")
}

/// Compares two types, which must give the same result as a message and as a state.
#[track_caller]
fn verdict<A: Type, B: Type>(tolerance: Tolerance) -> Verdict {
    let [message, state] = [Role::Message, Role::State]
        .map(|it| compare([&trace_as::<A>(it).0, &trace_as::<B>(it).0], tolerance));
    assert_eq!(message, state);
    message
}

#[track_caller]
fn conflict_within<A: Type, B: Type>(tolerance: Tolerance) -> Option<String> {
    verdict::<A, B>(tolerance).difference()
}

#[track_caller]
fn matches<A: Type, B: Type>() {
    assert_eq!(verdict::<A, B>(Tolerance::Stored), Verdict::Equal);
    assert_eq!(verdict::<B, A>(Tolerance::Stored), Verdict::Equal);
}

#[track_caller]
fn differs<A: Type, B: Type>(expected: &str) {
    assert_eq!(
        conflict_within::<A, B>(Tolerance::Client).as_deref(),
        Some(expected)
    );
    assert!(conflict_within::<B, A>(Tolerance::Client).is_some());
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
    assert!(conflict_within::<u32, u64>(Tolerance::Stored).is_some());
    assert_eq!(
        conflict_within::<(u32, i16), (u64, i64)>(Tolerance::Client),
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
fn what_cannot_be_traced_is_reported_once_and_is_not_checked() {
    has_problem::<Account<(Isin, u8, u8)>>(
        "`T.balance.1` and the fields after it cannot be traced",
    );
    has_problem::<(Panics, u8)>("`T.1` and the fields after it cannot be traced");
    assert_eq!(
        verdict::<(String, u64), (Isin, i64)>(Tolerance::Stored),
        Verdict::not_checked("`T.1` is not traced in B")
    );
    // A difference counts wherever it is.
    assert!(
        conflict_within::<(Vec<(Isin, u8)>, Pair), (Vec<(Isin, u8)>, Swapped)>(Tolerance::Stored)
            .is_some()
    );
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

types! {
    struct Wrapper<A> { high: A }
    enum Open { Buy(u8), Sell, #[serde(other)] Unknown }
    enum OpenRenamed { #[serde(alias = "Buy", alias = "Long")] Bid(u8), #[serde(alias = "Sell")] Ask, #[serde(other)] Unknown }
    enum OpenMerged { #[serde(alias = "Sell")] Buy(u8), #[serde(other)] Unknown }
    enum Unpacked { Pay(u64, u64) }
    enum Packed { Pay(Wrapper<Pair>) }
}

#[test]
fn neither_the_name_of_a_wrapper_nor_an_alias_beside_a_catch_all_is_a_move() {
    matches::<Pair, Wrapper<Pair>>();
    matches::<Pair, Wrapper<Wrapper<Pair>>>();
    matches::<Unpacked, Packed>();
    matches::<Wrapper<u64>, Wrapper<Wrapper<u64>>>();
    differs::<Pair, Wrapper<Swapped>>("`T.low` is at index 0 in A, and at index 1 in B");
    matches::<Open, OpenRenamed>();
    matches::<Vec<OpenRenamed>, Vec<Wrapper<OpenRenamed>>>();
    differs::<Open, OpenMerged>("`T::Sell` is at index 1 in A, and at index 0 in B");
}

thread_local! {
    static CONVERSIONS: Cell<usize> = const { Cell::new(0) };
}

types! {
    #[serde(from = "BTreeMap<u8, u8>")]
    struct Indexed(BTreeMap<u8, u8>);
    enum Holder { Empty, Holds(Indexed), Named { first: Indexed, second: Indexed } }
}

impl From<BTreeMap<u8, u8>> for Indexed {
    fn from(map: BTreeMap<u8, u8>) -> Self {
        CONVERSIONS.set(CONVERSIONS.get() + 1 + 1_000 * map.len());
        Self(map)
    }
}

#[test]
fn a_state_is_built_only_to_reach_a_later_element_of_a_tuple_and_then_empty() {
    fn conversions<T: Type>() -> usize {
        assert_eq!(trace_as::<T>(Role::State).1, [""; 0]);
        CONVERSIONS.take()
    }
    assert_eq!(conversions::<Indexed>(), 0);
    assert_eq!(conversions::<Account<Vec<Option<Holder>>>>(), 0);
    assert_eq!(conversions::<HashMap<u8, [Indexed; 4]>>(), 0);
    assert_eq!(conversions::<(Vec<Indexed>, Option<Indexed>, Indexed)>(), 0);
    assert_eq!(conversions::<(Indexed, u8)>(), 1);
}

type Branch<A> = (Binary<A>, Binary<A>, A);

types! {
    #[serde(transparent)]
    struct Binary<A>(Option<Box<Branch<A>>>);
    #[serde(transparent)]
    struct Forest<A>(Vec<(Trie<A>, Forest<A>, Trie<A>)>);
    #[serde(transparent)]
    struct Trie<A>(BTreeMap<u8, (Forest<A>, Trie<A>, A)>);
    struct NamedBinary(Option<Box<(NamedBinary, NamedBinary, u64)>>);
    #[serde(transparent)]
    struct Twice<A>((Vec<A>, Vec<A>));
}

#[test]
fn a_recursive_type_without_names_is_traced_whole() {
    matches::<Binary<u64>, NamedBinary>();
    matches::<Forest<u64>, Forest<Id>>();
    differs::<Binary<u64>, Binary<i64>>("`T.2` is u64 in A, and i64 in B");
    differs::<Forest<u64>, Forest<i64>>("`T[].0[].1.2` is u64 in A, and i64 in B");
}

#[test]
fn what_lies_beyond_the_budget_is_reported_and_never_differs() {
    type Four<A> = Twice<Twice<Twice<Twice<A>>>>;
    type Wide = Four<Four<Four<Four<Four<u8>>>>>;
    let (shapes, problems) = trace_as::<Wide>(Role::State);
    assert!(
        matches!(&problems[..], [it] if it.contains("the type has too many")),
        "{problems:?}"
    );
    let shifted = trace_as::<Wrapper<Wide>>(Role::State).0;
    let verdict = compare([&shapes, &shifted], Tolerance::Stored);
    assert!(matches!(verdict, Verdict::NotChecked { .. }), "{verdict}");

    type Cube<A> = [[[A; 32]; 32]; 32];
    differs::<Cube<u8>, Cube<i8>>("`T.0.0.0` is u8 in A, and i8 in B");
    has_problem::<(Vec<u8>, [Cube<()>; 3], u8)>("`T.2` and the fields after it cannot be traced");
}

fn is_zero(number: &u32) -> bool {
    *number == 0
}

types! {
    struct Discount { #[serde(skip_serializing_if = "is_zero")] off: u32, price: Price, count: NonZeroU64 }
    enum Shifted { Buy(#[serde(skip_serializing_if = "is_zero")] u32, u32, Lot) }
    #[serde(from = "u8")]
    struct Lot(u8);
    struct Note { #[serde(skip_serializing_if = "String::is_empty")] text: String }
}

impl From<u8> for Lot {
    fn from(number: u8) -> Self {
        CONVERSIONS.set(CONVERSIONS.get() + usize::from(number == 0));
        Self(number)
    }
}

#[test]
fn a_field_that_is_skipped_when_blank_is_reported_and_no_own_code_gets_a_blank() {
    has_problem::<Discount>("`T` does not decode to what was encoded: the field `off` is left out");
    has_problem::<Vec<Note>>("`T[]` does not decode to what was encoded: the field `text`");
    has_problem::<Shifted>("`T` does not decode to what was encoded");
    assert_eq!(CONVERSIONS.take(), 0);
}

types! {
    #[serde(transparent)]
    struct Hidden(imbl::HashMap<u8, u8>);
    #[serde(transparent)]
    struct Visible(HashMap<u8, u8>);
}

#[test]
fn an_order_that_a_restart_changes_is_reported_where_members_compare_it() {
    #[track_caller]
    fn warns<T: Type>(role: Option<Role>, start: &str) {
        for other in [Role::State, Role::ComparedMessage, Role::Message] {
            let problems = trace_as::<Account<T>>(other).1;
            assert_eq!(
                problems.len(),
                usize::from(Some(other) == role),
                "{other:?}: {problems:?}"
            );
            assert!(
                problems.iter().all(|it| it.starts_with(start)),
                "{problems:?}"
            );
        }
    }
    type Fixed = rustc_hash::FxBuildHasher;
    type Pointer = imbl::shared_ptr::DefaultSharedPtr;
    let (sent, hasher) = (
        Some(Role::ComparedMessage),
        "`T.balance` has a hasher without",
    );
    warns::<rustc_hash::FxHashMap<u8, u8>>(sent, hasher);
    warns::<Option<Box<rustc_hash::FxHashSet<u8>>>>(sent, hasher);
    warns::<hashbrown::HashMap<u8, u8, Fixed>>(sent, hasher);
    warns::<imbl::GenericHashMap<u8, u8, Fixed, Pointer>>(sent, hasher);
    warns::<Hidden>(sent, "`T.balance` is a randomly ordered collection");
    warns::<Vec<slab::Slab<u8>>>(Some(Role::State), "`T.balance[]` is a Slab");
    warns::<(
        Visible,
        hashbrown::HashSet<u8>,
        indexmap::IndexMap<u8, u8, Fixed>,
    )>(None, "");
    warns::<(
        Option<imbl::HashSet<u8>>,
        Wrapper<Box<imbl::HashMap<u8, u8>>>,
    )>(None, "");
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
