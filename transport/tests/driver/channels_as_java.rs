//! Compares which channels our driver and a Java driver accept (04 §1.4, §1.8).

use taranis_runtime::testing::{FreshDir, free_ports};
use taranis_transport::client::{Client, Context, Handlers};

use crate::{beside_java::java_driver, harness::OurDriver};

const STREAM: i32 = 50;

/// The options of a channel, and whether a publication and a subscription may have them.
const UDP: &[(&str, [bool; 2])] = &[
    ("stream-id=50", [true, true]),
    ("stream-id=51", [false, true]),
    ("stream-id=x", [false, true]),
    ("fc=min", [false, true]),
    ("fc=max", [false, true]),
    ("fc=min|group=true", [false, true]),
    ("init-term-id=1", [false, false]),
    ("term-id=1|term-offset=0", [false, false]),
    ("init-term-id=1|term-id=1|term-offset=32", [true, true]),
    ("init-term-id=1|term-id=1|term-offset=33", [false, false]),
    ("init-term-id=1|term-id=1|term-offset=-32", [false, false]),
    ("init-term-id=2|term-id=1|term-offset=0", [false, false]),
    ("init-term-id=1|term-id=1|term-offset=131072", [false, true]),
    ("session-id=tag:7", [true, false]),
    ("session-id=tag:7|mtu=2k", [false, false]),
    ("session-id=tag:7|term-length=128k", [false, false]),
    ("session-id=tag:8", [false, false]),
    ("mtu=1400", [false, true]),
    ("mtu=16k", [false, true]),
    ("pub-wnd=64k", [false, true]),
    ("max-resend=0", [false, true]),
    ("control-mode=dynamic", [false, false]),
];
const IPC: &[(&str, [bool; 2])] = &[
    ("stream-id=50", [true, true]),
    ("stream-id=51", [false, true]),
    ("fc=min", [true, true]),
    ("init-term-id=1", [false, false]),
    ("init-term-id=1|term-id=1|term-offset=33", [false, false]),
];

/// Returns the rows of the tables from which the driver of this client differs.
fn differences(mut client: Client) -> Vec<String> {
    let udp = || {
        let port = free_ports(1)[0];
        format!("aeron:udp?endpoint=127.0.0.1:{port}|linger=0")
    };
    let tagged = format!("{}|term-length=64k|tags=6,7", udp());
    let _tagged = client.add_publication(&tagged, STREAM + 1).unwrap();
    let udp = UDP.iter().map(|row| (udp(), row));
    let ipc = IPC.iter().map(|row| ("aeron:ipc?linger=0".to_owned(), row));
    let differ = udp.chain(ipc).filter_map(|(base, (options, expected))| {
        let terms = if options.contains("term-length") {
            ""
        } else {
            "|term-length=64k"
        };
        let channel = format!("{base}{terms}|{options}");
        let is_published = client.add_exclusive_publication(&channel, STREAM).is_ok();
        let found = [
            is_published,
            client.add_subscription(&channel, STREAM).is_ok(),
        ];
        (found != *expected).then(|| format!("{channel}: {found:?}"))
    });
    differ.collect()
}

#[test]
fn our_driver_refuses_contradictory_channels() {
    let driver = OurDriver::start("contradictory-channels");
    assert_eq!(differences(driver.client()), [""; 0]);
}

#[test]
fn a_java_driver_refuses_the_same_channels() {
    let fresh = FreshDir::in_shm("java-channels");
    let Some(_java) = java_driver(&fresh) else {
        return;
    };
    let client = Client::launch(Context::new(fresh.join("driver")), Handlers::default());
    assert_eq!(differences(client.unwrap()), [""; 0]);
}
