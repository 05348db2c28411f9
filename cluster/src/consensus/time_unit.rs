//! The unit of cluster time, which is counted from the Unix epoch. It applies to log timestamps and
//! timer deadlines (08 §1.2, 09 §8).

use taranis_runtime::config::Setting;

use super::{
    codecs::ClusterTimeUnit,
    versions::{LogFormat, Validator},
};

impl ClusterTimeUnit {
    /// Returns the number of nanoseconds in one unit.
    pub const fn nanos(self) -> i64 {
        match self {
            Self::Millis => 1_000_000,
            Self::Micros => 1_000,
            Self::Nanos => 1,
        }
    }

    /// Converts nanoseconds to this unit, truncating any remainder.
    #[inline]
    pub const fn of_nanos(self, ns: i64) -> i64 {
        // Divide by constants for speed, because a leader calls this in every duty cycle.
        match self {
            Self::Millis => ns / 1_000_000,
            Self::Micros => ns / 1_000,
            Self::Nanos => ns,
        }
    }

    /// Converts a time in this unit to milliseconds, truncating any remainder.
    pub const fn to_millis(self, time: i64) -> i64 {
        time / self.of_nanos(1_000_000)
    }
}

/// Parsing also accepts the class names of Aeron's cluster clocks.
impl Setting for ClusterTimeUnit {
    fn parse(text: &str) -> Option<Self> {
        let text = text.trim().to_lowercase();
        match text.trim_start_matches("io.aeron.cluster.") {
            "ms" | "millis" | "milliseconds" | "millisecondclusterclock" => Some(Self::Millis),
            "us" | "µs" | "μs" | "micros" | "microseconds" => Some(Self::Micros),
            "ns" | "nanos" | "nanoseconds" | "nanosecondclusterclock" => Some(Self::Nanos),
            _ => None,
        }
    }

    fn show(&self) -> String {
        match self {
            Self::Millis => "ms",
            Self::Micros => "us",
            Self::Nanos => "ns",
        }
        .to_owned()
    }
}

/// The application version and time unit that are recorded in the log and in snapshots. A member's
/// own settings must be compatible with them.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LogCompatibility {
    pub(crate) app_version: i32,
    pub(crate) validator: Validator,
    /// What is in force.
    pub(crate) format: LogFormat,
    pub(crate) time_unit: ClusterTimeUnit,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_unit_is_parsed_from_its_name_or_from_aerons_clock_class() {
        for (text, per_second) in [
            ("io.aeron.cluster.MillisecondClusterClock", 1_000),
            (" Micros", 1_000_000),
            ("io.aeron.cluster.NanosecondClusterClock", 1_000_000_000),
        ] {
            let unit = ClusterTimeUnit::parse(text).unwrap();
            assert_eq!(ClusterTimeUnit::parse(&unit.show()), Some(unit));
            assert_eq!(unit.of_nanos(1_000_000_000), per_second);
            assert_eq!(unit.nanos() * per_second, 1_000_000_000);
            assert_eq!(unit.to_millis(per_second), 1_000);
        }
        assert_eq!(ClusterTimeUnit::parse("com.example.Clock"), None);
    }
}
