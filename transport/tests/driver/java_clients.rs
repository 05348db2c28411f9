//! Tests of Java clients on our driver, with every byte verified at the receiving end (spec 03,
//! 04).

use crate::{
    harness::{OurDriver, answer, java_client, until},
    rows::{InteropRun, SEED},
};

const PEER: &str = "java-client-on-our-driver";
const IPC: &str = "aeron:ipc?term-length=1m";
pub(crate) const UDP: &str = "aeron:udp?endpoint=127.0.0.1:0|term-length=1m";
/// A multi-destination channel in manual control mode. With the two destinations in `TWO_WAYS`,
/// each datagram travels over two paths.
const MANUAL: &str = "aeron:udp?control-mode=manual|term-length=1m";
const TWO_DESTINATIONS: &str = "aeron:udp?endpoint=127.0.0.1:0,aeron:udp?endpoint=127.0.0.1:0";

#[test]
fn java_to_ours_over_ipc_on_our_driver() {
    Ends::on(&OurDriver::start("java-to-ours")).java_to_ours("ipc", IPC);
}

#[test]
fn java_to_ours_over_udp_on_our_driver() {
    Ends::on(&OurDriver::start("java-to-ours-udp")).java_to_ours("udp", UDP);
}

#[test]
fn ours_to_java_over_ipc_on_our_driver() {
    Ends::on(&OurDriver::start("ours-to-java")).ours_to_java("ipc", IPC);
}

#[test]
fn ours_to_java_over_udp_on_our_driver() {
    Ends::on(&OurDriver::start("ours-to-java-udp")).ours_to_java("udp", UDP);
}

#[test]
#[ignore = "long"]
fn java_to_java_over_udp_on_our_driver() {
    Ends::on(&OurDriver::start("java-to-java")).java_to_java();
}

/// The Java client can add both send and receive destinations (04 §2.12).
#[test]
fn java_to_java_over_two_destinations_on_our_driver() {
    Ends::on(&OurDriver::start("java-two-ways")).java_to_java_over_two_destinations();
}

/// The drivers of a run's publisher and subscriber. Each run returns its number of bytes, or `None`
/// if there is no Java.
pub(crate) struct Ends<'a> {
    /// The name of the peer in the run's row.
    pub(crate) peer: &'static str,
    pub(crate) from: &'a OurDriver,
    pub(crate) to: &'a OurDriver,
}

impl<'a> Ends<'a> {
    fn on(driver: &'a OurDriver) -> Self {
        Self {
            peer: PEER,
            from: driver,
            to: driver,
        }
    }

    pub(crate) fn java_to_java(&self) -> Option<u64> {
        let row = InteropRun::begin(u32::MAX);
        let subscribe = format!("subscribe {UDP} 1001 {} {SEED}", row.count);
        let publish = |channel: &str| format!("publish {channel} 1001 {} {SEED}", row.count);
        let bytes = self.between_java_clients(&subscribe, publish)?;
        row.end(self.peer, "java-to-java", "udp", bytes);
        Some(bytes)
    }

    pub(crate) fn java_to_java_over_two_destinations(&self) -> Option<u64> {
        let row = InteropRun::begin(10_000);
        let count = row.count;
        let subscribe = format!("subscribe {MANUAL} 1001 {count} {SEED} {TWO_DESTINATIONS}");
        let publish =
            |destinations: &str| format!("publish {MANUAL} 1001 {count} {SEED} {destinations}");
        let bytes = self.between_java_clients(&subscribe, publish)?;
        row.end(self.peer, "java-to-java-two-ways", "udp", bytes);
        Some(bytes)
    }

    /// Sends a stream from one Java client to another. `publish` builds the publisher's command
    /// from the subscriber's reply.
    fn between_java_clients(
        &self,
        subscribe: &str,
        publish: impl Fn(&str) -> String,
    ) -> Option<u64> {
        let mut subscriber = java_client(&self.to.dir)?;
        let mut publisher = java_client(&self.from.dir)?;
        subscriber.send(subscribe).unwrap();
        let subscribed = answer(&mut subscriber, "SUBSCRIBED");
        publisher.send(&publish(&subscribed)).unwrap();
        let published = answer(&mut publisher, "PUBLISHED");
        assert_eq!(answer(&mut subscriber, "RECEIVED"), published);
        let bytes = published.split(' ').next_back().unwrap();
        Some(bytes.parse().unwrap())
    }

    pub(crate) fn java_to_ours(&self, transport: &str, channel: &str) -> Option<u64> {
        let row = InteropRun::begin(u32::MAX);
        let mut java = java_client(&self.from.dir)?;
        let mut client = self.to.client();
        let mut subscription = client.add_subscription(channel, 1002).unwrap();
        let channel = until("the channel is active", || {
            subscription.try_resolve_channel_endpoint_port()
        });
        let count = row.count;
        java.send(&format!("publish {channel} 1002 {count} {SEED}"))
            .unwrap();
        let bytes = row.read(&mut subscription);
        assert_eq!(answer(&mut java, "PUBLISHED"), format!("{count} {bytes}"));
        row.end(self.peer, "java-to-ours", transport, bytes);
        Some(bytes)
    }

    pub(crate) fn ours_to_java(&self, transport: &str, channel: &str) -> Option<u64> {
        let row = InteropRun::begin(u32::MAX);
        let mut java = java_client(&self.to.dir)?;
        let mut client = self.from.client();
        let count = row.count;
        java.send(&format!("subscribe {channel} 1003 {count} {SEED}"))
            .unwrap();
        let channel = answer(&mut java, "SUBSCRIBED");
        let publication = client.add_publication(&channel, 1003).unwrap();
        let bytes = row.send(|message| publication.offer(message));
        assert_eq!(answer(&mut java, "RECEIVED"), format!("{count} {bytes}"));
        row.end(self.peer, "ours-to-java", transport, bytes);
        Some(bytes)
    }
}
