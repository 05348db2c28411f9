//! Finds the first event of each term in the local log recording, so that the term history can be
//! checked against the log (09 §19.4 R).

use taranis_transport::{
    client::{Aeron, Image, Subscription},
    log::Fragment,
};

use super::local_replay::LocalReplay;
use crate::{
    archive_ops::link::ArchiveLink,
    consensus::{codecs::LogEvent, term_history::TermEvent, versions::service_version},
    module::{context::ModuleContext, error::ModuleError},
};

/// The length of a `NewLeadershipTermEvent` frame in the log, in bytes.
pub(crate) const EVENT_LENGTH: i64 = 96;
/// The maximum number of fragments read per duty cycle.
const FRAGMENT_LIMIT: usize = 256;

/// A task that scans a range of the log for the first event of each leadership term.
#[derive(Debug)]
pub(crate) struct Scan {
    replay: LocalReplay,
    /// The replay's image, and the subscription that keeps it open.
    reading: Option<Box<(Image, Subscription)>>,
    found: Vec<TermEvent>,
    version: Option<u16>,
    last_term: Option<i64>,
}

impl Scan {
    /// Creates a scan of the range from `from` to `to`.
    pub(in crate::module) fn between(from: i64, to: i64) -> Self {
        Self {
            replay: LocalReplay::new(from, to),
            reading: None,
            found: Vec::new(),
            version: None,
            last_term: None,
        }
    }

    /// Creates a scan of the single frame at `position`, in a log that ends at `append`.
    pub(crate) fn at(position: i64, append: i64) -> Self {
        Self::between(position, append.min(position.saturating_add(EVENT_LENGTH)))
    }

    /// Returns the service version that the log's first event carries, if the scan has read one.
    pub(crate) const fn version(&self) -> Option<u16> {
        self.version
    }

    /// Returns the leadership term of the last event that the scan has read.
    pub(in crate::module) const fn last_term(&self) -> Option<i64> {
        self.last_term
    }

    /// Advances the scan. Returns the events found, in log order, once the whole range is read.
    ///
    /// A replay that ends early is an error, because the unread part may hold events needed to
    /// check the term history.
    pub(crate) fn poll(
        &mut self,
        aeron: &Aeron,
        context: &ModuleContext,
        archive: &mut ArchiveLink,
        recording_id: Option<i64>,
    ) -> Result<Option<Vec<TermEvent>>, ModuleError> {
        let end = self.replay.range().end;
        if self.replay.range().start >= end {
            return Ok(Some(Vec::new()));
        }
        let opened = self.replay.poll(aeron, context, archive, recording_id)?;
        let Some((image, _)) = self.reading.as_deref_mut() else {
            self.reading = opened.map(Box::new);
            return Ok(None);
        };
        let (found, version) = (&mut self.found, &mut self.version);
        image.poll_fragments(FRAGMENT_LIMIT, |fragment| {
            found.extend(first_of_term(&fragment));
            if fragment.header.is_begin() {
                self.last_term = LogEvent::term_of(fragment.payload).or(self.last_term);
            }
            if fragment.header.frame_position() == 0
                && let Ok(LogEvent::NewLeadershipTermEvent(it)) = LogEvent::decode(fragment.payload)
            {
                *version = service_version(it.app_version);
            }
        });
        let position = image.position();
        if position < end && image.is_closed() {
            return Err(ModuleError::ReplayEnded { position, end });
        }
        Ok((position >= end).then(|| std::mem::take(found)))
    }
}

/// Decodes a fragment as the first event of a leadership term.
///
/// A fragment of a client message could look like one, so the event must be unfragmented and lie at
/// the term base position that it states, or just after the padding of a term buffer that had no
/// room for it.
pub(crate) fn first_of_term(fragment: &Fragment<'_>) -> Option<TermEvent> {
    let header = &fragment.header;
    let LogEvent::NewLeadershipTermEvent(event) = LogEvent::decode(fragment.payload).ok()? else {
        return None;
    };
    let begin = header.frame_position();
    let base = event.term_base_log_position;
    let is_whole = header.is_begin() && header.is_end();
    let had_no_room =
        header.term_offset == 0 && (1..EVENT_LENGTH).contains(&begin.saturating_sub(base));
    (is_whole && (base == begin || had_no_room)).then_some(TermEvent {
        term: event.leadership_term_id,
        base,
    })
}
