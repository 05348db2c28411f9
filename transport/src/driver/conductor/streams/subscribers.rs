//! The subscribers of one stream. This module tracks their positions and times out untethered
//! subscribers that lag (spec 04 §2.10, 03 §4.11).

use crate::{
    driver::{agenda::Watches, conductor::counters::AllocatedCounter},
    frame::limits::FRAME_ALIGNMENT,
    uri::UntetheredTimeouts,
};

/// The low bits that are zero in every frame-aligned position.
const FRAME_MASK: i64 = FRAME_ALIGNMENT as i64 - 1;

/// The subscribers of one stream: a publication's spies or IPC subscribers, or an image's
/// subscribers.
#[derive(Debug, Default)]
pub(crate) struct Subscribers {
    list: Vec<Subscriber>,
}

/// One subscription's link to a stream.
#[derive(Debug)]
pub(crate) struct Subscriber {
    pub(crate) subscription_id: i64,
    pub(crate) position: AllocatedCounter,
    pub(crate) is_tether: bool,
    pub(crate) is_rejoin: bool,
    pub(crate) timeouts: UntetheredTimeouts,
    /// The channel that the subscription is told when it loses its image.
    pub(crate) channel: Box<[u8]>,
    state: Tether,
    since_ns: i64,
}

/// The state of a subscriber. A tethered subscriber always stays `Active`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Tether {
    Active,
    /// The subscriber's image has become unavailable.
    Linger,
    /// The subscriber no longer limits the stream, and will rejoin at the stream's join position.
    Resting,
    /// The subscriber does not rejoin, and its counter is freed.
    Closed,
}

impl Tether {
    /// Returns the transition that leads to this state, as Aeron's event log names it.
    pub(super) fn transition(self) -> &'static str {
        match self {
            Self::Linger => "ACTIVE -> LINGER",
            Self::Resting => "LINGER -> RESTING",
            Self::Active => "RESTING -> ACTIVE",
            Self::Closed => "LINGER -> CLOSED",
        }
    }
}

impl Subscriber {
    pub(crate) fn new(
        subscription_id: i64,
        position: AllocatedCounter,
        is_tether: bool,
        is_rejoin: bool,
        timeouts: UntetheredTimeouts,
        now_ns: i64,
    ) -> Self {
        Self {
            subscription_id,
            position,
            is_tether,
            is_rejoin,
            timeouts,
            channel: Box::default(),
            state: Tether::Active,
            since_ns: now_ns,
        }
    }

    /// Returns whether the subscriber's position limits the stream.
    fn is_working(&self) -> bool {
        matches!(self.state, Tether::Active | Tether::Linger)
    }

    /// Returns whether the subscriber still has its image. In the other states it has been notified
    /// that the image is unavailable, and reads no further.
    fn is_reading(&self) -> bool {
        self.state == Tether::Active
    }

    fn at(&self) -> i64 {
        self.position.word.load_acquire()
    }

    /// Returns whether the subscriber's position counter has not been freed yet.
    fn holds_counter(&self) -> bool {
        self.state != Tether::Closed
    }

    /// Returns the subscription id and the new state, if the state changes.
    fn step(&mut self, now_ns: i64, limit: i64) -> Option<(i64, Tether)> {
        let waited = now_ns - self.since_ns;
        let linger_ns = self.timeouts.linger_or_limit_ns();
        self.state = match self.state {
            Tether::Active if self.is_tether || self.at() > limit => {
                self.since_ns = now_ns;
                return None;
            }
            Tether::Active if waited > self.timeouts.window_limit_ns => Tether::Linger,
            Tether::Linger if waited > linger_ns && self.is_rejoin => Tether::Resting,
            Tether::Linger if waited > linger_ns => Tether::Closed,
            Tether::Resting if waited > self.timeouts.resting_ns => Tether::Active,
            Tether::Active | Tether::Linger | Tether::Resting | Tether::Closed => return None,
        };
        self.since_ns = now_ns;
        Some((self.subscription_id, self.state))
    }
}

impl Subscribers {
    /// Adds the position counters of the subscribers that limit the stream to `watches`, which the
    /// conductor polls to learn that the stream needs an update.
    pub(super) fn watch(&self, watches: &mut Watches) {
        for subscriber in self.list.iter().filter(|one| one.is_working()) {
            watches.add(&subscriber.position.word);
        }
    }

    pub(crate) fn add(&mut self, subscriber: Subscriber) {
        self.list.push(subscriber);
    }

    /// Removes a subscription. Returns `None` if it was not a subscriber, and otherwise the id of
    /// the counter to free, unless that was already freed.
    pub(crate) fn remove(&mut self, subscription_id: i64) -> Option<Option<i32>> {
        let at = self
            .list
            .iter()
            .position(|subscriber| subscriber.subscription_id == subscription_id)?;
        let gone = self.list.remove(at);
        Some(gone.holds_counter().then_some(gone.position.id))
    }

    pub(crate) fn contains(&self, subscription_id: i64) -> bool {
        self.get(subscription_id).is_some()
    }

    pub(crate) fn get(&self, subscription_id: i64) -> Option<&Subscriber> {
        self.list
            .iter()
            .find(|subscriber| subscriber.subscription_id == subscription_id)
    }

    /// Returns the subscription ids in the order in which they joined.
    pub(crate) fn subscription_ids(&self) -> impl Iterator<Item = i64> {
        self.list
            .iter()
            .map(|subscriber| subscriber.subscription_id)
    }

    /// Returns whether a subscription currently has an image of the stream.
    pub(crate) fn is_reading(&self, subscription_id: i64) -> bool {
        self.get(subscription_id)
            .is_some_and(Subscriber::is_reading)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.list.is_empty()
    }

    pub(crate) fn has_working(&self) -> bool {
        self.list.iter().any(Subscriber::is_working)
    }

    /// Returns the lowest position of the subscribers that limit the stream, capped at `end`.
    pub(crate) fn min_working(&self, end: i64) -> Option<i64> {
        self.working(end).min()
    }

    /// Returns the highest position of the subscribers that limit the stream, capped at `end`.
    pub(crate) fn max_working(&self, end: i64) -> Option<i64> {
        self.working(end).max()
    }

    /// Returns the positions of the subscribers that limit the stream. Clients write these values,
    /// so each is clamped to `0..=end` and aligned to a frame.
    fn working(&self, end: i64) -> impl Iterator<Item = i64> {
        let working = self
            .list
            .iter()
            .filter(|subscriber| subscriber.is_working());
        working.map(move |subscriber| subscriber.at().min(end).max(0) & !FRAME_MASK)
    }

    /// Returns whether all subscribers that still have an image have consumed up to `position`.
    pub(crate) fn are_drained(&self, position: i64) -> bool {
        let mut reading = self.list.iter().filter(|one| one.is_reading());
        reading.all(|one| one.at().max(0) >= position)
    }

    /// Like [`Self::check_untethered`], for a stream that has ended at `end`. Untethered
    /// subscribers must reach `end` within their timeout, and none rejoins.
    pub(super) fn check_draining(&mut self, now_ns: i64, end: i64) -> Vec<(i64, Tether)> {
        let working = self.list.iter_mut().filter(|one| one.is_working());
        working
            .filter_map(|one| one.step(now_ns, end - 1))
            .collect()
    }

    /// Advances the states of untethered subscribers, which must be past `limit` to stay active.
    /// Returns the subscription id and the new state for each change. Runs once per timer interval.
    pub(super) fn check_untethered(&mut self, now_ns: i64, limit: i64) -> Vec<(i64, Tether)> {
        self.list
            .iter_mut()
            .filter_map(|subscriber| subscriber.step(now_ns, limit))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use taranis_runtime::mem::Region;

    use super::*;

    const SECOND: i64 = 1_000_000_000;

    fn subscriber(id: i64, is_tether: bool, is_rejoin: bool) -> (Subscriber, AllocatedCounter) {
        let position = AllocatedCounter {
            id: id as i32,
            word: Region::heap(8).word64(0).unwrap(),
        };
        let timeouts = UntetheredTimeouts {
            window_limit_ns: 5 * SECOND,
            linger_ns: None,
            resting_ns: 10 * SECOND,
        };
        (
            Subscriber::new(id, position.clone(), is_tether, is_rejoin, timeouts, 0),
            position,
        )
    }

    /// A subscriber that is outside the window for 5 s loses its image, rests after another 5 s,
    /// and rejoins after another 10 s (04 §2.10).
    #[test]
    fn a_lagging_untethered_subscriber_loses_its_image_rests_and_rejoins() {
        let mut subscribers = Subscribers::default();
        let (slow, _) = subscriber(1, false, true);
        let (tethered, position) = subscriber(2, true, true);
        position.word.store_release(64);
        subscribers.add(slow);
        subscribers.add(tethered);
        assert_eq!(subscribers.check_untethered(5 * SECOND, 100), []);
        let lost = (1, Tether::Linger);
        assert_eq!(subscribers.check_untethered(5 * SECOND + 1, 100), [lost]);
        assert_eq!(
            subscribers.min_working(1_024),
            Some(0),
            "a lingering one still holds back"
        );
        assert_eq!(
            subscribers.check_untethered(11 * SECOND, 100),
            [(1, Tether::Resting)]
        );
        assert_eq!(
            subscribers.min_working(1_024),
            Some(64),
            "a resting one does not"
        );
        let rejoins = (1, Tether::Active);
        assert_eq!(subscribers.check_untethered(22 * SECOND, 100), [rejoins]);
    }

    #[test]
    fn without_rejoin_its_counter_is_freed_once() {
        let mut subscribers = Subscribers::default();
        subscribers.add(subscriber(7, false, false).0);
        subscribers.check_untethered(6 * SECOND, 1);
        assert_eq!(
            subscribers.check_untethered(12 * SECOND, 1),
            [(7, Tether::Closed)]
        );
        assert_eq!(subscribers.remove(7), Some(None));
        assert_eq!(subscribers.remove(7), None);
    }
}
