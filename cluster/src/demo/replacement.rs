//! The step of the demo that replaces a follower with a new node while bids are being sent.

use std::{panic, thread, time::Duration};

use taranis_runtime::clock::Now;

use super::{
    error::DemoError,
    load::Load,
    nodes::{
        configs::{NODES, SPARE},
        supervisor::since_ms,
    },
    report::millis,
};
use crate::{
    admin::{
        local::{self, Control, MemberChanges},
        output::grouped,
    },
    consensus::members::Member,
};

const TIMEOUT: Duration = Duration::from_secs(60);

/// Replaces a follower with the spare node, and waits until the follower has exited.
pub(super) fn replace_follower(load: &mut Load<'_>, spare: Member) -> Result<(), DemoError> {
    let leader = load.leader();
    let old = if leader == NODES - 1 { 0 } else { NODES - 1 };
    let supervisor = &mut load.supervisor;
    let changes = MemberChanges::new().add_voter(spare).remove(old as i32);
    let via = local::Member::find(&supervisor.views[leader].aeron_dir, None)?;
    supervisor.nodes.allow_exit(old);
    supervisor.print_event(&format!("node {SPARE} is asked to replace node {old}"))?;
    let (began_ns, before) = (Now::read().mono_ns, load.bids.acknowledged());
    // The request blocks, and this thread must go on sending bids.
    let request = thread::Builder::new()
        .name("replace".to_owned())
        .spawn(move || changes.apply(&via, &Control::default(), TIMEOUT, |_| {}))
        .map_err(DemoError::system("a thread"))?;
    load.work_until("a member to be replaced", |_| {
        request.is_finished().then_some(())
    })?;
    request
        .join()
        .unwrap_or_else(|it| panic::resume_unwind(it))?;
    let (took, answered) = (since_ms(began_ns), load.bids.acknowledged() - before);
    load.supervisor.members.retain(|member| *member != old);
    load.supervisor.members.push(SPARE);
    load.supervisor.print_event(&format!(
        "node {SPARE} replaced node {old} in {}; {} bids were answered meanwhile",
        millis(took),
        grouped(answered as u64)
    ))?;
    load.work_until("the replaced node to exit", |load| {
        (!load.supervisor.nodes.is_running(old)).then_some(())
    })?;
    load.supervisor
        .print_event(&format!("node {old} learned of its removal and exited"))
}
