//! The description of a test, and its runs with one seed after another.

use std::{
    panic::{AssertUnwindSafe, catch_unwind},
    rc::Rc,
};

use taranis_runtime::{config::system_environment, cycle::Rng};

use super::{
    cluster::TestCluster,
    failure::{Failure, FailureKind, SEED_VARIABLE, text_of_panic},
    random::RandomScript,
    recorder::build_of,
    seed::Seed,
    settings::{self, MEMBERS},
    testbed::Setup,
};
use crate::{
    node::NodeSettings,
    replay::recorded::{RecordedLog, ReplayError},
    service::ClusteredService,
};

/// A test of a service. It runs once for each seed, each time on a new [`TestCluster`].
///
/// The environment variable `TARANIS_TEST_SEED` replaces the seeds with the one that it names.
#[must_use = "nothing is tested before `run` or `run_random`"]
#[non_exhaustive]
pub struct ServiceTest<S> {
    make_service: Rc<dyn Fn() -> S>,
    describe: Option<fn(&S) -> String>,
    seeds: Vec<u64>,
    setup: Setup,
}

impl<S: ClusteredService + 'static> ServiceTest<S> {
    /// Creates a test with the seed 1. `make_service` is called whenever a member starts.
    pub fn new(make_service: impl Fn() -> S + 'static) -> Self {
        Self {
            make_service: Rc::new(make_service),
            describe: None,
            seeds: vec![1],
            setup: Setup {
                members: (0..MEMBERS).map(settings::member).collect(),
                compares_pieces: true,
                checks_rejections: true,
                queries: Some(Vec::new()),
                seed: None,
            },
        }
    }

    /// Sets the seeds, such as `1..=20`.
    pub fn with_seeds(mut self, seeds: impl IntoIterator<Item = u64>) -> Self {
        self.seeds = seeds.into_iter().collect();
        self
    }

    /// Also compares this description of the service's state, after each event and after a snapshot
    /// has been loaded. A difference is then reported where it arises, even if no output shows it.
    ///
    /// `|service| format!("{service:?}")` suits a service whose fields are all replicated and
    /// ordered.
    pub fn with_state(mut self, describe: fn(&S) -> String) -> Self {
        self.describe = Some(describe);
        self
    }

    /// Changes each member's settings. By default, messages and snapshot pieces are limited to
    /// about 8 KiB, which [`NodeSettings::with_term_length`] raises.
    pub fn with_settings(mut self, change: impl Fn(NodeSettings) -> NodeSettings) -> Self {
        self.setup.members = self.setup.members.into_iter().map(change).collect();
        self.setup.members.iter_mut().for_each(settings::conclude);
        self
    }

    /// Does not compare the members' snapshots, for a service that may save equal states as
    /// different bytes. The order of the pieces is ignored in any case.
    pub fn ignore_snapshot_bytes(mut self) -> Self {
        self.setup.compares_pieces = false;
        self
    }

    /// Lets the service change its state before it rejects an event, for example to count failed attempts.
    pub fn allow_changes_before_rejections(mut self) -> Self {
        self.setup.checks_rejections = false;
        self
    }

    /// Asks every instance these queries after each event, and compares the answers. The kit does
    /// that by itself with the latest queries that clients send.
    pub fn with_queries<Q: Into<Vec<u8>>>(mut self, queries: impl IntoIterator<Item = Q>) -> Self {
        self.setup.queries = Some(queries.into_iter().map(Into::into).collect());
        self
    }

    /// Does not compare the answers to queries, for a service whose answers may differ between members.
    pub fn ignore_query_answers(mut self) -> Self {
        self.setup.queries = None;
        self
    }

    /// Starts the members from a real snapshot: the one that `log` names, or else its newest. The
    /// cluster must have had one service.
    ///
    /// The test begins at the snapshot's time and version, with its timers. Its sessions have no clients,
    /// and so time out.
    ///
    /// # Errors
    /// Fails if there is no such snapshot, or if it is damaged.
    pub fn with_snapshot(mut self, log: &RecordedLog) -> Result<Self, ReplayError> {
        self.setup.seed = Some(Rc::new(Seed::read(log)?));
        Ok(self)
    }

    /// Runs a script on a cluster that has just elected its first leader. Afterwards, the cluster
    /// is healed, so that all members apply the whole log.
    ///
    /// # Errors
    /// Returns the first failure. A panic of the script or of the service is returned as one too.
    pub fn run(
        &self,
        mut script: impl FnMut(&mut TestCluster) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let mut setup = self.setup.clone();
        if let Some(seed) = &self.setup.seed {
            for member in &mut setup.members {
                seed.adapt(member);
            }
        }
        for seed in chosen_seeds(&self.seeds, system_environment(SEED_VARIABLE))? {
            let build = build_of(Rc::clone(&self.make_service), self.describe);
            let mut cluster = TestCluster::new(setup.clone(), build, seed)?;
            // Unwinding is safe, because a cluster is not run again after a panic.
            let outcome = catch_unwind(AssertUnwindSafe(|| {
                (0..MEMBERS).try_for_each(|member| cluster.testbed.start(member))?;
                cluster.settle()?;
                script(&mut cluster)?;
                cluster.heal()?;
                cluster.wait_for_clients()?;
                if cluster.testbed.has_questions() || cluster.testbed.has_skipped_digest {
                    // All instances answer the last queries before this event, and hash their state after it.
                    cluster.connect()?;
                }
                cluster.settle()
            }));
            outcome.unwrap_or_else(|panic| {
                let what = format!("the test panicked: {}", text_of_panic(&*panic));
                Err(cluster.testbed.failure(FailureKind::Panic, what))
            })?;
        }
        Ok(())
    }

    /// Sends this many messages from `generate` through two clients, among snapshots, kills,
    /// partitions and restarts that the seed chooses. The service need not respond to them. The
    /// first half of the messages meets no fault, and includes a snapshot from which one member
    /// then restarts. The second half meets four faults.
    ///
    /// If the service supports several [versions](ClusteredService::versions), the second half activates the
    /// newest three, one after another.
    ///
    /// # Errors
    /// Fails like [`Self::run`].
    pub fn run_random<M: Into<Vec<u8>>>(
        &self,
        messages: usize,
        mut generate: impl FnMut(&mut Rng) -> M,
    ) -> Result<(), Failure> {
        let generate = &mut |rng: &mut Rng| generate(rng).into();
        let versions = (self.make_service)().versions();
        let mut script = RandomScript {
            generate,
            messages,
            versions,
        };
        self.run(|cluster| script.run(cluster))
    }
}

/// Returns the seeds to run, given the test's own and the value of the environment variable.
fn chosen_seeds(own: &[u64], variable: Option<String>) -> Result<Vec<u64>, Failure> {
    let usage = |what| {
        Failure::new(
            FailureKind::Usage,
            what,
            own.first().map_or(1, |it| *it),
            &[],
        )
    };
    match variable.filter(|text| !text.is_empty()) {
        Some(text) => text.parse().map(|seed| vec![seed]).map_err(|_| {
            let text = text.escape_debug();
            usage(format!(
                "{SEED_VARIABLE}=`{text}` is invalid; expected a number from 0"
            ))
        }),
        None if own.is_empty() => Err(usage("the test has no seeds; expected one or more".into())),
        None => Ok(own.to_vec()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_variable_replaces_the_seeds_and_a_test_without_seeds_does_not_pass() {
        assert_eq!(chosen_seeds(&[1, 2], None).unwrap(), [1, 2]);
        assert_eq!(chosen_seeds(&[1, 2], Some("7".into())).unwrap(), [7]);
        let refused = chosen_seeds(&[1], Some("x".into())).unwrap_err();
        assert!(refused.to_string().starts_with("TARANIS_TEST_SEED=`x`"));
        assert_eq!(
            chosen_seeds(&[], None).unwrap_err().kind(),
            FailureKind::Usage
        );
    }
}
