//! The floor of a cluster at high rates. All messages that are due travel as one batch, and each
//! member stores and syncs as many bytes as a real log has. TCP stands in for flow control.
//!
//! ```text
//!   client ─► leader ─► both followers, which write ─► leader, which has written ─► client
//! ```

use std::{
    fs::File,
    io::{self, Read as _, Write as _},
    net::{TcpListener, TcpStream},
    os::{fd::AsFd as _, unix::fs::FileExt as _},
    path::Path,
    thread::{self, Scope},
    time::Duration,
};

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};

use super::file::{SEGMENT, ZeroedLog};
use crate::{
    error::BenchError,
    measured::Trips,
    part::{command::TimedPlan, print_line, timed},
    stopwatch::Stopwatch,
};

/// The most that one segmented send carries, and the unit of a member's reads.
const BATCH: usize = 64 << 10;
/// The frame's header and the session's, which a message has in the log.
const HEADERS: usize = 64;

/// How the members write their logs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Writes {
    Cached,
    /// Each write is followed by `fdatasync`.
    Synced,
    /// Each write is direct and synced, and goes into one segment that was filled with zeros before.
    Zeroed,
}

/// A member's log.
enum Log<'scope, 'env> {
    Cached(CachedLog<'scope, 'env>),
    Zeroed(ZeroedLog),
}

impl<'scope, 'env> Log<'scope, 'env> {
    fn new(
        scope: &'scope Scope<'scope, 'env>,
        folder: &'env Path,
        writes: Writes,
    ) -> io::Result<Self> {
        if writes == Writes::Zeroed {
            return ZeroedLog::create(folder, BATCH).map(Self::Zeroed);
        }
        Ok(Self::Cached(CachedLog {
            scope,
            folder,
            syncs: writes == Writes::Synced,
            segment: tempfile::tempfile_in(folder)?,
            length: 0,
            full: Vec::new(),
        }))
    }

    fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        match self {
            Self::Cached(log) => log.append(bytes),
            Self::Zeroed(log) => log.append(bytes.len()),
        }
    }
}

/// A log that is written through the page cache. Its full segments are synced in the background.
struct CachedLog<'scope, 'env> {
    scope: &'scope Scope<'scope, 'env>,
    folder: &'env Path,
    syncs: bool,
    segment: File,
    length: u64,
    /// They are kept until the end, because deleting them is work.
    full: Vec<File>,
}

impl CachedLog<'_, '_> {
    fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.segment.write_all_at(bytes, self.length)?;
        self.length += bytes.len() as u64;
        if self.syncs {
            self.segment.sync_data()?;
        }
        if self.length >= SEGMENT {
            let full = std::mem::replace(&mut self.segment, tempfile::tempfile_in(self.folder)?);
            self.full.push(full.try_clone()?);
            self.scope.spawn(move || full.sync_data());
            self.length = 0;
        }
        Ok(())
    }
}

fn connection() -> io::Result<(TcpStream, TcpStream)> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let (near, far) = (
        TcpStream::connect(listener.local_addr()?)?,
        listener.accept()?.0,
    );
    near.set_nodelay(true)?;
    far.set_nodelay(true)?;
    Ok((near, far))
}

/// Stores what arrives, and acknowledges its length.
fn follow(mut leader: TcpStream, mut log: Log<'_, '_>) -> io::Result<()> {
    let mut batch = vec![0; BATCH];
    while let length @ 1.. = leader.read(&mut batch)? {
        log.append(&batch[..length])?;
        leader.write_all(&length.to_le_bytes())?;
    }
    Ok(())
}

fn lead(
    mut client: TcpStream,
    mut followers: Vec<TcpStream>,
    mut log: Log<'_, '_>,
) -> io::Result<()> {
    let (mut batch, mut lags) = (vec![0; BATCH], vec![0; followers.len()]);
    while let length @ 1.. = client.read(&mut batch)? {
        followers
            .iter_mut()
            .try_for_each(|it| it.write_all(&batch[..length]))?;
        log.append(&batch[..length])?;
        lags.iter_mut().for_each(|lag| *lag += length);
        while let [first, second] = &followers[..]
            && !lags.contains(&0)
        {
            let mut both = [first, second].map(|it| PollFd::new(it.as_fd(), PollFlags::POLLIN));
            poll(&mut both, PollTimeout::NONE)?;
            let ready = both.map(|it| it.any() == Some(true));
            for at in (0..2).filter(|at| ready[*at]) {
                let mut stored = [0; size_of::<usize>()];
                followers[at].read_exact(&mut stored)?;
                lags[at] -= usize::from_le_bytes(stored);
            }
        }
        client.write_all(&batch[..length])?;
    }
    Ok(())
}

/// Measures the latency at the plan's rate, or the throughput if it has none. `folders` has the folder
/// of each of one or three members.
pub(super) fn measure(
    folders: &[&Path],
    writes: Writes,
    plan: TimedPlan,
) -> Result<String, BenchError> {
    let failed = || BenchError::system("the floor of a cluster");
    thread::scope(|scope| {
        let start = || -> io::Result<_> {
            let mut followers = Vec::new();
            for folder in &folders[1..] {
                let ((follower, leader), log) = (connection()?, Log::new(scope, folder, writes)?);
                scope.spawn(move || follow(leader, log));
                followers.push(follower);
            }
            let ((client, served), log) = (connection()?, Log::new(scope, folders[0], writes)?);
            scope.spawn(move || lead(served, followers, log));
            Ok(client)
        };
        let mut client = Client {
            leader: start().map_err(failed())?,
            plan,
            clock: Stopwatch::new(),
            sent: 0,
        };
        client.run_until(plan.warmup_ns).map_err(failed())?;
        print_line("STEADY")?;
        let (before, began_ns) = (client.sent, client.clock.ns());
        let trips = client
            .run_until(plan.warmup_ns + plan.steady_ns)
            .map_err(failed())?;
        let (total, elapsed_ns) = (client.sent, client.clock.ns() - began_ns);
        if plan.rate.is_some() {
            return Ok(timed::format_latencies(&trips, total, elapsed_ns));
        }
        let (messages, size) = (total - before, plan.longest() as u64);
        Ok(format!(
            "messages={messages} bytes={} elapsed_ns={elapsed_ns} total={total}",
            messages * size
        ))
    })
}

struct Client {
    leader: TcpStream,
    plan: TimedPlan,
    clock: Stopwatch,
    sent: u64,
}

impl Client {
    /// Sends messages until `end_ns`, and at least one.
    fn run_until(&mut self, end_ns: u64) -> io::Result<Trips> {
        let entry = (HEADERS + self.plan.longest()).next_multiple_of(32);
        let most = (self.plan.batch)
            .map_or(BATCH / entry, |it| it as usize)
            .max(1);
        let (mut trips, mut batch, plan) = (Trips::new(), vec![1; most * entry], self.plan);
        let first = self.sent;
        loop {
            let now_ns = self.clock.ns();
            let due_ns = |index| plan.rate.map_or(now_ns, |_| plan.due_ns(index));
            if due_ns(self.sent) >= end_ns && self.sent > first {
                return Ok(trips);
            }
            let indexes = self.sent..self.sent + most as u64;
            let count = indexes
                .clone()
                .take_while(|it| due_ns(*it) <= now_ns)
                .count();
            if count == 0 {
                thread::park_timeout(Duration::from_nanos(due_ns(self.sent) - now_ns));
            }
            self.leader.write_all(&batch[..count * entry])?;
            self.leader.read_exact(&mut batch[..count * entry])?;
            let answered_ns = self.clock.ns();
            for index in indexes.take(plan.rate.map_or(0, |_| count)) {
                trips.record(answered_ns - due_ns(index));
            }
            self.sent += count as u64;
        }
    }
}
