//! Tests that the test kit finds the same mistakes on both sides of the length from which a state is hashed in
//! the background.

use std::{
    cell::RefCell,
    collections::{BTreeSet, HashSet},
    mem,
};

use taranis::{
    cluster::{ClusteredService as _, Rejection},
    testing::{Failure, FailureKind, ServiceTest},
    typed::{Context, Data, Service, TestClient, Typed, encode, service_test},
};

use super::{restart_all, service};

#[path = "../../../examples/venue/book.rs"]
mod venue;

/// Lengths of the state around 32 KiB, and one at which few events are followed by a digest.
pub const LENGTHS: [usize; 4] = [0, 32_700, 32_800, 1 << 20];

/// A percentage that the service may raise beyond what a load accepts.
#[derive(Clone, Default, Data)]
#[data(rebuild = |it: &mut Self| (it.0 <= 100).then_some(()).ok_or(()))]
struct Percent(u8);

/// A chain whose `Clone` and `Drop` need no recursion, as that of a careful user would not.
#[derive(Default, Data)]
struct Chain(Option<Box<Self>>);

impl Chain {
    fn of(links: usize) -> Self {
        (0..links).fold(Self(None), |it, _| Self(Some(Box::new(it))))
    }

    fn len(&self) -> usize {
        std::iter::successors(self.0.as_deref(), |it| it.0.as_deref()).count()
    }
}

impl Clone for Chain {
    fn clone(&self) -> Self {
        Self::of(self.len())
    }
}

impl Drop for Chain {
    fn drop(&mut self) {
        while let Some(mut next) = self.0.take() {
            self.0 = mem::take(&mut next.0);
        }
    }
}

/// A queue that a load sorts.
#[derive(Clone, PartialEq, Default, Data)]
#[data(via = imbl::Vector<u32>)]
struct Sorted(imbl::Vector<u32>);

impl From<Sorted> for imbl::Vector<u32> {
    fn from(it: Sorted) -> Self {
        it.0
    }
}

impl From<imbl::Vector<u32>> for Sorted {
    fn from(mut queue: imbl::Vector<u32>) -> Self {
        queue.sort();
        Self(queue)
    }
}

#[derive(Clone, Default, Data)]
struct Careless {
    padding: String,
    balance: u32,
    list: Vec<u32>,
    queue: imbl::Vector<u32>,
    #[data(skip)]
    unsaved: u32,
    share: Percent,
    sorted: Sorted,
    chain: Chain,
}

#[derive(Clone, Copy, Debug, Data)]
enum Mistake {
    Pad(usize),
    RandomList,
    RandomQueue,
    UnsavedField,
    LateCheck,
    Excess,
    Unsorted,
    Chain(usize),
}

service!(Careless, Mistake => usize, |this, _, mistake| {
    let random = || (0..20).collect::<HashSet<u32>>();
    match mistake {
        Mistake::Pad(length) => this.padding = "x".repeat(length),
        Mistake::RandomList => this.list.extend(random()),
        Mistake::RandomQueue => this.queue.extend(random()),
        Mistake::UnsavedField => {
            this.unsaved += 1;
            this.balance += this.unsaved;
        }
        Mistake::LateCheck => {
            this.balance += 1;
            return Err("no such payee".into());
        }
        Mistake::Excess => this.share.0 = 101,
        Mistake::Unsorted => this.sorted.0.extend([2, 1]),
        Mistake::Chain(links) => this.chain = Chain::of(links),
    }
    Ok(this.chain.len())
});

fn test() -> ServiceTest<Typed<Careless>> {
    service_test(Typed::<Careless>::default)
}

fn make(
    test: &ServiceTest<Typed<Careless>>,
    length: usize,
    mistake: Mistake,
) -> Result<(), Failure> {
    test.run(|cluster| {
        let client = cluster.connect()?;
        cluster.request(client, encode(&Mistake::Pad(length)).unwrap())?;
        cluster.send(client, encode(&mistake).unwrap())?;
        cluster.settle()
    })
}

#[test]
fn a_difference_in_the_order_of_a_list_is_found_at_every_length() {
    for length in LENGTHS {
        for mistake in [Mistake::RandomList, Mistake::RandomQueue] {
            let failure = make(&test(), length, mistake).unwrap_err();
            assert_eq!(
                failure.kind(),
                FailureKind::NonDeterminism,
                "{length}: {failure}"
            );
        }
    }
}

#[test]
fn a_change_before_a_rejection_is_found_at_every_length_unless_it_is_allowed() {
    for length in LENGTHS {
        let failure = make(&test(), length, Mistake::LateCheck).unwrap_err();
        assert_eq!(
            failure.kind(),
            FailureKind::Rejection,
            "{length}: {failure}"
        );
        assert!(failure.to_string().contains("no such payee"), "{failure}");
    }
    make(
        &test().allow_changes_before_rejections(),
        0,
        Mistake::LateCheck,
    )
    .unwrap();
}

#[test]
fn a_field_that_a_snapshot_leaves_out_is_found_at_every_length() {
    for length in LENGTHS {
        let failure = test().run(|cluster| {
            let client = TestClient::<Careless>::connect(cluster)?;
            client.request(cluster, &Mistake::Pad(length))?;
            client.request(cluster, &Mistake::UnsavedField)?;
            cluster.snapshot()?;
            let follower = cluster.follower()?;
            cluster.restart(follower)?;
            client.request(cluster, &Mistake::UnsavedField).map(drop)
        });
        assert_eq!(
            failure.unwrap_err().kind(),
            FailureKind::Snapshot,
            "{length}"
        );
    }
}

#[test]
fn a_state_that_could_not_be_loaded_fails_its_snapshot_at_every_length() {
    for (mistake, expected) in [
        (Mistake::Excess, "an invalid value"),
        (Mistake::Unsorted, "Sorted` differs after its conversion"),
    ] {
        for length in [0, 100_000] {
            let text = snapshot_after(length, mistake).unwrap_err().to_string();
            assert!(text.contains("could not be loaded again"), "{text}");
            assert!(text.contains(expected), "{length}: {text}");
        }
    }
}

fn snapshot_after(length: usize, mistake: Mistake) -> Result<(), Failure> {
    test().run(|cluster| {
        let client = TestClient::<Careless>::connect(cluster)?;
        client.request(cluster, &Mistake::Pad(length))?;
        let links = client.request(cluster, &mistake)?;
        cluster.snapshot()?;
        restart_all(cluster)?;
        assert_eq!(client.request(cluster, &Mistake::Pad(0))?, links);
        Ok(())
    })
}

#[test]
fn a_deep_state_either_loads_or_fails_its_snapshot() {
    snapshot_after(0, Mistake::Chain(30_000)).unwrap();
    let failure = snapshot_after(0, Mistake::Chain(2_000_000)).unwrap_err();
    assert!(
        failure.to_string().contains("nested too deeply"),
        "{failure}"
    );
}

#[derive(Clone, Default, Data)]
struct Broken;

service!(Broken, Mistake => usize, |_this, _, _| panic!("version 2 has a bug"), const VERSION: u16 = 2;);

#[test]
fn a_random_test_reaches_the_newest_version() {
    let test = service_test(|| Typed::<Careless>::default().then(|_| Broken));
    let failure = test.run_random(40, |_| encode(&Mistake::Pad(1)).unwrap());
    let text = failure.unwrap_err().to_string();
    assert!(text.contains("version 2 has a bug"), "{text}");
}

#[test]
fn the_venue_passes_a_random_test_while_its_state_grows_beyond_the_threshold() -> Result<(), Failure>
{
    thread_local! {
        static SEEN: RefCell<BTreeSet<usize>> = const { RefCell::new(BTreeSet::new()) };
    }
    let test = service_test(venue::both_versions).with_state(|service| {
        let length = match service.state() {
            Some(state) => encode(state).unwrap().len(),
            None => {
                let book = service.state_for_invoker().unwrap();
                encode(book.downcast_ref::<venue::Book>().unwrap())
                    .unwrap()
                    .len()
            }
        };
        SEEN.with_borrow_mut(|it| it.insert(length));
        length.to_string()
    });
    let mut number = 0;
    test.run_random(120, |_| {
        number += 1;
        encode(&venue::Request::sample(number, 50)).unwrap()
    })?;
    let lengths = SEEN.take();
    assert!(
        lengths.range(1 << 10..31 << 10).next().is_some(),
        "{lengths:?}"
    );
    assert!(lengths.last() > Some(&(40 << 10)), "{lengths:?}");
    Ok(())
}
