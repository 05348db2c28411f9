//! Advances a service through the log: its position, time, term and role, and the digests and
//! checkpoints of the intervals that it passes.

use std::mem;

use super::{CallbackFailure, ServiceState};
use crate::{
    consensus::{
        checkpoint::{Checkpoint, NO_RANGE, WHOLE_STATE},
        codecs::{
            ClusterTimeUnit,
            digest::{DIGEST_VERSION_FACTOR, ServiceDigest},
            log::NewLeadershipTermEvent,
        },
        output::{Cursor, mix},
        types::TypesPart,
    },
    service::{
        cluster::PeerRunner,
        clustered_service::{ClusteredService, Role},
        dispatch::ensure_supported,
        error::ContainerError,
        module::{Join, joined_log},
        panics::{read_only, recall_entry},
        snapshot::StoredState,
        typed::Place,
    },
    storage::mark::ClusterMark,
};

impl ServiceState {
    /// Invokes `on_start`, and then has the service load its part of the snapshot, if there is one.
    pub(in crate::service) fn start(
        &mut self,
        service: &mut dyn ClusteredService,
        snapshot: Option<&mut StoredState>,
        peers: &mut dyn PeerRunner,
    ) -> Result<(), CallbackFailure> {
        let is_new_log = snapshot.is_some() && self.standing.log_position == 0;
        recall_entry(self, is_new_log, peers.now());
        if snapshot.is_some() {
            ensure_supported(service, self.standing.version, self.standing.log_position)?;
            self.check_types(service, self.standing.log_position)?;
        }
        self.call_without_sending(peers, "on_start", |cluster| service.on_start(cluster))?;
        snapshot.map_or(Ok(()), |snapshot| {
            self.call_without_sending(peers, "on_load_snapshot", |cluster| {
                let mut reader = snapshot.reader();
                service.on_load_snapshot(cluster, &mut reader)?;
                reader.finish(cluster)
            })
        })
    }

    /// Advances the log position and cluster time to an event. `log_position` is the event's end.
    /// If the event begins a new digest interval (one second of cluster time), the previous
    /// interval's digests are sent first.
    #[inline]
    pub(in crate::service) fn enter(
        &mut self,
        log_position: i64,
        time: i64,
        service: &dyn ClusteredService,
    ) {
        if self.answers.is_interval_over(time) {
            self.publish_digest(log_position, time, service);
        } else if self.checkpoints.is_requested() {
            self.checkpoint(service);
        }
        self.checkpoints.on_event(log_position);
        self.standing.log_position = log_position;
        self.standing.time = time;
    }

    /// Takes the leadership term and the time unit from a term's first event.
    pub(in crate::service) const fn begin_term(&mut self, event: &NewLeadershipTermEvent) {
        self.standing.leadership_term_id = event.leadership_term_id;
        self.set_time_unit(event.time_unit);
    }

    pub(in crate::service) const fn set_version(&mut self, version: u16) {
        self.standing.version = version;
    }

    pub(in crate::service) const fn set_time_unit(&mut self, time_unit: ClusterTimeUnit) {
        self.standing.time_unit = Some(time_unit);
    }

    /// Advances the log position to the end of a log, which may lie behind its last event.
    pub(in crate::service) fn skip_to(&mut self, log_position: i64) {
        self.standing.log_position = self.standing.log_position.max(log_position);
    }

    /// Takes the member id of a log that the service has joined, and queues the ack. A checkpoint
    /// precedes the ack, so that a leader has checked its replay before it begins its term.
    pub(in crate::service) fn on_joined(&mut self, join: &Join, service: &dyn ClusteredService) {
        if self.standing.member_id.replace(join.member_id).is_none() {
            // These sessions are from the snapshot.
            for (_, session) in self.sessions.iter_mut() {
                session.locate(Some(join.member_id));
            }
        }
        self.answers.is_enabled = join.recording_id.is_some();
        if let Some(mark) = &self.mark {
            mark.set_member_id(join.member_id);
        }
        self.checkpoint(service);
        self.ack(joined_log(&join.channel));
    }

    /// Sets the role, and returns whether it has changed.
    pub(in crate::service) fn set_role(&mut self, role: Role) -> bool {
        self.has_clients = role == Role::Leader;
        mem::replace(&mut self.standing.role, role) != role
    }

    /// Like [`Self::set_role`], but even a leader's responses go nowhere.
    pub(in crate::service) fn set_offline_role(&mut self, role: Role) -> bool {
        self.standing.member_id = Some(0);
        mem::replace(&mut self.standing.role, role) != role
    }

    /// Ends the digest interval at a snapshot.
    pub(in crate::service) fn on_snapshot(&mut self, service: &dyn ClusteredService) {
        self.checkpoint(service);
        self.answers.end_interval();
        self.standing.snapshot_position = self.standing.log_position;
    }

    /// Queues a checkpoint for the consensus module, unless the last event has one.
    #[cold]
    pub(in crate::service) fn checkpoint(&mut self, service: &dyn ClusteredService) {
        self.checkpoint_with(|this| this.state_digest(service));
    }

    fn checkpoint_with(
        &mut self,
        state: impl FnOnce(&mut Self) -> StateDigest,
    ) -> Option<StateDigest> {
        // A callback that was told to stop may have applied only a part of its event.
        let is_wanted = self.answers.is_enabled && !self.was_stopped;
        let position = self.checkpoints.take().filter(|_| is_wanted)?;
        let has_passed = |mark: &&ClusterMark| mark.failed_entry().is_some_and(|at| at <= position);
        if let Some(mark) = self.mark.as_ref().filter(has_passed) {
            mark.set_failed_entry(None);
        }
        let (interval, state) = (self.answers.interval(), state(self));
        self.module.queue_checkpoint(Checkpoint {
            from_position: interval.from.unwrap_or(NO_RANGE),
            position,
            timestamp: self.standing.time,
            output: interval.digest.cast_signed(),
            state: state.value,
            service_id: self.context.service_id,
            digest_version: state.version,
            has_responses: interval.has_responses.into(),
        });
        Some(state)
    }

    /// Sends the digests of the finished interval to the consensus module, for comparison with the
    /// other members.
    #[cold]
    fn publish_digest(&mut self, log_position: i64, time: i64, service: &dyn ClusteredService) {
        let second = self.convention().time_unit.of_nanos(1_000_000_000);
        let seconds = [self.standing.time, time].map(|it| it.div_euclid(second));
        let is_due = self.checkpoints.is_digest_due(seconds);
        if let Some(typed) = service.__typed(self.standing.version) {
            let place = self.place(service);
            let digest = self.typed.digests.on_second(seconds, place, typed);
            self.send_whole_digest(digest);
        }
        let digest = |this: &mut Self| match is_due {
            true => this.state_digest(service),
            // Members compare only digests of the same version, also those of the output.
            false => StateDigest {
                value: None,
                ..this.last_digest
            },
        };
        let state = self.checkpoint_with(digest);
        let stretch = self
            .answers
            .next(log_position, time, self.convention().time_unit);
        let Some(from_position) = stretch.from else {
            return;
        };
        let state = state.unwrap_or_else(|| digest(self));
        let version = i32::from(state.version).saturating_mul(DIGEST_VERSION_FACTOR);
        self.module.send_digest(&ServiceDigest {
            from_position,
            to_position: log_position,
            sent: stretch.sent,
            answers: stretch.digest.cast_signed(),
            state: state.value,
            member_id: self.standing.member_id.unwrap_or(-1),
            service_id: self.context.service_id.saturating_add(version),
        });
    }

    /// Returns whether the log must wait for a digest of the whole state.
    #[inline]
    pub(in crate::service) const fn awaits_whole_digest(&self) -> bool {
        self.typed.digests.holds_log(self.checkpoints.position())
    }

    #[inline]
    pub(in crate::service) fn is_whole_digest_due(&mut self, now_ns: i64) -> bool {
        (self.typed.digests).is_due(self.checkpoints.position(), now_ns)
    }

    /// Begins or completes a digest of the whole state, or with `is_last` does both.
    #[cold]
    pub(in crate::service) fn digest_whole(
        &mut self,
        service: &dyn ClusteredService,
        is_last: bool,
    ) {
        // Aeron's consensus module compares nothing. A callback that was told to stop may have applied only a
        // part of its event.
        let is_wanted =
            (self.answers.is_enabled || self.awaits_whole_digest()) && !self.was_stopped;
        let typed = service.__typed(self.standing.version).filter(|_| is_wanted);
        let place = self.place(service);
        let digest = match typed {
            Some(typed) if is_last => self.typed.digests.finish(place, typed),
            _ if is_last => None,
            _ => self.typed.digests.poll(place, typed),
        };
        self.send_whole_digest(digest);
    }

    fn place(&self, service: &dyn ClusteredService) -> Place {
        let typed = service.__typed(self.standing.version);
        Place {
            position: self.checkpoints.position(),
            timestamp: self.standing.time,
            digest_version: typed.map_or(0, |_| service.digest_version()),
        }
    }

    /// Sends the digest as a checkpoint, and for the members' vote.
    fn send_whole_digest(&mut self, digest: Option<(Place, u64)>) {
        let Some((place, value)) = digest else {
            return;
        };
        let service_id = self.context.service_id.saturating_add(WHOLE_STATE);
        self.module.queue_checkpoint(Checkpoint {
            from_position: NO_RANGE,
            position: place.position,
            timestamp: place.timestamp,
            output: 0,
            state: Some(value.cast_signed()),
            service_id,
            digest_version: place.digest_version,
            has_responses: 0,
        });
        let version = i32::from(place.digest_version).saturating_mul(DIGEST_VERSION_FACTOR);
        self.module.send_digest(&ServiceDigest {
            from_position: place.position,
            to_position: place.position,
            sent: 0,
            answers: 0,
            state: Some(value.cast_signed()),
            member_id: self.standing.member_id.unwrap_or(-1),
            service_id: service_id.saturating_add(version),
        });
    }

    /// Takes a part of a record of types from the log or a snapshot, and returns whether it has completed one.
    pub(in crate::service) fn on_types_part(&mut self, part: &TypesPart<'_>) -> bool {
        (part.service_id, part.version) == (self.context.service_id, self.standing.version)
            && self.typed.records.on_part(part)
    }

    /// Fails if the service would misread data that has the recorded types.
    pub(in crate::service) fn check_types(
        &self,
        service: &dyn ClusteredService,
        log_position: i64,
    ) -> Result<(), ContainerError> {
        let version = self.standing.version;
        (self.typed.records).check(service.__typed(version), version, log_position)
    }

    /// Has a leader append the record of a typed service's types.
    pub(in crate::service) fn record_types(&mut self, service: &dyn ClusteredService) {
        let key = (self.context.service_id, self.standing.version);
        if let Some(typed) = service.__typed(key.1).filter(|_| self.has_clients) {
            let parts = self.typed.records.for_log(key, typed);
            self.module.queue_types(parts);
        }
    }

    /// The output stream counts as state, because a difference in it never heals.
    fn state_digest(&mut self, service: &dyn ClusteredService) -> StateDigest {
        let mut digest = None;
        if !self.panics.has_digest_panicked {
            self.checkpoints.on_digest();
            digest = read_only(|| (service.digest(), service.digest_version()));
            if digest.is_none() {
                self.panics.has_digest_panicked = true;
                self.report(ContainerError::DigestPanicked);
            }
        }
        let (end, (own, version)) = (self.output.end(), digest.unwrap_or_default());
        let (value, version) = match own {
            own if end == Cursor::START => (own, version),
            Some(own) => (Some(mix(own, end.hash.cast_unsigned())), version),
            None => (Some(end.hash.cast_unsigned()), STREAM_ONLY),
        };
        let value = value.map(u64::cast_signed);
        self.last_digest = StateDigest { value, version };
        self.last_digest
    }
}

/// The version of a state digest that covers only the output stream. A later build can therefore add
/// a `digest` function without a difference.
const STREAM_ONLY: u16 = u16::MAX;

/// A digest of the state, which is compared only with those of the same version.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct StateDigest {
    value: Option<i64>,
    version: u16,
}
