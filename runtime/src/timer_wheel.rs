//! Agrona's deadline timer wheel (spec 01 §11), which is the default timer service of Aeron
//! Cluster. Taranis does not use it, and keeps it only because an earlier release made it public.
//!
//! All members of a cluster must agree on the order in which the timers of one tick fire, so this
//! implementation assigns and visits slots exactly as Agrona does.

/// The marker for a slot that holds no timer.
const NO_DEADLINE: i64 = i64::MAX;
/// The maximum number of slots in a wheel.
const MAX_SLOTS: usize = 1 << 30;
/// The default initial number of slots per tick.
pub const INITIAL_TICK_ALLOCATION: usize = 16;

/// A wheel of timers with deadlines in any one unit of time. Scheduling and cancelling take
/// constant time, and each poll examines one tick.
#[derive(Clone, Debug)]
pub struct TimerWheel {
    start: i64,
    resolution_bits: u32,
    /// Number of ticks, a power of two.
    ticks: usize,
    /// Slots per tick, a power of two. A spoke holds the slots of one tick, and slot `s` of spoke
    /// `t` is at `t * slots + s`.
    slots: usize,
    wheel: Vec<i64>,
    current_tick: i64,
    poll_index: usize,
    timers: usize,
}

/// The id of a timer. It can be reused after the timer has expired or been cancelled.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TimerId(i64);

impl TimerId {
    /// Returns the id in Agrona's format: the tick index in the upper 32 bits and the slot index in
    /// the lower 32.
    pub fn as_i64(self) -> i64 {
        self.0
    }

    fn new(spoke: usize, slot: usize) -> Self {
        Self((spoke as i64) << 32 | slot as i64)
    }

    fn spoke(self) -> usize {
        (self.0 >> 32) as usize
    }

    fn slot(self) -> usize {
        (self.0 & 0xFFFF_FFFF) as usize
    }
}

impl TimerWheel {
    /// Creates a wheel that starts at `start` and has ticks of length `tick_resolution`. Each tick
    /// initially has `initial_slots` slots, usually [`INITIAL_TICK_ALLOCATION`].
    ///
    /// # Errors
    /// [`BadWheel`] if `tick_resolution`, `ticks_per_wheel` or `initial_slots` is not a power of
    /// two, or if the wheel would be too large.
    pub fn new(
        start: i64,
        tick_resolution: i64,
        ticks_per_wheel: usize,
        initial_slots: usize,
    ) -> Result<Self, BadWheel> {
        if tick_resolution < 1 || !tick_resolution.unsigned_abs().is_power_of_two() {
            return Err(BadWheel::TickResolution(tick_resolution));
        }
        if !ticks_per_wheel.is_power_of_two() {
            return Err(BadWheel::TicksPerWheel(ticks_per_wheel));
        }
        if !initial_slots.is_power_of_two() {
            return Err(BadWheel::InitialSlots(initial_slots));
        }
        let total = ticks_per_wheel
            .checked_mul(initial_slots)
            .filter(|total| *total <= MAX_SLOTS)
            .ok_or(BadWheel::TooLarge)?;
        Ok(Self {
            start,
            resolution_bits: tick_resolution.trailing_zeros(),
            ticks: ticks_per_wheel,
            slots: initial_slots,
            wheel: vec![NO_DEADLINE; total],
            current_tick: 0,
            poll_index: 0,
            timers: 0,
        })
    }

    /// Schedules a timer. A deadline in the past expires in the current tick.
    ///
    /// This allocates if the deadline's tick has no free slot.
    ///
    /// # Errors
    /// [`ScheduleError`] if the wheel would have more than 2^30 slots, or if the deadline is
    /// `i64::MAX`.
    pub fn schedule(&mut self, deadline: i64) -> Result<TimerId, ScheduleError> {
        if deadline == NO_DEADLINE {
            return Err(ScheduleError::NoDeadline);
        }
        let spoke = self.tick_of(deadline).max(self.current_tick) as usize & (self.ticks - 1);
        let begin = spoke * self.slots;
        let free = self.wheel[begin..begin + self.slots]
            .iter()
            .position(|stored| *stored == NO_DEADLINE);
        let slot = match free {
            Some(slot) => slot,
            None => self.double_slots()?,
        };
        self.wheel[spoke * self.slots + slot] = deadline;
        self.timers += 1;
        Ok(TimerId::new(spoke, slot))
    }

    /// Cancels a timer, and returns whether it was scheduled.
    pub fn cancel(&mut self, timer: TimerId) -> bool {
        let Some(at) = self.occupied(timer) else {
            return false;
        };
        self.wheel[at] = NO_DEADLINE;
        self.timers -= 1;
        true
    }

    /// Expires up to `limit` due timers of the current tick, and advances by one tick if the
    /// current one is over. Returns the number of expired timers.
    ///
    /// `on_expiry` is called with each timer after its slot has been freed. If it returns `false`,
    /// the timer is restored and the poll ends. The next poll starts with that timer.
    pub fn poll(
        &mut self,
        now: i64,
        limit: usize,
        mut on_expiry: impl FnMut(TimerId) -> bool,
    ) -> usize {
        let mut expired = 0;
        let idle = self.timers == 0;
        if !idle {
            let spoke = self.current_tick as usize & (self.ticks - 1);
            for _ in 0..self.slots {
                if expired >= limit {
                    break;
                }
                let at = spoke * self.slots + self.poll_index;
                let deadline = self.wheel[at];
                if now >= deadline && deadline != NO_DEADLINE {
                    self.wheel[at] = NO_DEADLINE;
                    self.timers -= 1;
                    if !on_expiry(TimerId::new(spoke, self.poll_index)) {
                        self.wheel[at] = deadline;
                        self.timers += 1;
                        return expired;
                    }
                    expired += 1;
                }
                self.poll_index = (self.poll_index + 1) & (self.slots - 1);
            }
        }
        if (idle || expired < limit) && now >= self.current_tick_time() {
            self.current_tick += 1;
            self.poll_index = 0;
        }
        expired
    }

    /// Advances to the tick of `now` without expiring any timer. Skipped timers wait for the
    /// wheel's next revolution.
    pub fn advance(&mut self, now: i64) {
        self.current_tick = self.tick_of(now).max(self.current_tick);
    }

    /// Removes all timers.
    pub fn clear(&mut self) {
        self.wheel.fill(NO_DEADLINE);
        self.timers = 0;
    }

    /// Restarts the wheel at time `start`.
    ///
    /// # Errors
    /// [`TimersActive`] if any timer is scheduled.
    pub fn reset_start_time(&mut self, start: i64) -> Result<(), TimersActive> {
        if self.timers > 0 {
            return Err(TimersActive(self.timers));
        }
        self.start = start;
        self.current_tick = 0;
        self.poll_index = 0;
        Ok(())
    }

    /// Returns the deadline of a timer, or `None` if it is not scheduled.
    pub fn deadline(&self, timer: TimerId) -> Option<i64> {
        self.occupied(timer).map(|at| self.wheel[at])
    }

    /// Returns the number of scheduled timers.
    pub fn timer_count(&self) -> usize {
        self.timers
    }

    /// Returns the time at which the current tick ends.
    pub fn current_tick_time(&self) -> i64 {
        (self.current_tick.wrapping_add(1) << self.resolution_bits).wrapping_add(self.start)
    }

    /// Returns an iterator over the timers and their deadlines, ordered by tick and slot.
    pub fn iter(&self) -> impl Iterator<Item = (TimerId, i64)> {
        self.wheel
            .iter()
            .enumerate()
            .filter(|(_, deadline)| **deadline != NO_DEADLINE)
            .map(|(at, deadline)| (TimerId::new(at / self.slots, at % self.slots), *deadline))
    }

    fn occupied(&self, timer: TimerId) -> Option<usize> {
        let (spoke, slot) = (timer.spoke(), timer.slot());
        if spoke >= self.ticks || slot >= self.slots {
            return None;
        }
        Some(spoke * self.slots + slot).filter(|at| self.wheel[*at] != NO_DEADLINE)
    }

    fn tick_of(&self, time: i64) -> i64 {
        time.wrapping_sub(self.start) >> self.resolution_bits
    }

    /// Doubles the slots per tick, and returns the first new slot. Timer ids stay valid.
    fn double_slots(&mut self) -> Result<usize, ScheduleError> {
        let old = self.slots;
        if self.wheel.len() > MAX_SLOTS / 2 {
            return Err(ScheduleError::Full);
        }
        let mut wheel = vec![NO_DEADLINE; self.wheel.len() * 2];
        for (to, from) in wheel
            .chunks_exact_mut(old * 2)
            .zip(self.wheel.chunks_exact(old))
        {
            to[..old].copy_from_slice(from);
        }
        self.wheel = wheel;
        self.slots = old * 2;
        Ok(old)
    }
}

/// The error for invalid timer wheel parameters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum BadWheel {
    /// The tick resolution is not a power of two.
    #[error("tick resolution {0}: must be a power of two")]
    TickResolution(i64),
    /// The number of ticks is not a power of two.
    #[error("{0} ticks per wheel: must be a power of two")]
    TicksPerWheel(usize),
    /// The number of slots per tick is not a power of two.
    #[error("{0} slots per tick: must be a power of two")]
    InitialSlots(usize),
    /// The total number of slots exceeds 2^30.
    #[error("ticks per wheel times slots per tick: must be at most 2^30")]
    TooLarge,
}

/// Why a timer was not scheduled.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ScheduleError {
    /// No slot is left in the deadline's tick.
    #[error("the timer wheel is full: it has at most 2^30 slots")]
    Full,
    /// The deadline is `i64::MAX`, which marks an empty slot. Agrona accepts such a timer, but
    /// never expires or cancels it.
    #[error("a timer's deadline must be below i64::MAX")]
    NoDeadline,
}

/// The error for resetting a wheel that still has timers. It holds their number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the timer wheel can't be reset: {0} timers are scheduled")]
pub struct TimersActive(usize);

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    /// The reference model: a sorted map of timers by spoke and slot that follows spec 01 §11
    /// literally.
    struct Twin {
        start: i64,
        resolution: i64,
        ticks: i64,
        slots: i64,
        timers: BTreeMap<(i64, i64), i64>,
        current_tick: i64,
        poll_index: i64,
    }

    impl Twin {
        fn schedule(&mut self, deadline: i64) -> (i64, i64) {
            let tick = (deadline - self.start)
                .div_euclid(self.resolution)
                .max(self.current_tick);
            let spoke = tick % self.ticks;
            let mut slot = 0;
            while self.timers.contains_key(&(spoke, slot)) {
                slot += 1;
            }
            if slot == self.slots {
                self.slots *= 2;
            }
            self.timers.insert((spoke, slot), deadline);
            (spoke, slot)
        }

        fn end_of_tick(&self) -> i64 {
            (self.current_tick + 1) * self.resolution + self.start
        }

        fn next_tick(&mut self, now: i64) {
            if now >= self.end_of_tick() {
                self.current_tick += 1;
                self.poll_index = 0;
            }
        }

        fn poll(&mut self, now: i64, limit: usize, refused: Option<usize>) -> Vec<(i64, i64)> {
            let mut fired = Vec::new();
            if self.timers.is_empty() {
                self.next_tick(now);
                return fired;
            }
            let mut visited = 0;
            while visited < self.slots && fired.len() < limit {
                let at = (self.current_tick % self.ticks, self.poll_index);
                if self
                    .timers
                    .get(&at)
                    .is_some_and(|deadline| now >= *deadline)
                {
                    if refused == Some(fired.len()) {
                        return fired;
                    }
                    self.timers.remove(&at);
                    fired.push(at);
                }
                self.poll_index = (self.poll_index + 1) % self.slots;
                visited += 1;
            }
            if fired.len() < limit {
                self.next_tick(now);
            }
            fired
        }
    }

    #[derive(Clone, Debug)]
    enum Step {
        Schedule(i64),
        Cancel(usize),
        Poll {
            later: i64,
            limit: usize,
            refused: Option<usize>,
        },
        Advance(i64),
    }

    fn step() -> impl Strategy<Value = Step> {
        prop_oneof![
            6 => (-40..300_i64).prop_map(Step::Schedule),
            2 => any::<prop::sample::Index>().prop_map(|index| Step::Cancel(index.index(64))),
            8 => (0..20_i64, 0..5_usize, prop::option::weighted(0.2, 0..3_usize))
                .prop_map(|(later, limit, refused)| Step::Poll { later, limit, refused }),
            1 => (0..40_i64).prop_map(Step::Advance),
        ]
    }

    fn pair(id: TimerId) -> (i64, i64) {
        (id.as_i64() >> 32, id.as_i64() & 0xFFFF_FFFF)
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: if cfg!(miri) { 4 } else { 256 }, failure_persistence: None, rng_seed: proptest::test_runner::RngSeed::Fixed(1), ..ProptestConfig::default() })]
        #[test]
        fn behaves_as_a_sorted_map_of_slots(steps in prop::collection::vec(step(), 0..150), start in -50..50_i64) {
            let mut wheel = TimerWheel::new(start, 8, 8, 2).unwrap();
            let mut twin = Twin {
                start, resolution: 8, ticks: 8, slots: 2, timers: BTreeMap::new(), current_tick: 0, poll_index: 0,
            };
            let mut now = start;
            let mut names = Vec::new();
            for step in steps {
                match step {
                    Step::Schedule(in_time) => {
                        let id = wheel.schedule(now + in_time).unwrap();
                        prop_assert_eq!(pair(id), twin.schedule(now + in_time));
                        names.push(id);
                    }
                    Step::Cancel(index) if !names.is_empty() => {
                        let id = names[index % names.len()];
                        prop_assert_eq!(wheel.cancel(id), twin.timers.remove(&pair(id)).is_some());
                    }
                    Step::Cancel(_) => {}
                    Step::Poll { later, limit, refused } => {
                        now += later;
                        let mut fired = Vec::new();
                        let count = wheel.poll(now, limit, |id| {
                            if refused == Some(fired.len()) {
                                return false;
                            }
                            fired.push(pair(id));
                            true
                        });
                        prop_assert_eq!(count, fired.len());
                        prop_assert_eq!(fired, twin.poll(now, limit, refused));
                    }
                    Step::Advance(later) => {
                        now += later;
                        wheel.advance(now);
                        twin.current_tick = (now - start).div_euclid(8).max(twin.current_tick);
                    }
                }
                prop_assert_eq!(wheel.timer_count(), twin.timers.len());
                prop_assert_eq!(wheel.current_tick_time(), twin.end_of_tick());
                let all: Vec<_> = wheel.iter().map(|(id, deadline)| (pair(id), deadline)).collect();
                prop_assert_eq!(all, twin.timers.clone().into_iter().collect::<Vec<_>>());
            }
        }
    }

    #[test]
    fn timers_of_a_tick_fire_in_slot_order_and_21_need_two_polls() {
        // With 128 ticks of 8 ms, all 21 timers fall into the first tick, and each poll expires at
        // most 20 (01 §11, check 31).
        let mut wheel = TimerWheel::new(0, 8, 128, INITIAL_TICK_ALLOCATION).unwrap();
        let ids: Vec<_> = (0..21)
            .map(|n| wheel.schedule(7 - n % 8).unwrap())
            .collect();
        let mut fired = Vec::new();
        let mut fire = |id| {
            fired.push(id);
            true
        };
        assert_eq!(wheel.poll(8, 20, &mut fire), 20);
        assert_eq!(wheel.poll(8, 20, &mut fire), 1);
        assert_eq!(fired, ids);
    }

    #[test]
    fn a_refused_timer_is_first_at_the_next_poll() {
        // A timer whose handler returns `false` stays scheduled, and the next poll starts with it
        // (01 §11).
        let mut wheel = TimerWheel::new(0, 8, 128, 16).unwrap();
        let (first, second) = (wheel.schedule(1).unwrap(), wheel.schedule(1).unwrap());
        let mut seen = Vec::new();
        wheel.poll(5, 20, |id| {
            seen.push(id);
            id == first
        });
        assert_eq!(wheel.deadline(second), Some(1));
        wheel.poll(5, 20, |id| {
            seen.push(id);
            true
        });
        assert_eq!(seen, [first, second, second]);
    }

    #[test]
    fn dimensions_that_are_not_powers_of_two_are_refused() {
        assert_eq!(
            TimerWheel::new(0, 7, 8, 16).unwrap_err(),
            BadWheel::TickResolution(7)
        );
        assert!(TimerWheel::new(0, i64::MIN, 8, 16).is_err());
        assert!(TimerWheel::new(0, 8, 12, 16).is_err());
        assert!(TimerWheel::new(0, 8, 8, 0).is_err());
        assert_eq!(
            TimerWheel::new(0, 8, 1 << 20, 1 << 11).unwrap_err(),
            BadWheel::TooLarge
        );
        let mut wheel = TimerWheel::new(0, 8, 8, 1).unwrap();
        assert_eq!(wheel.schedule(i64::MAX), Err(ScheduleError::NoDeadline));
        wheel.schedule(i64::MIN).unwrap();
        assert_eq!(wheel.reset_start_time(5), Err(TimersActive(1)));
        wheel.clear();
        assert_eq!(wheel.reset_start_time(5), Ok(()));
        assert_eq!(wheel.current_tick_time(), 13);
    }
}
