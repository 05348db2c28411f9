//! Finds the times at which the whole machine stood still, as a hypervisor can make it.
//!
//! A real-time thread on each core wakes at a short interval. Only the kernel or the hypervisor can delay
//! all of them at once.

use std::{
    fmt,
    ops::Range,
    sync::mpsc::{self, RecvTimeoutError, Sender},
    thread::{self, JoinHandle},
    time::Duration,
};

use taranis_cluster::admin::output::time;
use taranis_runtime::{clock::Now, pin, threads::use_real_time_priority};

const INTERVAL: Duration = Duration::from_millis(2);
/// The shortest gap that counts.
const PAUSE_NS: i64 = 5_000_000;
/// A few cores show a pause as well as all do, and the others stay undisturbed.
const CORES_MAX: usize = 4;

type Gaps = Vec<Range<i64>>;

/// The watching threads, each of which ends when its sender is dropped.
pub(crate) struct PauseWatch(Vec<(Sender<()>, JoinHandle<Option<Gaps>>)>);

/// The pauses of the machine during one measurement.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Pauses {
    pub(crate) count: usize,
    pub(crate) total_ns: u64,
    pub(crate) longest_ns: u64,
}

impl PauseWatch {
    /// Starts to watch after `delay_ns`.
    pub(crate) fn start(delay_ns: u64) -> Self {
        let start = |core| {
            let (sender, receiver) = mpsc::channel();
            let watch = move || {
                pin::pin_current_thread(core).ok()?;
                use_real_time_priority().ok()?;
                _ = receiver.recv_timeout(Duration::from_nanos(delay_ns));
                let (mut gaps, mut last_ns) = (Vec::new(), Now::read().mono_ns);
                while receiver.recv_timeout(INTERVAL) == Err(RecvTimeoutError::Timeout) {
                    let gap = last_ns..Now::read().mono_ns;
                    last_ns = gap.end;
                    gaps.extend(Some(gap).filter(is_long));
                }
                Some(gaps)
            };
            Some((
                sender,
                thread::Builder::new()
                    .name("pauses".into())
                    .spawn(watch)
                    .ok()?,
            ))
        };
        let cores = pin::present_cores().into_iter().take(CORES_MAX);
        Self(cores.map(start).collect::<Option<_>>().unwrap_or_default())
    }

    /// Returns `None` if the process may not use a real-time priority.
    pub(crate) fn finish(self) -> Option<Pauses> {
        let (senders, threads): (Vec<_>, Vec<_>) = self.0.into_iter().unzip();
        drop(senders);
        let gaps = threads.into_iter().map(|thread| thread.join().ok()?);
        Pauses::of(gaps.collect::<Option<_>>()?)
    }
}

const fn is_long(gap: &Range<i64>) -> bool {
    gap.end - gap.start > PAUSE_NS
}

impl Pauses {
    /// Sums up the gaps that all cores have in common.
    fn of(cores: Vec<Gaps>) -> Option<Self> {
        let common = cores.into_iter().reduce(|ours, theirs| {
            let overlaps = |a: Range<i64>| {
                let first = theirs.partition_point(|b| b.end <= a.start);
                let near = theirs[first..].iter().take_while(move |b| b.start < a.end);
                near.map(move |b| a.start.max(b.start)..a.end.min(b.end))
            };
            ours.into_iter()
                .flat_map(overlaps)
                .filter(is_long)
                .collect()
        })?;
        let one = |gap: &Range<i64>| {
            let length_ns = gap.end.abs_diff(gap.start);
            Self {
                count: 1,
                total_ns: length_ns,
                longest_ns: length_ns,
            }
        };
        Some(common.iter().map(one).fold(Self::default(), Self::and))
    }

    pub(crate) fn and(self, other: Self) -> Self {
        Self {
            count: self.count + other.count,
            total_ns: self.total_ns + other.total_ns,
            longest_ns: self.longest_ns.max(other.longest_ns),
        }
    }
}

impl fmt::Display for Pauses {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.count, time(self.total_ns), time(self.longest_ns)) {
            (0, ..) => f.write_str("none"),
            (count, total, longest) => write!(f, "{count}, {total} in all, up to {longest}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_long_gap_on_all_cores_is_a_pause() {
        let ms = |gaps: &[(i64, i64)]| {
            gaps.iter()
                .map(|it| it.0 * 1_000_000..it.1 * 1_000_000)
                .collect()
        };
        let cores = vec![
            ms(&[(0, 40), (50, 60), (100, 110)]),
            ms(&[(2, 12), (20, 52), (70, 90)]),
        ];
        let expected = Pauses {
            count: 2,
            total_ns: 30_000_000,
            longest_ns: 20_000_000,
        };
        assert_eq!(Pauses::of(cores), Some(expected));
        assert_eq!(
            Pauses::of(vec![ms(&[(0, 40)]), ms(&[])]),
            Some(Pauses::default())
        );
        assert_eq!(Pauses::of(Vec::new()), None);
    }
}
