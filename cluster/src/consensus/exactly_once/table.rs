//! A consensus module's table of callers: binding, counting, undoing and forgetting (09 §19.4 O 2,
//! O 3, O 6).

use std::{collections::VecDeque, ops::Range};

use super::directory::{Directory, Entry};
use crate::consensus::codecs::callers::{Bind, BindCode, CallerBound, CallerId, CallerRecord};

type Callers = Directory<Holder>;

/// The lowest secret session id, which is also the size of the range of secret ids. The upper half
/// of the positive numbers stays free, because a leader that uses sequential ids continues after
/// the highest id in the log.
pub const FIRST_SECRET_ID: i64 = 1 << 61;

/// Who may use a caller.
#[derive(Clone, Debug)]
struct Holder {
    principal: Box<[u8]>,
    /// The process that holds a caller with a window.
    owner: Option<i64>,
}

impl Holder {
    /// Fails unless the process that sent `bind` holds the caller, or may take it over. Owners are session
    /// ids, so a later process has a higher one, unless they are secret. Then the last to resume wins, which is
    /// safe because a process that resumes has sent nothing yet.
    fn check_owner(&self, bind: &Bind) -> Result<(), BindCode> {
        let Some(holder) = self.owner else {
            return Ok(());
        };
        // A process without a window cannot take a caller from one that has a window.
        let Some(sender) = bind.owner else {
            return Err(BindCode::Superseded);
        };
        if sender >= FIRST_SECRET_ID {
            let may_hold = bind.resumes || sender == holder;
            may_hold.then_some(()).ok_or(BindCode::Superseded)
        } else if sender < holder {
            Err(BindCode::Superseded)
        } else if sender > holder && !bind.resumes {
            // The process has resumed the caller in a part of the log that is lost.
            Err(BindCode::Expired)
        } else {
            Ok(())
        }
    }
}

/// What an entry of the log does to the table.
#[derive(Clone, Debug)]
pub enum Change {
    /// Messages of this session, and their number.
    Messages(i64, i64),
    /// A session is bound to a caller.
    Bound(Box<Binding>),
    /// A caller is forgotten.
    Gone(CallerId),
}

/// A caller and the session that it is bound to.
#[derive(Clone, Debug)]
pub struct Binding {
    session: i64,
    caller: CallerId,
    count: i64,
    holder: Holder,
}

/// A leader's consent to a `Bind`.
#[derive(Debug)]
pub struct Grant {
    /// The caller's former session. Its close event must be appended before the binding.
    pub former_session: Option<i64>,
    binding: Binding,
}

/// The callers that a member knows.
///
/// A follower applies the log with [`Self::apply`]. A leader, which does not read its log, reports
/// what it appends and what is committed.
#[derive(Clone, Debug, Default)]
pub struct Table {
    /// The callers as of the position that this member has applied.
    applied: Callers,
    /// The callers as of the end of this leader's log, once it has appended a change.
    appended: Option<Callers>,
    /// The changes between the two, each with its place in the log.
    uncommitted: VecDeque<(Range<i64>, Change)>,
    /// The change in whose entry the commit position lay when this member stopped leading, and the
    /// position after that entry. The member resumes reading there, and never sees the whole entry.
    torn: Option<(i64, Change)>,
}

/// Watches the fragments of one poll of the log for the end of a torn entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TornEntry {
    /// There is none, or a later leader has overwritten it.
    None,
    /// It ends at this position.
    Awaited(i64),
    /// Its last fragment has been read, so it is committed.
    Complete,
}

impl TornEntry {
    /// Notes a fragment that ends at `position`, and returns whether it completes the entry. The
    /// poll must then end, and be reported with [`Table::on_polled`].
    #[inline]
    pub fn ends_with(&mut self, is_first_fragment: bool, position: i64) -> bool {
        let Self::Awaited(end) = *self else {
            return false;
        };
        if is_first_fragment {
            *self = Self::None;
        } else if position == end {
            *self = Self::Complete;
        }
        *self == Self::Complete
    }
}

impl Change {
    /// Returns the change that a `CallerBound` entry makes.
    pub fn bound(entry: &CallerBound<'_>) -> Self {
        Self::Bound(Box::new(Binding {
            session: entry.cluster_session_id,
            caller: entry.caller,
            count: entry.count,
            holder: Holder {
                principal: entry.encoded_principal.into(),
                owner: entry.owner,
            },
        }))
    }

    #[inline]
    fn apply_to(&self, callers: &mut Callers) {
        match self {
            Self::Messages(session, count) => {
                if let Some(caller) = callers.of_session_mut(*session) {
                    caller.count = caller.count.wrapping_add(*count);
                }
            }
            Self::Bound(binding) => binding.apply_to(callers),
            Self::Gone(id) => drop(callers.remove(*id)),
        }
    }
}

impl Binding {
    /// The binding holds all there is to know, so a member that lacked the caller learns it here.
    #[cold]
    fn apply_to(&self, callers: &mut Callers) {
        let mut holder = self.holder.clone();
        // An entry that an older release has appended omits the owner.
        let known = callers.of_id(self.caller).and_then(|(_, it)| it.data.owner);
        holder.owner = holder.owner.or(known);
        let entry = Entry {
            id: self.caller,
            count: self.count,
            data: holder,
        };
        callers.bind(self.session, entry);
    }
}

impl Grant {
    /// Returns the log entry that carries out `bind`.
    pub fn entry(&self, bind: &Bind) -> CallerBound<'_> {
        CallerBound {
            cluster_session_id: self.binding.session,
            caller: self.binding.caller,
            count: self.binding.count,
            attempt: bind.attempt,
            wanted: bind.wanted,
            owner: self.binding.holder.owner,
            encoded_principal: &self.binding.holder.principal,
        }
    }
}

impl Table {
    #[inline]
    fn latest(&self) -> &Callers {
        self.appended.as_ref().unwrap_or(&self.applied)
    }

    pub(crate) fn len(&self) -> usize {
        self.latest().len()
    }

    /// Returns whether the table has no caller.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the latest session of each caller.
    pub fn sessions(&self) -> impl Iterator<Item = i64> {
        self.latest().iter().map(|(session, _)| session)
    }

    /// Returns the caller whose latest session this is.
    pub fn caller_of(&self, session: i64) -> Option<CallerId> {
        self.latest().of_session(session).map(|caller| caller.id)
    }

    /// Returns whether the caller of a session ends with it, because no process can resume it.
    pub(crate) fn ends_with(&self, session: i64) -> bool {
        let caller = self.latest().of_session(session);
        caller.is_some_and(|caller| caller.data.owner.is_none())
    }

    /// Returns the number that a session's next message must have, if the session is bound.
    #[inline]
    pub fn next_number(&self, session: i64) -> Option<i64> {
        let caller = self.latest().of_session(session)?;
        Some(caller.count.wrapping_add(1))
    }

    /// Decides on the `Bind` of a session that has this principal. `has_room` is whether a new caller gets a
    /// place, and `draw` makes its id.
    ///
    /// # Errors
    /// Returns the code with which to refuse it.
    pub fn judge(
        &self,
        bind: &Bind,
        principal: &[u8],
        has_room: bool,
        draw: impl FnOnce() -> CallerId,
    ) -> Result<Grant, BindCode> {
        let (callers, session) = (self.latest(), bind.cluster_session_id);
        let known = match bind.caller {
            Some(id) => Some(callers.of_id(id).ok_or(BindCode::Expired)?),
            // The client may have missed the response to an earlier request.
            None => callers.of_session(session).map(|caller| (session, caller)),
        };
        let (caller, count, principal) = match known {
            None if !has_room => return Err(BindCode::TooManyCallers),
            None => (draw(), 0, principal),
            // A session that was loaded from a snapshot has lost its principal.
            Some((latest, it)) if latest == session => (it.id, it.count, &*it.data.principal),
            Some((_, it)) if it.data.principal.is_empty() || *it.data.principal == *principal => {
                it.data.check_owner(bind)?;
                (it.id, it.count, principal)
            }
            Some(_) => return Err(BindCode::OtherPrincipal),
        };
        Ok(Grant {
            former_session: known.map(|(latest, _)| latest).filter(|it| *it != session),
            binding: Binding {
                session,
                caller,
                count,
                holder: Holder {
                    principal: principal.into(),
                    owner: bind.owner,
                },
            },
        })
    }

    /// Applies an entry that was read from the log.
    #[inline]
    pub fn apply(&mut self, change: &Change) {
        change.apply_to(&mut self.applied);
    }

    /// Notes an entry that this leader has appended at `place`.
    #[inline]
    pub fn on_appended(&mut self, place: Range<i64>, change: Change) {
        change.apply_to(self.appended.get_or_insert_with(|| self.applied.clone()));
        self.uncommitted.push_back((place, change));
    }

    /// Applies this leader's entries up to the commit position.
    #[inline]
    pub fn commit(&mut self, position: i64) {
        while let Some((place, change)) = self.uncommitted.front()
            && place.end <= position
        {
            change.apply_to(&mut self.applied);
            self.uncommitted.pop_front();
        }
    }

    /// Undoes what this member has appended after `position`, from which it will read the log.
    pub fn roll_back(&mut self, position: i64) {
        self.commit(position);
        self.appended = None;
        if let Some((place, change)) = self.uncommitted.drain(..).next() {
            self.torn = (place.start < position).then_some((place.end, change));
        }
    }

    /// Notes that this member leads. It has read its whole log, so a torn entry stays incomplete.
    pub fn lead(&mut self) {
        self.torn = None;
    }

    /// Returns the watcher for the next poll of the log.
    #[inline]
    pub fn torn_entry(&self) -> TornEntry {
        let end = self.torn.as_ref().map(|(end, _)| *end);
        end.map_or(TornEntry::None, TornEntry::Awaited)
    }

    /// Takes back the watcher after a poll of the log.
    #[inline]
    pub fn on_polled(&mut self, watcher: TornEntry) {
        if let Some((_, change)) = self
            .torn
            .take_if(|(end, _)| watcher != TornEntry::Awaited(*end))
            && watcher == TornEntry::Complete
        {
            self.apply(&change);
        }
    }

    /// Returns the snapshot records, as of the position that this member has applied.
    pub fn snapshot(&self) -> impl Iterator<Item = CallerRecord<'_>> {
        self.applied.iter().map(|(session, caller)| CallerRecord {
            cluster_session_id: session,
            caller: caller.id,
            count: caller.count,
            owner: caller.data.owner,
            encoded_principal: &caller.data.principal,
        })
    }

    /// Restores a caller from a snapshot.
    pub fn load(&mut self, record: &CallerRecord<'_>) {
        let entry = Entry {
            id: record.caller,
            count: record.count,
            data: Holder {
                principal: record.encoded_principal.into(),
                owner: record.owner,
            },
        };
        self.applied.bind(record.cluster_session_id, entry);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ID: CallerId = CallerId(7, 7);

    fn bind(session: i64, caller: Option<CallerId>) -> Bind {
        Bind {
            leadership_term_id: 0,
            cluster_session_id: session,
            attempt: 1,
            caller,
            wanted: 0,
            owner: None,
            resumes: false,
        }
    }

    /// Returns a table in which Ann's caller has session 1 and one message.
    fn table() -> Table {
        let (mut table, first) = (Table::default(), bind(1, None));
        let grant = table.judge(&first, b"ann", true, || ID).unwrap();
        table.apply(&Change::bound(&grant.entry(&first)));
        table.apply(&Change::Messages(1, 1));
        table
    }

    #[test]
    fn a_caller_moves_only_to_a_session_of_its_principal() {
        let (table, again) = (table(), bind(2, Some(ID)));
        let refused = table.judge(&again, b"bob", false, || ID).unwrap_err();
        assert_eq!(refused, BindCode::OtherPrincipal);
        let grant = table.judge(&again, b"ann", false, || ID).unwrap();
        assert_eq!((grant.former_session, grant.binding.count), (Some(1), 1));
    }

    #[test]
    fn a_session_from_a_snapshot_keeps_its_callers_principal() {
        let grant = table()
            .judge(&bind(1, Some(ID)), b"", false, || ID)
            .unwrap();
        assert_eq!(grant.former_session, None);
        assert_eq!(*grant.binding.holder.principal, *b"ann");
    }

    fn of(session: i64, owner: i64, resumes: bool) -> Bind {
        Bind {
            owner: Some(owner),
            resumes,
            ..bind(session, Some(ID))
        }
    }

    /// Returns a table whose caller was resumed by the process with the first session 3.
    fn resumed() -> Table {
        let (mut table, bind) = (table(), of(3, 3, true));
        let grant = table.judge(&bind, b"ann", false, || ID).unwrap();
        table.apply(&Change::bound(&grant.entry(&bind)));
        table
    }

    /// It goes on asking to resume if it has missed the response.
    #[test]
    fn a_former_owner_cannot_resume_the_caller_again() {
        let refused = resumed().judge(&of(4, 2, true), b"ann", false, || ID);
        assert_eq!(refused.unwrap_err(), BindCode::Superseded);
    }

    #[test]
    fn secret_session_ids_do_not_say_which_owner_is_later() {
        let (mut table, secret) = (table(), 1 << 61);
        for bind in [of(2, secret + 9, true), of(3, secret + 1, true)] {
            let grant = table.judge(&bind, b"ann", false, || ID).unwrap();
            table.apply(&Change::bound(&grant.entry(&bind)));
        }
        let refused = table.judge(&of(4, secret + 9, false), b"ann", false, || ID);
        assert_eq!(refused.unwrap_err(), BindCode::Superseded);
    }

    #[test]
    fn an_owner_whose_resume_the_cluster_has_lost_is_not_told_of_another_process() {
        let refused = resumed().judge(&of(4, 5, false), b"ann", false, || ID);
        assert_eq!(refused.unwrap_err(), BindCode::Expired);
    }

    #[test]
    fn a_resumed_caller_refuses_its_former_owner_also_after_a_snapshot() {
        let mut table = table();
        for bind in [of(2, 2, false), of(3, 3, true), of(4, 3, false)] {
            let grant = table.judge(&bind, b"ann", false, || ID).unwrap();
            table.apply(&Change::bound(&grant.entry(&bind)));
        }
        let mut loaded = Table::default();
        table.snapshot().for_each(|record| loaded.load(&record));
        let refused = loaded.judge(&of(5, 2, false), b"ann", false, || ID);
        assert_eq!(refused.unwrap_err(), BindCode::Superseded);
        assert!(!loaded.ends_with(4));
    }

    #[test]
    fn counting_and_committing_allocate_nothing() {
        let mut table = table();
        let mut count = |positions: Range<i64>| {
            for end in positions {
                table.on_appended(end - 1..end, Change::Messages(1, 1));
                table.commit(end - 8);
            }
        };
        count(1..100);
        let allocations = taranis_runtime::testing::allocations(|| count(100..1_000));
        assert_eq!((allocations.here, table.next_number(1)), (0, Some(1_001)));
    }

    #[test]
    fn a_full_table_refuses_only_new_callers() {
        let judge = |session| table().judge(&bind(session, None), b"ann", false, || CallerId(8, 8));
        assert_eq!(judge(2).unwrap_err(), BindCode::TooManyCallers);
        assert_eq!(judge(1).unwrap().binding.caller, ID);
    }
}
