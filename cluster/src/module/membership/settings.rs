//! The `[membership]` section of the settings.

use std::path::PathBuf;

use taranis_runtime::{config::Setting, settings};

use crate::{
    consensus::{
        identity::Identity,
        members::Members,
        roster::{MEMBERS_MAX, text::hex},
        rules::Rules,
    },
    module::context::ModuleContext,
};

/// Where a cluster's list of members comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// From `cluster.members`, as in Aeron.
    Static,
    /// From the roster, which can change while the cluster runs.
    Roster,
}

impl Setting for Mode {
    fn parse(text: &str) -> Option<Self> {
        let all = [Self::Static, Self::Roster];
        all.into_iter()
            .find(|mode| mode.show().eq_ignore_ascii_case(text.trim()))
    }

    fn show(&self) -> String {
        match self {
            Self::Static => "static",
            Self::Roster => "roster",
        }
        .to_owned()
    }
}

impl Setting for Identity {
    fn parse(text: &str) -> Option<Self> {
        Self::new(hex(text.trim())?)
    }

    fn show(&self) -> String {
        self.to_string()
    }
}

settings! {
    /// Changing the members of a running cluster.
    pub struct MembershipSettings {
        /// With `static`, `cluster.members` lists the members. With `roster`, they can change while
        /// the cluster runs, and `cluster.members` only gives this node's endpoints and whom it
        /// asks first.
        pub mode: Mode = "static", env "TARANIS_MEMBERSHIP_MODE", allowed "static or roster";
        /// The identity of the only cluster that this node may join. If empty, a node without a log
        /// joins the first cluster that adds it.
        pub identity: Option<Identity> = "", env "TARANIS_MEMBERSHIP_IDENTITY",
            allowed "16 hexadecimal digits, or empty";
        /// The directory in which a member records its cluster's identity, so that it begins no new
        /// cluster after the loss of its data. If empty, it is the directory of the first settings
        /// file.
        pub identity_dir: Option<PathBuf> = "", env "TARANIS_MEMBERSHIP_IDENTITY_DIR",
            allowed "a path, or empty";
        /// The member that founds the cluster at its first start. Must be the same on every member.
        pub founder: Option<i32> = "", env "TARANIS_MEMBERSHIP_FOUNDER",
            allowed "the id of a member, or empty" if |id: &Option<i32>| id.is_none_or(|id| id >= 0);
        /// Members whose endpoints this node uses in place of those in its roster. Use it when a
        /// majority has moved, until `taranis cluster move` has updated the roster.
        pub reach: Option<Members> = "", env "TARANIS_MEMBERSHIP_REACH",
            allowed "members as in cluster.members, or empty";
    }
}

impl MembershipSettings {
    /// Returns a message for each conflict with the consensus module's settings.
    pub(crate) fn contradictions(&self, context: &ModuleContext) -> Vec<String> {
        let count = context.members.as_ref().map_or(0, Members::len);
        let needs = |holds: bool, what: &str| {
            (!holds).then(|| format!("mode=`roster` is invalid; it needs {what}"))
        };
        let unused = |is_set: bool, key: &str| {
            is_set.then(|| format!("{key} is set; expected it to be empty unless mode=`roster`"))
        };
        let faults = match self.mode {
            Mode::Static => vec![
                unused(self.identity.is_some(), "identity"),
                unused(self.founder.is_some(), "founder"),
                unused(self.reach.is_some(), "reach"),
            ],
            Mode::Roster => vec![
                needs(
                    context.rules == Rules::Strict,
                    "cluster.rules=`strict`, because Java members cannot use a roster",
                ),
                needs(
                    context.appointed_leader_id.is_none(),
                    "an empty cluster.appointed_leader_id, because any member may be removed",
                ),
                needs(
                    count <= MEMBERS_MAX,
                    &format!("at most {MEMBERS_MAX} members in cluster.members, not {count}"),
                ),
            ],
        };
        faults.into_iter().flatten().collect()
    }
}
