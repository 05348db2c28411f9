//! The model's cluster: the log, its leader, and the streams to and from the clients.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use taranis_cluster::node::simulated::internals::caller_id;
use taranis_runtime::cycle::Rng;

use super::{
    Planted, Seen,
    member::{CallersMember, Entry, Frame, Output},
};
use taranis_cluster::consensus::codecs::callers::{Bind, BindCode, Bound, CallerBound};

/// A session and a term. Each such pair has a stream in either direction.
pub(super) type Link = (i64, i64);

pub(super) enum Ingress {
    Bind(Bind),
    Message { number: i64, id: i64 },
}

pub(super) enum Egress {
    NewLeader,
    Closed,
    Bound(Bound),
    Service(Output),
    End { attempt: i64 },
}

pub(super) struct Cluster {
    planted: Option<Planted>,
    has_old_snapshots: bool,
    log: Vec<Frame>,
    pub(super) committed: usize,
    pub(super) term: i64,
    leader: usize,
    members: Vec<CallersMember>,
    /// A member that has just started from the latest snapshot.
    snapshot: CallersMember,
    /// The sessions that are open at the end of the log.
    open: BTreeSet<i64>,
    /// The last id that was given to a session or a caller.
    last_id: i64,
    /// The bindings that wait for their commit, and those that wait for the leader's service.
    unconfirmed: VecDeque<(usize, CallerBound<'static>)>,
    unended: VecDeque<(usize, CallerBound<'static>)>,
    pub(super) ingress: BTreeMap<Link, VecDeque<Ingress>>,
    pub(super) egress: BTreeMap<Link, VecDeque<Egress>>,
    /// The ingress streams whose messages are late.
    pub(super) slow: BTreeSet<Link>,
}

impl Cluster {
    pub(super) fn new(members: usize, planted: Option<Planted>, has_old_snapshots: bool) -> Self {
        Self {
            planted,
            has_old_snapshots,
            log: Vec::new(),
            committed: 0,
            term: 0,
            leader: 0,
            members: vec![CallersMember::default(); members],
            snapshot: CallersMember::default(),
            open: BTreeSet::new(),
            last_id: 0,
            unconfirmed: VecDeque::new(),
            unended: VecDeque::new(),
            ingress: BTreeMap::new(),
            egress: BTreeMap::new(),
            slow: BTreeSet::new(),
        }
    }

    fn append(&mut self, entry: Entry, fragments: usize) -> usize {
        let start = self.log.len();
        self.log.extend((1..=fragments).map(|fragment| Frame {
            is_first: fragment == 1,
            entry: (fragment == fragments).then_some(entry),
        }));
        if let Some(change) = entry.change() {
            let place = start as i64..self.log.len() as i64;
            self.members[self.leader].table.on_appended(place, change);
        }
        self.log.len()
    }

    fn send(&mut self, session: i64, message: Egress) {
        let stream = self.egress.entry((session, self.term)).or_default();
        stream.push_back(message);
    }

    /// Opens a session, and returns it with the position at which it is committed.
    pub(super) fn open_session(&mut self) -> (Link, usize) {
        self.last_id += 1;
        self.open.insert(self.last_id);
        let position = self.append(Entry::Open(self.last_id), 1);
        ((self.last_id, self.term), position)
    }

    fn close_session(&mut self, session: i64) {
        if self.open.remove(&session) {
            self.append(Entry::Close(session), 1);
            self.send(session, Egress::Closed);
        }
    }

    pub(super) fn time_out_session(&mut self, rng: &mut Rng) {
        if let Some(&session) = rng.choice(&self.open) {
            self.close_session(session);
        }
    }

    pub(super) fn forget_caller(&mut self, rng: &mut Rng) {
        let table = &self.members[self.leader].table;
        let closed = table.sessions().filter(|it| !self.open.contains(it));
        let callers: Vec<_> = closed.filter_map(|it| table.caller_of(it)).collect();
        if let Some(caller) = rng.choice(callers) {
            self.append(Entry::Gone(caller), 1);
        }
    }

    fn next_ingress(&mut self, rng: &mut Rng) -> Option<(Link, Ingress)> {
        self.ingress.retain(|_, stream| !stream.is_empty());
        let link = *rng.choice(self.ingress.keys())?;
        if self.slow.contains(&link) && rng.u32(..10) > 0 {
            return None;
        }
        Some((link, self.ingress.get_mut(&link)?.pop_front()?))
    }

    pub(super) fn lose_message(&mut self, rng: &mut Rng) {
        self.next_ingress(rng);
    }

    /// Lets the leader read one message of any client.
    pub(super) fn take_ingress(&mut self, rng: &mut Rng, seen: &mut Seen) {
        let Some(((session, term), message)) = self.next_ingress(rng) else {
            return;
        };
        if term != self.term || !self.open.contains(&session) {
            seen.late_messages += u64::from(term == self.term);
            return;
        }
        match message {
            Ingress::Bind(bind) => self.bind(&bind, rng),
            Ingress::Message { number, id } => {
                let expected = self.members[self.leader].table.next_number(session);
                if expected.is_some_and(|expected| expected != number)
                    && self.planted != Some(Planted::IgnoresNumbers)
                {
                    return self.close_session(session);
                }
                self.append(Entry::Message { session, id }, rng.usize(1..=3));
            }
        }
    }

    fn bind(&mut self, bind: &Bind, rng: &mut Rng) {
        self.last_id += 1;
        let (table, new_id) = (&self.members[self.leader].table, caller_id(self.last_id));
        let mut judged = table.judge(bind, &[], true, || new_id);
        if judged.is_err() && self.planted == Some(Planted::RevivesForgotten) {
            let fresh = Bind {
                caller: None,
                ..*bind
            };
            judged = table.judge(&fresh, &[], true, || new_id);
        }
        let grant = match judged {
            Ok(grant) => grant,
            Err(code) => {
                assert_eq!(code, BindCode::Expired);
                let refusal = Egress::Bound(Bound::refusing(bind, code));
                return self.send(bind.cluster_session_id, refusal);
            }
        };
        if let Some(former) = grant.former_session
            && self.planted != Some(Planted::KeepsFormerSession)
        {
            self.close_session(former);
        }
        let granted = grant.entry(bind);
        let entry = CallerBound {
            owner: None,
            cluster_session_id: granted.cluster_session_id,
            caller: granted.caller,
            count: granted.count,
            attempt: granted.attempt,
            wanted: granted.wanted,
            encoded_principal: &[],
        };
        let position = self.append(Entry::Bound(entry), rng.usize(1..=2));
        if self.planted == Some(Planted::BoundBeforeCommit) {
            let early = Egress::Bound(Bound::confirming(&entry, 0, false));
            self.send(entry.cluster_session_id, early);
        }
        self.unconfirmed.push_back((position, entry));
    }

    /// Returns the position after the last fragment of the leader's log.
    pub(super) const fn end(&self) -> usize {
        self.log.len()
    }

    pub(super) fn commit_to(&mut self, position: usize) {
        let leader = &mut self.members[self.leader];
        (self.committed, leader.read) = (position, position);
        leader.table.commit(position as i64);
        while let Some(&(end, entry)) = self.unconfirmed.front()
            && end <= position
        {
            self.unconfirmed.pop_front();
            let bound = Egress::Bound(Bound::confirming(&entry, 0, false));
            self.send(entry.cluster_session_id, bound);
            self.unended
                .extend(entry.has_wanted().then_some((end, entry)));
        }
    }

    /// Lets any member and its service read more of the committed log.
    pub(super) fn run_member(&mut self, rng: &mut Rng) {
        let member = [self.leader, rng.usize(..self.members.len())][rng.usize(..2)];
        let position = rng.usize(self.members[member].served..=self.committed);
        self.run_to(member, position, rng);
    }

    fn run_to(&mut self, index: usize, position: usize, rng: &mut Rng) {
        let (member, log) = (&mut self.members[index], &self.log[..position]);
        if index != self.leader {
            member.follow(log, self.planted);
            member.serve(log, self.planted, || 0);
            return;
        }
        for (session, output) in member.serve(log, self.planted, || rng.usize(..3)) {
            self.send(session, Egress::Service(output));
        }
        while let Some(&(end, entry)) = self.unended.front()
            && end <= position
        {
            self.unended.pop_front();
            let attempt = entry.attempt;
            self.send(entry.cluster_session_id, Egress::End { attempt });
        }
    }

    /// Kills or deposes the leader. The log up to `kept` survives, and `leader` commits it.
    pub(super) fn elect(&mut self, leader: usize, kept: usize, rng: &mut Rng, seen: &mut Seen) {
        let deposed = &mut self.members[self.leader];
        if self.planted == Some(Planted::KeepsUncommitted) {
            deposed.table.commit(i64::MAX);
        }
        deposed.table.roll_back(self.committed as i64);
        deposed.has_first = false;
        if rng.u32(..4) == 0 {
            *deposed = self.snapshot.clone();
        }
        self.committed = kept;
        self.log.truncate(self.committed);
        (self.leader, self.term) = (leader, self.term + 1);
        let leader = &mut self.members[self.leader];
        seen.torn_entries += leader.follow(&self.log, self.planted);
        leader.serve(&self.log, self.planted, || 0);
        leader.table.lead();
        self.unconfirmed.clear();
        self.unended.clear();
        self.open.clear();
        for entry in self.log.iter().filter_map(|frame| frame.entry) {
            match entry {
                Entry::Open(session) => drop(self.open.insert(session)),
                Entry::Close(session) => drop(self.open.remove(&session)),
                Entry::Term | Entry::Message { .. } | Entry::Bound(_) | Entry::Gone(_) => {}
            }
        }
        self.append(Entry::Term, 1);
        for session in self.open.clone() {
            self.send(session, Egress::NewLeader);
        }
    }

    /// Takes a snapshot on any member, if the committed log ends with a whole entry.
    pub(super) fn take_snapshot(&mut self, rng: &mut Rng) {
        if (self.log[..self.committed].last()).is_some_and(|frame| frame.entry.is_some()) {
            let member = rng.usize(..self.members.len());
            self.run_to(member, self.committed, rng);
            let has_records = !self.has_old_snapshots || rng.u32(..3) > 0;
            self.snapshot = self.members[member].restarted(has_records);
        }
    }

    /// Restarts a member from the latest snapshot, unless it leads. Returns whether it did.
    pub(super) fn restart(&mut self, index: usize, seen: &mut Seen) -> bool {
        if index != self.leader {
            self.members[index] = self.snapshot.clone();
            seen.snapshot_starts += u64::from(!self.snapshot.table.is_empty());
        }
        index != self.leader
    }

    /// Lets the cluster finish all that it has to do.
    pub(super) fn drain(&mut self, rng: &mut Rng, seen: &mut Seen) {
        while !self.ingress.is_empty() {
            self.take_ingress(rng, seen);
        }
        self.commit_to(self.log.len());
        (0..self.members.len()).for_each(|member| self.run_to(member, self.committed, rng));
    }

    /// Returns the ids of the committed messages.
    pub(super) fn applied(&self) -> impl Iterator<Item = i64> {
        (self.log[..self.committed].iter()).filter_map(|frame| match frame.entry? {
            Entry::Message { id, .. } => Some(id),
            Entry::Term | Entry::Open(_) | Entry::Close(_) | Entry::Bound(_) | Entry::Gone(_) => {
                None
            }
        })
    }

    pub(super) fn check_applied_once(&self) -> Result<(), String> {
        let mut ids = BTreeSet::new();
        let twice = self.applied().find(|id| !ids.insert(*id));
        twice.map_or(Ok(()), |id| {
            Err(format!("message {id} was applied 2 times"))
        })
    }

    pub(super) fn check_members_agree(&self) -> Result<(), String> {
        let first = &self.members[0];
        for other in self.members.iter().filter(|_| !self.has_old_snapshots) {
            if !first.table.snapshot().eq(other.table.snapshot()) {
                return Err("members have different counts".to_owned());
            }
            if !first.kept.snapshot().eq(other.kept.snapshot()) {
                return Err("members keep different answers".to_owned());
            }
        }
        Ok(())
    }
}
