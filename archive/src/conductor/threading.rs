//! The archive's threading modes, which decide whether it runs as one agent or as three (07 §1).

use taranis_runtime::{agent::Agent, config::Setting};

use super::{ArchiveConductor, ArchiveSetup, ROLE, start::Starting};

/// The way in which the recorder and the replayer are run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ArchiveThreadingMode {
    /// The recorder and the replayer run inside the conductor's duty cycle. Aeron's `INVOKER` mode
    /// is the same, with the conductor run by an invoker.
    Shared,
    /// The recorder and the replayer each run as a separate agent.
    Dedicated,
}

impl Setting for ArchiveThreadingMode {
    fn parse(text: &str) -> Option<Self> {
        match text.trim().to_ascii_uppercase().as_str() {
            "SHARED" | "INVOKER" => Some(Self::Shared),
            "DEDICATED" => Some(Self::Dedicated),
            _ => None,
        }
    }

    fn show(&self) -> String {
        match self {
            Self::Shared => "SHARED",
            Self::Dedicated => "DEDICATED",
        }
        .to_owned()
    }
}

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
