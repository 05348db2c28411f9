//! Readers for the state that the demo's nodes publish in their counters.

use std::path::PathBuf;

use taranis_runtime::mem::counters::{Counter, CountersReader};
use taranis_transport::counters::type_id;

use crate::{
    admin::local::{ELECTED, LEADER},
    consensus::protocol::Code,
    demo::{
        auction::{COUNT_TYPE, DIGEST_TYPE, POSITION_TYPE},
        verify::ServiceState,
    },
    module::{MemberRole, monitoring::statistics::MEMBER_ROLE},
    program::local_node::counters_of,
};

/// The role names, indexed by the value of the node role counter (09 §0.2).
const ROLES: [&str; 3] = ["follower", "candidate", "leader"];

/// A reader of a node's counters, which maps the node's CnC file as an external tool would.
#[derive(Debug)]
pub(crate) struct CounterView {
    pub(crate) aeron_dir: PathBuf,
    /// The id of the node's latest process.
    pub(super) pid: u32,
    /// The id of the process that currently owns the directory, and its counters.
    opened: Option<(u32, CountersReader)>,
}

/// The values of a node's counters at one moment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct NodeCounters {
    pub(super) role: Option<i64>,
    pub(crate) election: Option<i64>,
    pub(super) commit_position: Option<i64>,
    pub(crate) service: Option<ServiceState>,
    /// The numbers of voters and of all members, if the node uses a roster.
    pub(super) voters: Option<(usize, usize)>,
}

impl CounterView {
    pub(crate) fn new(aeron_dir: PathBuf, pid: u32) -> Self {
        Self {
            aeron_dir,
            pid,
            opened: None,
        }
    }

    /// Makes the next read reopen the CnC file. A node that installs a snapshot restarts with new
    /// counters but keeps its process id.
    pub(crate) fn reopen(&mut self) {
        self.opened = None;
    }

    /// Reads the counters of the node's latest process. All values are `None` until its driver has
    /// started.
    pub(crate) fn read_counters(&mut self) -> NodeCounters {
        let pid = self.pid;
        if self.opened.as_ref().is_none_or(|(owner, _)| *owner != pid) {
            self.opened = counters_of(&self.aeron_dir, pid).map(|counters| (pid, counters));
        }
        let Some((_, counters)) = &self.opened else {
            return NodeCounters::default();
        };
        let mut shown = NodeCounters::default();
        let (mut digest, mut position) = (None, None);
        // The service updates its bid count after its digest and position, so read the count first.
        let count = counters.iter().find(|one| one.type_id() == COUNT_TYPE);
        let count = count.map(|counter| counter.value());
        for counter in counters.iter() {
            let value = Counter::value(&counter);
            match counter.type_id() {
                type_id::CLUSTER_NODE_ROLE => shown.role = Some(value),
                type_id::ELECTION_STATE => shown.election = Some(value),
                type_id::COMMIT_POSITION => shown.commit_position = Some(value),
                DIGEST_TYPE => digest = Some(value),
                POSITION_TYPE => position = Some(value),
                MEMBER_ROLE => {
                    let (voters, all) = shown.voters.get_or_insert((0, 0));
                    *voters += usize::from(value == MemberRole::Voter as i64);
                    *all += 1;
                }
                _ => {}
            }
        }
        if let (Some(count), Some(digest), Some(position)) = (count, digest, position) {
            shown.service = Some(ServiceState {
                count,
                digest: digest.cast_unsigned(),
                position,
            });
        }
        shown
    }
}

impl NodeCounters {
    /// Returns whether the node is the leader and has finished its election.
    pub(crate) fn is_leader(&self) -> bool {
        self.role == Some(LEADER) && self.has_joined()
    }

    /// Returns whether the node has finished its election, as either leader or follower.
    pub(super) fn has_joined(&self) -> bool {
        self.election == Some(ELECTED)
    }

    /// Returns whether the node has finished its election and has reached the commit position and
    /// bid count in `leader`.
    pub(crate) fn has_caught_up(&self, leader: &Self) -> bool {
        let applied = |shown: &Self| shown.service.map(|service| service.count);
        self.has_joined()
            && leader.commit_position.is_some()
            && self.commit_position >= leader.commit_position
            && applied(self).is_some()
            && applied(self) >= applied(leader)
    }

    /// Describes the node's state for an error message.
    pub(crate) fn describe(&self) -> String {
        let (Some(role), Some(election)) = (self.role, self.election) else {
            return "no counters yet".to_owned();
        };
        let name = |names: &[&'static str], code: i64| {
            let at = usize::try_from(code).ok();
            at.and_then(|at| names.get(at).copied())
                .unwrap_or("unknown")
        };
        let role = name(&ROLES, role);
        let election = name(&Code::ALL.map(Code::name), election);
        let number = |value: Option<i64>| value.map_or_else(|| "-".to_owned(), |it| it.to_string());
        format!(
            "{role}, election {election}, commit position {}, bids applied {}",
            number(self.commit_position),
            number(self.service.map(|service| service.count))
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown(election: i64, commit_position: i64, count: i64) -> NodeCounters {
        NodeCounters {
            role: Some(0),
            election: Some(election),
            commit_position: Some(commit_position),
            service: Some(ServiceState {
                count,
                digest: 0,
                position: 0,
            }),
            voters: None,
        }
    }

    #[test]
    fn a_caught_up_node_is_out_of_election_and_has_the_log_and_bids_of_the_leader() {
        let leader = shown(ELECTED, 1_000, 10);
        assert!(shown(ELECTED, 1_000, 10).has_caught_up(&leader));
        assert!(!shown(13, 1_000, 10).has_caught_up(&leader));
        assert!(!shown(ELECTED, 999, 10).has_caught_up(&leader));
        assert!(!shown(ELECTED, 1_000, 9).has_caught_up(&leader));
        assert!(!NodeCounters::default().has_caught_up(&leader));
        assert!(!leader.has_caught_up(&NodeCounters::default()));
        let leading = NodeCounters {
            role: Some(LEADER),
            ..leader
        };
        assert!(leading.is_leader() && !leader.is_leader());
        assert_eq!(
            leading.describe(),
            "leader, election CLOSED, commit position 1000, bids applied 10"
        );
    }
}
