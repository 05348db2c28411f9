//! Lists the recordings of an output stream, and changes them.

use std::{collections::VecDeque, task::Poll};

use super::{Failure, Local, Probe, Recording};
use crate::{
    archive_ops::{
        deletion::{Deletion, Reason},
        link::{ArchiveLink, RecordingInfo, Request},
    },
    consensus::output::{Cursor, STREAM_ID},
};

/// The most recordings that are listed.
const EXTENTS_MAX: usize = 1_024;

/// A recording, and the positions that it has.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Extent {
    pub(crate) id: i64,
    pub(crate) start: i64,
    pub(crate) end: i64,
    info: RecordingInfo,
}

impl Extent {
    pub(crate) fn of(info: RecordingInfo) -> Self {
        let start = info.start_position.max(0);
        Self {
            id: info.recording_id,
            start,
            end: info.stop_position.max(start),
            info,
        }
    }

    pub(crate) const fn is_active(&self) -> bool {
        self.info.stop_position < 0
    }

    /// Returns the start that remains without the segment files before `position`, if there are any.
    pub(crate) fn start_after(&self, position: i64) -> Option<i64> {
        let base = self.info.segment_base(position.max(self.start));
        base.filter(|base| *base > self.start)
    }

    /// Returns the change that deletes what a stopped recording has before `expired`, if any.
    pub(crate) fn expire(&mut self, expired: i64) -> Option<Change> {
        if self.end <= expired.max(self.start) {
            self.end = self.start;
            return Some(Change::Delete(Deletion::whole(self.id, Reason::Expired)));
        }
        self.start = self.start_after(expired)?;
        Some(Change::Delete(Deletion::expired_before(
            self.id, self.start,
        )))
    }
}

/// The search for all recordings of a stream in one archive.
#[derive(Debug, Default)]
pub(crate) struct Listing {
    found: Vec<Extent>,
    /// Whether the last one is active, and its end is being asked for.
    lacks_end: bool,
    request: Request,
}

impl Listing {
    /// Returns the recordings in the order of their starts, once all are known.
    pub(crate) fn poll(
        &mut self,
        link: &mut ArchiveLink,
        alias: &str,
    ) -> Result<Option<Vec<Extent>>, Failure> {
        if let Some(last) = self.found.last_mut().filter(|_| self.lacks_end) {
            let Some(end) = link.ask(&mut self.request, |it| it.recording_position(last.id))?
            else {
                return Ok(None);
            };
            (last.end, self.lacks_end) = (end.max(last.start), false);
            self.request = Request::Unsent;
        }
        let from = self.found.last().map_or(0, |it| it.id.saturating_add(1));
        match link.find_from(&mut self.request, from, alias, STREAM_ID)? {
            Poll::Pending => Ok(None),
            Poll::Ready(Some(info)) if self.found.len() < EXTENTS_MAX => {
                (self.lacks_end, self.request) = (info.stop_position < 0, Request::Unsent);
                self.found.push(Extent::of(info));
                Ok(None)
            }
            Poll::Ready(_) => {
                self.found.sort_by_key(|it| it.start);
                Ok(Some(std::mem::take(&mut self.found)))
            }
        }
    }
}

/// A request about the own recording with this id.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Change {
    Stop(i64),
    StopReplays(i64),
    /// Syncs the recording (`docs/deviations.md`, D-238).
    Sync(i64),
    Delete(Deletion),
    /// A hash proves it to be from another history. It gets an alias that no node looks for.
    SetAside(i64),
}

/// Changes that are made in order. A failure ends them.
#[derive(Debug)]
pub(crate) struct Changes(VecDeque<Change>, Request);

impl Changes {
    pub(crate) fn of(changes: impl IntoIterator<Item = Change>) -> Self {
        Self(changes.into_iter().collect(), Request::Unsent)
    }

    /// Returns whether all are made.
    pub(crate) fn poll(&mut self, local: &mut Local<'_>) -> Result<bool, Failure> {
        let Some(&change) = self.0.front() else {
            return Ok(true);
        };
        let aside = || local.alias.replacen('=', "=set-aside-", 1);
        let (link, request) = (&mut *local.link, &mut self.1);
        let response = match change {
            Change::Stop(id) => link.ask(request, |it| it.stop_recording_by_identity(id)),
            Change::StopReplays(id) => link.ask(request, |it| it.stop_all_replays(id)),
            Change::Sync(id) => link.ask(request, |it| it.max_recorded_position(id)),
            Change::Delete(deletion) => deletion.poll(link, request),
            Change::SetAside(id) => link.ask(request, |it| {
                it.update_channel(id, &format!("aeron:ipc?{}", aside()))
            }),
        }?;
        if response.is_some() {
            if let Change::SetAside(id) = change {
                tracing::warn!(
                    "the output stream in recording {id} is from another history, and is kept with \
                     {}",
                    aside()
                );
            }
            self.0.pop_front();
            self.1 = Request::Unsent;
        }
        Ok(self.0.is_empty())
    }
}

/// An own recording, and the cursor from which it can be extended.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Base {
    pub(crate) extent: Extent,
    pub(crate) cursor: Cursor,
}

/// Finds the own recording that comes closest to a limit, and can be read there.
#[derive(Debug)]
pub(crate) struct BaseSearch {
    /// The last is being read.
    candidates: Vec<Extent>,
    limit: i64,
    probe: Option<Box<Probe>>,
}

impl BaseSearch {
    /// Among recordings that reach the limit, it prefers the later ones in `extents`.
    pub(crate) fn new(extents: impl IntoIterator<Item = Extent>, limit: i64) -> Self {
        let is_before = |it: &Extent| it.start < it.end.min(limit);
        let mut candidates: Vec<_> = extents.into_iter().filter(is_before).collect();
        candidates.sort_by_key(|it| it.end.min(limit));
        Self {
            candidates,
            limit,
            probe: None,
        }
    }

    /// Returns `None` while it searches, and `Some(None)` if there is no such recording.
    pub(crate) fn poll(&mut self, local: &mut Local<'_>) -> Option<Option<Base>> {
        let Some(&extent) = self.candidates.last() else {
            return Some(None);
        };
        let begin = || {
            Box::new(Probe::new(
                &extent,
                extent.end.min(self.limit),
                local.now_ns,
            ))
        };
        let probe = self.probe.get_or_insert_with(begin);
        let mut recording = Recording::own(local.link, local.aeron, extent.id);
        match probe.poll(&mut recording, local.now_ns) {
            Ok(cursor) => cursor.map(|cursor| Some(Base { extent, cursor })),
            Err(failure) => {
                let id = extent.id;
                tracing::info!("the output stream in recording {id} is left as it is: {failure}");
                self.candidates.pop();
                self.probe = None;
                None
            }
        }
    }
}
