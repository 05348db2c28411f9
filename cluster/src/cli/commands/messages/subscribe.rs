//! The `taranis sub` command.

use std::process::ExitCode;

use clap::Args;

use super::{Format, Stream, output::Output};
use crate::{
    cli::client::{Connection, DriverFlag},
    node::NodeError,
    program::number,
};

/// The most fragments that are read between two writes.
const FRAGMENT_LIMIT: usize = 256;

/// Print the messages of a stream, one per line, until Ctrl-C.
///
/// A pipe or a file gets the bytes unchanged. On a terminal, unprintable bytes are escaped.
#[derive(Debug, Args)]
#[command(after_help = "Example: taranis sub 'aeron:udp?endpoint=localhost:20121' --count 3")]
pub(crate) struct Subscribe {
    #[command(flatten)]
    stream: Stream,
    /// Exit after this many messages.
    #[arg(long, value_name = "N", value_parser = number::<usize>(1..=1_000_000_000_000))]
    count: Option<usize>,
    #[command(flatten)]
    format: Format,
    #[command(flatten)]
    driver: DriverFlag,
}

impl Subscribe {
    pub(crate) fn run(self) -> Result<ExitCode, NodeError> {
        let mut connection = Connection::open(&self.driver, self.stream.needs_shared_driver())?;
        let (channel, id) = (self.stream.channel.to_string(), self.stream.stream);
        let added = connection.client.add_subscription(&channel, id);
        let mut subscription = added.map_err(|error| self.stream.fault(error))?;
        let mut output = Output::new(self.format);
        let mut left = self.count.unwrap_or(usize::MAX);
        while left > 0 && !connection.is_interrupted() {
            let work = subscription.poll(left.min(FRAGMENT_LIMIT), |message| {
                output.push(message.payload);
                left -= 1;
            });
            if work > 0 && !output.flush()? {
                break;
            }
            connection.pause(work)?;
        }
        Ok(ExitCode::SUCCESS)
    }
}
