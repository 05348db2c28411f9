//! Counts how often the thread that invokes a member blocks, and times its duty cycles, while
//! everything happens that could hold it up.

use std::{
    fs::OpenOptions,
    io::{self, Read as _, Write as _},
    net::TcpStream,
    panic,
    path::Path,
    thread,
    time::Duration,
};

use nix::{
    sys::resource::{UsageWho, getrusage},
    time::{ClockId, clock_gettime},
};
use taranis_runtime::mem::Word64;

use super::{command::TimedPlan, timed};
use crate::{
    error::BenchError,
    measured::Trips,
    pair::Pair,
    stopwatch::Stopwatch,
    wire::{Echoer, Wire},
};

/// The pause of a neighbour between two syncs, and the length of what it appends before each.
const SYNC_PAUSE: Duration = Duration::from_millis(10);
const SYNCED_BYTES: usize = 4096;

/// What the measured thread has done after the warm-up.
struct Usage {
    /// The CPU time of each duty cycle.
    cycles: Trips,
    /// The voluntary context switches before the first of them, and after the last.
    blocks: [Option<i64>; 2],
}

/// The far end of a round trip, whose thread is measured from `start_ns` on.
struct Watched<'a, E> {
    inner: E,
    clock: Stopwatch,
    start_ns: &'a Word64,
    steady_ns: u64,
    cpu_ns: u64,
    usage: &'a mut Usage,
}

fn thread_cpu_ns() -> Result<u64, BenchError> {
    let time = clock_gettime(ClockId::CLOCK_THREAD_CPUTIME_ID).map_err(usage_error)?;
    Ok(Duration::from(time).as_nanos() as u64)
}

fn thread_blocks() -> Result<i64, BenchError> {
    let usage = getrusage(UsageWho::RUSAGE_THREAD).map_err(usage_error)?;
    Ok(usage.voluntary_context_switches())
}

fn usage_error(errno: nix::Error) -> BenchError {
    BenchError::system("the thread's resource usage")(errno.into())
}

impl<E: Echoer> Echoer for Watched<'_, E> {
    fn echo(&mut self) -> Result<usize, BenchError> {
        let work = self.inner.echo()?;
        // SYNC bench-watch
        let start_ns = self.start_ns.load_acquire().unsigned_abs();
        match (
            self.clock.ns().checked_sub(start_ns),
            &mut self.usage.blocks,
        ) {
            (None, _) | (_, [_, Some(_)]) => {}
            (Some(_), [before @ None, _]) => {
                *before = Some(thread_blocks()?);
                self.cpu_ns = thread_cpu_ns()?;
            }
            (Some(elapsed_ns), [_, after]) => {
                let before_ns = std::mem::replace(&mut self.cpu_ns, thread_cpu_ns()?);
                self.usage.cycles.record(self.cpu_ns - before_ns);
                if elapsed_ns >= self.steady_ns {
                    *after = Some(thread_blocks()?);
                }
            }
        }
        Ok(work)
    }
}

impl<E> Drop for Watched<'_, E> {
    fn drop(&mut self) {
        let [_, after] = &mut self.usage.blocks;
        *after = after.or_else(|| thread_blocks().ok());
    }
}

/// Runs round trips, and reports the far thread's duty cycles instead of their latencies. Meanwhile a
/// neighbour syncs a file beside `disk`, and `visit` is called on a thread of its own. That must return
/// once its argument does `true`.
pub(super) fn measure<N: Wire, F: Echoer>(
    pair: &Pair<'_>,
    plan: TimedPlan,
    disk: &Path,
    near: impl FnOnce() -> Result<N, BenchError> + Send,
    far: impl FnOnce() -> Result<F, BenchError> + Send,
    visit: impl FnOnce(&dyn Fn() -> bool) -> Result<String, BenchError> + Send,
) -> Result<String, BenchError> {
    let (clock, start_ns) = (pair.clock, &Word64::alone(i64::MAX));
    let mut usage = Usage {
        cycles: Trips::new(),
        blocks: [None; 2],
    };
    // The visitors leave in time for the member to see them off.
    let has_failed = Word64::alone(0);
    let is_over = || {
        // SYNC bench-watch
        let end_ns = start_ns.load_acquire().unsigned_abs() + plan.steady_ns;
        clock.ns() >= end_ns || has_failed.load_acquire() != 0
    };
    let near = || {
        let near = near();
        // SYNC bench-watch
        start_ns.store_release((clock.ns() + plan.warmup_ns).cast_signed());
        near
    };
    let watched_usage = &mut usage;
    let far = move || {
        Ok(Watched {
            inner: far()?,
            clock,
            start_ns,
            steady_ns: plan.steady_ns,
            cpu_ns: 0,
            usage: watched_usage,
        })
    };
    let visits = thread::scope(|scope| {
        let failed = BenchError::system("thread");
        let neighbour = thread::Builder::new().spawn_scoped(scope, || sync_until(disk, &is_over));
        let visitor = thread::Builder::new().spawn_scoped(scope, || visit(&is_over));
        let measured = timed::round_trips(pair, plan, near, far);
        // SYNC bench-watch
        has_failed.store_release(1);
        let (neighbour, visitor) = neighbour
            .and_then(|it| Ok((it, visitor?)))
            .map_err(failed)?;
        let synced = neighbour
            .join()
            .unwrap_or_else(|it| panic::resume_unwind(it));
        let visits = visitor.join().unwrap_or_else(|it| panic::resume_unwind(it));
        measured?;
        synced.map_err(BenchError::system("the neighbour's file"))?;
        visits
    })?;
    let blocks = usage.blocks[1].zip(usage.blocks[0]);
    let blocks = blocks.map_or(0, |(after, before)| after - before);
    let cycles = timed::format_latencies(
        &usage.cycles,
        usage.cycles.histogram().len(),
        plan.steady_ns,
    );
    Ok(format!("blocks={blocks} {visits} {cycles}"))
}

fn sync_until(disk: &Path, is_over: &impl Fn() -> bool) -> io::Result<()> {
    let mut file = OpenOptions::new()
        .create(true)
        .append(true)
        .open(disk.with_extension("neighbour"))?;
    while !is_over() {
        file.write_all(&[1; SYNCED_BYTES])?;
        file.sync_all()?;
        thread::park_timeout(SYNC_PAUSE);
    }
    Ok(())
}

/// Fetches a node's metrics, and returns the number of snapshots that it has taken.
pub(super) fn scrape(endpoint: &str) -> Result<u64, BenchError> {
    let fetch = || {
        let (mut stream, mut page) = (TcpStream::connect(endpoint)?, String::new());
        stream.set_read_timeout(Some(Duration::from_secs(20)))?;
        stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n")?;
        stream.read_to_string(&mut page).map(|_| page)
    };
    let page = fetch().map_err(BenchError::system(format!("the metrics at {endpoint}")))?;
    let line = page
        .lines()
        .find(|it| it.starts_with("taranis_cluster_snapshots"));
    line.and_then(|it| it.rsplit(' ').next()?.parse().ok())
        .ok_or_else(|| BenchError::Failed(format!("the metrics at {endpoint} count no snapshots")))
}
