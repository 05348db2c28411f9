//! The invariant that a leader whose log does not commit says so within a few seconds.

use taranis_runtime::mem::counters::{CountersReader, ReadableCounter};
use taranis_transport::counters::type_id;

use taranis_cluster::module::monitoring::{problem::Area, statistics::HEARTBEAT};

/// The longest time for which a running leader may leave a stall unreported.
pub(crate) const REPORT_NS: u64 = 4_000_000_000;
/// A longer time between two heartbeats of a consensus module is a pause, and does not count.
const HEARTBEAT_NS: u64 = 100_000_000;

/// Measures from outside for how long a member's log has had an entry that does not commit.
pub(crate) struct StallCheck {
    heartbeat: ReadableCounter,
    problem: ReadableCounter,
    /// The module's heartbeat, the time at which it was seen, and the commit position then.
    last: (i64, u64, Option<i64>),
    stalled_ns: u64,
}

impl StallCheck {
    /// Returns `None` until the consensus module has added its counters.
    pub(crate) fn find(counters: &CountersReader) -> Option<Self> {
        let of =
            |type_id| counters.readable(counters.iter().find(|it| it.type_id() == type_id)?.id());
        Some(Self {
            heartbeat: of(HEARTBEAT)?,
            problem: of(Area::Commits.type_id())?,
            last: (0, 0, None),
            stalled_ns: 0,
        })
    }

    /// Returns whether a stall has gone unreported for too long. `commit` is the member's commit
    /// position if it leads.
    pub(crate) fn is_violated(
        &mut self,
        counters: &CountersReader,
        commit: Option<i64>,
        now_ns: u64,
    ) -> bool {
        let (heartbeat, seen_ns, before) = self.last;
        if self.heartbeat.get() == heartbeat || now_ns - seen_ns < HEARTBEAT_NS / 2 {
            return false;
        }
        self.last = (self.heartbeat.get(), now_ns, commit);
        self.stalled_ns = if commit.is_some() && commit == before && log_end(counters) > commit {
            self.stalled_ns + (now_ns - seen_ns).min(HEARTBEAT_NS)
        } else {
            0
        };
        self.stalled_ns > REPORT_NS && self.problem.get() == 0
    }
}

/// Returns the position of the newest log publication, as the driver has last sampled it.
fn log_end(counters: &CountersReader) -> Option<i64> {
    let logs = counters.iter().filter(|it| {
        it.type_id() == type_id::PUBLISHER_POSITION && it.label().contains("alias=log")
    });
    let positions = logs.map(|it| (it.registration_id(), it.value()));
    positions.max().map(|(_, position)| position)
}
