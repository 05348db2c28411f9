//! Tests of the directory lock, a kernel lock that is released when its process dies.
#![expect(
    clippy::disallowed_methods,
    reason = "the test runs this binary as a child process, configured by an environment variable"
)]

use std::{
    env, fs,
    io::{BufRead, BufReader},
    process::{Child, Command, Stdio},
};

use taranis_runtime::mem::dir_lock::{
    DirectoryLock, LOCK_FILE_NAME, LockError, Owner, Predecessors,
};
use taranis_runtime::testing::FreshDir;

const OWNER: Owner = Owner {
    pid: 41,
    start_ms: 1_700_000_000_000,
};

#[test]
#[cfg_attr(miri, ignore = "locks files")]
fn a_second_owner_is_refused_by_name_until_the_first_lets_go() {
    let directory = FreshDir::on_disk("lock");
    let lock = DirectoryLock::acquire(directory.path(), OWNER).unwrap();
    assert_eq!(lock.previous(), Predecessors::default());
    assert_eq!(lock.path(), directory.join(LOCK_FILE_NAME));
    let second = Owner {
        pid: 42,
        start_ms: OWNER.start_ms + 1,
    };
    let error = DirectoryLock::acquire(directory.path(), second).unwrap_err();
    assert!(matches!(
        error,
        LockError::Held {
            holder: Some(OWNER),
            ..
        }
    ));
    let text = error.to_string();
    assert!(text.ends_with("taranis.lock is locked by pid 41"), "{text}");
    drop(lock);
    let lock = DirectoryLock::acquire(directory.path(), second).unwrap();
    assert!(lock.previous().iter().eq([OWNER]));
}

/// The lock file lists the lock's previous holders. Earlier ones are dropped from the list only
/// when a holder calls `settle` to record that it has taken over the directory's files.
#[test]
#[cfg_attr(miri, ignore = "locks files")]
fn the_lock_file_lists_all_holders_since_the_last_takeover() {
    let directory = FreshDir::on_disk("lock-heirs");
    let owner = |pid| Owner {
        pid,
        start_ms: OWNER.start_ms + i64::from(pid),
    };
    let previous = |pid| {
        let lock = DirectoryLock::acquire(directory.path(), owner(pid)).unwrap();
        let pids: Vec<_> = lock.previous().iter().map(|owner| owner.pid).collect();
        (pids, lock)
    };
    previous(1).1.settle();
    assert_eq!(previous(2).0, [1]);
    let (pids, third) = previous(3);
    assert_eq!(pids, [2, 1]);
    third.settle();
    drop(third);
    assert_eq!(previous(4).0, [3]);
    for pid in 5..20 {
        drop(previous(pid));
    }
    assert_eq!(previous(20).0, [19, 18, 17, 16, 15, 14, 13, 3]);
}

#[test]
#[cfg_attr(miri, ignore = "locks files")]
fn a_deleted_lock_file_is_not_mistaken_for_the_new_one() {
    let directory = FreshDir::in_shm("lock-deleted");
    let old = DirectoryLock::acquire(directory.path(), OWNER).unwrap();
    fs::remove_file(old.path()).unwrap();
    let new = DirectoryLock::acquire(directory.path(), OWNER).unwrap();
    assert_eq!(new.previous(), Predecessors::default());
    drop(old);
    assert!(DirectoryLock::acquire(directory.path(), OWNER).is_err());
}

#[test]
#[cfg_attr(miri, ignore = "locks files")]
fn a_lock_file_with_invalid_content_can_be_acquired() {
    for content in [&b""[..], b"garbage", b"pid=1 start_ms=", &[0xFF; 200]] {
        let directory = FreshDir::on_disk("lock-garbage");
        fs::write(directory.join(LOCK_FILE_NAME), content).unwrap();
        let lock = DirectoryLock::acquire(directory.path(), OWNER).unwrap();
        assert_eq!(lock.previous(), Predecessors::default());
    }
    let directory = FreshDir::on_disk("lock-absent");
    let absent = directory.join("absent");
    assert!(matches!(
        DirectoryLock::acquire(&absent, OWNER),
        Err(LockError::Io { .. })
    ));
}

const HOLD: &str = "TARANIS_TEST_HOLD_LOCK";

/// The body of the child process in `dies_with_its_process`.
#[test]
#[ignore = "run by dies_with_its_process, in a process of its own"]
fn holds_a_lock_until_killed() {
    let directory = env::var(HOLD).unwrap();
    let _lock = DirectoryLock::acquire(directory.as_ref(), OWNER).unwrap();
    println!("\nlocked");
    loop {
        std::thread::park();
    }
}

struct KilledAtEnd(Child);

impl Drop for KilledAtEnd {
    fn drop(&mut self) {
        // The child may already have exited.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[test]
#[cfg_attr(miri, ignore = "locks files")]
fn dies_with_its_process() {
    let directory = FreshDir::on_disk("lock-killed");
    let child = Command::new(env::current_exe().unwrap())
        .args([
            "--exact",
            "dir_lock::holds_a_lock_until_killed",
            "--ignored",
            "--nocapture",
        ])
        .env(HOLD, directory.path())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut child = KilledAtEnd(child);
    let mut lines = BufReader::new(child.0.stdout.take().unwrap()).lines();
    assert!(
        lines.any(|line| line.unwrap() == "locked"),
        "it never locked"
    );
    let next = Owner {
        pid: 42,
        start_ms: OWNER.start_ms + 1,
    };
    assert!(matches!(
        DirectoryLock::acquire(directory.path(), next),
        Err(LockError::Held {
            holder: Some(OWNER),
            ..
        })
    ));
    child.0.kill().unwrap();
    child.0.wait().unwrap();
    let lock = DirectoryLock::acquire(directory.path(), next).unwrap();
    assert!(lock.previous().iter().eq([OWNER]));
}
