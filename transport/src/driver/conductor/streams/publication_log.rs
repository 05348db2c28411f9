//! The conductor's work on a publication's log buffer: tracking positions, cleaning terms, and
//! unblocking claims that a dead client left uncommitted.

use std::path::PathBuf;

use super::{
    links::{IPC_CHANNEL, Place, Stream},
    publication_counters::NewPublication,
};
use crate::{
    command::{Event, PublicationReady},
    counters::SystemCounter,
    driver::{
        agenda::Watches,
        conductor::{
            commands::reply::Refusal,
            context::Context,
            counters::{AllocatedCounter, Batch},
        },
    },
    log::{self, Cleaner, Constants, LogBuffer, StatusWriter, Tails, Unblocker},
    uri::PublicationParams,
};

/// The maximum number of bytes zeroed per duty cycle.
const CLEANED_PER_CYCLE: i64 = 64 * 1024;

/// The log buffer state that IPC and network publications have in common.
#[derive(Debug)]
pub(crate) struct PublicationLog {
    path: PathBuf,
    pub(super) params: PublicationParams,
    log: LogBuffer,
    tails: Tails,
    cleaner: Cleaner,
    unblocker: Unblocker,
    is_exclusive: bool,
    pub(crate) status: StatusWriter,
    pub(crate) position: AllocatedCounter,
    /// The publisher limit. The `pub-lmt` counter is only a copy, because any client can write to
    /// it.
    limit: i64,
    pub(crate) limit_counter: AllocatedCounter,
    blocked_at: i64,
    blocked_since_ns: i64,
    /// The number of client registrations that hold the publication.
    holders: usize,
}

impl PublicationLog {
    /// Wraps a newly initialised log buffer, whose initial position is `start`, and allocates its
    /// counters `pub-pos` and `pub-lmt`.
    pub(crate) fn new(
        path: PathBuf,
        mut log: LogBuffer,
        start: i64,
        new: NewPublication<'_>,
        batch: &mut Batch<'_>,
        now_ns: i64,
    ) -> Result<Self, Refusal> {
        let (position, limit_counter) = new.log_counters(batch, start)?;
        Ok(Self {
            path,
            params: new.add.params,
            tails: log.tails()?,
            cleaner: log.take_cleaner(start)?,
            unblocker: log.unblocker()?,
            is_exclusive: new.add.is_exclusive,
            status: log.status_writer(),
            log,
            position,
            limit: start,
            limit_counter,
            blocked_at: start,
            blocked_since_ns: now_ns,
            holders: 0,
        })
    }

    /// Lets the publisher of an exclusive publication zero the terms just ahead of its writes. The
    /// conductor keeps cleaning them if the publisher does not support that.
    pub(crate) fn cleaned_ahead(mut self) -> Self {
        if self.is_exclusive {
            self.cleaner.offer_to_publisher();
        }
        self
    }

    /// Returns the response for a client that has added the publication.
    pub(crate) fn ready(&self, correlation_id: i64, channel_status_id: i32) -> Event<'_> {
        let constants = self.log.constants();
        let ready = PublicationReady {
            correlation_id,
            registration_id: constants.registration_id,
            session_id: constants.session_id,
            stream_id: constants.stream_id,
            limit_counter_id: self.limit_counter.id,
            channel_status_id,
            log_file: self.path.as_os_str().as_encoded_bytes(),
        };
        if self.is_exclusive {
            Event::ExclusivePublicationReady(ready)
        } else {
            Event::PublicationReady(ready)
        }
    }

    /// Returns the publication as the source that subscriptions find at `place`.
    pub(super) fn stream(&self, place: Place) -> Stream<'_> {
        let constants = self.log.constants();
        Stream {
            id: constants.registration_id,
            place,
            session_id: constants.session_id,
            stream_id: constants.stream_id,
            log_file: self.path.as_os_str().as_encoded_bytes(),
            identity: IPC_CHANNEL,
            untethered: Some(self.params.untethered),
        }
    }

    /// Queues the unmapping of the log buffer and the removal of its file.
    pub(crate) fn free(self, context: &mut Context) {
        context.free_log(self.path, self.log.region().clone());
    }

    pub(crate) fn buffer(&self) -> &LogBuffer {
        &self.log
    }

    pub(crate) fn constants(&self) -> &Constants {
        self.log.constants()
    }

    pub(crate) fn is_revoked(&self) -> bool {
        self.log.status().is_publication_revoked()
    }

    /// Returns the log's flag that tells publishers whether they are connected.
    pub(crate) fn is_connected(&self) -> bool {
        self.log.status().is_connected()
    }

    pub(crate) fn hold(&mut self) {
        self.holders += 1;
    }

    pub(super) fn is_held(&self) -> bool {
        self.holders > 0
    }

    /// Removes one client registration, and marks the publication as revoked if `revoke` is set.
    /// Returns whether no registration is left.
    pub(crate) fn release(&mut self, revoke: bool) -> bool {
        if revoke {
            self.status.set_publication_revoked();
        }
        self.holders = self.holders.saturating_sub(1);
        !self.is_held()
    }

    /// Ends the stream of a revoked publication at the producer position, and disconnects it.
    pub(crate) fn revoke(&mut self) {
        let position = self.producer_position();
        self.set_limit(position);
        self.status.set_end_of_stream_position(position);
        self.status.set_connected(false);
    }

    /// Adds the active term's tail counter to `watches`, the values that the conductor polls, so
    /// that it notices the next claim. Returns `false` if the term is full, because the next claim
    /// then changes another term's tail.
    pub(super) fn watch(&self, watches: &mut Watches) -> bool {
        self.tails.watch(|tail| watches.add(tail)).is_some()
    }

    pub(crate) fn producer_position(&self) -> i64 {
        self.tails.producer_position()
    }

    /// Updates `pub-pos` and returns the producer position. Also restores `pub-lmt` if another
    /// process has overwritten it, because publishers obey that counter.
    pub(crate) fn publish_position(&self) -> i64 {
        let position = self.producer_position();
        self.position.word.store_release(position);
        if self.limit_counter.word.load_relaxed() != self.limit {
            self.limit_counter.word.store_release(self.limit);
        }
        position
    }

    /// Lowers the publisher limit to `limit` if it is higher.
    pub(super) fn lower_limit(&mut self, limit: i64) {
        if self.limit > limit {
            self.set_limit(limit);
        }
    }

    pub(crate) fn set_limit(&mut self, limit: i64) {
        self.limit = limit;
        self.limit_counter.word.store_release(limit);
    }

    /// Raises the publisher limit to `limit`, and returns whether it did.
    ///
    /// The limit moves only by more than a minimum step, because each update costs publishers a
    /// cache miss. A publisher that is blocked at the old limit always gets such a step once the
    /// consumers catch up. The limit never moves over a partition that is still dirty (03 §2.9.3).
    pub(crate) fn raise_limit(&mut self, limit: i64, window: i64) -> bool {
        let raises = limit - self.limit > step(window)
            && (self.cleaner.is_relieved() || self.is_clean_for(limit));
        if raises {
            self.set_limit(limit);
        }
        raises
    }

    /// Returns whether all memory that publishers write and subscribers read up to `limit` is
    /// zeroed.
    fn is_clean_for(&self, limit: i64) -> bool {
        let shape = self.log.shape();
        let (limited, cleaned) = (
            log::Place::of(shape, limit),
            log::Place::of(shape, self.cleaner.position()),
        );
        // The limit may lie beyond the last term, in which case its term count has wrapped.
        let terms_apart = limited.term_count.wrapping_sub(cleaned.term_count);
        let is_at_term_start = cleaned.offset == 0;
        terms_apart < 2 || (terms_apart == 2 && !is_at_term_start)
    }

    /// Zeroes the next chunk of the data consumed before `position`, and returns whether there was
    /// one. Cleaning one chunk per duty cycle avoids delaying the thread's other agents and
    /// evicting their data from the CPU caches.
    pub(crate) fn clean(&mut self, position: i64, window: i64) -> bool {
        let piece = step(window).min(CLEANED_PER_CYCLE);
        let end = self.cleaner.position().saturating_add(piece);
        end <= position && !self.cleaner.is_relieved() && self.cleaner.clean(end) > 0
    }

    /// Immediately replaces an uncommitted claim at `position` with padding. This is for a
    /// publication whose clients are gone.
    pub(crate) fn unblock(&self, position: i64) -> bool {
        self.unblocker.unblock_abandoned(position)
    }

    /// Replaces an uncommitted claim with padding once the consumer has been stuck at `position`
    /// for the unblock timeout. Runs once per timer interval.
    ///
    /// Exclusive publications are exempt while their client lives, because their claims block no
    /// other publisher.
    pub(crate) fn check_blocked(&mut self, context: &Context, position: i64) {
        let now_ns = context.now_ns();
        let timeout_ns = context.settings.publication_unblock_timeout.0;
        let is_blocked = !self.is_exclusive && self.unblocker.is_possibly_blocked(position);
        if position != self.blocked_at || !is_blocked {
            self.blocked_at = position;
            self.blocked_since_ns = now_ns;
        } else if now_ns - self.blocked_since_ns > timeout_ns && self.unblocker.unblock(position) {
            context.count(SystemCounter::UnblockedPublications);
        }
    }
}

/// Returns the smallest advance of the limit or of cleaning that is worth making (04 §2.7).
fn step(window: i64) -> i64 {
    window / 8
}

/// Returns the publication window that the channel or the driver configures. The default and the
/// maximum are half a term (03 §2.9).
pub(crate) fn window(params: &PublicationParams) -> i64 {
    let half = i64::from(params.term_length.value / 2);
    match i64::from(params.window_length.value) {
        window if window > 0 && window <= half => window,
        _ => half,
    }
}
