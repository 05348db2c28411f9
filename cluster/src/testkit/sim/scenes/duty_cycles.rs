//! Budgets for the consensus module's duty cycles and commit position datagrams, with the default
//! timeouts.

use taranis_runtime::{
    __private::omit_brief_cycles,
    agent::{Agent, Fault, WorkStatus},
    cycle::Cycle,
    sbe::Message,
    scheduler::{Depth, Probe},
    sim::{Fate, OnWire},
};
use taranis_transport::client::Aeron;

use super::{
    fixtures::{
        actors::{Counting, Shared},
        stage::{ALL, Stage},
    },
    slow_names::SECOND_NS,
};
use crate::{
    client::{ClusterSession, Connect, Egress},
    consensus::codecs::consensus::CommitPosition,
    module::ModuleContext,
    service::{ClientSession, Cluster, ClusteredService, ServiceError},
    testkit::sim::{
        configs::{self, CONSENSUS_PORT, machine_of},
        machine::add_member,
    },
};

const MILLISECOND_NS: u64 = 1_000_000;
/// The offset of the template id in a datagram: after the frame's header and the block length.
const TEMPLATE_AT: usize = 34;

/// What a consensus module has done.
#[derive(Clone, Default)]
struct Counts {
    /// Its duty cycles, apart from those in which the simulator audits it.
    cycles: Shared,
    /// Those of them that were brief, and had work.
    brief: Shared,
    /// The full checks that found an input which a brief one would have left waiting.
    deferred: Shared,
}

/// Counts what an agent does. The flag says whether its last check has reported work.
struct Counted(Box<dyn Agent>, Counts, bool);

/// Answers each message, and asks for a timer.
struct Timed;

impl ClusteredService for Timed {
    fn on_session_message(
        &mut self,
        cluster: &mut Cluster<'_>,
        session: Option<ClientSession>,
        timestamp: i64,
        message: &[u8],
    ) -> Result<(), ServiceError> {
        cluster.schedule_timer(timestamp, timestamp + 2)?;
        while let Err(not_sent) = session.unwrap().offer(cluster, message) {
            assert!(not_sent.is_retryable(), "{not_sent}");
            cluster.idle()?;
        }
        Ok(())
    }
}

impl Agent for Counted {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn on_start(&mut self, cycle: &mut Cycle<'_>) -> Result<(), Fault> {
        self.0.on_start(cycle)
    }

    fn has_work(&mut self, probe: Probe) -> bool {
        self.2 = self.0.has_work(probe);
        let is_deferred = self.2 && !self.0.has_work(Probe::new(probe.now, Depth::Brief));
        self.1.deferred.add(is_deferred.into());
        self.2
    }

    fn do_work(&mut self, cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        let (depth, status) = (cycle.probe().depth, self.0.do_work(cycle)?);
        let is_audit = depth == Depth::Audit || depth == Depth::Brief && !self.2;
        self.1.cycles.add((!is_audit).into());
        self.1
            .brief
            .add((depth == Depth::Brief && status.work() > 0).into());
        Ok(status)
    }
}

/// What a test shares with its [`Paced`] client.
#[derive(Clone, Default)]
struct Load {
    unsent: Shared,
    answered: Shared,
    longest_ns: Shared,
}

/// A client that sends one short message per millisecond.
struct Paced {
    aeron: Aeron,
    connect: Connect,
    session: Option<ClusterSession>,
    load: Load,
    sent_ns: i64,
}

impl Agent for Paced {
    fn name(&self) -> &str {
        "paced"
    }

    fn do_work(&mut self, cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        let (now, load) = (cycle.now, &self.load);
        let period_ns = MILLISECOND_NS.cast_signed();
        let period = now.mono_ns / period_ns;
        cycle.wake.at((period + 1) * period_ns);
        let Some(session) = &mut self.session else {
            self.session = self.connect.poll(&self.aeron, now).unwrap();
            return Ok(WorkStatus::Worked(0));
        };
        let is_due = load.unsent.get() > 0 && period > self.sent_ns / period_ns;
        if is_due && session.offer(&[0; 32], now).is_ok() {
            load.unsent.add(-1);
            self.sent_ns = now.mono_ns;
            return Ok(WorkStatus::Worked(1));
        }
        let polled = session.poll(now, |egress| {
            if matches!(egress, Egress::Message { .. }) {
                load.answered.add(1);
                let waited_ns = now.mono_ns - self.sent_ns;
                load.longest_ns.set(load.longest_ns.get().max(waited_ns));
            }
        });
        Ok(WorkStatus::Worked(polled.unwrap()))
    }
}

/// A cluster with one session, in which the haste after the election is over.
struct Quiet {
    stage: Stage,
    leader: usize,
    load: Load,
    counts: [Counts; 3],
}

impl Quiet {
    fn new() -> Self {
        Self::with(|member| {
            Box::new(Counting {
                count: Shared::default(),
                member: machine_of(member),
                pieces: 1,
            })
        })
    }

    fn with(service: fn(usize) -> Box<dyn ClusteredService>) -> Self {
        let mut stage = Stage::new(1);
        stage.log_channel = "aeron:udp?term-length=1m";
        stage.set = |settings| {
            let (context, defaults) = (&mut settings.cluster.context, ModuleContext::default());
            context.leader_heartbeat_interval = defaults.leader_heartbeat_interval;
            context.leader_heartbeat_timeout = defaults.leader_heartbeat_timeout;
            context.startup_canvass_timeout = defaults.startup_canvass_timeout;
        };
        let counts: [Counts; 3] = Default::default();
        for member in ALL {
            let settings = stage.settings(member);
            stage.cluster.start_with(member, &settings, |builder| {
                add_member(builder, &settings, service(member))?;
                builder
                    .wrap_module(|module| Box::new(Counted(module, counts[member].clone(), false)));
                Ok(())
            });
        }
        let (leader, load) = (stage.settle(), Load::default());
        stage.start_client(configs::client(&stage.members), |aeron, connect| Paced {
            aeron,
            connect,
            session: None,
            load: load.clone(),
            sent_ns: 0,
        });
        load.unsent.set(1);
        stage.until("it is answered", |_| load.answered.get() == 1);
        stage.cluster.run_for(SECOND_NS);
        let of_members = counts
            .iter()
            .flat_map(|it| [&it.cycles, &it.brief, &it.deferred]);
        for count in of_members.chain([&load.answered, &load.longest_ns]) {
            count.set(0);
        }
        Self {
            stage,
            leader,
            load,
            counts,
        }
    }

    /// Returns the duty cycles of the leader, and the most of any follower.
    fn cycles(&self) -> (i64, i64) {
        let of = |after: usize| self.counts[(self.leader + after) % 3].cycles.get();
        (of(0), of(1).max(of(2)))
    }

    fn commit_positions(&mut self) -> [i64; 3] {
        ALL.map(|member| {
            self.stage
                .cluster
                .observer
                .shown(member)
                .unwrap()
                .commit_position
        })
    }
}

/// A member has 20 slow ticks per second, and five heartbeats to and from each other member.
#[test]
fn an_idle_module_has_few_duty_cycles() {
    let mut quiet = Quiet::new();
    quiet.stage.cluster.run_for(2 * SECOND_NS);
    let (leader, follower) = quiet.cycles();
    println!("in two seconds: {leader} duty cycles on the leader, {follower} on a follower");
    assert!((40..=100).contains(&leader), "{leader}");
    assert!((40..=90).contains(&follower), "{follower}");
}

#[test]
fn commit_positions_are_rare_at_a_thousand_messages_per_second() {
    const MESSAGES: i64 = 400;
    let mut quiet = Quiet::new();
    // At this rate, a node that does not spin parks after each cycle.
    omit_brief_cycles(&mut quiet.stage.cluster.simulation);
    let (datagrams, load) = (Shared::default(), quiet.load.clone());
    let counted = datagrams.clone();
    let wire = move |datagram: &mut OnWire<'_>| {
        let template = datagram.bytes.get(TEMPLATE_AT..TEMPLATE_AT + 2);
        let is_commit = template == Some(&CommitPosition::TEMPLATE_ID.to_le_bytes());
        counted.add((datagram.to.port() == CONSENSUS_PORT && is_commit).into());
        Fate::Pass
    };
    quiet
        .stage
        .cluster
        .simulation
        .set_wire(Some(Box::new(wire)));
    load.unsent.set(MESSAGES);
    quiet
        .stage
        .until("all is answered", |_| load.answered.get() == MESSAGES);
    let (datagrams, (leader, follower)) = (datagrams.get(), quiet.cycles());
    println!(
        "{datagrams} datagrams; {leader} and {follower} duty cycles; {}ns",
        load.longest_ns.get()
    );
    assert!(
        (MESSAGES / 5..=MESSAGES * 3 / 10).contains(&datagrams),
        "{datagrams}"
    );
    // The leader appends, and learns of three recordings. A follower reports its recording.
    assert!(leader <= MESSAGES * 9 / 2, "{leader}");
    assert!(follower <= MESSAGES * 3 / 2, "{follower}");
}

#[test]
fn a_commit_position_that_no_message_follows_is_sent_within_the_interval() {
    let mut quiet = Quiet::new();
    quiet.load.unsent.set(1);
    while quiet.load.answered.get() == 0 {
        quiet.stage.cluster.run_for(MILLISECOND_NS / 10);
    }
    // The client has its answer while the leader still holds the position back.
    let positions = quiet.commit_positions();
    let committed = positions[quiet.leader];
    assert!(
        positions[(quiet.leader + 1) % 3] < committed,
        "{positions:?}"
    );
    quiet.stage.cluster.run_for(11 * MILLISECOND_NS);
    assert_eq!(quiet.commit_positions(), [committed; 3]);
}

#[test]
fn messages_take_brief_duty_cycles_and_no_timer_waits_for_a_full_one() {
    const MESSAGES: i64 = 100;
    let mut quiet = Quiet::with(|_| Box::new(Timed));
    let load = quiet.load.clone();
    load.unsent.set(MESSAGES);
    quiet
        .stage
        .until("all is answered", |_| load.answered.get() == MESSAGES);
    let brief = quiet.counts[quiet.leader].brief.get();
    assert!(brief >= MESSAGES, "{brief}");
    assert_eq!(quiet.counts.each_ref().map(|it| it.deferred.get()), [0; 3]);
}
