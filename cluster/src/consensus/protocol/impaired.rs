//! The election rules for an *impaired* member, which may have lost votes or log data (spec
//! 09 §19.4 D).
//!
//! Such a member may have forgotten votes that it cast and log data that it acknowledged. It must
//! not act as if it had never voted or acknowledged anything. A member that is not impaired is *whole*.

use super::{
    common::Recovered,
    effect::{Effect, NodeStateEntry, Report, Ticket, Truncation},
    facts::Settings,
    init,
    message::{Message, NewLeadershipTerm, Proven},
    state::State,
    step::Outcome,
    turn::StepContext,
};
use crate::consensus::{evidence::Rank, rules::PROTOCOL_TARANIS};

/// The recovery progress of a node that may have lost votes or log data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "the facts are independent")]
pub(crate) struct Impaired {
    start_ns: i64,
    /// Whether some `TERM` entries lie beyond the log data that exists or will be kept. They are
    /// invalidated after `node-state.dat` records that this node is impaired.
    pub(crate) term_history_above_log: bool,
    /// The position from which the log may be damaged.
    doubtful_from: Option<i64>,
    /// Whether that part stays, because it has been compared with the other members' copies.
    pub(super) keeps_tail: bool,
    /// The leader and term that this node may follow without waiting further for silent members.
    given_up: Option<(usize, i64)>,
    /// The term and position that this node must reach to recover. The position is the first commit
    /// position from that term's leader, because under load a slow disk would never reach the
    /// latest one.
    goal: Option<(i64, i64)>,
    /// The term whose leader this node has voted for, or is, after it has heard all others.
    elected: Option<i64>,
    /// The rank below which a candidate lacks committed data that another node has, or may have.
    pub(super) least_rank: Option<Rank>,
    /// The known commit position of data that this node has found missing, and waits for.
    pub(super) missing_data: Option<i64>,
    clearing_flag: Option<Ticket>,
    pub(super) is_reported: bool,
}

impl Impaired {
    /// Checks the recovered files for signs of lost state. Returns `None` if the node is intact.
    pub(crate) fn diagnose(
        settings: &Settings,
        recovered: &Recovered,
        now_ns: i64,
    ) -> Option<Self> {
        if !settings.rules.is_strict_or_mixed() || settings.bootstrap {
            return None;
        }
        let entry = recovered
            .node_state
            .map_or(NodeStateEntry::ABSENT, |(_, entry)| entry);
        let append = recovered.append.position();
        let kept = entry.truncation.map(|it| it.to);
        let has_cut = kept.is_some_and(|it| it <= append);
        let above = recovered
            .term_history
            .entries()
            .iter()
            .any(|entry| entry.base > append)
            && !has_cut;
        let forgot_files = recovered.node_state.is_none()
            || recovered.term_history.last().is_none()
            || recovered.recording_id.is_none();
        let was_longer =
            entry.commit.max(recovered.snapshot) > append || recovered.doubtful_from.is_some();
        // An unfinished truncation explains only the loss of what it was to remove.
        let certain_end = recovered.doubtful_from.map_or(append, |it| it.min(append));
        let lost_bytes = above || kept.map_or(was_longer, |it| certain_end < it);
        let is_impaired =
            entry.impaired || forgot_files || lost_bytes || settings.missing_data.is_some();
        is_impaired.then_some(Self {
            term_history_above_log: above,
            doubtful_from: recovered.doubtful_from,
            keeps_tail: settings.compares_tail,
            missing_data: settings.missing_data,
            ..Self::since(now_ns)
        })
    }

    const fn since(start_ns: i64) -> Self {
        Self {
            start_ns,
            term_history_above_log: false,
            doubtful_from: None,
            keeps_tail: false,
            given_up: None,
            goal: None,
            elected: None,
            least_rank: None,
            missing_data: None,
            clearing_flag: None,
            is_reported: false,
        }
    }
}

impl StepContext<'_> {
    /// Returns this node's recovery progress if it may have forgotten a promise. A node with a
    /// roster cannot have: it syncs its votes, and its stamp holds the term of its last leader
    /// (09 §19.4 K 1).
    fn with_lost_promise(&self) -> Option<Impaired> {
        self.common
            .impaired
            .filter(|_| self.common.stamp().is_none())
    }

    /// Returns whether this node may follow `leader` yet. A node that has lost state first waits to
    /// learn the other members' terms (09 §19.4 D 1).
    pub(crate) fn may_follow(&self, leader: usize, term: i64) -> bool {
        let Some(impaired) = self.with_lost_promise() else {
            return true;
        };
        self.common.voted_term == Some(term)
            || self.all_reported_terms()
            || impaired.given_up == Some((leader, term))
    }

    /// Returns whether this node may send a canvass to `member`. A node that has lost state sends a
    /// leader nothing until all members have reported a term, or its wait for the silent ones has
    /// timed out (09 §19.4 D 1).
    pub(crate) fn may_canvass(&mut self, member: usize) -> bool {
        let Some(impaired) = self.with_lost_promise() else {
            return true;
        };
        let Some(term) = self.common.members[member].leads else {
            return true;
        };
        // If the leader's term is below one that this node has promised to honour, that leader gets no
        // help from the canvass, so it is safe to send.
        if self.common.has_promised_above(term)
            || self.all_reported_terms()
            || impaired.given_up == Some((member, term))
        {
            return true;
        }
        let from = self.common.members[member]
            .sent_ns
            .unwrap_or(impaired.start_ns)
            .max(impaired.start_ns);
        let waited = self.now() >= from + self.facts.settings.silence_ns();
        if waited {
            self.common.impaired = Some(Impaired {
                given_up: Some((member, term)),
                ..impaired
            });
        }
        waited
    }

    /// Returns whether this node may vote for `candidate`, which may be itself. A node that has
    /// lost state may do so only if all other voters have reported since it entered `CANVASS`, and
    /// no log is better than the candidate's last term and position, `rank` (09 §19.4 D 2). The
    /// candidate must also have the committed data of the learners (K 13), and what this node has found
    /// missing (A). A node does not elect itself while it is unfit (Y 3), or while its new cluster
    /// has no identity (I 11).
    pub(crate) fn may_elect(&self, candidate: usize, rank: Rank) -> bool {
        let common = &*self.common;
        let awaits_identity = common.awaits_identity && common.is_new() && !common.java_seen;
        if candidate == common.own && (common.is_unfit() || awaits_identity) {
            return false;
        }
        let Some(impaired) = &common.impaired else {
            return true;
        };
        let mut others = common.other_voters().filter(|&member| member != candidate);
        let is_best = others.all(|member| {
            let evidence = common.evidence_at_stamp(member);
            common.members[member].is_wiped || evidence.is_some_and(|it| it.rank() <= rank)
        });
        let has_missing_data = (impaired.missing_data).is_none_or(|position| {
            position <= rank.position && !self.is_quorum_empty(candidate, rank)
        });
        is_best
            && self.rank() <= rank
            && impaired.least_rank.is_none_or(|least| least <= rank)
            && has_missing_data
    }

    /// Returns whether a quorum of the voters has no log. It may have committed entries that no other
    /// member has, so even the best log is not known to be complete.
    fn is_quorum_empty(&self, candidate: usize, rank: Rank) -> bool {
        let common = &*self.common;
        let rank_of = |member: usize| match member {
            _ if member == candidate => Some(rank),
            _ if common.members[member].is_wiped => None,
            _ => common.evidence_at_stamp(member).map(|it| it.rank()),
        };
        let ranks = common
            .other_voters()
            .map(rank_of)
            .chain([Some(self.rank())]);
        let empty = ranks.filter(|it| it.is_none_or(|it| it.term < 0));
        empty.count() >= common.quorum_size()
    }

    /// Returns the truncation that drops the possibly damaged end of the log, if this leader can
    /// supply all of it again. The whole end is dropped because a torn write cannot be detected.
    /// Data that the services have already applied is kept, so that they receive nothing twice.
    pub(crate) fn cut_doubtful(&mut self, message: &NewLeadershipTerm) -> Option<Truncation> {
        let own = self.rank();
        let impaired = (self.common.impaired.as_mut())
            .filter(|it| !it.keeps_tail && message.log_position >= own.position)?;
        let to = impaired.doubtful_from.take()?.max(self.facts.applied);
        if to >= own.position {
            return None;
        }
        // Invalidate the `TERM` entries after the truncation point. If their positions were only
        // lowered to that point, they would wrongly show those terms as beginning there.
        impaired.term_history_above_log = true;
        let term = own.term;
        Some(Truncation { to, term })
    }

    /// Makes this node impaired, and returns the state that then truncates its log to `to`. The node
    /// must be in `INIT`, and must not have applied anything beyond `to`.
    pub(super) fn cut_misframed(&mut self, to: i64) -> State {
        let (now_ns, term) = (self.now(), self.rank().term);
        let common = &mut *self.common;
        let impaired = common
            .impaired
            .get_or_insert_with(|| Impaired::since(now_ns));
        (impaired.term_history_above_log, impaired.elected) = (true, None);
        common.entry.impaired = true;
        common.entry.forget_after(to);
        init::truncating(Truncation { to, term })
    }

    /// Reports which member a node without state is waiting for, once the startup canvass timeout
    /// has passed.
    pub(crate) fn report_blank(&mut self) {
        let Some(impaired) = &self.common.impaired else {
            return;
        };
        let due_ns = impaired.start_ns + self.facts.settings.startup_canvass_timeout_ns;
        let since_ns = self.now() - self.facts.settings.leader_heartbeat_timeout_ns;
        let mut members = self.common.members.iter();
        let is_led =
            members.any(|it| it.leads.is_some() && it.heard_ns.is_some_and(|ns| ns > since_ns));
        let votes = self.common.votes(self.common.own);
        if impaired.is_reported || is_led || !votes || self.now() < due_ns {
            return;
        }
        let is_missing = |member: &usize| self.common.evidence[*member].is_none();
        let Some(missing) = self.common.other_voters().find(is_missing) else {
            return;
        };
        let missing = self.common.members[missing].id;
        self.out.push(Effect::Report(Report::Blank { missing }));
        self.common.impaired = Some(Impaired {
            is_reported: true,
            ..*impaired
        });
    }

    /// Notes that this node has voted in `term`, or has won it. By D 2, that term's leader has all that the
    /// node may have acknowledged before.
    pub(super) fn note_elected(&mut self, term: i64) {
        if let Some(impaired) = &mut self.common.impaired {
            impaired.elected = Some(term);
        }
    }

    /// Returns whether the end of the election waits for this node to be whole, so that every member which has
    /// joined a term can elect the next leader.
    pub(super) fn awaits_recovery(&mut self, term: i64, leader_commit: i64) -> bool {
        self.clear_impaired_if_recovered(term, leader_commit);
        self.common.is_impaired()
    }

    /// Starts recording in `node-state.dat` that this node is no longer impaired, once `term` is on
    /// disk and the log has reached a commit position from that term's leader (09 §19.4 D 4). The
    /// position, `leader_commit`, counts only if it is above the term's base, which shows that a
    /// quorum had adopted the term. A node that has elected that leader needs only the term's base.
    fn clear_impaired_if_recovered(&mut self, term: i64, leader_commit: i64) {
        let Some(impaired) = self.common.impaired else {
            return;
        };
        let Some(proof) = self.common.term_history.proof(term) else {
            return;
        };
        let has_elected = impaired.elected == Some(term);
        if impaired.clearing_flag.is_some() || !has_elected && leader_commit <= proof.base() {
            return;
        }
        let goal = impaired.goal.filter(|(of, _)| *of == term);
        let goal = goal.unwrap_or((term, leader_commit));
        if !has_elected && self.append().position() < goal.1 {
            self.common.impaired = Some(Impaired {
                goal: Some(goal),
                ..impaired
            });
            return;
        }
        self.common.entry.impaired = false;
        let entry = self.common.entry;
        let ticket = self.issue(|ticket| Effect::WriteNodeState { ticket, entry });
        self.common.impaired = Some(Impaired {
            clearing_flag: Some(ticket),
            ..impaired
        });
    }

    /// Replies to a canvass with this follower's promised term, the lowest in which it still takes
    /// part (09 §19.4 D 1).
    ///
    /// In a stable cluster followers send each other nothing, but a member that has lost its state
    /// waits to learn every member's term. The reply is a refused vote, which has no other effect
    /// on a member in an election.
    pub(crate) fn send_promise(&mut self, member: usize, leader: usize) {
        let is_ours = self.common.members[member].protocol_version == PROTOCOL_TARANIS;
        if !self.rules().is_strict_or_mixed() || !is_ours || member == leader {
            return;
        }
        let vote = self.vote_for(self.common.members[leader].id, self.common.promise, false);
        self.send_to(member, Message::Vote(Proven::refusal(vote)));
    }

    /// A blank node in a member's place has no term to report (09 §19.4 K 12).
    fn all_reported_terms(&self) -> bool {
        let mut others = self.common.others().map(|at| &self.common.members[at]);
        others.all(|member| member.has_reported_term || member.is_wiped)
    }

    /// Records that `member` has reported `term`. A node that has lost state raises its own
    /// promised term to the highest one reported.
    pub(crate) fn note_term(&mut self, member: usize, term: i64) {
        self.note_term_reported(member);
        if self.with_lost_promise().is_some() {
            self.adopt_term(term);
        }
    }

    /// Promises a term that another member has named, because this node may have voted in it before.
    pub(super) fn adopt_term(&mut self, term: i64) {
        if term > self.common.promise {
            self.common.raise_promise(term);
        }
    }

    pub(crate) fn note_term_reported(&mut self, member: usize) {
        self.common.members[member].has_reported_term = true;
    }

    pub(crate) fn note_leader(&mut self, member: usize, term: i64) {
        self.note_term(member, term);
        self.common.members[member].leads = Some(term);
    }
}

/// Handles the completion of the write to `node-state.dat` that marks this node as no longer
/// impaired. On success the node has recovered. A failed write is retried.
pub(crate) fn written(turn: &mut StepContext<'_>, ticket: Ticket, outcome: &Outcome) {
    let Some(impaired) = turn
        .common
        .impaired
        .filter(|impaired| impaired.clearing_flag == Some(ticket))
    else {
        return;
    };
    let is_written = matches!(outcome, Outcome::Written(_));
    turn.common.impaired = (!is_written).then_some(Impaired {
        clearing_flag: None,
        ..impaired
    });
    turn.common.entry.impaired = !is_written;
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::consensus::proposed::TermProposed;
    use crate::consensus::protocol::Common;
    use crate::consensus::recorded::Recorded;
    use crate::consensus::term_history::{Change, TermHistory, TermHistoryWritten};

    /// Starts a member whose log ends at position 1024.
    fn start(entry: NodeStateEntry, snapshot: i64, doubtful_from: Option<i64>) -> (Common, State) {
        let mut term_history = TermHistory::default();
        let first = Change::Term { term: 0, base: 0 };
        term_history.complete(TermHistoryWritten::completed(first));
        let recovered = Recovered {
            node_state: Some((TermProposed::completed(0), entry)),
            term_history,
            recording_id: Some(0),
            log_start: 0,
            append: Recorded::completed(1024),
            snapshot,
            snapshot_term: 0,
            doubtful_from,
            seed_term: None,
        };
        Common::start(&Settings::new(0, vec![0, 1, 2]), recovered, 0)
    }

    /// If all members have lost the same data, other entries will take its positions.
    #[test]
    fn positions_whose_data_is_lost_do_not_count_as_committed() {
        let entry = NodeStateEntry {
            commit: 4096,
            ..NodeStateEntry::ABSENT
        };
        let (common, _) = start(entry, 2048, None);
        assert!(common.is_impaired());
        assert_eq!((common.floor(), common.protected()), (1024, 1024));
    }

    #[test]
    fn an_unfinished_truncation_does_not_hide_the_loss_of_what_it_keeps() {
        // Whether the member is impaired, and whether it repeats the truncation.
        for (to, doubtful_from, expected) in [
            (512, None, (false, true)),
            (1024, None, (false, true)),
            (512, Some(512), (false, true)),
            (512, Some(256), (true, true)),
            (2048, None, (true, false)),
            (2048, Some(1024), (true, false)),
        ] {
            let entry = NodeStateEntry {
                truncation: Some(Truncation { to, term: 0 }),
                ..NodeStateEntry::ABSENT
            };
            let (common, state) = start(entry, 0, doubtful_from);
            let repeats = matches!(state, State::Init(init) if init.cut.is_some());
            assert_eq!(
                (common.is_impaired(), repeats),
                expected,
                "{to}, {doubtful_from:?}"
            );
        }
    }
}
