//! Tracks a request for descriptors on behalf of a non-blocking state machine.

use std::mem;

use super::{
    ArchiveError, Incoming, Recording, Response, Session, name::RecordingName,
    request_tracker::unless_busy,
};
use crate::codecs::ControlResponseCode;

/// Tracks one listing at a time. Its request is sent once the control stream accepts it, and the
/// descriptors arrive in later polls.
#[derive(Debug, Default)]
pub(super) struct Listing {
    correlation_id: Option<i64>,
    recordings: Vec<Recording>,
    end: Option<Response>,
}

impl Listing {
    /// Stores `incoming` if it belongs to this listing.
    pub(super) fn on_incoming(&mut self, incoming: &Incoming<'_>) {
        match incoming {
            Incoming::Descriptor(one) if Some(one.correlation_id) == self.correlation_id => {
                self.recordings.push(one.into());
            }
            Incoming::Response(one) if Some(one.correlation_id) == self.correlation_id => {
                self.end = Some(one.clone());
            }
            _ => {}
        }
    }

    /// Asks for a recording's descriptor, unless that request is outstanding. Once the descriptor has
    /// arrived, returns it and resets for the next request.
    pub(super) fn by_id(
        &mut self,
        session: &mut Session,
        recording_id: i64,
    ) -> Result<Option<Recording>, ArchiveError> {
        if self.correlation_id.is_none() {
            self.correlation_id = unless_busy(session.list_recording(recording_id))?;
        }
        if self.recordings.is_empty() && self.end.is_none() {
            return Ok(None);
        }
        let mut listed = mem::take(self);
        listed.end.map(Response::into_result).transpose()?;
        Ok(listed.recordings.pop())
    }

    /// Like [`Self::by_id`], for the recordings from the id `from` on that have a name, oldest first.
    pub(super) fn by_name(
        &mut self,
        session: &mut Session,
        name: &RecordingName,
        from: i64,
    ) -> Result<Option<Vec<Recording>>, ArchiveError> {
        if self.correlation_id.is_none() {
            let (fragment, stream_id) = (name.fragment(), name.stream_id());
            let request = session.list_recordings_for_uri(from, i32::MAX, &fragment, stream_id);
            self.correlation_id = unless_busy(request)?;
        }
        let Some(end) = self.end.take() else {
            return Ok(None);
        };
        let mut recordings = mem::take(self).recordings;
        if end.code != ControlResponseCode::RecordingUnknown {
            end.into_result()?;
        }
        recordings.retain(|it| name.is_in(&it.original_channel));
        Ok(Some(recordings))
    }
}
