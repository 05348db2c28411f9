//! Hashes the whole state of a typed service, whatever its size (09 §19.4 Y 8).
//!
//! | A digest is taken | So that |
//! |---|---|
//! | when the cluster time passes a multiple of a period | running members have positions in common |
//! | when the log is idle | the last events are covered |
//! | when the service stops | its next start can check all that it replays |
//! | at the position of the newest stored digest | this start does so. The log waits for the result. |
//!
//! A digest must not harm the service. One that needs a clone is left out, with the reason, while the last clone
//! was too slow, and for some time after two processes in a row have died in such a digest.

use super::{Hashing, Helper, Job, TypedService, Verdict};

/// The longest state that is hashed on the service's thread, in about the bytes of its snapshot.
pub const SMALL_STATE: usize = 32 << 10;
/// The period grows by a second for each such length of the state, which bounds the helper's share of a core.
const LENGTH_PER_SECOND: usize = 16 << 20;
/// The period is at least this many times the duration of a clone, which bounds the share of the service's thread.
const PAUSES_PER_CLONE: i64 = 500;
/// Clones are too slow if the last two have taken this long. One alone may have met a pause of the process, so
/// it has a higher limit.
const SLOW_CLONES_NS: i64 = SECOND_NS / 4;
const SLOW_CLONE_NS: i64 = SECOND_NS;
/// One death during a digest may have been a kill or a power failure. This many in a row blame the digest.
const DEATHS_MIN: u32 = 2;
/// How long digests are left out after those deaths. Each further one in a row quadruples it.
const AFTER_DEATH_NS: i64 = 600 * SECOND_NS;
const DEATHS_MAX: u32 = 6;
const TOO_SLOW: &str = "a clone of the state pauses the service for over 250 ms; keep a large state in \
    persistent collections, such as imbl's. Each snapshot measures that again";
const HAS_DIED: &str = "earlier processes have died during digests, perhaps for lack of memory; \
    digests resume later";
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
    /// The hash of the output stream up to there.
    pub(in crate::service) stream: u64,
}

/// A digest that has finished, or is left out.
pub(crate) type Digest = Option<(Place, Hashing)>;

/// The digests of one service.
#[derive(Debug)]
pub(crate) struct StateDigests {
    running: Option<(Place, Job<Hashing>)>,
    /// The position of the last digest that was begun.
    begun: i64,
    /// The position of the newest stored digest, until this service has its own there.
    requested: i64,
    /// The length of the state at the last digest.
    length: usize,
    /// When digests resume after the death of an earlier process.
    resumes_ns: Option<i64>,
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
            resumes_ns: None,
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
        let [before, after] = seconds.map(|it| it.checked_div(self.period_seconds(helper)));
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
        Some((place, service.hash(usize::MAX)?))
    }

    /// Returns whether earlier deaths leave out the next digests, even if the requested one is taken.
    pub(in crate::service) fn is_paused(&self) -> bool {
        self.length > SMALL_STATE && self.resumes_ns.is_some_and(|it| self.now_ns < it)
    }

    /// Notes that the state at this position needs no digest.
    pub(in crate::service) fn skip(&mut self, position: i64) {
        (self.begun, self.running) = (position, None);
    }

    fn begin(&mut self, place: Place, service: &dyn TypedService, helper: &mut Helper) -> Digest {
        (self.begun, self.running) = (place.position, None);
        if let Some(hashing) = service.hash(SMALL_STATE) {
            self.length = hashing.as_ref().map_or(0, |it| it.length);
            return Some((place, hashing));
        }
        (self.length, self.cloned_ns) = (self.length.max(SMALL_STATE + 1), self.now_ns);
        let is_awaited = self.holds_log(place.position);
        if let Some(reason) = self.obstacle(is_awaited, helper) {
            return Some((place, Err(Verdict::not_checked(reason))));
        }
        match helper.begin_digest(is_awaited, || service.hash_of_clone()) {
            Ok(job) => self.running = Some((place, job)),
            Err(error) => {
                let reason = format_args!("the helper thread cannot be started: {error}");
                return Some((place, Err(Verdict::not_checked(reason))));
            }
        }
        None
    }

    /// Returns why the state may not be cloned now. A member that awaits the digest does not serve yet, so it
    /// may pause. An earlier process has survived the digest of that very state, so a death elsewhere does not count.
    fn obstacle(&mut self, is_awaited: bool, helper: &Helper) -> Option<&'static str> {
        let attempts = helper.attempts();
        let deaths = u32::try_from(attempts.fatal_digests()).unwrap_or(DEATHS_MAX);
        if let Some(further) = deaths.min(DEATHS_MAX).checked_sub(DEATHS_MIN) {
            let pause_ns = AFTER_DEATH_NS.saturating_mul(4_i64.pow(further));
            let end_ns = self.now_ns.saturating_add(pause_ns);
            let is_too_early = self.now_ns < *self.resumes_ns.get_or_insert(end_ns);
            if is_too_early && (!is_awaited || attempts.was_repetition_fatal()) {
                return Some(HAS_DIED);
            }
        }
        (are_clones_slow(helper) && !is_awaited).then_some(TOO_SLOW)
    }

    fn collect(&mut self) -> Digest {
        let (place, job) = self.running.take()?;
        let panicked = || Err(Verdict::not_checked("the state's own code has panicked"));
        let hashing = job.wait().unwrap_or_else(panicked);
        self.length = hashing.as_ref().map_or(self.length, |it| it.length);
        Some((place, hashing))
    }

    /// The shorter of the last two clones counts, because a pause of the process may have fallen into the other.
    fn period_seconds(&self, helper: &Helper) -> i64 {
        let clones_ns = helper.clones_ns.filter(|_| self.length > SMALL_STATE);
        let clone_ns = clones_ns.map_or(0, |[one, other]| one.min(other));
        let of_clone = clone_ns.saturating_mul(PAUSES_PER_CLONE) / SECOND_NS;
        let of_length = (self.length / LENGTH_PER_SECOND) as u64;
        let seconds = of_length.max(of_clone.unsigned_abs()).next_power_of_two();
        seconds.cast_signed()
    }

    /// A replay passes the periods faster than they have passed, and must keep the same bounds. Clones that are
    /// too slow are left out, and saying so needs no rest.
    fn is_rested(&self, helper: &Helper) -> bool {
        let rest_ns = self.period_seconds(helper).saturating_mul(SECOND_NS / 2);
        let has_rested = self.now_ns >= self.cloned_ns.saturating_add(rest_ns);
        self.length <= SMALL_STATE || !helper.is_busy() && (has_rested || are_clones_slow(helper))
    }
}

fn are_clones_slow(helper: &Helper) -> bool {
    let [last, before] = helper.clones_ns.unwrap_or_default();
    last > SLOW_CLONE_NS || last.min(before) > SLOW_CLONES_NS
}

#[cfg(test)]
#[expect(
    clippy::arithmetic_side_effects,
    reason = "an overflow is a failed test"
)]
mod tests {
    use taranis_runtime::mem::Region;

    use super::{
        super::{Attempts, Exchange, MessageKind, StateHash, Work},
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

        fn follow_record(&self, _: &[u8]) -> Verdict {
            Verdict::Equal
        }

        fn compare_with_client(&self, _: &[u8], _: Exchange) -> [Verdict; 2] {
            [const { Verdict::Equal }; 2]
        }

        fn hash(&self, length_max: usize) -> Option<Hashing> {
            (self.0 <= length_max).then_some(hash_of(self.0))
        }

        fn hash_of_clone(&self) -> Work<Hashing> {
            let hash = hash_of(self.0);
            Box::new(move |_| hash)
        }

        fn describe(&self, _: MessageKind, _: &[u8]) -> Option<String> {
            None
        }
    }

    const fn hash_of(length: usize) -> Hashing {
        Ok(StateHash {
            value: length as u64,
            length,
        })
    }

    const fn at(position: i64) -> Place {
        Place {
            position,
            timestamp: position,
            digest_version: 0,
            stream: 0,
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
                found.extend(digests.poll(at(second), Some(&Sized(length)), &mut inline()));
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
            Some((at(64), hash_of(1 << 30)))
        );
        assert!(!digests.holds_log(64));
        assert_eq!(digests.finish(at(64), &state), None);
        assert_eq!(
            digests.finish(at(96), &state),
            Some((at(96), hash_of(1 << 30)))
        );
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
            Some((at(64), hash_of(1 << 30)))
        );
        assert!(snapshot.unfinished().is_pending());
    }

    /// Returns whether an idle state of 1 MiB is cloned at this time, or else why not.
    fn clones(digests: &mut StateDigests, helper: &mut Helper, second: i64) -> Result<(), String> {
        digests.now_ns = second * SECOND_NS;
        let left_out = digests.begin(at(second), &Sized(1 << 20), helper);
        left_out.map_or(Ok(()), |(_, it)| Err(it.unwrap_err().to_string()))
    }

    #[test]
    fn a_digest_whose_own_clone_was_too_slow_is_reported_without_a_rest() {
        for (clone_ns, is_due) in [(2 * SECOND_NS, true), (SLOW_CLONES_NS, false)] {
            let (mut digests, mut helper) = (StateDigests::new(0), inline());
            assert_eq!(clones(&mut digests, &mut helper, 1), Ok(()));
            helper.clones_ns = Some([clone_ns; 2]);
            digests.skip(1);
            digests.on_progress(2 * SECOND_NS);
            assert_eq!(digests.is_due(2, 10 * SECOND_NS, &helper), is_due);
        }
    }

    #[test]
    fn slow_clones_end_the_digests_but_the_awaited_one_until_a_snapshot_is_quick() {
        for (clones_ms, is_slow) in [
            ([250, 250], false),
            ([251, 251], true),
            ([1_000, 1], false),
            ([1_001, 1], true),
            ([1, 3_000], false),
        ] {
            let (mut digests, mut helper) = (StateDigests::new(0), inline());
            let clones_ns = Some(clones_ms.map(|it| it * 1_000_000));
            helper.clones_ns = clones_ns;
            let result = clones(&mut digests, &mut helper, 1);
            assert_eq!(result.is_err_and(|it| it.ends_with(TOO_SLOW)), is_slow);
            let snapshot = helper.prepare_snapshot(0, || Box::new(|_| ()));
            assert_eq!(snapshot.unwrap().wait(), Some(()));
            assert_eq!(clones(&mut digests, &mut helper, 2), Ok(()));
            helper.clones_ns = clones_ns;
            digests.request(3);
            assert_eq!(clones(&mut digests, &mut helper, 3), Ok(()));
        }
    }

    fn die_in_digest(notes: Option<&Region>, is_repetition: bool) {
        let (mut attempts, _) = Attempts::noted_in(notes.cloned());
        std::mem::forget((attempts.begin_digest(is_repetition), attempts));
    }

    fn restart(notes: Option<&Region>) -> Helper {
        let mut helper = Helper::new(Attempts::noted_in(notes.cloned()).0);
        helper.work_inline();
        helper
    }

    #[test]
    fn one_death_in_a_digest_leaves_nothing_out() {
        for is_repetition in [false, true] {
            let notes = Some(Region::heap(32));
            // A digest that ends resets the count, so the deaths are not in a row.
            for _ in 0..3 {
                die_in_digest(notes.as_ref(), is_repetition);
                let (mut digests, mut helper) = (StateDigests::new(0), restart(notes.as_ref()));
                digests.request(1);
                assert_eq!(clones(&mut digests, &mut helper, 1), Ok(()));
                assert_eq!(clones(&mut digests, &mut helper, 2), Ok(()));
            }
        }
    }

    #[test]
    fn each_further_death_in_a_digest_postpones_the_next_one_for_longer() {
        let notes = Some(Region::heap(32));
        die_in_digest(notes.as_ref(), false);
        for pause in [600, 2_400, 9_600, 38_400, 153_600, 153_600] {
            die_in_digest(notes.as_ref(), false);
            let (mut digests, helper) = (StateDigests::new(0), restart(notes.as_ref()));
            let obstacles = [0, pause - 1, pause].map(|second| {
                digests.now_ns = second * SECOND_NS;
                digests.obstacle(false, &helper)
            });
            assert_eq!(obstacles, [Some(HAS_DIED), Some(HAS_DIED), None]);
        }
    }

    #[test]
    fn a_replay_is_compared_after_two_deaths_unless_that_comparison_was_the_cause() {
        for was_repetition in [false, true] {
            let notes = Some(Region::heap(32));
            (0..2).for_each(|_| die_in_digest(notes.as_ref(), was_repetition));
            for _ in 0..2 {
                let (mut digests, mut helper) = (StateDigests::new(0), restart(notes.as_ref()));
                digests.request(1);
                assert_eq!(
                    clones(&mut digests, &mut helper, 1).is_err(),
                    was_repetition
                );
                let later = clones(&mut digests, &mut helper, 2);
                assert!(later.is_err_and(|it| it.ends_with(HAS_DIED)));
                assert_eq!(helper.attempts().fatal_digests(), 2);
            }
        }
    }

    #[test]
    fn a_service_without_types_does_not_wait() {
        let mut digests = StateDigests::new(0);
        digests.request(64);
        assert_eq!(digests.poll(at(64), None, &mut inline()), None);
        assert!(!digests.holds_log(64));
    }
}
