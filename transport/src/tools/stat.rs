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
        counters::{BadCounters, CountersReader},
        error_log::ErrorLogReader,
    },
};

use super::{
    date,
    errors::DistinctError,
    printable,
    sample::{Life, Reading, Sample},
};
use crate::cnc::{AttachError, CNC_FILE, Cnc, CncProbe, probe_cnc};

/// Columns of a value, thousands separators included.
const VALUE_WIDTH: usize = 26;
/// Between two looks at a heartbeat that is in doubt.
const LOOK_AGAIN: Duration = Duration::from_millis(10);

/// Counters that can't be shown.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StatError {
    /// There is no driver in the directory, or one that is only starting.
    #[error("{}: {found}; needed is the directory of a driver that has started", path.display())]
    NoDriver {
        /// The CnC file looked for.
        path: PathBuf,
        /// What there is instead.
        found: &'static str,
    },
    /// The file is none that can be read here.
    #[error(transparent)]
    Cnc(#[from] AttachError),
    /// The counters in it are none.
    #[error("{}: {cause}", path.display())]
    Counters {
        /// The CnC file.
        path: PathBuf,
        /// Which rule they break.
        cause: BadCounters,
    },
}

/// A view on a driver's counters. Reads the driver's memory and changes nothing; the driver may end meanwhile.
#[derive(Debug)]
pub struct Stat {
    cnc: Cnc,
    counters: CountersReader,
}

impl Stat {
    /// Looks into a driver's directory once.
    ///
    /// # Errors
    /// [`StatError`].
    pub fn open(names: &RegionMapper, aeron_dir: &Path) -> Result<Self, StatError> {
        let (path, cnc) = driver_in(names, aeron_dir)?;
        let (values, metadata) = (cnc.counters_values(), cnc.counters_metadata());
        let counters = CountersReader::open(values.clone(), metadata.clone())
            .map_err(|cause| StatError::Counters { path, cause })?;
        Ok(Self { cnc, counters })
    }

    /// All counters as they are now.
    pub fn sample(&self, now: Now) -> Sample {
        Sample {
            at: now,
            pid: self.cnc.pid(),
            start_ms: self.cnc.start_epoch_ms(),
            life: self.life(now),
            counters: self.counters.iter().map(|it| Reading::of(&it)).collect(),
        }
    }

    /// What has gone wrong in the driver.
    pub fn errors(&self) -> Vec<DistinctError> {
        DistinctError::all_of(&ErrorLogReader::new(self.cnc.error_log().clone()))
    }

    /// Whether the driver lives. One whose process is not seen from here was killed a moment ago, or runs in another container: then this
    /// waits for its next heartbeat, three seconds at most.
    pub fn await_life(&self) -> Life {
        let (began, beat_ms) = (Now::read(), self.cnc.driver_heartbeat_ms());
        loop {
            let now = Now::read();
            let life = self.life(now);
            if life != Life::Alive || self.is_seen() || self.cnc.driver_heartbeat_ms() != beat_ms {
                return life;
            }
            // A heartbeat from the future never grows old.
            let waited = Life::after((now.mono_ns - began.mono_ns) / 1_000_000, false);
            if waited != Life::Alive {
                return waited;
            }
            thread::park_timeout(LOOK_AGAIN);
        }
    }

    fn life(&self, now: Now) -> Life {
        let beat_ms = match self.cnc.driver_heartbeat_ms() {
            -1 => return Life::Closed,
            0 => self.cnc.start_epoch_ms(),
            beat_ms => beat_ms,
        };
        Life::after(now.epoch_ms().saturating_sub(beat_ms), self.is_seen())
    }

    /// Not by its directory's lock: trying that would refuse a driver that starts in this moment.
    fn is_seen(&self) -> bool {
        Path::new(&format!("/proc/{}", self.cnc.pid())).exists()
    }

    /// All allocated counters: a heading, then one line each, `id: value - label`.
    pub fn report(&self, now: Now) -> String {
        self.report_of(&self.sample(now))
    }

    /// The same for the counters that were left in a sample.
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
        // Writing into a string does not fail.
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

/// The CnC file of the driver in a directory, and its path.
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

/// The number with a comma between each three digits.
pub fn grouped(value: i64) -> String {
    let digits = value.unsigned_abs().to_string();
    let mut text = String::new();
    if value < 0 {
        text.push('-');
    }
    for (at, digit) in digits.char_indices() {
        if at > 0 && (digits.len() - at).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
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
