//! The archive conductor, which handles control requests, manages recordings and replays, and sends
//! the responses (07 §1).
//!
//! ```text
//!   control ─► requests ─┬─► record ─► recorder: image ─► segment files ─► rec-pos, Progress
//!   streams              ├─► replay ─► replayer: segment files ─► publication
//!                        ├─► replicate ─► replication: another archive's replay ─► record
//!                        ├─► list ─► catalog
//!                        ├─► maintain, segments, migrate ─► catalog ─► removal: segment files
//!                        │        (sealing: syncs and trims stopped recordings)
//!                        │        (edits: queues catalog edits that need disk space)
//!                        └─► responses ─► control sessions
//! ```
//!
//! The recorder and the replayer run either inside the conductor's duty cycle or as separate agents
//! ([`ArchiveSetup::into_agents`]). Start reading at [`ArchiveConductor`], then `core.rs`. The
//! handlers for each kind of request have their own file. In the diagram, `rec-pos` is the
//! recording position counter, and `Progress` is the file in which positions are saved for crash
//! recovery.

mod core;
mod counters;
mod edits;
mod events;
mod list;
mod maintain;
mod migrate;
mod owner;
mod record;
mod recorders;
mod removal;
mod replay;
mod replays;
mod replicate;
mod requests;
mod sealing;
mod segments;
mod setup;
mod start;
mod threading;
mod tokens;

pub use owner::expect_owner;
pub use setup::{ArchiveSettings, ArchiveSetup, SetupError};
pub use threading::ArchiveThreadingMode;

pub use crate::mark::ArchiveMarkError;

use taranis_runtime::{
    agent::{Agent, Fault, WorkStatus},
    cycle::Cycle,
};
use taranis_transport::client::ClientConductor;

use self::{core::ConductorState, start::Starting};

const ROLE: &str = "archive-conductor";

/// The archive conductor agent, which embeds its own Aeron client.
pub struct ArchiveConductor {
    phase: Phase,
}

enum Phase {
    Starting(Box<Starting>),
    Running {
        client: Box<ClientConductor>,
        core: Box<ConductorState>,
    },
}

impl ArchiveConductor {
    /// Creates one agent that runs the whole archive, regardless of `threading_mode`. The agent
    /// connects to the media driver by itself.
    pub fn new(setup: ArchiveSetup) -> Self {
        Self {
            phase: Phase::Starting(Box::new(Starting::new(setup))),
        }
    }
}

impl Agent for ArchiveConductor {
    fn name(&self) -> &str {
        ROLE
    }

    fn on_start(&mut self, cycle: &mut Cycle<'_>) -> Result<(), Fault> {
        if let Phase::Starting(starting) = &self.phase {
            starting.register_heartbeat(cycle.heartbeats);
        }
        Ok(())
    }

    /// This agent's duty cycle can stall, because writes through the page cache sometimes block on
    /// the disk.
    fn may_be_held_up(&self) -> bool {
        true
    }

    fn do_work(&mut self, cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        match &mut self.phase {
            Phase::Starting(starting) => {
                let started = starting.turn(cycle).map_err(Fault::stop)?;
                let work = usize::from(started.is_some());
                if let Some((client, core)) = started {
                    self.phase = Phase::Running { client, core };
                }
                Ok(WorkStatus::Worked(work))
            }
            Phase::Running { client, core } => {
                let work = client.do_work(cycle)?.work();
                if core.aeron.is_closed() {
                    return Err(Fault::stop("the archive's Aeron client is closed"));
                }
                let turned = core
                    .turn(cycle)
                    .inspect_err(|error| core.count_error(&error.to_string()));
                let work = work + turned.map_err(Fault::stop)?;
                Ok(WorkStatus::Worked(work))
            }
        }
    }

    fn close_work(&mut self, cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        match &mut self.phase {
            Phase::Running { client, core } => {
                client.do_work(cycle)?;
                if core.close_turn(cycle).map_err(Fault::stop)? {
                    // Close the client, or the driver would keep the archive's streams until the
                    // client times out.
                    return client.close_work(cycle);
                }
                Ok(WorkStatus::Worked(1))
            }
            Phase::Starting(_) => Ok(WorkStatus::Finished),
        }
    }

    fn on_close(&mut self, _cycle: &mut Cycle<'_>) {
        match &mut self.phase {
            Phase::Starting(starting) => starting.close(),
            Phase::Running { core, .. } => {
                core.recorder.disconnect();
                core.replayer.disconnect();
                core.mark.signal_terminated();
            }
        }
    }
}
