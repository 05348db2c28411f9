//! Has the own archive record an output stream, in a new recording or at a cursor of an existing one.

use taranis_archive::{codecs::SourceLocation, error::ErrorCode, recorder::RecPos};
use taranis_transport::{
    client::{Adding, ExclusivePublication, Refused},
    uri::ChannelUri,
};

use super::{Extent, Failure, Local, TIMEOUT_NS};
use crate::{
    archive_ops::{
        deletion::{Deletion, Reason},
        link::{ArchiveLink, Request},
        orders::{Kind, Order},
    },
    consensus::output::{MTU, Record, STREAM_ID, TERM_LENGTH, position_after},
};

/// The pause before a cut is tried again, because a replay takes a moment to end.
const CUT_PAUSE_NS: i64 = 10_000_000;

/// A recording that is being begun or extended.
#[derive(Debug)]
pub(crate) struct Opening {
    /// The id of the recording to extend.
    extended: Option<i64>,
    position: i64,
    step: Step,
    order: Order,
    deadline_ns: i64,
}

#[derive(Debug)]
enum Step {
    /// The request is sent from this time on.
    StopReplays(i64, Request),
    Cut(Request),
    Start(Option<Box<Adding<ExclusivePublication>>>),
}

impl Opening {
    /// What `extended` has beyond `position` is cut off.
    pub(crate) fn new(extended: Option<&Extent>, position: i64, now_ns: i64) -> Self {
        Self {
            extended: extended.map(|it| it.id),
            position,
            step: match extended {
                Some(it) if it.end > position => Step::StopReplays(now_ns, Request::Unsent),
                _ => Step::Start(None),
            },
            order: Order::new(Kind::Recording),
            deadline_ns: now_ns + TIMEOUT_NS,
        }
    }

    pub(crate) const fn is_extension(&self) -> bool {
        self.extended.is_some()
    }

    pub(crate) fn poll(&mut self, local: &mut Local<'_>) -> Result<Option<Writer>, Failure> {
        if local.now_ns > self.deadline_ns {
            return Err(Failure::Timeout("the archive to begin the recording"));
        }
        let (link, id) = (&mut *local.link, self.extended.unwrap_or_default());
        match &mut self.step {
            Step::StopReplays(due_ns, request) => {
                if local.now_ns >= *due_ns
                    && link.ask(request, |it| it.stop_all_replays(id))?.is_some()
                {
                    self.step = Step::Cut(Request::Unsent);
                }
            }
            Step::Cut(request) => {
                let cut = Deletion::truncation(id, self.position, Reason::Reproducible);
                match cut.poll(link, request) {
                    Ok(None) => {}
                    Ok(Some(_)) => self.step = Step::Start(None),
                    Err(error) if error.is_refusal(ErrorCode::ActiveRecording) => {
                        self.step = Step::StopReplays(local.now_ns + CUT_PAUSE_NS, Request::Unsent);
                    }
                    Err(error) => return Err(error.into()),
                }
            }
            Step::Start(adding @ None) => {
                let mut channel =
                    ChannelUri::parse(&format!("aeron:ipc?{}|mtu={MTU}", local.alias))?;
                channel.set_initial_position(self.position, 0, TERM_LENGTH as i32)?;
                let channel = channel.to_string();
                let pending = (local.aeron).async_add_exclusive_publication(&channel, STREAM_ID)?;
                *adding = Some(Box::new(Adding::Pending(pending)));
            }
            Step::Start(Some(adding)) => {
                if let Some(session_id) = adding.poll_mut()?.map(|it| it.session_id()) {
                    return self.start(session_id, local);
                }
            }
        }
        Ok(None)
    }

    fn start(&mut self, session_id: i32, local: &mut Local<'_>) -> Result<Option<Writer>, Failure> {
        let channel = &format!("aeron:ipc?{}|session-id={session_id}", local.alias);
        let source = SourceLocation::Local;
        let granted = local
            .link
            .start(&mut self.order, |it| match self.extended {
                Some(id) => it.extend_recording(id, channel, STREAM_ID, source, true),
                None => it.start_recording(channel, STREAM_ID, source, true),
            })?;
        let (counters, archive_id) = (local.aeron.counters(), local.link.archive_id());
        let found = granted.and_then(|_| RecPos::find_by_session(counters, archive_id, session_id));
        let (Some((id, counter)), Step::Start(adding)) = (found, &mut self.step) else {
            return Ok(None);
        };
        let Some(Adding::Added(publication)) = adding.take().map(|it| *it) else {
            return Ok(None);
        };
        Ok(Some(Writer {
            id,
            publication,
            order: self.order.clone(),
            counter,
        }))
    }
}

/// An active recording, which is stopped when this value is dropped.
#[derive(Debug)]
pub(crate) struct Writer {
    pub(crate) id: i64,
    publication: ExclusivePublication,
    order: Order,
    counter: RecPos,
}

impl Writer {
    /// Returns the position up to which the stream is recorded.
    #[inline]
    pub(crate) fn recorded(&self, link: &mut ArchiveLink) -> Result<i64, Failure> {
        let Some(recorded) = self.counter.recorded() else {
            link.check(&self.order)?;
            return Err(Failure::RecordingStopped(self.id));
        };
        Ok(recorded.position())
    }

    /// Offers as many of these records as the publication accepts, and returns their length.
    #[inline]
    pub(crate) fn offer(&mut self, records: &[u8]) -> Result<usize, Failure> {
        let mut rest = records;
        while let Some(record) = Record::first_of(rest) {
            let expected = position_after(self.publication.position(), record.message.len());
            match self
                .publication
                .offer_with(record.message, &mut |_| record.hash)
            {
                Ok(position) if position == expected => {}
                Ok(position) => return Err(Failure::Misplaced { position, expected }),
                Err(Refused::AdminAction) => continue,
                Err(refused) if refused.is_temporary() => break,
                Err(refused) => return Err(refused.into()),
            }
            rest = rest.split_at(record.encoded_len()).1;
        }
        Ok(records.len() - rest.len())
    }
}
