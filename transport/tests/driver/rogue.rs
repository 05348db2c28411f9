//! A simulated rogue host that sends arbitrary datagrams.

use std::{collections::VecDeque, net::SocketAddr};

use taranis_runtime::{
    agent::{Agent, Fault, WorkStatus},
    cycle::Cycle,
    invoker::Invoker,
    io::{BlockingOp, BlockingOps, Interest, Outcome, Socket, SocketOptions, completions},
    sim::ProcessId,
};

use crate::world::World;

/// The number of datagrams sent per duty cycle.
const PER_TURN: usize = 8;

struct Rogue {
    socket: Option<Socket>,
    datagrams: VecDeque<(SocketAddr, Vec<u8>)>,
}

/// Starts the rogue process on its own host. The process ends when it has sent all `datagrams`.
pub(crate) fn start(world: &mut World, datagrams: Vec<(SocketAddr, Vec<u8>)>) -> ProcessId {
    let simulation = &mut world.simulation;
    let host = simulation.add_host("rogue", &[[10, 0, 0, 99].into()]);
    simulation.start("rogue", host, |place| {
        let rogue = Rogue {
            socket: None,
            datagrams: datagrams.into(),
        };
        let agents: Vec<Box<dyn Agent>> = vec![Box::new(rogue)];
        let (backend, rng) = (place.backend(), place.rng());
        vec![Invoker::new(
            agents,
            backend,
            rng,
            place.halt(),
            place.fault_handler(),
        )]
    })
}

impl Agent for Rogue {
    fn name(&self) -> &str {
        "rogue"
    }

    fn on_start(&mut self, cycle: &mut Cycle<'_>) -> Result<(), Fault> {
        let local = SocketAddr::from(([10, 0, 0, 99], 0));
        let options = SocketOptions::UNICAST;
        let blocking_op = BlockingOp::Bind { local, options };
        BlockingOps::of(cycle)
            .ask(blocking_op)
            .map_err(Fault::stop)?;
        Ok(())
    }

    fn do_work(&mut self, cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        for completion in completions::drain(cycle.mail) {
            if let Outcome::Socket(token) = completion.outcome {
                let adopted = Socket::adopt(cycle.net, token, Interest::SendOnly);
                self.socket = Some(adopted.map_err(Fault::stop)?);
            }
        }
        let Some(socket) = self.socket else {
            return Ok(WorkStatus::Worked(0));
        };
        for _ in 0..PER_TURN {
            let Some((to, bytes)) = self.datagrams.pop_front() else {
                return Ok(WorkStatus::Finished);
            };
            let sent = socket.send_copy(cycle.net, &bytes, Some(to));
            sent.map_err(Fault::stop)?;
        }
        // Pace the sends so that no socket buffer overflows, because the driver must see every
        // datagram.
        cycle.wake.at(cycle.now.mono_ns + 50_000);
        Ok(WorkStatus::Worked(0))
    }
}
