//! A running node in which the caller drives the duty cycles of some agents from its own thread, as
//! with Aeron's `AgentInvoker`.

use taranis_runtime::{
    halt::HaltReason,
    invoker::{CycleStatus, Invoker, WrongThread},
    io::IoWork,
    layout::LayoutError,
};

use super::{
    agents::Agents, builder::NodeBuilder, error::NodeError, process::Process, run::Running,
};

/// How long [`Invoked::wait`] waits for something to come in, at most.
const PARK_NS: u64 = 1_000_000;

/// A running process whose caller gives some agents their turns: [`Self::cycle`], from a loop of its own.
///
/// The other agents run on threads. When the process is to end (a signal, a client, a fault, or [`Self::stop`]), everybody ends in
/// the order in which they stand on each other: services, consensus module, archive, driver. So whoever turns the consensus
/// module goes on until [`CycleStatus::Ended`], and then calls [`Self::wait`]. Dropping it instead ends the invoked agents as a kill
/// would, and the others in order.
///
/// # Threading
/// Belongs to the thread of its first cycle. Agents live by their turns: one that has none for as long as the time-outs of its
/// peers (the driver's for clients, the cluster's for leaders) is given up by them.
#[must_use = "it stops as soon as it is dropped: call `cycle`"]
pub struct Invoked {
    invoker: Invoker,
    layer: usize,
    running: Running,
}

impl NodeBuilder {
    /// As [`Self::run`], but the agents with these roles get no thread: whoever has what is returned gives them their turns.
    ///
    /// Roles are those of layouts: `conductor`, `sender`, `receiver`, `chores`, `signals`, `archive-conductor`, `consensus-client`,
    /// `consensus`, `service-client` and `service`, and of further services `service-1-client`, `service-1` and so on. One that
    /// ends in `*` stands for all with that beginning. A client and whom it is for belong together: `consensus*`.
    /// A dedicated archive has `archive-recorder` and `archive-replayer`, too.
    ///
    /// ```no_run
    /// use taranis_cluster::node::{NodeSettings, NodeBuilder};
    /// use taranis_runtime::{config::system_environment, invoker::CycleStatus};
    ///
    /// # fn my_own_work() -> usize { 0 }
    /// let settings = NodeSettings::load(&["node.toml".into()], system_environment, &[])?;
    /// let mut parts = NodeBuilder::new()?;
    /// parts.add_driver(&settings)?;
    /// parts.add_archive(&settings)?;
    /// parts.add_member(&settings, None)?;
    ///
    /// let mut node = parts.invoke(&settings.process, &["consensus*"])?;
    /// while let CycleStatus::Worked(work) = node.cycle()? {
    ///     if work + my_own_work() == 0 {
    ///         std::hint::spin_loop();
    ///     }
    /// }
    /// let reason = node.wait()?;
    /// println!("{}: {}", reason.by, reason.why);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    /// As [`Self::run`], and [`NodeError::Layout`] for a role that no agent has.
    pub fn invoke(mut self, process: &Process, roles: &[&str]) -> Result<Invoked, NodeError> {
        self.add_marks();
        let may_be_held_up = self.may_be_held_up();
        let mine = self.take(roles)?;
        let running = self.start(process, may_be_held_up)?;
        let (layer, invoker) = running.invoker(mine)?;
        Ok(Invoked {
            invoker,
            layer,
            running,
        })
    }

    /// Takes the agents with these roles out, in their order.
    fn take(&mut self, roles: &[&str]) -> Result<Agents, NodeError> {
        let known: Vec<_> = self.agents.iter().map(|(role, _)| *role).collect();
        let nobodys = roles
            .iter()
            .filter(|role| !known.iter().any(|known| stands_for(role, known)));
        let errors: Vec<_> = nobodys
            .map(|role| LayoutError::UnknownRole {
                thread: "invoker".to_owned(),
                role: (*role).to_owned(),
                known: known.iter().map(|role| (*role).to_owned()).collect(),
            })
            .collect();
        if !errors.is_empty() {
            return Err(NodeError::Layout(errors));
        }
        let is_mine = |role: &str| roles.iter().any(|entry| stands_for(entry, role));
        let (mine, rest) = (self.agents.drain(..)).partition(|(role, _)| is_mine(role));
        self.agents = rest;
        Ok(mine)
    }
}

impl Invoked {
    /// One turn of each invoked agent.
    ///
    /// # Errors
    /// [`WrongThread`] when another thread made the first call.
    pub fn cycle(&mut self) -> Result<CycleStatus, WrongThread> {
        self.running.end_down_to(self.layer);
        self.invoker.cycle()
    }

    /// Waits until something comes in or a turn is due, for at most `max_ns`: for loops that may. Work that the process's threads do for
    /// these agents ends it, too (`process.bells`); messages of other processes in shared memory do not. The agents have one more turn
    /// before.
    ///
    /// # Errors
    /// As [`Self::cycle`].
    pub fn park(&mut self, max_ns: u64) -> Result<(), WrongThread> {
        self.invoker.park(max_ns)
    }

    /// The kind of their backend, and what the invoked agents have asked of the system; `None` before the first turn and after the end.
    pub fn io_work(&self) -> Option<(&'static str, IoWork)> {
        self.invoker.io_work()
    }

    /// Why the process ends, or should: a fault, or whoever asked for it. `None` as long as all is well.
    pub fn reason(&self) -> Option<HaltReason> {
        self.running.reason()
    }

    /// Has the process end in order. The invoked agents need turns for that.
    pub fn stop(&self, why: &str) {
        self.running.ask_to_end(why);
    }

    /// Goes on with turns until the process is to end and the invoked agents have, waits for the others, and cleans up.
    ///
    /// # Errors
    /// As [`Running::wait`].
    pub fn wait(mut self) -> Result<HaltReason, NodeError> {
        let failed = |error: WrongThread| NodeError::Fault {
            by: "invoker".to_owned(),
            why: error.to_string(),
        };
        while let CycleStatus::Worked(work) = self.cycle().map_err(failed)? {
            if work == 0 {
                self.park(PARK_NS).map_err(failed)?;
            }
        }
        self.running.wait()
    }
}

/// Whether an entry of a layout takes a role.
fn stands_for(entry: &str, role: &str) -> bool {
    match entry.strip_suffix('*') {
        Some(beginning) => role.starts_with(beginning),
        None => role == entry,
    }
}
