//! How a seed draws a plan.
//!
//! Each plan takes its faults from a few kinds only, so that rare combinations become common. Faults
//! begin at independent times, or at the moment at which another begins or ends.

use taranis_runtime::{
    config::{Bytes, Nanos},
    cycle::Rng,
};

use super::{Fault, Feature, Kind, Period, Plan, Shape, Target, circumstance::Circumstance};
use crate::bug::Bug;
use taranis_cluster::node::ThreadingMode;

/// Mixed into the seed so that the plan's random numbers differ from the simulator's.
const PLAN: u64 = 0x5EED_0F57;
/// The same for the choice of the production settings.
const PRODUCTION: u64 = 0x9D0D_0C71;
pub(super) const MS: u64 = 1_000_000;
/// The longest time within which a plan's independent faults begin.
const SPAN_MAX_NS: u64 = 7_000 * MS;
pub(super) const MODES: [ThreadingMode; 4] = [
    ThreadingMode::OneCore,
    ThreadingMode::Shared,
    ThreadingMode::SharedNetwork,
    ThreadingMode::Dedicated,
];
/// The kinds that most plans may use, because most other faults matter only together with them.
const COMMON: [Kind; 3] = [Kind::Kill, Kind::PowerCut, Kind::Snapshot];

/// What the caller fixes in a drawn plan. The default is nothing.
#[derive(Clone, Copy, Debug, Default)]
pub struct Constraints {
    /// The number of voters, from 1 to 5.
    pub voters: Option<usize>,
    /// The number of bids, at least 10.
    pub bids: Option<usize>,
    /// The index of a bid in which one bit is flipped.
    pub flipped: Option<usize>,
    /// A bug that the run's checks should find.
    pub bug: Option<Bug>,
}

/// How many voters a drawn fault hits.
#[derive(Clone, Copy)]
enum Spread {
    One,
    /// This many at once, each for its own time.
    Together(usize),
    /// Every voter, one after another.
    InTurn,
}

impl Plan {
    /// Returns the plan of a seed.
    pub fn draw(seed: u64, constraints: &Constraints) -> Self {
        let mut rng = Rng::with_seed(seed ^ PLAN);
        let mut plan = Self {
            seed,
            shape: shape(&mut rng, constraints),
            features: Vec::new(),
            bug: constraints.bug,
            flipped: constraints.flipped,
            faults: Vec::new(),
        };
        plan.draw_production(constraints);
        for &feature in Feature::ALL {
            let Some(percent) = percent_with(feature, plan.has(Feature::Roster)) else {
                continue;
            };
            let is_drawn = rng.u8(..100) < percent;
            let is_wanted = plan.bug.and_then(|bug| is_needed(feature, bug));
            if is_wanted.unwrap_or(is_drawn) && plan.obstacle_to(feature).is_none() {
                plan.features.push(feature);
            }
        }
        plan.features.sort_unstable();
        plan.features.dedup();
        if plan.has(Feature::Zeros) && constraints.bids.is_none() {
            plan.shape.bids *= 4;
        }
        let kinds = kinds(&mut rng, &plan);
        // Long pauses between faults cost time, and test nothing.
        let span_ns = (plan.heartbeat_timeout_ns() * rng.u64(2..8)).min(SPAN_MAX_NS);
        let count = rng.usize(4..10);
        if plan.has(Feature::Production) && (plan.bug.is_some() || rng.u8(..3) == 0) {
            plan.replace_disk(span_ns, &mut rng);
        }
        while plan.faults.len() < count {
            let kind = pick(&mut rng, &kinds);
            // The first build is a wrong one only during or after an upgrade.
            if kind == Kind::OldBuild && !plan.has_fault(&[Kind::NewBuild]) {
                plan.add(Kind::NewBuild, span_ns, &mut rng);
            }
            plan.add(kind, span_ns, &mut rng);
        }
        // A sick leader judges by whom it hears, so it often loses a link too.
        let mut faults = plan.faults.iter().copied();
        let sickness = faults.find(|it| it.kind.sickens() && it.target == Target::FromLeader(0));
        if let Some(fault) = sickness.filter(|_| plan.shape.voters > 2 && rng.bool()) {
            let kind = pick(&mut rng, &[Kind::CutLink, Kind::CutOneWay]);
            plan.faults.push(Fault { kind, ..fault });
        }
        if plan.bug.is_none() {
            plan.add_long_fault(span_ns, &mut rng);
            plan.add_crash_loop(span_ns, &mut rng);
            plan.add_mistakes(&mut rng);
            plan.add_early_faults(&mut rng);
            plan.add_last_sickness(&mut rng);
        }
        plan.sort_faults();
        plan
    }

    /// Gives half of the plans the production settings, with three voters, a typed service, a gateway and a
    /// consumer.
    fn draw_production(&mut self, constraints: &Constraints) {
        use Feature::{Encryption, Gateway, Production, Purges, Roster, Typed};
        let mut rng = Rng::with_seed(self.seed ^ PRODUCTION);
        let is_drawn = match self.bug {
            None => rng.bool(),
            Some(bug) => matches!(bug, Bug::LostRecords | Bug::UnlistedMembers),
        };
        if !is_drawn || constraints.voters.is_some_and(|it| it != 3) {
            return;
        }
        self.shape.voters = 3;
        self.features = vec![Roster, Purges, Production];
        if self.bug.is_none() {
            let encrypts = self.obstacle_to(Encryption).is_none();
            self.features.extend([Typed, Gateway]);
            self.features.extend(encrypts.then_some(Encryption));
        }
        let optional = [Feature::OneHost, Feature::TrimmedMembers].into_iter();
        self.features.extend(optional.filter(|_| rng.bool()));
        self.take_production_shape();
    }

    /// Replaces a voter's disk, most often the founder's. The new one may start without a network.
    fn replace_disk(&mut self, span_ns: u64, rng: &mut Rng) {
        let timeout_ms = self.heartbeat_timeout_ns() / MS;
        let wipe = Fault {
            at_ns: rng.u64(..span_ns / MS / 2) * MS,
            period: Period::Serving,
            lasts_ns: rng.u64(1..timeout_ms) * MS,
            kind: Kind::Wipe,
            target: Target::Node(pick(rng, &[0, 0, 1, 2])),
            detail: rng.u16(..),
            until_served: false,
        };
        self.faults.push(wipe);
        if rng.bool() {
            self.faults.push(Fault {
                lasts_ns: wipe.lasts_ns + rng.u64(timeout_ms..2 * timeout_ms) * MS,
                kind: Kind::CutOff,
                ..wipe
            });
        }
    }

    /// Gives some plans a fault that shows its effects only if it is long, or if the leader changes during it.
    fn add_long_fault(&mut self, span_ns: u64, rng: &mut Rng) {
        let (kind, lasts_ms) = match rng.u8(..100) {
            0..8 => (Kind::HungService, rng.u64(4_000..9_000)),
            8..14 => (Kind::Overload, rng.u64(3_000..6_000)),
            14..20 => (Kind::Restore, rng.u64(200..3_000)),
            20..26 => (Kind::BlockingService, rng.u64(6_000..10_000)),
            _ => return,
        };
        let mut fault = Fault {
            at_ns: rng.u64(..span_ns / MS) * MS,
            period: Period::Serving,
            lasts_ns: lasts_ms * MS,
            kind,
            target: Target::FromLeader(0),
            detail: rng.u16(..),
            until_served: kind == Kind::Overload,
        };
        // The client's wait has a tight bound only while an overload is the only fault.
        if kind == Kind::Overload && rng.bool() {
            let ends = self.faults.iter().map(|it| it.at_ns + it.lasts_ns);
            fault.at_ns += ends.max().unwrap_or(0);
        }
        self.faults.push(fault);
        // An election makes a driver reuse its counters, and a restored cluster repeat a term.
        if matches!(kind, Kind::HungService | Kind::Restore) && self.shape.voters > 1 {
            self.faults.push(Fault {
                at_ns: fault.at_ns + lasts_ms * rng.u64(70..95) / 100 * MS,
                lasts_ns: 0,
                kind: Kind::Transfer,
                ..fault
            });
        }
    }

    /// Ends some plans with a sick leader, or a sick follower whose leader dies. Earlier in a plan, the next
    /// fault usually replaces that member before the cluster has to.
    fn add_last_sickness(&mut self, rng: &mut Rng) {
        let (kind, place) = match rng.u8(..60) {
            0 => (Kind::HungService, 0),
            1 => (Kind::HungDisk, 0),
            2 => (Kind::HungService, 1),
            _ => return,
        };
        if self.shape.voters < 3 || kind.obstacle_in(self).is_some() {
            return;
        }
        let timeout_ns = self.heartbeat_timeout_ns();
        let ends = self.faults.iter().map(|it| it.at_ns + it.lasts_ns);
        let sickness = Fault {
            at_ns: ends.max().unwrap_or(0) + timeout_ns,
            period: Period::Serving,
            lasts_ns: 3 * timeout_ns,
            kind,
            target: Target::FromLeader(place),
            detail: rng.u16(..),
            until_served: true,
        };
        self.faults.push(sickness);
        self.faults.extend((place > 0).then_some(Fault {
            at_ns: sickness.at_ns + 3 * timeout_ns / 2,
            kind: Kind::Kill,
            target: Target::FromLeader(0),
            ..sickness
        }));
    }

    /// Kills most backups again and again, after they have missed some changes of the leader.
    fn add_crash_loop(&mut self, span_ns: u64, rng: &mut Rng) {
        if !self.has(Feature::Backup) || rng.u8(..4) == 0 {
            return;
        }
        let away_ms = rng.u64(200..800);
        let fault = Fault {
            at_ns: rng.u64(..span_ns / MS / 2) * MS,
            period: Period::Serving,
            lasts_ns: 2 * away_ms * MS,
            kind: Kind::CrashLoop,
            target: Target::Node(self.backup()),
            detail: rng.u16(..),
            until_served: false,
        };
        self.faults.push(fault);
        for _ in (0..rng.u8(..4)).filter(|_| self.shape.voters > 1) {
            self.faults.push(Fault {
                at_ns: fault.at_ns + rng.u64(..away_ms) * MS,
                lasts_ns: 0,
                kind: Kind::Transfer,
                target: Target::FromLeader(0),
                ..fault
            });
        }
    }

    /// Gives many plans up to two mistakes of an operator. They come last, because they need whole voters.
    fn add_mistakes(&mut self, rng: &mut Rng) {
        use Kind::{MissingFiles, OlderFiles, OtherCluster, VanishingFiles};
        let timeout_ms = self.heartbeat_timeout_ns() / MS;
        let pause_ms = timeout_ms.min(1_000);
        for _ in 0..pick(rng, &[0, 0, 1, 2]) {
            let kinds = [
                MissingFiles,
                MissingFiles,
                OlderFiles,
                VanishingFiles,
                OtherCluster,
            ];
            let kind = pick(rng, &kinds);
            let hits_backup = self.has(Feature::Backup) && kind.is_mistake() && rng.bool();
            let ends = self.faults.iter().map(|it| it.at_ns + it.lasts_ns);
            let fault = Fault {
                at_ns: ends.max().unwrap_or(0) + rng.u64(pause_ms..3 * pause_ms) * MS,
                period: Period::Serving,
                lasts_ns: rng.u64(1..timeout_ms + 5 * pause_ms) * MS,
                kind,
                target: match hits_backup {
                    true => Target::Node(self.backup()),
                    false => Target::FromLeader(rng.usize(..2) % self.shape.voters),
                },
                detail: rng.u16(..),
                until_served: false,
            };
            if kind.obstacle_in(self).is_none() {
                self.faults.push(fault);
                self.add_during(fault, rng);
            }
        }
    }

    /// Gives half of the mistakes with files another fault, which begins just before or during it.
    fn add_during(&mut self, mistake: Fault, rng: &mut Rng) {
        let may_meet = |it: &Kind| match mistake.kind {
            Kind::OlderFiles => it.may_meet_older_files(),
            _ => it.may_meet_missing_files(),
        };
        let kinds = Kind::ALL
            .iter()
            .copied()
            .filter(|it| is_drawn_alone(*it, self));
        let kinds: Vec<_> = kinds.filter(may_meet).collect();
        if !mistake.kind.is_mistake() || rng.bool() {
            return;
        }
        let kind = pick(rng, &kinds);
        let fault = Fault {
            at_ns: mistake.at_ns - MS + rng.u64(..=mistake.lasts_ns / MS) * MS,
            lasts_ns: duration(rng, kind, self.heartbeat_timeout_ns()),
            kind,
            target: Target::Node(rng.usize(..self.shape.voters)),
            detail: rng.u16(..),
            ..mistake
        };
        self.faults.push(fault);
    }

    /// Gives many plans faults in the cluster's first moments: while it is founded, or as soon as all have joined.
    fn add_early_faults(&mut self, rng: &mut Rng) {
        let (period, within_us) = match rng.u8(..10) {
            0 | 1 => (Period::Founding, 150_000),
            2 | 3 => (Period::Serving, pick(rng, &[1, 10_000])),
            _ => return,
        };
        let is_early = |it: &Kind| it.may_hit_founding() && is_drawn_alone(*it, self);
        let kinds: Vec<_> = Kind::ALL.iter().copied().filter(is_early).collect();
        for _ in 0..rng.u8(1..=2) {
            let kind = pick(rng, &kinds);
            let fault = Fault {
                at_ns: rng.u64(..within_us) * 1_000,
                period,
                lasts_ns: rng.u64(1..self.heartbeat_timeout_ns() / MS) * MS,
                kind,
                target: Target::FromLeader(rng.usize(..self.shape.voters)),
                detail: rng.u16(..),
                until_served: kind.may_be_extended(),
            };
            self.faults.push(fault);
        }
    }

    /// Adds a fault of this kind on one voter or several, and the actions that go with it.
    fn add(&mut self, kind: Kind, span_ns: u64, rng: &mut Rng) {
        let (voters, timeout_ns) = (self.shape.voters, self.heartbeat_timeout_ns());
        let earlier = rng.choice(&self.faults).copied();
        let at_ns = match earlier.filter(|_| rng.u8(..5) < 2) {
            Some(it) => it.at_ns + it.lasts_ns * rng.u64(..3) / 2 + rng.u64(..3) * MS,
            None => rng.u64(..span_ns / MS) * MS,
        };
        let circumstance = Circumstance::draw(kind, self, rng);
        let at_ns = at_ns.max(circumstance.earliest_ns());
        let fault = |rng: &mut Rng, kind: Kind, at_ns, target| Fault {
            at_ns,
            period: Period::Serving,
            lasts_ns: duration(rng, kind, timeout_ns).max(circumstance.shortest_ns(kind)),
            kind,
            target,
            detail: rng.u16(..),
            until_served: kind.may_be_extended() && rng.u8(..3) == 0,
        };
        let leader = Target::FromLeader(0);
        if kind != Kind::Snapshot && rng.u8(..5) == 0 {
            let before_ns = at_ns.saturating_sub(rng.u64(..3) * MS);
            self.faults
                .push(fault(rng, Kind::Snapshot, before_ns, leader));
        }
        let first = rng.usize(..voters);
        let voter = |index: usize| Target::Node((first + index) % voters);
        let before = self.faults.len();
        match self.spread(kind, circumstance, rng) {
            Spread::One => {
                let target = self.target(kind, earlier, rng);
                self.faults.push(fault(rng, kind, at_ns, target));
            }
            Spread::Together(count) => {
                let all = (0..count).map(|index| fault(rng, kind, at_ns, voter(index)));
                self.faults.extend(all);
            }
            Spread::InTurn => {
                let mut next_ns = at_ns;
                for index in 0..voters {
                    let one = fault(rng, kind, next_ns, voter(index));
                    let longest_ns = circumstance.shortest_ns(kind).max(2 * timeout_ns);
                    next_ns += one.lasts_ns.min(longest_ns) + rng.u64(..timeout_ns / MS) * MS;
                    self.faults.push(one);
                    if kind == Kind::NewBuild && index + 2 >= voters {
                        self.faults
                            .push(fault(rng, Kind::Activate, next_ns, leader));
                        next_ns += rng.u64(..20) * MS;
                    }
                }
            }
        }
        let around = circumstance.around(&self.faults[before..], self, rng);
        self.faults.extend(around);
    }

    fn spread(&self, kind: Kind, circumstance: Circumstance, rng: &mut Rng) -> Spread {
        let voters = self.shape.voters;
        let is_damage = matches!(kind, Kind::DamageLog | Kind::DamageOutput);
        match rng.u8(..10) {
            _ if matches!(kind, Kind::NewBuild | Kind::TurnOn) => Spread::InTurn,
            0..6 if circumstance == Circumstance::Purges => Spread::InTurn,
            _ if matches!(
                circumstance,
                Circumstance::Election | Circumstance::BareMajority
            ) =>
            {
                Spread::One
            }
            0..6 if is_damage => Spread::Together(voters),
            _ if kind.is_instant() || kind == Kind::DeafClient => Spread::One,
            0 | 1 => Spread::InTurn,
            _ if kind.loses_copy() => Spread::One,
            2 => Spread::Together(self.majority()),
            3 => Spread::Together(voters),
            4 if kind.keeps_down() => Spread::Together(voters),
            _ => Spread::One,
        }
    }

    fn target(&self, kind: Kind, earlier: Option<Fault>, rng: &mut Rng) -> Target {
        let voters = self.shape.voters;
        let nodes = self
            .nodes()
            .filter(|it| *it < voters || kind.may_hit_replicas());
        let nodes: Vec<_> = nodes.collect();
        match (rng.u8(..6), earlier.map(|it| it.target)) {
            (0, Some(Target::Node(node))) if nodes.contains(&node) => Target::Node(node),
            (0..3, _) => Target::FromLeader(0),
            (3, _) => Target::FromLeader(rng.usize(1..voters.max(2)) % voters),
            _ => Target::Node(pick(rng, &nodes)),
        }
    }
}

fn pick<T: Copy>(rng: &mut Rng, choices: &[T]) -> T {
    choices[rng.usize(..choices.len())]
}

fn shape(rng: &mut Rng, constraints: &Constraints) -> Shape {
    let (voters, bids) = (
        pick(rng, &[1, 1, 2, 3, 3, 3, 3, 4, 5, 5]),
        rng.usize(60..240),
    );
    let flipped = constraints.flipped.map_or(0, |it| it + 1);
    let bid_length = pick(rng, &[288, 1_500, 6_000]);
    let term_length = pick(rng, &[64 << 10, 64 << 10, 256 << 10]);
    Shape {
        voters: constraints.voters.unwrap_or(voters),
        bids: constraints.bids.unwrap_or_else(|| bids.max(flipped)),
        // The planted bugs look for whole messages.
        bid_length: constraints.bug.map_or(bid_length, |_| 288),
        threading_mode: pick(rng, &MODES),
        sync_level: pick(rng, &[0, 0, 0, 1, 1, 2]),
        heartbeat_timeout: Nanos(pick(rng, &[300, 300, 500, 1_000]) * MS.cast_signed()),
        term_length: Bytes(term_length),
        segment_length: Bytes(term_length * pick(rng, &[1, 1, 2])),
        link_faults_ppm: pick(rng, &[0, 2_000, 20_000, 20_000]),
    }
}

/// Returns the percentage of the plans that have a feature, if it is possible in them and is drawn alone.
const fn percent_with(feature: Feature, has_roster: bool) -> Option<u8> {
    use Feature::*;
    Some(match feature {
        // A gateway's requests are packed only under a roster.
        Gateway if has_roster => 90,
        Gateway => 30,
        Roster | ExactlyOnce | Purges | ImpatientPurges | LimitedIcmp => 50,
        Learner | AutomaticSnapshots | Zeros => 35,
        Backup | Encryption | ServiceProcesses | Hostnames | SmallMtu | Typed | BareFrames => 25,
        LateRoster | ShortWrites => 20,
        LargeSnapshots | LateChecksums | LatePurges | Audit => 12,
        TimerFlood => 4,
        Production | OneHost | TrimmedMembers => return None,
    })
}

/// Returns whether a run with a planted bug has a feature, unless the seed may decide that. Most bugs
/// read the traffic, or pick their messages by length.
fn is_needed(feature: Feature, bug: Bug) -> Option<bool> {
    match feature {
        Feature::Encryption => Some(matches!(bug, Bug::ClonedMachines | Bug::PlainLog)),
        Feature::ExactlyOnce => Some(bug == Bug::BlindResends),
        Feature::BareFrames => Some(bug == Bug::UnverifiedDisks),
        Feature::Gateway | Feature::LateChecksums | Feature::Zeros | Feature::Typed => Some(false),
        _ => None,
    }
}

/// Returns whether a plan can have this kind, and needs no arrangement for it.
fn is_drawn_alone(kind: Kind, plan: &Plan) -> bool {
    use Kind::{Activate, BlockingService, CrashLoop, OtherCluster, Overload, Restore};
    !matches!(
        kind,
        Activate | BlockingService | Overload | Restore | CrashLoop | OtherCluster
    ) && !kind.is_mistake()
        && kind.obstacle_in(plan).is_none()
}

/// Returns the kinds from which a plan takes its faults.
fn kinds(rng: &mut Rng, plan: &Plan) -> Vec<Kind> {
    let is_drawn = |it: &Kind| is_drawn_alone(*it, plan);
    let mut kinds: Vec<_> = Kind::ALL.iter().copied().filter(is_drawn).collect();
    rng.shuffle(&mut kinds);
    kinds.truncate(rng.usize(2..=6));
    kinds.extend(COMMON.into_iter().filter(|_| rng.bool()));
    // What few plans can have is likely in those.
    let special = [
        Kind::TurnOn,
        Kind::SwapAddresses,
        Kind::KillService,
        Kind::DamageOutput,
    ];
    kinds.extend(
        special
            .into_iter()
            .filter(|it| is_drawn(it) && rng.u8(..3) == 0),
    );
    kinds
}

/// Most faults are about as long as the heartbeat timeout. A few outlast the drivers' timeouts.
fn duration(rng: &mut Rng, kind: Kind, timeout_ns: u64) -> u64 {
    let timeout_ms = timeout_ns / MS;
    MS * match rng.u8(..40) {
        _ if kind.is_instant() => 0,
        // A service waits for a client for a second.
        _ if kind == Kind::DeafClient => rng.u64(200..600),
        0 => rng.u64(5_000..14_000),
        1..5 if kind.sickens() => rng.u64(5_000..8_000),
        1..10 => rng.u64(1..timeout_ms / 4),
        10..28 => rng.u64(1..2 * timeout_ms),
        _ => rng.u64(timeout_ms..5 * timeout_ms),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn plans() -> impl Iterator<Item = Plan> {
        (1..=1_000).map(|seed| Plan::draw(seed, &Constraints::default()))
    }

    #[test]
    fn drawn_plans_are_valid_and_have_five_faults_on_average() {
        assert_eq!(plans().find_map(|it| it.contradiction()), None);
        let faults = plans().flat_map(|it| it.faults);
        assert!(faults.filter(|it| it.kind != Kind::Snapshot).count() > 5 * 1_000);
    }

    #[test]
    fn half_of_the_plans_are_of_production_and_many_have_early_faults_or_opt_out() {
        let count = |has: &dyn Fn(&Plan) -> bool| plans().filter(has).count();
        let shipped = [Feature::Production, Feature::Typed, Feature::Gateway];
        assert!((450..550).contains(&count(&|it| shipped.iter().all(|one| it.has(*one)))));
        assert!(count(&|it| !it.faults_of(Period::Founding).is_empty()) > 150);
        assert!(count(&|it| it.faults_of(Period::Serving)[0].at_ns < 10 * MS) > 150);
        assert!(count(&|it| it.shape.sync_level == 0) > 200);
        assert!(count(&|it| it.has(Feature::BareFrames)) > 80);
    }

    #[test]
    fn every_kind_and_feature_is_drawn_in_every_threading_mode() {
        for mode in MODES {
            let in_mode: Vec<_> = plans()
                .filter(|it| it.shape.threading_mode == mode)
                .collect();
            for kind in Kind::ALL {
                assert!(in_mode.iter().any(|it| it.has_fault(&[*kind])), "{kind}");
            }
            for feature in Feature::ALL {
                let has = |it: &Plan| it.has(*feature) || !cfg!(feature = "encryption");
                assert!(in_mode.iter().any(has), "{feature}");
            }
        }
    }
}
