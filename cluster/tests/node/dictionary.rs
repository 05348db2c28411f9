//! Runs a replicated dictionary whose consensus module has its duty cycles in the program's own
//! loop.

use std::{collections::BTreeMap, env, error::Error, path::Path, thread};

use taranis_cluster::{
    admin::local::{AdminCommand, Member, OperatorError},
    client::{BlockingClient, ClusterClient, ClusterContext},
    node::{Flag, Invoked, NodeBuilder, NodeError, NodeSettings, Process},
    service::{ClientSession, Cluster, ClusteredService, ServiceError},
};
use taranis_runtime::{invoker::CycleStatus, signals, testing::FreshDir};
use taranis_transport::client::{Client, Context, Handlers};

use crate::harness::{SETTINGS, TIMEOUT, free_ports, start_child, until};

/// A service that maps words to meanings. The message `word=meaning` defines a word, and `word`
/// looks it up. The response to both is `word=meaning`.
#[derive(Default)]
struct Dictionary {
    meanings: BTreeMap<String, String>,
}

impl ClusteredService for Dictionary {
    fn on_session_message(
        &mut self,
        cluster: &mut Cluster<'_>,
        session: Option<ClientSession>,
        _timestamp: i64,
        message: &[u8],
    ) -> Result<(), ServiceError> {
        // A malformed message from a client must not stop the cluster.
        let text = String::from_utf8_lossy(message);
        let (word, new) = match text.split_once('=') {
            Some((word, meaning)) => (word, Some(meaning)),
            None => (&*text, None),
        };
        if let Some(meaning) = new {
            self.meanings.insert(word.to_owned(), meaning.to_owned());
        }
        let meaning = self.meanings.get(word).map_or("", String::as_str);
        if let Some(session) = session {
            let answer = format!("{word}={meaning}");
            session.offer_within(cluster, TIMEOUT, answer.as_bytes())?;
        }
        Ok(())
    }
}

/// Sends each definition or lookup in turn, and returns the responses.
fn ask(
    aeron_dir: &str,
    ingress_endpoints: &str,
    words: &[&str],
) -> Result<Vec<String>, Box<dyn Error>> {
    let client = Client::launch(Context::new(aeron_dir), Handlers::default())?;
    let context = ClusterContext::new(ingress_endpoints).with_env()?;
    let mut cluster = BlockingClient::with_client(client, ClusterClient::new(context)?)?;
    let mut answers = Vec::new();
    for word in words {
        let answer = cluster.request(word.as_bytes())?;
        answers.push(String::from_utf8_lossy(answer).into_owned());
    }
    cluster.close();
    Ok(answers)
}

#[test]
#[ignore = "run by the test below, in a process of its own"]
fn child_that_is_a_node() {
    let settings = env::var(SETTINGS).unwrap();
    let flags = settings.lines().map(|text| Flag::parse(text).unwrap());
    let settings = NodeSettings::load(&[], |_| None, &flags.collect::<Vec<_>>()).unwrap();
    let builder = NodeBuilder::new()
        .unwrap()
        .with_member(&settings, Dictionary::default())
        .unwrap();
    let node = builder.invoke(&settings.process, &["consensus*"]).unwrap();
    let reason = node.wait().unwrap();
    println!("ended by {} {}", reason.by, reason.why);
}

/// The directories and ports of a single-member cluster.
struct NodeLayout {
    shm: FreshDir,
    disk: FreshDir,
    ports: Vec<u16>,
}

impl NodeLayout {
    fn new(test: &str) -> Self {
        Self {
            shm: FreshDir::in_shm(test),
            disk: FreshDir::on_disk(test),
            ports: free_ports(5),
        }
    }

    fn driver_dir(&self) -> String {
        self.shm.join("driver").display().to_string()
    }

    fn ingress(&self) -> String {
        format!("0=127.0.0.1:{}", self.ports[0])
    }

    /// Returns the node's settings, one per line.
    fn settings(&self) -> String {
        let (driver_dir, disk) = (self.driver_dir(), self.disk.path().display());
        let endpoints = self.ports.iter().map(|port| format!("127.0.0.1:{port}"));
        let endpoints: Vec<_> = endpoints.collect();
        format!(
            "driver.dir={driver_dir}\narchive.dir={disk}/archive\ncluster.dir={disk}/cluster\n\
             archive.segment_file_length=4m\ncluster.log_channel=aeron:udp?term-length=1m\ncluster.members=0,{}",
            endpoints.join(",")
        )
    }

    fn ask(&self, words: &[&str]) -> Vec<String> {
        let (driver_dir, ingress) = (self.driver_dir(), self.ingress());
        // Requests fail until the node has started.
        until("the node answers", || {
            ask(&driver_dir, &ingress, words).ok()
        })
    }
}

#[test]
fn a_dictionary_answers_stops_on_sigterm_and_has_its_words_after_a_restart() {
    let place = NodeLayout::new("dictionary");
    for words in [["colour=red", "colour"], ["colour", "colour"]] {
        let mut node = start_child("dictionary::child_that_is_a_node", &place.settings());
        assert_eq!(place.ask(&words), ["colour=red", "colour=red"]);
        // The service does not support snapshots, so the request must fail. After a restart it
        // replays the log from the start, so nothing is lost.
        let member = Member::find(Path::new(&place.driver_dir()), None).unwrap();
        let refused = member.command(AdminCommand::Snapshot, TIMEOUT);
        assert!(matches!(refused, Err(OperatorError::SnapshotFailed)));
        signals::terminate(&mut node).unwrap();
        let output = node.wait_with_output().unwrap();
        let stdout = String::from_utf8(output.stdout).unwrap();
        assert!(output.status.success(), "{stdout}");
        assert!(stdout.contains("ended by signals SIGTERM"), "{stdout}");
    }
}

#[test]
fn a_whole_node_runs_its_duty_cycles_in_the_loop_of_the_application() {
    answers_in_own_loop("dictionary-loop", |builder, process| {
        builder.invoke(process, &["*"])
    });
}

#[test]
fn the_data_path_runs_in_the_loop_of_the_application() {
    answers_in_own_loop("dictionary-path", NodeBuilder::invoke_data_path);
}

/// The driver, archive, consensus module and service have no threads: one loop runs all their duty
/// cycles.
fn answers_in_own_loop(
    test: &str,
    invoke: fn(NodeBuilder, &Process) -> Result<Invoked, NodeError>,
) {
    let place = NodeLayout::new(test);
    let flags = place.settings();
    let flags = flags.lines().map(|text| Flag::parse(text).unwrap());
    let flags: Vec<_> = flags.collect();
    let mut settings = NodeSettings::load(&[], |_| None, &flags).unwrap();
    settings.fill_from_members();
    let mut builder = NodeBuilder::without_signals();
    builder.add_driver(&settings).unwrap();
    builder.add_archive(&settings).unwrap();
    let service = Box::new(Dictionary::default());
    builder.add_member(&settings, Some(service)).unwrap();
    let mut node = invoke(builder, &settings.process).unwrap();
    thread::scope(|scope| {
        let asking = scope.spawn(|| place.ask(&["colour=red", "colour"]));
        while let CycleStatus::Worked(work) = node.cycle().unwrap() {
            if asking.is_finished() {
                node.stop("all is answered");
            }
            if work == 0 {
                thread::yield_now();
            }
        }
        assert_eq!(asking.join().unwrap(), ["colour=red", "colour=red"]);
    });
    assert_eq!(node.wait().unwrap().by, "program");
}
