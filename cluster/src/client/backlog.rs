//! What a blocking client receives during a request or a query, when it has no handler for it.

use std::collections::VecDeque;

use super::event::{ClientEvent, Reconnection};
use crate::consensus::codecs::EventCode;

/// The maximum number of kept reconnections. Beyond it, the two oldest are merged.
const RECONNECTIONS_MAX: usize = 64;
/// The maximum size of the kept messages and session events. Beyond it, a query fails.
const LENGTH_MAX: usize = 16 << 20;

/// The events that the application has not learnt of yet, oldest first. The leader changes since
/// the last reconnection are merged into one.
#[derive(Debug, Default)]
pub(crate) struct Backlog {
    events: VecDeque<Kept>,
    length: usize,
}

#[derive(Debug)]
enum Kept {
    Message {
        timestamp: i64,
        payload: Vec<u8>,
    },
    Session {
        correlation_id: i64,
        code: EventCode,
        detail: String,
    },
    NewLeader(LeaderChange),
    Reconnected(Reconnection),
    ResponsesLost {
        first: u64,
        last: u64,
    },
}

#[derive(Clone, Copy, Debug)]
struct LeaderChange {
    leadership_term_id: i64,
    leader_member_id: i32,
    may_have_lost: bool,
    session_id: i64,
    offered: u64,
}

impl Kept {
    /// Returns the memory that a message or a session event takes. Other events are never dropped.
    const fn length(&self) -> Option<usize> {
        match self {
            Self::Message { payload, .. } => Some(size_of::<Self>() + payload.len()),
            Self::Session { detail, .. } => Some(size_of::<Self>() + detail.len()),
            Self::NewLeader(_) | Self::Reconnected(_) | Self::ResponsesLost { .. } => None,
        }
    }

    fn event(&self) -> ClientEvent<'_> {
        match *self {
            Self::Message {
                timestamp,
                ref payload,
            } => ClientEvent::Message { timestamp, payload },
            Self::Session {
                correlation_id,
                code,
                ref detail,
            } => ClientEvent::Session {
                correlation_id,
                code,
                detail,
            },
            Self::NewLeader(change) => ClientEvent::NewLeader {
                leadership_term_id: change.leadership_term_id,
                leader_member_id: change.leader_member_id,
                may_have_lost: change.may_have_lost,
            },
            Self::Reconnected(ref reconnection) => ClientEvent::Reconnected(reconnection),
            Self::ResponsesLost { first, last } => ClientEvent::ResponsesLost { first, last },
        }
    }
}

impl Backlog {
    /// Keeps any event but a message or a session event. `session_id` and `offered` describe the session on
    /// which the leader changed.
    pub(super) fn keep(&mut self, event: ClientEvent<'_>, session_id: i64, offered: u64) {
        match event {
            ClientEvent::Reconnected(reconnection) => {
                // The reconnection reports all offers of the session whose leader has changed.
                self.take_leader_change(|_| true);
                if self.reconnections().count() == RECONNECTIONS_MAX
                    && let Some(oldest) = self.take_reconnection()
                    && let Some(next) = self.reconnections().next()
                {
                    next.offered += oldest.offered;
                }
                self.events
                    .push_back(Kept::Reconnected(reconnection.clone()));
            }
            ClientEvent::NewLeader {
                leadership_term_id,
                leader_member_id,
                may_have_lost,
            } => {
                let earlier = self.take_leader_change(|_| true);
                self.events.push_back(Kept::NewLeader(LeaderChange {
                    leadership_term_id,
                    leader_member_id,
                    may_have_lost: may_have_lost || earlier.is_some_and(|it| it.may_have_lost),
                    session_id,
                    offered,
                }));
            }
            ClientEvent::ResponsesLost { first, last } => {
                self.events.push_back(Kept::ResponsesLost { first, last });
            }
            ClientEvent::Message { .. } | ClientEvent::Session { .. } => {}
        }
    }

    /// Like `keep`, but keeps messages and session events too.
    pub(super) fn keep_all(&mut self, event: ClientEvent<'_>, session_id: i64, offered: u64) {
        let kept = match event {
            ClientEvent::Message { timestamp, payload } => Kept::Message {
                timestamp,
                payload: payload.to_vec(),
            },
            ClientEvent::Session {
                correlation_id,
                code,
                detail,
            } => Kept::Session {
                correlation_id,
                code,
                detail: detail.to_owned(),
            },
            _ => return self.keep(event, session_id, offered),
        };
        self.length += kept.length().unwrap_or(0);
        self.events.push_back(kept);
    }

    /// Returns whether no more messages may be read before these are reported.
    pub(super) const fn is_full(&self) -> bool {
        self.length > LENGTH_MAX
    }

    /// Removes and returns the oldest reconnection, or else a leader change that may have lost
    /// offers.
    pub(super) fn take(&mut self) -> Option<Reconnection> {
        self.take_reconnection().or_else(|| {
            let change = self.take_leader_change(|it| it.may_have_lost && it.offered > 0)?;
            Some(Reconnection {
                why: format!("member {} is the new leader", change.leader_member_id),
                old_session_id: change.session_id,
                new_session_id: change.session_id,
                offered: change.offered,
                resends_request: false,
            })
        })
    }

    /// Passes all kept events to `handler`, oldest first, and returns their number.
    #[inline]
    pub(super) fn report(&mut self, handler: &mut impl FnMut(ClientEvent<'_>)) -> usize {
        let count = self.events.len();
        if count > 0 {
            self.length = 0;
            self.events.drain(..).for_each(|kept| handler(kept.event()));
        }
        count
    }

    fn reconnections(&mut self) -> impl Iterator<Item = &mut Reconnection> {
        self.events.iter_mut().filter_map(|kept| match kept {
            Kept::Reconnected(reconnection) => Some(reconnection),
            _ => None,
        })
    }

    fn take_reconnection(&mut self) -> Option<Reconnection> {
        match self.remove_first(|it| matches!(it, Kept::Reconnected(_)))? {
            Kept::Reconnected(reconnection) => Some(reconnection),
            _ => None,
        }
    }

    fn take_leader_change(&mut self, is_wanted: fn(&LeaderChange) -> bool) -> Option<LeaderChange> {
        match self.remove_first(|it| matches!(it, Kept::NewLeader(change) if is_wanted(change)))? {
            Kept::NewLeader(change) => Some(change),
            _ => None,
        }
    }

    fn remove_first(&mut self, is_wanted: impl Fn(&Kept) -> bool) -> Option<Kept> {
        self.events.remove(self.events.iter().position(is_wanted)?)
    }
}

#[cfg(test)]
mod tests {
    use std::iter;

    use super::*;

    const fn new_leader(leadership_term_id: i64, may_have_lost: bool) -> ClientEvent<'static> {
        ClientEvent::NewLeader {
            leadership_term_id,
            leader_member_id: 1,
            may_have_lost,
        }
    }

    #[test]
    fn the_next_handler_learns_once_of_a_loss_in_any_leader_change() {
        let mut backlog = Backlog::default();
        backlog.keep(new_leader(5, true), 9, 1);
        backlog.keep(new_leader(6, false), 9, 1);
        let mut calls = 0;
        for _ in 0..2 {
            backlog.report(&mut |event: ClientEvent<'_>| {
                assert_eq!(event, new_leader(6, true));
                calls += 1;
            });
        }
        assert_eq!(calls, 1);
    }

    #[test]
    fn a_leader_change_is_taken_only_if_it_may_have_lost_offers() {
        for (may_have_lost, offered, expected) in [
            (true, 2, Some((9, 9, 2))),
            (true, 0, None),
            (false, 2, None),
        ] {
            let mut backlog = Backlog::default();
            backlog.keep(new_leader(5, may_have_lost), 9, offered);
            let taken = backlog.take();
            let taken = taken.map(|it| (it.old_session_id, it.new_session_id, it.offered));
            assert_eq!(taken, expected);
            assert_eq!(backlog.take(), None);
        }
    }

    #[test]
    fn an_overflow_keeps_the_count_of_offers() {
        let reconnection = Reconnection {
            why: String::new(),
            old_session_id: 1,
            new_session_id: 2,
            offered: 1,
            resends_request: false,
        };
        let mut backlog = Backlog::default();
        for _ in 0..100 {
            backlog.keep(ClientEvent::Reconnected(&reconnection), -1, 0);
        }
        assert_eq!(backlog.events.len(), RECONNECTIONS_MAX);
        let taken = iter::from_fn(|| backlog.take());
        assert_eq!(taken.map(|it| it.offered).sum::<u64>(), 100);
    }

    #[test]
    fn messages_beyond_the_limit_are_kept() {
        let mut backlog = Backlog::default();
        backlog.keep_all(new_leader(5, true), 9, 1);
        let payload = &vec![0; LENGTH_MAX / 3 - 1_024];
        for timestamp in 1..=5 {
            backlog.keep_all(ClientEvent::Message { timestamp, payload }, 9, 1);
        }
        assert!(backlog.is_full());
        let mut seen = Vec::new();
        backlog.report(&mut |event: ClientEvent<'_>| {
            seen.push(match event {
                ClientEvent::Message { timestamp, .. } => timestamp,
                _ => -1,
            })
        });
        assert_eq!(seen, [-1, 1, 2, 3, 4, 5]);
        assert!(!backlog.is_full());
    }
}
