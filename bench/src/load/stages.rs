//! Reads the members' histograms of the stages of a commit from `/metrics`, before and after the
//! measurement of a rate.

use std::{
    collections::BTreeMap,
    fmt::Write as _,
    io::{self, ErrorKind, Read as _, Write as _},
    net::{TcpStream, ToSocketAddrs as _},
    sync::mpsc::{self, RecvTimeoutError, Sender},
    thread::{self, JoinHandle},
    time::Duration,
};

use taranis_cluster::{
    admin::output::{grouped, time},
    cli::remote::parse_endpoint,
    node::metrics::stages::{StageId, StageTimes},
};

use crate::error::BenchError;

/// The timeout for a connection, and for each read from it.
const TIMEOUT: Duration = Duration::from_secs(3);
const RESPONSE_MAX: u64 = 256 << 20;

type Histograms = BTreeMap<StageId, StageTimes>;

/// Parses a member's `process.metrics_endpoint`, which may be written as its URL.
pub(super) fn endpoint(text: &str) -> Result<String, &'static str> {
    let text = text.strip_prefix("http://").unwrap_or(text);
    parse_endpoint(text.trim_end_matches("/metrics").trim_end_matches('/'))
}

/// Fails unless every endpoint serves the histograms.
pub(super) fn check(endpoints: &[String]) -> Result<(), BenchError> {
    let mut all = endpoints.iter();
    all.try_for_each(|it| scrape(it).map(drop).map_err(BenchError::Failed))
}

fn scrape(endpoint: &str) -> Result<Histograms, String> {
    let fault = match get_metrics(endpoint).map(|text| StageTimes::of_metrics(&text)) {
        Ok(histograms) if !histograms.is_empty() => return Ok(histograms),
        Ok(_) => "it has no stages; expected a member with tuning.stage_histograms".to_owned(),
        Err(error) => format!("{error}; expected a member's process.metrics_endpoint"),
    };
    Err(format!("--metrics {endpoint}: {fault}"))
}

fn get_metrics(endpoint: &str) -> io::Result<String> {
    let mut connected = Err(ErrorKind::AddrNotAvailable.into());
    for address in endpoint.to_socket_addrs()? {
        connected = connected.or_else(|_| TcpStream::connect_timeout(&address, TIMEOUT));
    }
    let (mut socket, mut response) = (connected?, String::new());
    socket.set_read_timeout(Some(TIMEOUT))?;
    socket.write_all(format!("GET /metrics HTTP/1.0\r\nHost: {endpoint}\r\n\r\n").as_bytes())?;
    match socket.take(RESPONSE_MAX).read_to_string(&mut response) {
        Err(error) if error.kind() == ErrorKind::WouldBlock => Err(ErrorKind::TimedOut.into()),
        read => read.map(|_| response),
    }
}

/// A thread for each member, so that one that is down delays neither the others nor the load.
pub(super) struct StageWatch {
    /// Each thread takes its second reading when its sender is dropped.
    senders: Vec<Sender<()>>,
    threads: Vec<JoinHandle<Result<Histograms, String>>>,
}

impl StageWatch {
    /// Takes the first readings after `delay_ns`.
    pub(super) fn start(endpoints: &[String], delay_ns: u64) -> Result<Self, BenchError> {
        let (mut senders, mut threads) = (Vec::new(), Vec::new());
        for endpoint in endpoints {
            let (endpoint, (sender, end)) = (endpoint.clone(), mpsc::channel());
            let watch = move || {
                let delay = Duration::from_nanos(delay_ns);
                if end.recv_timeout(delay) != Err(RecvTimeoutError::Timeout) {
                    return Ok(Histograms::new());
                }
                let before = scrape(&endpoint)?;
                _ = end.recv();
                let mut added = scrape(&endpoint)?;
                for (id, times) in &mut added {
                    *times = before.get(id).map_or(*times, |it| times.since(it));
                }
                Ok(added)
            };
            let thread = thread::Builder::new().name("stages".into()).spawn(watch);
            threads.push(thread.map_err(BenchError::system("thread"))?);
            senders.push(sender);
        }
        Ok(Self { senders, threads })
    }

    /// Begins the second readings.
    pub(super) fn stop(&mut self) {
        self.senders.clear();
    }

    pub(super) fn is_finished(&self) -> bool {
        self.threads.iter().all(JoinHandle::is_finished)
    }

    /// Returns what the members have sampled, and passes to `on_fault` why one could not be read.
    pub(super) fn finish(mut self, mut on_fault: impl FnMut(&str)) -> Stages {
        self.stop();
        let mut all = Histograms::new();
        for read in self.threads.into_iter().flat_map(JoinHandle::join) {
            match read {
                Ok(histograms) => all.extend(histograms),
                Err(why) => on_fault(&why),
            }
        }
        Stages::of(all)
    }
}

/// The stages during one rate, added up over the members that have led.
pub(super) struct Stages(Histograms);

impl Stages {
    fn of(members: Histograms) -> Self {
        let mut sums = Histograms::new();
        for (mut id, times) in members {
            id.member_id = 0;
            sums.entry(id).or_default().add(&times);
        }
        Self(sums)
    }
}

/// Returns a table with a row for each rate and stage, or nothing if there are none.
pub(super) fn table(rates: &[(u64, Stages)]) -> String {
    let ids = || rates.iter().flat_map(|(_, stages)| stages.0.keys());
    let Some(first) = ids().next() else {
        return String::new();
    };
    // A driver may serve several clusters.
    let names_clusters = ids().any(|it| it.cluster_id != first.cluster_id);
    let mut text =
        "\nStages of a commit on the leader, from at most one sample per millisecond:\n\n"
            .to_owned();
    let mut row = |[rate, stage, samples]: [&str; 3], times: &[String], note: &str| {
        // Writing to a `String` cannot fail.
        let _ = write!(text, "{rate:>11} {stage:>13} {samples:>11}");
        times.iter().for_each(|it| _ = write!(text, " {it:>9}"));
        let _ = writeln!(text, "{note}");
    };
    let titles = ["p50", "p99", "p99.9", "max", "mean"].map(str::to_owned);
    row(["rate", "stage", "samples"], &titles, "");
    for (rate, stages) in rates {
        for (id, times) in &stages.0 {
            let bound = |quantile| times.bound_ns(quantile).map(StageTimes::bound_text);
            let figures = [0.5, 0.99, 0.999, 1.0].map(bound).into_iter();
            let figures = figures.chain([times.mean_ns().map(time)]);
            let figures: Vec<_> = figures.map(|it| it.unwrap_or_else(|| "-".into())).collect();
            let cluster = names_clusters.then(|| format!("  cluster {}", id.cluster_id));
            let [rate, samples] = [*rate, times.samples()].map(grouped);
            row(
                [&rate, id.name(), &samples],
                &figures,
                &cluster.unwrap_or_default(),
            );
        }
    }
    text + "\n"
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rows(series: &[(i32, i32, &str)]) -> Vec<String> {
        let lines = |(cluster, member, bound): &(i32, i32, &str)| {
            let labels = format!(r#"cluster_id="{cluster}",member_id="{member}",stage="quorum""#);
            format!(
                "taranis_cluster_stage_seconds_sum{{{labels}}} 0.002\n\
                 taranis_cluster_stage_seconds_bucket{{le=\"{bound}\",{labels}}} 10\n"
            )
        };
        let text: String = series.iter().map(lines).collect();
        let table = table(&[(1_000, Stages::of(StageTimes::of_metrics(&text)))]);
        let words = |line: &str| line.split_whitespace().collect::<Vec<_>>().join(" ");
        table.trim().lines().skip(3).map(words).collect()
    }

    #[test]
    fn the_leaders_of_one_cluster_are_added_up_and_clusters_are_kept_apart() {
        assert_eq!(
            rows(&[(0, 0, "0.0001"), (0, 2, "0.0005")]),
            ["1,000 quorum 20 <100 us <500 us <500 us <500 us 200 us"]
        );
        let apart = rows(&[(0, 0, "0.0001"), (4, 0, "0.0005")]);
        assert!(apart[0].ends_with("<100 us 200 us cluster 0"), "{apart:?}");
        assert!(apart[1].ends_with("<500 us 200 us cluster 4"), "{apart:?}");
        assert_eq!(table(&[(1, Stages::of(Histograms::new()))]), "");
    }

    #[test]
    fn an_endpoint_may_be_the_url_that_curl_takes() {
        for text in ["a:9404", "http://a:9404/", "http://a:9404/metrics"] {
            assert_eq!(endpoint(text).unwrap(), "a:9404");
        }
        assert!(endpoint("a").is_err());
    }
}
