//! A read-only view of a driver's counters, printed in the format of Aeron's `AeronStat`
//! (spec 04 §5.1).

use std::{
    fmt::Write as _,
    path::{Path, PathBuf},
    thread,
    time::Duration,
};

use taranis_runtime::{
    clock::Now,
    mem::{
        RegionMapper,
        counters::{BadCounters, CountersReader, open_counters},
        error_log::ErrorLogReader,
    },
};
use thousands::Separable as _;

use super::{
    date,
    errors::DistinctError,
    printable,
    sample::{Life, Reading, Sample},
};
use crate::cnc::{AttachError, CNC_FILE, Cnc, CncProbe, probe_cnc};

/// The width of the value column, including thousands separators.
const VALUE_WIDTH: usize = 26;
/// The polling interval while waiting for the driver's next heartbeat.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The error for a driver whose counters cannot be read.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StatError {
    /// The directory has no driver, or the driver is still starting.
    #[error("{}: {found}; expected the directory of a driver that has started", path.display())]
    NoDriver {
        /// The path of the CnC file.
        path: PathBuf,
        /// A description of what was found instead.
        found: &'static str,
    },
    /// The CnC file is unreadable or incompatible.
    #[error(transparent)]
    Cnc(#[from] AttachError),
    /// The counter buffers in the CnC file are invalid.
    #[error("{}: {cause}", path.display())]
    Counters {
        /// The path of the CnC file.
        path: PathBuf,
        /// The reason why the buffers are invalid.
        cause: BadCounters,
    },
}

/// A read-only view of a driver's counters. It remains usable if the driver exits.
#[derive(Debug)]
pub struct Stat {
    cnc: Cnc,
    counters: CountersReader,
}

impl Stat {
    /// Opens the CnC file in a driver's directory, without waiting for the driver to start.
    ///
    /// # Errors
    /// Returns [`StatError`] if the file is missing, incomplete or invalid.
    pub fn open(names: &RegionMapper, aeron_dir: &Path) -> Result<Self, StatError> {
        let (path, cnc) = driver_in(names, aeron_dir)?;
        let (values, metadata) = (cnc.counters_values(), cnc.counters_metadata());
        let counters = open_counters(values.clone(), metadata.clone())
            .map_err(|cause| StatError::Counters { path, cause })?;
        Ok(Self { cnc, counters })
    }

    /// Returns a copy of the current counters.
    pub fn sample(&self, now: Now) -> Sample {
        Sample {
            at: now,
            pid: self.cnc.pid(),
            start_ms: self.cnc.start_epoch_ms(),
            life: self.life(now),
            counters: self.counters.iter().map(|it| Reading::of(&it)).collect(),
            counters_max: self.counters.max_counter_id() as usize + 1,
        }
    }

    /// Returns the entries of the driver's error log.
    pub fn errors(&self) -> Vec<DistinctError> {
        DistinctError::all_of(&ErrorLogReader::new(self.cnc.error_log().clone()))
    }

    /// Returns whether the driver is alive. If its process is not visible, the driver either was
    /// just killed or runs in another container. This method then waits up to three seconds for the
    /// next heartbeat.
    pub fn await_life(&self) -> Life {
        let (began, beat_ms) = (Now::read(), self.cnc.driver_heartbeat_ms());
        loop {
            let now = Now::read();
            let life = self.life(now);
            if life != Life::Alive
                || self.is_process_visible()
                || self.cnc.driver_heartbeat_ms() != beat_ms
            {
                return life;
            }
            // Also limit the time spent waiting here. A heartbeat timestamp that lies in the future
            // would never look too old.
            let waited = Life::after((now.mono_ns - began.mono_ns) / 1_000_000, false);
            if waited != Life::Alive {
                return waited;
            }
            thread::park_timeout(POLL_INTERVAL);
        }
    }

    fn life(&self, now: Now) -> Life {
        let beat_ms = match self.cnc.driver_heartbeat_ms() {
            -1 => return Life::Closed,
            0 => self.cnc.start_epoch_ms(),
            beat_ms => beat_ms,
        };
        Life::after(
            now.epoch_ms().saturating_sub(beat_ms),
            self.is_process_visible(),
        )
    }

    /// Returns whether the driver's process is visible in `/proc`. Testing the lock that a driver
    /// holds on its directory instead could make a driver that is starting at the same moment fail.
    fn is_process_visible(&self) -> bool {
        Path::new(&format!("/proc/{}", self.cnc.pid())).exists()
    }

    /// Formats the counters in `sample`, which the caller may have filtered, as a heading followed
    /// by `id: value - label` lines.
    pub fn report_of(&self, sample: &Sample) -> String {
        let now = sample.at;
        let id_width = self.counters.max_counter_id().to_string().len();
        let mut report = String::new();
        let (date, version, pid) = (
            date::text(now.epoch_ms()),
            self.cnc.version(),
            self.cnc.pid(),
        );
        let heartbeat = match self.cnc.driver_heartbeat_ms() {
            -1 => "closed".to_owned(),
            beat => format!("heartbeat age {}ms", now.epoch_ms().saturating_sub(beat)),
        };
        // Writing to a `String` cannot fail.
        let _ = writeln!(
            report,
            "{date} - Aeron Stat (CnC v{version}), pid {pid}, {heartbeat}\n{}",
            "=".repeat(70)
        );
        for counter in &sample.counters {
            let (id, value) = (counter.id, grouped(counter.value));
            let label = printable::line(&counter.label);
            let _ = writeln!(report, "{id:>id_width$}: {value:>VALUE_WIDTH$} - {label}");
        }
        report
    }
}

/// Opens the CnC file in a driver's directory and returns it with its path.
pub(super) fn driver_in(
    names: &RegionMapper,
    aeron_dir: &Path,
) -> Result<(PathBuf, Cnc), StatError> {
    let path = aeron_dir.join(CNC_FILE);
    let found = match probe_cnc(names, &path)? {
        CncProbe::Found(cnc) => return Ok((path, *cnc)),
        CncProbe::Missing => "there is no such file",
        CncProbe::Unversioned | CncProbe::Short => "its driver has not finished starting",
    };
    Err(StatError::NoDriver { path, found })
}

/// Formats a number with commas as thousands separators.
pub fn grouped(number: impl std::fmt::Display) -> String {
    number.separate_with_commas()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn thousands_are_grouped() {
        for (value, text) in [
            (0, "0"),
            (999, "999"),
            (-1_000, "-1,000"),
            (1_234_567, "1,234,567"),
            (i64::MIN, "-9,223,372,036,854,775,808"),
        ] {
            assert_eq!(grouped(value), text);
            assert!(grouped(value).len() <= VALUE_WIDTH);
        }
    }
}
