//! The syntax of sizes, durations and numbers in channel URIs (04 §1.2, 05 §5.5).
//!
//! Sizes and durations have the same syntax as in settings, and the `runtime` crate parses them.
//! Note that a duration without a unit is in nanoseconds, and that size suffixes are binary (`1k`
//! is 1024).

use taranis_runtime::config::{Bytes, Nanos, parse_bytes};

pub use taranis_runtime::config::parse_duration as parse_duration_ns;

/// Parses a size in bytes: digits with an optional case-insensitive `k`, `m` or `g` suffix. As in
/// Aeron, the maximum is `i64::MAX`.
#[must_use]
pub fn parse_size(text: &str) -> Option<u64> {
    parse_bytes(text).filter(|&size| i64::try_from(size).is_ok())
}

/// Formats a size in the largest unit that divides it, such as `64k`, `1g` or `1408`.
#[must_use]
pub fn format_size(bytes: u64) -> String {
    Bytes(bytes).to_string()
}

/// Formats a duration in the largest unit that divides it, such as `5s`, `250ms` or `15ns`.
#[must_use]
pub fn format_duration_ns(duration_ns: i64) -> String {
    Nanos(duration_ns).to_string()
}

/// The error for text that cannot be parsed as an integer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum NumberFault {
    /// The text is empty or contains a character that is not a digit.
    #[error("Invalid argument")]
    Invalid,
    /// The number is out of range.
    #[error("Numerical result out of range")]
    OutOfRange,
}

/// Parses an optionally signed decimal, hexadecimal (`0x`) or octal (leading `0`) integer, like C's
/// `strtoll` with base 0.
///
/// # Errors
/// Fails if the text has any other characters or the value does not fit in an `i64`.
pub fn parse_integer(text: &str) -> Result<i64, NumberFault> {
    let negative = text.starts_with('-');
    let magnitude = text.strip_prefix(['-', '+']).unwrap_or(text);
    let hexadecimal = magnitude
        .strip_prefix("0x")
        .or_else(|| magnitude.strip_prefix("0X"));
    let (digits, radix) = match (hexadecimal, magnitude.strip_prefix('0')) {
        (Some(digits), _) => (digits, 16),
        (None, Some(digits)) if !digits.is_empty() => (digits, 8),
        _ => (magnitude, 10),
    };
    if digits.is_empty() || !digits.chars().all(|digit| digit.is_digit(radix)) {
        return Err(NumberFault::Invalid);
    }
    let value = i128::from_str_radix(digits, radix).map_err(|_| NumberFault::OutOfRange)?;
    let signed = if negative {
        value.saturating_neg()
    } else {
        value
    };
    i64::try_from(signed).map_err(|_| NumberFault::OutOfRange)
}
