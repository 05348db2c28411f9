//! The container's safeguards: the digests and checkpoints by which a service is compared with the other
//! members and with its own history, and the record of its types.
//!
//! They read the service and send to the consensus module. No callback of the service can reach them.

mod omissions;
mod own_digest;
mod types;

pub(crate) use self::omissions::NOT_CHECKED;
pub use self::own_digest::note_typed_digest;
use self::{
    omissions::Omissions,
    own_digest::{OwnDigest, StateDigest},
};
use super::{
    checkpoints::CheckpointSchedule,
    clustered_service::ClusteredService,
    recovery::RecoveryState,
    state::ServiceState,
    typed::{Digest, Place, StateDigests, TypeRecords, Verdict},
};
use crate::service::stopwatch::timed;
use crate::{
    consensus::{
        checkpoint::{Checkpoint, CheckpointQuery, HASH_FACTOR, NO_RANGE, WHOLE_STATE},
        codecs::digest::{DIGEST_VERSION_FACTOR, ServiceDigest},
        output::mix,
    },
    service::typed::types_of,
    storage::mark::ClusterMark,
};
use taranis_runtime::invoker::SlowKind;

const REPLAYED_STATE: &str = "the replayed state";

/// The safeguards of one service.
#[derive(Debug)]
pub(crate) struct Safeguards {
    checkpoints: CheckpointSchedule,
    own_digest: OwnDigest,
    whole: StateDigests,
    /// Whether the digests of a typed service's whole state are left out.
    is_whole_left_out: bool,
    /// The position of a stored digest with a former hash, while it shows the replayed state as not checked.
    former_digest_position: Option<i64>,
    records: TypeRecords,
    /// The cluster time since which a typed service has had no record of its types.
    unrecorded_since: Option<i64>,
    omissions: Omissions,
}

impl Safeguards {
    pub(super) fn new(recovery: RecoveryState) -> Self {
        Self {
            checkpoints: CheckpointSchedule::new(recovery.log_position, recovery.has_snapshot()),
            own_digest: OwnDigest::default(),
            whole: StateDigests::new(recovery.log_position),
            is_whole_left_out: false,
            former_digest_position: None,
            records: TypeRecords::default(),
            unrecorded_since: None,
            omissions: Omissions::default(),
        }
    }

    /// Advances the log position and cluster time to an event. `log_position` is the event's end.
    /// If the event begins a new digest interval (one second of cluster time), the previous
    /// interval's digests are sent first.
    #[inline(always)]
    pub(super) fn enter(
        &mut self,
        state: &mut ServiceState,
        log_position: i64,
        time: i64,
        service: &dyn ClusteredService,
    ) {
        if state.digest().is_interval_over(time) {
            timed(SlowKind::Digest, state, |state| {
                self.publish_digest(state, log_position, time, service)
            });
        } else if self.checkpoints.is_requested() {
            self.checkpoint(state, service);
        }
        self.checkpoints.on_event(log_position);
        state.enter(log_position, time);
    }

    /// Notes the start of a duty cycle.
    #[inline]
    pub(super) fn on_cycle(&mut self, now_ns: i64) {
        self.checkpoints.on_cycle(now_ns);
    }

    /// Notes the time of a duty cycle that has applied events.
    #[inline]
    pub(super) fn on_progress(&mut self, now_ns: i64) {
        self.checkpoints.on_progress(now_ns);
        self.whole.on_progress(now_ns);
    }

    /// Takes the position of a stored checkpoint, with which the replay is to be compared.
    pub(super) fn on_query(&mut self, state: &ServiceState, query: &CheckpointQuery) {
        match query.service_id.wrapping_sub(state.context().service_id) {
            0 => self.checkpoints.request(query.position),
            WHOLE_STATE => self.whole.request(query.position),
            series if series % HASH_FACTOR == 0 && query.position > self.checkpoints.position() => {
                let verdict = Verdict::not_checked("an earlier release has stored another digest");
                self.omissions.show(state, REPLAYED_STATE, &verdict);
                self.former_digest_position = Some(query.position);
            }
            _ => {}
        }
    }

    /// Returns whether the log must wait for a digest of the whole state.
    #[inline]
    pub(super) const fn hold_log(&self) -> bool {
        self.whole.holds_log(self.checkpoints.position())
    }

    /// Returns whether [`Self::poll_whole`] or [`Self::poll_idle`] has work.
    #[inline]
    pub(super) fn have_work(&mut self, state: &mut ServiceState, now_ns: i64) -> bool {
        self.checkpoints.is_idle(now_ns) || self.is_whole_due(state, now_ns)
    }

    /// Begins or completes a digest of the whole state if that is due, and returns the work count.
    #[inline]
    pub(super) fn poll_whole(
        &mut self,
        state: &mut ServiceState,
        service: &dyn ClusteredService,
        now_ns: i64,
    ) -> usize {
        let is_due = self.is_whole_due(state, now_ns);
        if is_due {
            timed(SlowKind::Digest, state, |state| {
                self.digest_whole(state, service, false)
            });
        }
        is_due.into()
    }

    /// Takes a checkpoint if the log is idle, and returns the work count.
    #[inline]
    pub(super) fn poll_idle(
        &mut self,
        state: &mut ServiceState,
        service: &dyn ClusteredService,
        now_ns: i64,
    ) -> usize {
        // A later checkpoint would end the comparison of the replay.
        let is_due = self.checkpoints.is_idle(now_ns) && !self.hold_log();
        if is_due {
            self.checkpoints.on_idle(now_ns);
            self.checkpoint(state, service);
        }
        is_due.into()
    }

    /// Notes that the state at this position needs no digest of the whole.
    pub(super) fn skip_whole(&mut self, position: i64) {
        self.whole.skip(position);
    }

    /// Takes the last checkpoint and digest of a service that stops. This blocks.
    pub(super) fn finish(&mut self, state: &mut ServiceState, service: &dyn ClusteredService) {
        self.checkpoint(state, service);
        self.digest_whole(state, service, true);
    }

    /// Queues a checkpoint for the consensus module, unless the last event has one.
    #[cold]
    pub(super) fn checkpoint(&mut self, state: &mut ServiceState, service: &dyn ClusteredService) {
        timed(SlowKind::Digest, state, |state| {
            self.checkpoint_with(state, |this, state| this.state_digest(state, service))
        });
    }

    fn checkpoint_with(
        &mut self,
        state: &mut ServiceState,
        digest: impl FnOnce(&mut Self, &mut ServiceState) -> StateDigest,
    ) -> Option<StateDigest> {
        // A callback that was told to stop may have applied only a part of its event.
        let is_wanted = state.digest().is_enabled && !state.was_stopped();
        let position = self.checkpoints.take().filter(|_| is_wanted)?;
        let has_passed = |mark: &&ClusterMark| mark.failed_entry().is_some_and(|at| at <= position);
        if let Some(mark) = state.mark().as_ref().filter(has_passed) {
            mark.set_failed_entry(None);
        }
        let (interval, digest) = (state.digest().interval(), digest(self, state));
        let checkpoint = Checkpoint {
            from_position: interval.from.unwrap_or(NO_RANGE),
            position,
            timestamp: state.standing().time,
            output: interval.digest.cast_signed(),
            state: digest.value,
            service_id: state.context().service_id,
            digest_version: digest.version,
            has_responses: interval.has_responses.into(),
        };
        state.module().queue_checkpoint(checkpoint);
        Some(digest)
    }

    /// Sends the digests of the finished interval to the consensus module, for comparison with the
    /// other members.
    #[cold]
    fn publish_digest(
        &mut self,
        state: &mut ServiceState,
        log_position: i64,
        time: i64,
        service: &dyn ClusteredService,
    ) {
        let (standing, time_unit) = (*state.standing(), state.convention().time_unit);
        let second = time_unit.of_nanos(1_000_000_000);
        let seconds = [standing.time, time].map(|it| it.div_euclid(second));
        let is_due = self.checkpoints.is_digest_due(seconds);
        let typed = types_of(service, standing.version);
        if let Some(typed) = typed {
            let place = self.place(state, service);
            let digest = self.whole.on_second(seconds, place, typed, state.helper());
            self.on_whole_digest(state, digest);
        }
        let take = |this: &mut Self, state: &mut ServiceState| match is_due {
            true => this.state_digest(state, service),
            // Members compare only digests of the same version, also those of the output.
            false => StateDigest {
                value: None,
                ..this.own_digest.last()
            },
        };
        let digest = self.checkpoint_with(state, take);
        let stretch = state.digest().next(log_position, time, time_unit);
        let Some(from_position) = stretch.from else {
            return;
        };
        let digest = digest.unwrap_or_else(|| take(self, state));
        let (has_digest, is_left_out) = match typed {
            Some(_) => (!self.is_whole_left_out, self.is_whole_left_out),
            None => (self.own_digest.is_present(), self.own_digest.has_panicked()),
        };
        let own_id = state.context().service_id;
        state.module().send_digest(&ServiceDigest {
            from_position,
            to_position: log_position,
            // A service may respond only while it leads, so this interval's output would match nobody's.
            sent: if stretch.has_role_changed {
                0
            } else {
                stretch.sent
            },
            answers: stretch.digest.cast_signed(),
            state: digest.value,
            member_id: standing.member_id.unwrap_or(-1),
            service_id: with_version(own_id, digest.version),
            has_responses: stretch.has_responses,
            has_digest,
            is_left_out,
        });
        // Beyond that position, the members compare their states with each other.
        let is_passed = |position: &mut i64| *position < log_position;
        if self.former_digest_position.take_if(is_passed).is_some() {
            self.omissions.show(state, REPLAYED_STATE, &Verdict::Equal);
        }
    }

    #[inline]
    fn is_whole_due(&mut self, state: &mut ServiceState, now_ns: i64) -> bool {
        (self.whole).is_due(self.checkpoints.position(), now_ns, state.helper())
    }

    /// Begins or completes a digest of the whole state, or with `is_last` does both.
    #[cold]
    fn digest_whole(
        &mut self,
        state: &mut ServiceState,
        service: &dyn ClusteredService,
        is_last: bool,
    ) {
        // Aeron's consensus module compares nothing. A callback that was told to stop may have applied only a
        // part of its event.
        let is_wanted = (state.digest().is_enabled || self.hold_log()) && !state.was_stopped();
        let typed = types_of(service, state.standing().version).filter(|_| is_wanted);
        let place = self.place(state, service);
        let digest = match typed {
            Some(typed) if is_last => self.whole.finish(place, typed),
            _ if is_last => None,
            _ => self.whole.poll(place, typed, state.helper()),
        };
        self.on_whole_digest(state, digest);
    }

    /// Sends a digest, or shows why there is none.
    fn on_whole_digest(&mut self, state: &mut ServiceState, digest: Digest) {
        let Some((place, hashing)) = digest else {
            return;
        };
        self.is_whole_left_out = hashing.is_err() || self.whole.is_paused();
        let value = hashing.as_ref().ok().map(|it| mix(it.value, place.stream));
        self.send_whole_digest(state, place, value);
        let verdict = hashing.err().unwrap_or(Verdict::Equal);
        self.omissions.show(state, "the state", &verdict);
    }

    fn place(&self, state: &ServiceState, service: &dyn ClusteredService) -> Place {
        let typed = types_of(service, state.standing().version);
        Place {
            position: self.checkpoints.position(),
            timestamp: state.standing().time,
            digest_version: typed.map_or(0, |_| service.digest_version()),
            stream: state.output_cursor().hash.cast_unsigned(),
        }
    }

    fn state_digest(
        &mut self,
        state: &mut ServiceState,
        service: &dyn ClusteredService,
    ) -> StateDigest {
        if !self.own_digest.has_panicked() {
            self.checkpoints.on_digest();
        }
        self.own_digest.take(state, service)
    }

    /// Sends the digest as a checkpoint, and for the members' vote. Without a value, it only tells the consensus
    /// module that the digest is left out.
    fn send_whole_digest(&self, state: &mut ServiceState, place: Place, value: Option<u64>) {
        let service_id = state.context().service_id.saturating_add(WHOLE_STATE);
        let member_id = state.standing().member_id.unwrap_or(-1);
        let value = value.map(u64::cast_signed);
        if value.is_some() {
            state.module().queue_checkpoint(Checkpoint {
                from_position: NO_RANGE,
                position: place.position,
                timestamp: place.timestamp,
                output: 0,
                state: value,
                service_id,
                digest_version: place.digest_version,
                has_responses: 0,
            });
        }
        state.module().send_digest(&ServiceDigest {
            from_position: place.position,
            to_position: place.position,
            sent: 0,
            answers: 0,
            state: value,
            member_id,
            service_id: with_version(service_id, place.digest_version),
            has_responses: false,
            has_digest: !self.is_whole_left_out,
            is_left_out: self.is_whole_left_out,
        });
    }
}

/// Returns the `service_id` of a [`ServiceDigest`].
fn with_version(series: i32, digest_version: u16) -> i32 {
    series.saturating_add(i32::from(digest_version).saturating_mul(DIGEST_VERSION_FACTOR))
}
