//! Tests of clusters of real processes whose drivers encrypt their traffic.

mod capture;
mod from_release;
mod library;
mod turning_on;

use std::{fs, path::PathBuf, process::Command};

use taranis_cluster::{
    client::{BlockingClient, ClusterClient},
    replay::{EventKind, RecordedLog},
};
use taranis_runtime::{
    io::OsSecrets,
    signals::end_with_this_thread,
    testing::{FreshDir, peer::Peer},
};
use taranis_transport::{counters::type_id, driver::encryption::PrivateKey};

use crate::{
    bidder::{ClientDriver, context},
    harness::{LONG_TIMEOUTS, Nodes, TIMEOUT, until},
    transfers::transfer,
    with_a_java_client::{BIDS, await_line, row},
};

const ALL: [usize; 3] = [0, 1, 2];
/// The names and groups of the keys. No trust file has the last one.
const DRIVERS: [(&str, &str); 6] = [
    ("member-0", "members"),
    ("member-1", "members"),
    ("member-2", "members"),
    ("client", "clients"),
    ("operator", "clients"),
    ("stranger", "clients"),
];

/// A directory with a key file for each of `DRIVERS`, and a trust file.
struct Keys(FreshDir);

impl Keys {
    fn new(test: &str) -> Self {
        let (keys, first) = (Self(FreshDir::on_disk(&format!("{test}-keys"))), generate());
        keys.trust(&[&first]);
        keys.install(&first);
        keys
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.join(name)
    }

    fn replace(&self, name: &str, bytes: &[u8]) {
        let new = self.path("new");
        OsSecrets::new().create_private(&new, bytes).unwrap();
        fs::rename(new, self.path(name)).unwrap();
    }

    fn trust(&self, sets: &[&[PrivateKey]]) {
        let keys = sets.iter().flat_map(|keys| &keys[..DRIVERS.len() - 1]);
        let lines: String = keys.map(|key| key.trust_line() + "\n").collect();
        self.replace("trusted", lines.as_bytes());
    }

    fn install(&self, keys: &[PrivateKey]) {
        for (key, (name, _)) in keys.iter().zip(DRIVERS) {
            self.replace(name, key.file_text().as_bytes());
        }
    }

    /// Returns the flags of a driver with this name.
    fn flags(&self, name: &str, mode: &str) -> Vec<String> {
        let [key, trusted] = [name, "trusted"].map(|it| self.path(it).display().to_string());
        let settings = [("mode", mode), ("key", &key), ("trusted", &trusted)];
        (settings.map(|(key, value)| format!("--set=encryption.{key}={value}"))).into()
    }

    fn start_node(&self, nodes: &mut Nodes, id: usize, mode: &str) {
        let mut command = nodes.command(id);
        command.env_clear().args(["--log-level", "info", "node"]);
        command.arg("--config").arg(nodes.config(id));
        command.args(self.flags(DRIVERS[id].0, mode));
        nodes.spawn(id, command);
    }

    /// Starts three members on this machine that require encryption.
    fn start_cluster(&self, test: &str) -> Nodes {
        let mut nodes = Nodes::configure(test, None, ALL.len(), &LONG_TIMEOUTS);
        for id in ALL {
            self.start_node(&mut nodes, id, "require");
        }
        nodes.await_first_leader();
        nodes
    }

    /// Returns `taranis cluster WORDS`, sent from the clients' host with the key of `name`.
    fn tool(&self, nodes: &Nodes, name: Option<&str>, words: &str) -> Command {
        let mut command = nodes.client_command();
        end_with_this_thread(&mut command);
        command.arg("cluster").args(words.split(' '));
        command.args(["--endpoints", &nodes.ingress_endpoints]);
        if let Some(name) = name {
            command.arg("--key").arg(self.path(name));
            command.arg("--trusted").arg(self.path("trusted"));
        }
        command
    }
}

fn generate() -> [PrivateKey; DRIVERS.len()] {
    DRIVERS.map(|(name, groups)| PrivateKey::generate(name, groups, &OsSecrets::new()).unwrap())
}

/// Runs a command, and returns whether it succeeded and all of its output.
fn run(command: &mut Command) -> (bool, String) {
    let output = command.output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    (output.status.success(), text)
}

#[test]
fn a_java_client_on_an_encrypted_driver_follows_a_transfer_and_a_killed_leader() {
    let keys = Keys::new("node-java-encrypted");
    let mut nodes = keys.start_cluster("node-java-encrypted");
    let flags = keys.flags("client", "require");
    let driver = ClientDriver::run_with("node-java-encrypted", nodes.client_command(), &flags);
    drop(driver.client());
    let (dir, bids) = (driver.dir(), BIDS.to_string());
    let arguments = [
        &*nodes.ingress_endpoints,
        &bids,
        dir.to_str().unwrap(),
        "attach",
    ];
    let Some(mut bidder) = Peer::java("tests/peers/BidderPeer.java", &arguments) else {
        return;
    };
    bidder.ready(TIMEOUT).unwrap();
    await_line(&mut bidder, "AT 1000");
    let first = nodes.await_leader();
    let (is_done, output) = transfer(&nodes, first, &((first + 1) % 3).to_string());
    assert!(is_done, "{output}\n{}", nodes.logs());
    await_line(&mut bidder, "AT 5000");
    let second = nodes.await_leader();
    nodes.kill(second);
    keys.start_node(&mut nodes, second, "require");
    row("java-encrypted-and-back", &await_line(&mut bidder, "DONE"));
    for (id, auction) in nodes.await_bids(BIDS as i64).iter().enumerate() {
        assert_eq!(auction.count, BIDS as i64);
        assert!(nodes.counter(id, type_id::BYTES_DECRYPTED) > Some(0));
    }
}

#[test]
fn each_key_is_a_principal_in_the_log() {
    let keys = Keys::new("node-principals");
    let nodes = keys.start_cluster("node-principals");
    for name in ["client", "operator"] {
        let flags = keys.flags(name, "require");
        let driver = ClientDriver::run_with("node-principals", nodes.client_command(), &flags);
        let client = ClusterClient::new(context(&nodes.ingress_endpoints)).unwrap();
        BlockingClient::with_client(driver.client(), client).unwrap();
    }
    nodes.until("a follower has both sessions", || {
        let id = (nodes.await_leader() + 1) % 3;
        let log = RecordedLog::open(nodes.cluster_dir(id), nodes.archive_dir(id)).unwrap();
        let mut events = log.events().unwrap();
        let all = std::iter::from_fn(|| events.read().unwrap().cloned());
        let principals = all
            .filter(|it| it.kind == EventKind::Open)
            .map(|it| it.payload);
        principals
            .eq([&b"key:client"[..], b"key:operator"])
            .then_some(())
    });
}

#[test]
fn the_remote_tool_needs_a_trusted_key_and_talks_only_to_members() {
    let keys = Keys::new("node-remote-encrypted");
    let nodes = keys.start_cluster("node-remote-encrypted");
    let mut by_variables = keys.tool(&nodes, None, "status");
    by_variables.envs([
        ("TARANIS_ENCRYPTION", "require".into()),
        ("TARANIS_ENCRYPTION_KEY", keys.path("operator")),
        ("TARANIS_ENCRYPTION_TRUSTED", keys.path("trusted")),
    ]);
    let (_, status) = run(&mut by_variables);
    assert!(status.contains("LEADER"), "{status}\n{}", nodes.logs());

    // This tool's trust file has the members' keys, but as those of clients.
    let trusted = fs::read_to_string(keys.path("trusted")).unwrap();
    keys.replace(
        "demoted",
        trusted.replace(" members", " clients").as_bytes(),
    );
    let mut doubtful = keys.tool(&nodes, None, "status --timeout 1");
    doubtful.arg("--key").arg(keys.path("operator"));
    doubtful.arg("--trusted").arg(keys.path("demoted"));
    let plain = keys.tool(&nodes, None, "status --timeout 1");
    let stranger = keys.tool(&nodes, Some("stranger"), "status --timeout 4");
    // On a busy machine, a tool may give up before its driver or a member has found the cause.
    let refused = |mut command: Command, printed: &str, logged: &str| {
        until(printed, || {
            let (is_done, text) = run(&mut command);
            assert!(!is_done, "{text}");
            let is_logged = ALL.iter().any(|id| nodes.log(*id).contains(logged));
            (text.contains(printed) && is_logged).then_some(())
        });
    };
    let (key, handshake) = ("--key if it requires", "does not complete the encryption");
    std::thread::scope(|scope| {
        scope.spawn(|| refused(plain, key, "sends unencrypted frames"));
        scope.spawn(|| refused(stranger, handshake, "is not trusted"));
        refused(doubtful, "has peers=members", "");
    });
}
