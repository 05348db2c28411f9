//! The parameters that a seed chooses for a run, apart from the simulated world's own randomness.
//! They include the client's send rate, its pauses in reading, and when members are killed.

use taranis_runtime::cycle::Rng;

use super::{
    burden::{Burden, Flood},
    scenario::{Blackout, Cut, SlowInstall, Trouble},
};
use crate::node::ThreadingMode;

/// Sets these numbers apart from the world's, which draws from the seed itself.
const PLAN: u64 = 0x5EED_0F57;
/// Bids per second of virtual time.
const RATES: std::ops::Range<u32> = 1_000..10_000;
/// For how long a client bids whose members lose their power one by one: meanwhile disks get pages of which more is written, and tear them.
const SLOW_SECONDS: std::ops::Range<u32> = 3..9;
/// Which agents of a member share a thread, from seed to seed.
const MODES: [ThreadingMode; 4] = [
    ThreadingMode::OneCore,
    ThreadingMode::Dedicated,
    ThreadingMode::Shared,
    ThreadingMode::SharedNetwork,
];
/// What becomes of the machines' power, eight seeds each.
const POWER: [Power; 3] = [Power::Stays, Power::OfOne, Power::OfAll];
const BLACKOUTS: [Blackout; 2] = [Blackout::All, Blackout::Majority];
/// Time enough to fill the window of a session's answers, and less than a service waits for a client.
const DEAF_NS: std::ops::Range<i64> = 200_000_000..600_000_000;
/// A large snapshot has this many pieces of padding, which is 512 KiB.
const PADDING: usize = 128;
/// This many bids fill the first segment of a log that is purged.
const SEGMENT_BIDS: usize = 250;

/// How members go down.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Power {
    /// Their processes are killed.
    Stays,
    /// Their machines lose their power, one at a time, and have forced nothing: the others have what was answered.
    OfOne,
    /// Their processes are killed; in the end there is a blackout, and they have forced what was answered.
    OfAll,
}

/// The course of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Plan {
    /// Which agents of a member share a thread.
    pub(super) threading_mode: ThreadingMode,
    /// What becomes of the machines' power.
    pub(super) power: Power,
    /// Bids per second of virtual time.
    pub(super) rate: u32,
    /// Once so many bids are answered, the client takes no answers for so long: they pile up until its service waits.
    pub(super) deaf: Option<(usize, i64)>,
    /// A leader hands over before anybody is killed.
    pub(super) has_transfer: bool,
    /// Members purge their logs behind snapshots, and the follower that is killed loses its disk.
    pub(super) has_purges: bool,
    /// The follower that loses its disk copies a large snapshot over a slow link.
    pub(super) slow_install: Option<SlowInstall>,
    /// After this many bids, a follower's election ends during its first purge.
    pub(super) slow_purge_at: Option<usize>,
    /// What the services do in addition to the bids.
    pub(super) burden: Burden,
    /// The leader is killed once so many bids are answered, then a follower.
    pub(super) kills_at: [usize; 2],
    /// Links that are cut for a while after the kills, in every other seed.
    pub(super) cut: Option<Cut>,
    /// What one member's disk does before that, in six seeds of seven.
    pub(super) trouble: Option<Trouble>,
    /// Machines that lose their power at once, last of all.
    pub(super) blackout: Option<Blackout>,
    /// So many bids are sent before the first kill, and before the second: some are left for whoever leads then.
    pub(super) sent_before: [usize; 2],
}

impl Plan {
    /// The plan of a seed for so many bids. Of eight seeds in a row, each mode has one with a deaf client.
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
            burden: Burden {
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
            trouble: (!seed.is_multiple_of(7)).then(|| Trouble::choose(&mut rng)),
            blackout: has_blackout.then_some(BLACKOUTS[((seed / 2 + seed / 48) % 2) as usize]),
        }
    }

    /// The archives' sync level, which is the members', too. A log is purged at once, so a snapshot has to be on the disk when it counts.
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
        assert!(has(&|plan| plan.burden.flood.is_some()));
        for level in [0, 1] {
            for trouble in Trouble::ALL {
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
