//! What `load` sends, and how it finds the request that a reply belongs to.

use taranis_cluster::{admin::output::grouped, cli::client::Reply};

use super::{
    pairing::{Pairing, Surplus},
    requests::Requests,
};
use crate::{
    error::BenchError,
    wire::{self, Message},
};

const NO_ECHO: &str = "The cluster's service must return each message, as that of `taranis node --echo` \
    does. For another service, use --requests";
const NOT_ONCE: &str = "The cluster's service must answer each request once and in order, and send \
    nothing else. For another service, use the library `taranis_bench::load`";

pub(super) enum Workload {
    /// Numbered messages of one size, which the service returns.
    Echo { message: Message, size: usize },
    /// The requests of a file, which the service answers in order.
    File { requests: Requests, order: Pairing },
}

impl Workload {
    pub(super) fn echo(size: usize) -> Self {
        let message = Message::of(size);
        Self::Echo { message, size }
    }

    pub(super) fn file(requests: Requests) -> Self {
        let order = Pairing::default();
        Self::File { requests, order }
    }

    /// Returns the heading of the table.
    pub(super) fn heading(&self, burst: u64) -> String {
        let (what, end) = match self {
            Self::Echo { size, .. } => {
                let size = grouped(*size as u64);
                (format!("Messages of {size} bytes"), "echo")
            }
            Self::File { requests, .. } => (requests.summary(), "reply"),
        };
        let burst = grouped(burst);
        format!("{what} in bursts of {burst}, timed from their scheduled time to their {end}:\n\n")
    }

    /// Returns the error for a service that does not behave as this workload needs.
    pub(super) fn unsuitable(&self, symptom: &str) -> BenchError {
        let rule = match self {
            Self::Echo { .. } => NO_ECHO,
            Self::File { .. } => NOT_ONCE,
        };
        BenchError::Failed(format!("{symptom}. {rule}"))
    }

    /// Fails if a request is longer than `max`, unless that is 0 for an unknown limit.
    pub(super) fn check_length(&self, max: usize) -> Result<(), BenchError> {
        let (length, what) = match self {
            Self::Echo { size, .. } => (*size, format!("--size {size}:")),
            Self::File { requests, .. } => {
                let (line, length) = (requests.longest().line, requests.longest().bytes.len());
                (
                    length,
                    format!("--requests: line {line} has {length} bytes;"),
                )
            }
        };
        if !(1..length).contains(&max) {
            return Ok(());
        }
        Err(BenchError::Settings(format!(
            "{what} expected at most {max}, which is the limit of the ingress channel's term length"
        )))
    }

    pub(super) fn request(&mut self, number: u64) -> &[u8] {
        match self {
            Self::Echo { message, .. } => message.write(number, 0),
            Self::File { requests, .. } => &requests.get(number).bytes,
        }
    }

    pub(super) fn on_sent(&mut self, number: u64, term_id: i64) {
        if let Self::File { order, .. } = self {
            order.on_sent(number, term_id);
        }
    }

    /// Returns the number of the request that a reply belongs to, unless that has been given up.
    /// `sent` is the number of requests so far.
    pub(super) fn pair(
        &mut self,
        reply: Reply<'_>,
        term_id: i64,
        sent: u64,
    ) -> Result<Option<u64>, BenchError> {
        let symptom = match (&mut *self, reply) {
            (_, Reply::Dropped(why)) => return Err(BenchError::Failed(why.to_owned())),
            (Self::File { order, .. }, _) => match order.on_reply(term_id) {
                Ok(number) => return Ok(number),
                Err(Surplus) => "a reply arrived while no request awaited one".to_owned(),
            },
            (Self::Echo { message, .. }, Reply::Response(echo)) => match wire::read(echo) {
                Some((number, _)) if number < sent && echo == message.write(number, 0) => {
                    return Ok(Some(number));
                }
                _ => format!(
                    "a response of {} bytes differs from every message",
                    echo.len()
                ),
            },
            (Self::Echo { .. }, Reply::Rejection(why)) => format!("a message was rejected: {why}"),
        };
        Err(self.unsuitable(&symptom))
    }

    /// Fails at the end of a rate if replies are missing that no failover explains. The pairs of that
    /// rate may then be wrong, and those of the next one would be.
    pub(super) fn check_complete(&self, term_id: i64) -> Result<(), BenchError> {
        match self {
            Self::File { order, .. } if order.awaited(term_id) > 0 => {
                Err(self.unsuitable(&format!(
                    "the same leader has left {} of the requests without a reply, so the last rate's \
                     latencies may be too high",
                    grouped(order.awaited(term_id))
                )))
            }
            _ => Ok(()),
        }
    }
}
