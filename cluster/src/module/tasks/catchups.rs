//! The leader's catch-up replays, which send followers the part of the log that they have missed
//! (09 §13.6).

use taranis_archive::client::Replay;
use taranis_runtime::retry_backoff::RetryBackoff;

use crate::module::{
    channels,
    error::ModuleError,
    node::Node,
    orders::{Kind, Order},
};

/// The backoff after the archive has refused or lost a replay.
const BACKOFF: RetryBackoff = RetryBackoff::new(100_000_000, 500_000_000);

/// The leader's catch-up replays, at most one per follower.
#[derive(Debug, Default)]
pub(in crate::module) struct Catchups(Vec<Catchup>);

#[derive(Debug)]
struct Catchup {
    member: i32,
    channel: String,
    position: i64,
    order: Order,
    backoff: RetryBackoff,
    /// When the follower requested the replay. A failed replay is retried for one heartbeat timeout
    /// from then, after which the follower requests another.
    asked_ns: i64,
}

impl Catchups {
    /// Starts a replay from `position` to a member's endpoint, replacing any earlier one.
    pub(in crate::module) fn start(
        &mut self,
        node: &Node,
        (member, endpoint): (i32, &str),
        position: i64,
    ) -> Result<(), ModuleError> {
        self.stop(member);
        let template = &node.context.follower_catchup_channel;
        let session_id = node.log.session_id;
        self.0.push(Catchup {
            member,
            channel: channels::catchup_replay(template, endpoint, session_id, member)?,
            position,
            order: Order::new(Kind::Replay),
            backoff: BACKOFF,
            asked_ns: node.now.mono_ns,
        });
        Ok(())
    }

    /// Stops the replay to a member.
    pub(in crate::module) fn stop(&mut self, member: i32) {
        self.0.retain(|catchup| catchup.member != member);
    }

    /// Stops all catch-up replays.
    pub(in crate::module) fn stop_all(&mut self) {
        self.0.clear();
    }

    /// Starts the replays, and repeats one that fails while its follower still waits for it. For
    /// example, the driver refuses a replay while it closes the previous one to the same endpoint.
    pub(in crate::module) fn poll(&mut self, node: &mut Node) {
        let now_ns = node.now.mono_ns;
        let timeout_ns = node.context.leader_heartbeat_timeout.0;
        self.0.retain_mut(|catchup| match catchup.poll(node) {
            Ok(()) => true,
            Err(error) if now_ns - catchup.asked_ns < timeout_ns => {
                let (member, follower) = (node.own.id, catchup.member);
                tracing::info!(member, follower, "retrying a catch-up replay: {error}");
                catchup.order = Order::new(Kind::Replay);
                catchup.backoff.failed(now_ns);
                true
            }
            Err(error) => {
                node.report(error);
                false
            }
        });
    }
}

impl Catchup {
    fn poll(&mut self, node: &mut Node) -> Result<(), ModuleError> {
        if !self.backoff.is_due(node.now.mono_ns) {
            return Ok(());
        }
        let replay = Replay {
            recording_id: node.recording.id().unwrap_or(-1),
            position: self.position,
            length: i64::MAX,
            channel: &self.channel,
            stream_id: node.context.log_stream_id,
            limit_counter_id: None,
        };
        node.archive
            .start(&mut self.order, |session| session.replay(&replay))?;
        Ok(())
    }
}
