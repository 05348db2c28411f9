//! The leader's catch-up replays, which send followers the part of the log that they have missed
//! (09 §13.6).

use std::collections::BTreeMap;

use taranis_archive::client::Replay;
use taranis_runtime::retry_backoff::RetryBackoff;

use crate::{
    archive_ops::orders::{Kind, Order},
    consensus::protocol::Effect,
    module::{
        channels,
        component::{Component, Due, needs},
        error::ModuleError,
        events::Event,
    },
};

/// The backoff after the archive has refused or lost a replay.
const BACKOFF: RetryBackoff = RetryBackoff::new(100_000_000, 500_000_000);

needs! {
    struct CatchupsNeeds;
    mut: archive, faults;
    ref: context, own, members, recording, log, now;
}

/// The leader's catch-up replays, at most one per follower.
#[derive(Debug, Default)]
pub(crate) struct Catchups {
    replays: Vec<Catchup>,
    /// The endpoints of the followers that have requested a catch-up, by member id.
    endpoints: BTreeMap<i32, String>,
}

#[derive(Debug)]
struct Catchup {
    member: i32,
    channel: String,
    position: i64,
    order: Order,
    backoff: RetryBackoff,
    /// When the follower requested the replay. A failed replay is retried for one heartbeat timeout
    /// from then, after which the follower requests another.
    requested_ns: i64,
}

impl Component for Catchups {
    type Needs<'a> = CatchupsNeeds<'a>;

    #[inline]
    fn due(&self, needs: &CatchupsNeeds<'_>) -> Due {
        let is_running = |catchup: &Catchup| needs.archive.is_running(&catchup.order);
        Due::busy_if(!self.replays.iter().all(is_running))
    }

    /// Starts the replays, and repeats one that fails while its follower still waits for it. For
    /// example, the driver refuses a replay while it closes the previous one to the same endpoint.
    fn poll(&mut self, needs: &mut CatchupsNeeds<'_>) -> Result<usize, ModuleError> {
        let now_ns = needs.now.mono_ns;
        let timeout_ns = needs.context.leader_heartbeat_timeout.0;
        let mut failed = 0;
        self.replays.retain_mut(|catchup| {
            let Err(error) = catchup.poll(needs) else {
                return true;
            };
            failed += 1;
            if now_ns - catchup.requested_ns >= timeout_ns {
                needs.faults.report(error);
                return false;
            }
            let (member, follower) = (needs.own.id, catchup.member);
            tracing::info!(member, follower, "retrying a catch-up replay: {error}");
            catchup.order = Order::new(Kind::Replay);
            catchup.backoff.failed(now_ns);
            true
        });
        Ok(failed)
    }

    fn on_election(&mut self, _: i64, _: &mut CatchupsNeeds<'_>) {
        self.replays.clear();
    }

    fn on_event(
        &mut self,
        event: &Event<'_>,
        needs: &mut CatchupsNeeds<'_>,
    ) -> Result<(), ModuleError> {
        match *event {
            Event::CatchupEndpoint {
                member,
                ref endpoint,
            } if needs.members.get(member).is_some() => {
                self.endpoints.insert(member, endpoint.clone());
            }
            Event::Effect(Effect::StartCatchup { member, position }) => {
                let started = self.start(needs, member, position);
                needs.faults.check(started);
            }
            Event::Effect(Effect::StopCatchup { member }) => {
                self.replays.retain(|catchup| catchup.member != member);
            }
            _ => {}
        }
        Ok(())
    }
}

impl Catchups {
    /// Starts a replay from `position` to a member's endpoint, replacing any earlier one.
    fn start(
        &mut self,
        needs: &CatchupsNeeds<'_>,
        member: i32,
        position: i64,
    ) -> Result<(), ModuleError> {
        let Some(endpoint) = self.endpoints.get(&member) else {
            return Ok(());
        };
        self.replays.retain(|catchup| catchup.member != member);
        let session_id = needs.log.session_id();
        self.replays.push(Catchup {
            member,
            channel: channels::catchup_replay(needs.context, endpoint, session_id, member)?,
            position,
            order: Order::new(Kind::Replay),
            backoff: BACKOFF,
            requested_ns: needs.now.mono_ns,
        });
        Ok(())
    }
}

impl Catchup {
    fn poll(&mut self, needs: &mut CatchupsNeeds<'_>) -> Result<(), ModuleError> {
        if !self.backoff.is_due(needs.now.mono_ns) {
            return Ok(());
        }
        let replay = Replay {
            recording_id: needs.recording.id().unwrap_or(-1),
            position: self.position,
            length: i64::MAX,
            channel: &self.channel,
            stream_id: needs.context.log_stream_id,
            limit_counter_id: None,
        };
        needs
            .archive
            .start(&mut self.order, |session| session.replay(&replay))?;
        Ok(())
    }
}
