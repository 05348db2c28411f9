//! The `taranis pub` command.

use std::{ffi::OsString, process::ExitCode};

use clap::Args;
use taranis_runtime::clock::Now;
use taranis_transport::{
    client::{ExclusivePublication, Refused},
    counters::type_id,
};

use super::{
    Format, Stream,
    input::{Input, Next},
};
use crate::{
    cli::client::{Connection, DriverFlag},
    node::NodeError,
    program::number,
};

/// Publish messages on a stream: the arguments, or else each line of standard input.
///
/// The command waits for a subscriber, and is slowed down by a slow one.
#[derive(Debug, Args)]
#[command(after_help = "Example: seq 3 | taranis pub 'aeron:udp?endpoint=localhost:20121'")]
pub(crate) struct Publish {
    #[command(flatten)]
    stream: Stream,
    /// The messages.
    #[arg(value_name = "MESSAGE")]
    messages: Vec<OsString>,
    #[command(flatten)]
    format: Format,
    #[command(flatten)]
    driver: DriverFlag,
    /// How long a message waits for a subscriber.
    #[arg(long, value_name = "SECONDS", default_value_t = 30)]
    #[arg(value_parser = number::<i64>(1..=1_000_000))]
    timeout: i64,
}

impl Publish {
    pub(crate) fn run(self) -> Result<ExitCode, NodeError> {
        let mut input = Input::open(&self.messages, self.format)?;
        let mut connection = Connection::open(&self.driver, self.stream.needs_shared_driver())?;
        let (channel, id) = (self.stream.channel.to_string(), self.stream.stream);
        let added = connection.client.add_exclusive_publication(&channel, id);
        let mut publication = added.map_err(|error| self.stream.fault(error))?;
        let sent = self.send_all(&mut input, &mut publication, &mut connection);
        // The messages before an invalid one are still delivered.
        if connection.owns_driver() && publication.position() > 0 {
            drain(publication, &mut connection)?;
        }
        sent.map(|()| ExitCode::SUCCESS)
    }

    fn send_all(
        &self,
        input: &mut Input,
        publication: &mut ExclusivePublication,
        connection: &mut Connection,
    ) -> Result<(), NodeError> {
        loop {
            match input.poll()? {
                Next::Message(message) => self.send(&message, publication, connection)?,
                Next::NotYet => connection.wait()?,
                Next::End => return Ok(()),
            }
        }
    }

    fn send(
        &self,
        message: &[u8],
        publication: &mut ExclusivePublication,
        connection: &mut Connection,
    ) -> Result<(), NodeError> {
        let max = publication.max_message_length();
        if message.len() > max {
            return Err(self.stream.fault(format!(
                "a message has {} bytes; expected at most {max}, or a larger term-length",
                message.len()
            )));
        }
        let mut connected_ns = Now::read().mono_ns;
        connection.check_signals()?;
        loop {
            match publication.offer(message) {
                Ok(_) => return connection.pause(1),
                Err(Refused::NotConnected) => {
                    if Now::read().mono_ns - connected_ns > self.timeout * 1_000_000_000 {
                        let why = format!("no subscriber within --timeout {}", self.timeout);
                        return Err(self.stream.fault(why));
                    }
                }
                Err(refused) if refused.is_temporary() => connected_ns = Now::read().mono_ns,
                Err(refused) => return Err(self.stream.fault(refused)),
            }
            connection.wait()?;
        }
    }
}

/// Closes the publication, and waits until the driver has freed it. The driver does so when it has
/// delivered everything, and no receiver can ask for a retransmission any more.
fn drain(
    mut publication: ExclusivePublication,
    connection: &mut Connection,
) -> Result<(), NodeError> {
    let id = publication.registration_id();
    publication.close();
    let counters = connection.client.aeron().counters().clone();
    while counters.find(type_id::PUBLISHER_LIMIT, id).is_some() {
        connection.wait()?;
    }
    Ok(())
}
