//! A service's output stream, which every member records and serves to consumers (09 §19.4 Z).
//!
//! ```text
//!   Cluster::publish ──► OutputStream ──► Tail ──► Recorder ──► archive
//!                                          │                      │   ▲
//!                                          └───────► Feeds ◄──────┘   └── Backfill ◄── other members
//!                                                      └──► consumers
//! ```
//!
//! [`OutputStream`] is replicated state. [`Publisher`] runs the rest, and does not exist until the
//! service publishes or a consumer asks.
#![expect(
    clippy::arithmetic_side_effects,
    reason = "the terms are buffer lengths, positions of this stream and times of the local clock"
)]

mod backfill;
mod feeds;
mod gap;
mod recorder;
mod retention;
mod settings;
mod tail;

use taranis_runtime::{clock::Now, sbe::Message as _};

pub use self::settings::OutputSettings;
pub(crate) use self::{backfill::Source, retention::Ages};
use self::{feeds::Feeds, recorder::Recorder, retention::Clock, tail::Tail};
use super::{error::ContainerError, state::ServiceState, typed::TypeRecords};
use crate::{
    archive_ops::login::ArchiveLogin,
    consensus::{
        codecs::query::Query,
        output::{Cursor, OutputState},
    },
};

/// The service does not read the log while this much of its output is not recorded.
const UNRECORDED_MAX: i64 = 32 << 20;

/// The end of the stream, and what the container knows of the messages before it.
#[derive(Debug, Default)]
pub(crate) struct OutputStream {
    tail: Tail,
    /// Whether the messages are dropped, as in an offline replay.
    pub(super) is_discarded: bool,
    ages: Ages,
    clock: Clock,
    /// The position up to which the stream is known to be on disk.
    synced: i64,
    /// The position that a snapshot needs on disk. A failure of the recording clears it.
    sync_goal: Option<i64>,
}

impl OutputStream {
    #[inline]
    pub(super) const fn end(&self) -> Cursor {
        self.tail.end()
    }

    #[inline]
    pub(super) fn append(&mut self, message: &[u8]) -> Cursor {
        if self.is_discarded {
            self.tail = Tail::at(self.end().after(message));
        } else {
            self.tail.push(message);
        }
        self.end()
    }

    /// Returns the snapshot record, unless the stream is empty, and has the stream synced to disk.
    pub(super) fn on_snapshot(&mut self) -> Option<Vec<u8>> {
        let Cursor { position, hash } = self.end();
        self.sync_goal = Some(position);
        let marks = &self.ages.encode();
        (position > 0).then(|| {
            OutputState {
                position,
                hash,
                marks,
            }
            .to_vec()
        })
    }

    /// Returns whether the output before the last snapshot is on disk, or `None` if that has failed.
    pub(super) fn is_synced(&self) -> Option<bool> {
        self.sync_goal.map(|goal| self.synced >= goal)
    }

    /// Returns whether a snapshot or the log waits for a recording that begins at the tail.
    fn awaits_recording(&self) -> bool {
        let unrecorded = self.end().position - self.tail.start().0.position;
        self.is_synced() == Some(false) || unrecorded > UNRECORDED_MAX
    }

    pub(super) fn load(&mut self, record: &OutputState<'_>) {
        let (position, hash) = (record.position, record.hash);
        self.tail = Tail::at(Cursor { position, hash });
        (self.synced, self.ages) = (position, Ages::decode(record.marks));
    }
}

/// Records a service's output stream, and sends it to consumers.
#[derive(Debug)]
pub(crate) struct Publisher {
    archive: ArchiveLogin,
    recorder: Option<Box<Recorder>>,
    feeds: Feeds,
}

impl Publisher {
    pub(super) fn new(archive: ArchiveLogin) -> Self {
        Self {
            archive,
            recorder: None,
            feeds: Feeds::default(),
        }
    }

    /// Returns whether the service must wait for the archive before it reads more of the log.
    #[inline]
    pub(super) fn holds_log(&self, stream: &OutputStream) -> bool {
        self.recorder.as_ref().is_some_and(|recorder| {
            stream.end().position - recorder.recorded(stream) > UNRECORDED_MAX
        })
    }

    /// Returns whether something is awaited that does not wake the container.
    #[inline]
    pub(super) fn needs_polling(&self, stream: &OutputStream) -> bool {
        let is_busy = |recorder: &Recorder| recorder.is_busy(stream);
        self.recorder.as_deref().is_some_and(is_busy) || self.feeds.are_behind(&stream.tail)
    }

    #[inline]
    pub(super) fn has_work(&mut self, stream: &OutputStream, now_ns: i64) -> bool {
        let has_work = match &mut self.recorder {
            Some(recorder) => recorder.has_work(stream, now_ns),
            None => stream.end().position > 0,
        };
        has_work || self.feeds.have_work(&stream.tail, now_ns)
    }

    /// Takes a consumer's query. `entry` is its request, or `None` if the service refuses the consumer.
    pub(super) fn on_query(&mut self, head: &Query<'_>, entry: Option<&[u8]>, now_ns: i64) {
        self.feeds.on_query(head, entry, now_ns);
    }

    /// Sends the consumers nothing more, until they ask again.
    pub(super) fn end_feeds(&mut self) {
        self.feeds = Feeds::default();
    }

    /// Takes the consensus module's description of another member's archive.
    pub(super) fn on_source(&mut self, source: Source) {
        if let Some(recorder) = &mut self.recorder {
            recorder.on_source(source);
        }
    }

    /// Runs one duty cycle, and returns the work count.
    #[inline]
    pub(super) fn work(
        &mut self,
        state: &mut ServiceState,
        types: &TypeRecords,
        now: Now,
    ) -> usize {
        if state.output().end().position == 0 && self.feeds.is_empty() {
            return 0;
        }
        self.work_in_use(state, types, now)
    }

    fn work_in_use(&mut self, state: &mut ServiceState, types: &TypeRecords, now: Now) -> usize {
        let mut work = 0;
        if !self.feeds.is_empty() {
            let recordings = self.recorder.as_mut().and_then(|it| it.recordings());
            work = self.feeds.work(state, types, recordings, now.mono_ns);
        }
        if state.output().end().position == 0 {
            return work;
        }
        let recorder = self.recorder.get_or_insert_default();
        match recorder.work(&self.archive, state, now) {
            Ok(recorded) => work + recorded,
            Err(failure) => {
                let detail = failure.to_string();
                recorder.pause(now.mono_ns);
                self.feeds.drop_readers();
                state.output().sync_goal = None;
                state.report(ContainerError::Output { detail });
                work + 1
            }
        }
    }
}
