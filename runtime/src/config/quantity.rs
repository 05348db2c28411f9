//! Parsing and formatting of sizes and durations in Aeron's notation (spec 01 §14).

use std::{num::TryFromIntError, str::FromStr, time::Duration};

/// A size in bytes, written as a decimal number with an optional binary suffix `k`, `m` or `g`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Bytes(pub u64);

/// A duration in nanoseconds, written as a decimal number with an optional suffix `s`, `ms`, `us`
/// or `ns`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Nanos(pub i64);

/// Parses a size in Aeron's notation. Returns `None` if it is invalid or does not fit in 64 bits.
pub fn parse_bytes(text: &str) -> Option<u64> {
    let (digits, suffix) = split_digits(text)?;
    let shift = match suffix.to_ascii_lowercase().as_str() {
        "" => 0,
        "k" => 10,
        "m" => 20,
        "g" => 30,
        _ => return None,
    };
    digits.parse::<u64>().ok()?.checked_mul(1 << shift)
}

/// Parses a duration in Aeron's notation into nanoseconds, saturating at `i64::MAX`. Returns `None`
/// if it is invalid.
pub fn parse_duration(text: &str) -> Option<i64> {
    let (digits, suffix) = split_digits(text)?;
    let unit: i64 = match suffix.to_ascii_lowercase().as_str() {
        "" | "ns" => 1,
        "us" => 1_000,
        "ms" => 1_000_000,
        "s" => 1_000_000_000,
        _ => return None,
    };
    Some(
        digits
            .parse::<i64>()
            .map_or(i64::MAX, |count| count.saturating_mul(unit)),
    )
}

impl Bytes {
    /// Parses a size in any common notation, such as `64k`, `16 MB` or `1.5GiB`. Units are binary,
    /// as in Aeron.
    pub(super) fn spelled(text: &str) -> Option<Self> {
        let text = with_few_digits(text)?;
        let parse = |text: &str| {
            parse_size::Config::new()
                .with_binary()
                .parse_size(text)
                .ok()
        };
        let bytes = parse(text)?;
        let Some((whole, rest)) = text.split_once('.') else {
            return Some(Self(bytes));
        };
        // The library rounds to whole bytes, which would turn `1.408` into 1.
        let scale = 10_u64.checked_pow(split_digits(rest)?.0.len().try_into().ok()?)?;
        (parse(&format!("{whole}{rest}"))? == bytes.checked_mul(scale)?).then_some(Self(bytes))
    }

    pub(super) const UNITS: &str = "sizes are written as 1408, 64k, 16m or 1g";
}

impl Nanos {
    /// Parses a duration in any common notation, such as `500ms`, `10 s`, `1.5s` or `2min`. A bare
    /// number means nanoseconds, as in Aeron. A bare number from 1 to 999 is rejected, because
    /// another unit was probably intended.
    pub(super) fn spelled(text: &str) -> Option<Self> {
        let text = with_few_digits(text)?;
        if let Ok(ns) = text.parse::<u64>() {
            return (ns == 0 || ns >= 1_000).then(|| Duration::from_nanos(ns).into());
        }
        // As in Aeron, case does not matter. The library would take `M` for a month.
        let duration = humantime::parse_duration(&text.to_lowercase()).ok()?;
        duration.as_nanos().try_into().ok().map(Self)
    }

    pub(super) const UNITS: &str = "durations are written as 100us, 500ms, 10s, 2min or 1h";
}

/// The error for a text that is not a valid size or duration.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("`{text}` is invalid; {units}")]
pub struct BadQuantity {
    text: String,
    units: &'static str,
}

impl BadQuantity {
    fn new(text: &str, units: &'static str) -> Self {
        Self {
            text: text.to_owned(),
            units,
        }
    }
}

impl FromStr for Bytes {
    type Err = BadQuantity;

    fn from_str(text: &str) -> Result<Self, BadQuantity> {
        Self::spelled(text).ok_or_else(|| BadQuantity::new(text, Self::UNITS))
    }
}

impl FromStr for Nanos {
    type Err = BadQuantity;

    fn from_str(text: &str) -> Result<Self, BadQuantity> {
        Self::spelled(text).ok_or_else(|| BadQuantity::new(text, Self::UNITS))
    }
}

impl From<u64> for Bytes {
    fn from(bytes: u64) -> Self {
        Self(bytes)
    }
}

/// Converts to nanoseconds, saturating at `i64::MAX`.
impl From<Duration> for Nanos {
    fn from(duration: Duration) -> Self {
        Self(duration.as_nanos().try_into().unwrap_or(i64::MAX))
    }
}

/// Converts to a `Duration`, and fails if the number of nanoseconds is negative.
impl TryFrom<Nanos> for Duration {
    type Error = TryFromIntError;

    fn try_from(nanos: Nanos) -> Result<Self, TryFromIntError> {
        nanos.0.try_into().map(Self::from_nanos)
    }
}

/// Trims a text, and refuses more digits than a `u64` has, with which both libraries can overflow.
fn with_few_digits(text: &str) -> Option<&str> {
    (text.bytes().filter(u8::is_ascii_digit).count() <= 20).then(|| text.trim())
}

fn split_digits(text: &str) -> Option<(&str, &str)> {
    let end = text
        .find(|c: char| !c.is_ascii_digit())
        .unwrap_or(text.len());
    (end > 0).then(|| text.split_at(end))
}

impl std::fmt::Display for Bytes {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self(bytes) = *self;
        let units = [(30, "g"), (20, "m"), (10, "k")];
        let exact = units
            .iter()
            .find(|(shift, _)| bytes > 0 && bytes.trailing_zeros() >= *shift);
        match exact {
            Some((shift, suffix)) => write!(f, "{}{suffix}", bytes >> shift),
            None => write!(f, "{bytes}"),
        }
    }
}

impl std::fmt::Display for Nanos {
    /// Uses the largest unit that divides the duration exactly, as Aeron does.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self(ns) = *self;
        let units = [(1_000_000_000, "s"), (1_000_000, "ms"), (1_000, "us")];
        match units.iter().find(|(unit, _)| ns != 0 && ns % unit == 0) {
            Some((unit, suffix)) => write!(f, "{}{suffix}", ns / unit),
            None => write!(f, "{ns}ns"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_and_durations_round_trip_through_text() {
        for (text, bytes) in [
            ("0", 0),
            ("1408", 1408),
            ("64k", 65_536),
            ("16M", 16 << 20),
            ("1g", 1 << 30),
        ] {
            assert_eq!(parse_bytes(text), Some(bytes));
            assert_eq!(parse_bytes(&Bytes(bytes).to_string()), Some(bytes));
        }
        for (text, ns) in [
            ("0", 0),
            ("250", 250),
            ("5us", 5_000),
            ("100ms", 100_000_000),
            ("10S", 10_000_000_000),
        ] {
            assert_eq!(parse_duration(text), Some(ns));
            assert_eq!(parse_duration(&Nanos(ns).to_string()), Some(ns));
        }
        assert_eq!(parse_duration("99999999999999999999s"), Some(i64::MAX));
        for bad in ["", "k", "-1", "1.5s", "1kb", "1m s", "5 ms"] {
            assert_eq!(
                (parse_bytes(bad), parse_duration(bad)),
                (None, None),
                "{bad}"
            );
        }
        assert_eq!(parse_bytes("99999999999g"), None);
    }

    #[test]
    fn settings_take_sizes_and_durations_as_people_write_them() {
        for (text, bytes) in [
            ("1408", 1408),
            ("64K", 65_536),
            ("16MB", 16 << 20),
            (" 16 MiB ", 16 << 20),
            ("1.5g", 3 << 29),
            ("0.5k", 512),
        ] {
            assert_eq!(Bytes::spelled(text), Some(Bytes(bytes)), "{text}");
        }
        for (text, ns) in [
            ("0", 0),
            ("5000000000", 5_000_000_000),
            ("5ns", 5),
            ("10 s", 10_000_000_000),
            ("1.5s", 1_500_000_000),
            ("20µs", 20_000),
            ("1m", 60_000_000_000),
            ("1M", 60_000_000_000),
            ("1h 30min", 5_400_000_000_000),
            ("2min", 120_000_000_000),
            ("1 Hour", 3_600_000_000_000),
        ] {
            assert_eq!(Nanos::spelled(text), Some(Nanos(ns)), "{text}");
        }
        for bad in [
            "",
            "k",
            "-1",
            "1.",
            ".5s",
            "5",
            "999",
            "1,5s",
            "1.5",
            "0.1ns",
            "1 s m",
            "99999999999h",
            "18446744073709551615s 1000ms",
        ] {
            assert_eq!(Nanos::spelled(bad), None, "{bad}");
        }
        for bad in [
            "",
            "m",
            "-1k",
            "1.0001k",
            "1.408",
            "0.4",
            "1.",
            "1,024",
            "64q",
            "99999999999g",
            "184467440737095516155",
        ] {
            assert_eq!(Bytes::spelled(bad), None, "{bad}");
        }
    }

    #[test]
    fn sizes_and_durations_convert_to_and_from_the_standard_types() {
        assert_eq!("16MB".parse(), Ok(Bytes::from(16 << 20)));
        assert_eq!(
            "250 millis".parse(),
            Ok(Nanos::from(Duration::from_millis(250)))
        );
        assert_eq!(Nanos::from(Duration::MAX), Nanos(i64::MAX));
        assert_eq!(Nanos(7).try_into(), Ok(Duration::from_nanos(7)));
        assert!(Duration::try_from(Nanos(-1)).is_err());
        let refused = "5".parse::<Nanos>().unwrap_err().to_string();
        assert_eq!(refused, format!("`5` is invalid; {}", Nanos::UNITS));
    }
}
