//! Names the interval log of a rate, and reads it back.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use hdrhistogram::{Histogram, serialization::Deserializer};
use taranis_runtime::io::whole_file::decode;

use super::step::SUSTAINED;
use crate::measured::Trips;

/// The beginning of the comment with the verdict. A stored log may have none.
pub(super) const VERDICT: &str = "#Result: ";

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
pub(super) fn parse(file: &[u8]) -> Result<LoggedRate, String> {
    let (mut latencies, mut is_missed) = (Trips::new(), false);
    let mut deserializer = Deserializer::new();
    let text = decode(file).map_err(|error| error.to_string())?;
    for (number, line) in (1..).zip(text.lines().map(str::trim)) {
        if let Some(verdict) = line.strip_prefix(VERDICT) {
            is_missed = verdict != SUSTAINED;
        }
        // A quotation mark begins the titles of the columns.
        if line.is_empty() || line.starts_with(['#', '"']) {
            continue;
        }
        let bytes = line
            .rsplit_once(',')
            .and_then(|it| STANDARD.decode(it.1).ok());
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
            let read = parse(text.as_bytes()).unwrap();
            assert_eq!(read.latencies.histogram(), recorded.histogram());
            assert_eq!(read.is_missed, is_missed);
        }
        let cut = &former[..former.len() - 40];
        let expected = format!("line {} is damaged", cut.lines().count());
        assert!(parse(cut.as_bytes()).unwrap_err().starts_with(&expected));
        assert!(
            parse("1,2,3,é".as_bytes())
                .unwrap_err()
                .starts_with("line 1 ")
        );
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
