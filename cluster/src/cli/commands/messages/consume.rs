//! The `taranis consume` command.

use std::process::ExitCode;

use clap::Args;
use taranis_runtime::clock::Now;

use super::{Format, Hint, output::Output};
use crate::{
    cli::client::{Connection, SessionFlags},
    client::{ClusterClient, ClusterError, Consumer, Cursor},
    node::NodeError,
    program::number,
};

/// How long the members have to say where their output begins.
const OLDEST_TIMEOUT_NS: i64 = 2_000_000_000;

/// Print a clustered service's output stream, one message per line, until Ctrl-C.
///
/// It catches up, continues live, and moves to another member if one fails. The endpoints need
/// their IDs. Without any, the cluster is 0=localhost:9002.
///
/// A pipe or a file gets the bytes unchanged. On a terminal, unprintable bytes are escaped.
#[derive(Debug, Args)]
#[command(after_help = "Example: taranis consume --endpoints 0=localhost:9002 --cursors --count 3")]
pub(crate) struct Consume {
    /// Print the messages after this cursor. Default: all that the members still have.
    #[arg(long, value_name = "CURSOR")]
    from: Option<Cursor>,
    /// Begin each line with the cursor after its message, and a space.
    #[arg(long, conflicts_with = "raw")]
    cursors: bool,
    /// Exit after this many messages.
    #[arg(long, value_name = "N", value_parser = number::<usize>(1..=1_000_000_000_000))]
    count: Option<usize>,
    /// The member or learner to read from first. Default: the leader.
    #[arg(long, value_name = "ID", value_parser = number::<i32>(0..=i32::MAX as u64))]
    member: Option<i32>,
    /// The service whose stream is read.
    #[arg(long, value_name = "ID", default_value_t = 0, value_parser = number::<i32>(0..=9))]
    service: i32,
    #[command(flatten)]
    session: SessionFlags,
    #[command(flatten)]
    format: Format,
}

impl Consume {
    pub(crate) fn run(self) -> Result<ExitCode, NodeError> {
        let plan = self.session.plan(true)?;
        let mut context = plan.context.clone();
        // Without a cursor, nothing is missed if a member that is down has older output.
        if self.from.is_none() {
            context.request_timeout.0 = context.request_timeout.0.min(OLDEST_TIMEOUT_NS);
        }
        let client = ClusterClient::new(context).map_err(|it| plan.fault(it))?;
        let mut consumer = Consumer::new(client, self.from.unwrap_or(Cursor::START));
        if let Some(member_id) = self.member {
            consumer = consumer.with_member(member_id);
        }
        let mut consumer = consumer.with_service(self.service);
        plan.with_connection(|connection| {
            let timeout_ns = plan
                .context
                .request_timeout
                .0
                .saturating_add(OLDEST_TIMEOUT_NS);
            let printed = self.print(&mut consumer, connection, timeout_ns, &|it| plan.fault(it));
            consumer.close(Now::read());
            printed
        })
    }

    fn print(
        &self,
        consumer: &mut Consumer,
        connection: &mut Connection,
        timeout_ns: i64,
        fault: &impl Fn(String) -> NodeError,
    ) -> Result<(), NodeError> {
        let (mut output, mut left) = (Output::new(self.format), self.count.unwrap_or(usize::MAX));
        let (mut has_begun, mut served_ns) = (self.from.is_some(), Now::read().mono_ns);
        let mut hint = Hint::new(
            "waiting for the service to publish. The services of `taranis dev` never do".to_owned(),
        );
        while left > 0 && !connection.is_interrupted() {
            let now = Now::read();
            let polled = consumer.poll(connection.client.aeron(), now, |message, cursor| {
                if left > 0 {
                    if self.cursors {
                        output.begin_line(cursor);
                    }
                    output.push(message);
                    (left, has_begun) = (left - 1, true);
                }
            });
            if !output.flush()? {
                break;
            }
            match polled {
                Ok(work) => connection.pause(work)?,
                Err(ClusterError::OutputPurged { oldest, .. }) if !has_begun => {
                    consumer.seek(oldest)
                }
                Err(error) => return Err(fault(error.to_string())),
            }
            hint.on_wait(!has_begun && consumer.member_id().is_some());
            if consumer.member_id().is_some() {
                served_ns = Now::read().mono_ns;
            } else if now.mono_ns - served_ns > timeout_ns {
                return Err(fault(format!(
                    "no member has answered for {} s. Check the endpoints, that the cluster has a \
                     leader, and that the members can reach this machine",
                    timeout_ns / 1_000_000_000
                )));
            }
        }
        Ok(())
    }
}
