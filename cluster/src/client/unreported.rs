//! The events that a blocking client receives during a request, when it has no handler for them.

use std::collections::VecDeque;

use super::event::{ClientEvent, Reconnection};

/// The maximum number of unreported reconnections. Beyond it, the two oldest are merged.
const RECONNECTIONS_MAX: usize = 64;

/// The reconnections and leader changes that the application has not learnt of yet.
#[derive(Debug, Default)]
pub(crate) struct Unreported {
    reconnections: VecDeque<Reconnection>,
    /// The leader changes since the last reconnection, merged into one.
    leader_change: Option<LeaderChange>,
}

#[derive(Clone, Copy, Debug)]
struct LeaderChange {
    leadership_term_id: i64,
    leader_member_id: i32,
    may_have_lost: bool,
    session_id: i64,
    offered: u64,
}

impl Unreported {
    /// Keeps a reconnection or a leader change. `session_id` and `offered` describe the session on
    /// which the leader changed.
    pub(super) fn keep(&mut self, event: ClientEvent<'_>, session_id: i64, offered: u64) {
        match event {
            ClientEvent::Reconnected(reconnection) => {
                // The reconnection reports all offers of the session whose leader has changed.
                self.leader_change = None;
                if self.reconnections.len() == RECONNECTIONS_MAX
                    && let Some(oldest) = self.reconnections.pop_front()
                    && let Some(next) = self.reconnections.front_mut()
                {
                    next.offered += oldest.offered;
                }
                self.reconnections.push_back(reconnection.clone());
            }
            ClientEvent::NewLeader {
                leadership_term_id,
                leader_member_id,
                may_have_lost,
            } => {
                let lost_earlier = self.leader_change.is_some_and(|it| it.may_have_lost);
                self.leader_change = Some(LeaderChange {
                    leadership_term_id,
                    leader_member_id,
                    may_have_lost: may_have_lost || lost_earlier,
                    session_id,
                    offered,
                });
            }
            ClientEvent::Message { .. } | ClientEvent::Session { .. } => {}
        }
    }

    /// Removes and returns the oldest reconnection, or else a leader change that may have lost
    /// offers.
    pub(super) fn take(&mut self) -> Option<Reconnection> {
        self.reconnections.pop_front().or_else(|| {
            let change = (self.leader_change).take_if(|it| it.may_have_lost && it.offered > 0)?;
            Some(Reconnection {
                why: format!("member {} is the new leader", change.leader_member_id),
                old_session_id: change.session_id,
                new_session_id: change.session_id,
                offered: change.offered,
                resends_request: false,
            })
        })
    }

    /// Passes all kept events to `handler`, oldest first.
    pub(super) fn report(&mut self, handler: &mut impl FnMut(ClientEvent<'_>)) {
        while let Some(reconnection) = self.reconnections.pop_front() {
            handler(ClientEvent::Reconnected(&reconnection));
        }
        if let Some(change) = self.leader_change.take() {
            handler(ClientEvent::NewLeader {
                leadership_term_id: change.leadership_term_id,
                leader_member_id: change.leader_member_id,
                may_have_lost: change.may_have_lost,
            });
        }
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
        let mut unreported = Unreported::default();
        unreported.keep(new_leader(5, true), 9, 1);
        unreported.keep(new_leader(6, false), 9, 1);
        let mut calls = 0;
        for _ in 0..2 {
            unreported.report(&mut |event: ClientEvent<'_>| {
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
            let mut unreported = Unreported::default();
            unreported.keep(new_leader(5, may_have_lost), 9, offered);
            let taken = unreported.take();
            let taken = taken.map(|it| (it.old_session_id, it.new_session_id, it.offered));
            assert_eq!(taken, expected);
            assert_eq!(unreported.take(), None);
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
        let mut unreported = Unreported::default();
        for _ in 0..100 {
            unreported.keep(ClientEvent::Reconnected(&reconnection), -1, 0);
        }
        assert_eq!(unreported.reconnections.len(), RECONNECTIONS_MAX);
        let taken = iter::from_fn(|| unreported.take());
        assert_eq!(taken.map(|it| it.offered).sum::<u64>(), 100);
    }
}
