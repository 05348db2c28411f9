//! Copies a member's snapshot, and then the output streams before it.

use super::{
    error::BackupError,
    live::CopyContext,
    output::{OutputCopy, OutputHistory},
    response::Source,
};
use crate::{
    archive_ops::{
        offer::Offer,
        snapshot_fetch::{self, Copies, SnapshotFetch},
        store::Store,
    },
    storage::recording_log::layout::NO_SERVICE,
};

/// After this many failures in a row, the snapshot is kept without the output streams, because the
/// state matters more.
const OUTPUT_FAILURES_MAX: u32 = 4;

/// A snapshot that is being copied.
pub(super) struct Retrieval {
    pub(super) source: Source,
    /// Its parts are the local recordings once those are complete.
    pub(super) offer: Offer,
    step: Step,
}

enum Step {
    Parts(Box<SnapshotFetch>),
    Output(Box<OutputCopy>),
}

impl Retrieval {
    pub(super) fn begin(
        source: Source,
        offer: Offer,
        copies: &mut Copies,
        store: &Store,
        ctx: &mut CopyContext<'_>,
    ) -> Result<Self, BackupError> {
        let snapshot = snapshot_fetch::Source::new(source.member.id, source.last_term.0, offer.at);
        let origin = ctx.contexts.origin(&source.member, ctx.archive.routes())?;
        let timeout_ns = ctx.contexts.backup.progress_timeout.0;
        let fetch = copies.fetch(snapshot, offer.parts.clone(), origin, timeout_ns, store);
        Ok(Self {
            step: Step::Parts(Box::new(fetch)),
            source,
            offer,
        })
    }

    /// Advances the copy, and returns whether it is complete.
    pub(super) fn poll(
        &mut self,
        copies: &mut Copies,
        store: &mut Store,
        ctx: &mut CopyContext<'_>,
        history: &mut OutputHistory,
    ) -> Result<bool, BackupError> {
        let (counters, now_ns) = (ctx.aeron.counters(), ctx.now.mono_ns);
        let fetched = match &mut self.step {
            Step::Parts(fetch) => fetch.poll(copies, store, ctx.archive, counters, now_ns)?,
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
        let Some(fetched) = fetched else {
            return Ok(false);
        };
        self.offer.parts = fetched.parts;
        if history.failures >= OUTPUT_FAILURES_MAX {
            tracing::warn!("the backup keeps a snapshot without the output stream before it");
            history.failures = 0;
            return Ok(true);
        }
        let ids = self.offer.parts.iter().map(|part| part.service_id);
        let ids = ids.filter(|id| *id != NO_SERVICE).collect();
        self.step = Step::Output(Box::new(OutputCopy::begin(&self.source, ids, ctx)?));
        Ok(false)
    }
}
