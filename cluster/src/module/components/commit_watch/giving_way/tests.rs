//! The table of a leader's decisions, with three voters and a heartbeat timeout of one second.

use super::decision::{
    Action::{self, Resign, Transfer},
    Facts, Memory,
    Stall::{self, Archive, Commit, Service, Start},
    Voter, decide,
};

const MS: i64 = 1_000_000;
/// The position of the waiting work. The leader's log is twice as long.
const AT: i64 = 1_024;

const SILENT: Voter = Voter {
    is_late: false,
    is_found: false,
    failures: 0,
    reported: None,
    keeps_up_to: None,
};
const READY: Voter = Voter {
    reported: Some(AT),
    keeps_up_to: Some(AT),
    ..SILENT
};
const BEHIND: Voter = Voter {
    reported: Some(0),
    keeps_up_to: Some(0),
    ..SILENT
};
const LATE: Voter = Voter {
    is_late: true,
    reported: Some(AT),
    ..SILENT
};
const CUT_OFF: Voter = Voter {
    reported: Some(AT),
    ..SILENT
};
const FOUND: Voter = Voter {
    is_found: true,
    ..SILENT
};
const STARVED: Voter = Voter {
    failures: 3,
    reported: Some(0),
    ..SILENT
};
const WHOLE: Voter = Voter {
    reported: Some(2 * AT),
    ..SILENT
};

fn facts(stall: Stall, voters: &[Voter]) -> Facts {
    Facts {
        heartbeat_timeout_ns: 1_000 * MS,
        stalls: [Some(stall), None],
        voters: voters.to_vec(),
        quorum: 2,
        append: 2 * AT,
        may_transfer: true,
        ..Facts::default()
    }
}

/// Lets the work wait for up to a minute. Returns its age in ms when the leader gives way, and how it does.
fn outcome(mut facts: Facts, memory: &mut Memory) -> Option<(i64, Action)> {
    let start_ns = facts.now_ns;
    (500..60_000).step_by(100).find_map(|ms| {
        (facts.now_ns, facts.applying_ns) = (start_ns + ms * MS, ms * MS);
        let action;
        (action, *memory) = decide(&facts, *memory);
        action.map(|(action, _)| (ms, action))
    })
}

#[test]
fn a_leader_gives_way_only_to_voters_that_would_do_better() {
    let table: [(Stall, &[Voter], Option<Action>); 22] = [
        (Service(AT), &[READY], Some(Transfer)),
        (Service(AT), &[READY, LATE], Some(Transfer)),
        (Service(AT), &[LATE, LATE], None),
        (Service(AT), &[BEHIND, FOUND], None),
        (Archive(AT), &[READY, LATE], Some(Resign)),
        (Archive(AT), &[READY, FOUND], Some(Resign)),
        (Archive(AT), &[READY], None),
        (Archive(AT), &[LATE, BEHIND], None),
        (Commit(AT), &[READY, BEHIND], Some(Resign)),
        (Commit(AT), &[READY, FOUND], Some(Resign)),
        (Commit(AT), &[CUT_OFF, CUT_OFF], Some(Resign)),
        (Commit(AT), &[WHOLE, STARVED], Some(Resign)),
        (Commit(AT), &[WHOLE, CUT_OFF], None),
        (Commit(AT), &[STARVED, STARVED], None),
        (Commit(AT), &[READY, LATE], None),
        (Commit(AT), &[READY], None),
        (Commit(AT), &[], None),
        (Start(AT), &[READY, READY], Some(Resign)),
        (Start(AT), &[CUT_OFF, BEHIND], Some(Resign)),
        (Start(2 * AT), &[WHOLE, STARVED], Some(Resign)),
        (Start(2 * AT), &[WHOLE, BEHIND], None),
        (Start(AT), &[LATE, LATE], None),
    ];
    for (stall, voters, action) in table {
        let outcome = outcome(facts(stall, voters), &mut Memory::default());
        let expected = action.map(|it| (1_000, it));
        assert_eq!(outcome, expected, "{stall:?}, {voters:?}");
    }
}

#[test]
fn circumstances_change_when_and_how_it_gives_way() {
    type Row = (Stall, fn(&mut Facts), Option<(i64, Action)>);
    let table: [Row; 7] = [
        (
            Service(AT),
            |it| it.may_transfer = false,
            Some((1_000, Resign)),
        ),
        (Service(AT), |it| it.is_transferring = true, None),
        (
            Service(AT),
            |it| it.snapshot_ns = Some(0),
            Some((1_900, Transfer)),
        ),
        (
            Service(2 * AT),
            |it| it.stalls[1] = Some(Archive(AT)),
            Some((1_000, Resign)),
        ),
        (
            Commit(AT),
            |it| it.resignation_ns = Some(0),
            Some((6_000, Resign)),
        ),
        (
            Commit(AT),
            |it| it.resignation_ns = Some(-100_000 * MS),
            Some((1_000, Resign)),
        ),
        (
            Archive(AT),
            |it| it.resignation_ns = Some(0),
            Some((1_000, Resign)),
        ),
    ];
    for (row, (stall, change, expected)) in table.into_iter().enumerate() {
        let mut facts = facts(stall, &[READY, READY]);
        change(&mut facts);
        assert_eq!(
            outcome(facts, &mut Memory::default()),
            expected,
            "row {row}"
        );
    }
}

#[test]
fn a_snapshot_may_take_twice_as_long_as_the_first_voters() {
    let mut facts = facts(Service(AT), &[READY]);
    (facts.is_taking_snapshot, facts.applying_ns) = (true, 10_000 * MS);
    let (_, memory) = decide(&facts, Memory::default());
    let gives_way = [9_900, 10_000].map(|ms| {
        (facts.now_ns, facts.applying_ns) = (ms * MS, (10_000 + ms) * MS);
        decide(&facts, memory).0.is_some()
    });
    assert_eq!(gives_way, [false, true]);
}

#[test]
fn a_leader_resigns_if_its_transfer_has_failed() {
    let (facts, memory) = (facts(Service(AT), &[READY]), &mut Memory::default());
    let outcomes = [(); 2].map(|()| outcome(facts.clone(), memory));
    assert_eq!(outcomes, [Some((1_000, Transfer)), Some((1_500, Resign))]);
}

#[test]
fn the_wait_doubles_with_each_repetition_except_for_the_archive() {
    for (stall, expected) in [
        (Commit(AT), [1_000, 1_500, 2_500, 1_000]),
        (Archive(AT), [1_000; 4]),
    ] {
        let mut memory = Memory::default();
        let waits = [0, 5, 10, 100].map(|seconds| {
            let mut facts = facts(stall, &[READY, READY]);
            (facts.now_ns, memory) = (seconds * 1_000 * MS, memory.after_stall());
            outcome(facts, &mut memory).unwrap().0
        });
        assert_eq!(waits, expected);
    }
}
