//! The voters that a new cluster waits for before it admits clients (09 §19.4 K 14).
//!
//! The list is a part of the roster, so it outlasts restarts and leaders. Only a founding fills it,
//! and the roster with enough voters empties it for good.

use std::{fmt, str::FromStr};

use super::{Change, MEMBERS_MAX};
use crate::consensus::quorum::threshold;

/// The ids of the members of which a majority must vote. Its text is like `0,1,2`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Awaited(Vec<i32>);

impl Awaited {
    /// Returns what a founder, which is the only voter, waits for if it lists these members.
    pub(super) fn at_founding(listed: Vec<i32>) -> Self {
        let mut awaited = Self(listed);
        awaited.end_if_complete(1);
        awaited
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn ids(&self) -> &[i32] {
        &self.0
    }

    /// Ends the wait if this number of voters is enough, whichever members they are.
    pub(super) fn end_if_complete(&mut self, voters: usize) {
        if voters >= threshold(self.0.len()) {
            self.0.clear();
        }
    }

    /// Stops waiting for the members that a request removes or demotes. The voters that the same
    /// request asks for take their places.
    pub(super) fn update(&mut self, changes: &[Change], voters: usize) {
        let count = self.0.len();
        let leaves =
            |id| changes.contains(&Change::Remove(id)) || changes.contains(&Change::Demote(id));
        self.0.retain(|id| !leaves(*id));
        for change in changes {
            let is_voter = matches!(change, Change::AddVoter(_) | Change::Promote(_));
            if is_voter && self.0.len() < count && !self.0.contains(&change.id()) {
                self.0.push(change.id());
            }
        }
        self.end_if_complete(voters);
    }
}

impl FromStr for Awaited {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let ids = text.split_terminator(',').take(MEMBERS_MAX + 1);
        match ids.map(str::parse).collect::<Result<Vec<i32>, _>>() {
            Ok(ids) if ids.len() <= MEMBERS_MAX => Ok(Self(ids)),
            _ => Err(format!(
                "the awaited voters are invalid; expected at most {MEMBERS_MAX} member ids"
            )),
        }
    }
}

impl fmt::Display for Awaited {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ids: Vec<_> = self.0.iter().map(i32::to_string).collect();
        f.write_str(&ids.join(","))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::consensus::roster::member_of;

    #[test]
    fn the_wait_ends_exactly_at_a_majority_of_any_number_of_members() {
        for listed in 1..=MEMBERS_MAX {
            let mut awaited = Awaited::at_founding((0..).take(listed).collect());
            for voters in 1..=listed {
                assert_eq!(awaited.is_empty(), 2 * voters > listed);
                assert_eq!(
                    awaited.to_string().parse::<Awaited>().as_ref(),
                    Ok(&awaited)
                );
                awaited.end_if_complete(voters + 1);
            }
        }
    }

    #[test]
    fn only_a_removal_or_a_demotion_without_a_replacement_lowers_the_number_of_voters() {
        use Change::{AddLearner, AddVoter, Demote, Promote, Remove};
        let member = |id: i32| member_of(&format!("{id},h:1,h:2,h:3,h:0,h:5")).unwrap();
        for (changes, expected) in [
            (vec![AddLearner(member(1)), AddVoter(member(3))], "0,1,2"),
            (
                vec![Remove(1), Remove(2), AddVoter(member(3)), Promote(4)],
                "0,3,4",
            ),
            (vec![Remove(1), Remove(7)], "0,2"),
            (vec![Remove(1), Demote(2)], ""),
        ] {
            let mut awaited = Awaited::at_founding(vec![0, 1, 2]);
            for _ in 0..2 {
                awaited.update(&changes, 1);
                assert_eq!(awaited.to_string(), expected, "{changes:?}");
            }
        }
    }

    #[test]
    fn invalid_text_from_a_peer_is_refused() {
        for text in ["a", "0,,1", "99999999999", &["1"; 17].join(",")] {
            assert!(text.parse::<Awaited>().is_err(), "{text}");
        }
    }
}
