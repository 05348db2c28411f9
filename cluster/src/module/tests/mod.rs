//! What the module asks of its archive, over an archive that answers when a test says so.

mod ended_orders;
mod fired_timers;
mod purges;
mod replays;
mod scripted_archive;
mod world;
