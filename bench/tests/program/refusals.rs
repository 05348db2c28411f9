//! Tests that invalid arguments exit with status 2. One line names the error and the allowed
//! values, and another gives a hint.

use crate::{bench, text};

pub(crate) fn refused(arguments: &[&str], expected: &str) {
    let output = bench(arguments);
    let complaint = text(&output.stderr);
    assert_eq!(output.status.code(), Some(2), "{arguments:?}: {complaint}");
    let faults = complaint.lines().filter(|line| !line.starts_with("try: "));
    assert_eq!(faults.count(), 1, "{complaint}");
    assert!(complaint.contains(expected), "{complaint}");
    assert!(output.stdout.is_empty());
}

#[test]
fn invalid_flags_are_reported_with_the_allowed_values() {
    refused(&[], "[subcommands: rtt, throughput, compare");
    refused(&["compare", "udp"], "udp: expected one of udp-1344, ");
    refused(&["compare", "--set", "driver.mtu_lenght=8k"], "mtu_length");
    refused(&["compare", "--set", "mtu"], "section.key=value");
    refused(
        &["compare", "--baseline", "/bin/echo"],
        "expected a `taranis` binary",
    );
    refused(&["rtt", "--chanel", "udp"], "\ntry: --channel\n");
    refused(&["rtt", "--channel", "tcp"], "[possible values: ipc, udp]");
    refused(&["rtt", "--idle", "nap"], "busy-spin");
    refused(&["rtt", "--size", "15"], "expected 16 to 60,000");
    refused(&["rtt", "--rate", "0"], "expected 1 to 10,000,000");
    refused(&["rtt", "--warmup", "0"], "expected 1 to 1,000,000,000");
    refused(
        &["rtt", "--cores", "1,1"],
        "expected two different core numbers, such as 2,3",
    );
    refused(
        &["rtt", "--cores", "0,9999"],
        "--cores: core 9999 is not available; this process may run on cores",
    );
}

#[test]
fn a_load_that_could_measure_nothing_is_refused() {
    refused(
        &["load", "--duration", "10"],
        "with its unit, such as 500ms",
    );
    refused(&["load", "--duration", "0"], "no message is due");
    refused(
        &["load", "--rate", "1", "--burst", "99"],
        "no message is due",
    );
    refused(&["load", "--rate", "5,6,5"], "--rate 5: it is given twice");
    refused(&["load", "--endpoints", "nowhere"], "HOST:PORT");
    refused(&["load", "--core", "9999"], "one of this process's cores");
    refused(&["load", "--hex"], "--requests");
    refused(
        &["load", "--requests=x", "--size=32"],
        "cannot be used with",
    );
    refused(&["load", "--requests=/dev/null"], "it has no request");
    refused(&["load", "--requests=/"], "expected a readable file");
}

#[test]
fn round_trip_flags_are_refused_for_throughput() {
    refused(&["throughput", "--rate", "5"], "'--rate'");
    refused(&["throughput", "--hgrm", "x"], "'--hgrm'");
}

#[test]
fn help_is_no_error() {
    let help = bench(&["rtt", "--help"]);
    assert_eq!(help.status.code(), Some(0));
    assert!(text(&help.stdout).contains("--hgrm <FILE>"));
}

#[test]
fn a_file_that_cannot_be_written_is_a_failure_and_named() {
    let file = "/nowhere/at/all.json";
    for flag in ["--json", "--hgrm"] {
        let output = bench(&["rtt", "--messages", "100", flag, file]);
        assert_eq!(output.status.code(), Some(1));
        // The error is reported before anything is measured.
        let complaint = text(&output.stderr);
        assert!(
            complaint.starts_with("taranis-bench: /nowhere"),
            "{complaint}"
        );
    }
}
