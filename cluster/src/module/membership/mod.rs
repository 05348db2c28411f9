//! Membership changes: the roster, and operators' requests (09 §19.4 K).

pub(super) mod change_requests;
pub mod member_role;
pub(super) mod missing_voters;
pub(super) mod roster;
pub mod settings;
