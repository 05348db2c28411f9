//! The demo's client, which consists of an embedded media driver and a session with the cluster.

use taranis_runtime::{clock::Now, halt::HaltReason, invoker::CycleStatus, signals::Signals};
use taranis_transport::client::{self, Handlers};

use super::{error::DemoError, nodes::configs::NEW_LEADER_TIMEOUT, workload::decode_answer};
use crate::{
    client::{ClusterContext, ClusterError, ClusterSession, Connect, Egress, State},
    node::{Invoked, NodeBuilder, NodeSettings},
};

/// The driver agents that run on the client's thread, so that bids and responses do not wait for
/// another thread.
const INVOKED: [&str; 3] = ["sender", "receiver", "conductor"];

/// An Aeron client with an embedded driver. It makes progress only when `do_work` is called.
pub(crate) struct Client {
    // Fields are dropped in this order, so the client closes while its driver is still running.
    aeron: client::Client,
    driver: Invoked,
    signals: Option<Signals>,
}

impl Client {
    /// Starts a driver and connects to it.
    pub(super) fn start(
        settings: &NodeSettings,
        signals: Option<Signals>,
    ) -> Result<Self, DemoError> {
        let mut builder = NodeBuilder::without_signals();
        builder.add_driver(settings)?;
        let driver = builder.invoke(&settings.process, &INVOKED)?;
        let context = client::Context {
            client_name: "demo".to_owned(),
            ..client::Context::new(settings.aeron_dir())
        };
        Ok(Self {
            aeron: client::Client::invoked(context, Handlers::default())?,
            driver,
            signals,
        })
    }

    /// Runs one duty cycle of the driver and the client, and returns the work count.
    pub(super) fn do_work(&mut self) -> usize {
        let driven = match self.driver.cycle() {
            Ok(CycleStatus::Worked(work)) => work,
            // The next call of `check` reports why the driver stopped.
            Ok(CycleStatus::Ended) | Err(_) => 0,
        };
        driven + self.aeron.invoke()
    }

    /// Parks the thread until input arrives, for at most `max_ns`.
    pub(super) fn wait(&mut self, max_ns: i64) {
        if let Ok(max_ns) = u64::try_from(max_ns) {
            // Parking fails only on a thread other than the one that runs the duty cycles.
            let _ = self.driver.park(max_ns);
        }
    }

    /// Starts to open a session with the cluster at the given ingress endpoints.
    pub(super) fn connect(&self, ingress_endpoints: &str) -> Result<Connect, DemoError> {
        let context = ClusterContext {
            ingress_channel: "aeron:udp?term-length=1m".to_owned(),
            ingress_endpoints: ingress_endpoints.to_owned(),
            egress_channel: "aeron:udp?endpoint=127.0.0.1:0|term-length=1m".to_owned(),
            message_timeout: NEW_LEADER_TIMEOUT,
            new_leader_timeout: Some(NEW_LEADER_TIMEOUT),
            client_name: "demo".to_owned(),
            ..ClusterContext::default()
        };
        Ok(Connect::new(context, Now::read())?)
    }

    /// Polls the connection attempt, and returns the session once it is open.
    pub(super) fn poll(&self, connect: &mut Connect) -> Result<Option<Session>, DemoError> {
        let session = connect.poll(self.aeron.aeron(), Now::read())?;
        Ok(session.map(|session| Session {
            session,
            last_sent_ns: 0,
        }))
    }

    /// Returns an error if this process has received a termination signal or its driver has
    /// stopped.
    pub(super) fn check(&self) -> Result<(), DemoError> {
        if let Some(signal) = self.signals.as_ref().and_then(Signals::raised) {
            return Err(DemoError::Interrupted(signal));
        }
        match self.driver.reason() {
            None => Ok(()),
            Some(HaltReason { by, why }) => Err(DemoError::DriverEnded { by, why }),
        }
    }
}

/// The idle time after which a session sends a keep-alive.
const KEEP_ALIVE_NS: i64 = 1_000_000_000;

/// An open session with the cluster.
pub(crate) struct Session {
    session: ClusterSession,
    last_sent_ns: i64,
}

/// The result of polling a session, apart from the responses.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct PollResult {
    pub(super) fragments: usize,
    pub(super) has_new_leader: bool,
}

impl Session {
    /// Passes the id and the sequence number of each answered bid to `on_answer`, and sends a keep-alive
    /// if the session has been idle.
    pub(super) fn poll(
        &mut self,
        now: Now,
        mut on_answer: impl FnMut(i64, i64),
    ) -> Result<PollResult, ClusterError> {
        let mut has_new_leader = false;
        let fragments = self.session.poll(now, |egress| match egress {
            Egress::Message { payload, .. } => {
                if let Some((id, number)) = decode_answer(payload) {
                    on_answer(id, number);
                }
            }
            Egress::NewLeader { .. } => has_new_leader = true,
            Egress::Session { .. } => {}
        })?;
        if self.is_connected() && now.mono_ns.saturating_sub(self.last_sent_ns) > KEEP_ALIVE_NS {
            // A keep-alive that fails is retried in the next duty cycle.
            if self.session.keep_alive(now).is_ok() {
                self.last_sent_ns = now.mono_ns;
            }
        }
        Ok(PollResult {
            fragments,
            has_new_leader,
        })
    }

    /// Offers a message and returns whether it was accepted. If it was not, the caller should
    /// retry. The next poll reports whether the session has ended.
    pub(super) fn offer(&mut self, message: &[u8], now: Now) -> bool {
        let is_taken = self.session.offer(message, now).is_ok();
        if is_taken {
            self.last_sent_ns = now.mono_ns;
        }
        is_taken
    }

    /// Returns whether the session is connected to a leader.
    pub(super) fn is_connected(&self) -> bool {
        self.session.state() == State::Connected
    }

    /// Returns the member id of the session's current leader.
    pub(super) fn leader(&self) -> usize {
        usize::try_from(self.session.leader_member_id()).unwrap_or(0)
    }

    pub(super) fn close(self) {
        self.session.close(Now::read());
    }
}

#[cfg(test)]
mod tests {
    use std::{thread, time::Duration};

    use taranis_runtime::{mem::RegionMapper, testing::FreshDir};
    use taranis_transport::{client::request_driver_termination, driver::TerminationRule};

    use super::*;
    use crate::demo::nodes::configs::driver;

    #[test]
    fn the_termination_of_its_own_driver_is_reported_with_the_cause() {
        let fresh = FreshDir::in_shm("demo-client");
        let aeron_dir = fresh.join("client");
        let mut settings = driver(&aeron_dir);
        settings.driver.termination_validator = TerminationRule::Allow;
        let mut client = Client::start(&settings, None).unwrap();
        client.check().unwrap();
        request_driver_termination(&RegionMapper::of_files(), &aeron_dir, &[]).unwrap();
        let mut looks = 0;
        let error = loop {
            client.do_work();
            match client.check() {
                Err(error) => break error.to_string(),
                Ok(()) => looks += 1,
            }
            assert!(looks < 10_000, "its end is not noticed");
            thread::park_timeout(Duration::from_millis(1));
        };
        assert_eq!(
            error,
            "the client's media driver ended: client: asked for the driver's end"
        );
    }
}
