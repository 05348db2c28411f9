//! Each edit of the manual's table, as a new build over old data and as a client of the old build.
//!
//! The first table takes one value of each edit through a simulated cluster. The second makes each kind of edit
//! around every type of [the other table](super).

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    fmt::Debug,
    marker::PhantomData,
};

use fastrand::Rng;
use taranis::{
    cluster::Rejection,
    testing::{Failure, FailureKind, TestCluster},
    typed::{Context, Data, Service, TestClient, Typed, decode, encode, service_test},
};

use crate::tables::{HashMap, HashSet, PersistentSet};
use taranis_cluster::service::typed::{Exchange, Verdict, types_of};

use self::Outcome::*;
use super::{Expected, Expected::*, types::*, values::Row};

/// What an edit leads to.
#[derive(Clone, Copy, Debug)]
enum Outcome {
    /// The old value is read as the new one, and the members agree.
    Allowed,
    /// The error names this path.
    Named(&'static str),
    /// No shape shows the edit, but the members differ. A snapshot does not load.
    Differs,
}

trait Type: Data + Clone + Debug + PartialEq + Send {}
impl<T: Data + Clone + Debug + PartialEq + Send> Type for T {}

/// Keeps and publishes its requests.
#[derive(Clone, Data)]
struct Keeper<T, const DIGEST_VERSION: u16>(Vec<T>);

impl<T, const DIGEST_VERSION: u16> Default for Keeper<T, DIGEST_VERSION> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<T: Type, const DIGEST_VERSION: u16> Service for Keeper<T, DIGEST_VERSION> {
    const DIGEST_VERSION: u16 = DIGEST_VERSION;
    type Request = T;
    type Response = Vec<T>;
    type Query = ();
    type Answer = ();
    type Event = T;

    fn apply(&mut self, context: &mut Context<'_, '_, Self>, it: T) -> Result<Vec<T>, Rejection> {
        context.publish(&it)?;
        self.0.push(it);
        Ok(self.0.clone())
    }
}

macro_rules! types {
    ($($item:item)*) => {$(#[derive(Clone, Debug, PartialEq, Data)] $item)*};
}

types! {
    struct Payment<A = i64> { currency: u16, amount: A }
    struct Transfer { unit: u16, sum: i64 }
    struct Wrapper<A> { amount: A }
    struct Swapped { amount: i64, currency: u16 }
    struct Longer { currency: u16, amount: i64, fee: u8 }
    enum Side { Buy, Sell, #[data(other)] Unknown }
    enum Quote { Bid, Ask, #[data(other)] Unknown }
    enum Wider<A> { Bid, Ask, Unknown, Cross(A) }
    enum Order<A = u8> { Buy(A), Sell(A) }
    enum Extended<A = u8> { Buy(A), Sell(A), Lend(A) }
    enum Sorted<A = u8> { Sell(A), Buy(A) }
}

const fn payment<A>(amount: A) -> Payment<A> {
    Payment {
        currency: 3,
        amount,
    }
}

/// The bytes of these keys have another order than the keys.
fn entries<M: FromIterator<(u32, u8)>>() -> M {
    (240..272).rev().zip(0..).collect()
}

fn elements<C: FromIterator<u32>>() -> C {
    [256, 7, 255, 7].into_iter().collect()
}

macro_rules! edits {
    ($($name:ident: $old:expr => $new:expr, $digest_version:literal, $build:expr, $client:expr;)*) => {$(
        #[test]
        fn $name() {
            check::<_, _, $digest_version>($old, $new, $build, $client);
        }
    )*};
}

// The old value, the new one, the new build's `DIGEST_VERSION`, and the outcomes for a build and for a client.
edits! {
    renaming_a_type_and_its_fields: payment(-5_i64) => Transfer { unit: 3, sum: -5 }, 0, Allowed, Allowed;
    renaming_variants: [Side::Buy, Side::Sell, Side::Unknown] => [Quote::Bid, Quote::Ask, Quote::Unknown],
        0, Allowed, Allowed;
    wrapping: payment(-5_i64) => Wrapper { amount: payment(-5_i64) }, 0, Allowed, Allowed;
    unwrapping: Wrapper { amount: payment(-5_i64) } => (3_u16, -5_i64), 0, Allowed, Allowed;
    another_list: elements::<Vec<_>>() => elements::<VecDeque<_>>(), 0, Allowed, Allowed;
    a_persistent_list: elements::<Vec<_>>() => elements::<imbl::Vector<_>>(), 1, Allowed, Allowed;
    another_sorted_map: entries::<BTreeMap<_, _>>() => entries::<imbl::OrdMap<u32, u8>>(), 1, Allowed, Allowed;
    another_hash_set: elements::<HashSet<_>>() => elements::<PersistentSet<u32>>(), 1, Allowed, Allowed;
    another_order: entries::<HashMap<_, _>>() => entries::<BTreeMap<_, _>>(), 1, Differs, Allowed;
    an_order_for_a_table: entries::<HashMap<_, _>>() => entries::<Vec<_>>(), 0, Differs, Differs;
    no_duplicates: elements::<Vec<_>>() => elements::<BTreeSet<_>>(), 1, Differs, Differs;
    adding_a_last_variant: Order::Sell(5_u8) => Extended::Sell(5_u8), 0, Allowed, Allowed;
    removing_an_unused_last_variant: Extended::Sell(5_u8) => Order::Sell(5_u8), 0, Allowed, Allowed;
    a_variant_beyond_other: (Side::Sell, 1_u8) => (Wider::<()>::Ask, 1_u8), 0, Allowed, Allowed;
    fields_beyond_other: (Side::Sell, 1_u8) => (Wider::<u8>::Ask, 1_u8), 0, Named("::Cross`"), Named("::Cross`");
    another_width: payment(-5_i32) => payment(-5_i64), 0, Named(".amount`"), Allowed;
    widening_a_byte: payment(5_u8) => payment(5_u16), 0, Named(".amount`"), Named(".amount`");
    another_sign: payment(5_i64) => payment(5_u64), 0, Named(".amount`"), Named(".amount`");
    moving_a_field: payment(5_i64) => Swapped { amount: 5, currency: 3 }, 0, Named(".currency`"), Named(".amount`");
    moving_a_variant: Order::Sell(5_u8) => Sorted::Sell(5_u8), 0, Named("::Buy`"), Named("::Sell`");
    adding_a_field: payment(5_i64) => Longer { currency: 3, amount: 5, fee: 0 },
        0, Named("`State.0[]`"), Named("`Request`");
    removing_a_field: Longer { currency: 3, amount: 5, fee: 0 } => payment(5_i64),
        0, Named("`State.0[]`"), Named("`Request`");
}

fn check<A: Type, B: Type, const DIGEST_VERSION: u16>(
    old: A,
    new: B,
    build: Outcome,
    client: Outcome,
) {
    let run = |then: &dyn Fn(&mut TestCluster) -> Result<(), Failure>| {
        service_test(Typed::<Keeper<A, 0>>::default).run(|cluster| {
            TestClient::<Keeper<A, 0>>::connect(cluster)?.request(cluster, &old)?;
            then(cluster)
        })
    };
    let request = |cluster: &mut TestCluster| {
        let client = TestClient::<Keeper<B, DIGEST_VERSION>>::connect(cluster)?;
        assert_eq!(client.request(cluster, &new)?, [new.clone(), new.clone()]);
        Ok(())
    };
    for has_snapshot in [false, true] {
        let upgraded = run(&|cluster| {
            if has_snapshot {
                cluster.snapshot()?;
            }
            cluster.restart_with(0, Typed::<Keeper<B, DIGEST_VERSION>>::default)?;
            request(cluster)?;
            cluster.upgrade(Typed::<Keeper<B, DIGEST_VERSION>>::default)
        });
        let build = match build {
            Differs if has_snapshot => Named("the snapshot's"),
            other => other,
        };
        judge(build, upgraded, FailureKind::MemberStopped);
    }
    let served = run(&|cluster| {
        request(cluster)?;
        let client = TestClient::<Keeper<A, 0>>::connect(cluster)?;
        assert_eq!(
            client.request(cluster, &old)?,
            [old.clone(), old.clone(), old.clone()]
        );
        Ok(())
    });
    match client {
        // The members agree, but the service has not got what an old client would have sent.
        Differs => assert_eq!(served.unwrap_err().kind(), FailureKind::Panic),
        _ => judge(client, served, FailureKind::Client),
    }
}

#[track_caller]
fn judge(expected: Outcome, result: Result<(), Failure>, refusal: FailureKind) {
    let holds = match (expected, &result) {
        (Allowed, Ok(())) => true,
        (Named(path), Err(it)) => it.kind() == refusal && it.to_string().contains(path),
        (Differs, Err(it)) => it.kind() == FailureKind::Upgrade,
        _ => false,
    };
    assert!(holds, "expected {expected:?}: {result:?}");
}

/// A service that only has a type of requests.
#[derive(Data)]
struct Taking<T>(PhantomData<fn() -> T>);

impl<T> Clone for Taking<T> {
    fn clone(&self) -> Self {
        Self::default()
    }
}

impl<T> Default for Taking<T> {
    fn default() -> Self {
        Self(PhantomData)
    }
}

impl<T: Data> Service for Taking<T> {
    type Request = T;
    type Response = ();
    type Query = ();
    type Answer = ();
    type Event = ();

    fn apply(&mut self, _: &mut Context<'_, '_, Self>, _: T) -> Result<(), Rejection> {
        Ok(())
    }
}

types! {
    struct Around<A, N = i32> { before: u8, orders: Vec<Order<A>>, after: N }
    /// It has all allowed edits at once.
    struct Edited<A> { first: Wrapper<u8>, all: VecDeque<Wrapper<Extended<Wrapper<A>>>>, last: i32 }
    struct Reordered<A> { before: u8, orders: Vec<Sorted<A>>, after: i32 }
}

/// Returns the verdicts on a build and on a client whose requests were `recorded` otherwise.
fn verdicts<T: Data>(recorded: &[u8]) -> [Verdict; 2] {
    let service = Typed::<Taking<T>>::default();
    let typed = types_of(&service, 1).unwrap();
    let [_, client] = typed.compare_with_client(recorded, Exchange::Requests);
    [typed.follow_record(recorded), client]
}

fn cross<T: Row>(expected: Expected) {
    let old = Typed::<Taking<Around<T>>>::default();
    let recorded = types_of(&old, 1).unwrap().shapes();
    let is_sound = matches!(expected, Sound);
    let [wider_build, wider_client] = verdicts::<Around<T, i64>>(recorded);
    for verdict in verdicts::<Edited<T>>(recorded)
        .into_iter()
        .chain([wider_client])
    {
        assert_eq!(verdict, Verdict::Equal);
    }
    let [moved_build, moved_client] = verdicts::<Reordered<T>>(recorded);
    let moved = "Request.orders[]::Buy";
    for (verdict, expected) in [
        (wider_build, "Request.after"),
        (moved_build, moved),
        (moved_client, moved),
    ] {
        assert!(
            matches!(&verdict, Verdict::Different { path, .. } if path == expected),
            "{verdict}"
        );
    }
    for seed in (0..20).filter(|_| is_sound) {
        let value = T::random(&mut Rng::with_seed(seed));
        let (meaning, orders) = (value.meaning(), vec![Order::Sell(value)]);
        let bytes = encode(&Around {
            before: 1,
            orders,
            after: -2,
        })
        .unwrap();
        let edited: Edited<T> = decode(&bytes).unwrap();
        assert!(
            matches!(&edited.all[0].amount, Extended::Sell(it) if it.amount.meaning() == meaning)
        );
        assert_eq!((edited.first.amount, edited.last), (1, -2));
    }
}

macro_rules! crossed {
    ($($name:ident: $type:ty => $expected:expr,)*) => {$(
        #[test]
        fn $name() {
            cross::<$type>($expected);
        }
    )*};
}

table!(crossed);
