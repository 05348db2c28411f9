//! The part of a node's settings that its membership needs.

use super::Past;
use crate::consensus::{
    members::{Member, Members},
    protocol::Settings,
};

/// The settings of a node's membership.
#[derive(Clone, Debug)]
pub struct Options {
    /// This node's endpoints. They come from its settings, even if its roster has others.
    pub(super) own: Member,
    /// The members in the settings.
    pub(super) configured: Members,
    /// The endpoints that take the place of the roster's.
    pub(crate) reach: Option<Members>,
    /// The member that founds a new cluster.
    pub(crate) founder: Option<i32>,
    pub(crate) past: Past,
    /// Whether the log can reach other members.
    pub(crate) can_grow: bool,
    pub(super) status_interval_ns: i64,
    pub(super) election_timeout_ns: i64,
    pub(super) heartbeat_interval_ns: i64,
    /// The leader heartbeat timeout.
    pub(super) timeout_ns: i64,
    /// The number of bytes by which a learner may be behind when it is promoted.
    pub(super) lag_max: i64,
}

impl Options {
    /// Returns the options of the member `own`, whose settings list `configured`.
    pub const fn new(own: Member, configured: Members, settings: &Settings) -> Self {
        Self {
            own,
            configured,
            reach: None,
            founder: None,
            past: Past::Unknown,
            can_grow: true,
            status_interval_ns: settings.election_status_interval_ns,
            election_timeout_ns: settings.election_timeout_ns,
            heartbeat_interval_ns: settings.leader_heartbeat_interval_ns,
            timeout_ns: settings.leader_heartbeat_timeout_ns,
            lag_max: settings.live_join_window,
        }
    }

    pub(super) fn reach_of(&self, id: i32) -> Option<&Member> {
        self.reach.as_ref()?.get(id)
    }
}
