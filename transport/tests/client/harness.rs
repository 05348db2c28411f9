//! A Java media driver to test against, and helpers that wait for conditions.

use std::path::PathBuf;

use taranis_runtime::{
    config::Nanos,
    testing::{FreshDir, TIMEOUT, peer::Peer},
};
use taranis_transport::client::{Client, Context, Handlers};

pub(crate) use taranis_runtime::testing::{until, wait_for};

/// A Java driver running in its own temporary directory.
pub(crate) struct JavaDriver {
    pub(crate) peer: Peer,
    pub(crate) dir: PathBuf,
    // Declared last, so that the directory is removed after the driver has ended.
    fresh: FreshDir,
}

impl JavaDriver {
    /// Starts a driver. If Java is not available, prints a notice and returns `None`.
    pub(crate) fn start(test: &str) -> Option<Self> {
        Self::start_with(test, &[])
    }

    pub(crate) fn start_with(test: &str, settings: &[&str]) -> Option<Self> {
        let fresh = FreshDir::in_shm(test);
        // The driver recreates this directory, and removes it when it closes.
        let dir = fresh.path().to_owned();
        let peer = start_peer(&dir, settings)?;
        Some(Self { peer, dir, fresh })
    }

    pub(crate) fn context(&self) -> Context {
        Context {
            idle_sleep: Nanos(1_000_000),
            ..Context::new(&self.dir)
        }
    }

    pub(crate) fn client(&self) -> Client {
        self.client_with(Handlers::default())
    }

    pub(crate) fn client_with(&self, handlers: Handlers) -> Client {
        Client::launch(self.context(), handlers).unwrap()
    }

    /// Sends a command to the driver process and returns the rest of the response line, which must
    /// start with `answer`.
    pub(crate) fn ask(&mut self, command: &str, answer: &str) -> String {
        self.peer.send(command).unwrap();
        self.answer(answer)
    }

    /// Kills the driver as in a crash, leaving its directory in place.
    pub(crate) fn kill(self) -> DeadDriver {
        self.peer.kill().unwrap();
        DeadDriver {
            dir: self.dir,
            fresh: self.fresh,
        }
    }

    /// Reads the driver's next output line, which must start with `answer`, and returns the rest of
    /// it.
    pub(crate) fn answer(&mut self, answer: &str) -> String {
        let line = self.peer.line(TIMEOUT * 3).unwrap();
        match line.strip_prefix(answer) {
            Some(rest) => rest.trim().to_owned(),
            None => panic!("expected a line that begins with {answer}, got {line:?}"),
        }
    }
}

/// The directory that a killed driver leaves behind.
pub(crate) struct DeadDriver {
    dir: PathBuf,
    fresh: FreshDir,
}

impl DeadDriver {
    /// Starts a new driver in the same directory.
    pub(crate) fn restart(self, settings: &[&str]) -> JavaDriver {
        let peer = start_peer(&self.dir, settings).expect("there was a driver before");
        JavaDriver {
            peer,
            dir: self.dir,
            fresh: self.fresh,
        }
    }
}

fn start_peer(dir: &std::path::Path, settings: &[&str]) -> Option<Peer> {
    let mut arguments = vec![dir.to_str().unwrap()];
    arguments.extend_from_slice(settings);
    let mut peer = Peer::java("tests/peers/DriverPeer.java", &arguments)?;
    peer.ready(TIMEOUT).unwrap();
    Some(peer)
}
