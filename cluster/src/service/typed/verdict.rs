//! The result of every safeguard. What was not checked never counts as equal.

use std::fmt;

/// The result of a comparison of types or of states.
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use]
pub enum Verdict {
    /// Everything was compared, and matches.
    Equal,
    /// The two sides differ.
    Different {
        /// The first place at which they do, such as `State.orders[].price`.
        path: String,
        /// What follows the path in a sentence, such as "is a u8 in the data, and a string in this build".
        detail: String,
    },
    /// Nothing that was compared differs, but some or all of it was not compared.
    NotChecked {
        /// A clause that can follow "because".
        reason: String,
    },
}

impl Verdict {
    /// Returns [`Self::NotChecked`].
    pub fn not_checked(reason: impl fmt::Display) -> Self {
        let reason = reason.to_string();
        Self::NotChecked { reason }
    }

    /// Returns the text of a difference, if this is one.
    pub fn difference(&self) -> Option<String> {
        matches!(self, Self::Different { .. }).then(|| self.to_string())
    }
}

/// The verdict on a whole is its first difference, or else the first reason why a part was not checked.
impl FromIterator<Self> for Verdict {
    fn from_iter<I: IntoIterator<Item = Self>>(parts: I) -> Self {
        let mut whole = Self::Equal;
        for part in parts {
            match part {
                Self::Different { .. } => return part,
                Self::NotChecked { .. } if whole == Self::Equal => whole = part,
                Self::NotChecked { .. } | Self::Equal => {}
            }
        }
        whole
    }
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Equal => f.write_str("equal"),
            Self::Different { path, detail } => write!(f, "`{}` {detail}", path.escape_debug()),
            Self::NotChecked { reason } => write!(f, "not checked, because {reason}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_whole_is_equal_only_if_all_its_parts_are() {
        let different = Verdict::Different {
            path: "State.a".to_owned(),
            detail: "differs".to_owned(),
        };
        let by_rank = [Verdict::Equal, Verdict::not_checked("no"), different];
        for ranks in (0..27_usize).map(|it| [it % 3, it / 3 % 3, it / 9]) {
            let part = |rank: usize| by_rank.get(rank).cloned().unwrap();
            let whole: Verdict = ranks.into_iter().map(part).collect();
            assert_eq!(whole, part(ranks.into_iter().max().unwrap()), "{ranks:?}");
        }
    }
}
