//! Checks the behaviours of Aeron's archive system tests (07 §15) on our archive, using Aeron's
//! Java clients.

use taranis_archive::{
    checksum::Checksum,
    conductor::{ArchiveSettings, ArchiveThreadingMode},
};
use taranis_runtime::{
    config::Nanos,
    testing::{
        free_ports,
        peer::{Java, needs_aeron},
    },
};
use taranis_transport::driver::DriverSettings;

use crate::{
    harness::{OurNode, TIMEOUT},
    logins::access_control,
};

/// Starts a node that ends streams quickly and tolerates slow clients.
fn node(test: &str, change: impl FnOnce(&mut DriverSettings, &mut ArchiveSettings)) -> OurNode {
    OurNode::start_with(test, |driver, archive| {
        driver.timer_interval = Nanos(20_000_000);
        driver.spies_simulate_connection = true;
        archive.connect_timeout = Nanos(TIMEOUT.as_nanos() as i64);
        change(driver, archive);
    })
}

#[test]
fn java_clients_find_the_behaviours_of_aerons_system_tests() {
    check_behaviours("Behaviours", 30);
}

#[test]
fn newer_java_clients_find_the_behaviours_of_aerons_system_tests() {
    let features = "PersistentSubscription, AsyncAeronArchive and updateChannel";
    if needs_aeron("1.51.0", &format!("the test of {features}")) {
        check_behaviours("NewerBehaviours", 21);
    }
}

/// Runs a Java program against four of our nodes. Exactly `count` behaviours must pass.
#[expect(
    clippy::print_stdout,
    reason = "a failed test shows which behaviours hold"
)]
fn check_behaviours(program: &str, count: usize) {
    let java = Java::new(format!("tests/peers/behaviours/{program}.java"));
    if java.clone().command().is_none() {
        return;
    }
    let mut main = node("behaviours-main", |_, archive| {
        archive.threading_mode = ArchiveThreadingMode::Dedicated;
    });
    main.use_checksum(Checksum::Crc32);
    let second = node("behaviours-second", |_, archive| {
        archive.control_channel_enabled = false
    });
    let mut lossy = node("behaviours-lossy", |driver, _| {
        driver.incoming_interceptors = Some("loss".to_owned());
        driver.loss_args = Some("rate=0.05|seed=1|recv-msg-mask=0x2".to_owned());
    });
    lossy.guard(access_control());
    let hasty = node("behaviours-hasty", |_, archive| {
        archive.connect_timeout = ArchiveSettings::default().connect_timeout;
    });
    let java = java
        .option("--add-opens=java.base/java.util.zip=ALL-UNNAMED")
        .argument(main.driver_dir.to_str().unwrap())
        .argument(&main.control_channel)
        .argument(main.archive_dir().to_str().unwrap())
        .argument(second.driver_dir.to_str().unwrap())
        .argument(lossy.driver_dir.to_str().unwrap())
        .argument(&lossy.control_channel)
        .argument(hasty.driver_dir.to_str().unwrap());
    let ports = free_ports(20).into_iter().map(|port| port.to_string());
    let mut peer = ports.fold(java, Java::argument).start().unwrap();
    let mut held = 0;
    loop {
        match peer.line(TIMEOUT * 2).unwrap().as_str() {
            "DONE" => break,
            "STOP" => main.stop_archive(),
            "START" => main.start_archive(),
            result => {
                println!("{result}");
                held += usize::from(result.starts_with("OK "));
                continue;
            }
        }
        peer.send("done").unwrap();
    }
    assert_eq!(held, count);
}
