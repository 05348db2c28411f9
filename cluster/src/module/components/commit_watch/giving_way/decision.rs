//! Decides whether a leader gives way, as a pure function of what it has observed (09 §19.4 L 3, L 4).
//!
//! H is the heartbeat timeout. The leader's work has waited for H/2.
//!
//! | It waits for | The others can do better if | The leader then waits for | And then |
//! |---|---|---|---|
//! | Its services | One voter keeps up | H/2, and until the work is H old | Transfers, or else resigns |
//! | Its archive | One voter keeps up, and a quorum is heard | H/2 | Resigns |
//! | A commit, or the start of its term | A quorum is ready, cut off or starved | H/2 | Resigns |

use crate::module::components::commit_watch::failed_copies::STARVED_FROM;

/// A leader that gives way again within this many of its waits doubles the next wait. Its trouble
/// may come with the leadership, which would then move from member to member. That does not hold for
/// its archive, because every member records the same log.
const REPEAT_WAITS: i64 = 20;

/// How much longer a leader waits for a commit if another has just resigned. The cause is then likely
/// to be the network, and the members need this time to report it.
const AFTER_RESIGNATION_NS: i64 = 5_000_000_000;

/// How much older a service's work may get if a snapshot has delayed it. The members' disks take
/// different times for the same snapshot.
const SNAPSHOT_GRACE_NS: i64 = 900_000_000;

/// What a leader's work has waited for, with the position that another member must have reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stall {
    Service(i64),
    Archive(i64),
    Commit(i64),
    Start(i64),
}

/// Another voter that the leader hears, or that a probe has found.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Voter {
    pub(super) is_late: bool,
    /// Whether only a probe has found it.
    pub(super) is_found: bool,
    /// The number of its failed copies at the position that it reports.
    pub(super) failures: u32,
    /// The position of its last report, of any kind and age. Once the term has begun, it must be of that term.
    pub(super) reported: Option<i64>,
    /// That position, if the report is recent and the voter is not late. Once the term has begun, the voter
    /// must also have joined the log.
    pub(super) keeps_up_to: Option<i64>,
}

/// What a leader has observed.
#[derive(Clone, Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "the facts are independent")]
pub(super) struct Facts {
    pub(super) now_ns: i64,
    pub(super) heartbeat_timeout_ns: i64,
    /// What its work has waited for. The first that the others would avoid counts.
    pub(super) stalls: [Option<Stall>; 2],
    pub(super) voters: Vec<Voter>,
    pub(super) quorum: usize,
    /// The end of its recorded log.
    pub(super) append: i64,
    /// The age of its services' oldest work.
    pub(super) applying_ns: i64,
    /// Whether it is taking a snapshot that found its services in time, and when it last did.
    pub(super) is_taking_snapshot: bool,
    pub(super) snapshot_ns: Option<i64>,
    /// When another leader last resigned.
    pub(super) resignation_ns: Option<i64>,
    pub(super) is_transferring: bool,
    pub(super) may_transfer: bool,
}

/// What one decision passes on to the next.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Memory {
    /// The time since which the others could have done better.
    since_ns: Option<i64>,
    has_tried_transfer: bool,
    /// The wait before the next time that this member gives way, and until when it applies.
    longer_wait: Option<(i64, i64)>,
}

impl Memory {
    /// Returns what remains once a stall has ended.
    pub(super) fn after_stall(self) -> Self {
        Self {
            longer_wait: self.longer_wait,
            ..Self::default()
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Action {
    Transfer,
    Resign,
}

/// Returns how and why the leader gives way, if it does, and what it must remember.
pub(super) fn decide(facts: &Facts, mut memory: Memory) -> (Option<(Action, Stall)>, Memory) {
    let mut stalls = facts.stalls.into_iter().flatten();
    let Some(stall) = stalls.find(|it| facts.would_others_avoid(*it)) else {
        return (None, memory.after_stall());
    };
    let (now_ns, half_ns) = (facts.now_ns, facts.heartbeat_timeout_ns / 2);
    let since_ns = *memory.since_ns.get_or_insert(now_ns);
    let backs_off = !matches!(stall, Stall::Archive(_));
    let longer = (memory.longer_wait).filter(|(_, until_ns)| backs_off && now_ns < *until_ns);
    let wait_ns = longer.map_or(half_ns, |(wait_ns, _)| wait_ns);
    let follows_resignation = facts
        .resignation_ns
        .is_some_and(|at_ns| at_ns > since_ns - REPEAT_WAITS * AFTER_RESIGNATION_NS);
    let needed_ns = match stall {
        Stall::Commit(_) if follows_resignation => wait_ns.saturating_add(AFTER_RESIGNATION_NS),
        // Snapshots differ in length, and an election would abandon this one.
        _ if facts.is_taking_snapshot => wait_ns.max(facts.applying_ns / 2),
        _ => wait_ns,
    };
    let follows_snapshot = facts
        .snapshot_ns
        .is_some_and(|at_ns| at_ns >= since_ns - half_ns);
    let oldest_ns = 2 * half_ns + i64::from(follows_snapshot) * SNAPSHOT_GRACE_NS;
    let action = match stall {
        _ if now_ns - since_ns < needed_ns || facts.is_transferring => return (None, memory),
        // The service may be working off a backlog.
        Stall::Service(_) if facts.applying_ns < oldest_ns => return (None, memory),
        Stall::Service(_) if facts.may_transfer && !memory.has_tried_transfer => Action::Transfer,
        _ => Action::Resign,
    };
    memory.has_tried_transfer |= action == Action::Transfer;
    if backs_off {
        let until_ns = now_ns.saturating_add(needed_ns.saturating_mul(REPEAT_WAITS));
        memory.longer_wait = Some((wait_ns.saturating_mul(2), until_ns));
    }
    (Some((action, stall)), memory)
}

impl Facts {
    fn would_others_avoid(&self, stall: Stall) -> bool {
        let one_keeps_up = |to| self.count(|it| it.keeps_up(to)) > 0;
        match stall {
            // This member still votes and records, so one successor is enough.
            Stall::Service(to) => one_keeps_up(to),
            // Otherwise the others must be able to elect and commit without it.
            Stall::Archive(to) => one_keeps_up(to) && self.is_quorum(|_| true),
            // A member that has yet to join the log would not commit under another leader either.
            Stall::Commit(to) => {
                one_keeps_up(to) && self.is_quorum(|it| it.keeps_up_to.is_some() || it.is_found)
                    || self.are_cut_off_at(to)
                    || self.are_starved_below(to)
            }
            Stall::Start(to) => {
                one_keeps_up(to) && self.is_quorum(|it| it.keeps_up(to) || it.is_found)
                    || self.append > to && self.are_cut_off_at(to)
                    || self.are_starved_below(to)
            }
        }
    }

    /// Returns whether the voters that a quorum needs have the log up to `position`, and none has all that
    /// follows. Such voters begin their catch-up again and again, so their last reports count.
    fn are_cut_off_at(&self, position: i64) -> bool {
        let reaching = |position: i64| self.count(|it| it.reaches(position));
        (reaching(position + 1) + 1..=reaching(position)).contains(&(self.quorum - 1))
            && reaching(self.append.max(position + 1)) == 0
            && self.is_quorum(|it| !it.is_late)
    }

    /// Returns whether some voters cannot copy from this leader, and are a quorum with those that could
    /// give them the log up to `position`.
    fn are_starved_below(&self, position: i64) -> bool {
        self.count(Voter::is_starved) > 0
            && self.count(|it| it.reaches(position)) > 0
            && self.is_quorum(|it| it.is_starved() || it.is_found || it.reaches(position))
    }

    fn is_quorum(&self, counts: impl Fn(&Voter) -> bool) -> bool {
        self.count(counts) >= self.quorum
    }

    fn count(&self, counts: impl Fn(&Voter) -> bool) -> usize {
        self.voters.iter().filter(|it| counts(it)).count()
    }
}

impl Voter {
    const fn is_starved(&self) -> bool {
        !self.is_late && self.failures >= STARVED_FROM
    }

    fn reaches(&self, position: i64) -> bool {
        !self.is_late && self.reported.is_some_and(|reported| reported >= position)
    }

    /// Returns whether the voter keeps up, and has the log up to `position`.
    fn keeps_up(&self, position: i64) -> bool {
        self.keeps_up_to.is_some_and(|to| to >= position)
    }
}
