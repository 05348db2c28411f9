//! Writes a mark file's heartbeat from another thread.
//!
//! A mark file is on disk, and a store to a mapped page can block while the disk stalls, for
//! example during a file system snapshot or a journal commit. The file's owner must not block, so
//! it stores its heartbeat in memory, and an agent that may block (`MarkAgent`) copies it to the
//! file. If the file is not mapped, that agent also writes out all other changes to it.

use std::io;

use super::MarkFileReader;
use crate::{
    agent::{Agent, AgentProfile, Fault, WorkStatus},
    clock::Now,
    cycle::Cycle,
    heartbeat::HeartbeatWriter,
    mem::word::Word64,
};

/// The interval between checks for a new heartbeat. Heartbeats arrive every second.
const POLL_INTERVAL_NS: i64 = 250_000_000;

/// The state for copying one owner's heartbeats from memory to its mark file.
#[derive(Debug)]
pub struct MarkRelay {
    from: Word64,
    to: Word64,
    copied: i64,
    file: MarkFileReader,
    /// The activity timestamp that was last written out, if the file is not memory-mapped.
    written: Option<i64>,
    /// Whether the last write failed. Only the first of consecutive failures is reported.
    has_failed: bool,
}

/// The agent, named `marks`, that copies heartbeats into mark files. It must run on a thread that
/// may block on disk I/O.
#[derive(Debug)]
pub struct MarkAgent(Vec<MarkRelay>);

/// A failure to write a heartbeat. Other processes may conclude that the owner is dead.
#[derive(Debug, thiserror::Error)]
#[error("failed to write a mark file, will retry: {0}")]
struct MarkWriteError(#[source] io::Error);

/// Stores heartbeats on the owner's behalf while its thread is stalled.
#[derive(Debug)]
pub(super) struct MarkHeartbeat(pub(super) Word64);

impl MarkRelay {
    pub(super) fn new(from: Word64, to: Word64, file: MarkFileReader) -> Self {
        Self {
            copied: from.load_acquire(),
            from,
            to,
            file,
            written: None,
            has_failed: false,
        }
    }

    /// Copies a new heartbeat, and writes the file if it is not mapped. Only the first of
    /// consecutive failures returns an error.
    fn poll(&mut self) -> Result<(), MarkWriteError> {
        self.copy();
        let activity = self.to.load_acquire();
        if self.written == Some(activity) {
            return Ok(());
        }
        match self.file.write_out() {
            Ok(()) => {
                self.written = Some(activity);
                self.has_failed = false;
                Ok(())
            }
            Err(_) if self.has_failed => Ok(()),
            Err(error) => {
                self.has_failed = true;
                Err(MarkWriteError(error))
            }
        }
    }

    /// Copies a new heartbeat to the activity timestamp, unless the owner has terminated or is not
    /// ready yet.
    fn copy(&mut self) {
        let beat = self.from.load_acquire();
        if beat == self.copied {
            return;
        }
        let before = self.to.load_acquire();
        let is_alive = (1..i64::MAX).contains(&before);
        if is_alive && self.to.compare_and_set(before, beat) {
            self.copied = beat;
        }
    }
}

impl MarkAgent {
    /// Creates an agent that runs the given relays.
    pub fn new(relays: Vec<MarkRelay>) -> Self {
        Self(relays)
    }
}

impl Agent for MarkAgent {
    fn name(&self) -> &str {
        "marks"
    }

    fn do_work(&mut self, cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        cycle
            .wake
            .at(cycle.now.mono_ns.saturating_add(POLL_INTERVAL_NS));
        let mut refused = None;
        for relay in &mut self.0 {
            refused = relay.poll().err().or(refused);
        }
        match refused {
            Some(refused) => Err(Fault::count(refused)),
            None => Ok(WorkStatus::Worked(0)),
        }
    }

    fn profile(&self) -> AgentProfile {
        AgentProfile::MAY_BE_HELD_UP.and(AgentProfile::ONLY_SERVES)
    }
}

impl HeartbeatWriter for MarkHeartbeat {
    fn beat(&mut self, now: Now) -> bool {
        self.0.store_release(now.epoch_ms());
        true
    }
}

#[cfg(test)]
mod tests {
    use super::{
        super::{Kind, layout::TERMINATED},
        *,
    };
    use crate::{
        mem::{
            dir_lock::Owner,
            mark_file::{MarkFile, Readiness},
            names::{FileRegions, RegionSource as _, create_copy},
            region::Region,
        },
        testing::{dir::FreshDir, refuse::refusing},
    };

    #[test]
    fn heartbeats_are_relayed_to_the_file_until_its_owner_terminates() {
        let (from, to) = (Word64::alone(0), Word64::alone(5));
        let file = MarkFileReader::open(Region::heap(64), Kind::Archive).unwrap();
        let mut relay = MarkRelay::new(from.clone(), to.clone(), file);
        let mut after = |beat| {
            from.store_release(beat);
            relay.poll().unwrap();
            to.load_acquire()
        };
        assert_eq!((after(0), after(7)), (5, 7));
        to.store_release(TERMINATED);
        assert_eq!(after(9), TERMINATED, "who comes next need not wait");
    }

    #[test]
    #[cfg_attr(miri, ignore = "maps files")]
    fn a_failed_write_of_an_unmapped_file_is_retried_until_it_succeeds() {
        let directory = FreshDir::on_disk("mark-written");
        let path = directory.join("mark");
        let owner = Owner {
            pid: 1,
            start_ms: 1,
        };
        let region = create_copy(&path, 16_384).unwrap();
        let mut mark = MarkFile::create(region, Kind::Archive, owner, 4096).unwrap();
        let mut relay = mark.relay();
        let active_ms = || {
            let seen = FileRegions.open(&path).unwrap();
            match MarkFileReader::open(seen, Kind::Archive)
                .unwrap()
                .readiness()
            {
                Readiness::Ready { activity_ms, .. } => activity_ms,
                _ => 0,
            }
        };
        mark.signal_ready(5);
        assert_eq!(active_ms(), 0, "the owner waits for no disk");
        relay.poll().unwrap();
        assert_eq!(active_ms(), 5);
        mark.set_activity_ms(6);
        refusing(libc::SYS_pwrite64, libc::ENOSPC, || {
            let refused = relay.poll().unwrap_err().to_string();
            assert!(refused.contains("No space left"), "{refused}");
            relay.poll().unwrap();
        });
        assert_eq!(active_ms(), 5);
        relay.poll().unwrap();
        assert_eq!(active_ms(), 6);
        mark.signal_terminated();
        assert_eq!(active_ms(), TERMINATED);
    }
}
