//! A capture, by `tcpdump`, of all UDP traffic between the hosts of a cluster.

use std::{
    fs,
    io::{BufRead as _, BufReader, Read as _},
    path::PathBuf,
    process::{Child, ChildStderr, Command, Stdio},
};

use taranis_runtime::{
    signals::{end_with_this_thread, terminate},
    testing::skip::left_out,
};

use crate::harness::Nodes;

/// The payload of the datagram that marks the end of a capture.
const END: &str = "end of the capture";
/// The lengths of the headers of the file and of each packet in it.
const FILE_HEADER: usize = 24;
const RECORD_HEADER: usize = 16;
/// The length of the Ethernet, IPv4 and UDP headers together.
const PACKET_HEADERS: usize = 14 + 20 + 8;

/// A running `tcpdump`. Dropping it kills the process.
pub(super) struct Capture {
    child: Child,
    report: BufReader<ChildStderr>,
    file: PathBuf,
}

/// Returns whether `tcpdump` is installed, and prints the reason if it is not.
pub(super) fn is_available() -> bool {
    let found = Command::new("tcpdump").arg("--version").output();
    (found.inspect_err(|error| left_out(&format!("there is no tcpdump: {error}")))).is_ok()
}

pub(super) fn contains(bytes: &[u8], part: &[u8]) -> bool {
    bytes.windows(part.len()).any(|window| window == part)
}

impl Capture {
    /// Returns once the capture has begun.
    pub(super) fn start(nodes: &Nodes) -> Self {
        let file = nodes.config(0).with_file_name("capture");
        let mut command = nodes.hosts().on_bridge("tcpdump");
        end_with_this_thread(&mut command);
        command.args("-i bridge -Z root -B 65536 -U -w - udp".split(' '));
        command.stdout(fs::File::create(&file).unwrap());
        let mut child = command.stderr(Stdio::piped()).spawn().unwrap();
        let report = BufReader::new(child.stderr.take().unwrap());
        let (mut capture, mut line) = (
            Self {
                child,
                report,
                file,
            },
            String::new(),
        );
        capture.report.read_line(&mut line).unwrap();
        assert!(line.contains("listening on bridge"), "{line}");
        capture
    }

    /// Ends the capture, and returns the payload of every packet. A segmented send may be one.
    pub(super) fn finish(mut self, nodes: &Nodes) -> Vec<Vec<u8>> {
        let send = format!("printf '{END}' > /dev/udp/{}/9", nodes.hosts().address(0));
        let mut shell = nodes.hosts().command(nodes.hosts().count() - 1, "bash");
        assert!(shell.args(["-c", &send]).status().unwrap().success());
        let payloads = nodes.until("the capture is complete", || self.read());
        terminate(&mut self.child).unwrap();
        let mut report = String::new();
        self.report.read_to_string(&mut report).unwrap();
        assert!(report.contains("\n0 packets dropped by kernel"), "{report}");
        payloads
    }

    /// Returns the payloads before the end mark, once that is in the file.
    fn read(&self) -> Option<Vec<Vec<u8>>> {
        let (file, mut payloads) = (fs::read(&self.file).unwrap(), Vec::new());
        let mut rest = file.get(FILE_HEADER..)?;
        loop {
            let (header, after) = rest.split_at_checked(RECORD_HEADER)?;
            let length = u32::from_ne_bytes(header[8..12].try_into().unwrap());
            let (packet, after) = after.split_at_checked(length as usize)?;
            if packet[PACKET_HEADERS..] == *END.as_bytes() {
                return Some(payloads);
            }
            payloads.push(packet[PACKET_HEADERS..].to_vec());
            rest = after;
        }
    }
}

impl Drop for Capture {
    fn drop(&mut self) {
        // The process may have ended already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
