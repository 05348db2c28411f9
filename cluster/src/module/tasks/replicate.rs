//! The task that copies an earlier term from the leader's archive (09 §13.5).

use taranis_archive::codecs::RecordingSignal;

use super::{Polled, Progress};
use crate::{
    archive_ops::{
        orders::{Kind, Order},
        replication::Origin,
    },
    consensus::election::Outcome,
    module::{error::ModuleError, node::Node},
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

    pub(super) fn poll(&mut self, node: &mut Node) -> Polled {
        // The archive's recording signals may arrive together with its response to the replication
        // request, so handle both in the same duty cycle.
        let Some(replication_id) = self.ask(node)? else {
            return Ok(Progress::Pending);
        };
        let signals: Vec<_> = node
            .signals
            .extract_if(.., |signal| signal.correlation_id == replication_id)
            .collect();
        let had_none = node.recording.id().is_none();
        for signal in signals {
            node.archive.ways.on_signal(self.leader, &signal);
            if signal.recording_id >= 0 {
                node.recording
                    .attach_to(node.aeron.counters(), signal.recording_id);
            }
            match signal.signal {
                RecordingSignal::ReplicateEnd => self.has_ended = true,
                RecordingSignal::Stop => {
                    node.recording.stopped_at(signal.position);
                    self.has_stopped = true;
                }
                _ => {}
            }
        }
        if let Some(recording_id) = node.recording.id().filter(|_| had_none) {
            return Ok(Progress::Intermediate(Outcome::Joined { recording_id }));
        }
        if self.has_ended && self.has_stopped {
            return Ok(Progress::Done(Outcome::Replicated));
        }
        Ok(Progress::Pending)
    }

    fn ask(&mut self, node: &mut Node) -> Result<Option<i64>, ModuleError> {
        if self.origin.is_none() {
            self.origin = Origin::of(self.leader, node)?.map(Box::new);
        }
        let Some(origin) = &self.origin else {
            return Ok(None);
        };
        let (wanted, own) = ((self.recording_id, self.to), node.recording.id());
        Ok(origin.ask(&mut self.order, wanted, own, &mut node.archive)?)
    }
}
