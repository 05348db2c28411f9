//! The invariant that a client's flood keeps another client waiting for one window of the throttle at most
//! (09 §19.4 L 5).

use std::collections::VecDeque;

/// The longest wait for an answer behind a window that the flood itself has measured.
const STEADY_WAIT_NS: u64 = 1_000_000_000;
/// A window has at most this many times the messages that the services have applied within a horizon.
const GROWTH: u64 = 4;
/// The longest horizon without a fault: the allowed wait, and a commit's round trip.
const HORIZON_NS: u64 = 500_000_000;

/// What disturbs the cluster at one moment.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Trouble {
    None,
    OnlyOverload,
    /// Another fault is in effect, or a voter has not recovered from one.
    Other,
}

/// The load of the leader's service at one moment.
#[derive(Clone, Copy)]
pub(crate) struct Load {
    /// The number of messages so far that have taken no time.
    pub(crate) cheap: u64,
    /// The time that each message of the flood takes.
    pub(crate) cost_ns: u64,
}

#[derive(Default)]
pub(crate) struct OverloadCheck {
    /// The number of answered bids at the last check.
    answered: usize,
    /// Whether the client has been answered since the last other trouble. Otherwise it may still be
    /// reconnecting.
    is_served: bool,
    /// Since when the client has waited for its next answer during an overload.
    waits_since_ns: Option<u64>,
    /// The times at which the number of cheap messages has changed, with its former values.
    recent: VecDeque<(u64, u64)>,
    cheap: u64,
    /// The largest window that cheap messages have opened, and that has not kept the client waiting yet.
    window: u64,
}

impl OverloadCheck {
    /// Returns the longest wait that is allowed, if an overload alone has kept the client waiting for longer.
    pub(crate) fn exceeded_ns(
        &mut self,
        now_ns: u64,
        trouble: Trouble,
        load: Load,
        answered: usize,
        is_waiting: bool,
    ) -> Option<u64> {
        let has_answer = answered > std::mem::replace(&mut self.answered, answered);
        if has_answer && self.waited_ns(now_ns) > STEADY_WAIT_NS {
            self.window = 0;
        }
        self.window = self.window.max(GROWTH * self.recently(now_ns, load.cheap));
        self.is_served = trouble != Trouble::Other && (self.is_served || has_answer);
        let counts = trouble == Trouble::OnlyOverload && self.is_served && is_waiting;
        let before = self.waits_since_ns.filter(|_| !has_answer);
        self.waits_since_ns = counts.then(|| before.unwrap_or(now_ns));
        let allowed_ns = STEADY_WAIT_NS + self.window * load.cost_ns;
        (self.waited_ns(now_ns) > allowed_ns).then_some(allowed_ns)
    }

    fn waited_ns(&self, now_ns: u64) -> u64 {
        self.waits_since_ns.map_or(0, |since_ns| now_ns - since_ns)
    }

    /// Returns the number of cheap messages within the last horizon.
    fn recently(&mut self, now_ns: u64, cheap: u64) -> u64 {
        let before = std::mem::replace(&mut self.cheap, cheap);
        self.recent
            .extend((cheap > before).then_some((now_ns, before)));
        let expired = self.recent.partition_point(|it| it.0 + HORIZON_NS < now_ns);
        self.recent.drain(..expired);
        self.recent.front().map_or(0, |(_, first)| cheap - first)
    }
}

#[cfg(test)]
mod tests {
    use super::{Trouble::*, *};

    const MS: u64 = 1_000_000;

    #[test]
    fn a_wait_counts_in_an_overload_once_the_client_has_been_answered_after_other_trouble() {
        let mut check = OverloadCheck::default();
        let steps = [
            (None, 0, 0),
            (OnlyOverload, 0, 0),
            (OnlyOverload, 0, 0),
            (OnlyOverload, 1, 0),
            (OnlyOverload, 1, 1),
            (OnlyOverload, 1, 2),
            (OnlyOverload, 2, 0),
            (Other, 2, 0),
            (OnlyOverload, 2, 0),
            (OnlyOverload, 2, 0),
            (OnlyOverload, 3, 0),
            (OnlyOverload, 3, 1),
            (None, 3, 0),
            (OnlyOverload, 3, 0),
            (OnlyOverload, 3, 1),
        ];
        let load = Load {
            cheap: 0,
            cost_ns: MS,
        };
        for (now_ns, (trouble, answered, waited_ns)) in (0..).zip(steps) {
            check.exceeded_ns(now_ns, trouble, load, answered, true);
            assert_eq!(check.waited_ns(now_ns), waited_ns);
        }
    }

    #[test]
    fn a_burst_of_cheap_messages_lengthens_one_wait_by_its_window() {
        let mut check = OverloadCheck::default();
        let mut exceeded_ms = |now_ms, cheap, answered| {
            let load = Load {
                cheap,
                cost_ns: 5 * MS,
            };
            let exceeded = check.exceeded_ns(now_ms * MS, OnlyOverload, load, answered, true);
            exceeded.map(|ns| ns / MS)
        };
        for (now_ms, cheap, answered, expected) in [
            (0, 100, 1, Option::None),
            (600, 150, 1, Option::None),
            (3_000, 150, 1, Option::None),
            (3_001, 150, 1, Some(3_000)),
            (3_002, 150, 2, Option::None),
            (4_003, 150, 2, Some(1_000)),
        ] {
            assert_eq!(exceeded_ms(now_ms, cheap, answered), expected, "{now_ms}");
        }
    }
}
