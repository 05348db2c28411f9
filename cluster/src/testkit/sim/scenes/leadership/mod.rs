//! Scenes with changes of leader, and with followers that fall behind.

mod carrying;
mod catch_ups;
mod commits;
mod failovers;
mod handovers;
mod overruns;
pub(super) mod pauses;
mod progress;
mod roll_backs;
mod stalled_log;
#[cfg(test)]
mod transfer;
