//! Crosses the types that services use with all that happens to a value.
//!
//! Each type is a state, a request, a response and an event of a simulated cluster. It passes snapshots and loads,
//! and a member restarts beside two that do not. Either the values keep their meaning without a warning, or a
//! conversion is wrong and the kit finds that. The manual's table of types states these results.
//!
//! | File | Contents |
//! |---|---|
//! | `types` | The types in the table |
//! | `values` | Their random values, and what those mean |
//! | `edits` | What happens if a later build or a client has edited a type |
//! | `log` | The capture of the warnings |

mod log;
mod types;
mod values;

use fastrand::Rng;
use taranis::{
    cluster::{Query, QueryError, Rejection},
    testing::{Failure, TestCluster},
    typed::{Context, Data, Service, TestClient, Typed, service_test},
};
use tracing::Level;

pub(super) use self::log::captured;
use self::{Expected::*, types::*, values::Row};
use super::restart_all;

/// What happens to a type.
#[derive(Clone, Copy, Debug)]
enum Expected {
    /// Its values keep their meaning, and nothing warns of them.
    Sound,
    /// The type does not show the fault, but the kit fails with this text, which for a snapshot is the path.
    Refused(&'static str),
}

/// Calls a macro with each row of the table: the name of its test, its type, and what happens to it.
macro_rules! table {
    ($each:ident) => {
        $each! {
            primitives: Primitives => Sound,
            standard_collections: Standard => Sound,
            imbl: Persistent => Sound,
            indexmap_hashbrown_smallvec_and_bytes: OtherCollections => Sound,
            decimals_uuids_times_and_ordered_floats: Scalars => Sound,
            container_and_variant_attributes: ContainerAttributes => Sound,
            field_attributes: FieldAttributes => Sound,
            negative_zero: NegativeZeros => Sound,
            fixed_hashers: FixedHashers => Sound,
            hash_maps_in_wrappers: Wrapped => Sound,
            lossy_conversion: Lossy => Refused("Rounded` differs after its conversion"),
            zero_parsed_from_a_string: ParsedZero => Refused("`State.values[].it`"),
            hash_map_stored_as_a_list: Listed => Refused("its digest differs"),
        }
    };
}

macro_rules! tests {
    ($($name:ident: $type:ty => $expected:expr,)*) => {$(
        #[test]
        fn $name() {
            check::<$type>($expected);
        }
    )*};
}

table!(tests);

// It follows the macro that it uses.
mod edits;

#[derive(Clone, Data)]
struct Store<T> {
    values: Vec<T>,
}

#[derive(Clone, Data)]
enum Request<T> {
    Put(T),
    /// Makes values from a seed, which have therefore never been encoded.
    Make(u64),
    Change(u64),
    /// Publishes all values, and responds with them.
    Send,
}

impl<T> Default for Store<T> {
    fn default() -> Self {
        Self { values: Vec::new() }
    }
}

impl<T: Row> Store<T> {
    fn change(&mut self, request: Request<T>) -> Vec<T> {
        match request {
            Request::Put(value) => self.values.push(value),
            Request::Make(seed) => {
                let mut rng = Rng::with_seed(seed);
                self.values.extend((0..8).map(|_| T::random(&mut rng)));
            }
            Request::Change(seed) => {
                let mut rng = Rng::with_seed(seed);
                self.values.iter_mut().for_each(|it| it.change(&mut rng));
            }
            Request::Send => return self.values.clone(),
        }
        Vec::new()
    }
}

fn meanings<T: Row>(values: &[T]) -> Vec<String> {
    values.iter().map(T::meaning).collect()
}

impl<T: Row> Service for Store<T> {
    type Request = Request<T>;
    type Response = Vec<T>;
    type Query = ();
    type Answer = Vec<String>;
    type Event = T;

    fn apply(
        &mut self,
        context: &mut Context<'_, '_, Self>,
        request: Request<T>,
    ) -> Result<Vec<T>, Rejection> {
        let sent = self.change(request);
        sent.iter()
            .try_for_each(|it| context.publish(it).map(drop))?;
        Ok(sent)
    }

    fn answer(&self, (): (), _: &Query<'_>) -> Result<Vec<String>, QueryError> {
        Ok(meanings(&self.values))
    }
}

/// Takes the values through their life, beside a copy that is never encoded. The kit asks every member the query,
/// and compares their events, responses and digests.
fn live<T: Row>(cluster: &mut TestCluster) -> Result<(), Failure> {
    let mut rng = Rng::with_seed(cluster.rng().u64(..));
    let (client, mut copy) = (TestClient::<Store<T>>::connect(cluster)?, Store::default());
    let mut request = |cluster: &mut TestCluster, request: Request<T>| {
        let response = client.request(cluster, &request)?;
        assert_eq!(meanings(&response), meanings(&copy.change(request)));
        assert_eq!(client.query(cluster, &())?, meanings(&copy.values));
        Ok::<_, Failure>(())
    };
    request(cluster, Request::Make(rng.u64(..)))?;
    cluster.snapshot()?;
    for _ in 0..4 {
        request(cluster, Request::Put(T::random(&mut rng)))?;
    }
    request(cluster, Request::Send)?;
    cluster.snapshot()?;
    let follower = cluster.follower()?;
    cluster.restart(follower)?;
    for _ in 0..2 {
        request(cluster, Request::Change(rng.u64(..)))?;
        request(cluster, Request::Send)?;
        cluster.snapshot()?;
        restart_all(cluster)?;
    }
    request(cluster, Request::Change(rng.u64(..)))
}

fn check<T: Row>(expected: Expected) {
    let test = service_test(Typed::<Store<T>>::default);
    let (result, log) = captured(|| test.run(live::<T>));
    judge(expected, result.map_err(|it| it.to_string()), &log);
}

fn judge(expected: Expected, result: Result<(), String>, log: &[(Level, String)]) {
    let is_quiet = log.iter().all(|it| it.0 > Level::WARN);
    let holds = match expected {
        Sound => result.is_ok() && is_quiet,
        Refused(path) => result.as_ref().is_err_and(|it| it.contains(path)),
    };
    let mut lines: Vec<_> = log
        .iter()
        .map(|(level, text)| format!("{level} {text}"))
        .collect();
    lines.sort();
    lines.dedup();
    let result = result.err().unwrap_or_default();
    assert!(
        holds,
        "expected {expected:?}\n{result}\n{}",
        lines.join("\n")
    );
}
