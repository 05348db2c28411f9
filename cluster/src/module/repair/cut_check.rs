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

use taranis_archive::__private::SECTOR;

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

/// The check of one leader's copy, which advances to the end of the own log.
#[derive(Debug)]
pub(super) struct CutCheck {
    leader: i32,
    position: i64,
    progress_ns: i64,
    query_due_ns: i64,
    /// Since when the leader has lacked all data that it was asked for.
    missing_ns: Option<i64>,
    /// When the leader has last asked for a repair.
    repair_ns: Option<i64>,
}

impl CutCheck {
    /// Returns the cut that waits for a check, unless its leader has fallen silent.
    #[inline]
    pub(super) fn wanted(needs: &RepairNeeds<'_>) -> Option<ProposedCut> {
        let cut = needs.election.common().impaired.as_ref()?.proposed_cut()?;
        let timeout_ns = needs.context.leader_heartbeat_timeout.0.max(STALL_NS);
        (needs.now.mono_ns - cut.heard_ns < timeout_ns).then_some(cut)
    }

    /// Starts, advances or drops the check, and gives its result to the election.
    pub(super) fn poll(check: &mut Option<Self>, needs: &mut RepairNeeds<'_>) {
        let wanted = Self::wanted(needs).zip(needs.repair_start.log_format);
        check.take_if(|it| wanted.is_none_or(|(cut, _)| cut.leader != it.leader));
        let Some((cut, format)) = wanted else {
            return;
        };
        let check = check.get_or_insert(Self {
            leader: cut.leader,
            // A part of a sector would be of no use for a repair.
            position: cut.to & -SECTOR,
            progress_ns: needs.now.mono_ns,
            query_due_ns: i64::MIN,
            missing_ns: None,
            repair_ns: None,
        });
        // Only the time in which the leader was heard counts.
        let is_stalled = cut.heard_ns - check.progress_ns >= STALL_NS;
        if check.query(format, needs) && !is_stalled {
            return;
        }
        let (leader, is_damaged) = (cut.leader, is_stalled && check.is_repairing());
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

    /// Asks for the rest of the current block, if that is due. Returns whether any data remains.
    fn query(&mut self, (format, shape): (i32, LogShape), needs: &mut RepairNeeds<'_>) -> bool {
        let now_ns = needs.now.mono_ns;
        while self.position < needs.election.append().position() {
            let (position, term_end) = (self.position, needs.term_end(self.position));
            // The log before an installed snapshot has no known terms, and is not replayed.
            let Some(term) = needs.term_before(position + 1) else {
                self.advance(term_end, now_ns);
                continue;
            };
            if now_ns >= self.query_due_ns {
                let query = TailQuery {
                    position,
                    leadership_term_id: term.id,
                    term_base_log_position: term.base,
                    length: (term_end.min((position & -BLOCK) + BLOCK) - position) as i32,
                    format,
                    initial_term_id: shape.initial_term_id,
                    term_length: shape.term_length,
                    member_id: needs.own.id,
                };
                needs.outbox.send(To::Member(self.leader), &query);
                self.query_due_ns = now_ns + INTERVAL_NS;
            }
            return true;
        }
        false
    }

    const fn advance(&mut self, position: i64, now_ns: i64) {
        (self.position, self.progress_ns, self.query_due_ns) = (position, now_ns, i64::MIN);
    }

    fn is_repairing(&self) -> bool {
        self.missing_ns.is_some() && self.repair_ns >= self.missing_ns
    }

    pub(super) const fn on_log_query(&mut self, query: &LogQuery, now_ns: i64) {
        if query.member_id == self.leader && query.length > 0 {
            self.repair_ns = Some(now_ns);
        }
    }

    pub(super) fn on_answer(&mut self, answer: &Answer, now_ns: i64) {
        if (answer.member_id, answer.position) != (self.leader, self.position) {
            return;
        }
        if answer.status == Status::Missing && answer.end != NEVER {
            // Purged data is missing too. The leader shows damage by asking for a repair.
            let since_ns = *self.missing_ns.get_or_insert(now_ns);
            if self.is_repairing() || now_ns - since_ns < READ_TIMEOUT_NS {
                return;
            }
        } else {
            self.missing_ns = None;
        }
        self.advance(answer.end, now_ns);
    }
}
