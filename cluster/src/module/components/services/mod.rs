//! The components that watch this node's services, compare them with other members', and carry out their
//! requests.

pub(super) mod appends;
pub(super) mod closings;
pub(super) mod digests;
pub(super) mod fitness;
pub(super) mod history;
pub(super) mod watch;
