// Sends a message through an embedded driver. With an external driver, only the client is needed.
use std::{error::Error, time::Duration};

use taranis::node::{NodeBuilder, NodeSettings};
use taranis::{Bytes, IdleStrategy, client::SharedClient};

fn main() -> Result<(), Box<dyn Error>> {
    let settings = NodeSettings::default().with_term_length(Bytes(1 << 20));
    let settings = settings.with_env()?;
    let mut builder = NodeBuilder::without_signals();
    builder.add_driver(&settings)?;
    let driver = builder.run(&settings.process)?;

    let client = SharedClient::from_env()?;
    let mut subscription = client.add_subscription("aeron:ipc", 1001)?;
    let publication = client.add_publication("aeron:ipc", 1001)?;
    publication.offer_within(Duration::from_secs(10), b"hello")?;

    let (mut received, mut idle) = (Vec::new(), IdleStrategy::BACKOFF);
    while received.is_empty() {
        idle.pause(subscription.poll(1, |message| received = message.payload.to_vec()));
    }
    println!("received {}", received.escape_ascii());
    drop(client);
    Ok(driver.stop()?)
}
