//! The slowest recent events of one thread, in shared memory.
//!
//! A log takes only the slowest event of each second, so one stall does not displace everything else. An entry gives
//! way to a new one by its weight, which is its duration divided by one plus its age in minutes.

use super::timing::Source;
use crate::{
    clock::Now,
    mem::{
        Region,
        seqlock::{SeqReader, SeqWriter, seqlock, seqlock_bytes},
    },
};

const ENTRIES: usize = 32;
const WORDS: usize = 10;
/// No shorter event is kept.
const SLOW_NS: i64 = 20_000;
const SECOND_NS: i64 = 1_000_000_000;

/// What has taken the time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SlowKind {
    /// A duty cycle of the agent with the index `who`.
    #[default]
    Turn,
    /// A thread has not run between its duty cycles, although it was not parked.
    Pause,
    /// The same in a loop of the application.
    OwnLoop,
    /// The callbacks for the `who` events of one log entry.
    Callback,
    /// A service's answers to queries.
    Queries,
    /// A digest of a service's state, or its clone for that.
    Digest,
    /// A step of a service's snapshot, or its clone for that.
    Snapshot,
    /// A commit, whose quorum the member `who` has completed.
    Commit,
}

impl SlowKind {
    const ALL: [Self; 8] = [
        Self::Turn,
        Self::Pause,
        Self::OwnLoop,
        Self::Callback,
        Self::Queries,
        Self::Digest,
        Self::Snapshot,
        Self::Commit,
    ];
}

/// One event. Its fields are 0 where they do not apply.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SlowEntry {
    /// What it is.
    pub kind: SlowKind,
    /// The epoch time of its end.
    pub ended_ns: i64,
    /// Its duration.
    pub took_ns: i64,
    /// A number whose meaning depends on the kind.
    pub who: i64,
    /// Its log position.
    pub position: i64,
    /// The id of its session.
    pub session: i64,
    /// The durations of a commit's stages.
    pub stages_ns: [i64; 4],
}

/// The writer of one log, and a stopwatch for its events.
pub struct SlowLog {
    /// Each entry, with its duration and the monotonic time of its end.
    entries: Vec<(SeqWriter<WORDS>, i64, i64)>,
    /// The entry of the present second, and the end of that second.
    newest: Option<usize>,
    until_ns: i64,
    /// Until then, what an event must exceed.
    floor_ns: i64,
    source: Source,
    mark: u64,
}

impl SlowLog {
    /// The length of a log's memory.
    pub const LENGTH: usize = ENTRIES * seqlock_bytes(WORDS);

    /// Creates the writer, unless the region is too short.
    pub fn in_region(region: &Region) -> Option<Self> {
        let entries = Vec::from_iter(locks(region).map(|(writer, _)| (writer, 0, 0)));
        (entries.len() == ENTRIES).then(|| Self {
            entries,
            newest: None,
            until_ns: i64::MIN,
            floor_ns: 0,
            source: Source::of_system(),
            mark: 0,
        })
    }

    /// Returns the entries in the memory of a log, in no order.
    pub fn read(region: &Region) -> impl Iterator<Item = SlowEntry> {
        locks(region).filter_map(|(_, reader)| {
            let [
                kind,
                ended_ns,
                took_ns,
                who,
                position,
                session,
                stages_ns @ ..,
            ] = reader.get()?;
            Some(SlowEntry {
                kind: *SlowKind::ALL.get(usize::try_from(kind).ok()?)?,
                ended_ns,
                took_ns,
                who,
                position,
                session,
                stages_ns,
            })
        })
    }

    /// Starts the stopwatch.
    #[inline]
    pub fn start(&mut self) {
        self.mark = self.source.read();
    }

    /// Returns the time since the start or the last lap.
    #[inline]
    pub fn lap(&mut self) -> i64 {
        let from = std::mem::replace(&mut self.mark, self.source.read());
        self.source.ns_of(self.mark.saturating_sub(from))
    }

    /// Keeps an event that ends now, if it is slow enough. `recent_ns` is a recent monotonic time, and `describe` gives
    /// all but the times.
    #[inline]
    pub fn offer(&mut self, took_ns: i64, recent_ns: i64, describe: impl FnOnce() -> SlowEntry) {
        if took_ns > SLOW_NS && (took_ns > self.floor_ns || recent_ns + took_ns >= self.until_ns) {
            self.keep(
                SlowEntry {
                    took_ns,
                    ..describe()
                },
                Now::read(),
            );
        }
    }

    #[cold]
    fn keep(&mut self, it: SlowEntry, now: Now) {
        if now.mono_ns >= self.until_ns {
            (self.newest, self.until_ns) = (None, now.mono_ns + SECOND_NS);
        }
        let weight = |at: usize| {
            let (_, took_ns, ended_ns) = self.entries[at];
            took_ns / (1 + (now.mono_ns - ended_ns) / (60 * SECOND_NS))
        };
        let lightest = || (0..ENTRIES).min_by_key(|at| weight(*at)).unwrap_or(0);
        let at = self.newest.unwrap_or_else(lightest);
        self.floor_ns = weight(at).max(it.took_ns);
        if it.took_ns == self.floor_ns {
            let ([a, b, c, d], entry) = (it.stages_ns, &mut self.entries[at]);
            let kind = it.kind as i64;
            (entry.0).publish([
                kind,
                now.epoch_ns,
                it.took_ns,
                it.who,
                it.position,
                it.session,
                a,
                b,
                c,
                d,
            ]);
            (entry.1, entry.2, self.newest) = (it.took_ns, now.mono_ns, Some(at));
        }
    }
}

fn locks(region: &Region) -> impl Iterator<Item = (SeqWriter<WORDS>, SeqReader<WORDS>)> {
    (0..ENTRIES).filter_map(|at| seqlock(region, at * seqlock_bytes(WORDS)).ok())
}

impl std::fmt::Debug for SlowLog {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("SlowLog")
    }
}

/// The log of a thread's duty cycles, and of the time between them.
pub(super) struct ThreadLog {
    log: SlowLog,
    /// What that time counts as.
    pub(super) between: SlowKind,
    /// When the next cycle would begin if nothing but duty cycles and parks took time.
    expected_ns: i64,
}

impl ThreadLog {
    pub(super) const fn new(log: SlowLog) -> Self {
        Self {
            log,
            between: SlowKind::Pause,
            expected_ns: i64::MAX / 2,
        }
    }

    #[inline]
    pub(super) fn on_cycle(&mut self, now_ns: i64) {
        let late_ns = now_ns - std::mem::replace(&mut self.expected_ns, now_ns);
        self.log.offer(late_ns, now_ns - late_ns, || SlowEntry {
            kind: self.between,
            ..SlowEntry::default()
        });
    }

    #[inline]
    pub(super) fn on_turn(&mut self, agent: usize, took_ns: i64, now_ns: i64) {
        self.expected_ns += took_ns;
        self.log.offer(took_ns, now_ns, || SlowEntry {
            who: agent as i64,
            ..SlowEntry::default()
        });
    }

    /// Allows for a park of up to this length, and for the slack of its timer.
    pub(super) const fn on_park(&mut self, ns: u64) {
        self.expected_ns += ns.cast_signed() + 1_000_000;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[cfg_attr(miri, ignore = "reads the time stamp counter")]
    fn the_slowest_event_of_each_second_stays_until_it_has_aged() {
        let region = Region::heap(SlowLog::LENGTH);
        let mut log = SlowLog::in_region(&region).unwrap();
        let mut keep = |ms: i64, took_ms: i64| {
            let (mono_ns, took_ns) = (ms * 1_000_000, took_ms * 1_000_000);
            log.keep(
                SlowEntry {
                    took_ns,
                    ..SlowEntry::default()
                },
                Now {
                    mono_ns,
                    epoch_ns: ms,
                },
            );
        };
        let slow = || {
            Vec::from_iter(
                SlowLog::read(&region)
                    .filter(|it| it.took_ns > 1_000_000)
                    .map(|it| it.ended_ns),
            )
        };
        for (ms, took_ms) in [(0, 30), (2_000, 40), (2_600, 600), (2_620, 20)] {
            keep(ms, took_ms);
        }
        assert_eq!(slow(), [0, 2_600]);
        (3..3_600).for_each(|second| keep(second * 1_000 + 500, 1));
        assert_eq!(slow(), [2_600]);
        (3_600..40_000).for_each(|second| keep(second * 1_000 + 500, 1));
        assert_eq!(slow(), []);
    }
}
