//! What a typed snapshot leaves to the service's thread, on a node in this process.

use std::{
    collections::BTreeMap,
    hint::black_box,
    iter,
    sync::{Arc, LazyLock, OnceLock, mpsc},
    thread::{self, ThreadId},
};

use taranis::{
    Now,
    cluster::{ClientSession, Cluster, ClusteredService, Rejection, ServiceError, Snapshot},
    typed::{Context, Data, Service, Typed, encode},
};

use crate::tables::PersistentMap;
use taranis_cluster::{
    admin::local::{AdminCommand, Member},
    service::typed::types_of,
};
use taranis_runtime::testing::{TIMEOUT, until, wait_for};

use crate::{
    clients::{connect, start_with},
    programs::Fixture,
};

const KEYS: u32 = 1 << 20;

/// Each key that a request names gets a value of 1 KiB.
#[derive(Clone, Default, Data)]
struct Store {
    values: PersistentMap<u32, String>,
    #[data(skip)]
    _cloned_on: ClonedOn,
}

impl Service for Store {
    type Request = std::ops::Range<u32>;
    type Response = ();
    type Query = ();
    type Answer = ();
    type Event = ();

    fn apply(
        &mut self,
        _: &mut Context<'_, '_, Self>,
        keys: Self::Request,
    ) -> Result<(), Rejection> {
        self.values.extend(keys.map(entry));
        Ok(())
    }
}

fn entry(key: u32) -> (u32, String) {
    (key, "x".repeat(1_024))
}

#[derive(Default)]
struct ClonedOn(Option<ThreadId>);

static IS_DROPPED_ELSEWHERE: OnceLock<bool> = OnceLock::new();

impl Clone for ClonedOn {
    fn clone(&self) -> Self {
        Self(Some(thread::current().id()))
    }
}

impl Drop for ClonedOn {
    fn drop(&mut self) {
        if let Some(id) = self.0 {
            IS_DROPPED_ELSEWHERE.get_or_init(|| id != thread::current().id());
        }
    }
}

/// Counts its clones that exist, and cannot be loaded.
#[derive(Default, Data)]
#[data(rebuild = |_| Err("refused"))]
#[expect(dead_code, reason = "the second field is only counted")]
struct Unloadable(u8, #[data(skip)] Option<Arc<()>>);

static CLONES: LazyLock<Arc<()>> = LazyLock::new(Arc::default);

impl Clone for Unloadable {
    fn clone(&self) -> Self {
        Self(self.0, Some(Arc::clone(&CLONES)))
    }
}

impl Service for Unloadable {
    type Request = ();
    type Response = ();
    type Query = ();
    type Answer = ();
    type Event = ();

    fn apply(&mut self, _: &mut Context<'_, '_, Self>, (): ()) -> Result<(), Rejection> {
        Ok(())
    }
}

#[test]
fn a_snapshot_that_fails_frees_its_clone_and_the_member_serves_on() {
    let place = Fixture::new("user-failed-clone");
    let (_node, client) = start_with(&place, Typed::<Unloadable>::default());
    let mut cluster = connect(&client, &place, TIMEOUT);
    let member = Member::find(&place.shm.join("driver"), None).unwrap();
    for _ in 0..2 {
        member.command(AdminCommand::Snapshot, TIMEOUT).unwrap_err();
        cluster.request(&[]).unwrap();
    }
    wait_for("no clone remains", || Arc::strong_count(&CLONES) == 1);
}

fn snapshot(place: &Fixture) {
    let member = Member::find(&place.shm.join("driver"), None).unwrap();
    member.command(AdminCommand::Snapshot, 4 * TIMEOUT).unwrap();
}

#[test]
fn the_clone_for_a_snapshot_is_freed_on_another_thread() {
    let place = Fixture::new("user-clone");
    let (_node, client) = start_with(&place, Typed::<Store>::default());
    let mut cluster = connect(&client, &place, TIMEOUT);
    cluster.request(&encode(&(0..100_u32)).unwrap()).unwrap();
    snapshot(&place);
    assert!(until("the clone is dropped", || IS_DROPPED_ELSEWHERE.get()));
}

/// Sends the durations of a digest's start, of a snapshot's start and of each piece, in nanoseconds.
struct Timed(Typed<Store>, mpsc::Sender<i64>);

fn timed<T>(durations: &mpsc::Sender<i64>, work: impl FnOnce() -> T) -> T {
    let (began_ns, result) = (Now::read().mono_ns, work());
    durations.send(Now::read().mono_ns - began_ns).unwrap();
    result
}

impl ClusteredService for Timed {
    fn on_session_message(
        &mut self,
        cluster: &mut Cluster<'_>,
        session: Option<ClientSession>,
        timestamp: i64,
        message: &[u8],
    ) -> Result<(), ServiceError> {
        self.0
            .on_session_message(cluster, session, timestamp, message)
    }

    fn on_take_snapshot(&mut self, cluster: &mut Cluster<'_>) -> Result<Snapshot, ServiceError> {
        let (durations, typed) = (self.1.clone(), types_of(&self.0, 1).unwrap());
        drop(timed(&durations, || {
            (typed.hash(32 << 10), typed.hash_of_clone())
        }));
        let Snapshot::TryInPieces(mut pieces) =
            timed(&durations, || self.0.on_take_snapshot(cluster))?
        else {
            return Err("a typed snapshot has pieces".into());
        };
        let next = move || timed(&durations, || pieces.next());
        Ok(Snapshot::TryInPieces(Box::new(iter::from_fn(next))))
    }
}

#[test]
#[ignore = "prints figures"]
fn figures_of_a_snapshot_of_one_gib() {
    let (place, (sender, durations)) = (Fixture::new("user-pause"), mpsc::channel());
    let plain: BTreeMap<_, _> = (0..KEYS).map(entry).collect();
    drop((timed(&sender, || black_box(plain.clone())), plain));
    let (_node, client) = start_with(&place, Timed(Typed::default(), sender));
    let mut cluster = connect(&client, &place, TIMEOUT);
    let mut write = |from: u32, count: u32| {
        _ = cluster
            .request(&encode(&(from..from + count)).unwrap())
            .unwrap()
    };
    (0..KEYS).step_by(1_024).for_each(|from| write(from, 1_024));
    thread::scope(|scope| {
        let taking = scope.spawn(|| snapshot(&place));
        let keys = (0..KEYS).cycle().take_while(|_| !taking.is_finished());
        keys.for_each(|key| write(key, 1));
    });
    let mut all: Vec<_> = durations.try_iter().map(|ns| ns / 1_000).collect();
    let last = all[all.len() - 1];
    all[3..].sort_unstable();
    let [clone, digest, start, p999, longest] =
        [0, 1, 2, all.len() * 999 / 1_000, all.len() - 1].map(|at| all[at]);
    println!(
        "µs: a clone {clone}, a digest {digest}, the start {start}, the end {last}; a piece at p99.9 {p999}, and at most {longest}"
    );
}
