//! The members' digests of one service for one log range, and the vote among them (09 §19.4 Y 10).

use crate::consensus::{
    checkpoint::STREAM_ONLY,
    codecs::digest::{DIGEST_VERSION_FACTOR, ServiceDigest},
    diverged::StopDiverged,
};

/// How long members that differ wait for the digests that could give one side a majority.
pub(super) const WAIT_NS: i64 = 2_000_000_000;

/// The kind of digest that is compared.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum DigestKind {
    Answers,
    State,
}

impl DigestKind {
    const ALL: [Self; 2] = [Self::Answers, Self::State];

    pub(super) const fn text(self) -> &'static str {
        match self {
            Self::Answers => "answers",
            Self::State => "state",
        }
    }
}

/// A difference found between members' digests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Difference {
    /// The member that differs, or `None` if there is no majority to differ from.
    pub(super) member_id: Option<i32>,
    pub(super) service_id: i32,
    /// The start and end of the log range in which the difference was found.
    pub(super) log: (i64, i64),
    pub(super) what: DigestKind,
    /// The member's digest and the majority's or, without a majority, those of two members.
    pub(super) digests: (i64, i64),
}

/// What a round means for one member, from the best to the worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Outcome {
    /// A majority has the same output.
    SameOutput,
    /// A majority has the same state.
    SameState,
    /// A voter differs, and further digests are awaited.
    Split,
    /// No majority agrees with the member.
    Disputed,
    /// A majority of all voters differs from it, and has said so in time.
    Outvoted,
}

/// The count of one kind of digest.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Tally {
    /// There are too few digests, and none differs.
    Open,
    Majority(i64),
    /// Digests differ, and those still to come could make a majority.
    Split,
    /// There is no majority. These are two of the digests.
    Tied(i64, i64),
}

/// What the digests of one round cover: a service, and a range of the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Subject {
    pub(super) service_id: i32,
    pub(super) from_position: i64,
    pub(super) to_position: i64,
}

#[derive(Debug)]
pub(super) struct Round {
    pub(super) subject: Subject,
    digests: Vec<ServiceDigest>,
    /// The end of the wait for further digests, while the members are split.
    deadline_ns: Option<i64>,
    /// Whether that has passed, so that only the voters which have sent a digest count.
    is_overdue: bool,
}

impl Round {
    pub(super) const fn new(subject: Subject) -> Self {
        Self {
            subject,
            digests: Vec::new(),
            deadline_ns: None,
            is_overdue: false,
        }
    }

    pub(super) const fn deadline_ns(&self) -> Option<i64> {
        self.deadline_ns
    }

    /// Adds a digest, and returns whether it is its member's first.
    pub(super) fn add(&mut self, digest: ServiceDigest, voters: &[i32], now_ns: i64) -> bool {
        if self.of(digest.member_id).is_some() {
            return false;
        }
        self.digests.push(digest);
        let is_split = (DigestKind::ALL.iter()).any(|it| self.tally(*it, voters) == Tally::Split);
        self.deadline_ns = is_split.then(|| self.deadline_ns.unwrap_or(now_ns + WAIT_NS));
        true
    }

    pub(super) const fn end_wait(&mut self) {
        (self.deadline_ns, self.is_overdue) = (None, true);
    }

    /// Returns whether the state of this member is compared with another's.
    pub(super) fn compares_state_of(&self, member_id: i32) -> bool {
        let mut states = self.values(DigestKind::State);
        states.clone().count() > 1 && states.any(|(id, _)| id == member_id)
    }

    pub(super) fn differences(&self, voters: &[i32]) -> Vec<Difference> {
        let (subject, mut found) = (self.subject, Vec::new());
        for what in DigestKind::ALL {
            let difference = |member_id, digests| Difference {
                member_id,
                service_id: subject.service_id,
                log: (subject.from_position, subject.to_position),
                what,
                digests,
            };
            match self.tally(what, voters) {
                Tally::Majority(agreed) => {
                    let others = self.values(what).filter(|(_, value)| *value != agreed);
                    found.extend(others.map(|(id, value)| difference(Some(id), (value, agreed))));
                }
                Tally::Tied(one, other) => found.push(difference(None, (one, other))),
                Tally::Open | Tally::Split => {}
            }
        }
        found
    }

    /// Returns the worst outcome for a member among the kinds of digest that `policy` covers, and that kind.
    pub(super) fn outcome(
        &self,
        member_id: i32,
        voters: &[i32],
        policy: StopDiverged,
    ) -> Option<(Outcome, DigestKind)> {
        let counts = |kind: &DigestKind| match policy {
            StopDiverged::Never => false,
            StopDiverged::State => *kind == DigestKind::State || self.output_decides(member_id),
            StopDiverged::Always => true,
        };
        let kinds = DigestKind::ALL.into_iter().filter(counts);
        let outcome = |kind| Some((self.outcome_in(kind, member_id, voters)?, kind));
        kinds.filter_map(outcome).max()
    }

    fn outcome_in(&self, kind: DigestKind, member_id: i32, voters: &[i32]) -> Option<Outcome> {
        let (_, own) = self.values(kind).find(|(id, _)| *id == member_id)?;
        let is_other_voter = |(id, _): &(i32, i64)| *id != member_id && voters.contains(id);
        let mut others = self.values(kind).filter(is_other_voter);
        let is_of_state = kind == DigestKind::State
            && self.subject.service_id / DIGEST_VERSION_FACTOR != i32::from(STREAM_ONLY);
        match self.tally(kind, voters) {
            Tally::Open => None,
            Tally::Majority(agreed) if agreed == own => {
                let same = if is_of_state {
                    Outcome::SameState
                } else {
                    Outcome::SameOutput
                };
                others.any(|(_, value)| value == own).then_some(same)
            }
            Tally::Majority(_) if !self.is_overdue => Some(Outcome::Outvoted),
            Tally::Majority(_) | Tally::Tied(..) => Some(Outcome::Disputed),
            Tally::Split => (others.any(|(_, value)| value != own)).then_some(Outcome::Split),
        }
    }

    /// Returns whether a member's output stands for its state, because no digest could show that to be equal.
    fn output_decides(&self, member_id: i32) -> bool {
        let Some(own) = self.of(member_id) else {
            return false;
        };
        let mut others = self.digests.iter().filter(|it| it.member_id != member_id);
        !own.has_digest || others.all(|it| !it.has_digest)
    }

    fn of(&self, member_id: i32) -> Option<&ServiceDigest> {
        self.digests.iter().find(|it| it.member_id == member_id)
    }

    /// Returns the comparable digests of a kind, each with its member id.
    fn values(&self, kind: DigestKind) -> impl Iterator<Item = (i32, i64)> + Clone {
        // Some services respond only on the leader. That is not a divergence, so the output is not
        // compared if a member has none, or if only some have responded.
        let has = |responses| (self.digests.iter()).any(|it| it.has_responses == responses);
        let depends_on_role = self.digests.iter().any(|it| it.sent == 0) || has(true) && has(false);
        self.digests.iter().filter_map(move |it| match kind {
            DigestKind::Answers => (!depends_on_role).then_some((it.member_id, it.answers)),
            DigestKind::State => Some((it.member_id, it.state?)),
        })
    }

    fn tally(&self, kind: DigestKind, voters: &[i32]) -> Tally {
        let values = self.values(kind);
        let votes = (values.clone()).filter_map(|(id, it)| voters.contains(&id).then_some(it));
        let count = votes.clone().count();
        let electorate = if self.is_overdue { count } else { voters.len() };
        let wins = |value: &i64| votes.clone().filter(|it| it == value).count() > electorate / 2;
        if let Some(agreed) = votes.clone().find(wins) {
            return Tally::Majority(agreed);
        }
        let mut values = values.map(|(_, value)| value);
        let one = values.next();
        match one.zip(values.find(|it| Some(*it) != one)) {
            Some((one, other)) if count == electorate => Tally::Tied(one, other),
            Some(_) => Tally::Split,
            None => Tally::Open,
        }
    }
}
