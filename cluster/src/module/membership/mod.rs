//! The settings of the membership, and the roles of members (09 §19.4 K).

pub mod member_role;
pub mod settings;
