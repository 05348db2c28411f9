//! The export of counters in the Prometheus text format, version 0.0.4.
//!
//! A counter's metric name is derived from its type, and follows Prometheus' naming rules.

use std::{collections::BTreeMap, fmt};

use prometheus_client::{
    collector::Collector,
    encoding::{DescriptorEncoder, MetricEncoder, NoLabelSet, prometheus_text},
    metrics::MetricType,
    registry::Registry,
};

use super::{
    printable,
    sample::{Life, Reading, Sample},
};
use crate::counters::{COUNTER_DESCRIPTIONS, COUNTER_TYPES, SystemCounter, type_id};

/// The name of the counters whose type is not one of Aeron's.
const OTHER: &str = "aeron_custom_value";

/// The names and values of a series' labels.
pub type Labels = Vec<(&'static str, String)>;

/// The value of one series. It also determines the metric's type.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Value {
    /// A gauge with an integer value.
    Gauge(i64),
    /// A gauge in seconds, given in nanoseconds.
    Nanos(i64),
    /// A count that only grows. The metric's name gets the suffix `_total`.
    Total(i64),
    /// A histogram.
    Histogram {
        /// The sum of all observations.
        sum: f64,
        /// The upper bound of each bucket, and the number of observations in that bucket alone.
        buckets: Vec<(f64, u64)>,
    },
    /// A total in seconds, given in nanoseconds.
    TotalNanos(i64),
}

/// The metrics of one scrape, ordered by name.
#[derive(Debug, Default)]
pub struct Metrics(BTreeMap<(String, bool), Family>);

#[derive(Debug)]
struct Family {
    help: String,
    kind: MetricType,
    series: Vec<(Labels, Value)>,
}

impl Metrics {
    /// Adds a series. The first series of a metric determines its help text and type.
    pub fn add(&mut self, name: &str, help: &str, labels: Labels, value: Value) {
        let kind = value.kind();
        // A total's full name has a suffix, so it may share `name` with another metric.
        let key = (name.to_owned(), kind == MetricType::Counter);
        let family = self.0.entry(key).or_insert_with(|| Family {
            help: help.to_owned(),
            kind,
            series: Vec::new(),
        });
        // The format has an escape for the line feed, but none for other control characters.
        let printable = |(name, text): (_, String)| (name, printable::lines(&text));
        let labels = labels.into_iter().map(printable).collect();
        family.series.push((labels, value));
    }

    /// Adds all counters in `sample`, and the `aeron_up` gauge.
    pub fn add_counters(&mut self, sample: &Sample) {
        let up = Value::Gauge((sample.life == Life::Alive).into());
        let help = "Whether the driver's heartbeat is recent.";
        self.add("aeron_up", help, Labels::new(), up);
        for counter in &sample.counters {
            let (name, help, labels) = describe(counter);
            let (name, value) = conventional(name, counter.value);
            self.add(&name, &help, labels, value);
        }
    }

    /// Formats the metrics.
    pub fn into_text(self) -> String {
        let (mut registry, mut text) = (Registry::default(), String::new());
        registry.register_collector(Box::new(self));
        // Writing to a `String` cannot fail.
        let _ = prometheus_text::encode(&mut text, &registry);
        text
    }
}

impl Collector for Metrics {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        for ((name, _), family) in &self.0 {
            let mut metric = encoder.encode_descriptor(name, &family.help, None, family.kind)?;
            for (labels, value) in &family.series {
                value.encode(metric.encode_family(labels)?)?;
            }
        }
        Ok(())
    }
}

impl Value {
    fn kind(&self) -> MetricType {
        match self {
            Self::Gauge(_) | Self::Nanos(_) => MetricType::Gauge,
            Self::Total(_) | Self::TotalNanos(_) => MetricType::Counter,
            Self::Histogram { .. } => MetricType::Histogram,
        }
    }

    fn encode(&self, mut to: MetricEncoder<'_>) -> fmt::Result {
        match self {
            Self::Gauge(value) => to.encode_gauge(value),
            Self::Nanos(ns) => to.encode_gauge(&(*ns as f64 / 1e9)),
            Self::Total(count) => {
                to.encode_counter::<NoLabelSet, u64, u64>(&u64::try_from(*count).unwrap_or(0), None)
            }
            Self::TotalNanos(ns) => {
                to.encode_counter::<NoLabelSet, f64, u64>(&(*ns as f64 / 1e9), None)
            }
            Self::Histogram { sum, buckets } => {
                let count = buckets.iter().map(|(_, count)| count).sum();
                to.encode_histogram::<NoLabelSet>(*sum, count, buckets, None)
            }
        }
    }
}

/// Returns a name and a value in the form that Prometheus' naming rules require.
fn conventional(name: String, value: i64) -> (String, Value) {
    if let Some(stem) = name.strip_suffix("_in_ns") {
        (format!("{stem}_seconds"), Value::Nanos(value))
    } else if let Some(stem) = name.strip_suffix("_count") {
        (stem.to_owned(), Value::Total(value))
    } else if let Some(stem) = name.strip_suffix("_counter") {
        (format!("{stem}_value"), Value::Gauge(value))
    } else {
        // Prometheus allows the type `counter` only for names that end with `_total`.
        (name, Value::Gauge(value))
    }
}

/// Returns a counter's name in Aeron's words, its help text and its labels. The name comes from the
/// counter's type, because counter labels contain versions and thresholds.
fn describe(counter: &Reading) -> (String, String, Labels) {
    let Reading { id, type_id, .. } = *counter;
    let system = SystemCounter::ALL.iter().find(|it| it.id() == id);
    if let Some(system) = system.filter(|_| type_id == type_id::SYSTEM) {
        let help = format!("The driver's system counter {id}: {}.", system.label());
        return (name(system.label()), help, Labels::new());
    }
    let mut labels = vec![("id", id.to_string())];
    match counter.stream() {
        Some(key) => labels.extend([
            ("registration_id", key.registration_id.to_string()),
            ("session_id", key.session_id.to_string()),
            ("stream_id", key.stream_id.to_string()),
            ("channel", counter.channel().to_owned()),
        ]),
        None => labels.extend([
            ("type_id", type_id.to_string()),
            ("label", counter.label.clone()),
        ]),
    }
    let mut known = COUNTER_TYPES.iter().zip(COUNTER_DESCRIPTIONS);
    let Some(((_, words), help)) = known.find(|((known, _), _)| *known == type_id) else {
        let help = "A counter whose type is not one of Aeron's.";
        return (OTHER.to_owned(), help.to_owned(), labels);
    };
    let words = match type_id {
        // The CUBIC round-trip time and window counters share a type id.
        type_id::PER_IMAGE if counter.label.starts_with("rcv-cc-cubic-rtt") => "rcv-cc-cubic-rtt",
        type_id::PER_IMAGE if counter.label.starts_with("rcv-cc-cubic-wnd") => "rcv-cc-cubic-wnd",
        _ => words,
    };
    let help = match type_id {
        type_id::SYSTEM => "A system counter of a newer driver.",
        _ => help.trim(),
    };
    (name(words), help.to_owned(), labels)
}

fn name(words: &str) -> String {
    let words = words.split_once(',').map_or(words, |(first, _)| first);
    let words = words.replace(|it: char| !it.is_ascii_alphanumeric(), "_");
    format!("aeron_{}", words.to_ascii_lowercase())
}
