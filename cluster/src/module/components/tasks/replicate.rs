//! The task that copies an earlier term from the leader's archive (09 §13.5).

use taranis_archive::codecs::RecordingSignal;

use super::{Polled, Progress, TaskNeeds};
use crate::{
    archive_ops::{
        orders::{Kind, Order},
        replication::Origin,
    },
    consensus::protocol::Outcome,
    module::error::ModuleError,
};

/// A task in which the local archive replicates the leader's log recording up to a position.
#[derive(Debug)]
pub(crate) struct Replicate {
    leader: i32,
    recording_id: i64,
    to: i64,
    origin: Option<Box<Origin>>,
    order: Order,
    has_ended: bool,
    has_stopped: bool,
}

impl Replicate {
    pub(crate) fn new(leader: i32, recording_id: i64, to: i64) -> Self {
        Self {
            leader,
            recording_id,
            to,
            origin: None,
            order: Order::new(Kind::Replication),
            has_ended: false,
            has_stopped: false,
        }
    }

    pub(super) fn poll(&mut self, needs: &mut TaskNeeds<'_>) -> Polled {
        // The archive's recording signals may arrive together with its response to the replication
        // request, so handle both in the same duty cycle.
        let Some(replication_id) = self.ask(needs)? else {
            return Ok(Progress::Pending);
        };
        let signals = needs.archive.take_signals_of(replication_id, self.leader);
        let had_none = needs.recording.id().is_none();
        for signal in signals {
            // A new copy begins where the source does, which an application may just have purged.
            if signal.signal == RecordingSignal::Replicate && signal.position > needs.log.applied()
            {
                drop(needs.store.lease(signal.recording_id));
                return Err(ModuleError::NotCopied {
                    leader: self.leader,
                    recording_id: self.recording_id,
                    what: "would lack the start of the log, which has been purged",
                });
            }
            if signal.recording_id >= 0 {
                needs
                    .recording
                    .attach_to(needs.aeron.counters(), signal.recording_id);
            }
            match signal.signal {
                RecordingSignal::ReplicateEnd => self.has_ended = true,
                RecordingSignal::Stop => {
                    needs.recording.stopped_at(signal.position);
                    self.has_stopped = true;
                }
                _ => {}
            }
        }
        if let Some(recording_id) = needs.recording.id().filter(|_| had_none) {
            return Ok(Progress::Intermediate(Outcome::Joined { recording_id }));
        }
        if self.has_ended && self.has_stopped {
            return Ok(Progress::Done(Outcome::Replicated));
        }
        Ok(Progress::Pending)
    }

    fn ask(&mut self, needs: &mut TaskNeeds<'_>) -> Result<Option<i64>, ModuleError> {
        if self.origin.is_none()
            && needs.may_record()
            && let Some(leader) = needs.members.get(self.leader)
        {
            let origin = Origin::of(leader, needs.context, needs.login, needs.archive)?;
            self.origin = Some(Box::new(origin));
        }
        let Some(origin) = &self.origin else {
            return Ok(None);
        };
        let own = needs.recording.id();
        Ok(origin.ask(
            &mut self.order,
            self.recording_id,
            self.to,
            own,
            needs.archive,
        )?)
    }
}
