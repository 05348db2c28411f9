//! What happens around a drawn fault. Many faults show only in a situation that takes several
//! well-timed events, which independent draws almost never line up.

use taranis_runtime::cycle::Rng;

use super::{Fault, Feature, Kind, Period, Plan, Target, draw::MS};

/// Members that start this far apart cannot help each other before an archive gives up a repair.
const STAGGER_NS: u64 = 6_000 * MS;
/// Long enough for a snapshot, or for a burst of bids.
const LEAD_NS: u64 = 150 * MS;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Circumstance {
    None,
    /// A snapshot precedes the fault, and all voters go down just after it has begun.
    Restart,
    /// A minority is absent until the fault begins. Then all others but its target go down.
    BareMajority,
    /// The leader restarts during the fault.
    Election,
    /// The members take enough snapshots during the fault to purge their logs.
    Purges,
}

impl Circumstance {
    /// Any kind can meet any circumstance. Those that suit it are likelier.
    pub(super) fn draw(kind: Kind, plan: &Plan, rng: &mut Rng) -> Self {
        let is_damage = matches!(
            kind,
            Kind::DamageLog | Kind::DamageOutput | Kind::DamageSnapshot
        );
        let has_minority = plan.shape.voters > 2;
        let may_purge = has_minority && plan.has(Feature::Purges) && !kind.is_instant();
        let needs_install = kind.keeps_down() && plan.has(Feature::ImpatientPurges);
        let mut all = [
            (Self::Restart, true, is_damage),
            (Self::BareMajority, has_minority, kind.loses_copy()),
            (Self::Election, true, kind.sickens()),
            (Self::Purges, may_purge, needs_install),
        ]
        .into_iter();
        let drawn = all.find(|&(_, is_possible, suits)| {
            is_possible && rng.u8(..100) < if suits { 40 } else { 2 }
        });
        drawn.map_or(Self::None, |it| it.0)
    }

    /// Returns the earliest time at which the fault may begin.
    pub(super) const fn earliest_ns(self) -> u64 {
        match self {
            Self::Restart | Self::BareMajority => 2 * LEAD_NS,
            Self::None | Self::Election | Self::Purges => 0,
        }
    }

    /// Returns the shortest duration of a fault.
    pub(super) const fn shortest_ns(self, kind: Kind) -> u64 {
        match self {
            Self::Purges if kind.may_be_extended() => 1_500 * MS,
            _ => 0,
        }
    }

    /// Returns the events that put `faults`, which were drawn together, into this circumstance.
    pub(super) fn around(self, faults: &[Fault], plan: &Plan, rng: &mut Rng) -> Vec<Fault> {
        let (voters, timeout_ms) = (plan.shape.voters, plan.heartbeat_timeout_ns() / MS);
        let (first, leader) = (faults[0], Target::FromLeader(0));
        let event = |kind, at_ns, lasts_ns, target| Fault {
            at_ns,
            period: Period::Serving,
            lasts_ns,
            kind,
            target,
            detail: first.detail,
            until_served: false,
        };
        let snapshot = |at_ns| event(Kind::Snapshot, at_ns, 0, leader);
        let voter = |places: usize| match first.target {
            Target::FromLeader(own) => Target::FromLeader((own + places) % voters),
            Target::Node(own) => Target::Node((own + places) % voters),
        };
        match self {
            Self::None => Vec::new(),
            Self::Restart => {
                let kind = if rng.bool() {
                    Kind::Kill
                } else {
                    Kind::PowerCut
                };
                let apart_ns = if rng.u8(..4) == 0 {
                    STAGGER_NS
                } else {
                    rng.u64(..timeout_ms / 2) * MS
                };
                let down = |at| event(kind, first.at_ns + MS, MS + apart_ns * at as u64, voter(at));
                (0..voters)
                    .map(down)
                    .chain([snapshot(first.at_ns - LEAD_NS)])
                    .collect()
            }
            Self::BareMajority => {
                let after_ns = first.lasts_ns + rng.u64(3 * timeout_ms..6 * timeout_ms) * MS;
                let down = |at| {
                    if at < plan.majority() {
                        return event(Kind::Kill, first.at_ns, after_ns, voter(at));
                    }
                    event(
                        Kind::Kill,
                        first.at_ns - 2 * LEAD_NS,
                        3 * LEAD_NS,
                        voter(at),
                    )
                };
                (1..voters).map(down).collect()
            }
            Self::Election => {
                let down_ns = rng.u64(1..timeout_ms) * MS;
                vec![event(
                    Kind::Kill,
                    first.at_ns + first.lasts_ns / 2,
                    down_ns,
                    leader,
                )]
            }
            Self::Purges => {
                let during = |it: &Fault| {
                    [68, 72, 94].map(|percent| snapshot(it.at_ns + it.lasts_ns / 100 * percent))
                };
                faults
                    .iter()
                    .filter(|it| it.lasts_ns > 0)
                    .flat_map(during)
                    .collect()
            }
        }
    }
}
