//! Copies a member's snapshot, one recording at a time, and then the output streams before it.

use super::{
    error::BackupError,
    live::CopyContext,
    output::{OutputCopy, OutputHistory},
    response::Source,
};
use crate::{
    archive_ops::{copying::Copy, offer::Offer},
    storage::recording_log::{Part, layout::NO_SERVICE},
};

/// After this many failures in a row, the snapshot is kept without the output streams, because the
/// state matters more.
const OUTPUT_FAILURES_MAX: u32 = 4;

/// A snapshot that is being copied.
pub(super) struct Retrieval {
    source: Source,
    offer: Offer,
    parts: Vec<Part>,
    step: Step,
}

enum Step {
    Part(Box<Copy>),
    Output(Box<OutputCopy>),
}

impl Retrieval {
    pub(super) fn begin(
        source: Source,
        offer: Offer,
        ctx: &mut CopyContext<'_>,
    ) -> Result<Self, BackupError> {
        Ok(Self {
            step: Step::Part(copy(&source, offer.parts.first(), ctx)?),
            source,
            offer,
            parts: Vec::new(),
        })
    }

    /// Advances the copy, and returns whether it is complete.
    pub(super) fn poll(
        &mut self,
        ctx: &mut CopyContext<'_>,
        history: &mut OutputHistory,
    ) -> Result<bool, BackupError> {
        let copied = match &mut self.step {
            Step::Part(copy) => copy.poll(ctx.archive, ctx.aeron.counters(), ctx.now.mono_ns)?,
            Step::Output(output) => {
                let polled = output.poll(&self.source, history, ctx);
                match polled {
                    Ok(false) => {}
                    Ok(true) => history.failures = 0,
                    Err(_) => history.failures += 1,
                }
                return polled;
            }
        };
        let Some(copied) = copied else {
            return Ok(false);
        };
        let mut remaining = self.offer.parts.iter().skip(self.parts.len());
        self.parts.push(Part {
            service_id: remaining.next().map_or(NO_SERVICE, |part| part.service_id),
            recording_id: copied.id,
            end: Some(copied.end),
        });
        if let Some(part) = remaining.next() {
            self.step = Step::Part(copy(&self.source, Some(part), ctx)?);
        } else if history.failures >= OUTPUT_FAILURES_MAX {
            tracing::warn!("the backup keeps a snapshot without the output stream before it");
            history.failures = 0;
            return Ok(true);
        } else {
            let ids = self.parts.iter().map(|part| part.service_id);
            let ids = ids.filter(|id| *id != NO_SERVICE).collect();
            self.step = Step::Output(Box::new(OutputCopy::begin(&self.source, ids, ctx)?));
        }
        Ok(false)
    }

    /// Returns the ids of the snapshot's local recordings so far, with the newest last.
    pub(super) fn recording_ids(&self) -> impl Iterator<Item = i64> {
        let current = match &self.step {
            Step::Part(copy) => copy.recording_id(),
            Step::Output(_) => None,
        };
        let parts = self.parts.iter().map(|part| part.recording_id);
        parts.chain(current)
    }

    /// Returns the member, and its snapshot with the local recordings.
    pub(super) fn finish(self) -> (Source, Offer) {
        let parts = self.parts;
        (
            self.source,
            Offer {
                parts,
                ..self.offer
            },
        )
    }
}

fn copy(
    source: &Source,
    part: Option<&Part>,
    ctx: &mut CopyContext<'_>,
) -> Result<Box<Copy>, BackupError> {
    Ok(Box::new(Copy::new(
        ctx.archive.archive_id(),
        ctx.contexts.origin(&source.member, ctx.archive.routes())?,
        (part.map_or(-1, |part| part.recording_id), None),
        ctx.contexts.backup.progress_timeout.0,
    )))
}
