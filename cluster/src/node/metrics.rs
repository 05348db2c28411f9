//! An HTTP server that exposes a driver's counters to Prometheus.
//!
//! The server has its own thread in every thread layout. It shares only the counters' memory with
//! the node, and reads it as any external tool does. Its sockets are non-blocking, so a stalled
//! scraper delays neither other scrapers nor the shutdown of the process.

use std::{
    collections::VecDeque,
    io::{self, ErrorKind, Read as _, Write as _},
    net::{TcpListener, TcpStream},
    num::NonZeroU16,
    path::Path,
};

use taranis_runtime::{
    agent::{Agent, Fault, WorkStatus},
    clock::Now,
    cycle::{Cycle, Rng},
    halt::Halt,
    idle::IdleStrategy,
    invoker::Invoker,
    io::{BackendChoice, Backends},
    mem::RegionMapper,
    pin::Core,
    runner::{Runners, ThreadPlan},
};
use taranis_transport::tools::{prometheus, stat::Stat};

use super::{error::NodeError, process::Process};

const NAME: &str = "metrics";
/// The interval between polls of the sockets.
const PAUSE_NS: u64 = 20_000_000;
/// The maximum number of open connections. A further connection evicts the oldest.
const SCRAPES_MAX: usize = 16;
/// The timeout for a request and its response. It equals Prometheus' default scrape timeout.
const TIMEOUT_NS: i64 = 10_000_000_000;
/// The maximum length of a request, in bytes.
const REQUEST_MAX: usize = 8_192;

pub(super) fn is_endpoint(text: &str) -> bool {
    let parts = text.rsplit_once(':');
    parts.is_some_and(|(host, port)| {
        !host.is_empty() && !host.contains('/') && port.parse::<NonZeroU16>().is_ok()
    })
}

/// Starts the server if `metrics_endpoint` is set. The server runs until the result is dropped.
pub(super) fn serve(process: &Process, aeron_dir: &Path) -> Result<Option<Runners>, NodeError> {
    let Some(endpoint) = &process.metrics_endpoint else {
        return Ok(None);
    };
    let refused = |cause| NodeError::System {
        what: format!("process.metrics_endpoint=`{endpoint}`"),
        cause,
    };
    let listener = TcpListener::bind(endpoint).map_err(refused)?;
    listener.set_nonblocking(true).map_err(refused)?;
    let names = RegionMapper::of_files_to_read();
    let server = Server {
        listener,
        // Map the counters only once, because unmapping interrupts every core of the process.
        stat: Stat::open(&names, aeron_dir)?,
        scrapes: VecDeque::new(),
    };
    let halt = Halt::new();
    let backend = Backends::choose(BackendChoice::Plain)?.maker(names, None)?;
    let on_fault = Box::new(|name: &str, fault: &Fault| tracing::warn!("{name}: {fault}"));
    let invoker = Invoker::new(
        vec![Box::new(server)],
        backend,
        Rng::new(),
        halt.clone(),
        on_fault,
    );
    let plan = ThreadPlan {
        name: NAME.to_owned(),
        core: usize::try_from(process.chores_core).ok().map(Core),
        idle: IdleStrategy::Sleeping { park_ns: PAUSE_NS },
    };
    // Start the thread through `Runners`, because a plain thread would inherit the CPU affinity of
    // a pinned caller.
    let mut runners = Runners::new(halt);
    runners.start(plan, invoker).map_err(refused)?;
    Ok(Some(runners))
}

struct Server {
    listener: TcpListener,
    stat: Stat,
    scrapes: VecDeque<Scrape>,
}

impl Agent for Server {
    fn name(&self) -> &str {
        NAME
    }

    fn do_work(&mut self, cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        let now = cycle.now;
        for socket in self
            .listener
            .incoming()
            .map_while(Result::ok)
            .take(SCRAPES_MAX)
        {
            if self.scrapes.len() == SCRAPES_MAX {
                self.scrapes.pop_front();
            }
            self.scrapes.extend(Scrape::begin(socket, now));
        }
        self.scrapes.retain_mut(|scrape| {
            let waits = scrape
                .advance(&self.stat, now)
                .is_err_and(|it| it.kind() == ErrorKind::WouldBlock);
            waits && now.mono_ns < scrape.deadline_ns
        });
        // Report no work, so that the thread sleeps after every duty cycle whatever the load.
        Ok(WorkStatus::Worked(0))
    }
}

/// A connection that serves a single HTTP request.
struct Scrape {
    socket: TcpStream,
    deadline_ns: i64,
    request: Vec<u8>,
    /// The response. It is empty until the whole request has arrived.
    answer: String,
    sent: usize,
}

impl Scrape {
    fn begin(socket: TcpStream, now: Now) -> io::Result<Self> {
        socket.set_nonblocking(true)?;
        Ok(Self {
            socket,
            deadline_ns: now.mono_ns + TIMEOUT_NS,
            request: Vec::new(),
            answer: String::new(),
            sent: 0,
        })
    }

    /// Reads the request and writes the response, until done or until the socket would block.
    fn advance(&mut self, stat: &Stat, now: Now) -> io::Result<()> {
        while self.answer.is_empty() {
            let mut bytes = [0; REQUEST_MAX];
            let count = self.socket.read(&mut bytes[self.request.len()..])?;
            self.request
                .extend_from_slice(&bytes[self.request.len()..][..count]);
            let request = String::from_utf8_lossy(&self.request);
            if request.contains("\n\r\n") || request.contains("\n\n") {
                self.answer = answer(&request, stat, now);
            } else if count == 0 || self.request.len() == REQUEST_MAX {
                return Ok(());
            }
        }
        while self.sent < self.answer.len() {
            self.sent += self.socket.write(&self.answer.as_bytes()[self.sent..])?;
        }
        Ok(())
    }
}

fn answer(request: &str, stat: &Stat, now: Now) -> String {
    let mut words = request.split([' ', '?']);
    let (method, path) = (words.next(), words.next());
    let allowed = || "only GET /metrics is supported\n".to_owned();
    let (status, body) = match (method, path) {
        (Some("GET" | "HEAD"), Some("/metrics")) => ("200 OK", prometheus::text(&stat.sample(now))),
        (Some("GET" | "HEAD"), _) => ("404 Not Found", allowed()),
        _ => ("405 Method Not Allowed", allowed()),
    };
    let length = body.len();
    let body = if method == Some("HEAD") { "" } else { &body };
    format!(
        "HTTP/1.1 {status}\r\nContent-Type: text/plain; version=0.0.4; charset=utf-8\r\nContent-Length: {length}\r\n\
         Allow: GET, HEAD\r\nConnection: close\r\n\r\n{body}"
    )
}
