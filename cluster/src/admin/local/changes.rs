//! An operator's request to change the members, and its progress (09 §19.4 K 8).

use crate::{
    admin::local::OperatorError,
    consensus::{
        codecs::roster::{ChangeRequest, ChangeVerdict},
        members::Member,
        roster::{self, Change},
    },
};

/// The interval at which a request is repeated at first, when most changes take effect.
const FIRST_INTERVAL_NS: i64 = 20_000_000;
/// The interval after `FIRST_REPEATS` repetitions.
const INTERVAL_NS: i64 = 100_000_000;
const FIRST_REPEATS: u32 = 50;

/// Changes of a cluster's members, which its leader accepts or refuses together. The members need
/// `membership.mode = "roster"`.
///
/// Promotions take effect before demotions and removals. So a member is replaced by adding a voter
/// and removing the member in one request. A later request that removes or demotes the newcomer
/// before it votes also cancels that removal.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MemberChanges(Vec<Change>);

impl MemberChanges {
    /// Creates a request without changes.
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds a learner, which runs the services but does not vote.
    #[must_use]
    pub fn add_learner(self, member: Member) -> Self {
        self.with(Change::AddLearner(member))
    }

    /// Adds a learner that is promoted once it has caught up.
    #[must_use]
    pub fn add_voter(self, member: Member) -> Self {
        self.with(Change::AddVoter(member))
    }

    /// Makes a learner a voter.
    #[must_use]
    pub fn promote(self, id: i32) -> Self {
        self.with(Change::Promote(id))
    }

    /// Makes a voter a learner.
    #[must_use]
    pub fn demote(self, id: i32) -> Self {
        self.with(Change::Demote(id))
    }

    /// Removes a member, which then stops by itself.
    #[must_use]
    pub fn remove(self, id: i32) -> Self {
        self.with(Change::Remove(id))
    }

    /// Replaces the endpoints of the member that has this member's id.
    #[must_use]
    pub fn move_to(self, member: Member) -> Self {
        self.with(Change::Move(member))
    }

    /// Appends a change.
    pub fn with(mut self, change: Change) -> Self {
        self.0.push(change);
        self
    }

    #[cfg(feature = "cli")]
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Change> {
        self.0.iter()
    }

    pub(crate) fn removes(&self, id: i32) -> bool {
        self.0.contains(&Change::Remove(id))
    }

    pub(crate) fn removes_any(&self) -> bool {
        self.0.iter().any(|it| matches!(it, Change::Remove(_)))
    }

    /// Returns whether all changes have taken effect once member `id` has been removed.
    pub(super) fn ends_with_removal_of(&self, id: i32) -> bool {
        let mut shrinking = self
            .0
            .iter()
            .filter(|it| matches!(it, Change::Demote(_) | Change::Remove(_)));
        shrinking.next() == Some(&Change::Remove(id)) && shrinking.next().is_none()
    }
}

/// A request that is repeated until a leader's answer is final.
#[derive(Debug)]
pub struct PendingChange {
    text: String,
    /// The members that are to be removed, but did not exist when the request began.
    absent: Vec<i32>,
    /// The roster's version when the request began, once a leader has named it.
    first_version: i64,
    is_accepted: bool,
    /// What the request waits for, according to the last answer.
    awaited: String,
    repeats: u32,
    due_ns: i64,
}

impl PendingChange {
    /// Begins a request to a cluster that has the members `ids`. Its text may have `length_max`
    /// bytes.
    pub fn new(
        changes: &MemberChanges,
        ids: impl Iterator<Item = i32>,
        length_max: usize,
    ) -> Result<Self, OperatorError> {
        let lines: Vec<_> = changes.0.iter().map(Change::to_string).collect();
        let text = lines.join("\n");
        let refused = |why| OperatorError::Refused { why };
        if text.len() > length_max {
            return Err(refused(format!(
                "the request has {} bytes; expected at most {length_max}. Name fewer members",
                text.len()
            )));
        }
        // A `Member` can be built with any text, including separators.
        if Change::parse_all(&text).map_err(refused)? != changes.0 || !text.is_ascii() {
            let text = text.escape_debug();
            return Err(refused(format!(
                "`{text}` is invalid; expected endpoints of the form host:port, in ASCII"
            )));
        }
        let removals = changes.0.iter().filter_map(|change| match change {
            Change::Remove(id) => Some(*id),
            _ => None,
        });
        let ids: Vec<_> = ids.collect();
        Ok(Self {
            text,
            absent: removals.filter(|id| !ids.contains(id)).collect(),
            first_version: roster::UNKNOWN_VERSION,
            is_accepted: false,
            awaited: "no member has answered".to_owned(),
            repeats: 0,
            due_ns: i64::MIN,
        })
    }

    /// Returns the next repetition, for a consensus module's control stream.
    pub fn request(&self, correlation_id: i64) -> ChangeRequest<'_> {
        ChangeRequest {
            correlation_id,
            via_member_id: None,
            is_accepted: self.is_accepted,
            first_version: self.first_version,
            changes: &self.text,
        }
    }

    pub(crate) fn awaited(&self) -> &str {
        &self.awaited
    }

    pub(crate) const fn is_due(&self, now_ns: i64) -> bool {
        now_ns >= self.due_ns
    }

    pub(crate) const fn on_sent(&mut self, now_ns: i64) {
        self.repeats = self.repeats.saturating_add(1);
        let is_early = self.repeats < FIRST_REPEATS;
        self.due_ns = now_ns
            + if is_early {
                FIRST_INTERVAL_NS
            } else {
                INTERVAL_NS
            };
    }

    /// Takes an answer, and returns a description of the members once the changes have taken effect.
    pub fn on_answer(
        &mut self,
        verdict: ChangeVerdict,
        text: &[u8],
    ) -> Result<Option<String>, OperatorError> {
        let text = String::from_utf8_lossy(text).replace(char::is_control, " ");
        // Only the first version counts, because the request may have taken effect since.
        if self.first_version == roster::UNKNOWN_VERSION
            && let Some(version) = roster::first_version_in(&text)
        {
            (self.first_version, self.due_ns) = (version, i64::MIN);
        }
        match verdict {
            ChangeVerdict::Done => {
                let add = |text, id| format!("{text}; member {id} was already absent");
                let done = format!("the roster has {text}");
                return Ok(Some(self.absent.iter().fold(done, add)));
            }
            ChangeVerdict::Refused if self.is_accepted => {
                let why = format!("the request was accepted, but it no longer applies: {text}");
                return Err(OperatorError::ChangeOvertaken { why });
            }
            ChangeVerdict::Refused => return Err(OperatorError::Refused { why: text }),
            ChangeVerdict::Accepted => (self.is_accepted, self.awaited) = (true, text),
            ChangeVerdict::Later => self.awaited = text,
        }
        Ok(None)
    }

    /// Returns the error for a request that has no final answer after `waited_ms`.
    pub(crate) fn timed_out(&self, waited_ms: i64) -> OperatorError {
        self.given_up(format!("after {waited_ms} ms, {}", self.awaited))
    }

    pub(crate) const fn given_up(&self, why: String) -> OperatorError {
        OperatorError::ChangeUnfinished {
            is_accepted: self.is_accepted,
            why,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn removal_of(id: i32) -> PendingChange {
        PendingChange::new(&MemberChanges::new().remove(id), 0..3, 100).unwrap()
    }

    #[test]
    fn the_result_names_a_removed_member_that_was_not_there_at_first() {
        for (id, remark) in [(2, ""), (7, "; member 7 was already absent")] {
            let done = removal_of(id).on_answer(ChangeVerdict::Done, b"version 4");
            let expected = format!("the roster has version 4{remark}");
            assert_eq!(done.unwrap(), Some(expected));
        }
    }

    #[test]
    fn a_timeout_says_whether_the_request_was_accepted() {
        let mut pending = removal_of(2);
        (pending.on_answer(ChangeVerdict::Later, b"no\x1bleader")).unwrap();
        let text = pending.timed_out(5).to_string();
        assert!(text.starts_with("no leader has accepted"), "{text}");
        assert!(text.contains("after 5 ms, no leader"), "{text}");
        for verdict in [ChangeVerdict::Accepted, ChangeVerdict::Later] {
            pending.on_answer(verdict, b"").unwrap();
            let text = pending.timed_out(5).to_string();
            assert!(text.contains("the outcome is open"), "{text}");
        }
    }

    #[test]
    fn an_empty_or_long_request_and_one_with_a_separator_in_an_endpoint_are_refused() {
        let member = roster::member_of("3,a:1,a:2,a:3,a:0,a:5").unwrap();
        let with_archive = |archive: &str| {
            let archive = archive.to_owned();
            MemberChanges::new().add_voter(Member {
                archive,
                ..member.clone()
            })
        };
        for changes in [
            MemberChanges::new(),
            with_archive("a:5\nremove 1"),
            with_archive(&format!("{}:5", "a".repeat(100))),
        ] {
            assert!(PendingChange::new(&changes, 0..3, 100).is_err());
        }
        assert!(PendingChange::new(&with_archive("a:5"), 0..3, 100).is_ok());
    }
}
