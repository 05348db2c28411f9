//! The report of a benchmark run, as text, JSON, SVG and `.hgrm` files.

use std::{
    fmt::Write as _,
    path::{Path, PathBuf},
};

use taranis_cluster::{
    admin::output::{grouped, time},
    program::ResultFile,
};
use taranis_runtime::pin::Core;

use crate::{
    error::BenchError,
    hgrm,
    json::{self, Json},
    measured::{Allocated, Flow, Trips},
    picture::{self, Curve},
    round_trip::Plan,
    settings::{Channel, Program},
};

const NAME_WIDTH: usize = 36;

/// The results of a benchmark run.
#[derive(Clone, Debug)]
pub(crate) struct Report {
    pub(crate) program: Program,
    pub(crate) channel: Channel,
    pub(crate) plan: Plan,
    /// The name of the idle strategy.
    pub(crate) idle: String,
    /// The cores to which the two threads were pinned.
    pub(crate) cores: Option<[Core; 2]>,
    /// The driver's I/O backend, or `None` for an external driver.
    pub(crate) backend: Option<&'static str>,
    /// The measurement through the driver.
    pub(crate) run: Row,
    /// The baseline measurements, without a driver.
    pub(crate) floor: Vec<Row>,
    /// The allocations during the driver measurement. The baselines are not included.
    pub(crate) allocated: Allocated,
}

/// One line of the report.
#[derive(Clone, Debug)]
pub(crate) struct Row {
    /// The name of the measurement.
    pub(crate) name: String,
    /// The result of the measurement.
    pub(crate) measurement: Measurement,
}

impl Row {
    pub(crate) fn new(name: &str, measurement: Measurement) -> Self {
        let name = name.to_owned();
        Self { name, measurement }
    }

    /// Returns the name in lower case with `between` as the word separator, for file names and
    /// keys.
    fn slug(&self, between: &str) -> String {
        let words = self.name.split(|c: char| !c.is_ascii_alphanumeric());
        let words: Vec<_> = words.filter(|word| !word.is_empty()).collect();
        words.join(between).to_ascii_lowercase()
    }
}

/// The result of a measurement.
#[derive(Clone, Debug)]
pub(crate) enum Measurement {
    /// The latencies that `rtt` measured.
    Trips(Trips),
    /// The throughput that `throughput` measured.
    Flow(Flow),
}

const QUANTILES: [(&str, &str, f64); 4] = [
    ("p50", "p50", 0.5),
    ("p90", "p90", 0.9),
    ("p99", "p99", 0.99),
    ("p99.9", "p999", 0.999),
];

impl Measurement {
    /// Returns this result divided by the baseline's, by median latency or payload throughput.
    fn ratio_to(&self, floor: &Self) -> Option<f64> {
        let ratio = |over: f64, under: f64| (under > 0.0).then(|| over / under);
        match (self, floor) {
            (Self::Trips(run), Self::Trips(floor)) => {
                ratio(run.at(0.5) as f64, floor.at(0.5) as f64)
            }
            (Self::Flow(run), Self::Flow(floor)) => {
                ratio(run.bytes_per_second(), floor.bytes_per_second())
            }
            _ => None,
        }
    }

    /// Describes the ratio to the baseline in words.
    fn beside(&self, floor: &Self) -> String {
        let Some(ratio) = self.ratio_to(floor) else {
            return String::new();
        };
        let decimals = if ratio < 10.0 { 2 } else { 0 };
        match self {
            Self::Trips(_) => format!("   taranis takes {ratio:.decimals$} times that (p50)"),
            Self::Flow(_) => format!("   taranis carries {ratio:.decimals$} times that"),
        }
    }

    fn columns(&self) -> String {
        match self {
            Self::Trips(trips) => {
                let at = QUANTILES.iter().map(|(_, _, quantile)| trips.at(*quantile));
                at.chain([trips.max()])
                    .map(|ns| format!("{:>9}", time(ns)))
                    .collect()
            }
            Self::Flow(flow) => {
                let messages = grouped(flow.messages_per_second() as u64);
                let megabytes = flow.bytes_per_second() / 1e6;
                let elapsed = time(flow.elapsed_ns);
                format!("{messages:>12}{megabytes:>10.1}{elapsed:>9}")
            }
        }
    }

    /// Returns the members of the result's JSON object.
    fn json(&self) -> Vec<(&'static str, Json)> {
        match self {
            Self::Trips(trips) => {
                let at = QUANTILES.map(|(_, key, quantile)| (key, trips.at(quantile)));
                let more = [("max", trips.max()), ("count", trips.histogram().len())];
                let all = at.into_iter().chain(more);
                all.map(|(key, it)| (key, json::value(it))).collect()
            }
            Self::Flow(flow) => vec![
                ("messages_per_s", json::fixed(flow.messages_per_second(), 0)),
                ("bytes_per_s", json::fixed(flow.bytes_per_second(), 0)),
                ("elapsed_ns", json::value(flow.elapsed_ns)),
                ("count", json::value(flow.messages)),
            ],
        }
    }
}

impl Report {
    /// Returns whether the run passed, which requires that neither the sending nor the receiving
    /// thread allocated after the warm-up.
    pub(crate) fn holds(&self) -> bool {
        self.allocated.near == 0 && self.allocated.far == 0
    }

    /// Formats the report as a short text table.
    pub(crate) fn to_text(&self) -> String {
        let mut text = format!(
            "\n{}\n\n  {:NAME_WIDTH$}{}\n",
            self.headline(),
            "",
            self.heads()
        );
        let run = &self.run.measurement;
        // Writing to a `String` cannot fail.
        let _ = writeln!(text, "  {:NAME_WIDTH$}{}", self.run.name, run.columns());
        for Row { name, measurement } in &self.floor {
            let name = format!("floor: {name}");
            let (columns, beside) = (measurement.columns(), run.beside(measurement));
            let _ = writeln!(text, "  {name:NAME_WIDTH$}{columns}{beside}");
        }
        text.push_str(&picture::text("  Latency distribution", self.curves()));
        let Allocated { near, far, others } = self.allocated;
        let _ = writeln!(
            text,
            "\n  allocations on the way from publication to subscription: {} (the limit is 0; elsewhere {others})",
            near + far
        );
        text
    }

    /// Draws the latency percentiles of the run and its baselines. Returns `None` if there are too
    /// few round trips.
    pub(crate) fn to_svg(&self) -> Option<String> {
        picture::svg(self.headline().lines().next()?, self.curves())
    }

    fn curves(&self) -> Vec<Curve<'_>> {
        let rows = [&self.run].into_iter().chain(&self.floor);
        rows.filter_map(|row| match &row.measurement {
            Measurement::Trips(trips) => Some((row.name.as_str(), trips.histogram().clone())),
            Measurement::Flow(_) => None,
        })
        .collect()
    }

    fn headline(&self) -> String {
        let (what, pace) = match self.program {
            Program::Throughput => ("Throughput", "at the maximum rate".to_owned()),
            Program::RoundTrip { rate: None } => ("Round trips", "one after another".to_owned()),
            Program::RoundTrip { rate: Some(rate) } => {
                let rate = grouped(rate);
                let pace = format!("{rate} a second, each timed from when it was due");
                ("Round trips", pace)
            }
        };
        let cores = self.cores.map_or_else(
            || "not pinned".to_owned(),
            |[near, far]| format!("cores {} and {}", near.0, far.0),
        );
        let backend = self.backend.unwrap_or("the driver's own");
        let channel = self.channel.name().to_ascii_uppercase();
        let messages = grouped(self.plan.messages);
        let size = grouped(self.plan.size as u64);
        let idle = &self.idle;
        format!(
            "{what} over {channel}: {messages} messages of {size} bytes, {pace}\n  {cores}; idle strategy {idle}; I/O {backend}"
        )
    }

    fn heads(&self) -> String {
        match self.program {
            Program::RoundTrip { .. } => {
                let heads = QUANTILES.iter().map(|(head, _, _)| *head).chain(["max"]);
                heads.map(|head| format!("{head:>9}")).collect()
            }
            Program::Throughput => format!("{:>12}{:>10}{:>9}", "messages/s", "MB/s", "time"),
        }
    }

    /// Formats the report as one line of JSON. Times are in nanoseconds.
    pub(crate) fn to_json(&self) -> String {
        let cores = self.cores.map(|cores| cores.map(|core| core.0));
        let floor = self.floor.iter().map(|row| self.floor_json(row));
        let Allocated { near, far, others } = self.allocated;
        let allocations = [("near", near), ("far", far), ("others", others)];
        let allocations = allocations.map(|(key, count)| (key, json::value(count)));
        let all = json::object([
            ("program", json::value(self.program.name())),
            ("channel", json::value(self.channel.name())),
            ("messages", json::value(self.plan.messages)),
            ("warmup", json::value(self.plan.warmup)),
            ("size", json::value(self.plan.size)),
            ("rate", json::value(self.program.rate())),
            ("idle", json::value(&self.idle)),
            ("cores", json::value(cores)),
            ("io", json::value(self.backend)),
            ("run", json::object(self.run.measurement.json())),
            ("floor", json::object(floor)),
            ("allocations", json::object(allocations)),
        ]);
        format!("{all}\n")
    }

    fn floor_json(&self, row: &Row) -> (String, Json) {
        let ratio = self.run.measurement.ratio_to(&row.measurement);
        let mut members = row.measurement.json();
        members.push(("ratio", json::fixed(ratio, 3)));
        (row.slug("_"), json::object(members))
    }

    /// Writes the run's latency distribution to `file`, and each baseline's to a file next to it.
    ///
    /// # Errors
    /// Returns [`BenchError::System`] with the path of a file that cannot be written.
    pub(crate) fn write_hgrm(&self, file: &Path) -> Result<(), BenchError> {
        let floors = self.floor.iter();
        let floors = floors.map(|row| (row, beside(file, &format!("floor-{}", row.slug("-")))));
        for (row, path) in [(&self.run, file.to_owned())].into_iter().chain(floors) {
            if let Measurement::Trips(trips) = &row.measurement {
                write_file(&path, &hgrm::text(trips.histogram()))?;
            }
        }
        Ok(())
    }
}

/// Checks that a file for results can be written.
pub(crate) fn prepare_file(path: &Path) -> Result<ResultFile, BenchError> {
    ResultFile::prepare(path).map_err(BenchError::system(path.display().to_string()))
}

/// Replaces a file, so that a reader never sees a part of it.
pub(crate) fn write_file(path: &Path, text: &str) -> Result<(), BenchError> {
    let written = prepare_file(path)?.write(text);
    written.map_err(BenchError::system(path.display().to_string()))
}

/// Inserts `what` before the extension: `rtt.hgrm` and `floor-x` give `rtt.floor-x.hgrm`.
fn beside(file: &Path, what: &str) -> PathBuf {
    let extension = file.extension().map_or_else(
        || what.to_owned(),
        |extension| format!("{what}.{}", extension.to_string_lossy()),
    );
    file.with_extension(extension)
}

#[cfg(test)]
mod tests {
    use super::*;

    const ROUND_TRIP: Program = Program::RoundTrip { rate: None };

    fn trips(ns: u64) -> Measurement {
        let mut trips = Trips::new();
        trips.record(ns);
        Measurement::Trips(trips)
    }

    fn flow(bytes: u64) -> Measurement {
        Measurement::Flow(Flow {
            messages: 1_000,
            bytes,
            elapsed_ns: 1_000_000_000,
        })
    }

    fn report(program: Program, run: Measurement, floor: Measurement) -> Report {
        Report {
            program,
            channel: Channel::Udp,
            plan: Plan::new(100, 1_000, 32, None),
            idle: "yield".to_owned(),
            cores: Some([Core(0), Core(3)]),
            backend: Some("plain"),
            run: Row::new("taranis udp", run),
            floor: vec![Row::new("UDP socket", floor)],
            allocated: Allocated {
                near: 0,
                far: 0,
                others: 7,
            },
        }
    }

    #[test]
    fn round_trips_are_compared_with_the_floor_by_their_medians() {
        let report = report(ROUND_TRIP, trips(1_000), trips(500));
        let text = report.to_text();
        let floor = text
            .lines()
            .find(|line| line.trim_start().starts_with("floor: UDP socket"))
            .unwrap();
        assert!(
            floor.ends_with("   taranis takes 2.00 times that (p50)"),
            "{text}"
        );
        assert!(text.contains("cores 0 and 3"));
        let one = |ns| format!("\"p50\":{ns},\"p90\":{ns},\"p99\":{ns},\"p999\":{ns},\"max\":{ns}");
        assert_eq!(
            report.to_json(),
            format!(
                "{{\"program\":\"rtt\",\"channel\":\"udp\",\"messages\":1000,\"warmup\":100,\"size\":32,\"rate\":null,\
                 \"idle\":\"yield\",\"cores\":[0,3],\"io\":\"plain\",\"run\":{{{},\"count\":1}},\
                 \"floor\":{{\"udp_socket\":{{{},\"count\":1,\"ratio\":2.000}}}},\
                 \"allocations\":{{\"near\":0,\"far\":0,\"others\":7}}}}\n",
                one(1_000),
                one(500)
            )
        );
    }

    #[test]
    fn throughput_is_compared_with_the_floor_by_payload() {
        let text = report(Program::Throughput, flow(5_000_000), flow(20_000_000)).to_text();
        assert!(text.contains("       1,000       5.0   1.00 s\n"), "{text}");
        assert!(
            text.contains("   taranis carries 0.25 times that\n"),
            "{text}"
        );
    }

    #[test]
    fn an_allocation_on_the_path_breaks_the_budget_and_one_elsewhere_does_not() {
        let mut report = report(ROUND_TRIP, trips(1), trips(1));
        assert!(report.holds());
        report.allocated.far = 1;
        assert!(!report.holds());
    }

    #[test]
    fn floor_files_are_named_after_the_file_of_the_run() {
        let at = |file: &str| beside(Path::new(file), "floor-x").display().to_string();
        assert_eq!(at("a/rtt.hgrm"), "a/rtt.floor-x.hgrm");
        assert_eq!(at("a/rtt"), "a/rtt.floor-x");
    }
}
