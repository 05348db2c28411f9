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
//! The modules form layers. Each uses only those listed before it, and none uses this file, which
//! holds the agent. A test in `runtime/tests/house_rules/layers.rs` enforces the order.
//!
//! | Layer | Modules | Concern |
//! |---|---|---|
//! | Basics | `aliases`, `client`, `control_streams`, `counters`, `health`, `owner`, `remote_channels` | Helpers that know no other module. |
//! | Services | `store`, `sessions`, `services` | The catalog, and the responses to clients. |
//! | Streams | `subscriptions`, `list`, `recorders`, `replays` | What is being recorded, listed and replayed. |
//! | Files | `segments` | Changes to segment files, which must respect the active recordings and replays. |
//! | Operations | `recordings`, `replications`, `inspector` | Work that involves both streams and files. |
//! | Dispatch | `setup`, `core`, `start` | Creates the components, and passes duty cycles, requests and edits to them. |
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

pub use counters::{RECORDINGS_MAX, REFUSES_RECORDINGS};
pub use owner::expect_owner;
pub use setup::{ArchiveConfig, ArchiveSetup, SetupError};

pub use crate::{
    mark::ArchiveMarkError,
    settings::{ArchiveSettings, ArchiveThreadingMode},
};

use taranis_runtime::{
    agent::{Agent, AgentProfile, Fault, WorkStatus},
    cycle::Cycle,
    heartbeat::Heartbeats,
    scheduler::Probe,
};

use self::{client::EmbeddedClient, core::ConductorState, counters::ROLE, start::Starting};

impl ArchiveSetup {
    /// Returns the archive's agents with their role names: `archive-recorder` and
    /// `archive-replayer` if `threading_mode` is [`ArchiveThreadingMode::Dedicated`], and then
    /// `archive-conductor`.
    ///
    /// Each agent may run on any thread. Keep this order if they share one, so that the conductor
    /// closes first. When they close, the recorder and the replayer wait up to 10 s for the
    /// conductor to end their sessions.
    pub fn into_agents(mut self) -> Vec<(&'static str, Box<dyn Agent>)> {
        let mut agents = match self.settings.threading_mode {
            ArchiveThreadingMode::Shared => Vec::new(),
            ArchiveThreadingMode::Dedicated => {
                vec![self.recorder.dedicate(), self.replayer.dedicate()]
            }
        };
        let conductor = ArchiveConductor::Starting(Box::new(Starting::new(self)));
        agents.push((ROLE, Box::new(conductor)));
        agents
    }
}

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
