//! The last step of every test of a procedure in the manual.
//!
//! A procedure can leave a cluster that works only because of what its processes hold in memory. A
//! restart of one member hides that, because the others repair it.

use std::{fs, path::PathBuf};

use taranis_transport::counters::type_id;

use crate::{bid::Bid, harness::Nodes, remote::ANN};

/// The counter types of the auction's state. The first is its number of bids.
const AUCTION: [i32; 3] = [1_201, 1_202, 1_203];
/// The counter type of the service version in force.
const VERSION: i32 = 2_118;
/// No other client of the tests uses bid ids from this one on.
const FIRST_ID: i64 = 1 << 62;

/// The processes of a cluster whose service contains the auction.
pub(crate) trait Members {
    /// Returns the members that run.
    fn running(&self) -> Vec<usize>;
    fn counter(&self, id: usize, type_id: i32) -> Option<i64>;
    fn cluster_dir(&self, id: usize) -> PathBuf;
    /// Stops a member with SIGTERM.
    fn stop(&mut self, id: usize);
    /// Starts a member as it was started last.
    fn start_again(&mut self, id: usize);
    /// Sends a request in hexadecimal through a member, and returns whether it was answered.
    fn request(&self, id: usize, hex: &str) -> bool;
    fn until<T>(&self, what: &str, condition: impl FnMut() -> Option<T>) -> T;
}

/// Stops all running members, and starts them again. Each must come back as the same member with
/// the same state, and apply one more bid. No client may be sending bids.
pub(crate) fn restart_all(members: &mut impl Members) {
    let ids = members.running();
    let before = await_agreement(members, &ids, 0);
    let names: Vec<_> = ids.iter().map(|id| names_of(members, *id)).collect();
    ids.iter().for_each(|id| members.stop(*id));
    ids.iter().for_each(|id| members.start_again(*id));

    let count = before[0];
    assert_eq!(await_agreement(members, &ids, count), before);
    let bid = Bid {
        id: FIRST_ID + count,
        customer_id: 1,
        price: 1,
    };
    let bytes = bid.encode(0);
    let hex: Vec<_> = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
    members.until("the restarted cluster answers", || {
        members.request(ids[0], &hex.concat()).then_some(())
    });
    assert_eq!(await_agreement(members, &ids, count + 1)[0], count + 1);
    for (id, names) in ids.iter().zip(names) {
        let now = names_of(members, *id);
        assert!(names.iter().all(|it| now.contains(it)), "{names:?} {now:?}");
    }
}

/// Waits until the members have joined, and have the same state with at least `count` bids.
fn await_agreement(members: &impl Members, ids: &[usize], count: i64) -> Vec<i64> {
    let state_of = |id: usize| {
        let has_joined = members.counter(id, type_id::ELECTION_STATE)? == 17;
        let auction = AUCTION.iter().map(|it| members.counter(id, *it));
        let mut state: Vec<i64> = auction.collect::<Option<_>>()?;
        state.extend(members.counter(id, VERSION));
        (has_joined && state[0] >= count).then_some(state)
    };
    members.until(&format!("{ids:?} agree on {count} or more bids"), || {
        let first = state_of(ids[0])?;
        let agrees = |id: &usize| state_of(*id).as_ref() == Some(&first);
        ids.iter().all(agrees).then_some(first)
    })
}

/// Returns the lines of a member's roster that name the member and its cluster.
fn names_of(members: &impl Members, id: usize) -> Vec<String> {
    let record = crate::identity::record_in(&members.cluster_dir(id));
    let roster = record.split_once("\nroster ").unwrap_or_default().1;
    let is_name = |line: &&str| line.starts_with("incarnation=") || line.starts_with("identity=");
    roster.lines().filter(is_name).map(str::to_owned).collect()
}

impl Members for Nodes {
    fn running(&self) -> Vec<usize> {
        let ids = 0..self.count();
        ids.filter(|id| self.is_started(*id)).collect()
    }

    fn counter(&self, id: usize, type_id: i32) -> Option<i64> {
        self.counter(id, type_id)
    }

    fn cluster_dir(&self, id: usize) -> PathBuf {
        self.cluster_dir(id)
    }

    fn stop(&mut self, id: usize) {
        self.terminate(id);
    }

    fn start_again(&mut self, id: usize) {
        self.respawn(id);
    }

    /// The client uses the member's driver, which has the member's key if one is needed.
    fn request(&self, id: usize, hex: &str) -> bool {
        let config = fs::read_to_string(self.config(id)).unwrap();
        let (_, members) = config.split_once("members = \"").unwrap();
        let mut entries = members.split('|');
        let own = entries.find_map(|it| it.strip_prefix(&format!("{id},")));
        let endpoint = format!("{id}={}", own.unwrap().split(',').next().unwrap());
        let mut command = self.command(id);
        command.args(["request", "--endpoints", &endpoint, "--hex", hex]);
        command.arg("--aeron-dir").arg(self.driver_dir(id));
        let output = command.env("TARANIS_CLUSTER_CREDENTIALS", ANN).output();
        println!("{command:?}: {output:?}");
        output.unwrap().status.success()
    }

    fn until<T>(&self, what: &str, condition: impl FnMut() -> Option<T>) -> T {
        self.until(what, condition)
    }
}
