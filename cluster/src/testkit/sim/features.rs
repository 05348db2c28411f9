//! The features that a run uses, and its faults of networks, clocks and operators. A seed draws each
//! independently of the others, so that every combination occurs.

use taranis_runtime::cycle::Rng;

use super::{bug::Bug, options::Options};

/// Mixed into the seed so that these random numbers differ from the simulator's.
const FEATURES: u64 = 0x5EED_11C0;
/// Every seed from this one on uses a roster.
const ROSTER_FROM: u64 = 1_000;

/// Something that only some runs have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Feature {
    Roster,
    Encryption,
    Learner,
    Backup,
    ExactlyOnce,
    /// Each member's service runs in a process of its own.
    ServiceProcesses,
    /// Members have hostnames, and exchange their addresses.
    Hostnames,
    /// The network drops long datagrams, and the drivers have a lower MTU.
    SmallMtu,
    ClockStep,
    OverlappingCommands,
    WrongDisk,
    /// The disks of all members damage their files.
    Damage,
    /// The service is upgraded, and its second version is activated.
    Upgrade,
    /// A client has a window of orders, and a consumer reads the service's output stream.
    Gateway,
}

impl Feature {
    /// The features, each with the percentage of the runs that draw it. New ones go last, so that a
    /// seed keeps its other features.
    const ALL: [(Self, u8); 14] = [
        (Self::Roster, 50),
        (Self::Encryption, 30),
        (Self::Learner, 40),
        (Self::Backup, 30),
        (Self::ExactlyOnce, 80),
        (Self::ServiceProcesses, 30),
        (Self::Hostnames, 30),
        (Self::SmallMtu, 30),
        (Self::ClockStep, 30),
        (Self::OverlappingCommands, 50),
        (Self::WrongDisk, 50),
        (Self::Damage, 70),
        (Self::Upgrade, 40),
        (Self::Gateway, 60),
    ];

    const fn is_possible(self, members: usize, has_roster: bool) -> bool {
        match self {
            Self::Encryption => cfg!(feature = "encryption"),
            Self::Learner | Self::OverlappingCommands | Self::WrongDisk => {
                members > 2 && has_roster
            }
            Self::Hostnames | Self::Damage | Self::Upgrade => members > 2,
            Self::Roster
            | Self::Backup
            | Self::ExactlyOnce
            | Self::ServiceProcesses
            | Self::SmallMtu
            | Self::ClockStep
            | Self::Gateway => true,
        }
    }
}

/// The features of one run.
#[derive(Clone, Debug, Default)]
pub(crate) struct Features(Vec<Feature>);

impl Features {
    /// Returns the features of a run. One with a planted bug has only what that bug needs, because
    /// most bugs read the traffic, or pick their messages by length.
    pub(super) fn of(options: &Options, bug: Option<Bug>) -> Self {
        match bug {
            None => Self::draw(options.seed, options.members),
            Some(Bug::ClonedMachines | Bug::PlainLog) => Self(vec![Feature::Encryption]),
            Some(Bug::BlindResends) => Self(vec![Feature::ExactlyOnce]),
            Some(Bug::UnverifiedDisks) => Self(vec![Feature::Damage]),
            Some(_) => Self::default(),
        }
    }

    fn draw(seed: u64, members: usize) -> Self {
        let (mut rng, mut features) = (Rng::with_seed(seed ^ FEATURES), Self::default());
        for (feature, percent) in Feature::ALL {
            let is_drawn =
                rng.u8(..100) < percent || feature == Feature::Roster && seed >= ROSTER_FROM;
            if is_drawn && feature.is_possible(members, features.has(Feature::Roster)) {
                features.0.push(feature);
            }
        }
        features
    }

    pub(super) fn has(&self, feature: Feature) -> bool {
        self.0.contains(&feature)
    }
}

#[cfg(all(test, feature = "encryption"))]
mod tests {
    use super::*;

    /// Asserts that each pair of features occurs in the first `count` seeds, if `is_pair`. Otherwise
    /// it asserts that each feature does.
    fn assert_drawn(count: u64, is_pair: bool) {
        let runs: Vec<_> = (1..=count).map(|seed| Features::draw(seed, 3)).collect();
        for (first, _) in Feature::ALL {
            for (second, _) in Feature::ALL {
                let has = |it: &Features| it.has(first) && (it.has(second) || !is_pair);
                assert!(runs.iter().any(has), "{first:?}, {second:?}");
            }
            assert!(!runs.iter().all(|it| it.has(first)), "{first:?}");
        }
    }

    #[test]
    fn eight_seeds_have_every_feature() {
        assert_drawn(8, false);
    }

    #[test]
    fn forty_seeds_have_every_pair_of_features() {
        assert_drawn(40, true);
    }
}
