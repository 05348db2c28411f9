//! The data that all election states share: the terms and log positions of this member and its
//! peers.

use super::announce::COMMIT_GAP_NS;
use super::effect::{NodeStateEntry, Ticket};
use super::facts::Settings;
use super::impaired::Impaired;
use super::message::RequestVote;
use super::state::{Init, Stage, State};
use super::transfer::Called;
use taranis_runtime::retry_backoff::RetryBackoff;

use crate::evidence::{FollowerProgress, Rank};
use crate::proposed::TermProposed;
use crate::recorded::Recorded;
use crate::rules::Rules;
use crate::term_history::TermHistory;

/// What the node's files say at start; read before the first step.
#[derive(Clone, Debug)]
pub struct Recovered {
    /// `node-state.dat`: its candidate term and our entry, if the file exists.
    pub node_state: Option<(TermProposed, NodeStateEntry)>,
    /// The TERM entries.
    pub ladder: TermHistory,
    /// The log recording, if a TERM entry names one.
    pub recording_id: Option<i64>,
    /// First byte of that recording.
    pub log_start: i64,
    /// Its end, or the newest snapshot's position without a recording.
    pub append: Recorded,
    /// Position of the newest valid snapshot, 0 without one.
    pub snapshot: i64,
    /// leadershipTermId of that snapshot, -1 without one.
    pub snapshot_term: i64,
    /// From here on the log may be damaged: its machine has lost its power, and nothing was forced.
    pub doubtful_from: Option<i64>,
}

/// A member as this node knows it, beside its [`FollowerProgress`].
#[derive(Clone, Copy, Debug)]
pub(crate) struct Member {
    pub(crate) id: i32,
    /// Its vote: term, granted.
    pub(crate) vote: Option<(i64, bool)>,
    /// Any message of it.
    pub(crate) heard_ns: Option<i64>,
    /// An AppendPosition of it: it hears this leader, and is heard.
    pub(crate) reported_ns: Option<i64>,
    /// What this node's clock has left out since that report.
    pub(crate) paused_since_report_ns: i64,
    /// The last message sent to it alone or to all.
    pub(crate) sent_ns: Option<i64>,
    /// It has told a term or promise since this start.
    pub(crate) told: bool,
    /// It has said that it leads, at this term.
    pub(crate) leads: Option<i64>,
    /// Since when it canvasses with a greater promise than the term led here (P 4).
    pub(crate) fenced_since_ns: Option<i64>,
    pub(crate) catchup: Catchup,
    /// Since when it reports to this member, which does not lead.
    pub(crate) strays_since_ns: Option<i64>,
    /// The replay may end when the member has come there: the leader's log as it ended when the member had come near to it.
    pub(crate) catchup_end: Option<i64>,
    pub(crate) protocol_version: i32,
}

/// What a member has missed of this leader's log, and asks for. From then on all that it reports is of that log, until it canvasses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Catchup {
    NotAsked,
    /// A replay to it runs.
    Replaying,
    /// It has come near enough for the live log.
    Replayed,
}

/// How far a node start has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Startup {
    /// In its first canvass, which waits longer.
    Canvassing,
    /// It has left that.
    Over,
}

/// All that states share. Fields are written by the election alone; the rest of the crate reads them.
#[derive(Debug)]
pub struct Common {
    pub(crate) own: usize,
    pub(crate) members: Vec<Member>,
    /// The latest report of each member since evidence was last reset.
    pub(crate) evidence: Vec<Option<FollowerProgress>>,
    pub(crate) term_history: TermHistory,
    pub(crate) recording_id: Option<i64>,
    pub(crate) log_start: i64,
    /// Highest candidate term known to be on disk.
    pub(crate) proposed: Option<TermProposed>,
    pub(crate) entry: NodeStateEntry,
    pub(crate) entry_on_disk: Option<NodeStateEntry>,
    /// First term whose event in the log lets a leader send up to its base before the gate. Among Java members any: they climb no other way. Rule X
    /// trusts only terms that began under strict rules.
    floor_from: i64,
    pub(crate) entry_stored_ns: i64,
    /// Highest term stood in, voted TRUE in or followed (§19.4 P).
    pub(crate) promise: i64,
    /// Highest term this node stood in or voted in, either way.
    pub(crate) candidate_term: i64,
    /// The last term voted TRUE in for another.
    pub(crate) voted_term: Option<i64>,
    /// The election's leadershipTermId.
    pub(crate) leadership_term_id: i64,
    /// Term of the last NewLeadershipTermEvent consumed: what Java's module calls its leadershipTermId in catch-up.
    pub(crate) consumed_term: i64,
    /// The highest position known to be committed in this run.
    pub(crate) commit: i64,
    pub(crate) snapshot: i64,
    /// Term of the snapshot that the log was begun anew from (§19.4 S 5).
    pub(crate) seed_term: Option<i64>,
    /// The leader's commit position, as told in this election.
    pub(crate) notified: i64,
    pub(crate) impaired: Option<Impaired>,
    pub(crate) java_seen: bool,
    /// It was said that no member runs Java any more.
    pub(crate) all_ours_reported: bool,
    /// The last member term for which a hole in the ladder was reported.
    pub(crate) hole_reported: Option<i64>,
    /// The greatest term out of reach that was reported.
    pub(crate) unreached_reported: Option<i64>,
    /// A vote request that could not be answered yet (P 6).
    pub(crate) kept_vote: Option<RequestVote>,
    /// Its leader has handed over to this node, which is to stand, or has stood in that term.
    pub(crate) called: Option<Called>,
    /// Where the first frame of the last term that this node has led ends; the executor says it with the frame's outcome.
    pub(crate) term_event_end: Option<i64>,
    /// Between two commit positions that a leader tells.
    pub(crate) commit_gap_ns: i64,
    pub(crate) gracefully_closed_leader: Option<usize>,
    /// The last leader, if it has stepped down and canvasses.
    pub(crate) abdicated: Option<usize>,
    /// This node has handed over or got no answers, and does not stand before this time.
    pub(crate) yields_until_ns: Option<i64>,
    pub(crate) leader_update_ns: Option<i64>,
    /// When this node last resumed after a pause.
    pub(crate) resumed_ns: Option<i64>,
    /// How long ago the node has started.
    pub(crate) startup: Startup,
    pub(crate) since_ns: i64,
    /// The interval clock of the state's periodic send.
    pub(crate) sent_ns: Option<i64>,
    /// When a member whose last attempts failed stands or follows again. It canvasses and votes meanwhile: others may need it.
    pub(crate) backoff: RetryBackoff,
    /// Ladder writes under way.
    pub(crate) writes: Vec<Ticket>,
    next_ticket: u32,
}

impl Common {
    /// A node start: the shared part and the first state.
    ///
    /// # Panics
    /// If the settings' member is not among its members: checked when settings are read.
    #[must_use]
    pub fn start(settings: &Settings, recovered: Recovered, now_ns: i64) -> (Self, State) {
        let own = settings
            .members
            .iter()
            .position(|&id| id == settings.member_id);
        let own = own.expect("settings name a member that is not in members");
        let impaired = Impaired::diagnose(settings, &recovered, now_ns);
        let on_disk = recovered.node_state.map(|(_, entry)| entry);
        let mut entry = on_disk.unwrap_or(NodeStateEntry::ABSENT);
        entry.impaired = impaired.is_some();
        entry.strict_from = match settings.rules {
            Rules::Aeron | Rules::Mixed => -1,
            Rules::Strict if entry.strict_from < 0 => recovered.ladder.last_term() + 1,
            Rules::Strict => entry.strict_from,
        };
        let floor_from = match settings.rules {
            Rules::Mixed => 0,
            Rules::Aeron | Rules::Strict => entry.strict_from,
        };
        let candidate_term = recovered
            .node_state
            .map_or(-1, |(proposed, _)| proposed.candidate_term());
        let last_term = recovered.ladder.last_term();
        let cut = entry.truncation;
        let common = Self {
            own,
            members: settings
                .members
                .iter()
                .map(|&id| Member::unknown(id))
                .collect(),
            evidence: vec![None; settings.members.len()],
            recording_id: recovered.recording_id,
            log_start: recovered.log_start,
            proposed: recovered.node_state.map(|(proposed, _)| proposed),
            entry_on_disk: if settings.rules.ours() {
                on_disk
            } else {
                Some(entry)
            },
            entry,
            floor_from,
            entry_stored_ns: now_ns,
            promise: candidate_term.max(last_term),
            candidate_term,
            voted_term: None,
            leadership_term_id: last_term.max(recovered.snapshot_term),
            consumed_term: recovered.snapshot_term,
            // Of what is gone nothing is known to be committed.
            commit: recovered.snapshot.min(recovered.append.position()),
            snapshot: recovered.snapshot,
            seed_term: None,
            notified: 0,
            impaired,
            java_seen: false,
            all_ours_reported: false,
            hole_reported: None,
            unreached_reported: None,
            kept_vote: None,
            called: None,
            term_event_end: None,
            commit_gap_ns: COMMIT_GAP_NS,
            gracefully_closed_leader: None,
            abdicated: None,
            yields_until_ns: None,
            leader_update_ns: None,
            resumed_ns: None,
            startup: Startup::Canvassing,
            since_ns: now_ns,
            sent_ns: None,
            backoff: backoff(settings),
            writes: Vec::with_capacity(8),
            next_ticket: 0,
            term_history: recovered.ladder,
        };
        (common, State::Init(Init::new(Stage::Flag, cut)))
    }

    /// The term that no leader, vote or report may go below.
    #[must_use]
    pub const fn promise(&self) -> i64 {
        self.promise
    }

    /// The highest position known to be committed in this run, in bytes.
    #[must_use]
    pub const fn commit(&self) -> i64 {
        self.commit
    }

    /// Our node-state entry with the last commit position, if the file has an older one (§19.4 X).
    #[must_use]
    pub(crate) fn last_entry(&self) -> Option<NodeStateEntry> {
        let is_kept = self.floor_from >= 0;
        let is_newer = is_kept && self.commit > self.entry.commit;
        is_newer.then_some(NodeStateEntry {
            commit: self.commit,
            ..self.entry
        })
    }

    /// The TERM entries on disk.
    #[must_use]
    pub const fn term_history(&self) -> &TermHistory {
        &self.term_history
    }

    /// Whether this node has lost what it may have promised (§19.4 D).
    #[must_use]
    pub const fn is_impaired(&self) -> bool {
        self.impaired.is_some()
    }

    /// The bytes a leader may publish and apply before its gate opens (§19.4 G).
    #[must_use]
    pub fn floor(&self) -> i64 {
        self.known_commit().max(self.proven_base(self.floor_from))
    }

    /// The position no truncation may go below (§19.4 X).
    #[must_use]
    pub fn protected(&self) -> i64 {
        let proven = self.proven_base(self.entry.strict_from);
        self.known_commit().max(proven).max(self.entry.commit)
    }

    fn known_commit(&self) -> i64 {
        self.commit.max(self.snapshot)
    }

    fn proven_base(&self, from: i64) -> i64 {
        if from < 0 {
            return 0;
        }
        self.term_history.proven_base(from).unwrap_or(0)
    }

    /// A seed counts as a term without bytes: who has it ranks above who has nothing.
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

    pub(crate) fn index_of(&self, id: i32) -> Option<usize> {
        self.members.iter().position(|member| member.id == id)
    }

    /// What a member said of its log last, since evidence was last reset.
    pub(crate) fn evidence_of(&self, id: i32) -> Option<FollowerProgress> {
        *self.evidence.get(self.index_of(id)?)?
    }

    /// Whether a member has said anything since then.
    pub(crate) fn is_heard_since(&self, id: i32, since_ns: i64) -> bool {
        let mut members = self.members.iter();
        let heard_ns = members
            .find(|member| member.id == id)
            .and_then(|one| one.heard_ns);
        heard_ns.is_some_and(|at_ns| at_ns >= since_ns)
    }

    pub(crate) fn others(&self) -> impl Iterator<Item = usize> + use<> {
        let own = self.own;
        (0..self.members.len()).filter(move |&index| index != own)
    }

    pub(crate) fn next_ticket(&mut self) -> Ticket {
        self.next_ticket = self.next_ticket.wrapping_add(1);
        Ticket(self.next_ticket)
    }

    /// The own term rises in memory; the disk follows before anything hangs on it.
    pub(crate) fn raise_promise(&mut self, term: i64) {
        self.promise = self.promise.max(term);
        self.candidate_term = self.candidate_term.max(term);
    }
}

/// Longest pause of a member whose attempts fail.
const LONGEST_PAUSE_NS: i64 = 5_000_000_000;

/// A member alone has nobody to wait for it.
const fn backoff(settings: &Settings) -> RetryBackoff {
    let first_ns = settings.election_status_interval_ns;
    match settings.members.len() {
        1 => RetryBackoff::new(first_ns, LONGEST_PAUSE_NS),
        _ => RetryBackoff::forgiving(first_ns, LONGEST_PAUSE_NS),
    }
}

impl Member {
    const fn unknown(id: i32) -> Self {
        Self {
            id,
            vote: None,
            heard_ns: None,
            reported_ns: None,
            paused_since_report_ns: 0,
            sent_ns: None,
            told: false,
            leads: None,
            fenced_since_ns: None,
            catchup: Catchup::NotAsked,
            strays_since_ns: None,
            catchup_end: None,
            protocol_version: 0,
        }
    }
}
