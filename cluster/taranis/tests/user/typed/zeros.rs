//! Tests of a decimal's negative zero, whose sign `rust_decimal` writes and does not read.

use std::time::Duration;

use rust_decimal::Decimal;
use serde::{Deserialize, Serialize};
use taranis::{
    cluster::{ClusteredService as _, Rejection},
    replay::{RecordedLog, Replay},
    runtime::testing::TIMEOUT,
    testing::{Failure, TestCluster},
    typed::{Context, Service, TestClient, Typed, encode, service_test},
};

use super::{harmless::snapshot, restart_all, service};
use crate::{
    clients::{connect, start_with},
    programs::Fixture,
};

#[derive(Clone, Default, Serialize, Deserialize)]
struct Fees(Vec<Fee>);

#[derive(Clone, Serialize, Deserialize)]
struct Fee(#[serde(with = "rust_decimal::serde::str")] Decimal);

// A request replaces the fees by a zero, which may be negative, or by none.
service!(Fees, Option<bool> => (), |this, _, is_negative| {
    let zero = Decimal::new(0, 2);
    this.0 = Vec::from_iter(is_negative.map(|it| Fee(if it { -zero } else { zero })));
    Ok(())
});

#[test]
fn a_released_hash_number_is_used_only_if_a_member_of_that_release_would_have_the_same_digest() {
    let place = Fixture::new("typed-signs");
    let mut digests = Vec::new();
    // Each process loads the snapshot of the one before, may get a request, and takes a snapshot.
    for (request, is_as_released) in [
        (Some(Some(false)), true),
        (Some(Some(true)), false),
        (None, false),
        (Some(Some(false)), true),
        (Some(None), true),
        (Some(Some(false)), true),
    ] {
        let (node, client) = start_with(&place, Typed::<Fees>::default());
        let mut cluster = connect(&client, &place, TIMEOUT);
        if let Some(request) = request {
            cluster.request(&encode(&request).unwrap()).unwrap();
        }
        assert!(snapshot(&place));
        drop(cluster);
        drop(client);
        node.stop().unwrap();
        let log =
            RecordedLog::open(place.disk.join("cluster"), place.disk.join("archive")).unwrap();
        let newest = log.snapshots().into_iter().max().unwrap();
        // One replay has never loaded a snapshot, as a member that has run throughout.
        let both = [log.clone(), log.with_snapshot(newest)].map(|log| {
            let mut replay = Replay::new(&log, Typed::<Fees>::default()).unwrap();
            replay.run(|_| {}).unwrap();
            let hash = replay.service().__typed(1).unwrap().hash(usize::MAX);
            let hash = hash.unwrap().unwrap();
            assert_eq!(hash.is_as_released, is_as_released, "{request:?}");
            assert_eq!(replay.service().digest().is_some(), is_as_released);
            hash.value
        });
        assert_eq!(both[0], both[1]);
        digests.push(both[0]);
    }
    let is_like_first: Vec<_> = digests.iter().map(|it| *it == digests[0]).collect();
    assert_eq!(is_like_first, [true, true, true, true, false, true]);
}

/// Lets the sign of its fee out in every way that a service has.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Teller {
    fee: Option<Fee>,
    /// The number of signs that the service's logic has seen.
    signs: u32,
}

#[derive(Serialize, Deserialize)]
enum Request {
    Set(Fee),
    Negate,
    Tell,
    Reject,
}

impl Service for Teller {
    type Request = Request;
    type Response = (Fee, String);
    type Query = ();
    type Answer = ();
    type Event = (Fee, String);

    fn apply(
        &mut self,
        context: &mut Context<'_, '_, Self>,
        request: Request,
    ) -> Result<(Fee, String), Rejection> {
        let own = self.fee.as_ref().map_or(Decimal::ZERO, |it| it.0);
        let fee = match request {
            Request::Set(Fee(fee)) => fee,
            Request::Negate => -own,
            Request::Tell => {
                let deadline = context.time() + 100;
                context.schedule_timer(1, deadline)?;
                own
            }
            Request::Reject => return Err(format!("the fee is {own}").into()),
        };
        self.fee = Some(Fee(fee));
        self.signs += u32::from(fee.is_sign_negative());
        let told = (Fee(fee), fee.to_string());
        context.publish(&told)?;
        Ok(told)
    }

    fn on_timer(&mut self, context: &mut Context<'_, '_, Self>, _: i64) -> Result<(), Rejection> {
        context.publish(&(self.fee.clone().ok_or("no fee")?, String::new()))?;
        Ok(())
    }
}

#[test]
fn every_member_sends_the_bytes_of_one_that_has_never_loaded_a_snapshot() -> Result<(), Failure> {
    service_test(Typed::<Teller>::default).run(|cluster| {
        let client = TestClient::<Teller>::connect(cluster)?;
        let negative = Fee(-Decimal::new(0, 2));
        // A request has lost the sign in every release, so a replay must lose it too.
        let set = client.request(cluster, &Request::Set(negative))?;
        assert_eq!(set.1, "0.00");
        let negated = cluster.request(client.0, encode(&Request::Negate).unwrap())?;
        assert_eq!(negated, b"\x05-0.00\x05-0.00");
        let tell = |cluster: &mut TestCluster| {
            let told = cluster.request(client.0, encode(&Request::Tell).unwrap())?;
            assert_eq!(told, negated);
            let rejection = client.request(cluster, &Request::Reject).map(drop);
            assert!(rejection.is_err_and(|it| it.to_string().contains("the fee is -0.00")));
            cluster.run_for(Duration::from_secs(2))
        };
        cluster.snapshot()?;
        tell(cluster)?;
        for member in 0..3 {
            cluster.restart(member)?;
            tell(cluster)?;
        }
        // The second of these snapshots is of a state that has been loaded.
        for _ in 0..2 {
            restart_all(cluster)?;
            tell(cluster)?;
            cluster.snapshot()?;
        }
        Ok(())
    })
}
