// A late subscriber replays a UDP stream from ./recordings, and then joins it live without a gap.
use std::{error::Error, time::Duration};

use taranis::archive::{Archive, ArchiveContext, Merge, ReplayMerge, SourceLocation};
use taranis::node::{NodeBuilder, NodeSettings};
use taranis::{IdleStrategy, Now, client::SharedClient};

/// A multi-destination stream. Port 0 lets the system choose the control port.
const STREAM: &str = "aeron:udp?control=127.0.0.1:0|control-mode=dynamic|fc=min|term-length=1m";
const TIMEOUT: Duration = Duration::from_secs(30);

fn main() -> Result<(), Box<dyn Error>> {
    let settings = NodeSettings::default().with_archive_dir("recordings");
    let settings = settings.with_env()?;
    let mut builder = NodeBuilder::without_signals();
    builder.add_driver(&settings)?;
    builder.add_archive(&settings)?;
    let server = builder.run(&settings.process)?;

    // The archive records the first hundred messages, before the subscriber exists.
    let client = SharedClient::from_env()?;
    let mut archive = Archive::with_client(&client, ArchiveContext::default())?;
    let publication = client.add_publication(STREAM, 1001)?;
    let control = publication.local_socket_addresses().pop();
    let control = control.ok_or("the publication has no address")?;
    let live = format!("aeron:udp?endpoint=127.0.0.1:0|control={control}");
    archive.start_recording(&live, 1001, SourceLocation::Remote)?;
    let send = |number: u8| publication.offer_within(TIMEOUT, &[number]);
    let end = (0..100).try_fold(0, |_, number| send(number))?;
    let recording_id = archive.await_recorded(publication.session_id(), end)?;

    let replay_channel = &format!("aeron:udp?session-id={}", publication.session_id());
    let manual = format!("{replay_channel}|control-mode=manual");
    let merge = Merge {
        recording_id,
        start_position: 0,
        replay_channel,
        replay_destination: "aeron:udp?endpoint=127.0.0.1:0",
        live_destination: &live,
    };
    let mut merge = ReplayMerge::new(client.add_subscription(&manual, 1001)?, &merge, Now::read())?;

    // The second hundred messages are sent once only the live stream feeds the subscriber.
    let (mut unsent, mut received, mut idle) = (100..200, Vec::new(), IdleStrategy::BACKOFF);
    while received.len() < 200 {
        if merge.is_merged() {
            unsent.next().map(send).transpose()?;
        }
        let keep = |message: taranis::client::Fragment<'_>| received.push(message.payload[0]);
        idle.pause(merge.poll(archive.session(), Now::read(), 10, keep)?);
    }
    assert!(received.into_iter().eq(0..200));
    println!("received 100 replayed and 100 live messages in order");
    merge.close(archive.session());
    archive.close();
    drop(client);
    Ok(server.stop()?)
}
