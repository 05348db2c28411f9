//! Tests the channel parameter `so-tos`, which sets the IP traffic class of a channel's sockets.

use std::process::Command;

use taranis_runtime::{
    sim::Settings,
    testing::{ports::free_ports, skip::left_out},
};
use taranis_transport::client::ImageHandlers;

use crate::{harness::OurDriver, world::World};

/// Returns what `ss` reports about the UDP socket on a port; `None` if it reports no traffic class.
fn describe(port: u16) -> Option<String> {
    let filter = format!("sport = :{port}");
    let shown = Command::new("ss").args(["-uan", "--tos", &filter]).output();
    let text = String::from_utf8(shown.ok()?.stdout).unwrap();
    text.contains("tos:").then_some(text)
}

#[test]
fn the_sockets_of_publications_subscriptions_and_destinations_get_the_traffic_class() {
    let driver = OurDriver::start("traffic-class");
    let mut client = driver.client();
    let ports = free_ports(3);
    let at = |index: usize| format!("127.0.0.1:{}", ports[index]);
    let channel = format!(
        "aeron:udp?control={}|control-mode=dynamic|so-tos=184",
        at(0)
    );
    let _publication = client.add_publication(&channel, 1).unwrap();
    let channel = format!("aeron:udp?endpoint={}|so-tos=40", at(1));
    let _subscription = client.add_subscription(&channel, 1).unwrap();
    let manual = client.add_subscription("aeron:udp?control-mode=manual|so-tos=32", 1);
    let manual = manual.unwrap();
    let added = manual.async_add_destination(&format!("aeron:udp?endpoint={}", at(2)));
    client.wait(added.unwrap()).unwrap();
    for (port, class) in ports.into_iter().zip(["tos:0xb8", "tos:0x28", "tos:0x20"]) {
        let Some(socket) = describe(port) else {
            return left_out("`ss --tos` is not available");
        };
        assert!(socket.contains(class), "{socket}");
    }
}

#[test]
fn a_channel_cannot_change_the_traffic_class_of_an_existing_endpoint() {
    let mut world = World::new(Settings::seeded(1), 1, |_| {});
    let aeron = world.drivers[0].aeron.clone();
    for (port, first, existing) in [(20_000, "|so-tos=8", "8"), (20_001, "", "OS default")] {
        let plain = format!("aeron:udp?endpoint=10.0.0.1:{port}");
        let first = format!("{plain}{first}");
        let _sharing = [&first, &first, &plain]
            .map(|channel| (world.publish(0, channel, 1), world.subscribe(0, channel, 1)));
        let other = format!("{plain}|so-tos=16");
        let expected = format!("so-tos=16 does not match existing value of {existing}: ");
        let mut publication = aeron.async_add_publication(&other, 2).unwrap();
        let refusal = world.until("a refusal", |_| publication.poll().transpose());
        assert!(refusal.is_err_and(|error| error.to_string().contains(&expected)));
        let subscription = aeron.async_add_subscription(&other, 2, ImageHandlers::default());
        let mut subscription = subscription.unwrap();
        let refusal = world.until("a refusal", |_| subscription.poll().transpose());
        assert!(refusal.is_err_and(|error| error.to_string().contains(&expected)));
    }
}
