//! Membership changes under load, with a kill in the middle (09 §19.4 K). A run that has them uses a
//! roster from its start, so all its other faults meet the roster too.

use super::Scenario;
use crate::{
    consensus::roster::{Change, Stored},
    testkit::sim::{configs, error::SimError, roster::stored_on},
};

/// The index of a machine that does not exist.
const ABSENT: usize = 7;
/// How long two operators' commands overlap.
const OVERLAP_NS: u64 = 1_000_000_000;
/// The kill comes within this time after a request.
const KILL_WITHIN_NS: u64 = 60_000_000;

/// Takes a random member out of the voters and back, while the client sends requests (bids) up to
/// a total of `bids`. The member is demoted and promoted, or removed and added again.
pub(super) fn inject(scenario: &mut Scenario<'_>, bids: usize) -> Result<(), SimError> {
    scenario.wait_for_followers()?;
    scenario.cluster.observer.rules.release_leader();
    let member = scenario.rng.usize(..scenario.options.members);
    let endpoints = scenario.members.iter().nth(member).cloned();
    let endpoints = endpoints.expect("each machine has a member");
    let (id, kills_first) = (endpoints.id, scenario.rng.bool());
    scenario.let_send(scenario.allowed.midpoint(bids));
    let back = if scenario.rng.bool() {
        change(scenario, Change::Demote(id), kills_first.then_some(member))?;
        Change::Promote(id)
    } else {
        // The member's process is expected to end.
        let process = scenario.cluster.machines[member].process.take();
        change(scenario, Change::Remove(id), kills_first.then_some(member))?;
        scenario.wait("a removed member to stop", |scenario| {
            process.is_none_or(|process| !scenario.cluster.simulation.is_alive(process))
        })?;
        scenario.cluster.observer.on_kill(member);
        let back = if scenario.rng.bool() {
            scenario.cluster.wipe(member);
            Change::AddVoter(endpoints)
        } else {
            // With its files, it would learn of its removal again if it started first.
            change(scenario, Change::AddLearner(endpoints), None)?;
            Change::Promote(id)
        };
        scenario.start(member)?;
        back
    };
    scenario.let_send(bids);
    change(scenario, back, (!kills_first).then_some(member))?;
    scenario.wait_for_bids("bids during a change of members", bids)?;
    scenario.wait_for_all("all members to vote again")
}

/// Replaces a random member by one that never starts. A second operator undoes that, and repeats the
/// undo, while the first command is abandoned or still waits. The voters must end as they began.
pub(super) fn overlap(scenario: &mut Scenario<'_>, bids: usize) -> Result<(), SimError> {
    scenario.wait_for_followers()?;
    scenario.cluster.observer.rules.release_leader();
    scenario.let_send(bids);
    let absent = configs::members(ABSENT + 1).iter().last().cloned();
    let absent = absent.expect("a list of members is never empty");
    let (id, replaced) = (absent.id, scenario.rng.usize(..scenario.options.members));
    let replace = [Change::AddVoter(absent), Change::Remove(replaced as i32)];
    let lists_absent = |scenario: &Scenario<'_>, member: usize| {
        let stored = stored_on(&scenario.cluster.simulation, scenario.cluster.host(member));
        stored.is_some_and(|it| it.roster().is_some_and(|it| it.entry(id).is_some()))
    };
    scenario.operators[1].begin(&replace);
    scenario.wait("a replacement to be accepted", |scenario| {
        if scenario.operators[1].poll(scenario.cluster.now_ns()) == Some(false) {
            scenario.operators[1].begin(&replace);
        }
        (0..scenario.options.members).all(|member| lists_absent(scenario, member))
    })?;
    let mut is_waiting = scenario.rng.bool();
    for _ in 0..2 {
        let spared = scenario.rng.bool().then_some(replaced);
        change(scenario, Change::Remove(id), spared)?;
        let until_ns = scenario.cluster.now_ns() + OVERLAP_NS;
        scenario.wait("the end of a command that was undone", |scenario| {
            let now_ns = scenario.cluster.now_ns();
            is_waiting = is_waiting && scenario.operators[1].poll(now_ns).is_none();
            now_ns >= until_ns
        })?;
        scenario.wait("an undone replacement to stay undone", |scenario| {
            !(0..scenario.options.members).any(|member| lists_absent(scenario, member))
        })?;
    }
    scenario.wait_for_bids("bids during overlapping commands", bids)?;
    scenario.wait_for_all("all members to vote after overlapping commands")
}

/// Requests a change until it has taken effect. If `spared` is given, another member than that one
/// is killed and restarted meanwhile.
pub(super) fn change(
    scenario: &mut Scenario<'_>,
    change: Change,
    spared: Option<usize>,
) -> Result<(), SimError> {
    let changes = [change];
    scenario.operators[0].begin(&changes);
    let mut is_done = false;
    let mut poll = |scenario: &mut Scenario<'_>| {
        let now_ns = scenario.cluster.now_ns();
        match scenario.operators[0].poll(now_ns).filter(|_| !is_done) {
            Some(true) => is_done = true,
            // The members' condition may be the reason, and an operator would try again.
            Some(false) => scenario.operators[0].begin(&changes),
            None => {}
        }
        is_done
    };
    if let Some(spared) = spared {
        let kill_ns = scenario.cluster.now_ns() + scenario.rng.u64(..KILL_WITHIN_NS);
        scenario.wait("the time of a kill", |scenario| {
            poll(scenario);
            scenario.cluster.now_ns() >= kill_ns
        })?;
        let members = scenario.options.members;
        let victim = (spared + scenario.rng.usize(1..members)) % members;
        scenario.kill(victim)?;
        scenario.start(victim)?;
    }
    scenario.wait("a change of members", poll)
}

/// Returns whether each member is a voter in the roster of every member.
pub(super) fn do_all_vote(scenario: &Scenario<'_>) -> bool {
    let machines = &scenario.cluster.machines[..scenario.options.members];
    let stored = machines
        .iter()
        .map(|it| stored_on(&scenario.cluster.simulation, it.host));
    let Some(stored) = stored.collect::<Option<Vec<Stored>>>() else {
        return false;
    };
    stored.iter().all(|one| {
        one.roster().is_some_and(|roster| {
            let mut all = (0..).zip(&stored);
            roster.voters().count() == stored.len()
                && all.all(|(id, it)| roster.names(id, it.incarnation))
        })
    })
}
