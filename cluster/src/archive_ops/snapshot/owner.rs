//! The channel parameter by which a member recognises the recordings of its own snapshots.

use std::fmt;

/// The member for which a snapshot is taken. The channel of each of its recordings has this value's
/// `Display` text in the parameter `Owner::PARAMETER`, which Aeron's archive stores and otherwise
/// ignores. A Taranis archive knows the parameter and the form of the text, and also stores the text's
/// hash (07 §9.1).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Owner {
    pub(crate) cluster_id: i32,
    pub(crate) member_id: i32,
}

impl Owner {
    pub(super) const PARAMETER: &str = "taranis-owner";
}

impl fmt::Display for Owner {
    /// The archive searches channels for substrings, so the text must not end with a number:
    /// `member1` would also match `member10`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "cluster{}.member{}.snapshot",
            self.cluster_id, self.member_id
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_mark_contains_that_of_another_member_or_cluster() {
        let ids = [-1, 0, 1, 10, 11];
        let owners = ids.map(|cluster_id| {
            ids.map(|member_id| Owner {
                cluster_id,
                member_id,
            })
        });
        for one in owners.as_flattened() {
            for other in owners.as_flattened() {
                let contains = one.to_string().contains(&other.to_string());
                assert_eq!(contains, one == other, "{one} and {other}");
            }
        }
    }
}
