//! The data that all election states share: the terms and log positions of this member and its
//! peers.

use super::{
    commit_pacing::CommitPacing,
    effect::{NodeStateEntry, Ticket},
    facts::Settings,
    impaired::Impaired,
    message::RequestVote,
    restore::{FirstSource, Install},
    state::{Init, Progress, Stage, State},
    transfer::TransferVote,
    voters::Roles,
    waiver::Waived,
};
use crate::consensus::{
    diverged::Fitness,
    evidence::{FollowerProgress, Rank},
    identity::Footing,
    proposed::TermProposed,
    recorded::Recorded,
    roster::{Incarnation, RosterVersion},
    rules::Rules,
    term_history::TermHistory,
};
use taranis_runtime::retry_backoff::RetryBackoff;

/// The state recovered from the node's files at startup, before the first election step.
#[derive(Clone, Debug)]
pub struct Recovered {
    /// The contents of `node-state.dat`, if the file exists: the candidate term, and the entry that
    /// Taranis adds for a lost-data flag, a commit position and a truncation in progress.
    pub node_state: Option<(TermProposed, NodeStateEntry)>,
    /// The term history: the `TERM` entries of the recording log.
    pub term_history: TermHistory,
    /// The id of the log recording, if a `TERM` entry names one.
    pub recording_id: Option<i64>,
    /// The start position of the log recording.
    pub log_start: i64,
    /// The end of the log recording, or the newest snapshot's position if there is no recording.
    pub append: Recorded,
    /// The position of the newest valid snapshot, or 0 if there is none.
    pub snapshot: i64,
    /// The leadership term id of the newest valid snapshot, or -1 if there is none.
    pub snapshot_term: i64,
    /// The position from which the log may be damaged, because the machine lost power before that
    /// data was synced.
    pub doubtful_from: Option<i64>,
    /// The term of the snapshot from which an operator has restarted the log (09 §19.4 S 5).
    pub seed_term: Option<i64>,
}

/// This node's view of one member. The member's reported log position is kept separately, in a
/// [`FollowerProgress`].
#[derive(Clone, Copy, Debug)]
pub struct MemberRecord {
    /// The member's id.
    pub id: i32,
    /// The member's vote: the term, and whether the vote was granted.
    pub(crate) vote: Option<(i64, bool)>,
    /// The time of the last message from the member.
    pub(crate) heard_ns: Option<i64>,
    /// The time of the member's last `AppendPosition`, which shows that both directions work.
    pub(crate) reported_ns: Option<i64>,
    /// The total length of this node's own pauses since `reported_ns`. This node's clock excludes
    /// those pauses.
    pub(crate) paused_since_report_ns: i64,
    /// The time of the last message sent to the member, including broadcasts.
    pub(crate) sent_ns: Option<i64>,
    /// Whether the member has sent any message that carries a term since this node started. A node
    /// that may have lost its state waits for that from every member.
    pub(crate) has_reported_term: bool,
    /// The term in which the member claims to be the leader.
    pub(crate) leads: Option<i64>,
    /// The time since which the member has canvassed with a greater term than the one that this
    /// node leads (09 §19.4 P 4).
    pub(crate) fenced_since_ns: Option<i64>,
    /// The term up to which the member has told this leader that it refuses all votes (09 §19.4 P 7).
    pub(super) refuses_up_to: i64,
    /// The time until which the member counts as behind with its work (09 §19.4 L 2).
    pub(super) late_until_ns: Option<i64>,
    /// The time from which the member's reports count towards this node's candidacy (09 §19.4 M).
    pub(super) counts_from_ns: i64,
    /// The time until which a link that has healed may still deliver the member's old reports.
    pub(super) backlog_until_ns: i64,
    /// The state of its catch-up replay.
    pub catchup: Catchup,
    /// The time since which the member has been sending `AppendPosition` to this node, although
    /// this node is not the leader.
    pub(crate) misdirected_since_ns: Option<i64>,
    /// The position at which the member's catch-up replay may end: the end of the leader's log at
    /// the moment when the member came near it.
    pub(crate) catchup_end: Option<i64>,
    pub(crate) protocol_version: i32,
    /// The member's incarnation in the roster.
    pub(super) incarnation: Option<Incarnation>,
    /// The stamp that came with the member's latest report.
    pub(super) stamp: Option<RosterVersion>,
    /// Whether a node without files has taken the member's place since this node entered `CANVASS`.
    pub(super) is_wiped: bool,
}

/// The state of a member's catch-up replay from this leader. Once the member has requested one, all
/// positions that it reports refer to this leader's log, until it canvasses again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Catchup {
    /// The member has requested none.
    NotRequested,
    /// The replay is running.
    Replaying,
    /// The member has been told to join the live log. The replay runs until it has, because stopping
    /// a replay revokes an image that has no other source yet.
    Leaving,
    /// The replay has ended, because the member is close enough to join the live log.
    Replayed,
}

impl Catchup {
    /// Returns whether the replay still runs.
    pub const fn has_replay(self) -> bool {
        matches!(self, Self::Replaying | Self::Leaving)
    }
}

/// Whether the node is still in its first canvass after startup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Startup {
    /// The first canvass, which has a longer timeout, has not ended.
    Canvassing,
    /// The first canvass has ended.
    Over,
}

/// The data shared by all election states. The election writes it, and the rest of the crate reads
/// it.
#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
pub struct Common {
    pub(crate) own: usize,
    /// What this member knows of each member, itself included.
    pub members: Vec<MemberRecord>,
    pub(super) roles: Roles,
    /// The progress of a standby's replay.
    pub(super) replay_progress: Progress,
    /// The latest report from each member since this node last entered `CANVASS`.
    pub evidence: Vec<Option<FollowerProgress>>,
    pub(crate) term_history: TermHistory,
    pub(crate) recording_id: Option<i64>,
    pub(crate) log_start: i64,
    /// The highest candidate term known to be on disk.
    pub(crate) proposed: Option<TermProposed>,
    pub(crate) entry: NodeStateEntry,
    pub(crate) entry_on_disk: Option<NodeStateEntry>,
    /// The lowest term whose first event, once in the log, is taken as proof that the log before it
    /// is committed. A new leader may send that much of the log before a quorum has adopted its
    /// term. In a cluster with Java members every term counts, because they cannot catch up
    /// otherwise. The check against truncating committed data (09 §19.4 X) trusts only terms that
    /// began under `Rules::Strict`, which allows no Java member.
    floor_from: i64,
    pub(crate) entry_stored_ns: i64,
    /// The highest term that this node has been a candidate in, granted a vote in, or followed. The
    /// node takes no part in lower terms (09 §19.4 P).
    pub(crate) promise: i64,
    /// The lower term in which the node may take part nevertheless.
    pub(super) waived: Option<Waived>,
    /// The highest term that this node has been a candidate in, or granted or refused a vote in.
    pub(crate) candidate_term: i64,
    /// The last term in which this node voted for another member.
    pub(crate) voted_term: Option<i64>,
    /// The current leadership term id, as in Aeron's `Election`.
    pub leadership_term_id: i64,
    /// The term of the last `NewLeadershipTermEvent` consumed. Java's consensus module uses this as
    /// its `leadershipTermId` during catch-up.
    pub(crate) consumed_term: i64,
    /// The highest position known to be committed since the node started.
    pub(crate) commit: i64,
    /// The term of the seed: a snapshot from which the log was restarted at 0 (09 §19.4 S 5).
    pub(crate) seed_term: Option<i64>,
    pub(crate) first_source: FirstSource,
    /// The kind of the last snapshot install that has begun.
    pub(crate) install: Install,
    /// The highest commit position received from the leader since this election began.
    pub(crate) notified: i64,
    pub(crate) impaired: Option<Impaired>,
    pub(crate) java_seen: bool,
    /// Whether the operator has been notified that no member runs Java any more.
    pub(crate) all_ours_reported: bool,
    /// The last term for which a missing successor in the term history was reported.
    pub(crate) hole_reported: Option<i64>,
    /// The greatest implausibly high term that was reported to the operator.
    pub(crate) unreached_reported: Option<i64>,
    /// A vote request that could not be answered yet, and the time of its arrival (09 §19.4 P 6).
    pub(crate) deferred_vote_request: Option<(RequestVote, i64)>,
    /// Whether the members have yet to store an identity for their cluster (09 §19.4 I 11).
    pub(crate) awaits_identity: bool,
    /// The unsolicited vote with which a leader has transferred leadership to this node. It is kept
    /// here until this node enters `NOMINATE`, and again once it is a candidate in the vote's term.
    pub(crate) called: Option<TransferVote>,
    /// The end position of the `NewLeadershipTermEvent` of the last term that this node led.
    pub(super) term_event_end: Option<i64>,
    pub(super) commit_pacing: CommitPacing,
    pub(crate) gracefully_closed_leader: Option<usize>,
    pub(super) suspicion: Option<super::refusals::Suspicion>,
    /// The index of the last leader, if it has stepped down and is canvassing.
    pub(crate) abdicated: Option<usize>,
    /// The time before which this node does not become a candidate, because it has transferred
    /// leadership or its messages went unanswered.
    pub(crate) yields_until_ns: Option<i64>,
    /// What the comparisons of this node's services allow.
    pub(crate) fitness: Fitness,
    /// The applied position, while its state is still being captured for a snapshot.
    pub(crate) held: Option<i64>,
    /// The last term in which a member has refused this node its vote.
    pub(crate) refused_term: Option<i64>,
    pub(crate) leader_update_ns: Option<i64>,
    /// When this node last resumed after a pause.
    pub(crate) resumed_ns: Option<i64>,
    /// Whether the node is still in its first canvass.
    pub(crate) startup: Startup,
    pub(crate) since_ns: i64,
    /// When the current state last sent its periodic message.
    pub(crate) sent_ns: Option<i64>,
    /// The backoff before a member whose attempts have failed becomes a candidate again. It still
    /// canvasses and votes meanwhile, because the others may need it for a quorum.
    pub(crate) backoff: RetryBackoff,
    /// The term of the last failure, and the backoff before the member follows in it again. The cause
    /// may have been that term's leader, so it does not delay a later one.
    pub(crate) term_backoff: Option<(i64, RetryBackoff)>,
    /// The completion ids (tickets) of the pending writes to the term history.
    pub(crate) writes: Vec<Ticket>,
    next_ticket: u32,
}

impl Common {
    /// Creates the shared data and the first election state at node startup.
    ///
    /// # Panics
    /// Panics if `settings.member_id` is not in `settings.members`. This is checked when the
    /// settings are read.
    #[must_use]
    pub fn start(settings: &Settings, recovered: Recovered, now_ns: i64) -> (Self, State) {
        let own = settings
            .members
            .iter()
            .position(|&id| id == settings.member_id);
        let own = own.expect("the member id in the settings must be one of the members");
        let impaired = Impaired::diagnose(settings, &recovered, now_ns);
        let on_disk = recovered.node_state.map(|(_, entry)| entry);
        let mut entry = on_disk.unwrap_or(NodeStateEntry::ABSENT);
        entry.impaired = impaired.is_some();
        if entry.impaired {
            // If every member has lost the same data, other entries will take its positions.
            entry.forget_after(recovered.append.position());
        }
        entry.strict_from = match settings.rules {
            Rules::Aeron | Rules::Mixed => -1,
            Rules::Strict if entry.strict_from < 0 => recovered.term_history.last_term() + 1,
            Rules::Strict => entry.strict_from,
        };
        let floor_from = match settings.rules {
            Rules::Mixed => 0,
            Rules::Aeron | Rules::Strict => entry.strict_from,
        };
        let candidate_term = recovered
            .node_state
            .map_or(-1, |(proposed, _)| proposed.candidate_term());
        let last_term = recovered.term_history.last_term();
        // A power failure may have left less of the log than a truncation was to keep.
        let cut = (entry.truncation).filter(|it| it.to <= recovered.append.position());
        let common = Self {
            own,
            members: settings
                .members
                .iter()
                .map(|&id| MemberRecord::unknown(id))
                .collect(),
            roles: Roles::default(),
            replay_progress: Progress {
                position: 0,
                at_ns: now_ns,
            },
            evidence: vec![None; settings.members.len()],
            recording_id: recovered.recording_id,
            log_start: recovered.log_start,
            proposed: recovered.node_state.map(|(proposed, _)| proposed),
            entry_on_disk: if settings.rules.is_strict_or_mixed() {
                on_disk
            } else {
                Some(entry)
            },
            entry,
            floor_from,
            entry_stored_ns: now_ns,
            promise: candidate_term.max(last_term),
            waived: None,
            candidate_term,
            voted_term: None,
            leadership_term_id: last_term.max(recovered.snapshot_term),
            consumed_term: recovered.snapshot_term,
            // The snapshot may lie beyond the end of a log that has lost data. Only data that is
            // still in the log counts as committed.
            commit: recovered.snapshot.min(recovered.append.position()),
            seed_term: recovered.seed_term,
            first_source: settings.first_source,
            install: Install::Required,
            notified: 0,
            impaired,
            java_seen: false,
            all_ours_reported: false,
            hole_reported: None,
            unreached_reported: None,
            deferred_vote_request: None,
            awaits_identity: false,
            called: None,
            term_event_end: None,
            commit_pacing: settings.commit_pacing,
            gracefully_closed_leader: None,
            suspicion: None,
            abdicated: None,
            yields_until_ns: None,
            fitness: Fitness::Fit,
            held: None,
            refused_term: None,
            leader_update_ns: None,
            resumed_ns: None,
            startup: Startup::Canvassing,
            since_ns: now_ns,
            sent_ns: None,
            backoff: backoff(settings),
            term_backoff: None,
            writes: Vec::with_capacity(8),
            next_ticket: 0,
            term_history: recovered.term_history,
        };
        (common, State::Init(Init::new(Stage::Flag, cut)))
    }

    /// Returns the highest log position known to be committed since the node started.
    #[must_use]
    pub const fn commit(&self) -> i64 {
        self.commit
    }

    /// Returns the entry that Taranis adds to `node-state.dat`, updated with the current commit
    /// position, or `None` if it needs no update. After a restart, that position guards against the
    /// truncation of committed data (09 §19.4 X).
    #[must_use]
    pub(crate) fn last_entry(&self) -> Option<NodeStateEntry> {
        let is_kept = self.floor_from >= 0;
        let is_newer = is_kept && self.commit > self.entry.commit;
        is_newer.then_some(NodeStateEntry {
            commit: self.commit,
            ..self.entry
        })
    }

    /// Returns the term history: the `TERM` entries on disk.
    #[must_use]
    pub(crate) const fn term_history(&self) -> &TermHistory {
        &self.term_history
    }

    /// Returns whether this node is impaired: it may have lost votes or log data (09 §19.4 D).
    #[must_use]
    pub const fn is_impaired(&self) -> bool {
        self.impaired.is_some()
    }

    /// Returns whether this node has never had a term, and knows of no data that it should have.
    pub(super) fn is_new(&self) -> bool {
        self.is_impaired() && self.log_term() < 0 && !self.lacks_data()
    }

    /// Returns how far this node has come, if it `has_role` as a leader or a follower or has none.
    pub fn footing(&self, has_role: bool) -> Footing {
        if self.lacks_data() {
            Footing::LacksData
        } else if self.is_new() {
            Footing::New
        } else if has_role && !self.is_impaired() {
            Footing::Settled
        } else {
            Footing::Unsettled
        }
    }

    /// Returns whether this node has found data missing, and has not yet recovered (09 §19.4 A).
    pub(crate) fn lacks_data(&self) -> bool {
        self.impaired.is_some_and(|it| it.missing_data.is_some())
    }

    /// Returns the position up to which a new leader may publish and apply the log before a quorum
    /// has adopted its term (09 §19.4 G).
    #[must_use]
    pub(crate) fn floor(&self) -> i64 {
        self.commit.max(self.proven_base(self.floor_from))
    }

    /// Returns the position below which the log must never be truncated (09 §19.4 X).
    #[must_use]
    pub(crate) fn protected(&self) -> i64 {
        let proven = self.proven_base(self.entry.strict_from);
        self.commit.max(proven).max(self.entry.commit)
    }

    /// Returns when an established leader sends its commit position under these rules.
    pub(crate) const fn commit_pacing(&self, rules: Rules) -> CommitPacing {
        match rules {
            Rules::Aeron => CommitPacing::AT_ONCE,
            Rules::Mixed | Rules::Strict => self.commit_pacing,
        }
    }

    fn proven_base(&self, from: i64) -> i64 {
        if from < 0 {
            return 0;
        }
        self.term_history.proven_base(from).unwrap_or(0)
    }

    /// Returns the last term of the log. A snapshot from which the log was restarted (a seed)
    /// counts as an empty term, so that a member with the seed outranks one without any data.
    pub(crate) fn log_term(&self) -> i64 {
        self.term_history
            .last_term()
            .max(self.seed_term.unwrap_or(-1))
    }

    pub(crate) fn rank(&self, append: Recorded) -> Rank {
        Rank {
            term: self.log_term(),
            position: append.position(),
        }
    }

    /// Returns the index in `members` of the member with this id.
    pub fn index_of(&self, id: i32) -> Option<usize> {
        let index = self.members.iter().position(|member| member.id == id);
        index.filter(|_| id != MemberRecord::VACANT)
    }

    /// Returns the latest log position report from member `id` since `CANVASS` was last entered.
    pub(crate) fn evidence_of(&self, id: i32) -> Option<FollowerProgress> {
        *self.evidence.get(self.index_of(id)?)?
    }

    /// Returns whether the first canvass, which has a longer timeout, has not ended.
    pub(crate) fn is_in_first_canvass(&self) -> bool {
        self.startup == Startup::Canvassing
    }

    /// Returns the ids of the other members.
    pub(crate) fn other_ids(&self) -> impl Iterator<Item = i32> {
        self.others().map(|at| self.members[at].id)
    }

    /// Returns whether a node without files has taken the place of member `id`.
    pub(crate) fn is_wiped(&self, id: i32) -> bool {
        self.index_of(id)
            .is_some_and(|at| self.members[at].is_wiped)
    }

    /// Returns whether member `id` has claimed to be the leader.
    pub(crate) fn claims_to_lead(&self, id: i32) -> bool {
        self.index_of(id)
            .is_some_and(|at| self.members[at].leads.is_some())
    }

    /// Returns whether a message from member `id` has arrived at or after `since_ns`.
    pub(crate) fn is_heard_since(&self, id: i32, since_ns: i64) -> bool {
        let mut members = self.members.iter();
        let heard_ns = members
            .find(|member| member.id == id)
            .and_then(|one| one.heard_ns);
        heard_ns.is_some_and(|at_ns| at_ns >= since_ns)
    }

    /// Returns whether this node's services differ, so that it must not lead.
    pub(crate) fn is_unfit(&self) -> bool {
        self.fitness == Fitness::Unfit
    }

    /// Returns whether the member at this index has said that it is behind with its work.
    pub(crate) fn is_late(&self, member: usize, now_ns: i64) -> bool {
        self.members[member]
            .late_until_ns
            .is_some_and(|ns| ns > now_ns)
    }

    pub(crate) fn others(&self) -> impl Iterator<Item = usize> + use<> {
        let (own, vacant) = (self.own, self.roles.vacant);
        (0..self.members.len()).filter(move |&index| index != own && !vacant.contains(index))
    }

    pub(crate) fn next_ticket(&mut self) -> Ticket {
        self.next_ticket = self.next_ticket.wrapping_add(1);
        Ticket(self.next_ticket)
    }

    /// Raises the promised term, below which this node takes no part, and the candidate term to
    /// `term`, in memory only. They are written to disk before anything depends on them. That ends a waiver
    /// for a lower term, even if the promise was as high before, because `term` may have a leader.
    pub(crate) fn raise_promise(&mut self, term: i64) {
        self.waived.take_if(|it| it.term < term);
        self.promise = self.promise.max(term);
        self.candidate_term = self.candidate_term.max(term);
    }
}

/// The longest backoff between failed election attempts.
const LONGEST_PAUSE_NS: i64 = 5_000_000_000;

/// Returns the backoff for failed attempts. The first retry is immediate if there are other
/// members, because they may be waiting for this one.
pub(super) const fn backoff(settings: &Settings) -> RetryBackoff {
    let first_ns = settings.election_status_interval_ns;
    match settings.members.len() {
        1 => RetryBackoff::new(first_ns, LONGEST_PAUSE_NS),
        _ => RetryBackoff::forgiving(first_ns, LONGEST_PAUSE_NS),
    }
}

impl MemberRecord {
    /// The id at an index that belongs to no member.
    pub(super) const VACANT: i32 = -1;

    pub(super) const fn unknown(id: i32) -> Self {
        Self {
            id,
            vote: None,
            heard_ns: None,
            reported_ns: None,
            paused_since_report_ns: 0,
            sent_ns: None,
            has_reported_term: false,
            leads: None,
            fenced_since_ns: None,
            refuses_up_to: -1,
            late_until_ns: None,
            counts_from_ns: i64::MIN,
            backlog_until_ns: i64::MIN,
            catchup: Catchup::NotRequested,
            misdirected_since_ns: None,
            catchup_end: None,
            protocol_version: 0,
            incarnation: None,
            stamp: None,
            is_wiped: false,
        }
    }
}
