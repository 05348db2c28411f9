//! Keeps a request from taking effect twice (09 §19.4 K 8).
//!
//! A tool repeats its request until it has a final answer, and meanwhile another command may reverse
//! it. So the tool first asks the leader for the roster's version, and each repetition carries that.
//! The leader applies a request only to members that no request has changed since that version.

use super::{Answer, Change, Entry, MEMBERS_MAX, Roster, Wanted};
use crate::consensus::members::Member;

/// The first version of a request whose tool has yet to learn it.
pub(crate) const UNKNOWN_VERSION: i64 = 0;
/// The start of the answer to such a request. The version follows.
const VERSION_PREFIX: &str = "the leader has yet to judge the request at roster version ";
/// The number of members whose latest change is remembered.
const CHANGES_MAX: usize = 4 * MEMBERS_MAX;

/// Returns the version in an answer, if the answer is the one to [`UNKNOWN_VERSION`].
pub(crate) fn first_version_in(answer: &str) -> Option<i64> {
    answer.strip_prefix(VERSION_PREFIX)?.parse().ok()
}

/// What a leader knows about the changes that requests have made.
///
/// Only a request changes a member's endpoints or wanted role, and a leader stores one request at a
/// time. It is therefore enough to compare the rosters that consecutive requests find.
#[derive(Debug, Default)]
pub(crate) struct History {
    /// The roster that the last request found.
    last: Option<Roster>,
    /// Any member may have been changed up to this version.
    unknown_until: i64,
    /// The id of each member that was changed later, and a version that had the change. The oldest
    /// comes first.
    changes: Vec<(i32, i64)>,
}

/// Returns what requests have set for a member, unless it is to go or has gone.
fn requested(roster: &Roster, id: i32) -> Option<(&Member, Wanted)> {
    let entry = roster.entry(id).filter(|it| it.wanted != Wanted::Gone)?;
    Some((&entry.member, entry.wanted))
}

impl History {
    /// Returns the answer to a request that must not be judged against the leader's `roster`. The
    /// leader must call this for every request.
    pub(crate) fn intercept(
        &mut self,
        changes: &[Change],
        first_version: i64,
        roster: &Roster,
    ) -> Option<Answer> {
        self.record(roster);
        if first_version == UNKNOWN_VERSION {
            let version = roster.stamp.version;
            return Some(Answer::Later(format!("{VERSION_PREFIX}{version}")));
        }
        let unrecorded = changes.iter().filter(|it| !it.is_recorded_in(roster));
        let why = unrecorded.map(Change::id).find_map(|id| {
            let is_later = |&(of, version): &(i32, i64)| of == id && version > first_version;
            if self.changes.iter().any(is_later) {
                Some(format!("another command has changed member {id}"))
            } else {
                (self.unknown_until > first_version)
                    .then(|| format!("another command may have changed member {id}"))
            }
        })?;
        let members = roster.summary();
        Some(Answer::Refused(format!(
            "{why} since this request began. The roster has {members}"
        )))
    }

    fn record(&mut self, roster: &Roster) {
        if self
            .last
            .as_ref()
            .is_some_and(|last| last.stamp == roster.stamp)
        {
            return;
        }
        let last = self.last.replace(roster.clone());
        let version = i64::from(roster.stamp.version);
        let Some(last) = last.filter(|last| last.stamp.term == roster.stamp.term) else {
            self.unknown_until = version;
            return self.changes.clear();
        };
        for id in last.entries.iter().chain(&roster.entries).map(Entry::id) {
            if requested(&last, id) != requested(roster, id) {
                self.changes.retain(|(of, _)| *of != id);
                self.changes.push((id, version));
            }
        }
        while self.changes.len() > CHANGES_MAX {
            (_, self.unknown_until) = self.changes.remove(0);
        }
    }
}
