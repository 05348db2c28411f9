//! The parameters that a seed chooses for a run, apart from the simulated world's own randomness.
//! They include the client's send rate, its pauses in reading, and when members are killed.

use taranis_runtime::cycle::Rng;

use super::{
    scenario::{Blackout, Cut, DiskFaultKind, SlowInstall},
    workloads::extra_load::{ExtraLoad, Flood},
};
use crate::node::ThreadingMode;

/// Mixed into the seed so that the plan's random numbers differ from the simulator's.
const PLAN: u64 = 0x5EED_0F57;
/// The range of send rates, in bids (client requests) per second of virtual time.
const RATES: std::ops::Range<u32> = 1_000..10_000;
/// How many seconds the client spreads its bids over when members lose power one at a time. At this
/// low rate, disks write out partly filled pages, which a power failure can tear.
const SLOW_SECONDS: std::ops::Range<u32> = 3..9;
/// The threading modes that consecutive seeds cycle through.
const MODES: [ThreadingMode; 4] = [
    ThreadingMode::OneCore,
    ThreadingMode::Dedicated,
    ThreadingMode::Shared,
    ThreadingMode::SharedNetwork,
];
/// The power failure modes. Each applies to eight consecutive seeds.
const POWER: [Power; 3] = [Power::Stays, Power::OfOne, Power::OfAll];
const BLACKOUTS: [Blackout; 2] = [Blackout::All, Blackout::Majority];
/// How long the client pauses reading: long enough to fill the session's egress window, but shorter
/// than a service waits for a client.
const DEAF_NS: std::ops::Range<i64> = 200_000_000..600_000_000;
/// A large snapshot has this many pieces of padding, which is 512 KiB.
const PADDING: usize = 128;
/// The number of bids that fill the log's first segment file in runs that purge the log.
const SEGMENT_BIDS: usize = 250;

/// Whether members fail by being killed or by losing power.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Power {
    /// Processes are killed, and machines keep their power.
    Stays,
    /// Machines lose power one at a time. Answered bids need not be synced, because the other
    /// members have them.
    OfOne,
    /// Processes are killed, and near the end several machines lose power at once. Members fsync
    /// each bid before it is answered.
    OfAll,
}

/// The workload and the faults of one run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Plan {
    /// The members' threading mode.
    pub(super) threading_mode: ThreadingMode,
    /// Whether and how machines lose power.
    pub(super) power: Power,
    /// The client's send rate, in bids per second of virtual time.
    pub(super) rate: u32,
    /// The number of answers after which the client pauses reading, and the length of the pause in
    /// nanoseconds. Answers pile up until the service is back pressured.
    pub(super) deaf: Option<(usize, i64)>,
    /// Whether leadership is transferred before the leader is killed.
    pub(super) has_transfer: bool,
    /// Whether members purge their logs after snapshots, and the killed follower loses its disk.
    pub(super) has_purges: bool,
    /// If set, the follower that loses its disk copies a large snapshot over a slow link.
    pub(super) slow_install: Option<SlowInstall>,
    /// If set, the run makes a follower's election end while that follower purges its log for the
    /// first time. This happens after the given number of bids.
    pub(super) slow_purge_at: Option<usize>,
    /// What the services do in addition to the bids.
    pub(super) extra_load: ExtraLoad,
    /// The numbers of answered bids at which the leader, and later a follower, is killed.
    pub(super) kills_at: [usize; 2],
    /// The temporary network partition that follows the kills, in every second seed.
    pub(super) cut: Option<Cut>,
    /// The fault of one member's disk that precedes the partition, in six of seven seeds.
    pub(super) trouble: Option<DiskFaultKind>,
    /// The simultaneous power failure of several machines that ends the faults, if any.
    pub(super) blackout: Option<Blackout>,
    /// The maximum numbers of bids sent before the first and the second kill, so that some bids
    /// remain for afterwards.
    pub(super) sent_before: [usize; 2],
}

impl Plan {
    /// Returns the plan for a seed and a number of bids. In eight consecutive seeds, each threading
    /// mode occurs once with a client that pauses reading.
    pub(super) fn of(seed: u64, bids: usize) -> Self {
        let mut rng = Rng::with_seed(seed ^ PLAN);
        let deaf_for_ns = rng.i64(DEAF_NS);
        let is_deaf = seed / 4 % 2 == 1;
        let power = POWER[(seed / 8 % 3) as usize];
        let has_blackout = power == Power::OfAll || power == Power::OfOne && seed / 24 % 2 == 1;
        let slow_install = match seed % 15 {
            7 => Some(SlowInstall::WithOneLeader),
            12 => Some(SlowInstall::WithElections),
            _ => None,
        };
        let flood = (seed % 11 == 6).then_some(Flood {
            after_errand: (1 + seed % (bids as u64 / 6)).cast_signed(),
            late_member: (seed / 11 % 3) as i32,
        });
        Self {
            slow_install,
            slow_purge_at: (seed % 15 == 2 && bids >= SEGMENT_BIDS * 6).then_some(SEGMENT_BIDS),
            extra_load: ExtraLoad {
                padding: slow_install.map_or(0, |_| PADDING),
                flood,
            },
            threading_mode: MODES[(seed % 4) as usize],
            power,
            rate: match power {
                Power::OfOne => (bids as u32 / rng.u32(SLOW_SECONDS)).clamp(1, RATES.end),
                Power::Stays | Power::OfAll => rng.u32(RATES),
            },
            deaf: is_deaf.then_some((rng.usize(..bids / 6), deaf_for_ns)),
            has_transfer: seed % 3 == 1,
            has_purges: seed % 5 == 2,
            kills_at: [
                rng.usize(bids / 6..=bids / 3),
                rng.usize(bids / 2..=bids * 2 / 3),
            ],
            sent_before: [bids / 2, bids * 5 / 6],
            cut: (seed % 2 == 1).then(|| Cut::choose(&mut rng)),
            trouble: (!seed.is_multiple_of(7)).then(|| DiskFaultKind::choose(&mut rng)),
            blackout: has_blackout.then_some(BLACKOUTS[((seed / 2 + seed / 48) % 2) as usize]),
        }
    }

    /// Returns the file sync level of the archives, which the members also use. Runs with purges
    /// need level 1: the log is purged without delay, so a snapshot must be on disk once it is
    /// valid.
    pub(super) fn sync_level(&self) -> u32 {
        u32::from(self.power == Power::OfAll || self.has_purges)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn forty_seeds_have_every_fault() {
        let has = |is_so: &dyn Fn(Plan) -> bool| (1..=40).any(|seed| is_so(Plan::of(seed, 2_000)));
        for cut in Cut::ALL {
            assert!(has(&|plan| plan.cut == Some(cut)), "{cut:?}");
        }
        for install in [SlowInstall::WithOneLeader, SlowInstall::WithElections] {
            let is_so = |plan: Plan| plan.has_purges && plan.slow_install == Some(install);
            assert!(has(&is_so), "{install:?}");
        }
        assert!(has(&|plan| plan.has_purges && plan.slow_purge_at.is_some()));
        assert!(has(&|plan| plan.extra_load.flood.is_some()));
        for level in [0, 1] {
            for trouble in DiskFaultKind::ALL {
                let is_so =
                    |plan: Plan| (plan.trouble, plan.sync_level()) == (Some(trouble), level);
                assert!(has(&is_so), "{trouble:?} at {level}");
            }
            for blackout in BLACKOUTS {
                let is_so =
                    |plan: Plan| (plan.blackout, plan.sync_level()) == (Some(blackout), level);
                assert!(has(&is_so), "{blackout:?} at {level}");
            }
        }
    }

    #[test]
    fn every_plan_has_bids_left_for_the_next_leader() {
        for seed in 0..200 {
            let plan = Plan::of(seed, 10);
            let [first, second] = plan.kills_at;
            let [before_first, before_second] = plan.sent_before;
            assert!(first <= before_first && before_first <= second, "{plan:?}");
            assert!(second <= before_second && before_second < 10, "{plan:?}");
        }
        for mode in MODES {
            let mut plans = (8..16).map(|seed| Plan::of(seed, 100));
            let has = |is_deaf| {
                move |plan: Plan| plan.threading_mode == mode && plan.deaf.is_some() == is_deaf
            };
            assert!(plans.clone().any(has(true)) && plans.any(has(false)));
        }
    }
}
