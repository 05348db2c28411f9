//! The archive's threading modes, which decide whether it runs as one agent or as three (07 §1).

use taranis_runtime::{agent::Agent, config::Setting};

use super::{ArchiveConductor, ArchiveSetup, ROLE};

/// Where recorder and replayer have their turns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ArchiveThreadingMode {
    /// Inside the conductor's. Aeron's INVOKER is this, with the conductor in an invoker.
    Shared,
    /// They are agents of their own.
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
    /// The archive's agents with their roles: `archive-recorder` and `archive-replayer` if its `threading_mode` is
    /// [`ArchiveThreadingMode::Dedicated`], then `archive-conductor`.
    ///
    /// Any of them may go on any thread. Keep this order where they share one, so that the conductor closes first: the others
    /// wait up to 10 s for it to end their sessions.
    pub fn into_agents(mut self) -> Vec<(&'static str, Box<dyn Agent>)> {
        let mut agents = match self.settings.threading_mode {
            ArchiveThreadingMode::Shared => Vec::new(),
            ArchiveThreadingMode::Dedicated => {
                vec![self.recorder.dedicate(), self.replayer.dedicate()]
            }
        };
        agents.push((ROLE, Box::new(ArchiveConductor::new(self))));
        agents
    }
}
