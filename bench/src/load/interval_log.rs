//! Names the interval log of a rate, and reads it back.

use hdrhistogram::{Histogram, serialization::Deserializer};

use super::step::SUSTAINED;
use crate::measured::Trips;

/// The beginning of the comment with the verdict. The logs of 0.1.4 and before have none.
pub(super) const VERDICT: &str = "#Result: ";
const BASE_64: &[u8] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";

pub(super) fn name(rate: u64) -> String {
    format!("rate-{rate}.hlog")
}

/// Returns the rate in a file name of [`name`].
pub(super) fn rate_of(file: &str) -> Option<u64> {
    let digits = file.strip_prefix("rate-")?.strip_suffix(".hlog")?;
    digits.parse().ok().filter(|rate| name(*rate) == file)
}

/// What the log of a rate holds.
#[derive(Debug)]
pub(super) struct LoggedRate {
    pub(super) latencies: Trips,
    /// Whether the log says that the rate was not sustained, or was interrupted.
    pub(super) is_missed: bool,
}

/// Adds up the intervals of a log.
pub(super) fn parse(text: &str) -> Result<LoggedRate, String> {
    let (mut latencies, mut is_missed) = (Trips::new(), false);
    let mut deserializer = Deserializer::new();
    let lines = text.trim_start_matches('\u{feff}').lines();
    for (number, line) in (1..).zip(lines.map(str::trim)) {
        if let Some(verdict) = line.strip_prefix(VERDICT) {
            is_missed = verdict != SUSTAINED;
        }
        // A quotation mark begins the titles of the columns.
        if line.is_empty() || line.starts_with(['#', '"']) {
            continue;
        }
        let bytes = line.rsplit_once(',').and_then(|it| from_base_64(it.1));
        let interval: Histogram<u64> = bytes
            .and_then(|bytes| deserializer.deserialize(&mut &bytes[..]).ok())
            .ok_or_else(|| format!("line {number} is damaged; expected an interval log"))?;
        for bucket in interval.iter_recorded() {
            latencies.record_many(bucket.value_iterated_to(), bucket.count_at_value());
        }
    }
    Ok(LoggedRate {
        latencies,
        is_missed,
    })
}

fn from_base_64(text: &str) -> Option<Vec<u8>> {
    let (mut bytes, mut bits, mut count) = (Vec::new(), 0_usize, 0);
    for digit in text.trim_end_matches('=').bytes() {
        bits = bits << 6 | BASE_64.iter().position(|it| *it == digit)?;
        count += 6;
        if count >= 8 {
            count -= 8;
            bytes.push((bits >> count) as u8);
        }
    }
    Some(bytes)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::{
        super::intervals::{INTERVAL_NS, Intervals},
        *,
    };

    #[test]
    fn a_log_reads_back_as_it_was_recorded_unless_it_is_damaged() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join(name(5));
        let mut intervals = Intervals::start(Some(path.clone()), 0).unwrap();
        for at in 1..=3_000 {
            intervals.advance(at * INTERVAL_NS / 700);
            intervals.record(at * at * at * 3);
        }
        let recorded = intervals.finish("not sustained: 1 lost").unwrap().all;
        let text = fs::read_to_string(path).unwrap();
        let saved = format!("\u{feff}{}\r\n", text.replace('\n', "\r\n"));
        let (former, _) = text.split_once(VERDICT).unwrap();
        let sustained = format!("{former}{VERDICT}{SUSTAINED}");
        for (text, is_missed) in [(&*saved, true), (former, false), (&sustained, false)] {
            let read = parse(text).unwrap();
            assert_eq!(read.latencies.histogram(), recorded.histogram());
            assert_eq!(read.is_missed, is_missed);
        }
        let cut = &former[..former.len() - 40];
        let expected = format!("line {} is damaged", cut.lines().count());
        assert!(parse(cut).unwrap_err().starts_with(&expected));
        assert!(parse("1,2,3,é").unwrap_err().starts_with("line 1 "));
    }

    #[test]
    fn only_the_names_of_logs_have_a_rate() {
        let names = [
            "rate-10.hlog",
            "rate-010.hlog",
            "rate-10.hgrm",
            "rate-.hlog",
        ];
        assert_eq!(names.map(rate_of), [Some(10), None, None, None]);
    }
}
