//! Test peers: Java programs that run Aeron and communicate with a test over their standard
//! streams.
//!
//! The protocol is line-based text. A peer prints `READY …` once it accepts commands, and then
//! answers each one. It exits when its standard input closes, so it also exits if the test dies.
//! Its standard error is captured and included in error messages.
//!
//! ```no_run
//! use std::time::Duration;
//! use taranis_runtime::testing::peer::Peer;
//!
//! let Some(mut driver) = Peer::java("tests/peers/Driver.java", &["/dev/shm/taranis-test"]) else {
//!     return Ok(()); // Java is missing, as reported on standard error
//! };
//! driver.ready(Duration::from_secs(30))?;
//! driver.send("counters")?;
//! let counters = driver.line(Duration::from_secs(5))?;
//! # Ok::<(), taranis_runtime::testing::peer::PeerError>(())
//! ```
//!
//! Java is `$JAVA_HOME/bin/java` or `java`. Aeron is the jar that `TARANIS_AERON_JAR` names, else
//! the release that `TARANIS_AERON_VERSION` names, else the newest release in the local Maven
//! repository or in `target/aeron`. If Java or Aeron is missing, a test is skipped and prints the
//! reason; with `TARANIS_REQUIRE_PEERS=1` it fails instead.
#![expect(
    clippy::disallowed_methods,
    reason = "test peers are real processes, use real time and are located by environment variables"
)]

mod classes;
mod installation;
mod java;

use std::collections::VecDeque;
use std::io::{self, BufRead as _, BufReader, Read, Write as _};
use std::path::Path;
use std::process::{Child, ChildStdin, Command, ExitStatus, Stdio};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::thread;
use std::time::{Duration, Instant};

pub use installation::{aeron_is_at_least, needs_aeron};
pub use java::Java;

use super::free_ports;

/// The prefix of the line that a peer prints once it accepts commands.
pub(crate) const READY: &str = "READY";

/// How long to wait for a program to exit after its standard output closes.
const EXIT_TIMEOUT: Duration = Duration::from_secs(5);

/// How many ports are reserved for a Java program.
const PORTS: usize = 15;

/// How many lines of standard error are kept.
const STDERR_LINES_MAX: usize = 200;

/// A running peer process. Dropping this kills the process and waits for it to exit.
#[derive(Debug)]
pub struct Peer {
    name: String,
    child: Child,
    input: Option<ChildStdin>,
    events: Receiver<Event>,
    complaints: VecDeque<String>,
    last_line: String,
}

/// Why a conversation with a peer failed. The text ends with what the peer wrote to standard error.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum PeerError {
    /// The peer printed no line before the timeout.
    #[error("{name} printed nothing for {waited:?}; its last line was {last_line:?}\n{complaints}")]
    Silent {
        /// The name of the program.
        name: String,
        /// The timeout.
        waited: Duration,
        /// The last line that the peer printed.
        last_line: String,
        /// The peer's standard error output.
        complaints: String,
    },
    /// The peer exited or closed its output.
    #[error("{name} ended ({status}); its last line was {last_line:?}\n{complaints}")]
    Ended {
        /// The name of the program.
        name: String,
        /// The peer's exit status.
        status: String,
        /// The last line that the peer printed.
        last_line: String,
        /// The peer's standard error output.
        complaints: String,
    },
    /// The peer's first line was not `READY …`.
    #[error("{name}: expected a line that begins with {READY}, got {line:?}\n{complaints}")]
    NotReady {
        /// The name of the program.
        name: String,
        /// The line that the peer printed instead of `READY`.
        line: String,
        /// The peer's standard error output.
        complaints: String,
    },
    /// Starting, reading from, writing to or waiting for the peer failed.
    #[error("{name}: {error}")]
    Io {
        /// The name of the program.
        name: String,
        /// The underlying I/O error.
        error: io::Error,
    },
}

enum Event {
    Line(String),
    StderrLine(String),
    LinesEnded,
}

impl Peer {
    /// Starts a Java program with arguments. This is a shorthand for [`Java`].
    ///
    /// The system property `free.ports` lists UDP ports that are reserved for the program,
    /// separated by commas. They suffice for three members.
    pub fn java(program: impl AsRef<Path>, arguments: &[&str]) -> Option<Self> {
        let ports: Vec<_> = free_ports(PORTS).iter().map(u16::to_string).collect();
        let java = Java::new(program).option(format!("-Dfree.ports={}", ports.join(",")));
        arguments
            .iter()
            .fold(java, |java, argument| java.argument(*argument))
            .start()
    }

    /// Starts any program that follows this module's line protocol.
    pub fn start(name: impl Into<String>, mut command: Command) -> Result<Self, PeerError> {
        let name = name.into();
        let started = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn();
        let mut child = started.map_err(|error| PeerError::Io {
            name: name.clone(),
            error,
        })?;
        let (sender, events) = mpsc::channel();
        if let Some(output) = child.stdout.take() {
            let sender = sender.clone();
            thread::spawn(move || {
                forward(output, &sender, Event::Line);
                // The receiver is gone if the peer has been dropped.
                let _ = sender.send(Event::LinesEnded);
            });
        }
        if let Some(errors) = child.stderr.take() {
            thread::spawn(move || forward(errors, &sender, Event::StderrLine));
        }
        Ok(Self {
            name,
            input: child.stdin.take(),
            child,
            events,
            complaints: VecDeque::new(),
            last_line: String::new(),
        })
    }

    /// Waits for the first line, which must begin with `READY`, and returns the rest of it.
    pub fn ready(&mut self, within: Duration) -> Result<String, PeerError> {
        let line = self.line(within)?;
        match line.strip_prefix(READY) {
            Some(rest) => Ok(rest.trim().to_owned()),
            None => Err(PeerError::NotReady {
                name: self.name.clone(),
                line,
                complaints: self.complaints(),
            }),
        }
    }

    /// Waits for the next line.
    pub fn line(&mut self, within: Duration) -> Result<String, PeerError> {
        let started = Instant::now();
        loop {
            let left = within.saturating_sub(started.elapsed());
            match self.events.recv_timeout(left) {
                Ok(Event::Line(line)) => {
                    self.last_line.clone_from(&line);
                    return Ok(line);
                }
                Ok(Event::StderrLine(line)) => self.keep(line),
                Ok(Event::LinesEnded) | Err(RecvTimeoutError::Disconnected) => {
                    return Err(self.ended());
                }
                Err(RecvTimeoutError::Timeout) => {
                    return Err(PeerError::Silent {
                        name: self.name.clone(),
                        waited: within,
                        last_line: self.last_line.clone(),
                        complaints: self.complaints(),
                    });
                }
            }
        }
    }

    /// Sends a line.
    pub fn send(&mut self, line: &str) -> Result<(), PeerError> {
        let Some(input) = &mut self.input else {
            return Err(self.ended());
        };
        let sent = writeln!(input, "{line}").and_then(|()| input.flush());
        sent.map_err(|error| PeerError::Io {
            name: self.name.clone(),
            error,
        })
    }

    /// Closes the peer's standard input, which asks it to exit, and waits until it has.
    pub fn finish(mut self, within: Duration) -> Result<ExitStatus, PeerError> {
        self.input = None;
        let started = Instant::now();
        loop {
            match self.line(within.saturating_sub(started.elapsed())) {
                Ok(_) => {}
                Err(PeerError::Ended { .. }) => break,
                Err(error) => return Err(error),
            }
        }
        // The peer has closed its output, which a Java program does only by exiting.
        self.child.wait().map_err(|error| PeerError::Io {
            name: self.name.clone(),
            error,
        })
    }

    /// Kills the peer with SIGKILL, as in a crash, and waits for it to exit.
    pub fn kill(mut self) -> Result<ExitStatus, PeerError> {
        let killed = self.child.kill().and_then(|()| self.child.wait());
        killed.map_err(|error| PeerError::Io {
            name: self.name.clone(),
            error,
        })
    }

    /// The process id.
    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    fn ended(&mut self) -> PeerError {
        // The peer's output has closed, so it is about to exit. Wait for the rest of its standard
        // error and for its exit status.
        let started = Instant::now();
        while let Ok(event) = self.events.recv_timeout(EXIT_TIMEOUT) {
            if let Event::StderrLine(line) = event {
                self.keep(line);
            }
        }
        let status = loop {
            match self.child.try_wait() {
                Ok(Some(status)) => break status.to_string(),
                Ok(None) if started.elapsed() < EXIT_TIMEOUT => thread::yield_now(),
                Ok(None) => break "still running, but its output is closed".to_owned(),
                Err(error) => break error.to_string(),
            }
        };
        PeerError::Ended {
            name: self.name.clone(),
            status,
            last_line: self.last_line.clone(),
            complaints: self.complaints(),
        }
    }

    fn keep(&mut self, complaint: String) {
        if self.complaints.len() == STDERR_LINES_MAX {
            self.complaints.pop_front();
        }
        self.complaints.push_back(complaint);
    }

    fn complaints(&mut self) -> String {
        self.complaints.make_contiguous().join("\n")
    }
}

impl Drop for Peer {
    fn drop(&mut self) {
        // Errors are ignored, because the process may already have exited.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn forward(stream: impl Read, events: &Sender<Event>, wrap: fn(String) -> Event) {
    for line in BufReader::new(stream).lines() {
        let Ok(line) = line else { return };
        if events.send(wrap(line)).is_err() {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SOON: Duration = Duration::from_secs(20);

    fn shell(script: &str) -> Peer {
        let mut command = Command::new("sh");
        command.args(["-c", script]);
        Peer::start("sh", command).unwrap()
    }

    #[test]
    fn a_peer_answers_line_by_line_and_ends_with_its_input() {
        let mut peer = shell("echo READY for more; while read x; do echo \"got $x\"; done; exit 3");
        assert_eq!(peer.ready(SOON).unwrap(), "for more");
        peer.send("one").unwrap();
        peer.send("two").unwrap();
        assert_eq!(peer.line(SOON).unwrap(), "got one");
        assert_eq!(peer.line(SOON).unwrap(), "got two");
        assert_eq!(peer.finish(SOON).unwrap().code(), Some(3));
    }

    #[test]
    fn an_early_end_is_reported_with_what_was_written_to_standard_error() {
        let mut peer = shell("echo last words; echo a complaint >&2; exit 4");
        assert_eq!(peer.line(SOON).unwrap(), "last words");
        let text = peer.line(SOON).unwrap_err().to_string();
        assert!(text.contains("last words"), "{text}");
        assert!(text.contains("a complaint"), "{text}");
        assert!(text.contains("exit status: 4"), "{text}");
    }

    #[test]
    fn a_silent_peer_times_out_and_is_killed() {
        let mut peer = shell("echo READY; read forever");
        peer.ready(SOON).unwrap();
        let silent = peer.line(Duration::from_millis(1)).unwrap_err();
        assert!(matches!(silent, PeerError::Silent { .. }), "{silent}");
        assert!(!peer.kill().unwrap().success());
    }

    #[test]
    fn a_first_line_that_is_not_ready_is_an_error() {
        let mut peer = shell("echo hello; read forever");
        let error = peer.ready(SOON).unwrap_err();
        assert!(matches!(error, PeerError::NotReady { .. }), "{error}");
    }
}
