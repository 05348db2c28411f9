//! The container's safeguards: the digests and checkpoints by which a service is compared with the other
//! members and with its own history, and the record of its types.
//!
//! They read the service and send to the consensus module. No callback of the service can reach them.

mod omissions;
mod types;

pub(crate) use self::omissions::NOT_CHECKED;
use self::omissions::Omissions;
use super::{
    checkpoints::CheckpointSchedule,
    clustered_service::ClusteredService,
    error::ContainerError,
    panics::read_only,
    recovery::RecoveryState,
    state::ServiceState,
    typed::{Digest, Place, StateDigests, TypeRecords, Verdict},
};
use crate::{
    consensus::{
        checkpoint::{
            Checkpoint, CheckpointQuery, NO_RANGE, NORMAL_STATE, STREAM_ONLY, WHOLE_STATE,
        },
        codecs::digest::{DIGEST_VERSION_FACTOR, ServiceDigest},
        output::{Cursor, mix},
    },
    storage::mark::ClusterMark,
};

const SIGNED_ZERO: &str = "only an earlier release has stored a digest at its end, which depends on the sign \
    of a decimal zero, and this state has a negative one";

/// The safeguards of one service.
#[derive(Debug)]
pub(crate) struct Safeguards {
    checkpoints: CheckpointSchedule,
    last_digest: StateDigest,
    own_digest: OwnDigest,
    whole: StateDigests,
    /// Whether the digests of a typed service's whole state are left out.
    is_whole_left_out: bool,
    /// The place and the series of the newest stored digest of the whole state.
    newest_whole: Option<((i64, i64), i32)>,
    records: TypeRecords,
    /// The cluster time since which a typed service has had no record of its types.
    unrecorded_since: Option<i64>,
    omissions: Omissions,
}

/// The result of the last call of the service's `digest`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum OwnDigest {
    Absent,
    Present,
    /// This process does not call it again.
    Panicked,
}

/// A digest of the state, which is compared only with those of the same version.
#[derive(Clone, Copy, Debug, Default)]
struct StateDigest {
    value: Option<i64>,
    version: u16,
}

impl Safeguards {
    pub(super) fn new(recovery: RecoveryState) -> Self {
        Self {
            checkpoints: CheckpointSchedule::new(recovery.log_position, recovery.has_snapshot()),
            last_digest: StateDigest::default(),
            own_digest: OwnDigest::Absent,
            whole: StateDigests::new(recovery.log_position),
            is_whole_left_out: false,
            newest_whole: None,
            records: TypeRecords::default(),
            unrecorded_since: None,
            omissions: Omissions::default(),
        }
    }

    /// Advances the log position and cluster time to an event. `log_position` is the event's end.
    /// If the event begins a new digest interval (one second of cluster time), the previous
    /// interval's digests are sent first.
    #[inline]
    pub(super) fn enter(
        &mut self,
        state: &mut ServiceState,
        (log_position, time): (i64, i64),
        service: &dyn ClusteredService,
    ) {
        if state.digest().is_interval_over(time) {
            self.publish_digest(state, (log_position, time), service);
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
    pub(super) fn on_query(&mut self, query: &CheckpointQuery, own_id: i32) {
        match query.service_id.wrapping_sub(own_id) {
            0 => self.checkpoints.request(query.position),
            series @ (WHOLE_STATE | NORMAL_STATE) => {
                let stored = Some(((query.timestamp, query.position), series));
                if stored > self.newest_whole {
                    self.newest_whole = stored;
                    self.whole.request(query.position);
                }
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
            self.digest_whole(state, service, false);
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
        self.checkpoint_with(state, |this, state| this.state_digest(state, service));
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
        (log_position, time): (i64, i64),
        service: &dyn ClusteredService,
    ) {
        let (standing, time_unit) = (*state.standing(), state.convention().time_unit);
        let second = time_unit.of_nanos(1_000_000_000);
        let seconds = [standing.time, time].map(|it| it.div_euclid(second));
        let is_due = self.checkpoints.is_digest_due(seconds);
        let typed = service.__typed(standing.version);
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
                ..this.last_digest
            },
        };
        let digest = self.checkpoint_with(state, take);
        let stretch = state.digest().next(log_position, time, time_unit);
        let Some(from_position) = stretch.from else {
            return;
        };
        let digest = digest.unwrap_or_else(|| take(self, state));
        let version = i32::from(digest.version).saturating_mul(DIGEST_VERSION_FACTOR);
        let service_id = state.context().service_id.saturating_add(version);
        let (has_digest, is_left_out) = match typed {
            Some(_) => (!self.is_whole_left_out, self.is_whole_left_out),
            None => (
                self.own_digest == OwnDigest::Present,
                self.own_digest == OwnDigest::Panicked,
            ),
        };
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
            service_id,
            has_responses: Some(stretch.has_responses),
            has_digest: Some(has_digest),
            is_left_out,
        });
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
        let typed = (service.__typed(state.standing().version)).filter(|_| is_wanted);
        let place = self.place(state, service);
        let digest = match typed {
            Some(typed) if is_last => self.whole.finish(place, typed),
            _ if is_last => None,
            _ => self.whole.poll(place, typed, state.helper()),
        };
        self.on_whole_digest(state, digest);
    }

    /// Sends a digest under each hash number that gives it, or shows why there is none.
    fn on_whole_digest(&mut self, state: &mut ServiceState, digest: Digest) {
        let Some((place, hashing)) = digest else {
            return;
        };
        self.is_whole_left_out = hashing.is_err() || self.whole.is_paused();
        let hash = match hashing {
            Ok(hash) => hash,
            Err(verdict) => {
                self.send_whole_digest(state, NORMAL_STATE, place, None);
                return self.omissions.show(state, "the state", &verdict);
            }
        };
        self.omissions.show(state, "the state", &Verdict::Equal);
        // A member without a first digest has no version in common with one that has it, so only this compares
        // their output streams.
        let with_stream = mix(hash.value, place.stream);
        self.send_whole_digest(state, NORMAL_STATE, place, Some(with_stream));
        if hash.is_as_released {
            self.send_whole_digest(state, WHOLE_STATE, place, Some(hash.value));
        } else if self.newest_whole == Some(((place.timestamp, place.position), WHOLE_STATE)) {
            let verdict = Verdict::not_checked(SIGNED_ZERO);
            self.omissions.show(state, "the replay", &verdict);
        }
    }

    fn place(&self, state: &ServiceState, service: &dyn ClusteredService) -> Place {
        let typed = service.__typed(state.standing().version);
        Place {
            position: self.checkpoints.position(),
            timestamp: state.standing().time,
            digest_version: typed.map_or(0, |_| service.digest_version()),
            stream: state.output_cursor().hash.cast_unsigned(),
        }
    }

    /// The output stream counts as state, because a difference in it never heals.
    fn state_digest(
        &mut self,
        state: &mut ServiceState,
        service: &dyn ClusteredService,
    ) -> StateDigest {
        let mut digest = None;
        if self.own_digest != OwnDigest::Panicked {
            self.checkpoints.on_digest();
            digest = read_only(|| (service.digest(), service.digest_version()));
            self.own_digest = match digest {
                Some((Some(_), _)) => OwnDigest::Present,
                Some((None, _)) => OwnDigest::Absent,
                None => {
                    state.report(ContainerError::DigestPanicked);
                    OwnDigest::Panicked
                }
            };
        }
        let (end, (own, version)) = (state.output_cursor(), digest.unwrap_or_default());
        let (value, version) = match own {
            own if end == Cursor::START => (own, version),
            Some(own) => (Some(mix(own, end.hash.cast_unsigned())), version),
            None => (Some(end.hash.cast_unsigned()), STREAM_ONLY),
        };
        let value = value.map(u64::cast_signed);
        self.last_digest = StateDigest { value, version };
        self.last_digest
    }

    /// Sends the digest as a checkpoint, and for the members' vote. Without a value, it only tells the consensus
    /// module that the digest is left out.
    fn send_whole_digest(
        &self,
        state: &mut ServiceState,
        series: i32,
        place: Place,
        value: Option<u64>,
    ) {
        let service_id = state.context().service_id.saturating_add(series);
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
        let version = i32::from(place.digest_version).saturating_mul(DIGEST_VERSION_FACTOR);
        state.module().send_digest(&ServiceDigest {
            from_position: place.position,
            to_position: place.position,
            sent: 0,
            answers: 0,
            state: value,
            member_id,
            service_id: service_id.saturating_add(version),
            has_responses: Some(false),
            has_digest: Some(!self.is_whole_left_out),
            is_left_out: self.is_whole_left_out,
        });
    }
}
