//! The result of a demo run, formatted as text or as JSON.

use std::fmt::Write as _;

use hdrhistogram::Histogram;

use super::{
    bids::Bids,
    nodes::configs::NODES,
    verify::{ServiceState, Verdict},
};
use crate::admin::output::{Cell, bytes, grouped, time};

/// The result of a demo run.
#[derive(Clone, Debug, Default)]
pub struct Report {
    /// The number of bids in the run.
    pub(crate) messages: u64,
    /// The total size of all bids, in bytes.
    pub bytes: u64,
    /// The time from starting the last node until a leader was elected.
    pub(crate) election_ms: i64,
    /// The member id of the first leader.
    pub first_leader: usize,
    /// The member id of the leader that was killed.
    pub(crate) killed: usize,
    /// The member id of the leader that replaced it.
    pub second_leader: usize,
    /// The time from killing the leader until the next bid was committed.
    pub(crate) failover_ms: i64,
    /// The time from restarting the killed node until it had caught up with the live log.
    pub(crate) catchup_ms: i64,
    /// The member id of the follower whose files were deleted.
    pub(crate) wiped: usize,
    /// The time from restarting the wiped follower until it had caught up.
    pub(crate) healing_ms: i64,
    /// Whether the leader had already purged the start of its log, so that the wiped follower
    /// recovered from the leader's snapshot and the log after it.
    pub(crate) is_from_snapshot: bool,
    /// The number of bids that were sent more than once.
    pub repeats: u64,
    /// The round-trip times of the bids that no leader change affected.
    pub(crate) steady: Percentiles,
    /// The round-trip times of all bids.
    pub(crate) all: Percentiles,
    /// The machine's latency floor: the time of four plain UDP hops between blocking threads. A bid
    /// and its response take the same number of hops.
    pub(crate) floor: Percentiles,
    /// The final state of the service on the member with the lowest id.
    pub(crate) first_state: Option<ServiceState>,
    /// The result of the verification.
    pub verdict: Verdict,
}

/// Percentiles of round-trip time, in microseconds. A bid is timed from when it was due.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Percentiles {
    /// The median.
    pub(crate) p50: u64,
    /// The 90th percentile.
    pub(crate) p90: u64,
    /// The 99th percentile.
    pub(crate) p99: u64,
    /// The 99.9th percentile.
    pub(crate) p999: u64,
    /// The maximum.
    pub(crate) max: u64,
}

impl Percentiles {
    fn of(histogram: &Histogram<u64>) -> Self {
        let at = |quantile| histogram.value_at_quantile(quantile).div_ceil(1_000);
        Self {
            p50: at(0.5),
            p90: at(0.9),
            p99: at(0.99),
            p999: at(0.999),
            max: histogram.max().div_ceil(1_000),
        }
    }

    fn fields(&self) -> Cell {
        Cell::Fields(vec![
            ("p50", count(self.p50)),
            ("p90", count(self.p90)),
            ("p99", count(self.p99)),
            ("p999", count(self.p999)),
            ("max", count(self.max)),
        ])
    }

    fn columns(&self) -> String {
        let all = [self.p50, self.p90, self.p99, self.p999, self.max];
        let columns: Vec<_> = all
            .iter()
            .map(|us| format!("{:>9}", time(us.saturating_mul(1_000))))
            .collect();
        columns.concat()
    }
}

impl Report {
    pub(super) fn take_bids(&mut self, bids: &Bids) {
        let (steady, all) = bids.round_trips();
        self.steady = Percentiles::of(steady);
        self.all = Percentiles::of(all);
        self.messages = bids.count() as u64;
        self.repeats = bids.repeats() as u64;
    }

    pub(super) fn take_floor(&mut self, four_hops: &Histogram<u64>) {
        self.floor = Percentiles::of(four_hops);
    }

    /// Formats the report as one line of JSON.
    ///
    /// `rtt_us` has the round-trip times of all bids, and `rtt_steady_us` those of the bids that no
    /// leader change affected. `floor_us` has the time of the same number of plain UDP hops.
    /// `verified` is false if the verification found any difference.
    pub fn to_json(&self) -> String {
        let verdict = &self.verdict;
        let fields = Cell::Fields(vec![
            ("nodes", count(NODES as u64)),
            ("messages", count(self.messages)),
            ("acknowledged", count(verdict.acknowledged)),
            ("lost", count(verdict.lost)),
            ("duplicated", count(verdict.duplicated)),
            ("digest_equal", Cell::Is(verdict.digest_equal)),
            ("election_ms", Cell::Number(self.election_ms)),
            ("failover_ms", Cell::Number(self.failover_ms)),
            ("catchup_ms", Cell::Number(self.catchup_ms)),
            ("healing_ms", Cell::Number(self.healing_ms)),
            ("rtt_us", self.all.fields()),
            ("rtt_steady_us", self.steady.fields()),
            ("floor_us", self.floor.fields()),
            ("verified", Cell::Is(verdict.holds())),
        ]);
        // This cannot fail, because all keys are strings.
        serde_json::to_string(&fields).unwrap_or_default() + "\n"
    }

    /// Formats the report as human-readable text.
    pub fn to_text(&self) -> String {
        let Self {
            first_leader,
            killed,
            second_leader,
            ..
        } = self;
        let (election, failover, catchup, snapshot_install) = (
            millis(self.election_ms),
            millis(self.failover_ms),
            millis(self.catchup_ms),
            millis(self.healing_ms),
        );
        let (wiped, source) = (self.wiped, self.source());
        let heads = ["p50", "p90", "p99", "p99.9", "max"].map(|head| format!("{head:>9}"));
        let (heads, steady, all) = (heads.concat(), self.steady.columns(), self.all.columns());
        let floor = self.floor.columns();
        let (sent, size) = (grouped(self.messages), bytes(self.bytes));
        let answered = grouped(self.verdict.acknowledged);
        let repeated = grouped(self.repeats);
        format!(
            "\n\
             \x20 election     {election:<8} until node {first_leader} was elected\n\
             \x20 failover     {failover:<8} from killing node {killed} to the first new bid, committed by node {second_leader}\n\
             \x20 catch-up     {catchup:<8} from restarting node {killed} until it caught up with the leader\n\
             \x20 wiped disk   {snapshot_install:<8} until node {wiped}, whose files were deleted, recovered from {source}\n\
             \n\
             \x20 round trips      {heads}\n\
             \x20   steady leader  {steady}   bids not affected by a leader change\n\
             \x20   all bids       {all}   each from when it was due, including any wait to send it\n\
             \x20   four hops      {floor}   the machine's floor: plain UDP between blocking threads\n\
             \n\
             \x20 bids         {sent} sent, {size} in total; {answered} answered; {repeated} had to be sent more than once\n\
             \n{}",
            self.conclusion()
        )
    }

    /// Describes the data from which the wiped follower recovered.
    pub(super) const fn source(&self) -> &'static str {
        if self.is_from_snapshot {
            "the leader's snapshot and the log after it"
        } else {
            "the leader's log"
        }
    }

    /// Formats the verdict: the matching digest if verification passed, or else the differences.
    fn conclusion(&self) -> String {
        if !self.verdict.holds() {
            let differences = self.verdict.differences.iter();
            let lines = differences.map(|difference| format!("  DIFFERS      {difference}\n"));
            return lines.collect();
        }
        let mut text = String::from(
            "  verified     nothing was lost: every answered bid is on all three nodes, exactly once and in one order\n",
        );
        if let Some(ServiceState {
            digest, position, ..
        }) = self.first_state
        {
            let position = grouped(position.unsigned_abs());
            // Writing to a string cannot fail.
            let _ = writeln!(
                text,
                "               (digest {digest:016x} at log position {position}: the same on all nodes and the client)"
            );
        }
        text
    }
}

fn count(number: u64) -> Cell {
    Cell::Number(i64::try_from(number).unwrap_or(i64::MAX))
}

/// Formats a number of milliseconds in a human-readable unit.
pub(super) fn millis(ms: i64) -> String {
    time(u64::try_from(ms).unwrap_or(0).saturating_mul(1_000_000))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn report() -> Report {
        let percentiles = |max| Percentiles {
            p50: 210,
            p90: 999,
            p99: 1_000,
            p999: 12_345,
            max,
        };
        Report {
            messages: 50_000,
            bytes: 8_000_123,
            election_ms: 812,
            first_leader: 0,
            killed: 1,
            second_leader: 2,
            failover_ms: 1_649,
            catchup_ms: 402,
            wiped: 0,
            healing_ms: 703,
            is_from_snapshot: true,
            repeats: 1_234,
            steady: percentiles(20_000),
            all: percentiles(2_345_678),
            floor: percentiles(1_500),
            first_state: Some(ServiceState {
                count: 50_000,
                digest: 255,
                position: 9_000_000,
            }),
            verdict: Verdict {
                acknowledged: 50_000,
                digest_equal: true,
                ..Verdict::default()
            },
        }
    }

    #[test]
    fn the_json_has_all_keys_in_one_line_and_round_trips_of_all_bids_first() {
        assert_eq!(
            report().to_json(),
            "{\"nodes\":3,\"messages\":50000,\"acknowledged\":50000,\"lost\":0,\"duplicated\":0,\"digest_equal\":true,\
             \"election_ms\":812,\"failover_ms\":1649,\"catchup_ms\":402,\"healing_ms\":703,\
             \"rtt_us\":{\"p50\":210,\"p90\":999,\"p99\":1000,\"p999\":12345,\"max\":2345678},\
             \"rtt_steady_us\":{\"p50\":210,\"p90\":999,\"p99\":1000,\"p999\":12345,\"max\":20000},\
             \"floor_us\":{\"p50\":210,\"p90\":999,\"p99\":1000,\"p999\":12345,\"max\":1500},\"verified\":true}\n"
        );
    }

    #[test]
    fn the_text_shows_times_in_readable_units() {
        let text = report().to_text();
        for part in [
            "  election     812 ms   until node 0 was elected\n",
            "  failover     1.65 s   from killing node 1 to the first new bid, committed by node 2\n",
            "  catch-up     402 ms   from restarting node 1 ",
            "    steady leader     210 us   999 us  1.00 ms  12.3 ms  20.0 ms   bids not affected by a leader change\n",
            "    all bids          210 us   999 us  1.00 ms  12.3 ms   2.35 s   each from when it was due",
            "    four hops         210 us   999 us  1.00 ms  12.3 ms  1.50 ms   the machine's floor: ",
            "50,000 sent, 8.00 MB in total; 50,000 answered; 1,234 had to be sent more than once\n",
            "  verified     nothing was lost",
            "(digest 00000000000000ff at log position 9,000,000: ",
        ] {
            assert!(text.contains(part), "{part}\n{text}");
        }
    }

    #[test]
    fn the_text_lists_differences_and_does_not_claim_verification() {
        let mut report = report();
        report
            .verdict
            .differences
            .push("node 2: 49,999 bids applied".to_owned());
        let text = report.to_text();
        assert!(
            text.ends_with("\n  DIFFERS      node 2: 49,999 bids applied\n"),
            "{text}"
        );
        assert!(!text.contains("verified"));
        assert!(report.to_json().ends_with(",\"verified\":false}\n"));
    }
}
