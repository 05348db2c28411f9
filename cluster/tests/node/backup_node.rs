//! Runs `taranis backup` as a child process.

use std::{
    fs,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    thread,
    time::{Duration, Instant},
};

use taranis_runtime::{
    mem::{RegionMapper, counters::open_counters},
    signals::{end_with_this_thread, terminate},
    testing::{FreshDir, TIMEOUT, until},
};
use taranis_transport::{
    cnc::{CNC_FILE, CncProbe, probe_cnc},
    counters::type_id,
};

use crate::harness::DataDirs;

/// The state of a backup that has caught up and follows the live log.
const BACKING_UP: i64 = 5;

/// A `taranis backup` process. Dropping it kills the process.
pub(crate) struct BackupNode {
    child: Option<Child>,
    config: PathBuf,
    driver: PathBuf,
    disk: FreshDir,
    _shm: FreshDir,
}

impl BackupNode {
    /// Starts a backup with short timeouts. `members` is the `members` line of the `[cluster]`
    /// section, and `more` holds extra settings as (section, line) pairs.
    pub(crate) fn start(test: &str, members: &str, more: &[(&str, &str)]) -> Self {
        let of = |section: &str| {
            let lines = more.iter().filter(|(at, _)| *at == section);
            lines
                .map(|(_, line)| format!("{line}\n"))
                .collect::<String>()
        };
        let test = format!("{test}-backup");
        let (disk, shm) = (FreshDir::on_disk(&test), FreshDir::in_shm(&test));
        let (config, driver) = (disk.join("backup.toml"), shm.join("driver"));
        let is_segment = |(_, line): &(&str, &str)| line.starts_with("segment_file_length");
        let segment = if more.iter().any(is_segment) {
            ""
        } else {
            "segment_file_length = \"1m\"\n"
        };
        let (directory, of_archive, of_backup) =
            (disk.path().display(), of("archive"), of("backup"));
        let text = format!(
            "[process]\nthreading_mode = \"SHARED\"\n\
             [driver]\ndir = \"{}\"\nterm_buffer_length = \"1m\"\nipc_term_buffer_length = \"1m\"\n\
             counters_buffer_length = \"1m\"\nimage_liveness_timeout = \"2s\"\n\
             [archive]\ndir = \"{directory}/archive\"\n{segment}{of_archive}\
             [cluster]\ndir = \"{directory}/cluster\"\npurge_delay = \"0ns\"\n{members}\n\
             [backup]\nendpoint = \"127.0.0.1:0\"\ninterval = \"200ms\"\nresponse_timeout = \"2s\"\ncool_down_interval = \"3s\"\n{of_backup}",
            driver.display(),
        );
        fs::write(&config, text).unwrap();
        let mut backup = Self {
            child: None,
            config,
            driver,
            disk,
            _shm: shm,
        };
        backup.start_again();
        backup
    }

    pub(crate) fn start_again(&mut self) {
        let mut options = fs::File::options();
        let log = options.append(true).create(true);
        let log = log.open(self.disk.join("log")).unwrap();
        let mut command = Command::new(env!("CARGO_BIN_EXE_taranis"));
        end_with_this_thread(&mut command);
        command
            .env_clear()
            .args(["--log-level", "info", "backup", "--config"])
            .arg(&self.config)
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(log);
        self.child = Some(command.spawn().unwrap());
    }

    pub(crate) fn kill(&mut self) {
        if let Some(mut child) = self.child.take() {
            child.kill().unwrap();
            child.wait().unwrap();
        }
    }

    /// Stops the backup with SIGTERM, and asserts that it exits successfully.
    pub(crate) fn terminate(&mut self) {
        let mut child = self.child.take().unwrap();
        terminate(&mut child).unwrap();
        let status = until("the backup ends", || child.try_wait().unwrap());
        assert!(status.success(), "{status}: {}", self.log());
    }

    pub(crate) fn log(&self) -> String {
        fs::read_to_string(self.disk.join("log")).unwrap_or_default()
    }

    pub(crate) fn counter(&self, wanted: i32) -> Option<i64> {
        counter_of(&self.driver, self.child.as_ref()?.id(), wanted)
    }

    /// Waits until the backup has the log up to `log_position` and is in the state `BACKING_UP`.
    pub(crate) fn await_position(&self, log_position: i64) {
        self.until(&format!("the backup is at {log_position}"), || {
            let has_all = self.counter(type_id::BACKUP_LIVE_LOG_POSITION)? >= log_position;
            let is_whole = self.counter(type_id::BACKUP_STATE)? == BACKING_UP;
            (has_all && is_whole).then_some(())
        });
    }

    /// Waits until the backup has copied `count` snapshots since it started.
    pub(crate) fn await_snapshots(&self, count: i64) {
        self.until(&format!("the backup has {count} snapshots"), || {
            let copied = self.counter(type_id::BACKUP_SNAPSHOT_RETRIEVE_COUNT)?;
            (copied >= count).then_some(())
        });
    }

    fn until(&self, what: &str, mut condition: impl FnMut() -> Option<()>) {
        let deadline = Instant::now() + TIMEOUT;
        while condition().is_none() {
            let shown = [
                type_id::BACKUP_STATE,
                type_id::BACKUP_LIVE_LOG_POSITION,
                type_id::BACKUP_ERRORS,
            ];
            let shown = || shown.map(|type_id| self.counter(type_id));
            assert!(
                Instant::now() < deadline,
                "{what}: timed out; state, position and errors are {:?}\n{}",
                shown(),
                self.log()
            );
            thread::sleep(Duration::from_millis(20));
        }
    }

    pub(crate) fn archive_dir(&self) -> PathBuf {
        self.disk.join("archive")
    }

    pub(crate) fn cluster_dir(&self) -> PathBuf {
        self.disk.join("cluster")
    }

    pub(crate) fn driver_dir(&self) -> &Path {
        &self.driver
    }

    /// Replaces a node's archive and cluster directories with copies of the backup's.
    pub(crate) fn restore(&self, node: &DataDirs) {
        restore(&DataDirs::under(self.disk.path()), node);
    }
}

/// Returns the value of the first counter of a type, if process `pid` runs the driver in `driver`.
pub(crate) fn counter_of(driver: &Path, pid: u32, wanted: i32) -> Option<i64> {
    let Ok(CncProbe::Found(cnc)) = probe_cnc(&RegionMapper::of_files(), &driver.join(CNC_FILE))
    else {
        return None;
    };
    // Ignore counters that are left over from a killed process.
    if cnc.pid() != i64::from(pid) {
        return None;
    }
    let (values, metadata) = (cnc.counters_values(), cnc.counters_metadata());
    let counters = open_counters(values.clone(), metadata.clone()).ok()?;
    let mut all = counters.iter();
    all.find(|counter| counter.type_id() == wanted)
        .map(|counter| counter.value())
}

/// Replaces an archive directory and a cluster directory with copies of the pair in `from`.
pub(crate) fn restore(from: &DataDirs, to: &DataDirs) {
    for (from, to) in [(&from.archive, &to.archive), (&from.cluster, &to.cluster)] {
        let _ = fs::remove_dir_all(to);
        fs::create_dir_all(to).unwrap();
        // The directory is missing if the backup was always killed before it had started.
        if !from.exists() {
            continue;
        }
        for file in fs::read_dir(from).unwrap() {
            let file = file.unwrap();
            let (path, copy) = (file.path(), to.join(file.file_name()));
            if path.is_file() {
                fs::copy(path, copy).unwrap();
                continue;
            }
            // The lock is a directory. It shows that the process of a recent mark file is dead.
            fs::create_dir(&copy).unwrap();
            for inner in fs::read_dir(path).unwrap().map(Result::unwrap) {
                fs::copy(inner.path(), copy.join(inner.file_name())).unwrap();
            }
        }
    }
}

impl Drop for BackupNode {
    fn drop(&mut self) {
        self.kill();
        if thread::panicking() {
            println!("--- backup\n{}", self.log());
        }
    }
}
