//! The steps of a script that upgrade the service.

use std::rc::Rc;

use super::{
    cluster::TestCluster,
    failure::{Failure, FailureKind},
    recorder::build_of,
    settings::MEMBERS,
};
use crate::service::ClusteredService;

impl TestCluster {
    /// Restarts a member with another build of the service, which it keeps from now on. The kit
    /// compares it with the other builds as it compares all instances.
    ///
    /// # Errors
    /// Fails with [`FailureKind::Upgrade`] if the build treats an event differently than another has,
    /// and with [`FailureKind::MemberStopped`] if it does not support the version in force.
    pub fn restart_with<S: ClusteredService + 'static>(
        &mut self,
        member: usize,
        make_service: impl Fn() -> S + 'static,
    ) -> Result<(), Failure> {
        let build = build_of(Rc::new(make_service), None);
        let build = self.testbed.add_build(build);
        self.install(member, build)
    }

    /// Runs a rolling upgrade: it restarts one member after another with this build, and the leader
    /// last.
    ///
    /// # Errors
    /// Fails like [`Self::restart_with`].
    pub fn upgrade<S: ClusteredService + 'static>(
        &mut self,
        make_service: impl Fn() -> S + 'static,
    ) -> Result<(), Failure> {
        let build = build_of(Rc::new(make_service), None);
        let (build, leader) = (self.testbed.add_build(build), self.leader()?);
        (1..=MEMBERS).try_for_each(|step| self.install((leader + step) % MEMBERS, build))
    }

    /// Activates a [version](ClusteredService::versions), as `taranis cluster activate` does, and waits
    /// until all reachable members have applied it.
    ///
    /// # Errors
    /// Fails with [`FailureKind::Upgrade`] if the leader refuses. The script may continue after that.
    pub fn activate(&mut self, version: u16) -> Result<(), Failure> {
        let leader = self.leader()?;
        self.testbed.log(&format!("version {version} is requested"));
        if let Err(refused) = self.testbed.activate(leader, version)? {
            return Err(self
                .testbed
                .failure(FailureKind::Upgrade, refused.to_string()));
        }
        self.settle()
    }

    fn install(&mut self, member: usize, build: usize) -> Result<(), Failure> {
        self.kill(member)?;
        self.testbed.set_build(member, build);
        self.restart(member)
    }
}
