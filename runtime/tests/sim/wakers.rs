//! Tests of wakers in the simulator, where a missed wake-up stalls a thread.

use taranis_runtime::{
    agent::{Agent, WorkStatus},
    io::{BlockingOps, Interest, Outcome, Socket, completions},
    mem::Word32,
    sim::{NotReached, Settings, Simulation},
};

use crate::script::{SECOND_NS, Script, at, bind, ip, start, thread};

/// The number of moves in a game of ping-pong between two threads.
const CROSSINGS: i32 = 100;

/// Returns the work status that a player reports after its move.
type StatusFn = fn() -> WorkStatus;

/// Returns an agent that increments `ball` whenever its parity equals `side`.
fn player(side: i32, ball: Word32, status: StatusFn) -> Box<dyn Agent> {
    Script::agent(move |_| {
        let crossed = ball.load_acquire();
        if crossed % 2 != side {
            return Ok(WorkStatus::Worked(0));
        }
        ball.store_release(crossed + 1);
        Ok(status())
    })
}

/// Plays ping-pong between two threads that poll only once a second unless woken. The game must
/// finish within 10 ms.
fn game(seed: u64, status: StatusFn) -> Result<(), NotReached> {
    let mut settings = Settings::seeded(seed);
    settings.wakers = true;
    settings.longest_idle_ns = SECOND_NS;
    let mut simulation = Simulation::new(settings);
    let host = simulation.add_host("host", &[]);
    let ball = Word32::alone(0);
    simulation.start("game", host, |place| {
        let players = [0, 1].map(|side| player(side, ball.clone(), status));
        players.map(|player| thread(place, vec![player])).into()
    });
    simulation.run_until(10_000_000, |_| ball.load_acquire() >= CROSSINGS)
}

#[test]
fn a_thread_that_worked_wakes_a_parked_thread() {
    for seed in 0..20 {
        game(seed, || WorkStatus::Worked(1)).unwrap();
    }
}

/// With a planted bug, a player moves but reports no work, so it does not wake the other thread.
/// The simulator must expose this by stalling the game.
#[test]
fn a_missed_wake_up_causes_a_stall() {
    for seed in 0..20 {
        game(seed, || WorkStatus::Worked(0)).unwrap_err();
    }
}

#[test]
fn a_waiting_thread_wakes_for_its_deadlines_and_for_a_stop() {
    for seed in 0..20 {
        let mut settings = Settings::seeded(seed);
        settings.wakers = true;
        settings.longest_idle_ns = SECOND_NS;
        let mut simulation = Simulation::new(settings);
        let host = simulation.add_host("host", &[]);
        let ticks = Word32::alone(0);
        let ticker = {
            let (ticks, mut next_ns) = (ticks.clone(), None);
            Script::agent(move |cycle| {
                let now_ns = cycle.now.mono_ns;
                let next_ns = next_ns.get_or_insert(now_ns);
                if now_ns >= *next_ns {
                    ticks.fetch_add(1);
                    *next_ns += 1_000_000;
                }
                cycle.wake.at(*next_ns);
                Ok(WorkStatus::Worked(0))
            })
        };
        let process = simulation.start("ticker", host, |place| vec![thread(place, vec![ticker])]);
        simulation.run_for(100_000_000);
        assert!((99..=101).contains(&ticks.load_acquire()), "{ticks:?}");
        simulation.act(taranis_runtime::sim::Act::Stop(process));
        let is_over = |simulation: &mut Simulation| !simulation.is_alive(process);
        simulation.run_until(1_000_000, is_over).unwrap();
    }
}

#[test]
fn a_refusal_wakes_a_parked_thread() {
    let mut settings = Settings::seeded(1);
    (settings.wakers, settings.longest_idle_ns) = (true, SECOND_NS);
    let mut simulation = Simulation::new(settings);
    let [host, _] = [1, 2].map(|it| simulation.add_host(&it.to_string(), &[ip(it)]));
    let refusals = Word32::alone(0);
    let (counted, mut binding) = (refusals.clone(), Some(bind(at(1, 7))));
    let sender = Script::agent(move |cycle| {
        if let Some(binding) = binding.take() {
            BlockingOps::of(cycle).ask(binding).unwrap();
        }
        counted.fetch_add(completions::refused_sockets(cycle.mail).len() as i32);
        for completion in completions::drain(cycle.mail) {
            if let Outcome::Socket(mut token) = completion.outcome {
                token.report_refusals().unwrap();
                let socket = Socket::adopt(cycle.net, token, Interest::Receive).unwrap();
                socket.send_copy(cycle.net, &[1], Some(at(2, 7))).unwrap();
            }
        }
        Ok(WorkStatus::Worked(0))
    });
    start(&mut simulation, "sender", host, vec![sender]);
    simulation.run_for(10_000_000);
    assert_eq!(refusals.load_acquire(), 1);
    simulation.forge_refusal(at(1, 7));
    simulation.run_for(1_000_000);
    assert_eq!(refusals.load_acquire(), 2);
}
