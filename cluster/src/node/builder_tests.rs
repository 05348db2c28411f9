//! Tests of the node builder.

use std::{cell::Cell, rc::Rc};

use taranis_runtime::{clock::Now, halt::Halt, testing::FreshDir};

use super::{NodeBuilder, NodeSettings, environment::Environment};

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
    let mut parts = NodeBuilder::within(environment, Halt::new());
    let mut settings = NodeSettings::default();
    settings.driver.dir = Some(fresh.join("driver"));
    parts.add_driver(&settings).unwrap();
    late_ns.set(60_000_000_000);
    parts.connect(&settings, "late").unwrap();
}
