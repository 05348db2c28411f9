//! Formats latency distributions as `.hgrm` files for the `HdrHistogram` plotting tools.

use std::fmt::Write as _;

use hdrhistogram::Histogram;

/// The number of output lines per halving of the distance to 100 %. This is HdrHistogram's default.
const TICKS_PER_HALF: u32 = 5;
const NS_PER_US: f64 = 1_000.0;

/// Formats the percentile distribution in HdrHistogram's text format, with values in microseconds.
pub(crate) fn text(histogram: &Histogram<u64>) -> String {
    let mut text = format!(
        "{:>12} {:>14} {:>10} {:>14}\n\n",
        "Value", "Percentile", "TotalCount", "1/(1-Percentile)"
    );
    // Writing to a `String` cannot fail.
    for step in histogram.iter_quantiles(TICKS_PER_HALF) {
        let value = step.value_iterated_to() as f64 / NS_PER_US;
        let quantile = step.quantile_iterated_to();
        let count = histogram.count_between(0, step.value_iterated_to());
        let _ = if quantile < 1.0 {
            let distance = 1.0 / (1.0 - quantile);
            writeln!(
                text,
                "{value:>12.3} {quantile:>2.12} {count:>10} {distance:>14.2}"
            )
        } else {
            writeln!(text, "{value:>12.3} {quantile:>2.12} {count:>10}")
        };
    }
    let (mean, deviation) = (histogram.mean() / NS_PER_US, histogram.stdev() / NS_PER_US);
    let (max, count) = (histogram.max() as f64 / NS_PER_US, histogram.len());
    let (buckets, sub_buckets) = (histogram.buckets(), SUB_BUCKETS);
    let _ = write!(
        text,
        "#[Mean    = {mean:>12.3}, StdDeviation   = {deviation:>12.3}]\n\
         #[Max     = {max:>12.3}, Total count    = {count:>12}]\n\
         #[Buckets = {buckets:>12}, SubBuckets     = {sub_buckets:>12}]\n"
    );
    text
}

/// The sub-bucket count of a histogram with three significant digits.
const SUB_BUCKETS: u32 = 2_048;

#[cfg(test)]
mod tests {
    use crate::measured::Trips;

    #[test]
    fn the_file_is_what_hdrhistogram_writes() {
        let mut trips = Trips::new();
        for us in 1..=1_000 {
            trips.record(us * 1_000);
        }
        let text = super::text(trips.histogram());
        let lines: Vec<_> = text.lines().collect();
        assert_eq!(
            lines[0],
            "       Value     Percentile TotalCount 1/(1-Percentile)"
        );
        assert_eq!(lines[1], "");
        assert_eq!(
            lines[2],
            "       1.000 0.000000000000          1           1.00"
        );
        let half = lines
            .iter()
            .find(|line| line.contains(" 0.500000000000 "))
            .unwrap();
        assert!(half.ends_with("        500           2.00"), "{half}");
        let last = lines.iter().rfind(|line| !line.starts_with('#')).unwrap();
        assert_eq!(last.split_whitespace().nth(1), Some("1.000000000000"));
        assert_eq!(last.split_whitespace().nth(2), Some("1000"));
        assert!(lines[lines.len() - 3].starts_with("#[Mean    =      500."));
        assert!(lines[lines.len() - 2].ends_with("Total count    =         1000]"));
    }
}
