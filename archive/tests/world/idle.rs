//! Counts the archive's duty cycles while it is idle and while it records. The simulator verifies
//! that the skipped ones would have had no work.

use std::cell::Cell;

use taranis_archive::conductor::ArchiveThreadingMode;
use taranis_runtime::{
    agent::{Agent, AgentProfile, Fault, WorkStatus},
    cycle::Cycle,
    scheduler::{Depth, Probe},
    sim::Settings,
};
use taranis_transport::counters::type_id::{ARCHIVE_CONTROL_SESSIONS, ARCHIVE_CYCLE_TIME_EXCEEDED};

use crate::world::{CONTROL, MS, World};

const MODES: [ArchiveThreadingMode; 2] = [
    ArchiveThreadingMode::Shared,
    ArchiveThreadingMode::Dedicated,
];

thread_local! {
    /// The duty cycles of the conductor, and those of the recorder and the replayer.
    static TURNS: Cell<[u32; 2]> = const { Cell::new([0; 2]) };
}

/// An archive agent whose duty cycles are counted, except for the simulator's audits.
pub(crate) struct Counted(pub(crate) Box<dyn Agent>);

impl Agent for Counted {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn on_start(&mut self, cycle: &mut Cycle<'_>) -> Result<(), Fault> {
        self.0.on_start(cycle)
    }

    fn has_work(&mut self, probe: Probe) -> bool {
        self.0.has_work(probe)
    }

    fn do_work(&mut self, cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        let mut turns = TURNS.get();
        let is_worker = self.name() != "archive-conductor";
        turns[usize::from(is_worker)] += u32::from(cycle.probe().depth != Depth::Audit);
        TURNS.set(turns);
        self.0.do_work(cycle)
    }

    fn close_work(&mut self, cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        self.0.close_work(cycle)
    }

    fn on_close(&mut self, cycle: &mut Cycle<'_>) {
        self.0.on_close(cycle);
    }

    fn profile(&self) -> AgentProfile {
        self.0.profile()
    }
}

fn world_in(mode: ArchiveThreadingMode) -> World {
    World::with_archive(Settings::seeded(1), |_| {}, |it| it.threading_mode = mode)
}

/// The embedded Aeron client checks its driver at most every 16 ms, and a dedicated agent wakes
/// every 75 ms to measure stalls. Sessions and recordings add one duty cycle per second in all.
#[test]
fn idle_sessions_and_recordings_need_duty_cycles_only_for_timers() {
    for mode in MODES {
        let mut world = world_in(mode);
        let _recording = world.record();
        let _sessions = [(); 20].map(|()| world.connect(CONTROL));
        world.run_for(100 * MS);
        TURNS.take();
        world.run_for(2_000 * MS);
        let [conductor, workers] = TURNS.take();
        assert!((2..=130).contains(&conductor), "{mode:?}: {conductor}");
        assert!(workers <= 2 * 28, "{mode:?}: {workers}");
        let stalls = world.counted(ARCHIVE_CYCLE_TIME_EXCEEDED);
        assert!(stalls.iter().all(|count| *count == 0), "{stalls:?}");
    }
}

/// One duty cycle submits the write, and another takes its completion.
#[test]
fn a_recorded_message_takes_two_duty_cycles_of_one_agent() {
    const MESSAGES: u32 = 100;
    for mode in MODES {
        let mut world = world_in(mode);
        let (mut publication, id, _) = world.record();
        world.run_for(100 * MS);
        TURNS.take();
        let since_ns = world.simulation.now_ns();
        for _ in 0..MESSAGES {
            let end = world.publish(&mut publication, [100]);
            world.until_recorded(id, end);
        }
        let timers = ((world.simulation.now_ns() - since_ns) / (15 * MS) + 3) as u32;
        let [conductor, workers] = TURNS.take();
        let (recorder, other) = match mode {
            ArchiveThreadingMode::Shared => (conductor, workers),
            _ => (workers, conductor),
        };
        let expected = 2 * MESSAGES..=2 * MESSAGES + timers;
        assert!(expected.contains(&recorder), "{mode:?}: {recorder}");
        assert!(other <= timers, "{mode:?}: {other} of {timers}");
    }
}

#[test]
fn the_sessions_of_clients_that_have_gone_end_before_their_next_ping() {
    let mut world = World::new(1);
    let sessions = [(); 3].map(|()| world.connect("aeron:udp?endpoint=10.0.0.1:0"));
    assert_eq!(world.counted(ARCHIVE_CONTROL_SESSIONS), [4]);
    sessions.into_iter().for_each(|session| session.close());
    world.run_for(50 * MS);
    assert_eq!(world.counted(ARCHIVE_CONTROL_SESSIONS), [1]);
}

/// The pings of 40 sessions are due at the same time, and need more than one slice.
#[test]
fn every_idle_session_gets_its_ping() {
    let mut world = World::with_long_idle(1);
    let sessions = [(); 40].map(|()| world.connect(CONTROL));
    world.run_for(100 * MS);
    let published = |world: &World| {
        let counters = world.aeron.counters().iter();
        let is_response = |label: String| label.starts_with("pub-pos") && label.contains(" 20 ");
        let responses = counters.filter(|one| is_response(one.label()));
        responses.map(|one| one.value()).collect::<Vec<_>>()
    };
    let before = published(&world);
    assert_eq!(before.len(), sessions.len() + 1);
    world.run_for(2_100 * MS);
    let after = published(&world);
    assert!(before.iter().zip(&after).all(|(a, b)| a < b), "{after:?}");
}
