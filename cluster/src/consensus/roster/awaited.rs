//! The voters that a new cluster waits for before it admits clients (09 §19.4 K 14).
//!
//! The list is a part of the roster, so it outlasts restarts and leaders. Only a founding fills it,
//! and the roster with enough voters empties it for good.

use super::{Change, Entry, MEMBERS_MAX, Roster};
use crate::consensus::{members::Members, quorum::threshold};

impl Roster {
    /// Makes a founding roster wait for a majority of its members. If it has only one, as after
    /// `taranis cluster force`, it waits for a majority of the `configured` ones.
    pub(super) fn await_listed(&mut self, configured: &Members) {
        self.awaited = match self.entries.len() {
            1 => configured.ids(),
            _ => self.entries.iter().map(Entry::id).collect(),
        };
        self.end_wait_if_complete();
    }

    /// Ends the wait once there are enough voters, whichever members they are.
    pub(super) fn end_wait_if_complete(&mut self) {
        if self.voters().count() >= threshold(self.awaited.len()) {
            self.awaited.clear();
        }
    }

    /// Stops waiting for the members that a request removes or demotes. The voters that the same
    /// request asks for take their places.
    pub(super) fn update_awaited(&mut self, changes: &[Change]) {
        let count = self.awaited.len();
        let leaves =
            |id| changes.contains(&Change::Remove(id)) || changes.contains(&Change::Demote(id));
        self.awaited.retain(|id| !leaves(*id));
        for change in changes {
            let is_voter = matches!(change, Change::AddVoter(_) | Change::Promote(_));
            if is_voter && self.awaited.len() < count && !self.awaited.contains(&change.id()) {
                self.awaited.push(change.id());
            }
        }
        self.end_wait_if_complete();
    }

    /// Returns the awaited members that do not vote.
    pub(crate) fn absent_voters(&self) -> impl Iterator<Item = i32> {
        let awaited = self.awaited.iter().copied();
        awaited.filter(|id| self.voters().all(|voter| voter != *id))
    }

    /// Returns the awaited members as text, as in `0,1,2`.
    pub(crate) fn awaited_text(&self) -> String {
        let ids: Vec<_> = self.awaited.iter().map(i32::to_string).collect();
        ids.join(",")
    }

    /// Sets the awaited members from their text.
    pub(crate) fn with_awaited(mut self, text: &str) -> Result<Self, String> {
        let ids = text
            .split_terminator(',')
            .take(MEMBERS_MAX + 1)
            .map(str::parse);
        let ids: Option<Vec<i32>> = ids.collect::<Result<_, _>>().ok();
        self.awaited = ids.filter(|it| it.len() <= MEMBERS_MAX).ok_or_else(|| {
            format!("the awaited voters are invalid; expected at most {MEMBERS_MAX} member ids")
        })?;
        Ok(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::consensus::{
        members::Member,
        roster::{Incarnation, member_of},
    };

    fn member(id: i32) -> Member {
        member_of(&format!("{id},h{id}:1,h{id}:2,h{id}:3,h{id}:0,h{id}:5")).unwrap()
    }

    fn forced(listed: i32) -> Roster {
        let mut roster = Roster::founded(member(0), Incarnation::drawn(1), [].iter());
        roster.await_listed(&Members::new((0..listed).map(member).collect()).unwrap());
        roster
    }

    #[test]
    fn the_wait_ends_exactly_at_a_majority_of_any_number_of_members() {
        for listed in 1..=16 {
            let mut roster = forced(listed);
            for voters in 1..=listed {
                assert_eq!(roster.awaited.is_empty(), 2 * voters > listed);
                let text = roster.awaited_text();
                assert_eq!(roster.clone().with_awaited(&text).as_ref(), Ok(&roster));
                let newcomer = Entry::voter(member(20 + voters), Incarnation::drawn(2));
                roster.entries.push(newcomer);
                roster.end_wait_if_complete();
            }
        }
    }

    #[test]
    fn only_a_removal_or_a_demotion_without_a_replacement_lowers_the_number_of_voters() {
        use Change::{AddLearner, AddVoter, Demote, Remove};
        for (changes, expected) in [
            (vec![AddLearner(member(1)), AddVoter(member(3))], "0,1,2"),
            (
                vec![
                    Remove(1),
                    Remove(2),
                    AddVoter(member(3)),
                    AddVoter(member(4)),
                ],
                "0,3,4",
            ),
            (vec![Remove(1), Remove(7)], "0,2"),
            (vec![Remove(1), Demote(2)], ""),
        ] {
            let mut roster = forced(3);
            for _ in 0..2 {
                roster.update_awaited(&changes);
                assert_eq!(roster.awaited_text(), expected, "{changes:?}");
            }
        }
    }

    #[test]
    fn invalid_text_from_a_peer_is_refused() {
        for text in ["a", "0,,1", "99999999999", &["1"; 17].join(",")] {
            assert!(forced(1).with_awaited(text).is_err(), "{text}");
        }
    }
}
