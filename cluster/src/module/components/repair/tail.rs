//! Compares the unverified tail of the log with the other members' copies, before this member takes
//! part in an election (09 §19.4 V 7).
//!
//! A power failure can lose the log's latest checksums. The archive computes them again from the data,
//! so they do not show damage that has happened before.
//!
//! | Another copy is | The own bytes are |
//! |---|---|
//! | The same | Confirmed, even if that copy is unverified too |
//! | Different and verified | Replaced |
//! | Different and unverified | Not used until a frame's own checksum or a third copy decides |
//! | Damaged, or missing from enough members for an election | Used as they are |
//! | Purged or without checksums, or that of a member that ignores the comparison | Cut off if they may be torn, unless another copy is damaged |
//! | That of a leader that does not answer | Not used until it does |

use std::collections::BTreeMap;

use taranis_archive::{
    conductor::inspector::{Damage, Request},
    sums::SECTOR,
};
use taranis_transport::log::Shape;

use super::{
    RepairNeeds,
    cut::Cut,
    frames::Frames,
    ranges::INTERVAL_NS,
    tail_supply::{READ_TIMEOUT_NS, query_of},
};
use crate::{
    archive_ops::link::LogShape,
    consensus::{protocol::To, rules::Rules},
    module::{
        error::ModuleError,
        log::scan::EVENT_LENGTH,
        monitoring::alarm::STALL_NS,
        repair::{
            BLOCK,
            reads::Purpose,
            tail_answer::{Answer, Status},
        },
    },
};

/// The comparison, which advances from the tail's start to the end of the log.
#[derive(Debug)]
pub(super) struct TailCheck {
    /// The part that remains.
    rest: Damage,
    shape: Shape,
    own: Own,
    peers: BTreeMap<i32, Peer>,
    query_due_ns: i64,
    /// Since when enough members for an election have been present.
    quorum_ns: Option<i64>,
    /// Since when another copy has differed at the position, and whether that has been reported.
    dispute: Option<(i64, bool)>,
    /// The number of bytes that no other copy has confirmed.
    unconfirmed: i64,
    remedy: Remedy,
    /// The cut that the comparison has found necessary, until it is taken.
    pub(super) cut: Option<Cut>,
}

/// What becomes of a tail that may be torn. Of those that its parts need, the last one applies.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Remedy {
    None,
    /// Another member can supply it or a later snapshot, but could not confirm it.
    Cut,
    /// It may be the last sound copy.
    Keep,
}

/// The own copy of the block that is being compared.
#[derive(Debug)]
enum Own {
    Unread,
    Reading { end: i64, timeout_ns: i64 },
    Read { position: i64, bytes: Vec<u8> },
}

/// What a member has last answered.
#[derive(Debug, Default)]
struct Peer {
    answered_ns: i64,
    leader_member_id: i32,
    is_impaired: bool,
    /// What its answer for the current position has left open.
    finding: Option<Finding>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Finding {
    MissingUntil(i64, Remedy),
    Differs,
}

impl TailCheck {
    pub(super) fn new(rest: Damage, shape: LogShape) -> Option<Self> {
        Some(Self {
            rest,
            shape: Shape::new(shape.term_length, shape.initial_term_id).ok()?,
            own: Own::Unread,
            peers: BTreeMap::new(),
            query_due_ns: i64::MIN,
            quorum_ns: None,
            dispute: None,
            unconfirmed: 0,
            remedy: Remedy::None,
            cut: None,
        })
    }

    /// Returns the position from which the log is unverified.
    pub(super) const fn position(&self) -> i64 {
        self.rest.range.start
    }

    /// Advances the comparison, and returns whether it is complete.
    pub(super) fn poll(&mut self, needs: &mut RepairNeeds<'_>) -> bool {
        let common = needs.election.common();
        if common.others().next().is_none() || common.term_history().last().is_none() {
            return true;
        }
        // A truncation comes first.
        if !needs.election.is_checking() {
            self.own = Own::Unread;
            return false;
        }
        let tail_end = self.rest.range.end.min(needs.election.append().position());
        while self.position() < tail_end {
            let (position, term_end) = (self.position(), needs.term_end(self.position()));
            // The log before an installed snapshot has no known terms, and is not replayed.
            let is_unknown = needs.term_before(position + 1).is_none();
            let Some((end, remedy)) = is_unknown
                .then_some((term_end, Remedy::None))
                .or_else(|| self.unobtainable(needs))
            else {
                self.report_dispute(needs);
                self.request(tail_end, needs);
                return false;
            };
            self.unconfirmed += end.min(term_end) - position;
            self.remedy = self.remedy.max(remedy);
            self.advance(end.min(term_end));
        }
        let append = needs.election.append().position();
        let is_cut = |from: &i64| self.remedy == Remedy::Cut && *from < append;
        self.cut = (needs.repair_start.torn_from().filter(is_cut)).map(Cut::of_torn_tail);
        let (member, unconfirmed_bytes) = (needs.own.id, self.unconfirmed);
        tracing::info!(
            member,
            unconfirmed_bytes,
            "has compared the end of the log, whose checksums were lost, with the other members"
        );
        true
    }

    fn advance(&mut self, position: i64) {
        if position > self.position() {
            (self.rest.range.start, self.query_due_ns, self.dispute) = (position, i64::MIN, None);
            self.peers.values_mut().for_each(|it| it.finding = None);
        }
    }

    /// Returns the part of the own copy that has been read.
    fn block(&self) -> Option<Frames<'_>> {
        let Own::Read { position, bytes } = &self.own else {
            return None;
        };
        Some(Frames {
            shape: self.shape,
            position: *position,
            bytes,
        })
    }

    /// Returns the own copy from the current position on, as far as it has been read.
    fn frames(&self) -> Option<Frames<'_>> {
        let (block, position) = (self.block()?, self.position());
        let bytes = block.bytes.get((position - block.position) as usize..)?;
        (!bytes.is_empty()).then_some(Frames {
            position,
            bytes,
            ..block
        })
    }

    /// Reads the own copy of the current block, and then asks all members for theirs.
    fn request(&mut self, tail_end: i64, needs: &mut RepairNeeds<'_>) {
        let (position, now_ns) = (self.position(), needs.now.mono_ns);
        let Some(length) = self.frames().map(|it| it.bytes.len() as i64) else {
            let end = tail_end.min((position & -BLOCK) + BLOCK);
            let (id, range) = (Some(self.rest.recording_id), position & -SECTOR..end);
            if !matches!(self.own, Own::Reading { timeout_ns, .. } if now_ns < timeout_ns)
                && needs
                    .repair_start
                    .read(id, self.rest.format, range, Purpose::OwnTail)
                    .is_some()
            {
                let timeout_ns = now_ns + READ_TIMEOUT_NS;
                self.own = Own::Reading { end, timeout_ns };
            }
            return;
        };
        let format = self.rest.format;
        let range = position..needs.term_end(position).min(position + length);
        let Some(query) = query_of(range, format, needs).filter(|_| now_ns >= self.query_due_ns)
        else {
            return;
        };
        needs.outbox.send(To::All, &query);
        self.query_due_ns = now_ns + INTERVAL_NS;
    }

    /// Takes the first sound part of the own copy. Damage before it is repaired like any other.
    pub(super) fn on_read(&mut self, position: i64, bytes: Vec<u8>, is_early: bool) {
        let Own::Reading { end, .. } = self.own else {
            return;
        };
        // An earlier read may have been answered late.
        let is_current = (self.position() & -SECTOR..end).contains(&position);
        if is_current && !is_early {
            self.advance(if bytes.is_empty() { end } else { position });
            self.own = Own::Read { position, bytes };
        }
    }

    pub(super) fn on_answer(&mut self, answer: &Answer, needs: &mut RepairNeeds<'_>) {
        if needs.members.get(answer.member_id).is_none() || !needs.election.is_checking() {
            return;
        }
        let finding = (answer.position == self.position()).then(|| self.judge(answer, needs));
        let peer = self.peers.entry(answer.member_id).or_default();
        *peer = Peer {
            answered_ns: needs.now.mono_ns,
            leader_member_id: answer.leader_member_id,
            is_impaired: answer.is_impaired,
            finding: finding.unwrap_or(peer.finding),
        };
        let tail_end = self.rest.range.end.min(needs.election.append().position());
        if self.position() < tail_end {
            self.request(tail_end, needs);
        }
    }

    /// Acts on an answer for the current position. Returns what it has left open.
    fn judge(&mut self, answer: &Answer, needs: &mut RepairNeeds<'_>) -> Option<Finding> {
        let position = self.position();
        match answer.status {
            Status::Missing => return Some(Finding::MissingUntil(answer.end, Remedy::None)),
            Status::Purged => return Some(Finding::MissingUntil(answer.end, Remedy::Cut)),
            Status::Damaged => return Some(Finding::MissingUntil(answer.end, Remedy::Keep)),
            // The election will truncate the rest.
            Status::Superseded => {
                self.advance(self.rest.range.end);
                return None;
            }
            Status::Unverified | Status::Verified => {}
        }
        let own = self.frames()?;
        let whole = own
            .bytes
            .get(..usize::try_from(answer.end - position).ok()?);
        let equal_to = match whole {
            Some(bytes) if (Frames { bytes, ..own }).crc() == answer.crc => answer.end,
            _ => own.equal_to(&answer.bytes),
        };
        if equal_to > position {
            self.advance(equal_to);
            return None;
        }
        if answer.status == Status::Unverified {
            let Some(end) = self.block()?.proven_to(position) else {
                return Some(Finding::Differs);
            };
            self.advance(end);
            return None;
        }
        // Recovery has found the log's end by following the frames, so the last one may be too long or
        // too short. The term history is unchecked, so where a term's first event differs, the own log
        // may not have that term at all, unless the next entry is the same.
        let base = needs.term_before(position + 1)?.base;
        let cut = if position < base + EVENT_LENGTH {
            Some(base).filter(|_| !own.has_same_entry_at(base + EVENT_LENGTH, &answer.bytes))
        } else {
            let end = own.misframed_end(&answer.bytes);
            end.is_some_and(|end| end >= needs.election.append().position())
                .then_some(position)
        };
        let cut = cut.filter(|it| *it >= needs.log.applied());
        if cut.is_some() && !self.is_expendable(answer, needs) {
            return Some(Finding::Differs);
        }
        let member = needs.own.id;
        tracing::warn!(
            member,
            "the log is damaged at position {position}, where it differs from member {}'s",
            answer.member_id
        );
        match cut {
            Some(position) => self.cut = Some(Cut::at(position)),
            None => self.replace(&own.corrected(&answer.bytes), needs),
        }
        // The position advances only once the files have changed.
        self.own = Own::Unread;
        Some(Finding::Differs)
    }

    /// Returns whether the other members have everything that is committed in the own log.
    fn is_expendable(&self, answer: &Answer, needs: &RepairNeeds<'_>) -> bool {
        let is_whole = |id: i32| match self.peers.get(&id) {
            _ if id == answer.member_id => !answer.is_impaired,
            peer => peer.is_some_and(|it| !it.is_impaired),
        };
        answer.leader_member_id >= 0
            || answer.rank >= needs.election.common().rank(needs.election.append())
            || needs.election.other_voters().all(is_whole)
    }

    /// Has the archive write the sectors that have these bytes at the current position.
    fn replace(&self, corrected: &[u8], needs: &RepairNeeds<'_>) {
        let (Own::Read { position, bytes }, Some(link)) = (&self.own, needs.repair_start.link())
        else {
            return;
        };
        let (from, to) = (self.position(), self.position() + corrected.len() as i64);
        let end = position + bytes.len() as i64;
        let range = (from & -SECTOR).max(*position)..((to + SECTOR - 1) & -SECTOR).min(end);
        let own = bytes.iter().skip((range.start - position) as usize);
        let mut bytes: Vec<u8> = own
            .take((range.end - range.start) as usize)
            .copied()
            .collect();
        let replaced = bytes.iter_mut().skip((from - range.start) as usize);
        replaced.zip(corrected).for_each(|(own, new)| *own = *new);
        link.send(Request::Replace(Damage { range, ..self.rest }, bytes));
    }

    /// Returns the position up to which no other copy is worth waiting for, if there is one, and what
    /// that part needs.
    fn unobtainable(&mut self, needs: &RepairNeeds<'_>) -> Option<(i64, Remedy)> {
        let now_ns = needs.now.mono_ns;
        self.quorum_ns = self
            .has_quorum(needs)
            .then(|| self.quorum_ns.unwrap_or(now_ns));
        let (common, quorum_ns) = (needs.election.common(), self.quorum_ns?);
        // No query goes out while the own copy is being read.
        self.frames()?;
        common
            .other_ids()
            .try_fold((i64::MAX, Remedy::None), |(end, remedy), id| {
                let peer = self.peers.get(&id);
                let waited_ns = now_ns - peer.map_or(quorum_ns, |it| it.answered_ns.max(quorum_ns));
                match peer.and_then(|it| it.finding) {
                    Some(Finding::MissingUntil(until, its)) => {
                        Some((end.min(until), remedy.max(its)))
                    }
                    Some(Finding::Differs) => None,
                    None if waited_ns < STALL_NS && !Self::is_lost_leader(id, needs) => None,
                    None if Self::may_ignore_queries(id, needs) => {
                        Some((end, remedy.max(Remedy::Cut)))
                    }
                    None => Some((end, remedy)),
                }
            })
    }

    /// Returns whether a leader has fallen silent. The wait for a quorum has already given it its time.
    fn is_lost_leader(id: i32, needs: &RepairNeeds<'_>) -> bool {
        let common = needs.election.common();
        common.claims_to_lead(id) && !common.is_heard_since(id, needs.now.mono_ns - STALL_NS)
    }

    /// Returns whether a member is heard, and may run Java, which does not compare logs.
    fn may_ignore_queries(id: i32, needs: &RepairNeeds<'_>) -> bool {
        let since_ns = needs.now.mono_ns - STALL_NS;
        needs.context.rules == Rules::Mixed && needs.election.common().is_heard_since(id, since_ns)
    }

    /// Returns whether the members that are present have a leader, or could elect one with this
    /// member. A leader that is absent serves without this member, which therefore can wait for it.
    fn has_quorum(&self, needs: &RepairNeeds<'_>) -> bool {
        let (common, since_ns) = (needs.election.common(), needs.now.mono_ns - STALL_NS);
        let peer = |id: i32| self.peers.get(&id).filter(|it| it.answered_ns > since_ns);
        let is_heard = |id: i32| common.is_heard_since(id, since_ns);
        let is_present = |id: i32| peer(id).is_some() || Self::may_ignore_queries(id, needs);
        let leads = |id: &i32| {
            let mut peers = common.other_ids().filter_map(peer);
            common.claims_to_lead(*id) && is_heard(*id) && peer(*id).is_none()
                || peers.any(|it| it.leader_member_id == *id)
        };
        let mut leaders = common.other_ids().filter(leads).peekable();
        if leaders.peek().is_some() {
            return leaders.all(is_present);
        }
        let is_whole = |id: &i32| is_present(*id) && peer(*id).is_none_or(|it| !it.is_impaired);
        let own_vote = usize::from(common.is_voter(needs.own.id) && !common.is_impaired());
        let voters = || needs.election.other_voters();
        voters().all(|id| is_present(id) || common.is_wiped(id))
            || own_vote + voters().filter(is_whole).count() >= common.quorum_size()
    }

    /// Reports a difference that no third copy has settled in time.
    fn report_dispute(&mut self, needs: &mut RepairNeeds<'_>) {
        let (now_ns, from) = (needs.now.mono_ns, self.position());
        let mut peers = self.peers.iter();
        let Some((other, _)) = peers.find(|it| it.1.finding == Some(Finding::Differs)) else {
            self.dispute = None;
            return;
        };
        let (since_ns, is_reported) = self.dispute.get_or_insert((now_ns, false));
        if now_ns >= *since_ns + STALL_NS && !std::mem::replace(is_reported, true) {
            let (member, to) = (needs.own.id, (from & -SECTOR) + SECTOR);
            tracing::warn!(
                member,
                "the log differs from member {other}'s at position {from}, and cannot be corrected \
                 until a further member answers"
            );
            needs.faults.report(ModuleError::LogDamaged { from, to });
        }
    }
}
