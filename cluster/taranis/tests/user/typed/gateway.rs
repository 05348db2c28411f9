//! Tests of the gateway on a simulated cluster.

use std::{sync::mpsc, time::Duration};

use serde::{Deserialize, Serialize};
use taranis::{
    cluster::{ClusterClient, ClusterError, Rejection},
    testing::Failure,
    typed::{Context, Gateway, Service, TestClient, Typed, service_test},
};

use super::service;

const REQUESTS: u64 = 1_500;

/// Expects the numbers from 1, rejects every seventh, and has a response that is too long for 100.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Sequence(u64);

service!(Sequence, u64 => (u64, Vec<u8>), |this, _, number| {
    if number == 0 {
        return Ok((this.0, Vec::new()));
    } else if number.is_multiple_of(7) {
        return Err(format!("not {number}").into());
    }
    assert_eq!(number, this.0 + 1 + u64::from(this.0 % 7 == 6));
    this.0 = number;
    Ok((number, vec![0; if number == 100 { 20_000 } else { 0 }]))
});

#[test]
fn each_request_comes_back_once_in_order_and_with_its_own_outcome() -> Result<(), Failure> {
    let mut lost = 0;
    service_test(Typed::<Sequence>::default)
        .with_seeds(1..=3)
        .run(|cluster| {
            let (mut client, mut gateway) =
                (ClusterClient::new(cluster.client_context()).ok(), None);
            let (outcomes, received) = mpsc::channel();
            cluster.start_client(move |aeron, now| {
                let new = || Gateway::<Sequence>::new(aeron, client.take().unwrap(), 8);
                let gateway = gateway.get_or_insert_with(new);
                gateway.poll(now, |request, outcome| {
                    outcomes.send((request, outcome)).unwrap()
                })?;
                assert!(gateway.in_flight() <= 8);
                while let Some(number) = gateway.next_number().filter(|it| *it <= REQUESTS) {
                    gateway.send(number, now)?;
                }
                Ok(gateway.next_number() == Some(REQUESTS + 1) && gateway.in_flight() == 0)
            });
            let mut all = Vec::new();
            for count in [200, 700] {
                while all.len() < count {
                    cluster.run_for(Duration::from_micros(100))?;
                    all.extend(received.try_iter());
                }
                let leader = cluster.leader()?;
                cluster.kill(leader)?;
                cluster.restart(leader)?;
            }
            cluster.wait_for_clients()?;
            all.extend(received.try_iter());
            assert!(all.iter().map(|it| it.0).eq(1..=REQUESTS));
            for (number, outcome) in all {
                match outcome {
                    Ok((response, _)) => assert_eq!(response, number),
                    Err(ClusterError::AppliedUnanswered) => lost += 1,
                    Err(error) if number == 100 => assert!(error.to_string().contains("too long")),
                    Err(error) => assert_eq!(error.rejection(), Some(&*format!("not {number}"))),
                }
            }
            let last = TestClient::<Sequence>::connect(cluster)?.request(cluster, &0)?;
            assert_eq!(last.0, REQUESTS);
            Ok(())
        })?;
    assert!(lost > 0, "no kill has lost a response");
    Ok(())
}
