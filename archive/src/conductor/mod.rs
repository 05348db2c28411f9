//! The archive conductor, which handles control requests, manages recordings and replays, and sends
//! the responses (07 §1).
//!
//! ```text
//!   control ─► requests ─┬─► Recordings ─► recorder: image ─► segment files ─► rec-pos, Progress
//!   streams              ├─► Replays ─► replayer: segment files ─► publication
//!                        ├─► Replications: another archive's replay ─► Recordings
//!                        ├─► Segments: truncation, removal, attachment, migration, sealing
//!                        ├─► Inspector: scrub, repair
//!                        └─► Listings, Tokens
//!                                │
//!                            Services: CatalogStore, Sessions (responses), Health (error log)
//! ```
//!
//! Each component has private state and borrows the other components that it needs. Their owner,
//! `ConductorState`, only dispatches.
//!
//! The recorder and the replayer run either inside the conductor's duty cycle or as separate agents
//! ([`ArchiveSetup::into_agents`]). Start reading at `ArchiveConductor`, then `core`. In the
//! diagram, `rec-pos` is the recording position counter, and `Progress` is the file in which
//! positions are saved for crash recovery.

mod aliases;
mod client;
mod control_streams;
mod core;
mod counters;
mod health;
pub mod inspector;
mod list;
mod owner;
mod recorders;
mod recordings;
mod remote_channels;
mod replays;
mod replications;
mod segments;
mod services;
mod sessions;
mod setup;
mod start;
mod store;
mod subscriptions;
mod threading;

pub use counters::{RECORDINGS_MAX, REFUSES_RECORDINGS};
pub use owner::expect_owner;
pub use setup::{ArchiveSettings, ArchiveSetup, SetupError};
pub use threading::ArchiveThreadingMode;

pub use crate::mark::ArchiveMarkError;

use taranis_runtime::{
    agent::{Agent, AgentProfile, Fault, WorkStatus},
    cycle::Cycle,
    heartbeat::Heartbeats,
    scheduler::Probe,
};

use self::{client::EmbeddedClient, core::ConductorState, start::Starting};

const ROLE: &str = "archive-conductor";

/// The archive conductor agent, which embeds its own Aeron client and connects to the media driver
/// by itself.
enum ArchiveConductor {
    Starting(Box<Starting>),
    Running {
        client: EmbeddedClient,
        core: Box<ConductorState>,
    },
}

impl Agent for ArchiveConductor {
    fn name(&self) -> &str {
        ROLE
    }

    fn on_start(&mut self, cycle: &mut Cycle<'_>) -> Result<(), Fault> {
        if let Self::Starting(starting) = self {
            starting.register_heartbeat(Heartbeats::of(cycle));
        }
        Ok(())
    }

    /// This agent's duty cycle can stall, because writes through the page cache sometimes block on
    /// the disk.
    fn profile(&self) -> AgentProfile {
        AgentProfile::MAY_BE_HELD_UP
    }

    fn has_work(&mut self, probe: Probe) -> bool {
        match self {
            Self::Starting(_) => true,
            Self::Running { client, core } => core.has_work(probe) || client.has_work(probe),
        }
    }

    fn do_work(&mut self, cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        match self {
            Self::Starting(starting) => {
                let started = starting.turn(cycle).map_err(Fault::stop)?;
                let work = usize::from(started.is_some());
                if let Some((client, core)) = started {
                    let client = EmbeddedClient::new(client);
                    *self = Self::Running { client, core };
                }
                Ok(WorkStatus::Worked(work))
            }
            Self::Running { client, core } => {
                let work = core.take_recorder_completions(cycle) + client.turn(cycle)?;
                if core.services.aeron.is_closed() {
                    return Err(Fault::stop("the archive's Aeron client is closed"));
                }
                let turned = core
                    .turn(cycle)
                    .inspect_err(|error| core.services.health.count_error(&error.to_string()));
                let work = work + turned.map_err(Fault::stop)?;
                Ok(WorkStatus::Worked(work))
            }
        }
    }

    fn close_work(&mut self, cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        match self {
            Self::Running { client, core } => {
                core.take_recorder_completions(cycle);
                client.turn(cycle)?;
                if core.close_turn(cycle).map_err(Fault::stop)? {
                    // Close the client, or the driver would keep the archive's streams until the
                    // client times out.
                    return client.close_work(cycle);
                }
                Ok(WorkStatus::Worked(1))
            }
            Self::Starting(_) => Ok(WorkStatus::Finished),
        }
    }

    fn on_close(&mut self, _cycle: &mut Cycle<'_>) {
        match self {
            Self::Starting(starting) => starting.close(),
            Self::Running { core, .. } => core.close(),
        }
    }
}
