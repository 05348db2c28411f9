//! Membership changes: the roster, and operators' requests (09 §19.4 K).

pub(super) mod change_requests;
pub(super) mod roster;
