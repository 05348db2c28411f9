//! Budgets for the consensus module's duty cycles and commit position datagrams, with the default
//! timeouts.

use taranis_cluster::node::simulated::internals::wrap_role;
use taranis_runtime::scheduler::Depth;

use super::*;
use taranis_cluster::consensus::codecs::consensus::CommitPosition;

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
fn timed() -> Service {
    handling(Idle, |_, cluster, session, time, message| {
        cluster.schedule_timer(time, time + 2)?;
        while let Err(not_sent) = session.unwrap().offer(cluster, message) {
            assert!(not_sent.is_retryable(), "{not_sent}");
            cluster.idle()?;
        }
        Ok(())
    })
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
        let is_brief = depth == Depth::Brief && status.work() > 0;
        self.1.brief.add(is_brief.into());
        Ok(status)
    }
}

/// What a test shares with its [`paced`] client.
#[derive(Clone, Default)]
struct Load {
    unsent: Shared,
    answered: Shared,
    longest_ns: Shared,
}

/// A client that sends one short message per millisecond.
fn paced(load: Load) -> impl Script {
    let mut sent_ns = 0;
    move |link, cycle| {
        let now = cycle.now;
        let period_ns = MS.cast_signed();
        let period = now.mono_ns / period_ns;
        cycle.wake.at((period + 1) * period_ns);
        let Some(session) = link.session(now) else {
            return 0;
        };
        let is_due = load.unsent.get() > 0 && period > sent_ns / period_ns;
        if is_due && session.offer(&[0; 32], now).is_ok() {
            load.unsent.add(-1);
            sent_ns = now.mono_ns;
            return 1;
        }
        let polled = session.poll(now, |egress| {
            if matches!(egress, Egress::Message { .. }) {
                load.answered.add(1);
                let waited_ns = now.mono_ns - sent_ns;
                load.longest_ns.set(load.longest_ns.get().max(waited_ns));
            }
        });
        polled.unwrap()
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
        Self::with(|member| Box::new(Counting::new(Shared::default(), machine_of(member), 1)))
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
                wrap_role(builder, "consensus", |module| {
                    Box::new(Counted(module, counts[member].clone(), false))
                });
                Ok(())
            });
        }
        let (leader, load) = (stage.settle(), Load::default());
        stage.start_script(stage.context(), "paced", paced(load.clone()));
        load.unsent.set(1);
        stage.until("it is answered", |_| load.answered.get() == 1);
        stage.run_for(SECOND_NS);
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

    /// Has the client send `count` messages, and waits for their answers.
    fn send(&mut self, count: i64) {
        self.load.unsent.set(count);
        let answered = &self.load.answered;
        self.stage
            .until("all is answered", |_| answered.get() == count);
    }

    fn commit_positions(&mut self) -> [i64; 3] {
        ALL.map(|member| self.stage.committed(member))
    }
}

/// A member has 20 slow ticks per second, and five heartbeats to and from each other member.
#[test]
fn an_idle_module_has_few_duty_cycles() {
    let mut quiet = Quiet::new();
    quiet.stage.run_for(2 * SECOND_NS);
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
    quiet.stage.cluster.simulation.omit_brief_cycles();
    let datagrams = quiet.stage.count_on_wire(|datagram| {
        let template = datagram.bytes.get(TEMPLATE_AT..TEMPLATE_AT + 2);
        let is_commit = template == Some(&CommitPosition::TEMPLATE_ID.to_le_bytes());
        (datagram.to.port() == CONSENSUS_PORT && is_commit).into()
    });
    quiet.send(MESSAGES);
    let (datagrams, (leader, follower)) = (datagrams.get(), quiet.cycles());
    let longest_ns = quiet.load.longest_ns.get();
    println!("{datagrams} datagrams; {leader} and {follower} duty cycles; {longest_ns}ns");
    let expected = MESSAGES / 5..=MESSAGES * 3 / 10;
    assert!(expected.contains(&datagrams), "{datagrams}");
    // The leader appends, and learns of three recordings. A follower reports its recording.
    assert!(leader <= MESSAGES * 9 / 2, "{leader}");
    assert!(follower <= MESSAGES * 3 / 2, "{follower}");
}

#[test]
fn a_commit_position_that_no_message_follows_is_sent_within_the_interval() {
    let mut quiet = Quiet::new();
    quiet.load.unsent.set(1);
    while quiet.load.answered.get() == 0 {
        quiet.stage.run_for(MS / 10);
    }
    // The client has its answer while the leader still holds the position back.
    let positions = quiet.commit_positions();
    let committed = positions[quiet.leader];
    let follower = (quiet.leader + 1) % 3;
    assert!(positions[follower] < committed, "{positions:?}");
    quiet.stage.run_for(11 * MS);
    assert_eq!(quiet.commit_positions(), [committed; 3]);
}

#[test]
fn messages_take_brief_duty_cycles_and_no_timer_waits_for_a_full_one() {
    const MESSAGES: i64 = 100;
    let mut quiet = Quiet::with(|_| timed());
    quiet.send(MESSAGES);
    let brief = quiet.counts[quiet.leader].brief.get();
    assert!(brief >= MESSAGES, "{brief}");
    assert_eq!(quiet.counts.each_ref().map(|it| it.deferred.get()), [0; 3]);
}
