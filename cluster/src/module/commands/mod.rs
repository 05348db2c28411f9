//! The values of the counters through which tools give commands, and learn their outcome.
//! `components::commands` carries the commands out.

pub(super) mod outcome;
pub(super) mod toggles;
