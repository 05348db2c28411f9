//! Date formatting in the style of Aeron's tools, in UTC.

use time::OffsetDateTime;

/// Formats epoch milliseconds as `yyyy-mm-dd hh:mm:ss.mmm+0000` (spec 04 §5.1). A value outside the
/// range of dates is formatted as a number of milliseconds.
pub fn text(epoch_ms: i64) -> String {
    let Ok(at) = OffsetDateTime::from_unix_timestamp(epoch_ms.div_euclid(1_000)) else {
        return format!("{epoch_ms} ms");
    };
    let (date, (hour, minute, second)) = (at.date(), at.to_hms());
    let milli = epoch_ms.rem_euclid(1_000);
    format!("{date} {hour:02}:{minute:02}:{second:02}.{milli:03}+0000")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dates_of_leap_years_and_of_any_number() {
        assert_eq!(text(0), "1970-01-01 00:00:00.000+0000");
        assert_eq!(text(951_782_400_123), "2000-02-29 00:00:00.123+0000");
        assert_eq!(text(1_709_251_199_999), "2024-02-29 23:59:59.999+0000");
        assert_eq!(text(4_107_542_400_000), "2100-03-01 00:00:00.000+0000");
        assert_eq!(text(-1), "1969-12-31 23:59:59.999+0000");
        assert!(!text(i64::MIN).is_empty() && !text(i64::MAX).is_empty());
    }
}
