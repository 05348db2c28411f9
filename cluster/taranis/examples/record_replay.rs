// Records a stream into ./recordings, and reads it back.
use std::{error::Error, time::Duration};

use taranis::archive::{Archive, ArchiveContext, Replay, SourceLocation};
use taranis::node::{NodeBuilder, NodeSettings};
use taranis::{IdleStrategy, client::SharedClient};

fn main() -> Result<(), Box<dyn Error>> {
    let settings = NodeSettings::default().with_archive_dir("recordings");
    let settings = settings.with_env()?;
    let mut builder = NodeBuilder::without_signals();
    builder.add_driver(&settings)?;
    builder.add_archive(&settings)?;
    let server = builder.run(&settings.process)?;

    let client = SharedClient::from_env()?;
    let mut archive = Archive::with_client(&client, ArchiveContext::default())?;
    archive.start_recording("aeron:ipc", 1001, SourceLocation::Local)?;
    let publication = client.add_publication("aeron:ipc?term-length=1m", 1001)?;
    let end = publication.offer_within(Duration::from_secs(10), b"for the record")?;
    let recording_id = archive.await_recorded(publication.session_id(), end)?;

    let mut replay = archive.replay(&Replay::new(recording_id, "aeron:ipc", 1002))?;
    let (mut replayed, mut idle) = (Vec::new(), IdleStrategy::BACKOFF);
    while replayed.is_empty() {
        idle.pause(replay.poll(1, |message| replayed = message.payload.to_vec()));
    }
    println!("recording {recording_id}: {}", replayed.escape_ascii());
    archive.close();
    drop(client);
    Ok(server.stop()?)
}
