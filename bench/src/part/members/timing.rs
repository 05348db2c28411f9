//! Measures what the timing of agents adds to a round trip through one member. Two runs differ by more than
//! that, so one run turns it on and off in short slices.

use taranis_cluster::node::{Invoked, invoked::invoker_of};
use taranis_runtime::mem::Word64;

use super::{Caller, Cluster, IPC_INGRESS};
use crate::{
    error::BenchError,
    pair::Pair,
    part::{command::TimedPlan, site::Site, timed},
    stopwatch::Stopwatch,
    wire::{Echoer, Wire},
};

/// The number of round trips in a slice. It is a prime, so that no periodic work favours one side.
const SLICE: i64 = 101;

/// The client, which numbers the slices and notes when each begins.
struct Slicer<'a> {
    caller: Caller,
    sent: i64,
    slice: &'a Word64,
    clock: Stopwatch,
    starts_ns: &'a mut Vec<u64>,
}

impl Wire for Slicer<'_> {
    fn send(&mut self, message: &[u8]) -> Result<bool, BenchError> {
        let is_taken = self.caller.send(message)?;
        if is_taken && self.sent % SLICE == 0 {
            self.slice.store_relaxed(self.sent / SLICE);
            self.starts_ns.push(self.clock.ns());
        }
        self.sent += i64::from(is_taken);
        Ok(is_taken)
    }

    fn receive(&mut self, take: impl FnMut(&[u8])) -> Result<usize, BenchError> {
        self.caller.receive(take)
    }
}

/// The member, which times its agents in the even slices.
struct Member<'a> {
    node: Invoked,
    slice: &'a Word64,
    seen: i64,
}

impl Echoer for Member<'_> {
    fn echo(&mut self) -> Result<usize, BenchError> {
        let slice = self.slice.load_relaxed();
        if std::mem::replace(&mut self.seen, slice) != slice {
            invoker_of(&mut self.node).set_timing(slice % 2 == 0);
        }
        self.node.echo()
    }
}

/// Adds the median ratio of a timed slice and the next one to the result.
pub(in crate::part) fn cost(
    pair: &Pair<'_>,
    site: &Site,
    plan: TimedPlan,
) -> Result<String, BenchError> {
    let cluster = Cluster::new(site, 1, &[IPC_INGRESS.to_owned()])?;
    let (cluster, slice, mut all_ns) = (&cluster, &Word64::alone(0), Vec::with_capacity(1 << 20));
    let (clock, starts_ns) = (pair.clock, &mut all_ns);
    let near = move || {
        cluster.ipc_caller().map(move |caller| Slicer {
            caller,
            sent: 0,
            slice,
            clock,
            starts_ns,
        })
    };
    let far = || {
        cluster.member(0).map(|node| Member {
            node,
            slice,
            seen: 0,
        })
    };
    let result = timed::round_trips(pair, plan, near, far)?;
    let ratio = |ns: &[u64]| (ns[1] - ns[0]) as f64 / (ns[2] - ns[1]) as f64;
    let mut ratios: Vec<_> = all_ns.windows(3).step_by(2).map(ratio).collect();
    ratios.sort_by(f64::total_cmp);
    let median = ratios.get(ratios.len() / 2).unwrap_or(&f64::NAN);
    Ok(format!("{result} timing={median:.4}"))
}
