//! Runs the decision on every class of input.

use super::*;
use crate::{
    consensus::{identity::Claim, roster::RosterVersion},
    storage::record::Lack,
};

const TERM: i64 = 7;

fn members() -> Members {
    "0,a:1,a:2,a:3,a:0,a:5|1,b:1,b:2,b:3,b:0,b:5"
        .parse()
        .unwrap()
}

fn stored(standing: Standing) -> Stored {
    Stored {
        incarnation: Incarnation::drawn(1),
        standing,
    }
}

/// Returns the roster of cluster 1.
fn voter() -> Stored {
    let mut roster = Roster::founded(
        members().get(0).unwrap().clone(),
        Incarnation::drawn(1),
        [].iter(),
    );
    roster.stamp = RosterVersion {
        term: TERM,
        version: 3,
    };
    stored(Standing::Known(roster))
}

fn state(format: Format) -> FoundState {
    FoundState {
        format,
        has_other_writer: false,
        votes: Votes {
            term: TERM,
            is_impaired: false,
        },
        commit: 960,
        has_lost_cache: false,
    }
}

/// Returns the findings of a member that has everything.
fn sound(mode: Mode) -> Findings {
    let has_roster = mode == Mode::Roster;
    let state = state([Format::Static, Format::Roster][usize::from(has_roster)]);
    let mut record = Record {
        votes: Some(state.votes),
        member_ids: (!has_roster).then(|| "0,1".to_owned()),
        roster: has_roster.then(voter),
        ..Record::default()
    };
    record.ownership.claim = Claim::Confirmed(Identity::drawn(1));
    Findings {
        record,
        outdated: None,
        state: Some(state),
        log: FoundLog::Terms,
        traces: Traces {
            in_directories: true,
            elsewhere: true,
        },
    }
}

fn decided(found: &Findings, membership: &MembershipSettings) -> Result<Start, Refusal> {
    let wanted = Wanted {
        membership,
        members: &members(),
        member_id: 0,
        syncs_votes: true,
    };
    decide(found.clone(), wanted, Incarnation::drawn(2))
}

fn settings(mode: Mode) -> MembershipSettings {
    MembershipSettings {
        mode,
        ..MembershipSettings::default()
    }
}

fn nothing(found: &mut Findings) {
    (found.record, found.state, found.log) = (Record::default(), None, FoundLog::Nothing);
    found.traces.in_directories = false;
}

type Change = fn(&mut Findings);

/// The ways in which each input can differ from a sound member's.
const CLASSES: [&[Change]; 8] = [
    &[
        |it| it.state = None,
        |it| it.state = Some(state(Format::Static)),
        |it| it.state = Some(state(Format::Roster)),
    ],
    &[
        |it| it.state.iter_mut().for_each(|it| it.votes.term -= 1),
        |it| {
            it.state
                .iter_mut()
                .for_each(|it| it.votes.is_impaired = true)
        },
        |it| it.state.iter_mut().for_each(|it| it.has_lost_cache = true),
        |it| {
            it.state
                .iter_mut()
                .for_each(|it| it.has_other_writer = true)
        },
        |it| it.state.iter_mut().for_each(|it| it.commit = 0),
    ],
    &[
        |it| it.log = FoundLog::Nothing,
        |it| it.log = FoundLog::Seed,
    ],
    &[
        |it| it.record.roster = None,
        |it| it.record.roster = Some(stored(Standing::Static)),
        |it| it.record.roster = Some(stored(Standing::Blank)),
        |it| it.record.roster = Some(voter()),
    ],
    &[
        |it| it.record.ownership.claim = Claim::None,
        |it| it.record.ownership.claim = Claim::Confirmed(Identity::drawn(9)),
    ],
    &[
        |it| it.record.votes = None,
        |it| it.record.impair(),
        |it| it.record.member_ids = Some("0,1,2".to_owned()),
    ],
    &[
        |it| it.outdated = Some(Directory::Cluster),
        |it| it.outdated = Some(Directory::Archive),
        |it| it.record.note_lack(32),
    ],
    &[|it| it.traces.elsewhere = false],
];

/// Returns the findings with each combination of the classes.
fn all(mode: Mode) -> Vec<Findings> {
    CLASSES.iter().fold(vec![sound(mode)], |all, changes| {
        let changed = all.iter().flat_map(|found| {
            changes.iter().map(move |change| {
                let mut found = found.clone();
                change(&mut found);
                found
            })
        });
        [changed.collect(), all.clone()].concat()
    })
}

#[test]
fn each_row_of_the_table_has_its_result() {
    use Condition::{Blank, Impaired, LacksData, Whole};
    let (ours, theirs) = (Identity::drawn(1), Identity::drawn(9));
    let two = Refusal::TwoClusters([("the roster", ours), ("the member record", theirs)]);
    let other_ids = Refusal::OtherMembers {
        listed: "0,1".to_owned(),
        stored: "0,1,2".to_owned(),
    };
    let rows: [(&[Change], _, _); 14] = [
        (&[], Ok(Whole), Ok(Whole)),
        (&[CLASSES[3][3]], Err(Refusal::HasRoster), Ok(Whole)),
        (&[CLASSES[0][2]], Err(Refusal::HasRoster), Ok(Whole)),
        (&[CLASSES[4][1]], Ok(Whole), Err(two)),
        (
            &[CLASSES[3][0], CLASSES[4][0]],
            Ok(Whole),
            Err(Refusal::UnknownCluster),
        ),
        (&[CLASSES[5][2]], Err(other_ids), Ok(Whole)),
        (&[CLASSES[0][0]], Ok(Impaired), Ok(Blank)),
        (&[CLASSES[6][0]], Ok(LacksData), Ok(LacksData)),
        (&[CLASSES[2][0]], Ok(LacksData), Ok(LacksData)),
        (&[CLASSES[0][0], CLASSES[2][0]], Ok(LacksData), Ok(Blank)),
        (&[nothing], Ok(LacksData), Ok(Blank)),
        (&[nothing, CLASSES[7][0]], Ok(Impaired), Ok(Blank)),
        (&[CLASSES[1][2]], Ok(Impaired), Ok(Impaired)),
        (&[CLASSES[5][1]], Ok(Impaired), Ok(Impaired)),
    ];
    for (row, (changes, if_static, if_roster)) in rows.into_iter().enumerate() {
        for (mode, expected) in [(Mode::Static, if_static), (Mode::Roster, if_roster)] {
            let mut found = sound(mode);
            changes.iter().for_each(|change| change(&mut found));
            let start = decided(&found, &settings(mode));
            assert_eq!(
                start.map(|it| it.condition),
                expected,
                "row {row}, {mode:?}"
            );
        }
    }
}

#[test]
fn only_the_founder_founds_and_only_without_a_trace_of_a_cluster() {
    for (founder, identity, has_traces, founds) in [
        (Some(0), None, false, true),
        (None, None, false, false),
        (Some(1), None, false, false),
        (Some(0), Identity::new(0xff), false, false),
        (Some(0), None, true, false),
    ] {
        let (mut found, mut membership) = (sound(Mode::Roster), settings(Mode::Roster));
        nothing(&mut found);
        (membership.founder, membership.identity) = (founder, identity);
        found.traces.in_directories = has_traces;
        let start = decided(&found, &membership).unwrap();
        let has_roster = start.record.roster.unwrap().roster().is_some();
        assert_eq!(
            [start.condition == Condition::Founder, has_roster],
            [founds; 2]
        );
    }
}

#[test]
fn no_start_forgets_a_promise_or_a_lack_and_a_repeated_one_changes_nothing() {
    for mode in [Mode::Static, Mode::Roster] {
        for found in all(mode) {
            let Ok(start) = decided(&found, &settings(mode)) else {
                continue;
            };
            let (before, after) = (&found.record, &start.record);
            if let Some(state) = found.state {
                let (votes, copied) = (after.votes.unwrap(), before.votes.unwrap_or(Votes::NONE));
                assert_eq!(votes.joined(state.votes).joined(copied), votes, "{found:?}");
            }
            let position = |lack: &Option<Lack>| lack.as_ref().map_or(-1, |it| it.position);
            assert!(position(&after.lack) >= position(&before.lack), "{found:?}");
            assert_eq!(after.ownership, before.ownership);
            if start.condition == Condition::Whole {
                let is_doubtful = |it: FoundState| it.has_lost_cache || it.votes.is_impaired;
                assert!(!is_doubtful(found.state.unwrap()), "{found:?}");
                assert!(
                    found.outdated.is_none() && after.lack.is_none(),
                    "{found:?}"
                );
            }
            // The process is killed after it has written the record.
            let again = Findings {
                record: start.record.clone(),
                outdated: None,
                ..found.clone()
            };
            let repeated = decided(&again, &settings(mode)).unwrap();
            assert_eq!(repeated.condition, start.condition, "{found:?}");
            assert_eq!(repeated.record.lack, start.record.lack, "{found:?}");
        }
    }
}

#[test]
fn a_member_is_a_voter_again_once_the_files_that_it_has_lacked_are_back() {
    let (sound, membership) = (sound(Mode::Roster), settings(Mode::Roster));
    let lacks_only_files = |it: &Findings| {
        let expected = Record {
            votes: it.record.votes.filter(|it| !it.is_impaired),
            ..sound.record.clone()
        };
        it.record == expected
    };
    let mut count = 0;
    for found in all(Mode::Roster).into_iter().filter(lacks_only_files) {
        let mut record = found.record.clone();
        for _ in 0..2 {
            let start = decided(
                &Findings {
                    record,
                    ..found.clone()
                },
                &membership,
            );
            record = start.unwrap().record;
        }
        let start = decided(
            &Findings {
                record,
                ..sound.clone()
            },
            &membership,
        )
        .unwrap();
        assert_eq!(start.record.roster, Some(voter()), "{found:?}");
        count += 1;
    }
    assert!(count > 100);
}

#[test]
fn older_votes_do_not_bring_a_roster_back() {
    let (mut found, membership) = (sound(Mode::Roster), settings(Mode::Roster));
    let mut older = found.state.take().unwrap();
    found.record = decided(&found, &membership).unwrap().record;
    older.votes.term -= 1;
    found.state = Some(older);
    assert_eq!(
        decided(&found, &membership).unwrap().condition,
        Condition::Blank
    );
}

#[test]
fn a_static_member_keeps_its_standing_and_its_ids_for_files_that_return() {
    let sound = sound(Mode::Static);
    for (mode, change, standing) in [
        (Mode::Roster, CLASSES[0][0], Some(Standing::Static)),
        (Mode::Roster, CLASSES[2][0], Some(Standing::Static)),
        (Mode::Static, CLASSES[2][0], None),
    ] {
        for ids in ["0,1", "0,1,2"] {
            let mut found = sound.clone();
            found.record.member_ids = Some(ids.to_owned());
            change(&mut found);
            let record = decided(&found, &settings(mode)).unwrap().record;
            let returned = Findings {
                record,
                ..sound.clone()
            };
            let start = decided(&returned, &settings(mode)).ok();
            let expected = (ids == "0,1").then(|| standing.clone());
            let found = start.map(|it| it.record.roster.map(|it| it.standing));
            assert_eq!(found, expected, "{mode:?}, {ids}");
        }
    }
}
