//! A client whose own media driver is behind, as it is when many clients connect at once.

use taranis_cluster::{
    client::{ClusterClient, ClusterContext},
    node::{NodeBuilder, NodeSettings},
};
use taranis_runtime::{
    clock::Now,
    testing::{FreshDir, free_ports},
};
use taranis_transport::client::{Client, Context, Handlers};

#[test]
fn a_client_gives_its_driver_no_further_commands_while_it_awaits_the_first() {
    let (fresh, mut settings) = (FreshDir::in_shm("busy-driver"), NodeSettings::default());
    settings.driver.dir = Some(fresh.join("driver"));
    let mut builder = NodeBuilder::without_signals();
    builder.add_driver(&settings).unwrap();
    let mut driver = builder.invoke(&settings.process, &["conductor"]).unwrap();
    driver.cycle().unwrap();
    let own = Client::launch(Context::new(fresh.join("driver")), Handlers::default()).unwrap();
    let context = ClusterContext::new(format!("0=127.0.0.1:{}", free_ports(1)[0]));
    let (timeout_ns, mut now) = (context.message_timeout.0, Now::read());
    let mut client = ClusterClient::new(context).unwrap();
    client.poll(own.aeron(), now, |_| {}).unwrap();
    // Each command takes a correlation id.
    let before = own.aeron().next_correlation_id();
    for _ in 0..20 {
        now.mono_ns += timeout_ns / 4;
        client.poll(own.aeron(), now, |_| {}).unwrap();
    }
    assert_eq!(own.aeron().next_correlation_id(), before + 1);
}
