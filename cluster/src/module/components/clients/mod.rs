//! The components that drive the session table: its housekeeping, the ingress, and exactly-once callers.

pub(super) mod callers;
pub(super) mod ingress;
pub(super) mod upkeep;
