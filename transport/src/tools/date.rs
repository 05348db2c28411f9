//! Date formatting in the style of Aeron's tools, in UTC.

use time::{Date, Month, OffsetDateTime};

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

/// Parses what [`text`] gives, or an RFC 3339 time in UTC, as epoch milliseconds.
pub fn parse(text: &str) -> Option<i64> {
    let text = text.trim();
    let zones = ["Z", "+0000", "+00:00", ""];
    let text = zones.iter().find_map(|zone| text.strip_suffix(zone))?;
    let (text, fraction) = text.split_once('.').unwrap_or((text, "0"));
    let (date, time) = text.split_once([' ', 'T'])?;
    let numbers = |text: &str, separator| -> Option<[u16; 3]> {
        let all: Option<Vec<_>> = text.split(separator).map(|it| it.parse().ok()).collect();
        all?.try_into().ok()
    };
    let ([year, month, day], time) = (numbers(date, '-')?, numbers(time, ':')?);
    let [Ok(month), Ok(day), Ok(hour), Ok(minute), Ok(second)] =
        [month, day, time[0], time[1], time[2]].map(u8::try_from)
    else {
        return None;
    };
    let date = Date::from_calendar_date(year.into(), Month::try_from(month).ok()?, day).ok()?;
    let seconds = date
        .with_hms(hour, minute, second)
        .ok()?
        .assume_utc()
        .unix_timestamp();
    let is_fraction = fraction.len() <= 3 && fraction.bytes().all(|it| it.is_ascii_digit());
    let milli: i64 = format!("{fraction:0<3}")
        .parse()
        .ok()
        .filter(|_| is_fraction)?;
    Some(seconds * 1_000 + milli)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_in_utc_is_parsed_and_any_other_is_refused() {
        assert_eq!(parse(&text(951_782_400_123)), Some(951_782_400_123));
        assert_eq!(parse("2000-02-29T00:00:00.5Z"), Some(951_782_400_500));
        for other in [
            "2001-02-29 00:00:00",
            "2000-02-29 00:00:00+01:00",
            "2000-02-29",
            "9",
        ] {
            assert_eq!(parse(other), None, "{other}");
        }
    }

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
