//! The export of counters in the Prometheus text format, version 0.0.4.

use std::{collections::BTreeMap, fmt::Write as _};

use super::{
    printable,
    sample::{Life, Reading, Sample},
};
use crate::counters::{COUNTER_TYPES, SystemCounter, type_id};

/// Formats all counters in `sample`, plus the `aeron_up` gauge. The counters are exported as
/// untyped, because Aeron does not record whether a counter is monotonic.
pub fn text(sample: &Sample) -> String {
    // The format requires all lines of a metric to be adjacent.
    let mut families: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for counter in &sample.counters {
        let (words, labels) = series(counter);
        let family = families.entry(name(words)).or_default();
        family.push(format!("{labels} {}", counter.value));
    }
    let up = u8::from(sample.life == Life::Alive);
    let mut text = format!("# TYPE aeron_up gauge\naeron_up {up}\n");
    for (name, lines) in families {
        // Writing to a `String` cannot fail.
        let _ = writeln!(text, "# TYPE {name} untyped");
        for line in lines {
            let _ = writeln!(text, "{name}{line}");
        }
    }
    text
}

/// Returns the text from which a counter's metric name is derived, and its Prometheus labels. The
/// name comes from the counter's type, because counter labels contain versions and thresholds.
fn series(counter: &Reading) -> (&'static str, String) {
    let Reading { id, type_id, .. } = *counter;
    let system = SystemCounter::ALL.iter().find(|it| it.id() == id);
    if let Some(system) = system.filter(|_| type_id == type_id::SYSTEM) {
        return (system.label(), String::new());
    }
    let labels = match counter.stream() {
        Some(key) => format!(
            r#"registration_id="{}",session_id="{}",stream_id="{}",channel="{}""#,
            key.registration_id,
            key.session_id,
            key.stream_id,
            escaped(counter.channel())
        ),
        None => format!(r#"type_id="{type_id}",label="{}""#, escaped(&counter.label)),
    };
    let known = COUNTER_TYPES.iter().find(|(known, _)| *known == type_id);
    let words = match type_id {
        // The CUBIC round-trip time and window counters share a type id.
        type_id::PER_IMAGE if counter.label.starts_with("rcv-cc-cubic-rtt") => "rcv-cc-cubic-rtt",
        type_id::PER_IMAGE if counter.label.starts_with("rcv-cc-cubic-wnd") => "rcv-cc-cubic-wnd",
        _ => known.map_or("counter", |(_, words)| words),
    };
    (words, format!(r#"{{id="{id}",{labels}}}"#))
}

fn name(words: &str) -> String {
    let words = words.split_once(',').map_or(words, |(first, _)| first);
    let words = words.replace(|it: char| !it.is_ascii_alphanumeric(), "_");
    format!("aeron_{}", words.to_ascii_lowercase())
}

/// Escapes a label value. Most control characters are replaced with spaces, because the format has
/// an escape only for the line feed.
fn escaped(text: &str) -> String {
    printable::lines(text)
        .replace('\\', r"\\")
        .replace('"', r#"\""#)
        .replace('\n', r"\n")
}
