//! Has the leader verify its copy of the log's end, before this member cuts off its own copy after a
//! power failure (09 §19.4 D 5).
//!
//! The own copy may be torn, but it may also be the only sound one. A leader that finds damage asks
//! for that range, and this member still has it.
//!
//! | The leader | The own copy is |
//! |---|---|
//! | Has verified the range, perhaps after a repair, or has another term there | Cut |
//! | Cannot verify it and asks for no repair, or ignores the queries as Aeron does | Cut |
//! | Keeps asking for a repair | Kept |
//! | Is silent, or knows the queries but its answer does not come | Left until the check can go on |

use taranis_archive::__private::PAGE;

use super::{
    RepairNeeds,
    log::BLOCK,
    ranges::INTERVAL_NS,
    tail_supply::{Answer, NEVER, READ_TIMEOUT_NS, Status},
};
use crate::{
    archive_ops::link::LogShape,
    consensus::{
        codecs::repair::{LogQuery, TailQuery},
        election::{ExecutorInput, ProposedCut, To},
    },
    module::monitoring::alarm::STALL_NS,
};

/// A position beyond every log. A member that knows the query answers it without its disk, and in a
/// short datagram.
const PROBE: i64 = NEVER - 2 * BLOCK;
/// The part of the time between two announcements of the leader that counts for the timeouts.
const GAP_MAX_NS: i64 = READ_TIMEOUT_NS / 4;

/// The check of one leader's copy, which advances to the end of the own log.
#[derive(Debug)]
pub(super) struct CutCheck {
    cut: ProposedCut,
    position: i64,
    query_due_ns: i64,
    has_answered: bool,
    /// For how long the leader has been heard. The following times are values of this clock.
    clock_ns: i64,
    progress_ns: i64,
    /// Until when the leader counts as repairing its log.
    repairing_until_ns: i64,
    /// The first position that was skipped as purged, and when the last one was.
    skipped: Option<(i64, i64)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Decision {
    Wait,
    Cut,
    Keep,
}

impl CutCheck {
    const fn new(cut: ProposedCut) -> Self {
        Self {
            cut,
            // A repair may need the whole page.
            position: cut.to & -PAGE,
            query_due_ns: i64::MIN,
            has_answered: false,
            clock_ns: 0,
            progress_ns: 0,
            repairing_until_ns: 0,
            skipped: None,
        }
    }

    /// Returns the cut that waits for a check, unless its leader has fallen silent.
    #[inline]
    pub(super) fn wanted(needs: &RepairNeeds<'_>) -> Option<ProposedCut> {
        let cut = needs.election.common().impaired.as_ref()?.proposed_cut()?;
        let timeout_ns = needs.context.leader_heartbeat_timeout.0.max(STALL_NS);
        (needs.now.mono_ns - cut.heard_ns < timeout_ns && !needs.election.is_truncating())
            .then_some(cut)
    }

    /// Starts, advances or drops the check, and gives its result to the election.
    pub(super) fn poll(check: &mut Option<Self>, needs: &mut RepairNeeds<'_>) {
        let wanted = Self::wanted(needs).zip(needs.repair_start.log_format);
        check.take_if(|it| wanted.is_none_or(|(cut, _)| cut.leader != it.cut.leader));
        let Some((cut, format)) = wanted else {
            return;
        };
        let check = check.get_or_insert(Self::new(cut));
        let has_rest = check.query(format, needs);
        let decision = check.decide(cut.heard_ns, has_rest);
        if decision == Decision::Wait {
            return;
        }
        let (leader, is_damaged) = (cut.leader, decision == Decision::Keep);
        if is_damaged {
            tracing::warn!(
                member = needs.own.id,
                "the log is kept unverified from position {} on, because member {leader}'s copy is \
                 damaged at position {}",
                cut.to,
                check.position
            );
        }
        (needs.outbox).submit(ExecutorInput::CutChecked { leader, is_damaged });
    }

    /// Advances the clock to the leader's last announcement, and decides about the own copy.
    fn decide(&mut self, heard_ns: i64, has_rest: bool) -> Decision {
        self.clock_ns += (heard_ns - self.cut.heard_ns).min(GAP_MAX_NS);
        self.cut.heard_ns = heard_ns;
        let is_stalled = self.clock_ns - self.progress_ns >= STALL_NS;
        let may_ask = self
            .skipped
            .is_some_and(|(_, at_ns)| self.clock_ns - at_ns < READ_TIMEOUT_NS);
        if has_rest && is_stalled && self.is_repairing() {
            Decision::Keep
        } else if !has_rest && !may_ask || is_stalled && !self.has_answered {
            Decision::Cut
        } else {
            Decision::Wait
        }
    }

    /// Asks for the rest of the current block, if that is due. Returns whether any data remains.
    fn query(&mut self, (format, shape): (i32, LogShape), needs: &mut RepairNeeds<'_>) -> bool {
        let now_ns = needs.now.mono_ns;
        while self.position < needs.election.append().position() {
            let (position, term_end) = (self.position, needs.term_end(self.position));
            // The log before an installed snapshot has no known terms, and is not replayed.
            let Some(term) = needs.term_before(position + 1) else {
                self.advance(term_end);
                continue;
            };
            if now_ns >= self.query_due_ns {
                let query = TailQuery {
                    position: if self.has_answered { position } else { PROBE },
                    leadership_term_id: term.id,
                    term_base_log_position: term.base,
                    length: (term_end.min((position & -BLOCK) + BLOCK) - position) as i32,
                    format,
                    initial_term_id: shape.initial_term_id,
                    term_length: shape.term_length,
                    member_id: needs.own.id,
                };
                needs.outbox.send(To::Member(self.cut.leader), &query);
                self.query_due_ns = now_ns + INTERVAL_NS;
            }
            return true;
        }
        false
    }

    const fn advance(&mut self, position: i64) {
        (self.position, self.progress_ns, self.query_due_ns) = (position, self.clock_ns, i64::MIN);
    }

    const fn is_repairing(&self) -> bool {
        self.clock_ns < self.repairing_until_ns
    }

    pub(super) const fn on_log_query(&mut self, query: &LogQuery) {
        if query.member_id != self.cut.leader || query.length <= 0 {
            return;
        }
        if !self.is_repairing() {
            self.progress_ns = self.clock_ns;
        }
        self.repairing_until_ns = self.clock_ns + READ_TIMEOUT_NS;
        if let Some((position, _)) = self.skipped.take() {
            self.advance(position);
        }
    }

    /// Acts on an answer. At its position, the own log has a term that ends at `term_end`.
    pub(super) fn on_answer(&mut self, answer: &Answer, term_end: i64) {
        if answer.member_id != self.cut.leader {
            return;
        }
        if !std::mem::replace(&mut self.has_answered, true) {
            self.advance(self.position);
        }
        if answer.position != self.position {
            return;
        }
        if answer.status == Status::Missing && answer.end != NEVER {
            // Purged data is missing too. The leader shows damage by asking for a repair.
            if self.is_repairing() {
                return;
            }
            let first = self.skipped.map_or(self.position, |(first, _)| first);
            self.skipped = Some((first, self.clock_ns));
        }
        // A leader that has installed a snapshot may lack one term, and have the next.
        self.advance(answer.end.min(term_end));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::consensus::evidence::Rank;

    /// The own log has two terms of one block each.
    const END: i64 = 2 * BLOCK;
    const CANVASS_NS: i64 = 100_000_000;
    const REPAIR: LogQuery = LogQuery {
        position: BLOCK,
        length: 512,
        format: 0,
        member_id: 1,
    };

    fn start() -> CutCheck {
        CutCheck::new(ProposedCut {
            to: 1024,
            leader: 1,
            heard_ns: 0,
        })
    }

    fn answer(check: &mut CutCheck, position: i64, status: Status, end: i64) {
        let answer = Answer {
            position,
            end,
            rank: Rank {
                term: 1,
                position: END,
            },
            crc: 0,
            status,
            member_id: 1,
            leader_member_id: 1,
            is_impaired: false,
            bytes: Vec::new(),
        };
        check.on_answer(&answer, (position + BLOCK).min(END));
    }

    fn hear_after(check: &mut CutCheck, gap_ns: i64) -> Decision {
        check.decide(check.cut.heard_ns + gap_ns, check.position < END)
    }

    /// Returns the first decision within a minute, in which `leader` acts before each announcement.
    fn run(check: &mut CutCheck, leader: impl Fn(&mut CutCheck)) -> Decision {
        let mut decisions = (0..600).map(|_| {
            leader(check);
            hear_after(check, CANVASS_NS)
        });
        decisions
            .find(|it| *it != Decision::Wait)
            .unwrap_or(Decision::Wait)
    }

    #[test]
    fn a_leader_that_ignores_the_queries_times_out_only_while_it_is_heard() {
        let check = &mut start();
        assert_eq!(hear_after(check, 3 * STALL_NS), Decision::Wait);
        assert_eq!(run(check, |_| {}), Decision::Cut);
    }

    #[test]
    fn a_leader_whose_read_is_late_is_waited_for() {
        let check = &mut start();
        answer(check, PROBE, Status::Missing, NEVER);
        assert_eq!(run(check, |_| {}), Decision::Wait);
        check.on_log_query(&REPAIR);
        assert_eq!(hear_after(check, CANVASS_NS), Decision::Wait);
        answer(check, 0, Status::Verified, BLOCK);
        answer(check, BLOCK, Status::Verified, END);
        assert_eq!(hear_after(check, 0), Decision::Cut);
    }

    #[test]
    fn a_term_that_the_leader_lacks_does_not_end_the_check() {
        let check = &mut start();
        answer(check, 0, Status::Missing, NEVER);
        assert_eq!(run(check, |_| {}), Decision::Wait);
        answer(check, BLOCK, Status::Superseded, NEVER);
        assert_eq!(hear_after(check, 0), Decision::Cut);
    }

    #[test]
    fn damage_after_a_purged_range_is_cut_only_once_it_is_repaired() {
        for (status, expected) in [
            (Status::Verified, Decision::Cut),
            (Status::Missing, Decision::Keep),
        ] {
            let check = &mut start();
            answer(check, 0, Status::Missing, BLOCK);
            assert_eq!(run(check, |_| {}), Decision::Wait);
            answer(check, BLOCK, Status::Missing, END);
            assert_eq!(hear_after(check, CANVASS_NS), Decision::Wait);
            check.on_log_query(&REPAIR);
            let leader = |check: &mut CutCheck| {
                answer(check, 0, Status::Missing, BLOCK);
                answer(check, BLOCK, status, END);
                if status == Status::Missing {
                    check.on_log_query(&REPAIR);
                }
            };
            assert_eq!(run(check, leader), expected);
        }
    }
}
