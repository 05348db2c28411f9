//! Runs nodes until they are told to stop, and starts them again after a snapshot install.

use taranis_runtime::{
    halt::{Halt, HaltReason},
    signals::{SignalAgent, Signals},
};

use super::{
    builder::{BY_PROGRAM, NodeBuilder},
    error::NodeError,
    run::needs_restart,
    settings::NodeSettings,
};
use crate::{module::NEEDS_CHECK, service::ClusteredService};

/// Runs a cluster member until a signal, a client or its consensus module stops it, and returns the
/// reason.
///
/// A member that installs its leader's snapshot must start again with an empty service. This
/// function does that, so it calls `make_service` once for each start. For more control, use a
/// [`Supervisor`].
///
/// # Errors
/// Fails if the member cannot start, or if an error stops it.
pub fn run_member<S: ClusteredService + 'static>(
    settings: &NodeSettings,
    mut make_service: impl FnMut() -> S,
) -> Result<HaltReason, NodeError> {
    Supervisor::new()?.run(|builder| {
        let builder = builder.with_member(settings, make_service())?;
        builder.run(&settings.process)?.wait()
    })
}

/// Runs nodes until they are told to stop, and starts each again after a snapshot install.
///
/// A request to stop is never lost, even if it arrives between two starts of a node.
#[derive(Clone, Debug)]
pub struct Supervisor {
    halt: Halt,
    signals: Option<Signals>,
}

impl Supervisor {
    /// Creates a supervisor whose nodes stop on SIGINT, SIGTERM and SIGHUP.
    ///
    /// # Errors
    /// [`NodeError::System`] if the signal handlers cannot be installed.
    pub fn new() -> Result<Self, NodeError> {
        let refused = |cause| NodeError::system("signal handlers", cause);
        let signals = Signals::take_over().map_err(refused)?;
        Ok(Self {
            signals: Some(signals),
            ..Self::without_signals()
        })
    }

    /// Creates a supervisor for an application that handles signals itself.
    pub fn without_signals() -> Self {
        Self {
            halt: Halt::new(),
            signals: None,
        }
    }

    /// Asks all nodes of this supervisor and of its clones to shut down in order. Any thread may
    /// call this.
    pub fn stop(&self, why: &str) {
        self.halt.request(BY_PROGRAM, why);
    }

    /// Runs any node. `run_once` receives an empty builder, adds the components, runs them, and
    /// returns the result of `wait`. It is called again after a snapshot install, once after a failed
    /// load of a snapshot, and if the driver's directory has been removed.
    ///
    /// ```no_run
    /// # use taranis_cluster::{demo::auction::Auction, node::{NodeError, NodeSettings, Supervisor}};
    /// # fn run(settings: &NodeSettings) -> Result<(), NodeError> {
    /// let reason = Supervisor::new()?.run(|builder| {
    ///     let builder = builder.with_member(settings, Auction::new())?;
    ///     builder.invoke(&settings.process, &["consensus*"])?.wait()
    /// })?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// Returns the first error of `run_once`. SIGHUP stops the node in order, but is an error too.
    pub fn run<E: From<NodeError>>(
        &self,
        mut run_once: impl FnMut(NodeBuilder) -> Result<HaltReason, E>,
    ) -> Result<HaltReason, E> {
        let mut has_load_failed = false;
        loop {
            let mut builder = match self.signals {
                Some(_) => NodeBuilder::new()?,
                None => NodeBuilder::without_signals(),
            };
            // The builder sees every signal from now on, so look for earlier ones only now.
            if let Some(signal) = self.signals.as_ref().and_then(Signals::raised) {
                self.halt.request(SignalAgent::NAME, signal);
            }
            if let Some(reason) = self.halt.reason() {
                return outcome_of(reason.clone());
            }
            builder.supervisor = self.halt.clone();
            builder.single_read.is_supervised = true;
            builder.single_read.may_restart = !has_load_failed;
            let reason = run_once(builder)?;
            if !needs_restart(&reason) {
                return outcome_of(reason);
            }
            let HaltReason { by, why } = reason;
            has_load_failed = why == NEEDS_CHECK;
            tracing::info!(target: crate::NOTICE, "node is restarting: {by} {why}");
        }
    }
}

/// No operator sends SIGHUP to end a node for good, so the process must fail, and be restarted.
fn outcome_of<E: From<NodeError>>(reason: HaltReason) -> Result<HaltReason, E> {
    if reason.by == SignalAgent::NAME && reason.why == "SIGHUP" {
        let HaltReason { by, why } = reason;
        return Err(NodeError::Fault { by, why }.into());
    }
    Ok(reason)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{module::NEEDS_RESTART, node::Process};

    /// Runs an empty node that is asked to restart in its first two lives. `act` is called with the
    /// number of each life. Returns the number of lives, and why the last one ended.
    fn lives(act: impl Fn(&Supervisor, usize)) -> (usize, String) {
        let (supervisor, mut lives) = (Supervisor::without_signals(), 0);
        let reason = supervisor.run(|builder| {
            lives += 1;
            if lives < 3 {
                builder.halt().request("consensus", NEEDS_RESTART);
            }
            let running = builder.run(&Process::default())?;
            act(&supervisor, lives);
            running.wait()
        });
        (lives, reason.unwrap().why)
    }

    #[test]
    fn a_node_restarts_until_it_is_stopped_even_during_a_restart() {
        for last in 1..=3 {
            let ended = lives(|supervisor, life| {
                if life == last {
                    supervisor.stop("enough");
                }
            });
            assert_eq!(ended, (last, "enough".to_owned()));
        }
    }
}
