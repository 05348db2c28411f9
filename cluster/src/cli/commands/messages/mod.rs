//! The `taranis pub`, `sub`, `request` and `consume` commands, which send and receive messages from a
//! shell.

mod consume;
mod input;
mod output;
mod publish;
mod request;
mod subscribe;

use std::{
    fmt::Display,
    io::{self, IsTerminal as _},
};

use crate::{cli::commands::CLI, node::NodeError};
use clap::Args;
pub(crate) use consume::Consume;
pub(crate) use publish::Publish;
pub(crate) use request::Request;
pub(crate) use subscribe::Subscribe;
use taranis_runtime::clock::Now;
use taranis_transport::uri::ChannelUri;

/// A request to the example auction: with bid 1, customer 7 offers 100.
pub(crate) const EXAMPLE_BID: &str = "010000000000000007000000000000006400000000000000";

/// A line that tells a person at a terminal why nothing has happened for two seconds.
struct Hint {
    text: Option<String>,
    since_ns: Option<i64>,
}

impl Hint {
    fn new(text: String) -> Self {
        let text = io::stderr().is_terminal().then_some(text);
        Self {
            text,
            since_ns: None,
        }
    }

    fn on_wait(&mut self, is_waiting: bool) {
        if self.text.is_some() {
            let now_ns = Now::read().mono_ns;
            self.since_ns = is_waiting.then(|| self.since_ns.unwrap_or(now_ns));
            let is_due = self.since_ns.is_some_and(|it| now_ns - it >= 2_000_000_000);
            if let Some(text) = self.text.take_if(|_| is_due) {
                CLI.print_error(&text);
            }
        }
    }

    fn dismiss(&mut self) {
        self.text = None;
    }
}

/// The flags that say how messages are written in the input and the output. By default, each is a
/// line of text.
#[derive(Clone, Copy, Debug, Args)]
struct Format {
    /// Each message is a line of hexadecimal digits.
    #[arg(long)]
    hex: bool,
    /// Messages have no separator: the output has no newlines, and any input is one message.
    #[arg(long, conflicts_with = "hex")]
    raw: bool,
}

/// The arguments that name a stream.
#[derive(Debug, Args)]
struct Stream {
    /// The channel, such as aeron:ipc or 'aeron:udp?endpoint=localhost:20121'.
    #[arg(value_parser = ChannelUri::parse)]
    channel: ChannelUri,
    /// The stream id.
    #[arg(
        long,
        value_name = "ID",
        default_value_t = 1001,
        allow_negative_numbers = true
    )]
    stream: i32,
}

impl Stream {
    /// Returns whether the two ends of the stream must use the same driver.
    fn needs_shared_driver(&self) -> bool {
        self.channel.is_ipc() || self.channel.is_spy()
    }

    /// Returns an error that names the stream.
    fn fault(&self, why: impl Display) -> NodeError {
        let stream = format!("stream {} of {}", self.stream, self.channel);
        NodeError::fault(stream, why.to_string())
    }
}
