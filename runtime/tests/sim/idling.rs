//! Tests that the rest of the simulation keeps running while an agent's callback idles, which means
//! that it waits in a loop inside one duty cycle.

use crossbeam_channel::{Sender, unbounded};
use taranis_runtime::{
    agent::{Agent, WorkStatus},
    cycle::Stopping,
    io::{BlockingOps, Interest, Outcome, Socket, completions},
    mem::Word32,
    sim::{Act, Delay, ProcessId, Settings, SimAction, Simulation},
};

use crate::script::{SECOND_NS, Script, at, bind, ip, start, thread};

/// How the idling agent's wait ended, and how many nanoseconds it took.
type IdleResult = (Result<(), Stopping>, i64);

/// Returns an agent that idles in its first duty cycle until `arrived` has delivered `enough`
/// messages.
fn idler(
    enough: usize,
    arrived: crossbeam_channel::Receiver<u8>,
    tx: Sender<IdleResult>,
) -> Box<dyn Agent> {
    Script::idler(move |cycle| {
        let begun = cycle.now.mono_ns;
        let mut count = 0;
        let ended = loop {
            count += arrived.try_iter().count();
            if count >= enough {
                break Ok(());
            }
            if let Err(stopping) = cycle.run_peers() {
                break Err(stopping);
            }
        };
        tx.send((ended, cycle.now.mono_ns - begun)).unwrap();
        Ok(WorkStatus::Finished)
    })
}

/// Returns an agent that receives datagrams on host 1. It shares the idling agent's thread.
fn receiver(tx: Sender<u8>) -> Box<dyn Agent> {
    let mut is_submitted = false;
    Script::agent(move |cycle| {
        if !std::mem::replace(&mut is_submitted, true) {
            BlockingOps::of(cycle).ask(bind(at(1, 7))).unwrap();
        }
        for completion in completions::drain(cycle.mail) {
            if let Outcome::Socket(token) = completion.outcome {
                Socket::adopt(cycle.net, token, Interest::Receive).unwrap();
            }
        }
        for datagram in completions::datagrams(cycle.mail) {
            tx.send(datagram.bytes[0]).unwrap();
        }
        Ok(WorkStatus::Worked(0))
    })
}

/// Sends a datagram every millisecond from host 2.
fn ticker() -> Box<dyn Agent> {
    let (mut is_submitted, mut socket, mut next_ns) = (false, None, 0);
    Script::agent(move |cycle| {
        if !std::mem::replace(&mut is_submitted, true) {
            BlockingOps::of(cycle).ask(bind(at(2, 7))).unwrap();
        }
        for completion in completions::drain(cycle.mail) {
            if let Outcome::Socket(token) = completion.outcome {
                socket = Some(Socket::adopt(cycle.net, token, Interest::SendOnly).unwrap());
            }
        }
        if let (Some(socket), true) = (socket, cycle.now.mono_ns >= next_ns) {
            socket.send_copy(cycle.net, &[1], Some(at(1, 7))).unwrap();
            next_ns = cycle.now.mono_ns + 1_000_000;
        }
        cycle.wake.at(next_ns);
        Ok(WorkStatus::Worked(0))
    })
}

struct World {
    simulation: Simulation,
    idling: ProcessId,
    ended: crossbeam_channel::Receiver<IdleResult>,
}

fn world(seed: u64, enough: usize) -> World {
    let mut settings = Settings::seeded(seed);
    settings.stall_timeout_ns = 30_000_000;
    let mut simulation = Simulation::new(settings);
    let hosts = [1, 2].map(|host| simulation.add_host(&format!("{host}"), &[ip(host)]));
    let (tx, ended) = unbounded();
    let (arrived, arrivals) = unbounded();
    let agents = vec![receiver(arrived), idler(enough, arrivals, tx)];
    let idling = start(&mut simulation, "idling", hosts[0], agents);
    start(&mut simulation, "ticker", hosts[1], vec![ticker()]);
    World {
        simulation,
        idling,
        ended,
    }
}

#[test]
fn other_agents_run_and_time_passes_while_a_callback_idles() {
    for seed in 0..10 {
        let mut world = world(seed, 20);
        let ended = |_: &mut Simulation| !world.ended.is_empty();
        world.simulation.run_until(SECOND_NS, ended).unwrap();
        let (result, took_ns) = world.ended.recv().unwrap();
        assert_eq!(result, Ok(()));
        assert!(
            took_ns > 18_000_000,
            "20 ticks of a millisecond in {took_ns} ns"
        );
        assert!(world.simulation.is_alive(world.idling));
    }
}

#[test]
fn a_kill_and_a_stop_end_the_callback() {
    for steps in 0..200 {
        let mut world = world(3, usize::MAX);
        world
            .simulation
            .act(Act::KillAfter(world.idling, 10 + steps));
        world.simulation.run_for(3_000_000);
        assert!(!world.simulation.is_alive(world.idling));
        // The agent was killed either while idling or before it started.
        let ended = world.ended.try_recv().ok().map(|(result, _)| result);
        assert!(matches!(ended, None | Some(Err(Stopping))), "{ended:?}");
    }
    let mut world = world(4, usize::MAX);
    world.simulation.plan(3_000_000, Act::Stop(world.idling));
    world.simulation.run_for(5_000_000);
    let (result, took_ns) = world.ended.try_recv().unwrap();
    assert_eq!(result, Err(Stopping));
    assert!((2_000_000..5_000_000).contains(&took_ns), "{took_ns} ns");
    assert!(!world.simulation.is_alive(world.idling));
}

#[test]
#[should_panic(expected = "a callback has idled until")]
fn a_callback_that_never_comes_back_is_named() {
    let mut world = world(4, usize::MAX);
    world.simulation.run_for(1_000_000);
}

#[test]
fn an_agent_that_cannot_run_during_a_long_wait_does_not_slow_time_down() {
    let mut settings = Settings::seeded(1);
    settings.longest_idle_ns = 50_000_000;
    // Without skips, each 100 ms then take thousands of rounds.
    settings.turn = Delay::between(1_000, 2_000);
    let mut simulation = Simulation::new(settings);
    let host = simulation.add_host("host", &[]);
    let poller = Script::idler(|cycle| {
        cycle.wake.at(cycle.now.mono_ns + 1_000_000);
        Ok(WorkStatus::Worked(0))
    });
    start(&mut simulation, "poller", host, vec![poller]);
    simulation.run_for(1_000_000);
    let (tx, counts) = unbounded();
    let waiter = Script::idler(move |cycle| {
        for _ in 0..2 {
            let (end_ns, mut rounds) = (cycle.now.mono_ns + 500_000_000, 0);
            while cycle.now.mono_ns < end_ns {
                cycle.run_peers().unwrap();
                rounds += 1;
            }
            tx.send(rounds).unwrap();
        }
        Ok(WorkStatus::Finished)
    });
    start(&mut simulation, "waiter", host, vec![waiter]);
    simulation.run_for(1_000_000);
    let counts: Vec<u32> = counts.try_iter().collect();
    assert!(counts[1] < 1_000, "{counts:?}");
}

#[test]
fn a_callback_that_waits_for_what_only_the_owner_can_do_is_killed() {
    const FOR_GOOD_NS: u64 = 1 << 50;
    for fault in ["kill", "stall", "hung disk", "short stall"] {
        let mut simulation = Simulation::new(Settings::seeded(1));
        let host = simulation.add_host("host", &[]);
        let idle = Script::agent(|_| Ok(WorkStatus::Worked(0)));
        let needed = start(&mut simulation, "needed", host, vec![idle]);
        let waiter = Script::idler(|cycle| {
            let end_ns = cycle.now.mono_ns + 200_000_000;
            while cycle.now.mono_ns < end_ns && cycle.run_peers().is_ok() {}
            Ok(WorkStatus::Worked(1))
        });
        let waiting = start(&mut simulation, "waiting", host, vec![waiter]);
        SimAction::Depend(waiting, needed).apply(&mut simulation);
        match fault {
            "kill" => simulation.act(Act::Kill(needed)),
            "stall" => simulation.act(Act::Stall(needed, FOR_GOOD_NS)),
            "hung disk" => simulation.stall_disk(host, FOR_GOOD_NS),
            _ => simulation.act(Act::Stall(needed, SECOND_NS)),
        }
        simulation.run_for(1_000_000);
        let ends_by_itself = fault == "short stall";
        assert_eq!(simulation.is_alive(waiting), ends_by_itself, "{fault}");
    }
}

#[test]
fn an_agent_that_may_idle_is_not_run_inside_the_idle_call_of_another() {
    for seed in 0..20 {
        let mut simulation = Simulation::new(Settings::seeded(seed));
        let host = simulation.add_host("host", &[]);
        let (tx, depths) = unbounded();
        let running = Word32::alone(0);
        simulation.start("idlers", host, |place| {
            let agents = (0..4).map(|_| counting_idler(running.clone(), tx.clone()));
            let agents: Vec<_> = agents.collect();
            agents
                .into_iter()
                .map(|agent| thread(place, vec![agent]))
                .collect()
        });
        simulation.run_for(10_000_000);
        let depths: Vec<i32> = depths.try_iter().collect();
        assert!(
            depths.len() > 20 && depths.iter().all(|depth| *depth == 1),
            "{depths:?}"
        );
    }
}

/// Returns an agent that reports how many such agents are running at once, and then idles briefly.
fn counting_idler(running: Word32, tx: Sender<i32>) -> Box<dyn Agent> {
    Script::idler(move |cycle| {
        tx.send(running.fetch_add(1) + 1).unwrap();
        for _ in 0..3 {
            cycle.run_peers().unwrap();
        }
        running.fetch_add(-1);
        Ok(WorkStatus::Worked(1))
    })
}
