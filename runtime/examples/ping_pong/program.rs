// Two agents exchange numbered datagrams: first on two pinned threads, and then in a simulation.
use std::{error::Error, net::SocketAddr};

use taranis_runtime::{
    agent::{Agent, Fault, WorkStatus},
    cycle::{Cycle, Rng},
    halt::Halt,
    idle::IdleStrategy,
    invoker::Invoker,
    io::{
        BackendChoice, Backends, BlockingOp, BlockingOps, Interest, Outcome, Socket, SocketOptions,
        completions,
    },
    mem::RegionMapper,
    pin,
    runner::{Runners, ThreadPlan},
    sim::{Settings, Simulation},
};

const ROUND_TRIPS: u32 = 100;
const RESEND_NS: i64 = 10_000_000;

/// A UDP socket. Binding may block, so the agent requests it, and gets the socket in a later cycle.
enum Port {
    Unbound(SocketAddr),
    Binding,
    Bound(Socket),
}

impl Port {
    fn poll(&mut self, cycle: &mut Cycle<'_>) -> Result<Option<Socket>, Fault> {
        if let Self::Unbound(local) = *self {
            let options = SocketOptions::UNICAST;
            let bind = BlockingOp::Bind { local, options };
            BlockingOps::of(cycle).ask(bind).map_err(Fault::stop)?;
            *self = Self::Binding;
        }
        for completion in completions::drain(cycle.mail) {
            match (completion.outcome, &*self) {
                (Outcome::Socket(token), _) => {
                    let socket = Socket::adopt(cycle.net, token, Interest::Receive);
                    *self = Self::Bound(socket.map_err(Fault::stop)?);
                }
                (Outcome::Failed(error), Self::Binding) => return Err(Fault::stop(error)),
                _ => {} // A send has ended. One that has failed counts as a lost datagram.
            }
        }
        Ok(match *self {
            Self::Bound(socket) => Some(socket),
            _ => None,
        })
    }
}

/// Returns each datagram to its sender.
struct Pong(Port);

impl Agent for Pong {
    fn name(&self) -> &str {
        "pong"
    }

    fn do_work(&mut self, cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        let Some(socket) = self.0.poll(cycle)? else {
            return Ok(WorkStatus::Worked(0));
        };
        let mut work = 0;
        for ping in completions::datagrams(cycle.mail).filter(|it| it.bytes.len() == 4) {
            let queued = socket.send_copy(cycle.net, ping.bytes, Some(ping.from));
            work += usize::from(queued.is_ok());
        }
        Ok(WorkStatus::Worked(work))
    }
}

/// Sends each number until it comes back, and stops its process after the last.
struct Ping {
    port: Port,
    to: SocketAddr,
    number: u32,
    send_ns: i64,
    halt: Halt,
}

impl Ping {
    fn new(to: SocketAddr, halt: Halt) -> Self {
        Self {
            port: Port::Unbound(([0, 0, 0, 0], 0).into()),
            to,
            number: 0,
            send_ns: i64::MIN,
            halt,
        }
    }
}

impl Agent for Ping {
    fn name(&self) -> &str {
        "ping"
    }

    fn do_work(&mut self, cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        let Some(socket) = self.port.poll(cycle)? else {
            return Ok(WorkStatus::Worked(0));
        };
        let (now_ns, expected) = (cycle.now.mono_ns, self.number.to_le_bytes());
        if completions::datagrams(cycle.mail).any(|it| it.bytes == expected) {
            (self.number, self.send_ns) = (self.number + 1, now_ns);
        }
        if self.number == ROUND_TRIPS {
            self.halt.request("ping", "all numbers have come back");
            return Ok(WorkStatus::Finished);
        }
        let is_due = now_ns >= self.send_ns;
        if is_due {
            let bytes = self.number.to_le_bytes();
            let queued = socket.send_copy(cycle.net, &bytes, Some(self.to));
            queued.map_err(Fault::count)?;
            self.send_ns = now_ns + RESEND_NS;
        }
        cycle.wake.at(self.send_ns);
        Ok(WorkStatus::Worked(is_due.into()))
    }
}

/// Runs each agent on a thread that spins on a core of its own, and returns why they have stopped.
fn on_pinned_threads(address: SocketAddr) -> Result<String, Box<dyn Error>> {
    let (halt, backends) = (Halt::new(), Backends::choose(BackendChoice::Auto)?);
    let agents: [Box<dyn Agent>; 2] = [
        Box::new(Pong(Port::Unbound(address))),
        Box::new(Ping::new(address, halt.clone())),
    ];
    let mut runners = Runners::new(halt.clone());
    for (agent, core) in agents.into_iter().zip(pin::allowed_cores().iter().cycle()) {
        let plan = ThreadPlan {
            name: agent.name().to_owned(),
            core: Some(*core),
            idle: IdleStrategy::BusySpin,
        };
        let backend = backends.maker(RegionMapper::of_files(), None)?;
        let on_fault = Box::new(|agent: &str, fault: &Fault| eprintln!("{agent}: {fault}"));
        let invoker = Invoker::new(vec![agent], backend, Rng::new(), halt.clone(), on_fault);
        runners.start(plan, invoker)?;
    }
    Ok(runners.join().ok_or("nothing has stopped the agents")?.why)
}

/// Runs the same agents on two simulated hosts, whose link loses one datagram in ten. Returns the hash
/// of all events, which depends only on the seed.
fn from_seed(seed: u64) -> Result<u64, Box<dyn Error>> {
    let mut settings = Settings::seeded(seed);
    settings.link.loss_ppm = 100_000;
    let mut simulation = Simulation::new(settings);
    let address: SocketAddr = "10.0.0.1:9000".parse()?;
    let mut start = |name, ip, make: &dyn Fn(Halt) -> Box<dyn Agent>| {
        let host = simulation.add_host(name, &[ip]);
        simulation.start(name, host, |place| {
            let (agents, backend, rng) = (vec![make(place.halt())], place.backend(), place.rng());
            let on_fault = place.fault_handler();
            vec![Invoker::new(agents, backend, rng, place.halt(), on_fault)]
        })
    };
    let pong = |_| Box::new(Pong(Port::Unbound(address))) as Box<dyn Agent>;
    let ping = |halt| Box::new(Ping::new(address, halt)) as Box<dyn Agent>;
    start("pong", address.ip(), &pong);
    let process = start("ping", "10.0.0.2".parse()?, &ping);
    simulation.run_until(10_000_000_000, |it| !it.is_alive(process))?;
    match simulation.take_faults().pop() {
        Some((_, fault)) => Err(fault.into()),
        None => Ok(simulation.hash()),
    }
}

fn main() -> Result<(), Box<dyn Error>> {
    println!("{}", on_pinned_threads("127.0.0.1:20121".parse()?)?);
    for seed in [1, 1, 2] {
        println!("seed {seed}: {:016x}", from_seed(seed)?);
    }
    Ok(())
}
