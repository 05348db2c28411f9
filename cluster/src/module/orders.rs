//! Tracks each recording, replay and replication (`Order`) that the archive was asked to start,
//! from the request until it has ended.
//!
//! An archive may respond late, and may report an error for a request that it has already accepted.
//! The requester may have abandoned the operation by then, while the archive still starts it and
//! writes data of a term that has ended. Every such request therefore stays on a list until the
//! archive has confirmed that the operation is over.

use std::sync::{Arc, Weak};

use taranis_archive::client::{ArchiveError, Response, Session};

/// What an archive can start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Recording,
    Replay,
    Replication,
}

/// Something that the archive is to start, in the hands of who wants it. It is ended when the last of them drops this, also where the archive has not answered
/// yet.
#[derive(Clone, Debug)]
pub(crate) struct Order {
    pub(crate) kind: Kind,
    /// The request's correlation id, once it was sent; the list looks whether it is still held.
    pub(crate) sent: Option<Arc<i64>>,
}

/// All that was asked for and is not over.
#[derive(Debug, Default)]
pub(crate) struct Orders(Vec<Entry>);

#[derive(Debug)]
struct Entry {
    kind: Kind,
    correlation_id: i64,
    holder: Weak<i64>,
    stage: Stage,
    /// For the holder.
    refusal: Option<ArchiveError>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// The archive has not answered.
    Asked,
    /// It goes by this id there.
    Granted(i64),
    /// The request to stop it was sent.
    Stopping {
        id: i64,
        correlation_id: i64,
    },
    Over,
}

impl Order {
    /// Nothing is asked yet.
    pub(crate) const fn new(kind: Kind) -> Self {
        Self { kind, sent: None }
    }
}

impl Orders {
    /// Takes a request that was sent.
    pub(crate) fn add(&mut self, kind: Kind, correlation_id: i64) -> Arc<i64> {
        let held = Arc::new(correlation_id);
        self.0.push(Entry {
            kind,
            correlation_id,
            holder: Arc::downgrade(&held),
            stage: Stage::Asked,
            refusal: None,
        });
        held
    }

    /// Takes what the archive said about one of them. Gives anything else back.
    pub(crate) fn take(&mut self, response: Response) -> Option<Response> {
        let mut entries = self.0.iter_mut();
        match entries.find(|entry| entry.is_meant(response.correlation_id)) {
            Some(entry) => {
                entry.on_response(response);
                None
            }
            None => Some(response),
        }
    }

    /// Stops what nobody holds any more, and forgets what is over.
    pub(crate) fn work(&mut self, session: &mut Session) -> Result<(), ArchiveError> {
        for entry in &mut self.0 {
            if entry.is_abandoned() {
                entry.stop(session)?;
            }
        }
        self.0
            .retain(|entry| entry.stage != Stage::Over || !entry.is_abandoned());
        Ok(())
    }

    /// Stops everything, held or not: the last thing that is said to the archive, which is not waited for.
    pub(crate) fn stop_all(&mut self, session: &mut Session) {
        for entry in &mut self.0 {
            // An archive that does not listen any more has ended them itself.
            let _ = entry.stop(session);
        }
    }

    /// What the archive calls it, once it has granted it.
    pub(crate) fn id_of(&self, correlation_id: i64) -> Option<i64> {
        let mut entries = self.0.iter();
        let entry = entries.find(|entry| entry.correlation_id == correlation_id)?;
        match entry.stage {
            Stage::Granted(id) => Some(id),
            Stage::Asked | Stage::Stopping { .. } | Stage::Over => None,
        }
    }

    /// Why the archive does not do it, or not any more; said once.
    pub(crate) fn take_refusal(&mut self, correlation_id: i64) -> Option<ArchiveError> {
        let mut entries = self.0.iter_mut();
        let entry = entries.find(|entry| entry.correlation_id == correlation_id)?;
        entry.refusal.take()
    }

    /// Whether anything may still be written into a recording.
    pub(crate) fn may_write(&self) -> bool {
        let writes = |kind| matches!(kind, Kind::Recording | Kind::Replication);
        self.0
            .iter()
            .any(|entry| writes(entry.kind) && entry.stage != Stage::Over)
    }
}

impl Entry {
    fn is_abandoned(&self) -> bool {
        self.holder.strong_count() == 0
    }

    /// What happens to a recording or replay is said under the id of its request, to a replication under its own.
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
            Stage::Asked | Stage::Over => false,
        };
        by_itself || self.correlation_id == correlation_id
    }

    fn on_response(&mut self, response: Response) {
        let about = response.correlation_id;
        let result = response.into_result();
        match (self.stage, result) {
            (Stage::Asked, Ok(id)) => self.stage = Stage::Granted(id),
            (Stage::Asked, Err(refusal)) => {
                self.refusal = Some(refusal);
                self.stage = Stage::Over;
            }
            (Stage::Stopping { id, correlation_id }, result) if correlation_id == about => {
                // A replication ends some time after the answer: it has ended when it is not known any more.
                let ends_later = self.kind == Kind::Replication && result.is_ok();
                self.stage = if ends_later {
                    Stage::Granted(id)
                } else {
                    Stage::Over
                };
            }
            // Something of it may be left: it is stopped like any other.
            (Stage::Granted(_) | Stage::Stopping { .. }, Err(refusal)) => {
                self.refusal = Some(refusal);
            }
            // The archive's answer to itself, where a replication goes on with a recording (07 §8.2).
            (Stage::Granted(_) | Stage::Stopping { .. } | Stage::Over, _) => {}
        }
    }

    /// Asks the archive to end it, if it knows it and was not asked; in another turn where the stream does not take the request now.
    fn stop(&mut self, session: &mut Session) -> Result<(), ArchiveError> {
        let Stage::Granted(id) = self.stage else {
            return Ok(());
        };
        let asked = match self.kind {
            Kind::Recording => session.stop_recording(id),
            Kind::Replay => session.stop_replay(id),
            Kind::Replication => session.stop_replication(id),
        };
        match asked {
            Ok(correlation_id) => self.stage = Stage::Stopping { id, correlation_id },
            Err(ArchiveError::Send { cause, .. }) if cause.is_temporary() => {}
            Err(error) => return Err(error),
        }
        Ok(())
    }
}
