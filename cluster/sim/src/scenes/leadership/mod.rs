//! Scenes with changes of leader, and with followers that fall behind.

mod catch_ups;
mod commits;
mod failovers;
mod handovers;
mod in_flight;
mod overruns;
mod pauses;
mod progress;
mod roll_backs;
pub(super) mod stalled_log;
mod transfer;

use super::*;
