//! Randomised runs of the model (walks) in which the members also agree on their cluster's identity
//! (09 §19.4 I). A member's claim is its on-disk state in that agreement: no identity, a proposed
//! one or a confirmed one.
//!
//! The faults are those of [`random`](super::random), with wiped disks. In addition, members are
//! upgraded from and downgraded to a release without identities, and one member at a time is
//! started on the disk of another cluster that has seen more terms.

use super::{
    disk::Disk,
    fault_schedule,
    history::Violation,
    network::InFlight,
    random::{self, Faults, Plan},
    world::{ROUND_NS, World},
};
use taranis_cluster::consensus::{
    identity::{Agreement, Claim, Identity},
    rules::Rules,
};

const FOREIGN: u64 = 0xf0;
/// The number of rounds between two `Introduction` messages, in which a member sends its claim to
/// the others. The next constant is the time after which a silent member's claim is forgotten.
const INTERVAL: u64 = 3;
const TIMEOUT_NS: i64 = 60 * ROUND_NS;

/// How the members treat identities.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Rule {
    /// The members agree on an identity as real nodes do.
    Agreed,
    /// A deliberate bug: a leader without an identity draws one, and the others adopt the first
    /// that they receive.
    LeaderDraws,
    /// A deliberate bug: the identity is agreed, but messages from another cluster are not dropped.
    NothingDropped,
    /// A deliberate bug: messages from another cluster are dropped, but an archive serves the
    /// replications of any cluster.
    ArchivesServeAll,
}

#[derive(Debug, PartialEq, Eq)]
enum Failure {
    TwoIdentities,
    /// A member has not learned the identity, long after the last fault.
    NoIdentity,
    Consensus(Violation),
}

/// A member's identity state, which it has in addition to its consensus state.
struct IdentityNode {
    claim: Claim,
    /// A claim that is being written to disk, and the round in which the write completes.
    storing: Option<(Claim, u64)>,
    agreement: Agreement,
    is_upgraded: bool,
    life: u32,
    had_files: bool,
}

/// A message in flight with its sender's identity claim: a consensus message or an `Introduction`.
struct ClaimedMessage {
    due: u64,
    from: usize,
    to: usize,
    claim: Option<Claim>,
    message: Option<InFlight>,
}

struct Walk {
    rule: Rule,
    world: World,
    nodes: Vec<IdentityNode>,
    flying: Vec<ClaimedMessage>,
    /// The member that runs on another cluster's disk.
    foreign: Option<usize>,
    /// The first identity that a member of this cluster has confirmed.
    first: Option<Identity>,
    dropped: u64,
}

fn agreement(world: &World, index: usize) -> Agreement {
    let settings = &world.members[index].settings;
    Agreement::new(settings.member_id, &settings.members, TIMEOUT_NS)
}

impl Walk {
    fn new(plan: &Plan, rule: Rule, seed: u64) -> (Self, Faults) {
        let mut world = World::new(plan.members, plan.rules, seed);
        world.needs_readers = true;
        let faults = Faults::draw(plan, &mut world);
        let is_new = world.rng.one_in(2);
        if !is_new {
            random::give_initial_logs(&mut world);
        }
        (0..plan.members).for_each(|index| world.start(index));
        let nodes = (0..plan.members).map(|index| IdentityNode {
            claim: Claim::None,
            storing: None,
            agreement: agreement(&world, index),
            is_upgraded: is_new,
            life: 0,
            had_files: false,
        });
        let walk = Self {
            rule,
            nodes: nodes.collect(),
            world,
            flying: Vec::new(),
            foreign: None,
            first: None,
            dropped: 0,
        };
        (walk, faults)
    }

    /// Performs random operator actions: upgrades or downgrades a member, gives a member another
    /// cluster's disk, or removes that disk.
    fn operate(&mut self) {
        let world = &mut self.world;
        // Prefer a member whose log another member is replicating, because swapping its disk is the
        // rarer and harder case.
        let mut copies = world.members.iter().flat_map(|member| &member.copies);
        let source = copies.find(|it| it.session.is_none()).map(|it| it.source);
        let index = source.unwrap_or_else(|| world.rng.index(self.nodes.len()));
        let is_upgraded = self.nodes[index].is_upgraded;
        if self.foreign.is_none() && world.rng.one_in(if is_upgraded { 300 } else { 15 }) {
            random::stop(world, index, "gets another release");
            self.nodes[index].is_upgraded = !is_upgraded;
            random::start(world, index);
        }
        let is_protected =
            |node: &IdentityNode| node.is_upgraded && node.claim.confirmed().is_some();
        if self.foreign.is_some() && world.rng.one_in(80) {
            self.remove_foreign_disk();
        } else if self.foreign.is_none()
            && self.nodes.iter().all(is_protected)
            && random::are_others_intact(world, index)
            && world.rng.one_in(if source.is_some() { 5 } else { 40 })
        {
            world.wipe(index);
            let term = world
                .members
                .iter()
                .map(|it| it.disk.term_history.last_term())
                .max();
            let term = term.unwrap_or(0) + 3;
            world.members[index].disk = Disk::with_log(&[(0, 0), (term, 200)], 900);
            self.nodes[index].claim = Claim::Confirmed(Identity::drawn(FOREIGN));
            self.foreign = Some(index);
        }
    }

    fn remove_foreign_disk(&mut self) {
        if let Some(index) = self.foreign.take() {
            self.world.wipe(index);
            self.nodes[index].had_files = true;
        }
    }

    /// Updates the identity state of members whose process or disk was hit by a fault.
    fn follow_faults(&mut self) {
        for (index, node) in self.nodes.iter_mut().enumerate() {
            let member = &self.world.members[index];
            let has_files = member.disk.candidate.is_some() || member.disk.entry.is_some();
            if member.process.is_none() || member.life != node.life {
                node.life = member.life;
                node.agreement = agreement(&self.world, index);
                // A write that was under way may or may not have reached the disk.
                let survived = node.storing.take().filter(|_| self.world.rng.one_in(2));
                node.claim = survived.map_or(node.claim, |(claim, _)| claim);
                let round = self.world.round;
                self.flying.retain(|it| it.to != index || it.due > round);
            }
            if node.had_files && !has_files {
                node.claim = Claim::None;
            }
            node.had_files = has_files;
        }
    }

    fn is_awake(&self, index: usize, round: u64) -> bool {
        self.world.members[index].asleep_until <= round
    }

    /// Hands the messages that are due in the next round to the network, except those that the
    /// receiver drops because they come from another cluster.
    fn receive(&mut self) {
        let (round, now_ns) = (self.world.round + 1, self.world.now_ns());
        for sent in std::mem::take(&mut self.flying) {
            if sent.due > round || !self.is_awake(sent.to, round) {
                self.flying.push(sent);
                continue;
            }
            let sender = self.world.members[sent.from].settings.member_id;
            let node = &mut self.nodes[sent.to];
            let claim = sent.claim.filter(|_| node.is_upgraded);
            let identity = claim.and_then(Claim::confirmed);
            // A consensus message carries only a confirmed identity. An `Introduction` carries any
            // claim.
            if let Some(claim) = claim.filter(|_| sent.message.is_none() || identity.is_some()) {
                node.agreement.hear(sender, claim, now_ns);
            }
            if self.rule == Rule::LeaderDraws && node.claim == Claim::None {
                node.claim = identity.map_or(Claim::None, Claim::Confirmed);
            }
            let conflict = identity.and_then(|it| node.agreement.conflict(node.claim, it));
            if conflict.is_some() && self.rule != Rule::NothingDropped {
                self.dropped += 1;
            } else {
                self.world.network.flying.extend(sent.message);
            }
        }
    }

    /// Attaches the sender's identity claim to each message sent in the last round.
    fn send(&mut self) {
        for flight in self.world.network.flying.drain(..) {
            let sender = &self.nodes[flight.from];
            self.flying.push(ClaimedMessage {
                due: flight.due,
                from: flight.from,
                to: flight.to,
                claim: sender.is_upgraded.then_some(sender.claim),
                message: Some(flight),
            });
        }
    }

    fn agree(&mut self, index: usize) {
        let (world, node) = (&mut self.world, &mut self.nodes[index]);
        let (round, now_ns) = (world.round, world.now_ns());
        let member = &world.members[index];
        let Some(process) = member.process.as_ref().filter(|_| node.is_upgraded) else {
            return;
        };
        if let Some((claim, _)) = node.storing.take_if(|(_, due)| *due <= round) {
            node.claim = claim;
        }
        if node.storing.is_some() {
            return;
        }
        let role = member.is_settled();
        let footing = process.common.footing(role.is_some());
        let next = match self.rule {
            Rule::Agreed | Rule::NothingDropped | Rule::ArchivesServeAll => {
                node.agreement
                    .next(node.claim, footing, now_ns, || world.rng.next())
            }
            Rule::LeaderDraws => (node.claim == Claim::None && matches!(role, Some((_, true))))
                .then(|| Claim::Confirmed(Identity::drawn(world.rng.next()))),
        };
        node.storing =
            next.map(|claim| (claim, round + 1 + world.rng.below(world.blocking_op_delay)));
        if next.is_some() || !round.is_multiple_of(INTERVAL) {
            return;
        }
        for to in (0..world.members.len()).filter(|to| *to != index) {
            if world.network.is_up(index, to) && !world.rng.one_in(world.network.loss) {
                self.flying.push(ClaimedMessage {
                    due: round + 1 + world.rng.below(world.network.delay),
                    from: index,
                    to,
                    claim: Some(node.claim),
                    message: None,
                });
            }
        }
    }

    fn run_round(&mut self) -> Result<(), Failure> {
        self.follow_faults();
        self.receive();
        if matches!(self.rule, Rule::Agreed | Rule::LeaderDraws) {
            for (member, node) in self.world.members.iter_mut().zip(&self.nodes) {
                member.archive_owner = node.claim.confirmed().filter(|_| node.is_upgraded);
            }
        }
        self.world.run_round();
        self.send();
        for index in 0..self.nodes.len() {
            if self.is_awake(index, self.world.round) {
                self.agree(index);
            }
        }
        if let Some(violation) = self.world.history.violation {
            return Err(Failure::Consensus(violation));
        }
        let own = self.nodes.iter().enumerate();
        let own = own.filter(|(index, _)| self.foreign != Some(*index));
        for identity in own.filter_map(|(_, node)| node.claim.confirmed()) {
            if *self.first.get_or_insert(identity) != identity {
                return Err(Failure::TwoIdentities);
            }
        }
        Ok(())
    }

    /// Ends all faults. Every member must then learn the identity and apply new messages.
    fn converge(&mut self, plan: &Plan) -> Result<(), Failure> {
        self.remove_foreign_disk();
        for (index, node) in self.nodes.iter_mut().enumerate() {
            if !std::mem::replace(&mut node.is_upgraded, true) {
                random::stop(&mut self.world, index, "is upgraded");
            }
        }
        random::end_faults(&mut self.world);
        let before = self.world.history.position();
        let is_agreed =
            |nodes: &[IdentityNode]| nodes.iter().all(|it| it.claim.confirmed().is_some());
        for _ in 0..plan.calm_rounds {
            self.run_round()?;
            if is_agreed(&self.nodes) && random::has_converged(&self.world, before) {
                return Ok(());
            }
        }
        if !is_agreed(&self.nodes) {
            return Err(Failure::NoIdentity);
        }
        self.world.history.not_live(plan.calm_rounds);
        self.run_round()
    }
}

/// Runs the model with one seed, and returns the number of messages that were dropped because they
/// came from another cluster.
fn walk(members: usize, rule: Rule, seed: u64) -> Result<u64, Failure> {
    let plan = Plan {
        wipes: true,
        ..Plan::new(members, Rules::Strict)
    };
    let (mut walk, faults) = Walk::new(&plan, rule, seed);
    let mut fault_schedule = None;
    for _ in 0..plan.rounds {
        // Another cluster's disk counts as a lost disk. The consensus rules tolerate only one at a
        // time, so wipe no other meanwhile.
        let wipes = walk.foreign.is_none();
        let mut strikes = faults;
        strikes.wipe *= u64::from(wipes);
        strikes.inject(&mut walk.world);
        fault_schedule::play(
            &mut fault_schedule,
            faults.fault_schedule,
            wipes,
            &mut walk.world,
        );
        walk.follow_faults();
        walk.operate();
        walk.run_round()?;
    }
    walk.converge(&plan).map(|()| walk.dropped)
}

#[expect(clippy::disallowed_methods, reason = "a test's switch")]
fn walks() -> u64 {
    std::env::var("TARANIS_WALKS").map_or(200, |walks| walks.parse().unwrap())
}

#[test]
fn members_agree_on_one_identity_and_keep_a_foreign_disk_out_09_19_4_i() {
    for members in [3, 5] {
        let with_drops = (0..walks()).filter(|&seed| match walk(members, Rule::Agreed, seed) {
            Ok(dropped) => dropped > 0,
            Err(failure) => panic!("{members} members, seed {seed}: {failure:?}"),
        });
        let with_drops = with_drops.count() as u64;
        println!(
            "{members} members: {with_drops} of {} walks met a foreign disk",
            walks()
        );
        assert!(with_drops > walks() / 20, "{with_drops}");
    }
}

#[test]
fn the_walks_find_two_identities_if_each_leader_may_draw_one() {
    let splits = |seed| walk(3, Rule::LeaderDraws, seed) == Err(Failure::TwoIdentities);
    assert!((0..2_000).any(splits));
}

#[test]
fn the_walks_find_lost_messages_if_a_foreign_disk_is_admitted() {
    let loses = |seed| match walk(3, Rule::NothingDropped, seed) {
        Err(Failure::Consensus(violation)) => !matches!(violation, Violation::NotLive { .. }),
        Ok(_) | Err(Failure::TwoIdentities | Failure::NoIdentity) => false,
    };
    assert!((0..2_000).any(loses));
}

#[test]
#[ignore = "long"]
fn the_walks_find_foreign_messages_if_an_archive_serves_any_cluster() {
    let copies_foreign = |seed: &u64| match walk(3, Rule::ArchivesServeAll, *seed) {
        Err(Failure::Consensus(violation)) => !matches!(violation, Violation::NotLive { .. }),
        Ok(_) | Err(Failure::TwoIdentities | Failure::NoIdentity) => false,
    };
    let seed = (0..20_000).find(copies_foreign).unwrap();
    println!("seed {seed} copies from a foreign disk");
    assert_eq!(walk(3, Rule::Agreed, seed).err(), None);
}
