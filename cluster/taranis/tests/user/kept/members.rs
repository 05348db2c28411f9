//! Runs the members of kept directories with the settings files that `init-config` wrote for them.

use std::process::Child;

use taranis_runtime::testing::{FreshDir, until};

use super::{SETTINGS, assert_no_complaint, free_members, lines_of};
use crate::dev_cluster::Project;

/// The processes of three members, which are killed when this is dropped.
pub struct Members {
    processes: [Child; 3],
    /// Has each member's driver directory, under its id.
    pub drivers: FreshDir,
}

impl Members {
    /// Starts the members on free ports, and waits for a leader. `flags` gets a member's id and the member
    /// list, and returns at least `--config`.
    pub fn start(project: &mut Project, flags: impl Fn(usize, &str) -> String) -> Self {
        let (drivers, (list, ingress)) = (FreshDir::in_shm("kept-members"), free_members());
        let processes = [0, 1, 2].map(|id| {
            let arguments = format!(
                "node {} --aeron-dir {} {SETTINGS} --set cluster.members={list} \
                 --set driver.term_buffer_length=1m --set driver.ipc_term_buffer_length=1m",
                flags(id, &list),
                drivers.join(id.to_string()).display()
            );
            project.start(&arguments, &format!("{id}.log"))
        });
        let members = Self { processes, drivers };
        until("a member leads", || {
            (0..3).find(|id| log(project, *id).contains(" leads in term "))
        });
        project.endpoints = ingress;
        members
    }
}

impl Drop for Members {
    fn drop(&mut self) {
        for process in &mut self.processes {
            // The process may have ended already.
            let _ = process.kill().and_then(|()| process.wait());
        }
    }
}

pub fn log(project: &Project, id: usize) -> String {
    project.read(&format!("{id}.log"))
}

/// Returns each member's state. A member answers no query if its types or its state differ from what the
/// release has recorded.
pub fn states(project: &Project) -> Vec<String> {
    let states = lines_of(project, "states", "state ");
    (0..3).for_each(|id| assert_no_complaint(&log(project, id)));
    states
}

/// Asserts that all members have the state at the end of `transcript`, and that the output stream has every
/// payment, including a new one.
pub fn assert_continues(project: &Project, transcript: &str) {
    let released = transcript.lines().last().unwrap();
    assert_eq!(states(project), [released; 3]);
    let journal = format!("paid [{}]", lines_of(project, "pay", "paid ").join(", "));
    assert!(
        released.contains(&journal.replace(", 9000", "")),
        "{journal}"
    );
    let states = states(project);
    assert!(states.iter().all(|it| it.contains(&journal)), "{states:?}");
}

/// Asserts that both gateways of format 8 go on after their 20 requests, which have left a balance of 189. One was
/// killed before the last snapshot, and the other has ended cleanly after it.
pub fn assert_gateways_resume(project: &Project) {
    for name in ["killed", "ended"] {
        let resumed = lines_of(project, &format!("resume {name}"), "resumed ");
        assert_eq!(resumed, ["Some(21): Some(Ok(Some(190)))"], "{name}");
    }
}
