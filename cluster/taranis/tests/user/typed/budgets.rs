//! Tests that no request stops a member while it is decoded, and that what encodes also decodes.

use std::thread;

use chrono::{
    DateTime, FixedOffset, NaiveDate, NaiveDateTime, NaiveTime, TimeDelta, Timelike as _, Utc,
};
use rust_decimal::Decimal;
use taranis::{
    IdMap,
    cluster::{ClusteredService as _, Query, QueryError, Rejection},
    testing::Failure,
    typed::{Context, Data, Service, TestClient, Typed, decode, encode, service_test},
};

use super::{restart_all, service};

#[derive(Data)]
enum Request<const WORDS: usize> {
    Tick,
    Not(Box<Self>),
    Batch(Vec<Self>),
    Mask([u64; WORDS]),
    Price(Decimal),
    Day(NaiveDate),
}

#[derive(Clone, Default, Data)]
struct Desk<const WORDS: usize>(u32);

impl<const WORDS: usize> Service for Desk<WORDS> {
    type Request = Request<WORDS>;
    type Response = u32;
    type Query = Request<WORDS>;
    type Answer = ();
    type Event = ();

    fn apply(&mut self, _: &mut Context<'_, '_, Self>, _: Self::Request) -> Result<u32, Rejection> {
        self.0 += 1;
        Ok(self.0)
    }

    fn answer(&self, _: Self::Query, _: &Query<'_>) -> Result<(), QueryError> {
        Ok(())
    }
}

fn negations(count: usize) -> Vec<u8> {
    [vec![1; count], vec![0]].concat()
}

fn ticks(count: usize) -> Vec<u8> {
    encode(&(2_u8, vec![0_u8; count])).unwrap()
}

fn text(variant: u8, text: &str, padding: &str) -> Vec<u8> {
    encode(&(variant, format!("{text}{padding}"))).unwrap()
}

/// Returns messages for a desk with a variant of 32 KiB, each with the reason why it is refused, if it is.
fn cases() -> [(Vec<u8>, Option<&'static str>); 9] {
    [
        (ticks(5_000), Some("would take over 128 MiB")),
        (ticks(1_000), None),
        (
            [vec![2, 3], ticks(2_000).repeat(3)].concat(),
            Some("would take over 128 MiB"),
        ),
        (negations(120), Some("too deeply for the stack")),
        (negations(50), None),
        (
            [[2, 1].repeat(63), vec![0]].concat(),
            Some("too deeply for the stack"),
        ),
        (text(4, "1", &"_".repeat(7_000)), Some("of over 128 bytes")),
        (text(4, "1", &"_".repeat(100)), None),
        (
            text(5, "2027-01-09", &" ".repeat(200)),
            Some("of over 128 bytes"),
        ),
    ]
}

#[test]
fn a_request_beyond_a_budget_is_refused_from_a_clusters_first_moment_and_in_every_replay()
-> Result<(), Failure> {
    service_test(Typed::<Desk<4_096>>::default).run(|cluster| {
        let (client, mut count) = (cluster.connect_exactly_once()?, 0);
        for has_snapshot in [false, true] {
            for (index, (bytes, refusal)) in cases().into_iter().enumerate() {
                match (cluster.request(client, bytes), refusal) {
                    (Ok(response), None) => {
                        count += 1;
                        assert_eq!(decode::<u32>(&response).unwrap(), count);
                    }
                    (Err(failure), Some(text)) if failure.to_string().contains(text) => {}
                    other => panic!("{index}: {other:?}"),
                }
            }
            if has_snapshot {
                cluster.snapshot()?;
            }
            restart_all(cluster)?;
        }
        let refused = cluster.request(client, ticks(5_000)).unwrap_err();
        assert!(refused.to_string().contains("128 MiB"), "{refused}");
        Ok(())
    })
}

#[test]
fn a_query_has_the_same_budgets_and_needs_little_of_its_threads_stack() {
    let run = || {
        let desk = Typed::<Desk<4_096>>::default();
        for (bytes, refusal) in cases() {
            let refused = desk.on_query(&Query::new(&bytes), &mut Vec::new()).err();
            assert_eq!(refused.is_some(), refusal.is_some(), "{refused:?}");
        }
    };
    let thread = thread::Builder::new().stack_size(1 << 20).spawn(run);
    thread.unwrap().join().unwrap();
}

/// A later build of a desk, which has a larger variant and awaits the version for it.
#[derive(Clone, Default, Data)]
struct Later(u32);

#[derive(Data)]
#[expect(
    clippy::large_enum_variant,
    reason = "one byte must select a large value"
)]
enum LaterRequest {
    Tick,
    Not(Box<Self>),
    Batch(Vec<Self>),
    Mask([u64; 1]),
    Price(Decimal),
    Day(NaiveDate),
    Book([u64; 4_096]),
}

impl Service for Later {
    const LAST_VERSION: u16 = 2;
    type Request = LaterRequest;
    type Response = u32;
    type Query = Request<1>;
    type Answer = ();
    type Event = ();

    fn apply(&mut self, _: &mut Context<'_, '_, Self>, _: LaterRequest) -> Result<u32, Rejection> {
        self.0 += 1;
        Ok(self.0)
    }
}

#[test]
fn builds_with_other_sizes_have_the_budget_of_the_recorded_types() -> Result<(), Failure> {
    service_test(Typed::<Desk<1>>::default).run(|cluster| {
        let client = cluster.connect_exactly_once()?;
        for member in 0..3 {
            cluster.restart_with(member, Typed::<Later>::default)?;
            cluster.request(client, negations(100))?;
        }
        cluster.activate(2)?;
        cluster.settle()?;
        assert!(cluster.request(client, negations(100)).is_err());
        Ok(())
    })
}

#[derive(Clone, Debug, Default, PartialEq, Data)]
enum Tree {
    #[default]
    Leaf,
    Node(Box<Self>, u8),
}

fn tree(depth: u8) -> Tree {
    (0..depth).fold(Tree::Leaf, |tree, it| Tree::Node(Box::new(tree), it))
}

service!(Tree, u8 => Tree, |this, _, depth| {
    *this = tree(depth);
    Ok(this.clone())
});

#[test]
fn a_deep_response_arrives_and_a_deep_request_does_not_encode() -> Result<(), Failure> {
    assert_eq!(
        decode::<Tree>(&encode(&tree(63)).unwrap()).unwrap(),
        tree(63)
    );
    assert!(
        encode(&tree(65))
            .unwrap_err()
            .to_string()
            .contains("128 levels")
    );
    service_test(Typed::<Tree>::default).run(|cluster| {
        let client = TestClient::<Tree>::connect(cluster)?;
        for depth in [65, 250] {
            assert_eq!(client.request(cluster, &depth)?, tree(depth));
        }
        Ok(())
    })
}

#[track_caller]
fn assert_kept<T: Data + std::fmt::Debug>(values: impl IntoIterator<Item = T>) {
    let lost = values.into_iter().filter_map(|value| {
        let copy = encode(&value).and_then(|it| decode::<T>(&it));
        let texts = [format!("Ok({value:?})"), format!("{copy:?}")];
        (texts[0] != texts[1]).then_some(texts)
    });
    let lost = Vec::from_iter(lost);
    assert!(lost.is_empty(), "{lost:#?}");
}

#[test]
fn the_extremes_of_times_and_decimals_decode() {
    let leap = |second| NaiveTime::from_hms_opt(23, 59, second)?.with_nanosecond(1_500_000_000);
    let times = [
        leap(59),
        NaiveTime::from_hms_opt(23, 59, 59),
        Some(NaiveTime::MIN),
    ]
    .map(Option::unwrap);
    let days = [
        NaiveDate::MIN,
        NaiveDate::MAX,
        NaiveDate::default(),
        NaiveDate::from_yo_opt(10_000, 1).unwrap(),
    ];
    let instants = days
        .into_iter()
        .flat_map(|day| times.map(|it| NaiveDateTime::new(day, it)));
    let offsets =
        [-86_399, -3_600, 0, 1, 3_600, 86_399].map(|it| FixedOffset::east_opt(it).unwrap());
    let with_offsets = |it: NaiveDateTime| {
        offsets.map(|offset| DateTime::<FixedOffset>::from_naive_utc_and_offset(it, offset))
    };
    assert_kept([Decimal::MAX, Decimal::MIN, Decimal::new(1, 28)]);
    assert_kept(times);
    assert_kept(days);
    assert_kept([TimeDelta::MIN, TimeDelta::MAX]);
    assert_kept(instants.clone());
    assert_kept(instants.clone().map(|it| it.and_utc()));
    assert_kept([DateTime::<Utc>::MIN_UTC, DateTime::<Utc>::MAX_UTC]);
    // A text can show a leap second only at the end of a minute.
    let has_text = |it: &DateTime<FixedOffset>| {
        it.nanosecond() == 0 || it.offset().local_minus_utc() % 60 == 0
    };
    assert_kept(instants.flat_map(with_offsets).filter(has_text));
}

#[derive(Clone, Default, Data)]
struct Rates(Vec<Decimal>);

service!(Rates, (Decimal, u32) => Vec<Decimal>, |this, _, (mut rate, places)| {
    rate.rescale(places);
    this.0.push(rate);
    Ok(this.0.clone())
});

#[test]
fn a_decimal_with_over_28_places_survives_a_snapshot() -> Result<(), Failure> {
    service_test(Typed::<Rates>::default).run(|cluster| {
        let client = cluster.connect_exactly_once()?;
        for request in [
            (Decimal::new(1, 28), 29_u32),
            (Decimal::new(-7, 3), 29),
            (Decimal::new(5, 28), 30),
        ] {
            let rates: Vec<Decimal> =
                decode(&cluster.request(client, encode(&request).unwrap())?).unwrap();
            assert_eq!(rates.last(), Some(&request.0));
            cluster.snapshot()?;
            restart_all(cluster)?;
        }
        Ok(())
    })
}

#[test]
fn an_id_map_keeps_its_order() {
    let mut map = IdMap::new();
    [9, 3, 7, 5]
        .into_iter()
        .for_each(|it| _ = map.insert(it, it as u8));
    map.remove(3);
    let bytes = encode(&map).unwrap();
    assert_eq!(
        decode::<Vec<(i64, u8)>>(&bytes).unwrap(),
        [(9, 9), (7, 7), (5, 5)]
    );
    assert!(decode::<IdMap<u8>>(&bytes).unwrap().iter().eq(map.iter()));
}
