//! Hashes the whole state of a typed service, whatever its size (09 §19.4 Y 8).
//!
//! | A digest is taken | So that |
//! |---|---|
//! | when the cluster time passes a multiple of a period | running members have positions in common |
//! | when the log is idle | the last events are covered |
//! | when the service stops | its next start can check all that it replays |
//! | at the position of the newest stored digest | this start does so. The log waits for the result. |

use taranis_runtime::clock::Now;

use super::{Helper, Job, StateHash, TypedService};

/// The longest state that is hashed on the service's thread, in about the bytes of its snapshot.
pub(crate) const SMALL_STATE: usize = 32 << 10;
/// The period grows by a second for each such length of the state, which bounds the helper's share of a core.
const LENGTH_PER_SECOND: usize = 16 << 20;
/// The period is at least this many times the duration of a clone, which bounds the share of the service's thread.
const PAUSES_PER_CLONE: i64 = 500;
/// How long the log must stand still before its last event gets a digest.
const IDLE_NS: i64 = 100_000_000;
/// The least time between two such digests.
const IDLE_INTERVAL_NS: i64 = 2 * SECOND_NS;
const SECOND_NS: i64 = 1_000_000_000;
const NONE: i64 = -1;

/// The event after which a state is hashed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Place {
    pub(in crate::service) position: i64,
    pub(in crate::service) timestamp: i64,
    pub(in crate::service) digest_version: u16,
}

/// A finished digest.
type Digest = Option<(Place, u64)>;

/// The digests of one service.
#[derive(Debug)]
pub(crate) struct StateDigests {
    running: Option<(Place, Job<Option<StateHash>>)>,
    /// The position of the last digest that was begun.
    begun: i64,
    /// The position of the newest stored digest, until this service has its own there.
    requested: i64,
    /// The length of the state at the last digest.
    length: usize,
    /// The durations of the last two clones. The shorter one counts, because a pause of the process may have
    /// fallen into the other.
    clones_ns: Option<[i64; 2]>,
    /// The time of the current duty cycle, of the last one that has applied events, of the last clone, and of
    /// the last digest of an idle log.
    now_ns: i64,
    progress_ns: i64,
    cloned_ns: i64,
    idled_ns: i64,
}

impl StateDigests {
    /// Creates the schedule of a service that starts at `position`, which needs no digest.
    pub(in crate::service) fn new(position: i64) -> Self {
        Self {
            running: None,
            begun: position,
            requested: NONE,
            length: 0,
            clones_ns: None,
            now_ns: 0,
            progress_ns: i64::MAX,
            cloned_ns: i64::MIN,
            idled_ns: i64::MIN,
        }
    }

    pub(in crate::service) const fn request(&mut self, position: i64) {
        (self.requested, self.begun) = (position, NONE);
    }

    /// Returns whether the service must wait after the event at `position`.
    #[inline]
    pub(in crate::service) const fn holds_log(&self, position: i64) -> bool {
        self.requested == position
    }

    #[inline]
    pub(in crate::service) const fn on_progress(&mut self, now_ns: i64) {
        self.progress_ns = now_ns;
    }

    /// Returns whether [`Self::poll`] has work after the event at `position`.
    #[inline]
    pub(in crate::service) fn is_due(
        &mut self,
        position: i64,
        now_ns: i64,
        helper: &Helper,
    ) -> bool {
        self.now_ns = now_ns;
        if self.holds_log(position) && self.begun != position {
            return true;
        }
        match &self.running {
            Some((_, job)) => !job.unfinished().is_pending(),
            None => {
                self.begun != position
                    && now_ns >= self.progress_ns.saturating_add(IDLE_NS)
                    && now_ns >= self.idled_ns.saturating_add(IDLE_INTERVAL_NS)
                    && self.is_rested(helper)
            }
        }
    }

    /// Collects the helper's result, or else begins the digest that is due.
    pub(in crate::service) fn poll(
        &mut self,
        place: Place,
        service: Option<&dyn TypedService>,
        helper: &mut Helper,
    ) -> Digest {
        let is_requested = self.holds_log(place.position) && self.begun != place.position;
        let digest = match service {
            _ if self.running.is_some() && !is_requested => self.collect(),
            Some(service) => {
                self.idled_ns = self.now_ns;
                self.begin(place, service, helper)
            }
            None => {
                (self.begun, self.idled_ns) = (place.position, i64::MAX);
                None
            }
        };
        if self.running.is_none() && self.begun == self.requested {
            self.requested = NONE;
        }
        digest
    }

    /// Begins a digest between two events if it is due, given their cluster times in whole seconds. The period
    /// is a power of two, so members whose costs differ still have positions in common.
    pub(in crate::service) fn on_second(
        &mut self,
        seconds: [i64; 2],
        place: Place,
        service: &dyn TypedService,
        helper: &mut Helper,
    ) -> Digest {
        let [before, after] = seconds.map(|it| it.checked_div(self.period_seconds()));
        let is_due = before != after && self.begun != place.position;
        (is_due && self.running.is_none() && self.is_rested(helper))
            .then(|| self.begin(place, service, helper))?
    }

    /// Returns the digest of a service that stops. This blocks.
    pub(in crate::service) fn finish(
        &mut self,
        place: Place,
        service: &dyn TypedService,
    ) -> Digest {
        if self.begun == place.position {
            return self.collect();
        }
        (self.begun, self.running) = (place.position, None);
        Some((place, service.hash(usize::MAX)?.value))
    }

    /// Notes that the state at this position needs no digest.
    pub(in crate::service) fn skip(&mut self, position: i64) {
        (self.begun, self.running) = (position, None);
    }

    fn begin(&mut self, place: Place, service: &dyn TypedService, helper: &mut Helper) -> Digest {
        (self.begun, self.running) = (place.position, None);
        if let Some(hash) = service.hash(SMALL_STATE) {
            (self.length, self.clones_ns) = (hash.length, None);
            return Some((place, hash.value));
        }
        // Real durations must not decide anything in virtual time.
        let clock = || (!helper.is_inline()).then(|| Now::read().mono_ns);
        let (began_ns, work, ended_ns) = (clock(), service.hash_of_clone(), clock());
        let took_ns = began_ns.zip(ended_ns);
        let took_ns = took_ns.map_or(0, |(began, ended)| ended.saturating_sub(began));
        self.clones_ns = Some([self.clones_ns.map_or(took_ns, |it| it[1]), took_ns]);
        self.cloned_ns = self.now_ns;
        // A replay waits for this digest, which must therefore not queue behind a snapshot.
        let submitted = if self.holds_log(place.position) && helper.is_busy() {
            Helper::default().submit(work)
        } else {
            helper.submit(work)
        };
        match submitted {
            Ok(job) => self.running = Some((place, job)),
            Err(error) => tracing::warn!(
                "the state at log position {} is not compared: {error}",
                place.position
            ),
        }
        None
    }

    fn collect(&mut self) -> Digest {
        let (place, job) = self.running.take()?;
        let hash = job.wait().flatten()?;
        self.length = hash.length;
        Some((place, hash.value))
    }

    fn period_seconds(&self) -> i64 {
        let clone_ns = self.clones_ns.map_or(0, |[one, other]| one.min(other));
        let of_clone = clone_ns.saturating_mul(PAUSES_PER_CLONE) / SECOND_NS;
        let of_length = (self.length / LENGTH_PER_SECOND) as u64;
        let seconds = of_length.max(of_clone.unsigned_abs()).next_power_of_two();
        seconds.cast_signed()
    }

    /// A replay passes the periods faster than they have passed, and must keep the same bounds.
    fn is_rested(&self, helper: &Helper) -> bool {
        let rest_ns = self.period_seconds().saturating_mul(SECOND_NS / 2);
        self.clones_ns.is_none()
            || !helper.is_busy() && self.now_ns >= self.cloned_ns.saturating_add(rest_ns)
    }
}

#[cfg(test)]
#[expect(
    clippy::arithmetic_side_effects,
    reason = "an overflow is a failed test"
)]
mod tests {
    use super::{
        super::{Exchange, MessageKind, Work},
        *,
    };

    /// A state of this length, whose hash is its length.
    struct Sized(usize);

    impl TypedService for Sized {
        fn types_version(&self) -> u16 {
            1
        }

        fn shapes(&self) -> &[u8] {
            &[]
        }

        fn shapes_in_force(&self, _: u16, _: &[u8]) -> Vec<u8> {
            Vec::new()
        }

        fn compare_with_stored(&self, _: &[u8]) -> super::super::Verdict {
            super::super::Verdict::Equal
        }

        fn compare_with_client(&self, _: &[u8], _: Exchange) -> [super::super::Verdict; 2] {
            [const { super::super::Verdict::Equal }; 2]
        }

        fn hash(&self, length_max: usize) -> Option<StateHash> {
            let (value, length) = (self.0 as u64, self.0);
            (length <= length_max).then_some(StateHash { value, length })
        }

        fn hash_of_clone(&self) -> Work<Option<StateHash>> {
            let hash = self.hash(usize::MAX);
            Box::new(move |_| hash)
        }

        fn describe(&self, _: MessageKind, _: &[u8]) -> Option<String> {
            None
        }
    }

    const fn at(position: i64) -> Place {
        Place {
            position,
            timestamp: position,
            digest_version: 0,
        }
    }

    fn inline() -> Helper {
        let mut helper = Helper::default();
        helper.work_inline();
        helper
    }

    /// Returns the positions with digests, in a log of 200 events that are a second apart. The service
    /// applies one in each `step_ns`.
    fn digested(length: usize, step_ns: i64) -> Vec<i64> {
        let (mut digests, mut found) = (StateDigests::new(0), Vec::new());
        for second in 1..=200 {
            digests.on_progress(second * step_ns);
            if digests.is_due(second, second * step_ns, &inline()) {
                found.extend(digests.poll(at(second), Some(&Sized(length))));
            }
            found.extend(digests.on_second(
                [second, second + 1],
                at(second),
                &Sized(length),
                &mut inline(),
            ));
        }
        found.into_iter().map(|(place, _)| place.position).collect()
    }

    #[test]
    fn a_longer_state_is_hashed_less_often_and_where_a_shorter_one_is_too() {
        for length in [SMALL_STATE, SMALL_STATE + 1] {
            assert!(digested(length, SECOND_NS).len() >= 199, "{length}");
        }
        assert_eq!(
            digested(512 << 20, SECOND_NS),
            [1, 31, 63, 95, 127, 159, 191]
        );
        assert_eq!(digested(1 << 30, SECOND_NS), [1, 63, 127, 191]);
    }

    #[test]
    fn a_fast_replay_does_not_clone_the_state_more_often() {
        assert_eq!(digested(1 << 20, SECOND_NS / 100), [1, 51, 101, 151]);
    }

    #[test]
    fn the_log_waits_at_the_requested_position_until_that_has_its_digest() {
        let (mut digests, state) = (StateDigests::new(0), Sized(1 << 30));
        digests.request(64);
        assert_eq!(
            digests.on_second([0, 1], at(32), &state, &mut inline()),
            None
        );
        assert!(!digests.holds_log(32) && digests.is_due(64, 0, &inline()));
        assert_eq!(digests.poll(at(64), Some(&state), &mut inline()), None);
        assert!(digests.holds_log(64) && digests.is_due(64, 0, &inline()));
        assert_eq!(
            digests.poll(at(64), Some(&state), &mut inline()),
            Some((at(64), 1 << 30))
        );
        assert!(!digests.holds_log(64));
        assert_eq!(digests.finish(at(64), &state), None);
        assert_eq!(digests.finish(at(96), &state), Some((at(96), 1 << 30)));
    }

    #[test]
    fn the_requested_digest_does_not_wait_for_a_snapshot() {
        let (mut digests, state) = (StateDigests::new(0), Sized(1 << 30));
        let (_unfinished, end) = std::sync::mpsc::channel::<()>();
        let timeout = std::time::Duration::from_secs(60);
        let snapshot = Box::new(move |_: &dyn Fn() -> bool| end.recv_timeout(timeout));
        let mut helper = Helper::default();
        let snapshot = helper.submit(snapshot).unwrap();
        digests.request(64);
        assert_eq!(digests.poll(at(64), Some(&state), &mut helper), None);
        assert_eq!(
            digests.poll(at(64), Some(&state), &mut helper),
            Some((at(64), 1 << 30))
        );
        assert!(snapshot.unfinished().is_pending());
    }

    #[test]
    fn a_service_without_types_does_not_wait() {
        let mut digests = StateDigests::new(0);
        digests.request(64);
        assert_eq!(digests.poll(at(64), None, &mut inline()), None);
        assert!(!digests.holds_log(64));
    }
}
