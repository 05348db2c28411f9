//! Two nodes that run with the same member id.

use super::*;

/// Starts a second node as `member`, with the endpoints of the backup's machine.
fn start_twin(stage: &mut Stage, member: usize) {
    let id = i32::try_from(member).unwrap();
    let mut members: Vec<_> = configs::members(BACKUP + 1).iter().cloned().collect();
    let spare = members.pop().unwrap();
    members[member] = Member { id, ..spare };
    let mut settings = configs::node(&Members::new(members).unwrap(), BACKUP, stage.mode);
    settings.cluster.context.member_id = id;
    settings.fill_from_members();
    let service = Box::new(Counting::new(Shared::default(), 0, 1));
    stage.start_unobserved(BACKUP, &settings, |it| add_member(it, &settings, service));
}

#[test]
fn the_leader_reports_two_nodes_that_run_as_one_member_until_one_stops() {
    let (mut stage, leader) = Stage::new(1).started();
    let member = (leader + 1) % 3;
    let messages = Messages::capture();
    start_twin(&mut stage, member);
    stage.run_for(REPORT_NS + SECOND_NS);
    let text = format!("two nodes run as member {member}");
    let state = condition(&stage, leader).state;
    assert!(state.contains(&text), "{state}");
    assert_eq!(causes(&stage, leader), ["duplicate_member"]);
    for address in [format!("10.0.0.{}:", member + 1), "10.0.0.4:".to_owned()] {
        messages.assert_logged(Some(leader), &address);
    }

    stage.cluster.machines[BACKUP].kill_after(&mut stage.cluster.simulation, 0);
    stage.run_for(REPORT_NS);
    assert_eq!(causes(&stage, leader), [""; 0]);
}

#[test]
fn a_member_that_restarts_is_not_taken_for_two_nodes() {
    let (mut stage, _) = Stage::new(1).started();
    let messages = Messages::capture();
    for member in ALL {
        stage.restart(member);
        stage.settle();
    }
    stage.run_for(REPORT_NS);
    messages.assert_not_logged("two nodes");
}
