//! A cluster on a network that drops long datagrams.

use super::{health::limit_datagrams, *};

const SMALL: usize = 1_184;

fn lower(settings: &mut NodeSettings) {
    settings.driver.mtu_length = Some(Bytes(SMALL as u64));
}

#[test]
fn a_snapshot_is_installed_in_datagrams_of_the_lowered_mtu() {
    let mut stage = Stage::with_settings(lower);
    limit_datagrams(&mut stage, SMALL);
    let leader = stage.start_all();
    stage.purge(&ALL);
    let member = (leader + 1) % 3;
    stage.replace_disk(member);
    stage.settle();
    assert_ne!(stage.snapshots(member), [0; 0]);
}

/// The members restart with a lower MTU, as after an upgrade that lowers the default. One of them
/// joins without data, and then leads.
#[test]
fn an_existing_log_keeps_its_mtu_on_restarted_and_new_members() {
    let mut stage = Stage::new(1);
    let new = (stage.start_all() + 1) % 3;
    stage.purge(&ALL);
    stage.set = |settings| {
        lower(settings);
        be_patient(settings);
    };
    for member in ALL {
        stage.terminate(member);
        if member == new {
            stage.wipe(member);
        }
        stage.rejoin(member);
    }
    stage.until("the new member leads", |stage| {
        stage.leader() == Some(new) || {
            stage.request_transfer(i32::try_from(new).ok());
            false
        }
    });
    stage.call(3);
    stage.settle();

    limit_datagrams(&mut stage, SMALL);
    stage.calls.left.set(1);
    stage.run_for(REPORT_NS);
    let state = condition(&stage, new).state;
    assert!(state.contains("MTU of 1408 bytes"), "{state}");
}
