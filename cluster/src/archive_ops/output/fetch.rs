//! Fetches a range of an output stream from another archive, with the same [`Fetch`] as snapshots.

use super::{Base, Extent, Failure, Local, Opening, Reader, Remote, Writer};
use crate::{archive_ops::fetch::Fetch, consensus::output::TERM_LENGTH};

/// How long the copy may make no progress.
const TIMEOUT_NS: i64 = 10_000_000_000;

/// One attempt to extend an own recording. A later one continues after whatever this one has stored.
#[derive(Debug)]
pub(crate) struct OutputFetch {
    /// The id of the source's recording, and the range that is copied from it.
    theirs: i64,
    pub(crate) start: i64,
    end: i64,
    /// The first record of a new recording, until it is offered, and the position after it. A replication
    /// would begin an empty recording at the source's start.
    first: (Vec<u8>, i64),
    step: Step,
}

#[derive(Debug)]
enum Step {
    /// The source's first message must have the hash with which the own recording ends.
    ReadFirst(Option<Base>, Box<Reader>),
    /// The own recording is created, or loses its incomplete last message.
    Open(Opening),
    WriteFirst(Box<Writer>, i64),
    Copy(Box<Fetch>),
}

impl OutputFetch {
    /// Extends `base` up to `end`. Without one, it begins a recording with the source's first term
    /// that has not `expired`.
    pub(crate) fn new(
        base: Option<Base>,
        source: &Extent,
        [expired, end]: [i64; 2],
        now_ns: i64,
    ) -> Box<Self> {
        let start = base.map_or(expired & -TERM_LENGTH, |it| it.cursor.position);
        // Only padding can lie between a base's last message and the source's start.
        let start = start.max(source.start);
        Box::new(Self {
            theirs: source.id,
            start,
            end,
            first: (Vec::new(), start),
            step: Step::ReadFirst(base, Box::new(Reader::at(start, now_ns))),
        })
    }

    /// Returns the length that this attempt has stored.
    pub(crate) fn fetched(&self) -> i64 {
        match &self.step {
            Step::Copy(fetch) => fetch.growth(),
            Step::ReadFirst(..) | Step::Open(_) | Step::WriteFirst(..) => 0,
        }
    }

    /// Returns whether the own recording has every whole message of the range.
    pub(crate) fn poll(
        &mut self,
        remote: &mut Remote,
        local: &mut Local<'_>,
    ) -> Result<bool, Failure> {
        let now_ns = local.now_ns;
        self.step = match &mut self.step {
            Step::ReadFirst(base, reader) => {
                let (mut source, mut hash) = (remote.recording(local.aeron, self.theirs)?, None);
                reader.poll(&mut source, self.end, now_ns, |record, [_, end]| {
                    if base.is_none() {
                        record.append_to(&mut self.first.0);
                        self.first.1 = end;
                    }
                    hash = Some(record.hash);
                    false
                })?;
                match (*base, hash) {
                    (_, None) => return Ok(reader.has_reached(self.end)),
                    (Some(it), Some(hash)) if it.cursor.hash != hash => {
                        return Err(Failure::OtherHistory(it.extent.id));
                    }
                    (Some(it), _) if it.extent.end == self.start => {
                        self.copy(it.extent.id, remote, local)
                    }
                    (base, _) => {
                        let extended = base.as_ref().map(|it| &it.extent);
                        Step::Open(Opening::new(extended, self.start, now_ns))
                    }
                }
            }
            Step::Open(opening) => match opening.poll(local)? {
                Some(writer) => Step::WriteFirst(Box::new(writer), now_ns + TIMEOUT_NS),
                None => return Ok(false),
            },
            Step::WriteFirst(_, deadline_ns) if now_ns > *deadline_ns => {
                return Err(Failure::Timeout("the archive to record the copy"));
            }
            Step::WriteFirst(writer, _) => {
                let offered = writer.offer(&self.first.0)?;
                self.first.0.drain(..offered);
                if writer.recorded(local.link)? < self.first.1 {
                    return Ok(false);
                }
                // Dropping the writer stops the recording, for which the fetch waits.
                let own = writer.id;
                self.copy(own, remote, local)
            }
            Step::Copy(fetch) => {
                let complete = fetch.poll(local.link, local.aeron.counters(), now_ns)?;
                return Ok(complete.is_some());
            }
        };
        Ok(false)
    }

    fn copy(&self, own: i64, remote: &Remote, local: &Local<'_>) -> Step {
        let (archive_id, wanted) = (local.link.archive_id(), (self.theirs, Some(self.end)));
        let mut fetch = Fetch::new(archive_id, remote.origin.clone(), wanted, TIMEOUT_NS);
        fetch.resume(archive_id, own);
        Step::Copy(Box::new(fetch))
    }
}
