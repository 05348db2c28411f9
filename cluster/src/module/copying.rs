//! Copies one recording from another node's archive into the local archive. A copy fails if it
//! stalls, and can resume an earlier attempt.

use taranis_archive::{client::Signal, codecs::RecordingSignal};
use taranis_runtime::{mem::counters::CountersReader, retry_backoff::RetryBackoff};

use super::{
    archive_link::{ArchiveLink, END_BACKOFF, Request},
    error::ModuleError,
    node::Node,
    orders::{Kind, Order},
    recording::LogRecording,
    replication::Origin,
};

/// Times of a heartbeat time-out in which nothing may be copied.
const TIMEOUT: i64 = 2;

/// A copy under way.
#[derive(Debug)]
pub(crate) struct Copy {
    origin: Origin,
    recording_id: i64,
    /// Where it is to end; `None` until the archive has come to where the leader's has ended.
    to: Option<i64>,
    /// For how long nothing may come.
    patience_ns: i64,
    order: Order,
    recording: LogRecording,
    /// While it is not known where an earlier attempt has left the recording.
    looking: Option<(Request, RetryBackoff)>,
    /// Where that was.
    resumed_at: Option<i64>,
    has_ended: bool,
    has_stopped: bool,
    /// How far it was when, the last time it had grown.
    grown: (i64, Option<i64>),
}

/// A copy that is complete.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Copied {
    pub(crate) id: i64,
    pub(crate) end: i64,
}

impl Copy {
    /// Nothing is asked yet. `archive_id` is the own one's.
    pub(crate) const fn new(
        archive_id: i64,
        origin: Origin,
        (recording_id, to): (i64, Option<i64>),
        patience_ns: i64,
    ) -> Self {
        Self {
            origin,
            recording_id,
            to,
            patience_ns,
            order: Order::new(Kind::Replication),
            recording: LogRecording::stopped(archive_id, None, 0),
            looking: None,
            resumed_at: None,
            has_ended: false,
            has_stopped: false,
            grown: (-1, None),
        }
    }

    /// The same into a member's archive.
    pub(super) fn for_member(node: &Node, origin: Origin, wanted: (i64, Option<i64>)) -> Self {
        let patience_ns = TIMEOUT * node.context.leader_heartbeat_timeout.0;
        Self::new(node.archive.archive_id(), origin, wanted, patience_ns)
    }

    /// Goes on behind what an earlier attempt has copied of the very same recording.
    pub(super) fn resume(&mut self, archive_id: i64, own: i64) {
        self.recording = LogRecording::stopped(archive_id, Some(own), 0);
        self.looking = Some((Request::Unsent, END_BACKOFF));
    }

    /// Whether this attempt has brought anything.
    pub(super) fn has_grown(&self) -> bool {
        self.grown.0 > self.resumed_at.unwrap_or(0)
    }

    /// Whether the recording here can be added to.
    fn look(&mut self, archive: &mut ArchiveLink, now_ns: i64) -> Result<bool, ModuleError> {
        let (Some((request, backoff)), Some(recording_id)) =
            (&mut self.looking, self.recording.id())
        else {
            return Ok(true);
        };
        if !backoff.is_due(now_ns) {
            return Ok(false);
        }
        let Some(own) = archive.describe(request, recording_id)? else {
            return Ok(false);
        };
        let own = own.ok_or(ModuleError::UnknownRecording { recording_id })?;
        if own.stop_position < 0 {
            *request = Request::Unsent;
            backoff.failed(now_ns);
            return Ok(false);
        }
        self.recording.stopped_at(own.stop_position);
        (self.looking, self.resumed_at) = (None, Some(own.stop_position));
        Ok(true)
    }

    /// The recording here, once there is one.
    pub(crate) const fn recording_id(&self) -> Option<i64> {
        self.recording.id()
    }

    /// One step further; the recording, once it has all.
    pub(crate) fn poll(
        &mut self,
        (archive, signals): (&mut ArchiveLink, &mut Vec<Signal>),
        counters: &CountersReader,
        now_ns: i64,
    ) -> Result<Option<Copied>, ModuleError> {
        if !self.look(archive, now_ns)? {
            return self.watch(0, now_ns);
        }
        if let Some(end) = self.to.filter(|to| Some(*to) == self.resumed_at) {
            // All was here already, and no recording begins or stops.
            return self.conclude(end).map(Some);
        }
        archive.check(&self.order)?;
        let own = self.recording.id();
        let wanted = (self.recording_id, self.to.unwrap_or(-1));
        let asked = self.origin.ask(&mut self.order, wanted, own, archive)?;
        if let Some(replication_id) = asked {
            for signal in signals.extract_if(.., |signal| signal.correlation_id == replication_id) {
                archive.ways.hear(self.origin.member_id, &signal);
                if signal.recording_id >= 0 {
                    self.recording.attach_to(counters, signal.recording_id);
                }
                match signal.signal {
                    RecordingSignal::Sync => _ = self.to.get_or_insert(signal.position),
                    RecordingSignal::ReplicateEnd => self.has_ended = true,
                    RecordingSignal::Stop => {
                        self.recording.stopped_at(signal.position);
                        self.has_stopped = true;
                    }
                    _ => {}
                }
            }
        }
        let position = self.recording.recorded().position();
        if self.has_ended && self.has_stopped {
            return self.conclude(position).map(Some);
        }
        self.watch(position, now_ns)
    }

    fn conclude(&self, end: i64) -> Result<Copied, ModuleError> {
        match self.recording.id() {
            Some(id) if self.to == Some(end) => Ok(Copied { id, end }),
            _ => Err(self.fault("ended before it was complete")),
        }
    }

    /// An archive waits for another one's stream for as long as it takes.
    fn watch(&mut self, position: i64, now_ns: i64) -> Result<Option<Copied>, ModuleError> {
        match self.grown {
            (before, Some(at_ns)) if position <= before => {
                if now_ns > at_ns.saturating_add(self.patience_ns) {
                    return Err(self.fault("does not go on"));
                }
            }
            _ => self.grown = (position, Some(now_ns)),
        }
        Ok(None)
    }

    const fn fault(&self, what: &'static str) -> ModuleError {
        ModuleError::NotCopied {
            leader: self.origin.member_id,
            recording_id: self.recording_id,
            what,
        }
    }
}
