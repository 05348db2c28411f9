//! Tracks each recording, replay and replication (`Order`) that the archive was asked to start,
//! from the request until it has ended.
//!
//! An archive may respond late, and may report an error for a request that it has already accepted.
//! The requester may have abandoned the operation by then, while the archive still starts it and
//! writes data of a term that has ended. Every such request therefore stays on a list until the
//! archive has confirmed that the operation is over. If it has created a recording by then, of which the
//! requester has not learned, that recording is a *stray*, and is deleted.

use std::{
    collections::VecDeque,
    sync::{Arc, Weak},
};

use taranis_archive::client::{ArchiveError, Response, Session, Signal, unless_busy};

/// The kind of operation that an archive can start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Recording,
    Replay,
    Replication,
}

/// A handle to an archive operation. The operation is stopped when the last clone is dropped, even
/// if the archive has not responded yet.
#[derive(Clone, Debug)]
pub(crate) struct Order {
    pub(crate) kind: Kind,
    /// The request's correlation id, once it has been sent. `Orders` uses a weak reference to it to
    /// detect that the handle was dropped.
    pub(crate) sent: Option<Arc<i64>>,
    /// Whether the operation creates a recording.
    pub(super) creates: bool,
}

/// All requested archive operations that have not ended or still have a handle.
#[derive(Debug, Default)]
pub(crate) struct Orders {
    entries: Vec<Entry>,
    pub(super) strays: Vec<i64>,
    /// The last requests that have ended before a signal has named their recording. An archive responds to a
    /// stop at once, but signals a new recording only when its catalog is written.
    unnamed: VecDeque<i64>,
}

const UNNAMED_MAX: usize = 16;

#[derive(Debug)]
struct Entry {
    kind: Kind,
    correlation_id: i64,
    holder: Weak<i64>,
    stage: Stage,
    /// The archive's error, kept for the holder of the handle.
    refusal: Option<ArchiveError>,
    created: Created,
}

/// The recording that an operation creates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Created {
    /// It creates none, or the holder of the handle knows it.
    None,
    Awaited,
    Unclaimed(i64),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// The archive has not responded yet.
    Requested,
    /// The archive has started the operation under this id.
    Granted(i64),
    /// The stop request has been sent.
    Stopping {
        id: i64,
        correlation_id: i64,
    },
    Over,
}

impl Order {
    /// Creates a handle whose request has not been sent yet.
    pub(crate) const fn new(kind: Kind) -> Self {
        Self {
            kind,
            sent: None,
            creates: false,
        }
    }
}

impl Orders {
    /// Starts tracking a request that has been sent.
    pub(crate) fn add(&mut self, order: &Order, correlation_id: i64) -> Arc<i64> {
        let held = Arc::new(correlation_id);
        self.entries.push(Entry {
            kind: order.kind,
            correlation_id,
            holder: Arc::downgrade(&held),
            stage: Stage::Requested,
            refusal: None,
            created: if order.creates {
                Created::Awaited
            } else {
                Created::None
            },
        });
        held
    }

    /// Consumes an archive response if it concerns a tracked operation, and returns it otherwise.
    pub(crate) fn take(&mut self, response: Response) -> Option<Response> {
        let mut entries = self.entries.iter_mut();
        match entries.find(|entry| entry.is_meant(response.correlation_id)) {
            Some(entry) => {
                entry.on_response(response);
                None
            }
            None => Some(response),
        }
    }

    /// Stops the operations whose handles were dropped, and forgets those that have also ended.
    /// Returns the number of requests sent.
    pub(crate) fn work(&mut self, session: &mut Session) -> Result<usize, ArchiveError> {
        let mut sent = 0;
        for entry in &mut self.entries {
            if entry.is_abandoned() {
                let before = entry.stage;
                entry.stop(session)?;
                sent += usize::from(entry.stage != before);
            }
        }
        self.forget_ended();
        Ok(sent)
    }

    fn forget_ended(&mut self) {
        let has_ended = |entry: &mut Entry| entry.stage == Stage::Over && entry.is_abandoned();
        for entry in self.entries.extract_if(.., has_ended) {
            match entry.created {
                Created::None => {}
                Created::Awaited => self.unnamed.push_front(entry.correlation_id),
                Created::Unclaimed(recording_id) => self.strays.push(recording_id),
            }
        }
        self.unnamed.truncate(UNNAMED_MAX);
    }

    /// Notes the recording that a signal names, if its operation has created it.
    pub(super) fn on_signal(&mut self, signal: &Signal) {
        if signal.recording_id >= 0 && self.unnamed.contains(&signal.correlation_id) {
            self.unnamed.retain(|it| *it != signal.correlation_id);
            self.strays.push(signal.recording_id);
        }
        if let Some(entry) = self
            .naming(signal)
            .filter(|it| it.created == Created::Awaited)
        {
            entry.created = Created::Unclaimed(signal.recording_id);
        }
    }

    /// Notes that the holder of a handle has got a signal, and answers for its recording from now on.
    pub(super) fn on_signal_taken(&mut self, signal: &Signal) {
        if let Some(entry) = self.naming(signal) {
            entry.created = Created::None;
        }
    }

    /// Returns the recording that an operation has created, once a signal has named it. The holder of the handle
    /// answers for it from now on.
    pub(super) fn claim(&mut self, order: &Order) -> Option<i64> {
        let correlation_id = **order.sent.as_ref()?;
        let mut entries = self.entries.iter_mut();
        let entry = entries.find(|entry| entry.correlation_id == correlation_id)?;
        let Created::Unclaimed(recording_id) = entry.created else {
            return None;
        };
        entry.created = Created::None;
        Some(recording_id)
    }

    fn naming(&mut self, signal: &Signal) -> Option<&mut Entry> {
        let mut entries = self.entries.iter_mut();
        entries.find(|it| signal.recording_id >= 0 && it.is_meant(signal.correlation_id))
    }

    /// Whether `work` has an operation to stop or to forget.
    pub(super) fn has_abandoned(&self) -> bool {
        self.entries.iter().any(Entry::is_abandoned)
    }

    /// Whether the archive has started an operation and has reported no failure of it.
    pub(crate) fn is_running(&self, correlation_id: i64) -> bool {
        self.entries.iter().any(|entry| {
            entry.correlation_id == correlation_id
                && matches!(entry.stage, Stage::Granted(_))
                && entry.refusal.is_none()
        })
    }

    /// Stops all operations, with or without a handle. These are the last requests to the archive,
    /// and their responses are not awaited.
    pub(crate) fn stop_all(&mut self, session: &mut Session) {
        for entry in &mut self.entries {
            // If the session is gone, the archive has already stopped the operations itself.
            let _ = entry.stop(session);
        }
    }

    /// Returns the archive's id for an operation that it has started.
    pub(crate) fn id_of(&self, correlation_id: i64) -> Option<i64> {
        let mut entries = self.entries.iter();
        let entry = entries.find(|entry| entry.correlation_id == correlation_id)?;
        match entry.stage {
            Stage::Granted(id) => Some(id),
            Stage::Requested | Stage::Stopping { .. } | Stage::Over => None,
        }
    }

    /// Takes the error with which the archive rejected or aborted an operation.
    pub(crate) fn take_refusal(&mut self, correlation_id: i64) -> Option<ArchiveError> {
        let mut entries = self.entries.iter_mut();
        let entry = entries.find(|entry| entry.correlation_id == correlation_id)?;
        entry.refusal.take()
    }

    /// Whether any operation may still write to a recording.
    pub(crate) fn may_write(&self) -> bool {
        let writes = |kind| matches!(kind, Kind::Recording | Kind::Replication);
        self.entries
            .iter()
            .any(|entry| writes(entry.kind) && entry.stage != Stage::Over)
    }
}

impl Entry {
    fn is_abandoned(&self) -> bool {
        self.holder.strong_count() == 0
    }

    /// Whether a response concerns this operation. Recordings and replays are reported under the
    /// request's correlation id, and replications under their own id.
    fn is_meant(&self, correlation_id: i64) -> bool {
        let by_itself = match self.stage {
            Stage::Granted(id) => self.kind == Kind::Replication && id == correlation_id,
            Stage::Stopping {
                id,
                correlation_id: stopping,
            } => {
                stopping == correlation_id
                    || (self.kind == Kind::Replication && id == correlation_id)
            }
            Stage::Requested | Stage::Over => false,
        };
        by_itself || self.correlation_id == correlation_id
    }

    fn on_response(&mut self, response: Response) {
        let about = response.correlation_id;
        let result = response.into_result();
        match (self.stage, result) {
            (Stage::Requested, Ok(id)) => self.stage = Stage::Granted(id),
            (Stage::Requested, Err(refusal)) => {
                self.refusal = Some(refusal);
                self.stage = Stage::Over;
            }
            (Stage::Stopping { id, correlation_id }, result) if correlation_id == about => {
                // A replication ends some time after the response to the stop request. It has ended
                // once the archive no longer knows it.
                let ends_later = self.kind == Kind::Replication && result.is_ok();
                self.stage = if ends_later {
                    Stage::Granted(id)
                } else {
                    Stage::Over
                };
            }
            // Part of the operation may still be running, so it is stopped like any other.
            (Stage::Granted(_) | Stage::Stopping { .. }, Err(refusal)) => {
                self.refusal = Some(refusal);
            }
            // Ignore any other response, such as the extra one that arrives when a replication
            // extends a recording (07 §8.2).
            (Stage::Granted(_) | Stage::Stopping { .. } | Stage::Over, _) => {}
        }
    }

    /// Asks the archive to stop the operation if it has started and is not being stopped yet. Under
    /// back pressure, a later duty cycle retries.
    fn stop(&mut self, session: &mut Session) -> Result<(), ArchiveError> {
        let Stage::Granted(id) = self.stage else {
            return Ok(());
        };
        let sent = match self.kind {
            Kind::Recording => session.stop_recording(id),
            Kind::Replay => session.stop_replay(id),
            Kind::Replication => session.stop_replication(id),
        };
        if let Some(correlation_id) = unless_busy(sent)? {
            self.stage = Stage::Stopping { id, correlation_id };
        }
        Ok(())
    }
}
