//! Human-readable formatting of durations and byte sizes.

/// The time units with their lengths in nanoseconds, longest first.
const TIMES: [(u64, &str); 4] = [
    (1_000_000_000, "s"),
    (1_000_000, "ms"),
    (1_000, "us"),
    (1, "ns"),
];
const SIZES: [(u64, &str); 4] = [
    (1_000_000_000, "GB"),
    (1_000_000, "MB"),
    (1_000, "kB"),
    (1, "bytes"),
];

/// Formats nanoseconds with three significant digits and a suitable unit, such as `12.3 us`.
pub fn time(ns: u64) -> String {
    in_units(ns, TIMES)
}

/// Formats a byte count with three significant digits and a decimal unit, such as `803 kB`.
pub(crate) fn bytes(count: u64) -> String {
    in_units(count, SIZES)
}

fn in_units(value: u64, units: [(u64, &str); 4]) -> String {
    // A value that rounds up to 1,000 of a unit is shown in the next larger unit.
    let fits = |unit: u64| unit == 1 || value.saturating_add(unit / 2_000) >= unit;
    let (unit, name) = units
        .into_iter()
        .find(|(unit, _)| fits(*unit))
        .unwrap_or((1, ""));
    let decimals = match value / unit {
        _ if unit == 1 => 0,
        0..10 => 2,
        10..100 => 1,
        _ => 0,
    };
    let number = value as f64 / unit as f64;
    format!("{number:.decimals$} {name}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_and_sizes_have_three_digits_and_a_unit() {
        for (ns, text) in [
            (0, "0 ns"),
            (999, "999 ns"),
            (1_000, "1.00 us"),
            (12_345, "12.3 us"),
            (123_456_789, "123 ms"),
            (999_600_000, "1.00 s"),
            (1_649_000_000, "1.65 s"),
            (61_000_000_000, "61.0 s"),
        ] {
            assert_eq!(time(ns), text);
        }
        assert_eq!(
            [17, 803_453, 8_000_123].map(bytes),
            ["17 bytes", "803 kB", "8.00 MB"]
        );
    }
}
