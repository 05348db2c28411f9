//! Back pressure by the services' measured rate (09 §19.4 L 5).
//!
//! An appended message cannot be taken back, so the leader appends only a *window* beyond its slowest service.
//! That is the services' rate times the *horizon*: the round trip of a commit plus the wait that is allowed.
//!
//! As in BBR, a measurement that is limited by the clients can only raise the window, and the round trip is the
//! least of its recent samples. As in CoDel, only a standing queue lowers the window.
//!
//! A cost may be per byte or per message, so there is one window for each, and a message must fit into both.
//!
//! The leader looks at its log only now and then. Whatever happens between two looks counts so that neither the
//! rate nor the round trip is overestimated.

mod counts;
#[cfg(test)]
mod tests;

use self::counts::Counts;

/// The longest wait for the services that is allowed. A client may have to wait for two windows, because the
/// leader learns only at the end of a batch that its previous message is applied.
pub(crate) const WAIT_MAX_NS: i64 = 400_000_000;
/// The first window in bytes, which is about ten short messages. Only a lasting queue makes it smaller.
const FIRST_WINDOW: i64 = 2 << 10;
/// The window of messages is measured as if each had this many bytes.
const MESSAGE_WEIGHT: i64 = 128;
/// A window grows to at most this many times the bytes that the services have recently applied, or to half
/// of that while they are behind.
const GROWTH: i64 = 4;
/// A pack holds at most this part of the window of messages, because a service applies it in one duty cycle.
const PACKS_PER_WINDOW: i64 = 8;
/// How often the leader looks at its services within the allowed wait, unless the window is full.
const LOOKS_PER_WAIT: i64 = 64;
/// The number of samples of the round trip. A stall of the commits lengthens only one.
const ROUND_TRIPS: usize = 4;

/// How far a leader's log has come.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Progress {
    pub(crate) appended: i64,
    pub(crate) committed: i64,
    pub(crate) now_ns: i64,
}

/// The clients' messages that a leader may append.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Allowance {
    /// The last log position at which a message may begin.
    limit: i64,
    /// The most messages that may precede one in this term.
    message_limit: i64,
    /// The most messages in one entry.
    pub(in crate::module::sessions) pack_limit: usize,
    applied: i64,
}

impl Allowance {
    /// The allowance until the throttle has given one.
    pub(in crate::module::sessions) const UNLIMITED: Self = Self {
        limit: i64::MAX,
        message_limit: i64::MAX,
        pack_limit: usize::MAX,
        applied: 0,
    };

    /// Returns whether a message may be appended at `position` after the term's `messages`, if the previous one of
    /// its session has ended at `previous`. A session may always have one message in the log, so no flood keeps it
    /// waiting.
    #[inline]
    pub(in crate::module::sessions) const fn admits(
        self,
        position: i64,
        messages: i64,
        previous: i64,
    ) -> bool {
        self.has_room(position, messages) || previous <= self.applied
    }

    #[inline]
    const fn has_room(self, position: i64, messages: i64) -> bool {
        position <= self.limit && messages <= self.message_limit
    }
}

/// Measures the time from appending a message to its commit.
#[derive(Debug, Default)]
struct RoundTrip {
    samples_ns: [i64; ROUND_TRIPS],
    /// The end of the log that is being timed, and when it was seen.
    probe: Option<(i64, i64)>,
}

impl RoundTrip {
    /// Takes a look at the log. A sample that would be wrong by more than `gap_max_ns` is dropped.
    fn measure(&mut self, before: Progress, log: Progress, gap_max_ns: i64) {
        let is_exact = log.now_ns - before.now_ns <= gap_max_ns;
        let committed = self.probe.take_if(|(end, _)| *end <= log.committed);
        if let Some((_, since_ns)) = committed.filter(|_| is_exact) {
            self.add(before.now_ns - since_ns);
        }
        if is_exact && self.probe.is_none() && log.appended > before.appended {
            if log.appended > log.committed {
                self.probe = Some((log.appended, log.now_ns));
            } else {
                self.add(0);
            }
        }
    }

    fn add(&mut self, ns: i64) {
        self.samples_ns.rotate_right(1);
        self.samples_ns[0] = ns;
    }

    fn ns(&self) -> i64 {
        self.samples_ns.into_iter().min().unwrap_or(0)
    }
}

/// Bytes that the services have applied, and the time for which committed work has waited meanwhile.
#[derive(Clone, Copy, Debug, Default)]
struct Work {
    bytes: i64,
    ns: i64,
}

/// Measures the services' rate over the last two periods, each of which is half a horizon.
#[derive(Debug, Default)]
struct Rate {
    current: Work,
    previous: Work,
    current_since_ns: i64,
    /// The time for which work has waited since the services last showed progress. They show it only after
    /// a batch of messages.
    unfinished_ns: i64,
}

impl Rate {
    fn measure(&mut self, work: Work, now_ns: i64, horizon_ns: i64) {
        let (age_ns, period_ns) = (now_ns - self.current_since_ns, horizon_ns / 2);
        let is_within_batch = self.unfinished_ns > 0 && work.bytes == 0;
        if age_ns >= period_ns && !is_within_batch {
            let ended = std::mem::take(&mut self.current);
            self.previous = if age_ns < horizon_ns {
                ended
            } else {
                Work::default()
            };
            self.current_since_ns = now_ns;
        }
        self.unfinished_ns += work.ns;
        if work.bytes > 0 {
            // A long pause weighs no more than one period.
            let ns = std::mem::take(&mut self.unfinished_ns);
            self.current.bytes += scale(work.bytes, period_ns, ns.max(period_ns));
            self.current.ns += ns.min(period_ns);
        }
    }

    /// Returns the bytes that the services apply within the horizon, as far as they have shown it.
    fn window(&self, horizon_ns: i64, growth: i64) -> i64 {
        let bytes = self.previous.bytes + self.current.bytes;
        let ns = self.previous.ns + self.current.ns;
        scale(bytes, horizon_ns, ns.max(horizon_ns / growth))
    }
}

fn scale(value: i64, numerator: i64, denominator: i64) -> i64 {
    let scaled = i128::from(value) * i128::from(numerator) / i128::from(denominator.max(1));
    i64::try_from(scaled).unwrap_or(i64::MAX)
}

/// Finds out whether committed work forms a standing queue.
#[derive(Debug)]
struct Queue {
    /// The commit position at a recent time. Services that have not reached it by the next look are behind.
    mark: Progress,
    behind_since_ns: Option<i64>,
}

impl Queue {
    /// Returns for how long the services have been behind without a break, if they are.
    fn measure(&mut self, applied: i64, log: Progress, interval_ns: i64) -> Option<i64> {
        let is_due = log.now_ns - self.mark.now_ns >= interval_ns;
        if applied >= self.mark.committed {
            self.behind_since_ns
                .take_if(|_| is_due || applied >= log.committed);
        } else if is_due {
            self.behind_since_ns.get_or_insert(log.now_ns);
        }
        if is_due {
            self.mark = log;
        }
        self.behind_since_ns.map(|since_ns| log.now_ns - since_ns)
    }
}

/// What a leader has measured in its term, for one of its two windows.
#[derive(Debug)]
struct Measurements {
    /// The log and the services' position at the last look.
    log: Progress,
    applied: Option<i64>,
    round_trip: RoundTrip,
    rate: Rate,
    queue: Queue,
    window: i64,
    /// What the services have probably applied of their current batch, up to the work of one round trip.
    /// Without it, a service whose batch takes the whole window would then wait for a commit.
    unseen: i64,
}

impl Measurements {
    fn new(log: Progress) -> Self {
        Self {
            log,
            applied: None,
            round_trip: RoundTrip::default(),
            rate: Rate {
                current_since_ns: log.now_ns,
                ..Rate::default()
            },
            queue: Queue {
                mark: log,
                behind_since_ns: None,
            },
            window: FIRST_WINDOW,
            unseen: 0,
        }
    }

    fn update(&mut self, log: Progress, applied: Option<i64>, wait_ns: i64) {
        let before = std::mem::replace(&mut self.log, log);
        self.round_trip.measure(before, log, wait_ns / 4);
        let Some((from, to)) = std::mem::replace(&mut self.applied, applied).zip(applied) else {
            return;
        };
        let horizon_ns = wait_ns + self.round_trip.ns();
        let work = Work {
            bytes: to - from,
            ns: i64::from(from < log.committed) * (log.now_ns - before.now_ns),
        };
        self.rate.measure(work, log.now_ns, horizon_ns);
        let behind_ns = self.queue.measure(to, log, wait_ns / LOOKS_PER_WAIT);
        let kept = match behind_ns {
            None => self.window,
            Some(behind_ns) if behind_ns < wait_ns / 8 => self.window.min(FIRST_WINDOW),
            Some(_) => 0,
        };
        let measured = self
            .rate
            .window(horizon_ns, behind_ns.map_or(GROWTH, |_| GROWTH / 2));
        self.window = kept.max(measured);
        let unseen_ns = self.rate.unfinished_ns.min(self.round_trip.ns());
        self.unseen = scale(measured, unseen_ns, horizon_ns).min(log.committed - to);
    }

    fn limit(&self, applied: i64) -> i64 {
        (applied + self.unseen).saturating_add(self.window)
    }
}

/// Decides how much more of its clients' messages a leader takes.
#[derive(Debug)]
pub(crate) struct Throttle {
    /// How long a committed message may wait for the services.
    wait_ns: i64,
    /// The windows of bytes and of messages.
    windows: Option<[Measurements; 2]>,
    counts: Counts,
    allowance: Allowance,
    next_look_ns: i64,
}

impl Throttle {
    pub(crate) fn new(wait_ns: i64) -> Self {
        Self {
            wait_ns,
            windows: None,
            counts: Counts::new(),
            allowance: Allowance {
                limit: -1,
                message_limit: -1,
                pack_limit: 0,
                applied: 0,
            },
            next_look_ns: i64::MIN,
        }
    }

    /// Returns what may follow the term's `messages` so far.
    /// `services` finds the position of the slowest service, which is at most
    /// the commit position, or `None` while one reads no log.
    #[inline]
    pub(crate) fn allowance(
        &mut self,
        log: Progress,
        messages: i64,
        services: impl FnOnce() -> Option<i64>,
    ) -> Allowance {
        if !self.allowance.has_room(log.appended, messages) || log.now_ns >= self.next_look_ns {
            self.look(log, messages, services());
        }
        self.allowance
    }

    /// Forgets the measurements, because the log of the next term may end earlier.
    pub(crate) fn reset(&mut self) {
        *self = Self::new(self.wait_ns);
    }

    #[inline(never)]
    fn look(&mut self, log: Progress, messages: i64, seen: Option<i64>) {
        let applied = seen.unwrap_or(self.allowance.applied);
        self.counts
            .update(applied, log.appended, messages * MESSAGE_WEIGHT);
        let weighted = Progress {
            appended: messages * MESSAGE_WEIGHT,
            committed: self.counts.at(log.committed),
            ..log
        };
        let applied_weight = self.counts.at(applied);
        let first = || [log, weighted].map(Measurements::new);
        let [of_bytes, of_messages] = self.windows.get_or_insert_with(first);
        of_bytes.update(log, seen, self.wait_ns);
        of_messages.update(weighted, seen.and(Some(applied_weight)), self.wait_ns);
        self.allowance = Allowance {
            limit: of_bytes.limit(applied),
            message_limit: of_messages.limit(applied_weight) / MESSAGE_WEIGHT,
            pack_limit: (of_messages.window / MESSAGE_WEIGHT / PACKS_PER_WINDOW) as usize,
            applied,
        };
        self.next_look_ns = log.now_ns + self.wait_ns / LOOKS_PER_WAIT;
    }
}
