//! The simulated cluster on which a test's script acts.

use std::time::Duration;

use taranis_runtime::{clock::Now, config::Nanos, cycle::Rng};
use taranis_transport::client::Aeron;

use super::{
    client_host::Command,
    clients::TestClient,
    failure::{Failure, FailureKind},
    recorder::MakeService,
    settings::MEMBERS,
    testbed::{STEP_NS, Setup, Testbed},
};
use crate::{
    client::{ClusterClient, ClusterContext, QueryOptions, typed::declare_version},
    replay::text::quoted,
    service::{ServiceError, typed::TYPES_QUERY},
};

/// A process is killed within this many of its simulation steps.
const KILL_WITHIN: u64 = 20;
/// The time in which a message that was sent is committed and answered, if nothing disturbs it.
const ROUND_TRIP_NS: u64 = 3 * STEP_NS;
/// The number of round trips after which a cluster counts as settled, although its service keeps
/// sending to clients.
const ROUND_TRIPS_MAX: usize = 100;

/// Three simulated members, with the ids 0, 1 and 2, and their clients.
///
/// Virtual time passes only inside the methods that wait for something. Each of them returns a
/// [`Failure`] if instances of the service differ, if a member stops, or if it has waited for 30 s
/// of virtual time.
#[non_exhaustive]
pub struct TestCluster {
    pub(super) testbed: Testbed,
    rng: Rng,
    /// Whether messages that were sent may still be on their way.
    has_traffic: bool,
}

/// Connects an exactly-once client that declares the version of its types.
///
/// # Errors
/// Fails like [`TestCluster::connect`].
pub fn connect_typed(cluster: &mut TestCluster, version: u16) -> Result<TestClient, Failure> {
    cluster.connect_as(|mut client| {
        declare_version(&mut client, version);
        client.exactly_once()
    })
}

/// Returns the failure of a client whose types are not the service's.
pub fn refuse_client(cluster: &mut TestCluster, reason: &str) -> Failure {
    let failure = (cluster.testbed).failure(FailureKind::Client, reason.to_owned());
    failure.with_rejection(Some(reason))
}

impl TestCluster {
    pub(super) fn new(setup: Setup, build: MakeService, seed: u64) -> Result<Self, Failure> {
        Ok(Self {
            testbed: Testbed::new(setup, build, seed)?,
            rng: Rng::with_seed(seed),
            has_traffic: false,
        })
    }

    /// Returns a random number generator that depends only on the seed.
    pub fn rng(&mut self) -> &mut Rng {
        &mut self.rng
    }

    /// Connects a new client. It keeps its session alive, and reconnects if the session ends.
    ///
    /// # Errors
    /// Fails if the client gets no session.
    pub fn connect(&mut self) -> Result<TestClient, Failure> {
        self.connect_as(|cluster_client| cluster_client)
    }

    /// Connects a new client like [`Self::connect`], with the option
    /// [`exactly_once`](ClusterClient::exactly_once).
    ///
    /// # Errors
    /// Fails if the client gets no session.
    pub fn connect_exactly_once(&mut self) -> Result<TestClient, Failure> {
        self.connect_as(ClusterClient::exactly_once)
    }

    fn connect_as(
        &mut self,
        set: impl FnOnce(ClusterClient) -> ClusterClient,
    ) -> Result<TestClient, Failure> {
        let client = self.testbed.clients.next_handle();
        self.testbed.log(&format!("client {} connects", client.0));
        let cluster_client = ClusterClient::new(self.client_context())
            .map_err(|error| self.usage(error.to_string()))?;
        self.testbed
            .clients
            .command(Command::Connect(Box::new(set(cluster_client))));
        self.settle()?;
        Ok(client)
    }

    /// Sends a request, and returns the service's response once all reachable members have applied
    /// the request. As with a real client, it is applied once even if the leader changes.
    ///
    /// # Errors
    /// Fails with [`FailureKind::Client`] if the service rejects the request or does not respond
    /// within 20 s. The script may continue after that.
    pub fn request(
        &mut self,
        client: TestClient,
        request: impl AsRef<[u8]>,
    ) -> Result<Vec<u8>, Failure> {
        self.ensure_open(client)?;
        // Responses are matched by order, so those to earlier messages must arrive first.
        if self.has_traffic && self.testbed.has_majority() {
            self.settle()?;
        }
        let (request, testbed) = (request.as_ref(), &mut self.testbed);
        let text = quoted(request, 0);
        testbed.log(&format!("client {} requests {text}", client.0));
        testbed
            .clients
            .command(Command::Request(client.0, request.to_vec()));
        let response = testbed.wait("a response", |it| it.clients.take_response(client))?;
        if testbed.has_majority() {
            self.catch_up()?;
        }
        response.map_err(|error| {
            let what = format!("the request {text} failed: {error}");
            let failure = self.testbed.failure(FailureKind::Client, what);
            failure.with_rejection(error.refusal())
        })
    }

    /// Sends a linearizable query to the leader, and returns the service's answer.
    ///
    /// # Errors
    /// Fails with [`FailureKind::Client`] if the service rejects the query, or if there is no
    /// answer within 20 s. The script may continue after that.
    pub fn query(
        &mut self,
        client: TestClient,
        query: impl AsRef<[u8]>,
    ) -> Result<Vec<u8>, Failure> {
        self.query_with(client, QueryOptions::default(), query)
    }

    /// Like [`Self::query`], with options that name a member or a level.
    ///
    /// # Errors
    /// Fails like [`Self::query`].
    pub fn query_with(
        &mut self,
        client: TestClient,
        options: QueryOptions,
        query: impl AsRef<[u8]>,
    ) -> Result<Vec<u8>, Failure> {
        self.ensure_open(client)?;
        let (query, testbed) = (query.as_ref(), &mut self.testbed);
        let text = match query {
            TYPES_QUERY => "for the service's types".to_owned(),
            _ => quoted(query, 0),
        };
        testbed.log(&format!("client {} queries {text}", client.0));
        testbed
            .clients
            .command(Command::Query(client.0, options, query.to_vec()));
        let answer = testbed.wait("an answer", |it| it.clients.take_answer())?;
        answer.map_err(|error| {
            let what = format!("the query {text} failed: {error}");
            let failure = self.testbed.failure(FailureKind::Client, what);
            failure.with_rejection(error.refusal())
        })
    }

    /// Queues a message, which the client offers once time passes. It is not resent, so it may be
    /// lost if the leader changes. Responses go to [`Self::take_messages`].
    ///
    /// # Errors
    /// Fails if the client is closed.
    pub fn send(&mut self, client: TestClient, message: impl AsRef<[u8]>) -> Result<(), Failure> {
        self.ensure_open(client)?;
        let message = message.as_ref().to_vec();
        let step = format!("client {} sends {}", client.0, quoted(&message, 0));
        self.testbed.log(&step);
        self.testbed
            .clients
            .command(Command::Send(client.0, message));
        self.has_traffic = true;
        Ok(())
    }

    /// Returns the messages that a client has received since the last call, except the responses
    /// that [`Self::request`] has returned.
    pub fn take_messages(&mut self, client: TestClient) -> Vec<Vec<u8>> {
        self.testbed.clients.take_inbox(client)
    }

    /// Closes a client's session, after its queued messages have been sent.
    ///
    /// # Errors
    /// Fails if the client is closed already, or if there is no majority.
    pub fn close(&mut self, client: TestClient) -> Result<(), Failure> {
        self.ensure_open(client)?;
        self.settle()?;
        self.testbed.log(&format!("client {} closes", client.0));
        self.testbed.clients.command(Command::Close(client.0));
        self.settle()
    }

    /// Returns the settings with which your own client reaches this cluster.
    pub fn client_context(&self) -> ClusterContext {
        self.testbed.client_context.clone()
    }

    /// Starts your own non-blocking client, such as one that uses a [`ClusterClient`].
    ///
    /// While time passes, `poll` is called at least once per virtual millisecond, until it returns
    /// `true`. It must not block, and must take the time from its argument. An error fails the
    /// test, and the test does not end before `poll` has returned `true`.
    pub fn start_client(
        &mut self,
        poll: impl FnMut(&Aeron, Now) -> Result<bool, ServiceError> + Send + 'static,
    ) {
        self.testbed.log("a client of the test's own starts");
        self.testbed.clients.command(Command::Run(Box::new(poll)));
    }

    /// Waits until the clients from [`Self::start_client`] have finished.
    ///
    /// # Errors
    /// Fails if one of them fails.
    pub fn wait_for_clients(&mut self) -> Result<(), Failure> {
        self.testbed.wait("the test's own clients to finish", |it| {
            it.clients.have_own_finished().then_some(())
        })
    }

    /// Waits until all reachable members follow one leader, and returns its id.
    ///
    /// # Errors
    /// Fails if fewer than two members are reachable.
    pub fn leader(&mut self) -> Result<usize, Failure> {
        self.ensure_majority()?;
        Ok(self.testbed.wait("a leader", Testbed::leader)?.0)
    }

    /// Waits for a leader, and returns the id of one of its followers.
    ///
    /// # Errors
    /// Fails like [`Self::leader`].
    pub fn follower(&mut self) -> Result<usize, Failure> {
        let leader = self.leader()?;
        let mut followers = self.testbed.reachable();
        followers.retain(|member| *member != leader);
        Ok(followers[self.rng.usize(..followers.len())])
    }

    /// Has all reachable members take a snapshot, and waits until they have.
    ///
    /// # Errors
    /// Fails with [`FailureKind::Snapshot`] if the service fails or does not support snapshots.
    pub fn snapshot(&mut self) -> Result<(), Failure> {
        if self.snapshot_if_supported()? {
            return Ok(());
        }
        let what = "the service does not support snapshots".to_owned();
        Err(self.testbed.failure(FailureKind::Snapshot, what))
    }

    /// Kills a member's process, as SIGKILL does. Its files remain.
    ///
    /// # Errors
    /// Fails if there is no such member.
    pub fn kill(&mut self, member: usize) -> Result<(), Failure> {
        self.ensure_member(member)?;
        if !self.testbed.is_running(member) {
            return Ok(());
        }
        self.testbed.log(&format!("member {member} is killed"));
        self.testbed.kill(member, self.rng.u64(0..KILL_WITHIN))
    }

    /// Starts a member with a new instance of the service, after killing it if it runs. The member
    /// loads its newest snapshot and replays its log. If there is a majority, the call waits until
    /// the cluster has settled.
    ///
    /// # Errors
    /// Fails if there is no such member.
    pub fn restart(&mut self, member: usize) -> Result<(), Failure> {
        self.kill(member)?;
        self.testbed.log(&format!("member {member} restarts"));
        self.testbed.start(member)?;
        self.settle_if_possible()
    }

    /// Restarts a member with an empty disk, so that it must copy everything from the leader.
    ///
    /// # Errors
    /// Fails if there is no such member.
    pub fn replace_disk(&mut self, member: usize) -> Result<(), Failure> {
        self.kill(member)?;
        self.testbed.log(&format!("member {member} loses its disk"));
        self.testbed.wipe(member);
        self.restart(member)
    }

    /// Cuts a member off from the other members and from the clients, until [`Self::heal`].
    ///
    /// # Errors
    /// Fails if there is no such member.
    pub fn partition(&mut self, member: usize) -> Result<(), Failure> {
        self.ensure_member(member)?;
        self.testbed.log(&format!("member {member} is cut off"));
        self.testbed.set_isolated(member, true);
        Ok(())
    }

    /// Ends all partitions, starts all members that are down, and waits until the cluster has
    /// settled.
    ///
    /// # Errors
    /// Fails if the cluster does not recover.
    pub fn heal(&mut self) -> Result<(), Failure> {
        for member in 0..MEMBERS {
            if self.testbed.is_isolated(member) {
                self.testbed.log(&format!("member {member} is reconnected"));
                self.testbed.set_isolated(member, false);
            }
            if !self.testbed.is_running(member) {
                self.testbed.log(&format!("member {member} starts"));
                self.testbed.start(member)?;
            }
        }
        self.settle()
    }

    /// Lets virtual time pass, for example so that timers expire.
    ///
    /// # Errors
    /// Fails if instances of the service differ, or if a member stops.
    pub fn run_for(&mut self, time: Duration) -> Result<(), Failure> {
        self.testbed.run_for(Nanos::from(time).0.unsigned_abs())
    }

    /// Waits until there is a leader, the clients have sent their messages and received the
    /// responses, and all reachable members have applied what is committed.
    ///
    /// # Errors
    /// Fails if fewer than two members are reachable.
    pub fn settle(&mut self) -> Result<(), Failure> {
        self.ensure_majority()?;
        self.testbed.wait("a leader and its clients", |it| {
            let (_, leader) = it.leader()?;
            it.clients.are_ready_in(leader.term).then_some(())
        })?;
        for _ in 0..ROUND_TRIPS_MAX {
            let received = self.testbed.clients.received();
            self.testbed.run_for(ROUND_TRIP_NS)?;
            self.catch_up()?;
            if self.testbed.clients.received() == received {
                break;
            }
        }
        self.has_traffic = false;
        Ok(())
    }

    /// Takes a snapshot, and returns `false` if the service does not support that.
    pub(super) fn snapshot_if_supported(&mut self) -> Result<bool, Failure> {
        self.leader()?;
        self.catch_up()?;
        let testbed = &mut self.testbed;
        let count = |it: &mut Testbed, id| it.state(id).map(|state| state.snapshots);
        let members = testbed.reachable().into_iter();
        let before: Vec<_> = members.map(|id| (id, count(testbed, id))).collect();
        testbed.log("the members take a snapshot");
        testbed.lacks_snapshots = false;
        let what = "the leader to accept the request for a snapshot";
        testbed.wait(what, |it| it.request_snapshot().then_some(()))?;
        let is_taken = testbed.wait("the snapshot", |it| {
            let is_taken = before.iter().all(|(id, before)| count(it, *id) > *before);
            (is_taken || it.lacks_snapshots).then_some(is_taken)
        })?;
        self.catch_up()?;
        Ok(is_taken)
    }

    /// Waits until all reachable members have applied what the leader has committed so far.
    fn catch_up(&mut self) -> Result<(), Failure> {
        let (leader, state) = self.testbed.wait("a leader", Testbed::leader)?;
        let applied = self.testbed.applied(leader);
        self.testbed.wait("all members to apply the log", |it| {
            let reachable = it.reachable();
            let has_caught_up = |id| {
                let committed = it.state(id).map(|state| state.commit_position);
                // The reason for a stop is reported only once the process has ended.
                committed >= Some(state.commit_position)
                    && it.applied(id) >= applied
                    && !it.is_stopping(id)
            };
            reachable.into_iter().all(has_caught_up).then_some(())
        })
    }

    fn settle_if_possible(&mut self) -> Result<(), Failure> {
        if self.testbed.has_majority() {
            self.settle()?;
        }
        Ok(())
    }

    fn ensure_majority(&self) -> Result<(), Failure> {
        if self.testbed.has_majority() {
            return Ok(());
        }
        let reachable = self.testbed.reachable();
        Err(self.usage(format!(
            "there can be no leader: the reachable members are {reachable:?}, and two are needed"
        )))
    }

    fn ensure_member(&self, member: usize) -> Result<(), Failure> {
        if member < MEMBERS {
            return Ok(());
        }
        Err(self.usage(format!("there is no member {member}; expected 0, 1 or 2")))
    }

    fn ensure_open(&self, client: TestClient) -> Result<(), Failure> {
        if self.testbed.clients.is_open(client) {
            return Ok(());
        }
        Err(self.usage(format!("client {} is closed", client.0)))
    }

    fn usage(&self, what: String) -> Failure {
        self.testbed.failure(FailureKind::Usage, what)
    }
}
