//! Measures the round trip of a 64-byte UDP message over a veth pair, with UDP sockets and with
//! `AF_XDP` sockets: `af-xdp-floor [ROUNDS]`.
//!
//! The result is a floor for a backend that bypasses the kernel's network stack. Each end spins on
//! a core of its own, in a network namespace that ends with this process. The program needs root
//! and the `ip` command.

mod link;
mod redirect;
mod xsk;

use std::{
    env, io,
    net::UdpSocket,
    process::ExitCode,
    sync::atomic::{AtomicBool, Ordering},
    thread,
    time::{Duration, Instant},
};

use link::{End, Link, PORT};
use redirect::Mode;
use xsk::XdpSocket;

const WARM_UP: Duration = Duration::from_millis(100);
const STEADY: Duration = Duration::from_millis(400);
const TIMEOUT: Duration = Duration::from_secs(5);
const CONTENDERS: [(&str, Option<Mode>); 3] = [
    ("UDP sockets", None),
    ("AF_XDP, generic XDP", Some(Mode::Generic)),
    ("AF_XDP, veth's own XDP", Some(Mode::Driver)),
];

type Message = [u8; 64];

/// One end of a transport. Neither call blocks.
trait Wire: Send {
    fn send(&mut self, message: &Message) -> io::Result<()>;
    fn receive(&mut self) -> io::Result<Option<Message>>;
}

impl Wire for UdpSocket {
    fn send(&mut self, message: &Message) -> io::Result<()> {
        UdpSocket::send(self, message).map(drop)
    }

    fn receive(&mut self) -> io::Result<Option<Message>> {
        let mut message = [0; size_of::<Message>()];
        match self.recv(&mut message) {
            Ok(_) => Ok(Some(message)),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(None),
            Err(error) => Err(error),
        }
    }
}

/// Turns the negative result of the system call `what` into an error.
fn checked<T: PartialOrd + Default>(what: &str, result: T) -> io::Result<T> {
    if result >= T::default() {
        return Ok(result);
    }
    let error = io::Error::last_os_error();
    Err(io::Error::new(error.kind(), format!("{what}: {error}")))
}

fn main() -> ExitCode {
    let arguments: Vec<_> = env::args().skip(1).collect();
    let rounds = match &arguments[..] {
        [] => Some(3),
        [rounds] => rounds.parse().ok().filter(|it| (1..=1_000).contains(it)),
        _ => None,
    };
    let Some(rounds) = rounds else {
        eprintln!("af-xdp-floor: {arguments:?}: expected a number of rounds from 1 to 1000");
        return ExitCode::from(2);
    };
    match compare(rounds) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("af-xdp-floor: {error}");
            ExitCode::FAILURE
        }
    }
}

/// Measures the contenders in turn, and prints a table of all their round trips.
fn compare(rounds: usize) -> io::Result<()> {
    let mut all = CONTENDERS.map(|_| Vec::new());
    for _ in 0..rounds {
        for ((name, mode), times) in CONTENDERS.into_iter().zip(&mut all) {
            let named = |error| io::Error::other(format!("{name}: {error}"));
            times.extend(measure(mode).map_err(named)?);
        }
    }
    all.iter_mut().for_each(|times| times.sort_unstable());
    let us =
        |times: &[Duration], percent: usize| times[times.len() * percent / 100].as_secs_f64() * 1e6;
    println!("| over veth | round trips | p50 | p99 | p50 / that of UDP sockets |");
    println!("|---|---|---|---|---|");
    for ((name, _), times) in CONTENDERS.iter().zip(&all) {
        let (count, p50, p99) = (times.len(), us(times, 50), us(times, 99));
        let ratio = p50 / us(&all[0], 50);
        println!("| {name} | {count} | {p50:.1} µs | {p99:.1} µs | {ratio:.2} |");
    }
    Ok(())
}

/// Measures one contender on a new link. `mode` is `None` for UDP sockets.
fn measure(mode: Option<Mode>) -> io::Result<Vec<Duration>> {
    let link = Link::create()?;
    let open = |end: End| {
        link.inside(end, || -> io::Result<Box<dyn Wire>> {
            if let Some(mode) = mode {
                return Ok(Box::new(XdpSocket::open(end, mode)?));
            }
            let socket = UdpSocket::bind((end.ip(), PORT))?;
            socket.connect((end.other().ip(), PORT))?;
            socket.set_nonblocking(true)?;
            Ok(Box::new(socket))
        })
    };
    let (mut near, mut far) = (open(End::Near)?, open(End::Far)?);
    link.wait_until_up()?;
    let is_over = AtomicBool::new(false);
    thread::scope(|scope| {
        let echoing = scope.spawn(|| pin(1).and_then(|()| echo(&mut *far, &is_over)));
        let times = scope
            .spawn(|| pin(0).and_then(|()| ping(&mut *near)))
            .join();
        is_over.store(true, Ordering::Relaxed);
        let echoed = echoing.join().expect("the echoing thread does not panic");
        echoed.and(times.expect("the sending thread does not panic"))
    })
}

/// Pins the calling thread to the core with this index among those that it may use.
fn pin(index: usize) -> io::Result<()> {
    let size = size_of::<libc::cpu_set_t>();
    // SAFETY: a CPU set is plain bits, the calls get its size, and all cores are below the limit.
    unsafe {
        let mut set = std::mem::zeroed();
        checked(
            "sched_getaffinity",
            libc::sched_getaffinity(0, size, &mut set),
        )?;
        let mut cores = (0..libc::CPU_SETSIZE as usize).filter(|it| libc::CPU_ISSET(*it, &set));
        let core = cores.nth(index);
        let core = core.ok_or_else(|| io::Error::other("two cores are needed"))?;
        libc::CPU_ZERO(&mut set);
        libc::CPU_SET(core, &mut set);
        checked("sched_setaffinity", libc::sched_setaffinity(0, size, &set)).map(drop)
    }
}

fn echo(wire: &mut dyn Wire, is_over: &AtomicBool) -> io::Result<()> {
    while !is_over.load(Ordering::Relaxed) {
        if let Some(message) = wire.receive()? {
            wire.send(&message)?;
        }
    }
    Ok(())
}

/// Sends each message when the previous one has returned, and returns the times after the warm-up.
fn ping(wire: &mut dyn Wire) -> io::Result<Vec<Duration>> {
    let (start, mut times) = (Instant::now(), Vec::with_capacity(1 << 20));
    let mut message = [7; size_of::<Message>()];
    for number in 0_u64.. {
        message[..8].copy_from_slice(&number.to_le_bytes());
        let sent = Instant::now();
        if sent - start > WARM_UP + STEADY && !times.is_empty() {
            break;
        }
        wire.send(&message)?;
        loop {
            match wire.receive()? {
                Some(echo) if echo == message => break,
                None if sent.elapsed() < TIMEOUT => {}
                _ => return Err(io::Error::other(format!("message {number} did not return"))),
            }
        }
        if sent - start > WARM_UP {
            times.push(sent.elapsed());
        }
    }
    Ok(times)
}
