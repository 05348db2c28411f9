//! Tests of the consensus module's archive requests, using a mock archive that the test controls.

mod ended_orders;
mod fired_timers;
mod purges;
mod replays;
mod scripted_archive;
mod world;
