//! Value parsers for command-line flags.

use std::ops::RangeInclusive;

use crate::admin::output::grouped;

/// Returns a `clap` value parser for an integer in the given range. Its error states the range.
pub fn number<T: TryFrom<u64>>(
    allowed: RangeInclusive<u64>,
) -> impl Fn(&str) -> Result<T, String> + Clone + Send + Sync {
    move |text| {
        let number = text.parse().ok().filter(|number| allowed.contains(number));
        number
            .and_then(|number| T::try_from(number).ok())
            .ok_or_else(|| {
                let (least, most) = (grouped(*allowed.start()), grouped(*allowed.end()));
                format!("expected {least} to {most}")
            })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_error_for_a_number_out_of_range_names_the_range() {
        let parse = number::<u32>(10..=1_000_000);
        assert_eq!([parse("10"), parse("1000000")], [Ok(10), Ok(1_000_000)]);
        for bad in ["9", "1000001", "-1", "ten", ""] {
            assert_eq!(parse(bad).unwrap_err(), "expected 10 to 1,000,000", "{bad}");
        }
    }
}
