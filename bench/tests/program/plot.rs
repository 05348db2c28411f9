//! Measures made-up services with the library `load`, and draws its results with `taranis-bench plot`.

use std::{fs, time::Duration};

use taranis_bench::load::{Schedule, Sweep};
use taranis_runtime::testing::FreshDir;

use crate::{bench, refusals::refused, text};

fn schedule(rate: u64) -> Schedule {
    Schedule::new(rate, Duration::ZERO, Duration::from_millis(20))
}

/// Measures a service that answers at once, but rejects the request 1 and loses the request `lost`.
/// Returns the folder with the results.
fn measure(fresh: &FreshDir, name: &str, rates: &[u64], lost: u64) -> String {
    let (mut sweep, mut next) = (Sweep::with_folder(fresh.join(name)).unwrap(), 0);
    for rate in rates {
        let (mut recorder, first) = (sweep.begin(schedule(*rate)).unwrap(), next);
        while !recorder.try_end(Duration::ZERO) {
            let Some(number) = recorder.due() else {
                continue;
            };
            assert_eq!(number, next, "the numbers go on across rates");
            next += 1;
            recorder.on_sent();
            match number {
                1 => recorder.on_rejection(number),
                _ if number == lost => recorder.on_response(first.wrapping_sub(1)),
                _ => recorder.on_response(number),
            }
        }
        let result = sweep.finish(recorder).unwrap();
        let [rejected, lost] = [1, lost].map(|it| u64::from((first..next).contains(&it)));
        assert_eq!(
            [result.answered(), result.rejected(), result.lost()],
            [next - first - rejected - lost, rejected, lost]
        );
        assert_eq!(result.latencies().histogram().len(), rate / 50);
        assert!(lost == 0 || !result.is_sustained());
    }
    assert_eq!(sweep.table().lines().count(), 1 + rates.len());
    fresh.join(name).display().to_string()
}

#[test]
fn a_sweep_refuses_a_schedule_that_it_cannot_follow() {
    let mut sweep = Sweep::new();
    let interrupted = sweep.begin(schedule(100)).unwrap();
    assert!(!sweep.finish(interrupted).unwrap().is_sustained());
    for (schedule, expected) in [
        (schedule(0), "rate 0: expected 1 to 100,000,000"),
        (schedule(5).with_burst(0), "its burst is 0; expected 1 to"),
        (schedule(100), "it is given twice"),
        (Schedule::new(5, Duration::MAX, Duration::MAX), "a week"),
        (Schedule::new(5, Duration::ZERO, Duration::ZERO), "is due"),
    ] {
        let error = sweep.begin(schedule).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn several_runs_are_drawn_by_rate_or_by_percentile() {
    let fresh = FreshDir::on_disk("plot");
    let before = measure(&fresh, "a=b", &[5_000, 10_000], 150);
    let after = measure(&fresh, "after", &[10_000], u64::MAX);
    let (labelled, out) = (format!("<new>\x1b={after}"), fresh.join("chart.svg"));
    let draw = |arguments: &[&str], expected: &[&str]| {
        let output = bench(&[&["plot", "--out", out.to_str().unwrap()], arguments].concat());
        assert!(output.status.success(), "{}", text(&output.stderr));
        let svg = fs::read_to_string(&out).unwrap();
        let has = |label: &&str| svg.lines().any(|line| line == *label);
        assert!(expected.iter().all(has) && !svg.contains("NaN"), "{svg}");
    };
    let by_rate = ["a=b p50", "a=b p99.9", "&lt;new&gt;  p99", "not sustained"];
    draw(&[&before, &labelled], &by_rate);
    let title = "Latency at 10,000 messages per second";
    draw(
        &[&before, &after, "--rate=10000"],
        &[title, "a=b (not sustained)"],
    );
    draw(&[&after], &[title, "percentile"]);
    let [one, other] =
        ["one/x/after", "other/x/after"].map(|it| measure(&fresh, it, &[5_000], u64::MAX));
    draw(
        &[&one, &other, &before],
        &["one/x/after p50", "other/x/after p50", "a=b p50"],
    );
}

#[test]
fn runs_that_cannot_be_drawn_are_refused_by_name() {
    let fresh = FreshDir::on_disk("plot-refusals");
    let run = measure(&fresh, "run", &[500, 1_000], u64::MAX);
    let out = fresh.join("chart.svg");
    let refused = |arguments: &[&str], expected| {
        let plot = ["plot", "--out", out.to_str().unwrap()];
        refused(&[&plot, arguments].concat(), expected);
    };
    refused(
        &[&run, "--rate=7"],
        "`run` lacks it; expected one of 500, 1000",
    );
    refused(&[&run, "--rate=500"], "has 10 latencies at the rate 500");
    refused(&[&run, &run], "an earlier run has the label `run` too");
    refused(&[&format!("={run}")], "with a label of 1 to 32 characters");
    refused(&[run.as_str(); 7], "expected at most 6");
    refused(&[&format!("{run}/none")], "expected a folder that `load");
    refused(&[fresh.path().to_str().unwrap()], "it has no rate-N.hlog");
    fs::write(fresh.join("run/rate-9.hlog"), "#\n0,1,2,HISTFAAA\n").unwrap();
    refused(&[&run], "rate-9.hlog: line 2 is damaged");
    assert!(!out.exists());
    let png = out.with_extension("png");
    crate::refusals::refused(
        &["plot", &run, "--out", png.to_str().unwrap()],
        "expected a name that ends in .svg",
    );
}
