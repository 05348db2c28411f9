//! Tests of typed services: their versions, digests and snapshots.
#![expect(
    clippy::disallowed_types,
    reason = "users keep their state in hash maps"
)]

mod agreement;
mod budgets;
mod changed_types;
mod compile_errors;
mod conversations;
mod conversions;
mod decode_target;
mod decoding;
mod gateway;
mod harmless;
mod matrix;
mod members;
mod oracle;
mod polled_clients;
mod released_shapes;
mod repeats;
mod rolling;
mod sizes;
mod zeros;

use std::{cell::Cell, time::Duration};

use taranis::{
    cluster::{ClusteredService as _, Query, QueryError, Rejection},
    testing::{Failure, FailureKind, ServiceTest, TestCluster},
    typed::{Context, Data, Service, TestClient, Typed, decode, encode, service_test},
};

use crate::tables::{HashMap, HashSet};

/// Implements a service without queries and events.
macro_rules! service {
    ($name:ty, $request:ty => $response:ty, |$this:ident, $context:pat, $it:pat_param| $body:expr $(, $more:item)*) => {
        impl Service for $name {
            type Request = $request;
            type Response = $response;
            type Query = ();
            type Answer = ();
            type Event = ();

            fn apply(&mut self, $context: &mut Context<'_, '_, Self>, $it: $request) -> Result<$response, Rejection> {
                let $this = self;
                $body
            }

            $($more)*
        }
    };
}

use service;

#[derive(Clone, Default, Data)]
struct Groups(HashMap<u8, HashSet<u8>>);

service!(Groups, (u8, u8) => usize, |this, _, (group, member)| {
    this.0.entry(group).or_default().insert(member);
    Ok(this.0.len())
});

#[test]
fn members_with_hash_maps_agree_through_snapshots_and_faults() -> Result<(), Failure> {
    let test = service_test(Typed::<Groups>::default);
    test.run_random(100, |rng| encode(&(rng.u8(..20), rng.u8(..))).unwrap())
}

#[test]
fn a_request_that_does_not_decode_is_rejected_with_the_reason() -> Result<(), Failure> {
    service_test(Typed::<Groups>::default).run(|cluster| {
        let client = TestClient::<Groups>::connect(cluster)?;
        for (bytes, reason) in [
            (&[][..], "end too early"),
            (&[1], "end too early"),
            (&[1, 2, 3], "1 are left over"),
        ] {
            let text = cluster.request(client.0, bytes).unwrap_err().to_string();
            assert!(
                text.contains("are not a request of this service") && text.contains(reason),
                "{text}"
            );
        }
        assert_eq!(client.request(cluster, &(1, 2))?, 1);
        Ok(())
    })
}

/// Each variant contains the next value in another way.
#[derive(Clone, Default, Data)]
enum Nested {
    #[default]
    End,
    Newtype(Box<Self>),
    List(Vec<Self>),
    Map(HashMap<u8, Self>),
    Tuple(u8, Box<Self>),
    Struct {
        next: Option<Box<Self>>,
    },
}

service!(Nested, Nested => (), |this, _, _| {
    *this = (0..100).fold(std::mem::take(this), |it, _| Self::Newtype(Box::new(it)));
    Ok(())
});

#[test]
fn a_deeply_nested_message_is_rejected_but_a_state_may_be_deep() -> Result<(), Failure> {
    service_test(Typed::<Nested>::default).run(|cluster| {
        let client = cluster.connect()?;
        for (step, levels) in [
            (&[1][..], 1),
            (&[2, 1], 2),
            (&[3, 1, 0], 2),
            (&[4, 0], 2),
            (&[5, 1], 3),
        ] {
            let nested = |count: usize| [step.repeat(count), vec![0]].concat();
            assert!(decode::<Nested>(&nested(127 / levels)).is_ok(), "{step:?}");
            assert!(decode::<Nested>(&nested(1_000_000)).is_err(), "{step:?}");
            let text = cluster
                .request(client, nested(127 / levels + 1))
                .unwrap_err()
                .to_string();
            assert!(text.contains("over 128 levels"), "{step:?}: {text}");
        }
        for _ in 0..2 {
            cluster.request(client, [0])?;
        }
        cluster.snapshot()?;
        restart_all(cluster)?;
        cluster.request(client, [0]).map(drop)
    })
}

thread_local! {
    /// The number of values that have been written, and cloned.
    static COUNTS: Cell<(usize, usize)> = const { Cell::new((0, 0)) };
}

#[derive(Data)]
struct Counted(#[data(via = Written)] u32);

#[derive(Data)]
struct Written(u32);

impl From<u32> for Written {
    fn from(number: u32) -> Self {
        COUNTS.set((COUNTS.get().0 + 1, COUNTS.get().1));
        Self(number)
    }
}

impl From<Written> for u32 {
    fn from(it: Written) -> Self {
        it.0
    }
}

impl Clone for Counted {
    fn clone(&self) -> Self {
        COUNTS.set((COUNTS.get().0, COUNTS.get().1 + 1));
        Self(self.0)
    }
}

#[derive(Clone, Default, Data)]
struct Large(imbl::OrdMap<u32, Counted>);

service!(Large, u32 => u64, |this, _, count| {
    let length = this.0.len() as u32;
    this.0.extend((length..length + count).map(|key| (key, Counted(key))));
    Ok(this.0.values().map(|it| u64::from(it.0)).sum())
});

#[test]
fn a_large_state_is_never_copied_and_is_hashed_after_few_requests() -> Result<(), Failure> {
    const COUNT: u32 = 50_000;
    service_test(Typed::<Large>::default).run(|cluster| {
        let client = TestClient::<Large>::connect(cluster)?;
        let sum = client.request(cluster, &COUNT)?;
        COUNTS.take();
        for _ in 0..40 {
            client.request(cluster, &0)?;
        }
        cluster.snapshot()?;
        // The state has nine times the length up to which the kit hashes it after every request.
        let (written, cloned) = COUNTS.take();
        assert!(written < 3 * 15 * COUNT as usize, "{written}");
        assert_eq!(cloned, 0);
        for member in 0..3 {
            cluster.kill(member)?;
            cluster.restart(member)?;
            assert_eq!(client.request(cluster, &0)?, sum);
        }
        Ok(())
    })
}

mod v1 {
    use super::*;

    #[derive(Clone, Default, Data)]
    pub struct Total(pub u32);

    #[derive(Data)]
    pub enum Request {
        Add(u32),
    }

    service!(Total, Request => u32, |this, _, Request::Add(amount)| {
        this.0 += amount;
        Ok(this.0)
    });
}

#[derive(Clone, Default, Data)]
struct History<const VERSION: u16>(Vec<u32>);

#[derive(Data)]
enum Request {
    Add(u32),
    Undo,
}

impl<const VERSION: u16> Service for History<VERSION> {
    type Request = Request;
    type Response = u32;
    type Query = ();
    type Answer = Vec<u32>;
    type Event = ();
    const VERSION: u16 = VERSION;

    fn apply(&mut self, _: &mut Context<'_, '_, Self>, request: Request) -> Result<u32, Rejection> {
        match request {
            Request::Add(amount) => self.0.push(amount),
            Request::Undo => _ = self.0.pop(),
        }
        Ok(self.0.iter().sum())
    }

    fn answer(&self, (): (), _: &Query<'_>) -> Result<Vec<u32>, QueryError> {
        Ok(self.0.clone())
    }
}

fn new_build() -> Typed<History<2>> {
    Typed::<v1::Total>::default().then(|old| History(vec![old.0]))
}

fn restart_all(cluster: &mut TestCluster) -> Result<(), Failure> {
    (0..3).try_for_each(|member| cluster.kill(member))?;
    (0..3).try_for_each(|member| cluster.restart(member))
}

#[test]
fn requests_and_snapshots_follow_the_version_of_the_cluster_and_not_the_build()
-> Result<(), Failure> {
    let old_build = Typed::<v1::Total>::default;
    // The bytes of the snapshots are compared too.
    ServiceTest::new(old_build).run(|cluster| {
        let (old, new) = (
            TestClient::<v1::Total>::connect(cluster)?,
            TestClient::<History<2>>::connect(cluster)?,
        );
        assert_eq!(old.request(cluster, &v1::Request::Add(5))?, 5);
        for member in 0..3 {
            cluster.restart_with(member, new_build)?;
            assert_eq!(
                new.request(cluster, &Request::Undo).unwrap_err().kind(),
                FailureKind::Client
            );
            new.request(cluster, &Request::Add(1))?;
            cluster.snapshot()?;
        }
        cluster.restart_with(0, old_build)?;
        assert_eq!(old.request(cluster, &v1::Request::Add(2))?, 10);
        cluster.restart_with(0, new_build)?;

        cluster.activate(2)?;
        assert_eq!(old.request(cluster, &v1::Request::Add(3))?, 13);
        restart_all(cluster)?;
        assert_eq!(new.query(cluster, &())?, [10, 3]);
        cluster.snapshot()?;
        cluster.upgrade(Typed::<History<2>>::default)?;
        assert_eq!(new.request(cluster, &Request::Undo)?, 10);
        Ok(())
    })
}

#[test]
fn an_activation_converts_through_the_versions_that_it_leaves_out() -> Result<(), Failure> {
    let build = || new_build().then(|old| History::<4>([old.0, vec![4]].concat()));
    assert_eq!(build().versions(), 1..=4);
    for steps in [&[4][..], &[2, 3, 4]] {
        service_test(build).run(|cluster| {
            let client = TestClient::<History<4>>::connect(cluster)?;
            client.request(cluster, &Request::Add(7))?;
            for version in steps {
                cluster.snapshot()?;
                restart_all(cluster)?;
                cluster.activate(*version)?;
            }
            assert_eq!(client.query(cluster, &())?, [7, 4]);
            Ok(())
        })?;
    }
    Ok(())
}

#[test]
fn a_log_that_begins_in_a_later_version_is_not_converted() -> Result<(), Failure> {
    service_test(Typed::<History<2>>::default).run(|cluster| {
        let client = TestClient::<History<2>>::connect(cluster)?;
        client.request(cluster, &Request::Add(7))?;
        cluster.upgrade(new_build)?;
        assert_eq!(client.query(cluster, &())?, [7]);
        Ok(())
    })
}

#[test]
fn a_changed_state_without_a_new_version_is_refused_with_advice() {
    let failure = service_test(Typed::<v1::Total>::default).run(|cluster| {
        TestClient::<v1::Total>::connect(cluster)?.request(cluster, &v1::Request::Add(5))?;
        cluster.snapshot()?;
        cluster.upgrade(Typed::<History<1>>::default)
    });
    let text = failure.unwrap_err().to_string();
    assert!(text.contains("add the new one with Typed::then"), "{text}");
}

/// Sends itself a request when its timer expires, and counts sessions and those requests.
#[derive(Clone, Default, Data)]
struct Alarm([u8; 3]);

service!(Alarm, () => [u8; 3], |this, context, ()| {
    this.0[2] += u8::from(context.session().is_none());
    Ok(this.0)
},
fn on_session_open(&mut self, context: &mut Context<'_, '_, Self>) -> Result<(), Rejection> {
    self.0[0] += 1;
    let (id, deadline) = (context.session().ok_or("no session")?.id(), context.time() + 100);
    Ok(context.schedule_timer(id, deadline).map(drop)?)
},
fn on_session_close(&mut self, _: &mut Context<'_, '_, Self>, _: taranis::cluster::CloseReason) -> Result<(), Rejection> {
    self.0[1] += 1;
    Ok(())
},
fn on_timer(&mut self, context: &mut Context<'_, '_, Self>, _: i64) -> Result<(), Rejection> {
    context.offer(&()).map(drop)
});

#[test]
fn sessions_timers_and_offers_reach_a_typed_service() -> Result<(), Failure> {
    service_test(Typed::<Alarm>::default).run(|cluster| {
        let (first, second) = (cluster.connect()?, cluster.connect()?);
        cluster.close(first)?;
        cluster.run_for(Duration::from_secs(1))?;
        assert_eq!(
            decode::<[u8; 3]>(&cluster.request(second, [])?).unwrap(),
            [2, 1, 2]
        );
        Ok(())
    })
}
