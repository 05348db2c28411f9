//! Tests of the roster's formats, and of what a node starts with.

use super::*;
use crate::storage::node_state::Format;

fn member(id: i32) -> Member {
    member_of(&format!("{id},h{id}:1,h{id}:2,[::{id}]:3,h{id}:0,h{id}:5")).unwrap()
}

fn roster() -> Roster {
    let mut roster = Roster::founded(member(0), Incarnation::drawn(0xabc), [member(3)].iter());
    roster.stamp.term = 7;
    roster
}

fn stored(standing: Standing) -> Stored {
    Stored {
        incarnation: Incarnation::drawn(0xabc),
        standing,
    }
}

#[test]
fn an_invalid_roster_from_another_node_is_refused_with_its_fault() {
    let text = roster().to_string();
    let many = (4..20).map(|id| format!("member=learner gone none {}\n", member(id).show()));
    for (bad, fault) in [
        (
            text.replace("term=7", "term=9223372036854775807"),
            "`term=` line",
        ),
        (text.replace("version=1", "version=0"), "`version=` line"),
        (
            text.replace("identity=0000000000000abc", "identity=0"),
            "`identity=` line",
        ),
        (
            text.replace("learner voter none", "voter voter none"),
            "`member=` line",
        ),
        (text.replace("h3:5", "h3"), "`member=` line"),
        (
            text.replace("none 3,", "none 0,"),
            "member 0 is listed twice",
        ),
        (text.replace("=voter", "=learner"), "no voter"),
        (
            text.clone() + &many.collect::<String>(),
            "more than 16 members",
        ),
    ] {
        let error = bad.parse::<Roster>().unwrap_err();
        assert!(error.contains(fault), "{error}");
    }
}

#[test]
fn a_node_keeps_its_incarnation_only_together_with_its_votes() {
    let (known, drawn) = (stored(Standing::Known(roster())), Incarnation::drawn(1));
    let founding = Roster::founded(member(0), known.incarnation, [].iter());
    let founding = stored(Standing::Known(founding));
    let new = |standing| Stored {
        incarnation: drawn,
        standing,
    };
    for (found, node_state, has_log, expected) in [
        (Some(&known), Some(Format::Roster), true, known.clone()),
        (Some(&known), Some(Format::Roster), false, known.clone()),
        (
            Some(&known),
            Some(Format::Static),
            true,
            new(Standing::Blank),
        ),
        (Some(&known), None, true, new(Standing::Blank)),
        (Some(&founding), None, false, founding.clone()),
        (None, Some(Format::Roster), true, new(Standing::Blank)),
        (None, Some(Format::Static), true, new(Standing::Static)),
        (None, Some(Format::Static), false, new(Standing::Blank)),
        (None, None, true, new(Standing::Blank)),
    ] {
        let started = Stored::at_start(found.cloned(), node_state, has_log, drawn);
        assert_eq!(started, expected, "{found:?} {node_state:?} {has_log}");
    }
}

#[test]
fn a_request_is_read_as_it_was_written() {
    let changes = [
        Change::AddLearner(member(1)),
        Change::AddVoter(member(2)),
        Change::Promote(3),
        Change::Demote(4),
        Change::Remove(5),
        Change::Move(member(6)),
    ];
    let text = changes.each_ref().map(Change::to_string).join("\n");
    assert_eq!(Change::parse_all(&text).unwrap(), changes);
    for (bad, fault) in [
        ("", "0 changes"),
        ("remove one", "`one` is not a member id"),
        ("add-voter 1,h:1", "has 2 values"),
        ("witness 1", "does not know the change `witness`"),
    ] {
        let error = Change::parse_all(bad).unwrap_err();
        assert!(error.contains(fault), "{error}");
    }
}

#[test]
fn a_leader_that_has_forgotten_a_change_refuses_the_requests_from_before_it() {
    let (mut history, mut roster) = (History::default(), roster());
    let request = [Change::Remove(3)];
    let first = history.intercept(&request, UNKNOWN_VERSION, &roster);
    assert!(matches!(first, Some(Answer::Later(text)) if first_version_in(&text) == Some(1)));
    let mut refused_from = None;
    for id in 10..100 {
        roster.entries.truncate(2);
        roster
            .entries
            .push(Entry::added(member(id), Wanted::Learner));
        roster.stamp.version += 1;
        let is_refused = history.intercept(&request, 1, &roster).is_some();
        refused_from = refused_from.or_else(|| is_refused.then_some(id));
    }
    assert_eq!(refused_from, Some(74));
    assert_eq!(history.intercept(&request, 80, &roster), None);
}
