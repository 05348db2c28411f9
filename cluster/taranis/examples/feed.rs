// A feed of numbered ticks that is recorded in ./recordings, and a reader that may join it at any time.
// Each command is a process, and can be killed and started again:
//
//   feed archive
//   feed publish HOST:PORT
//   feed read HOST:PORT [CURSOR]
use std::{env, error::Error, thread, time::Duration};

use taranis::archive::{Archive, ArchiveContext, SourceLocation};
use taranis::archive::{PersistentContext, PersistentSubscription, StartFrom};
use taranis::node::{NodeBuilder, NodeSettings};
use taranis::{IdleStrategy, Now, client::SharedClient};

const STREAM_ID: i32 = 1001;

type Outcome = Result<(), Box<dyn Error>>;

fn main() -> Outcome {
    run(&env::args().skip(1).collect::<Vec<_>>())
}

fn run(arguments: &[String]) -> Outcome {
    match Vec::from_iter(arguments.iter().map(String::as_str))[..] {
        ["archive"] => archive(),
        ["publish", control] => publish(control),
        ["read", control] => read(control, StartFrom::Start),
        ["read", control, cursor] => read(control, StartFrom::Cursor(cursor.parse()?)),
        _ => Err("expected archive, publish HOST:PORT, or read HOST:PORT [CURSOR]".into()),
    }
}

fn archive() -> Outcome {
    let settings = NodeSettings::default().with_archive_dir("recordings");
    let settings = settings.with_env()?;
    let mut builder = NodeBuilder::new()?;
    builder.add_driver(&settings)?;
    builder.add_archive(&settings)?;
    let server = builder.run(&settings.process)?;
    println!("the archive runs");
    println!("ended by {}", server.wait()?.why);
    Ok(())
}

fn publish(control: &str) -> Outcome {
    let client = SharedClient::from_env()?;
    let mut archive = Archive::with_client(&client, ArchiveContext::default())?;
    let channel = format!("aeron:udp?control={control}|control-mode=dynamic|term-length=1m");
    let mut ticks =
        archive.add_recorded_publication("ticks", &channel, STREAM_ID, SourceLocation::Local)?;
    let last = archive.last_message("ticks", STREAM_ID, "aeron:ipc", 1003)?;
    let first = last.map_or(0, |message| tick_of(&message) + 1);
    archive.close();

    println!("publishing from tick {first}");
    for tick in first.. {
        ticks.offer_within(Duration::from_secs(30), &tick.to_le_bytes())?;
        thread::park_timeout(Duration::from_millis(1));
    }
    Ok(())
}

fn read(control: &str, start: StartFrom) -> Outcome {
    let client = SharedClient::from_env()?;
    let context = PersistentContext {
        archive: ArchiveContext::default(),
        recording_id: 0, // The search for the name starts here.
        start,
        live_channel: format!("aeron:udp?endpoint=127.0.0.1:0|control={control}"),
        live_stream_id: STREAM_ID,
        replay_channel: "aeron:ipc".to_owned(),
        replay_stream_id: 1002,
    };
    let ticks = PersistentSubscription::named(client.aeron(), "ticks", context)?;
    let mut ticks = ticks.with_listener(|event| println!("{event:?}"));
    let mut idle = IdleStrategy::BACKOFF;
    loop {
        let mut tick = None;
        idle.pause(ticks.poll(Now::read(), 1, |it| tick = Some(tick_of(it.payload)))?);
        if let Some((tick, cursor)) = tick.zip(ticks.cursor()) {
            println!("tick {tick} ends at {cursor}");
        }
    }
}

fn tick_of(message: &[u8]) -> i64 {
    i64::from_le_bytes(message.try_into().unwrap_or_default())
}
