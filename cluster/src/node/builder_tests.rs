//! Tests of the node builder.

use std::{cell::Cell, rc::Rc};

use taranis_runtime::{
    clock::Now, halt::Halt, testing::FreshDir, wakers::descriptor::WakeDescriptor,
};
use taranis_transport::{
    client::{Client, Context, Handlers, aeron::remote_waker},
    security::{AccessControl, Authenticator, Verdict},
};

use super::{NodeBuilder, NodeSettings, checks::Part, environment::Environment};

/// Opening an archive with many recordings can take longer than the driver timeout. A client
/// that connects afterwards must still find the driver's heartbeat recent.
#[test]
fn clients_find_the_driver_alive_however_long_the_process_takes_to_open() {
    let fresh = FreshDir::in_shm("parts-slow");
    let late_ns = Rc::new(Cell::new(0));
    let mut environment = Environment::of_system();
    let added_ns = Rc::clone(&late_ns);
    environment.time.read = Box::new(move || {
        let now = Now::read();
        Now {
            mono_ns: now.mono_ns + added_ns.get(),
            epoch_ns: now.epoch_ns + added_ns.get(),
        }
    });
    let mut builder = NodeBuilder::within(environment, Halt::new());
    let mut settings = NodeSettings::default();
    settings.driver.dir = Some(fresh.join("driver"));
    builder.add_driver(&settings).unwrap();
    late_ns.set(60_000_000_000);
    builder.connect(&settings, "late").unwrap();
}

struct RejectsAll;

impl Authenticator for RejectsAll {
    fn on_connect_request(&mut self, _: i64, _: &[u8], _: i64) {}

    fn on_connected_session(&mut self, _: i64, _: i64) -> Verdict {
        Verdict::Rejected
    }

    fn on_decided_session(&mut self, _: i64) {}
}

#[test]
fn the_admin_agent_does_not_refuse_settings_that_work_without_it() {
    let fresh = FreshDir::in_shm("parts-admin");
    let mut settings = NodeSettings::default();
    settings.driver.dir = Some(fresh.join("driver"));
    let mut builder = NodeBuilder::without_signals();
    builder.add_driver(&settings).unwrap();
    let (aeron, _conductor) = builder.connect(&settings, "admin").unwrap();
    let mut count_agents = |settings: &NodeSettings, access_control: AccessControl| {
        builder.set_cluster_access_control(access_control);
        let agents = builder.admin_agent(settings, &aeron);
        agents.ok().map(|agents| agents.len())
    };
    let none = AccessControl::default;
    let own = AccessControl {
        authenticator: Some(Box::new(RejectsAll)),
        ..AccessControl::default()
    };

    settings.cluster.components.users = Some(fresh.join("missing"));
    assert_eq!(count_agents(&settings, own), Some(1));
    assert_eq!(count_agents(&settings, none()), None);

    settings.cluster.components.users = None;
    settings.cluster.context.ingress_stream_id = settings.admin.stream_id;
    assert_eq!(count_agents(&settings, none()), Some(0));
    settings.cluster.context.ingress_stream_id = 7;
    settings.admin.stream_id = 7;
    assert_eq!(count_agents(&settings, none()), None);
}

/// Nothing runs here, so nothing is bound or sent.
#[test]
fn a_member_that_authenticates_is_refused_if_its_archive_is_open_to_a_network() {
    let fresh = FreshDir::on_disk("parts-open-archive");
    let refusal = |host: &str, more: &[(&str, &str)]| {
        let mut settings = NodeSettings::default().with_data_dir(fresh.path());
        let members = format!("0{}", format!(",{host}:0").repeat(5));
        let given = [("cluster.members", &*members), ("encryption.mode", "off")];
        for (name, value) in given.iter().chain(more) {
            settings.set(name, value).unwrap();
        }
        let mut builder = NodeBuilder::without_signals();
        builder.set_cluster_access_control(AccessControl {
            authenticator: Some(Box::new(RejectsAll)),
            ..AccessControl::default()
        });
        let admitted = (builder.security).admit(Part::Member, &settings, &builder.environment);
        admitted.err().map(|it| it.to_string())
    };
    assert!(refusal("192.0.2.1", &[]).is_some_and(|it| it.contains("archive.users is not set")));
    assert!(refusal("127.0.0.1", &[("cluster.users", "users")]).is_some());
    assert_eq!(refusal("127.0.0.1", &[]), None);
    for more in [
        ("archive.credentials", "node:secret"),
        ("encryption.mode", "require"),
    ] {
        assert_eq!(refusal("192.0.2.1", &[more]), None);
    }
}

#[test]
fn a_client_that_connects_before_the_driver_runs_finds_its_waker() {
    let fresh = FreshDir::in_shm("parts-early");
    let mut settings = NodeSettings::default();
    settings.driver.dir = Some(fresh.join("driver"));
    let mut builder = NodeBuilder::without_signals();
    builder.add_driver(&settings).unwrap();
    let client = Client::invoked(Context::new(fresh.join("driver")), Handlers::default()).unwrap();
    let node = builder.run(&settings.process).unwrap();

    let (descriptor, driver) = (WakeDescriptor::new().unwrap(), remote_waker(client.aeron()));
    // The first request for a wake-up is never certain.
    descriptor.arm(driver);
    let is_armed = descriptor.arm(driver);
    node.stop().unwrap();
    assert!(is_armed);
}

#[test]
fn a_client_on_its_drivers_threads_has_no_remote_waker() {
    let fresh = FreshDir::in_shm("parts-own-client");
    let mut settings = NodeSettings::default();
    settings.driver.dir = Some(fresh.join("driver"));
    let mut builder = NodeBuilder::without_signals();
    builder.add_driver(&settings).unwrap();
    let (own, _conductor) = builder.connect(&settings, "own").unwrap();
    assert!(remote_waker(&own).is_none());
    let other_node = NodeBuilder::without_signals();
    let (other, _conductor) = other_node.connect(&settings, "other").unwrap();
    assert!(remote_waker(&other).is_some());
}
