//! Appends clients' requests to the log, and packs those of a window that one poll of the ingress finds
//! (09 §19.4 O 10).

use super::{
    log_publisher::{LogPublisher, NotAppended},
    session::ClusterSession,
};
use crate::consensus::{
    codecs::pack::{PackBuffer, PackHeader},
    exactly_once::{Change, Table},
};

/// The requests of one session that have been taken from the ingress, but are not yet in the log. There are
/// none outside a poll of the ingress.
#[derive(Debug, Default)]
pub(super) struct Packer {
    session_id: i64,
    requests: PackBuffer,
}

/// A session whose requests are being appended.
pub(super) struct Appending<'a> {
    pub(super) id: i64,
    pub(super) session: &'a mut ClusterSession,
    /// The callers, if the session is bound to one.
    pub(super) table: Option<&'a mut Table>,
    pub(super) log: &'a mut LogPublisher,
    pub(super) timestamp: i64,
}

/// Why a request was not taken.
pub(super) enum NotTaken {
    /// The services are too far behind.
    Throttled,
    /// The log has refused this request.
    Refused(NotAppended),
    /// The log has refused earlier requests, which are dropped. The session must end, so that its client sends
    /// them again.
    Dropped(NotAppended),
}

impl Appending<'_> {
    #[inline]
    fn on_appended(&mut self, start: i64, end: i64, count: usize) {
        if let Some(table) = &mut self.table {
            table.on_appended(start..end, Change::Messages(self.id, count as i64));
        }
        self.session.on_appended(self.timestamp, end);
    }
}

impl Packer {
    /// Returns the session whose requests wait, if any do.
    #[inline]
    pub(super) fn session_id(&self) -> Option<i64> {
        (!self.requests.is_empty()).then_some(self.session_id)
    }

    /// Returns the number of requests that wait.
    #[inline]
    pub(super) const fn count(&self) -> usize {
        self.requests.count()
    }

    /// Appends a request, or with `may_pack` lets it wait for [`Self::flush`]. No other session's requests may wait.
    #[inline]
    pub(super) fn take(
        &mut self,
        request: &[u8],
        may_pack: bool,
        to: &mut Appending<'_>,
    ) -> Result<(), NotTaken> {
        let end = to.log.position() + self.requests.bytes().len() as i64;
        let previous = match self.requests.is_empty() {
            true => to.session.last_message_end(),
            false => end,
        };
        if !to.log.allowance.admits(end, to.log.messages, previous) {
            return Err(NotTaken::Throttled);
        }
        if may_pack && !self.has_room(request, to.log) {
            self.flush(to).map_err(NotTaken::Dropped)?;
        }
        // A log that has room now accepts the pack, however long that becomes.
        let has_log = |log: &LogPublisher| {
            let window = log.publication().available_window();
            window.is_some_and(|window| window > 0)
        };
        if !self.requests.is_empty()
            || may_pack && self.has_room(request, to.log) && has_log(to.log)
        {
            self.session_id = to.id;
            self.requests.push(&[], request);
        } else {
            let start = to.log.position();
            let appended = to.log.append_message(to.id, to.timestamp, request);
            to.on_appended(start, appended.map_err(NotTaken::Refused)?, 1);
        }
        to.log.messages += 1;
        Ok(())
    }

    #[inline]
    fn has_room(&self, request: &[u8], log: &LogPublisher) -> bool {
        let payload_max = log.publication().max_payload_length();
        self.count() < log.allowance.pack_limit
            && self.requests.has_room(request.len(), payload_max)
    }

    /// Appends the requests that wait, or drops them if the log refuses that. One alone is appended as it is.
    pub(super) fn flush(&mut self, to: &mut Appending<'_>) -> Result<(), NotAppended> {
        let (start, count) = (to.log.position(), self.count());
        let appended = match self.requests.only() {
            _ if count == 0 => return Ok(()),
            Some(request) => to.log.append_message(to.id, to.timestamp, request),
            None => {
                let header = PackHeader {
                    leadership_term_id: to.log.leadership_term_id(),
                    cluster_session_id: to.id,
                    timestamp: to.timestamp,
                    first: (to.table.as_ref().and_then(|it| it.next_number(to.id))).unwrap_or(0),
                };
                to.log
                    .offer(&[&header.encoded_for_log(), self.requests.bytes()])
            }
        };
        self.requests.clear();
        appended.map(|end| to.on_appended(start, end, count))
    }
}
