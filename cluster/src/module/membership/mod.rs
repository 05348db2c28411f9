//! The settings of the membership, and the roles of members (09 §19.4 K).

pub(super) mod member_role;
pub(crate) mod settings;
