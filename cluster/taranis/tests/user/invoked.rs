//! Tests of members that run in the test's own loop, with clients in their own process.

use std::{fs, sync::mpsc, thread, time::Duration};

use rustix::event::{PollFd, PollFlags, poll};
use taranis::{
    CycleStatus, Now,
    client::Aeron,
    cluster::{
        ClusterClient, ClusterError, Level, Query, QueryError, QueryOptions, Rejection, Role,
    },
    node::{
        AgentThread, Invoked, MemberStatus, NodeBuilder, NodeSettings, Supervisor, ThreadingMode,
    },
    runtime::{
        agent::{Agent, Fault, WorkStatus},
        cycle::Cycle,
    },
    typed::{Context, Data, Gateway, Service, Typed, decode, encode},
};
use taranis_cluster::admin::local::{AdminCommand, Control, Member};
use taranis_runtime::testing::{TIMEOUT, until};

use crate::programs::Fixture;

#[derive(Clone, Default, Data)]
struct Count(u64);

impl Service for Count {
    type Request = ();
    type Response = u64;
    type Query = ();
    type Answer = u64;
    type Event = ();

    fn apply(&mut self, _: &mut Context<'_, '_, Self>, (): ()) -> Result<u64, Rejection> {
        self.0 += 1;
        Ok(self.0)
    }

    fn answer(&self, (): (), _: &Query<'_>) -> Result<u64, QueryError> {
        Ok(self.0)
    }
}

pub fn settings(places: &[Fixture], id: usize) -> NodeSettings {
    let entry = |(id, it): (usize, &Fixture)| format!("{id}{}", &it.members[1..]);
    let members: Vec<_> = places.iter().enumerate().map(entry).collect();
    let mut settings = NodeSettings::default()
        .with_members(members.join("|").parse().unwrap())
        .with_data_dir(places[id].disk.path())
        .with_aeron_dir(places[id].shm.join("driver"))
        .with_term_length("64k".parse().unwrap())
        .with_threading_mode(ThreadingMode::Shared);
    settings.set("cluster.member_id", &id.to_string()).unwrap();
    settings
}

fn member(builder: NodeBuilder, settings: &NodeSettings) -> NodeBuilder {
    let service = Typed::<Count>::default();
    builder.with_member(settings, service).unwrap()
}

/// Nodes in one loop, and a gateway in the process of the first.
struct Loop {
    gateway: Gateway<Count>,
    aeron: Aeron,
    /// A second client in that process, for queries.
    reader: Option<(Aeron, ClusterClient)>,
    /// The number of requests that have ended.
    ended: u64,
    /// The longest timeout of the nodes and the gateway together.
    longest: Duration,
    nodes: Vec<Invoked>,
}

impl Loop {
    fn new(mut builder: NodeBuilder, settings: &NodeSettings, roles: &[&str]) -> Self {
        let (aeron, client) = builder.add_invoked_client(settings).unwrap();
        let node = match roles {
            [] => builder.invoke_data_path(&settings.process),
            roles => builder.invoke(&settings.process, roles),
        };
        Self {
            gateway: Gateway::new(&aeron, client, 8),
            aeron,
            reader: None,
            ended: 0,
            longest: Duration::ZERO,
            nodes: vec![node.unwrap()],
        }
    }

    fn until(&mut self, what: &str, mut is_done: impl FnMut(&mut Self) -> bool) {
        let deadline_ns = Now::read().mono_ns + TIMEOUT.as_nanos() as i64;
        loop {
            for node in &mut self.nodes {
                assert_ne!(node.cycle().unwrap(), CycleStatus::Ended);
            }
            let now = Now::read();
            assert!(now.mono_ns < deadline_ns, "{what}: {:?}", self.statuses());
            let polled = self.gateway.poll(now, |(), outcome| {
                self.ended += 1;
                assert_eq!(outcome.unwrap(), self.ended);
            });
            if !matches!(polled, Err(ClusterError::ExactlyOnceUnavailable { .. })) {
                polled.unwrap();
            }
            if let Some((aeron, reader)) = &mut self.reader {
                reader.poll(aeron, now, |_| {}).unwrap();
            }
            if is_done(self) {
                return;
            }
            let timeouts = self
                .nodes
                .iter_mut()
                .map(|it| it.prepare_to_wait().unwrap());
            let timeout = timeouts.min().unwrap();
            let reader = self.reader.iter_mut();
            let timeout = reader
                .map(|(aeron, reader)| reader.prepare_to_wait(aeron, now))
                .fold(timeout.min(self.gateway.prepare_to_wait(now)), Ord::min);
            self.longest = self.longest.max(timeout);
            let descriptors = self.nodes.iter_mut().map(|it| it.descriptor().unwrap());
            let entry = |it| PollFd::from_borrowed_fd(it, PollFlags::IN);
            let mut entries: Vec<_> = descriptors.map(entry).collect();
            let timeout = timeout.try_into().unwrap();
            rustix::io::retry_on_intr(|| poll(&mut entries, Some(&timeout))).unwrap();
        }
    }

    fn send_if(&mut self, is_wanted: impl Fn(u64) -> bool) {
        while self.gateway.next_number().is_some_and(&is_wanted) {
            self.gateway.send((), Now::read()).unwrap();
        }
    }

    /// Has some requests answered, and returns whether they or their responses went over UDP.
    fn exchange(&mut self) -> bool {
        self.until("the gateway is idle", |it| {
            it.gateway.next_number().is_some() && it.gateway.in_flight() == 0
        });
        let (last, before) = (self.ended + 100, udp_positions(&self.aeron));
        self.until("the responses arrive", |it| {
            it.send_if(|number| number <= last);
            it.ended == last
        });
        // The few bytes of a stream that is just connecting or closing do not count.
        let after = udp_positions(&self.aeron);
        let growth = |(id, position): &(i32, i64)| {
            position - before.iter().find(|it| it.0 == *id).map_or(0, |it| it.1)
        };
        after.iter().map(growth).any(|it| it >= 100 * 32)
    }

    fn statuses(&self) -> Vec<MemberStatus> {
        self.nodes.iter().map(|it| it.status().unwrap()).collect()
    }

    /// Waits until all members serve in one term, and have applied the same log. Returns the leader's
    /// index and status.
    fn settle(&mut self) -> (usize, MemberStatus) {
        let mut found = None;
        self.until("the members agree", |it| {
            let all = it.statuses();
            let leader = all.iter().position(|it| it.role == Role::Leader);
            found = leader.map(|at| (at, all[at])).filter(|(_, leader)| {
                all.iter().all(|it| {
                    it.is_serving
                        && it.leader_id == Some(leader.member_id)
                        && it.leadership_term_id == leader.leadership_term_id
                        && it.applied_position == Some(leader.commit_position)
                })
            });
            found.is_some()
        });
        found.unwrap()
    }

    /// Gives an admin command to a member, while the gateway's window stays full if `is_busy`.
    fn command(
        &mut self,
        place: &Fixture,
        is_busy: bool,
        command: impl FnOnce(Member) + Send + 'static,
    ) {
        let member = Member::find(&place.shm.join("driver"), None).unwrap();
        let ordering = thread::Builder::new()
            .spawn(move || command(member))
            .unwrap();
        self.until("the command ends", |it| {
            it.send_if(|_| is_busy);
            ordering.is_finished()
        });
        ordering.join().unwrap();
    }

    /// Transfers the leadership with requests in flight, and waits for their outcomes.
    fn transfer(&mut self, from: &Fixture, to: usize) {
        self.command(from, true, move |member| {
            let control = Control::default();
            member.transfer(Some(to as i32), &control, TIMEOUT).unwrap();
        });
        self.until("the window drains", |it| it.gateway.in_flight() == 0);
    }

    /// Returns the count that the first member has at a log position, and the id of the reader's session.
    fn query(&mut self, position: i64) -> (u64, i64) {
        let options = QueryOptions::default().with_member(0);
        let options = options.with_level(Level::AtLeast(position));
        let (_, reader) = self.reader.as_mut().unwrap();
        reader.begin_query(options, &encode(&()).unwrap(), Now::read());
        let mut answer = None;
        self.until("the query is answered", |it| {
            let (_, reader) = it.reader.as_mut().unwrap();
            let polled = reader.poll_query(Now::read()).unwrap();
            let count = polled.map(|it| decode(it.bytes).unwrap());
            answer = count.zip(reader.session().map(|it| it.cluster_session_id()));
            answer.is_some()
        });
        answer.unwrap()
    }
}

/// Returns the ids and values of the sender's and the receiver's positions for the driver's own clients.
fn udp_positions(aeron: &Aeron) -> Vec<(i32, i64)> {
    let is_of_client = |label: &str| {
        (label.starts_with("snd-pos") || label.starts_with("rcv-pos")) && label.contains("ipc-with")
    };
    let counters = aeron.counters().iter();
    let counters = counters.filter(|it| is_of_client(&it.label()));
    counters.map(|it| (it.id(), it.value())).collect()
}

#[test]
fn a_loop_reads_the_status_and_is_a_client_on_each_backend_and_with_any_share_of_the_agents() {
    for (io, roles) in [
        ("auto", &[][..]),
        ("plain", &["consensus*"]),
        ("auto", &["service*"]),
        ("plain", &[]),
    ] {
        let places = [Fixture::new("invoked-status")];
        let mut settings = settings(&places, 0);
        settings.set("process.io", io).unwrap();
        let builder = member(NodeBuilder::without_signals(), &settings);
        let mut it = Loop::new(builder, &settings, roles);
        let first = it.statuses()[0];
        assert!(!first.is_serving && first.applied_position == Some(0));
        assert_eq!(first.member_id, 0);
        assert!(it.nodes[0].state::<Count>().is_none());
        assert!(!it.exchange(), "{roles:?}");
        let (_, status) = it.settle();
        let node = &it.nodes[0];
        let count = node.state::<Count>().map(|it| it.0);
        assert_eq!(count, (roles != ["consensus*"]).then_some(100));
        assert!(node.state::<u64>().is_none());
        assert_eq!(status.leadership_term_id, 0);
        assert!(status.commit_position > 100 * 64, "{status:?}");
        let polling = Duration::from_millis(1);
        it.until("the loop sleeps", |it| it.longest > polling);

        for (command, serves) in [(AdminCommand::Suspend, false), (AdminCommand::Resume, true)] {
            it.command(&places[0], false, move |member| {
                _ = member.command(command, TIMEOUT).unwrap()
            });
            it.until("the status follows", |it| {
                it.statuses()[0].is_serving == serves
            });
        }
        let node = it.nodes.remove(0);
        assert!(!node.is_stopping());
        node.stop("enough");
        assert!(node.is_stopping() && !node.status().unwrap().is_serving);
        assert_eq!(node.wait().unwrap().why, "enough");
    }
}

#[test]
fn one_session_follows_the_leader_to_its_own_member_and_away_again() {
    let places = [0; 3].map(|_| Fixture::new("invoked-leader"));
    let all = [0, 1, 2].map(|id| settings(&places, id));
    let mut builder = member(NodeBuilder::without_signals(), &all[0]);
    let reader = builder.add_invoked_client(&all[0]).unwrap();
    let mut it = Loop::new(builder, &all[0], &[]);
    it.reader = Some(reader);
    for settings in &all[1..] {
        let builder = member(NodeBuilder::without_signals(), settings);
        it.nodes
            .push(builder.invoke_data_path(&settings.process).unwrap());
    }
    let (mut leader, mut status) = it.settle();
    assert_eq!(it.exchange(), leader != 0);
    let mut session = None;
    for next in [1, 0, 2, 0] {
        if next != leader {
            let before = status;
            it.transfer(&places[leader], next);
            (leader, status) = it.settle();
            assert_eq!((leader, status.member_id), (next, next as i32));
            assert!(status.leadership_term_id > before.leadership_term_id);
        }
        assert_eq!(it.exchange(), leader != 0, "member {leader} leads");
        let position = it.settle().1.commit_position;
        let (count, id) = it.query(position);
        assert_eq!((count, id), (it.ended, *session.get_or_insert(id)));
    }

    // Another leader dies with requests in flight.
    it.transfer(&places[0], 1);
    assert!(it.exchange());
    it.send_if(|_| true);
    drop(it.nodes.remove(1));
    it.until("the window drains", |it| it.gateway.in_flight() == 0);
    let (leader, _) = it.settle();
    assert_eq!(it.exchange(), leader != 0);
}

/// A build of [`Count`] that counts otherwise, and responds the same.
#[derive(Clone, Default, Data)]
struct Doubled(u64);

impl Service for Doubled {
    type Request = ();
    type Response = u64;
    type Query = ();
    type Answer = u64;
    type Event = ();

    fn apply(&mut self, _: &mut Context<'_, '_, Self>, (): ()) -> Result<u64, Rejection> {
        self.0 += 2;
        Ok(self.0 / 2)
    }
}

#[test]
fn a_member_whose_state_differs_does_not_serve() {
    let places = [0; 3].map(|_| Fixture::new("invoked-differs"));
    let all = [0, 1, 2].map(|id| settings(&places, id));
    let builder = member(NodeBuilder::without_signals(), &all[0]);
    let mut it = Loop::new(builder, &all[0], &[]);
    let invoke =
        |builder: NodeBuilder, id: usize| builder.invoke_data_path(&all[id].process).unwrap();
    it.nodes
        .push(invoke(member(NodeBuilder::without_signals(), &all[1]), 1));
    let start_other = || {
        let service = Typed::<Doubled>::default();
        invoke(
            NodeBuilder::without_signals()
                .with_member(&all[2], service)
                .unwrap(),
            2,
        )
    };
    it.nodes.push(start_other());
    if it.settle().0 == 2 {
        // No request is sent yet, because the member would differ while the loop still expects it to run.
        it.command(&places[2], false, |member| {
            member
                .transfer(Some(0), &Control::default(), TIMEOUT)
                .unwrap();
        });
    }

    // A member that is outvoted exits, at any time after the first request.
    let mut other = it.nodes.pop().unwrap();
    it.until("the member exits", |it| {
        it.send_if(|number| number <= 100);
        other.cycle().unwrap() == CycleStatus::Ended && it.ended == 100
    });
    assert!(!other.status().unwrap().is_serving);
    let error = other.wait().unwrap_err().to_string();
    assert!(
        error.contains("state") && error.contains("differs"),
        "{error}"
    );

    // After a restart, it is unfit.
    it.nodes.push(start_other());
    it.until("it goes on following", |it| {
        it.send_if(|number| number <= 200);
        let all = it.statuses();
        assert!(!all[2].is_serving);
        it.ended == 200
            && all[..2].iter().all(|it| it.is_serving)
            && all[2].leader_id.is_some()
            && all
                .iter()
                .all(|it| it.commit_position == all[2].commit_position)
    });
}

#[test]
fn each_start_under_a_supervisor_has_its_own_status_and_client() {
    let places = [Fixture::new("invoked-restart")];
    let (settings, supervisor) = (settings(&places, 0), Supervisor::without_signals());
    let mut lives: Vec<MemberStatus> = Vec::new();
    let reason = supervisor.run(|builder| {
        let mut it = Loop::new(member(builder, &settings), &settings, &[]);
        let first = it.statuses()[0];
        let found = (first.is_serving, first.role, first.leadership_term_id);
        assert_eq!(found, (false, Role::Follower, -1));
        assert_eq!((first.leader_id, first.active_version), (None, None));
        // The service goes on counting, whereas the gateway is new.
        it.ended = 100 * lives.len() as u64;
        let last = it.ended + 100;
        it.until("the responses arrive", |it| {
            it.send_if(|number| number <= 100);
            it.ended == last
        });
        lives.push(it.settle().1);
        match lives.len() {
            1 => fs::remove_dir_all(places[0].shm.join("driver")).unwrap(),
            _ => supervisor.stop("enough"),
        }
        it.nodes.remove(0).wait()
    });
    assert_eq!(reason.unwrap().why, "enough");
    assert!(lives[1].leadership_term_id > lives[0].leadership_term_id);
    assert!(lives[1].commit_position > lives[0].commit_position);
}

#[test]
fn a_member_that_starts_from_a_snapshot_shows_no_earlier_term() {
    let places = [Fixture::new("invoked-term")];
    let (settings, mut terms, mut seen) = (settings(&places, 0), Vec::new(), Vec::new());
    for life in 0..3 {
        let builder = member(NodeBuilder::without_signals(), &settings);
        let mut it = Loop::new(builder, &settings, &[]);
        seen.clear();
        it.until("the member serves", |it| {
            let status = it.statuses()[0];
            seen.push(status.leadership_term_id);
            status.is_serving
        });
        terms.push(it.settle().1.leadership_term_id);
        if life == 1 {
            it.command(&places[0], false, |member| {
                _ = member.command(AdminCommand::Snapshot, TIMEOUT).unwrap()
            });
        }
        let node = it.nodes.remove(0);
        node.stop("enough");
        node.wait().unwrap();
    }
    seen.dedup();
    assert!(terms[1] > 0, "{terms:?}");
    assert_eq!(seen, [-1, terms[1], terms[2]]);
}

/// Has 100 requests answered, and then reports the positions of its driver's UDP streams.
struct Requesting(Gateway<Count>, Aeron, mpsc::Sender<Vec<(i32, i64)>>);

impl Agent for Requesting {
    fn name(&self) -> &str {
        "requesting"
    }

    fn do_work(&mut self, cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        let Self(gateway, aeron, report) = self;
        let polled = gateway.poll(cycle.now, |(), outcome| {
            if outcome.unwrap() == 100 {
                report.send(udp_positions(aeron)).unwrap();
            }
        });
        let mut work = polled.map_err(Fault::stop)?;
        while gateway.next_number().is_some_and(|it| it <= 100) {
            gateway.send((), cycle.now).map_err(Fault::stop)?;
            work += 1;
        }
        Ok(WorkStatus::Worked(work))
    }
}

#[test]
fn an_agent_is_a_client_of_its_member_without_udp() {
    for (key, value) in [
        ("cluster.ingress_ipc_allowed", "true"),
        ("cluster.ingress_channel", "aeron:ipc"),
        ("cluster.egress_channel", "aeron:udp?term-length=128k"),
    ] {
        let places = [Fixture::new("invoked-agent")];
        let mut settings = settings(&places, 0);
        settings.set(key, value).unwrap();
        let mut builder = member(NodeBuilder::without_signals(), &settings);
        let (client, (report, reports)) = (builder.member_client(&settings), mpsc::channel());
        let make = |aeron| Requesting(Gateway::new(&aeron, client.unwrap(), 8), aeron, report);
        let thread = AgentThread::Beside("service");
        builder.add_agent(&settings, "own", thread, make).unwrap();
        let node = builder.run(&settings.process).unwrap();
        assert_eq!(reports.recv_timeout(TIMEOUT).unwrap(), [], "{key}");
        node.stop().unwrap();
    }
}

#[test]
fn a_node_without_a_member_has_a_descriptor_but_no_status_and_no_client() {
    let places = [Fixture::new("invoked-driver")];
    let (settings, mut builder) = (settings(&places, 0), NodeBuilder::without_signals());
    builder.add_driver(&settings).unwrap();
    let error = builder.member_client(&settings).unwrap_err().to_string();
    assert!(
        error.contains("expected an earlier `add_member`"),
        "{error}"
    );
    let mut node = builder.invoke_data_path(&settings.process).unwrap();
    node.descriptor().unwrap();
    node.cycle().unwrap();
    assert_eq!(node.status(), None);
    assert!(node.client().is_err());
    node.stop("enough");
    node.wait().unwrap();
}

#[test]
fn a_member_starts_after_a_setup_that_outlasts_its_clients_timeout() {
    let places = [Fixture::new("invoked-slow-setup")];
    let mut settings = settings(&places, 0);
    settings
        .set("driver.client_liveness_timeout", "3s")
        .unwrap();
    let builder = member(NodeBuilder::without_signals(), &settings);
    let end_ns = Now::read().mono_ns + 3_100_000_000;
    until("the setup ends", || {
        (Now::read().mono_ns > end_ns).then_some(())
    });
    Loop::new(builder, &settings, &["service*"]).exchange();
}

#[test]
fn a_client_for_a_loop_is_refused_if_no_loop_runs_it() {
    let places = [Fixture::new("invoked-run")];
    let settings = settings(&places, 0);
    let mut builder = member(NodeBuilder::without_signals(), &settings);
    builder.add_invoked_client(&settings).unwrap();
    let error = builder.run(&settings.process).err().unwrap().to_string();
    assert!(error.contains("expected `invoke`"), "{error}");
}
