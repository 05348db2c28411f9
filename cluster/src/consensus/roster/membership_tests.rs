//! Tests of one node's membership, with inputs that no cluster produces on demand.

use super::*;
use crate::consensus::{
    members::Members,
    roster::{Awaited, Entry, member_of},
};

fn member(id: i32) -> Member {
    member_of(&format!("{id},h{id}:1,h{id}:2,h{id}:3,h{id}:0,h{id}:5")).unwrap()
}

fn incarnation(id: i32) -> Incarnation {
    Incarnation::drawn(id.unsigned_abs().into())
}

/// Returns a roster with the voters 1, 2 and 3.
fn roster(identity: u64, version: u32) -> Roster {
    Roster {
        identity: Identity::drawn(identity),
        stamp: RosterVersion { term: 4, version },
        entries: (1..4)
            .map(|id| Entry::voter(member(id), incarnation(id)))
            .collect(),
        awaited: Awaited::default(),
    }
}

/// Returns the membership of node 1, whose settings list no other member.
fn started(incarnation: Incarnation, standing: Standing) -> Membership {
    let configured = Members::new(vec![member(1)]).unwrap();
    let settings = crate::consensus::protocol::Settings::new(1, vec![1]);
    let stored = Stored {
        incarnation,
        standing,
    };
    let mut membership = Membership::new(Options::new(member(1), configured, &settings), stored, 0);
    actions(&mut membership);
    membership
}

fn voter() -> Membership {
    started(incarnation(1), Standing::Known(roster(1, 5)))
}

fn actions(membership: &mut Membership) -> Vec<Action> {
    std::iter::from_fn(|| membership.next_action()).collect()
}

fn view_at(now_ns: i64) -> View {
    let mut view = View::default();
    view.now_ns = now_ns;
    view
}

#[test]
#[cfg(debug_assertions)]
#[should_panic(expected = "an older or foreign roster is about to be adopted")]
fn a_planted_bug_that_accepts_an_older_roster_trips_an_invariant() {
    let mut membership = voter();
    membership.offered = Some(roster(1, 4));
    actions(&mut membership);
}

#[test]
#[cfg(debug_assertions)]
#[should_panic(expected = "a process outside the roster counts as a member")]
fn a_planted_bug_that_admits_another_incarnation_trips_an_invariant() {
    let mut membership = voter();
    let sender = Sender {
        incarnation: incarnation(9),
        stamp: None,
        is_impaired: false,
        is_live: false,
        is_blank: true,
    };
    membership.trailers.record(2, Some(sender), 0);
    actions(&mut membership);
}

#[test]
fn an_older_or_foreign_roster_from_a_peer_trips_no_invariant_and_is_not_stored() {
    let mut membership = voter();
    for offered in [roster(1, 4), roster(1, 5), roster(2, 6)] {
        membership.on_roster(offered, true, 0);
        membership.poll(&view_at(0));
        assert!(
            !actions(&mut membership)
                .iter()
                .any(|it| matches!(it, Action::Store(_)))
        );
    }
}

#[test]
fn a_blank_node_keeps_the_addresses_in_a_hint_only_while_it_is_repeated_09_19_4_k3() {
    let mut membership = started(incarnation(9), Standing::Blank);
    let timeout_ns = membership.options.timeout_ns;
    let contacts_at = |membership: &mut Membership, now_ns| {
        membership.poll(&view_at(now_ns));
        membership.contacts().count()
    };
    membership.on_roster(roster(1, 5), false, 0);
    membership.on_roster(roster(1, 5), false, timeout_ns - 1);
    assert_eq!(contacts_at(&mut membership, timeout_ns), 2);
    assert_eq!(contacts_at(&mut membership, 2 * timeout_ns), 0);
}

#[test]
fn voters_that_lack_committed_data_name_its_holder_and_both_choices_09_19_4_k13() {
    let mut membership = voter();
    let rank = |position| Some(Rank { term: 4, position });
    let mut view = view_at(0);
    (view.is_impaired, view.best_log) = (true, rank(960));
    let sender = Sender {
        incarnation: incarnation(9),
        stamp: Some(roster(1, 4).stamp),
        is_impaired: false,
        is_live: false,
        is_blank: false,
    };
    let mut notice = |committed| {
        membership.on_hello(&member(3), sender, committed, &view);
        actions(&mut membership)
            .into_iter()
            .find_map(|action| match action {
                Action::Warning(text) => Some(text),
                _ => None,
            })
    };
    assert_eq!(notice(rank(960)), None);
    let text = notice(rank(1_024)).unwrap();
    for expected in [
        "ends at 960",
        "up to 1024",
        "force` on member 3",
        "set-aside` on member 3",
    ] {
        assert!(text.contains(expected), "{text}");
    }
}

#[test]
fn the_wait_for_a_founder_is_a_notice_at_first_and_then_a_warning() {
    let mut membership = started(incarnation(1), Standing::Blank);
    membership.options.founder = Some(0);
    membership.options.configured = Members::new(vec![member(0), member(1)]).unwrap();
    let mut reports_at = |now_ns| {
        membership.poll(&view_at(now_ns));
        format!("{:?}", actions(&mut membership))
    };
    let early = reports_at(crate::consensus::ROUTINE_WAIT_NS / 2);
    assert!(
        early.contains("Notice(") && !early.contains("force"),
        "{early}"
    );
    let late = reports_at(crate::consensus::ROUTINE_WAIT_NS);
    assert!(late.contains("Warning(\"no member of a cluster"), "{late}");
}

#[test]
fn a_blank_node_asks_for_a_founder_only_if_no_other_member_is_one() {
    let advice = "set membership.founder";
    for (founder, expected) in [
        (None, advice),
        (Some(1), advice),
        (Some(0), "member 0 founds it"),
        (
            Some(7),
            "membership.founder names but cluster.members lacks",
        ),
    ] {
        let mut membership = started(incarnation(1), Standing::Blank);
        membership.options.founder = founder;
        membership.poll(&view_at(membership.options.timeout_ns));
        let notices = format!("{:?}", actions(&mut membership));
        assert!(notices.contains(expected), "{notices}");
        assert_eq!(notices.contains(advice), expected == advice, "{notices}");
    }
}
