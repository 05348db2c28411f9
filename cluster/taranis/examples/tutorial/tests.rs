//! Tests of the store on three simulated members.

use taranis::testing::{Failure, ServiceTest};

use super::store::Store;

#[test]
fn a_value_survives_the_leader() -> Result<(), Failure> {
    ServiceTest::new(Store::default).run(|cluster| {
        let client = cluster.connect()?;
        cluster.request(client, "colour=red")?;
        cluster.snapshot()?;
        let leader = cluster.leader()?;
        cluster.kill(leader)?;
        assert_eq!(cluster.request(client, "colour")?, b"red");
        cluster.restart(leader)
    })
}

#[test]
fn members_agree_whatever_fails() -> Result<(), Failure> {
    let test = ServiceTest::new(Store::default).with_seeds(1..=3);
    test.run_random(100, |rng| match rng.u8(..3) {
        0 => "list".to_owned(),
        _ => format!("{}={}", rng.char('a'..='j'), rng.u8(..)),
    })
}
