//! Tests of the store on three simulated members.

use taranis::testing::Failure;
use taranis::typed::{TestClient, Typed, encode, service_test};

use super::{Request, Store};

#[test]
fn a_value_survives_the_leader() -> Result<(), Failure> {
    service_test(Typed::<Store>::default).run(|cluster| {
        let client = TestClient::<Store>::connect(cluster)?;
        client.request(cluster, &Request::Set("colour".into(), "red".into()))?;
        cluster.snapshot()?;
        let leader = cluster.leader()?;
        cluster.kill(leader)?;
        assert_eq!(client.query(cluster, &"colour".into())?.unwrap(), "red");
        cluster.restart(leader)
    })
}

#[test]
fn members_agree_whatever_fails() -> Result<(), Failure> {
    let test = service_test(Typed::<Store>::default).with_seeds(1..=3);
    test.run_random(100, |rng| {
        let key = rng.char('a'..='j').to_string();
        let request = match rng.u8(..3) {
            0 => Request::Delete(key),
            _ => Request::Set(key, rng.u8(..).to_string()),
        };
        encode(&request).unwrap()
    })
}
