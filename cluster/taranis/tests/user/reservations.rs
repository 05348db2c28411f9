//! Runs the example `reservations`, which has a timer, and a `Program` with its own loop.

#[path = "../../examples/reservations.rs"]
#[expect(dead_code, reason = "the test passes the arguments itself")]
mod example;

use std::time::Duration;

use taranis::{
    testing::Failure,
    typed::{TestClient, Typed, service_test},
};
use taranis_runtime::{signals, testing::until};

use self::example::Seats;
use crate::{
    dev_cluster::{Project, run_child},
    programs::Fixture,
};

#[test]
#[ignore = "run by the test below, in a process of its own"]
fn child() {
    run_child(example::run);
}

#[test]
fn a_timer_releases_its_seat_on_time_after_a_snapshot_and_a_restart_of_all() -> Result<(), Failure>
{
    service_test(Typed::<Seats>::default).run(|cluster| {
        let client = TestClient::<Seats>::connect(cluster)?;
        client.request(cluster, &(7, 20_000))?;
        cluster.snapshot()?;
        (0..3).try_for_each(|member| cluster.kill(member))?;
        (0..3).try_for_each(|member| cluster.restart(member))?;
        let client = TestClient::<Seats>::connect(cluster)?;
        let error = client.request(cluster, &(7, 1)).unwrap_err().to_string();
        assert!(error.contains("that seat is reserved"), "{error}");
        cluster.run_for(Duration::from_secs(20))?;
        client.request(cluster, &(7, 1))
    })
}

#[test]
fn a_programs_own_loop_has_its_flags_log_and_signals_and_reads_the_state() {
    let (mut project, place) = (Project::new("reservations"), Fixture::new("reservations"));
    project.endpoints.clone_from(&place.ingress);
    let (members, driver) = (&place.members, place.shm.join("driver"));
    let line = format!(
        "node --log-level info --set cluster.members={members} --set driver.dir={} \
         --set cluster.log_channel=aeron:udp?term-length=1m",
        driver.display()
    );
    for (life, counts) in [["0", "1"], ["1", "2"]].into_iter().enumerate() {
        let mut node = project.start(&line, "node.txt");
        let await_text = |text: &str| until(text, || project.read("node.txt").find(text));
        await_text(&format!("reserved seats: {}\n", counts[0]));
        let mut reserve = project.command(&format!("reserve {life} 3600000"));
        assert!(reserve.output().unwrap().status.success());
        await_text(&format!("reserved seats: {}\n", counts[1]));
        signals::terminate(&mut node).unwrap();
        assert!(node.wait().unwrap().success());
        let text = project.read("node.txt");
        for part in [
            " INFO ",
            "in the program's own loop",
            "node ended: signals SIGTERM",
        ] {
            assert!(text.contains(part), "{part}: {text}");
        }
        assert_eq!(text.matches("reserved seats").count(), 2, "{text}");
    }
    let refused = project.command("node --set cluster.member_id=x").output();
    let error = String::from_utf8(refused.unwrap().stderr).unwrap();
    assert!(error.contains("cluster.member_id"), "{error}");
}
