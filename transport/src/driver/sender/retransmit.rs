//! The retransmission scheduler, which decides which NAKs are answered and when (spec 03 §2.8). It
//! does no I/O, and the caller passes in the time.

use std::ops::Range;

/// The number of unicast retransmissions that can be delayed, in progress or lingering.
const UNICAST_SLOTS: usize = 32;

/// The retransmissions of one publication.
///
/// A due retransmission is sent in pieces. The caller gets the remaining range from
/// [`due`](Self::due), sends part of it, and reports its progress with [`sent`](Self::sent). A long
/// retransmission thus spans several duty cycles and never stalls other streams.
#[derive(Debug)]
pub(super) struct Retransmits {
    actions: Vec<Action>,
    slots: Slots,
    delay_ns: i64,
    linger_ns: i64,
}

/// The number of retransmissions that may be in progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Slots {
    /// The retransmissions for a single receiver. It may request several gaps at once, and its
    /// latest NAK is never dropped: if no slot is free, that NAK replaces an older one.
    Unicast,
    /// Up to this many retransmissions at a time, for a group whose receivers NAK different gaps. A
    /// NAK that finds no free slot is dropped.
    Group(usize),
}

#[derive(Clone, Debug)]
struct Action {
    /// The range of positions that was NAKed.
    range: Range<i64>,
    state: State,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// Waiting until `due_ns`.
    Delayed { due_ns: i64 },
    /// In progress. Everything before `next` has been sent.
    Sending { next: i64 },
    /// Finished. Further NAKs for the range are ignored until `until_ns`.
    Lingering { until_ns: i64 },
}

/// The result of handling a NAK.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum OnNak {
    Taken,
    /// The range is empty, is already being retransmitted, or has just been retransmitted.
    Ignored,
    /// No slot was free.
    Overflow,
}

impl Retransmits {
    pub(super) fn new(slots: Slots, delay_ns: i64, linger_ns: i64) -> Self {
        let room = match slots {
            Slots::Unicast => UNICAST_SLOTS,
            Slots::Group(slots) => slots,
        };
        Self {
            actions: Vec::with_capacity(room),
            slots,
            delay_ns,
            linger_ns,
        }
    }

    /// Handles a NAK for a range of positions.
    pub(super) fn on_nak(&mut self, range: Range<i64>, now_ns: i64) -> OnNak {
        self.advance(now_ns);
        let is_under_way = |action: &Action| action.range.contains(&range.start);
        if range.is_empty() || self.actions.iter().any(is_under_way) {
            return OnNak::Ignored;
        }
        match self.slots {
            Slots::Unicast if self.actions.len() >= UNICAST_SLOTS => {
                let is_sent = |action: &Action| matches!(action.state, State::Lingering { .. });
                self.actions
                    .remove(self.actions.iter().position(is_sent).unwrap_or(0));
            }
            Slots::Group(slots) if self.actions.len() >= slots => return OnNak::Overflow,
            Slots::Unicast | Slots::Group(_) => {}
        }
        let state = if self.delay_ns == 0 {
            State::Sending { next: range.start }
        } else {
            State::Delayed {
                due_ns: now_ns + self.delay_ns,
            }
        };
        self.actions.push(Action { range, state });
        OnNak::Taken
    }

    /// Returns the time at which the next delayed retransmission is due.
    pub(super) fn next_due_ns(&self) -> Option<i64> {
        let due = |action: &Action| match action.state {
            State::Delayed { due_ns } => Some(due_ns + 1),
            State::Sending { .. } | State::Lingering { .. } => None,
        };
        self.actions.iter().filter_map(due).min()
    }

    /// Returns whether a retransmission is delayed or partly sent.
    pub(super) fn is_pending(&self) -> bool {
        let mut states = self.actions.iter().map(|action| action.state);
        states.any(|state| !matches!(state, State::Lingering { .. }))
    }

    /// Returns the retransmission to send now, if any.
    pub(super) fn due(&mut self, now_ns: i64) -> Option<DueRetransmit> {
        self.advance(now_ns);
        self.actions.iter().find_map(|action| match action.state {
            State::Sending { next } => Some(DueRetransmit {
                range: next..action.range.end,
                is_begin: next == action.range.start,
            }),
            State::Delayed { .. } | State::Lingering { .. } => None,
        })
    }

    /// Starts the retransmissions whose delay has passed, and removes those that have finished
    /// lingering.
    fn advance(&mut self, now_ns: i64) {
        self.actions.retain_mut(|action| match action.state {
            State::Delayed { due_ns } if now_ns > due_ns => {
                let next = action.range.start;
                action.state = State::Sending { next };
                true
            }
            State::Lingering { until_ns } => now_ns <= until_ns,
            State::Delayed { .. } | State::Sending { .. } => true,
        });
    }

    /// Records that the due retransmission has been sent up to `position`. Once it is complete,
    /// NAKs for its range are ignored for the linger time.
    pub(super) fn sent(&mut self, position: i64, now_ns: i64) {
        let until_ns = now_ns + self.linger_ns;
        let due = self
            .actions
            .iter_mut()
            .find(|action| matches!(action.state, State::Sending { .. }));
        if let Some(action) = due {
            action.state = if position < action.range.end {
                State::Sending { next: position }
            } else {
                State::Lingering { until_ns }
            };
        }
    }
}

/// A retransmission that is due.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct DueRetransmit {
    /// The range of positions that remains to be sent.
    pub(super) range: Range<i64>,
    /// Whether nothing of the retransmission has been sent yet.
    pub(super) is_begin: bool,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn due(retransmits: &mut Retransmits, now_ns: i64) -> Option<Range<i64>> {
        retransmits.due(now_ns).map(|due| due.range)
    }

    /// A NAK is answered immediately, repeats are ignored during the linger time, and a different
    /// NAK is answered too (03 §2.8).
    #[test]
    fn a_unicast_nak_is_answered_at_once_and_not_again_while_it_lingers() {
        let mut retransmits = Retransmits::new(Slots::Unicast, 0, 100);
        assert_eq!(retransmits.on_nak(64..192, 0), OnNak::Taken);
        assert_eq!(due(&mut retransmits, 0), Some(64..192));
        retransmits.sent(192, 0);
        assert_eq!(due(&mut retransmits, 0), None);
        assert_eq!(retransmits.on_nak(96..128, 50), OnNak::Ignored);
        assert_eq!(retransmits.on_nak(512..1_512, 60), OnNak::Taken);
        retransmits.sent(1_512, 60);
        assert_eq!(due(&mut retransmits, 160), None);
        assert_eq!(retransmits.on_nak(512..544, 160), OnNak::Ignored);
        assert_eq!(due(&mut retransmits, 161), None);
        assert_eq!(retransmits.on_nak(512..544, 161), OnNak::Taken);
    }

    #[test]
    fn unicast_naks_that_arrive_together_are_all_answered_and_the_latest_is_never_dropped() {
        for count in [20, 100] {
            let mut retransmits = Retransmits::new(Slots::Unicast, 0, 100);
            for gap in 0..count {
                assert_eq!(retransmits.on_nak(gap * 64..gap * 64 + 32, 0), OnNak::Taken);
            }
            for gap in (count - UNICAST_SLOTS as i64).max(0)..count {
                assert_eq!(due(&mut retransmits, 0), Some(gap * 64..gap * 64 + 32));
                retransmits.sent(gap * 64 + 32, 0);
            }
            assert!(!retransmits.is_pending());
        }
    }

    #[test]
    fn a_long_retransmission_resumes_where_it_stopped() {
        let mut retransmits = Retransmits::new(Slots::Unicast, 0, 100);
        retransmits.on_nak(0..1_000, 0);
        assert!(retransmits.due(0).unwrap().is_begin);
        retransmits.sent(400, 0);
        let left = DueRetransmit {
            range: 400..1_000,
            is_begin: false,
        };
        assert_eq!(retransmits.due(5), Some(left));
        assert_eq!(retransmits.on_nak(0..32, 5), OnNak::Ignored);
        // A position beyond the NAKed range, which padding can cause, must complete the
        // retransmission.
        retransmits.sent(1_300, 5);
        assert_eq!(due(&mut retransmits, 6), None);
    }

    #[test]
    fn group_retransmissions_are_limited_by_the_slots_and_each_is_delayed() {
        let mut retransmits = Retransmits::new(Slots::Group(2), 10, 100);
        assert_eq!(retransmits.on_nak(0..32, 0), OnNak::Taken);
        assert_eq!(retransmits.on_nak(32..64, 0), OnNak::Taken);
        assert_eq!(retransmits.on_nak(64..96, 0), OnNak::Overflow);
        assert_eq!(due(&mut retransmits, 10), None);
        assert_eq!(due(&mut retransmits, 11), Some(0..32));
        retransmits.sent(32, 11);
        assert_eq!(due(&mut retransmits, 11), Some(32..64));
        retransmits.sent(64, 11);
        assert_eq!(due(&mut retransmits, 11), None);
        assert_eq!(retransmits.on_nak(64..96, 11), OnNak::Overflow);
        assert_eq!(due(&mut retransmits, 112), None);
        assert_eq!(retransmits.on_nak(64..96, 112), OnNak::Taken);
    }

    /// If a group's only retransmission slot is busy, a new NAK does not replace the retransmission
    /// in it, as it would for unicast.
    #[test]
    fn a_new_nak_does_not_replace_the_retransmission_in_the_only_slot_of_a_group() {
        let mut retransmits = Retransmits::new(Slots::Group(1), 10, 100);
        assert_eq!(retransmits.on_nak(0..32, 0), OnNak::Taken);
        assert_eq!(retransmits.on_nak(64..96, 0), OnNak::Overflow);
        assert_eq!(due(&mut retransmits, 11), Some(0..32));
    }
}
