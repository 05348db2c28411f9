//! A replicated dictionary, and a cluster node that runs it. The program drives the consensus
//! module's duty cycle from its own loop.
//!
//! ```text
//! cargo run --release --example dictionary -- node
//! cargo run --release --example dictionary -- ask /dev/shm/aeron-dictionary 0=localhost:9002 colour=red colour
//! ```
//!
//! By default the node forms a single-member cluster. To change that, pass settings in the form
//! that `taranis node` accepts after `--set`: `node cluster.member_id=1 cluster.members=…`. Ctrl-C
//! stops the node, and it recovers its entries when it starts again.
#![forbid(unsafe_code)]
#![expect(
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "a program that shows what it does"
)]

pub(crate) mod ask;

use std::{collections::BTreeMap, error::Error, process::ExitCode, time::Duration};

use taranis_cluster::{
    node::{Flag, NodeBuilder, NodeSettings, ProcessRole},
    service::{ClientSession, Cluster, ClusteredService, ServiceError},
};
use taranis_runtime::{clock::Now, config::system_environment, invoker::CycleStatus};

/// How long the service blocks on a client that does not read its response.
const TIMEOUT: Duration = Duration::from_secs(1);
/// The node's default settings, for a single-member cluster.
const ALONE: [&str; 5] = [
    "driver.dir=/dev/shm/aeron-dictionary",
    "archive.dir=dictionary/archive",
    "cluster.dir=dictionary/cluster",
    "cluster.log_channel=aeron:udp?term-length=1m",
    "cluster.members=0,localhost:9002,localhost:9003,localhost:9004,localhost:0,localhost:8010",
];

/// A service that maps words to meanings. The message `word=meaning` defines a word, and `word`
/// looks it up. The response to both is `word=meaning`.
#[derive(Default)]
pub(crate) struct Dictionary {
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

fn main() -> ExitCode {
    if let Err(error) = run() {
        eprintln!("dictionary: {error}");
        return ExitCode::FAILURE;
    }
    ExitCode::SUCCESS
}

fn run() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    match arguments.as_slice() {
        ["node", settings @ ..] => node(settings),
        ["ask", aeron_dir, endpoints, words @ ..] => {
            for answer in ask::ask(aeron_dir, endpoints, words)? {
                println!("{answer}");
            }
            Ok(())
        }
        _ => Err(
            "node [section.key=value]…, or ask <aeron directory> <endpoints> word[=meaning]…"
                .into(),
        ),
    }
}

/// Runs a node with the consensus module on this thread. The driver, the archive and the service
/// have their own threads.
pub(crate) fn node(settings: &[&str]) -> Result<(), Box<dyn Error>> {
    let flags = ALONE.iter().chain(settings).map(|text| Flag::parse(text));
    let flags = flags.collect::<Result<Vec<_>, _>>()?;
    let settings = NodeSettings::load(&[], system_environment, &flags)?;
    settings.check(ProcessRole::Node)?;
    let mut parts = NodeBuilder::new()?;
    parts.add_driver(&settings)?;
    parts.add_archive(&settings)?;
    parts.add_member(&settings, Some(Box::new(Dictionary::default())))?;
    let mut node = parts.invoke(&settings.process, &["consensus*"])?;
    println!("a dictionary in {}", settings.aeron_dir().display());

    let (mut turns, mut longest_ns, mut before_ns) = (0_u64, 0, Now::read().mono_ns);
    while let CycleStatus::Worked(work) = node.cycle()? {
        // The application's own work goes here. This example measures the longest duty cycle.
        let now_ns = Now::read().mono_ns;
        longest_ns = longest_ns.max(now_ns - before_ns);
        (turns, before_ns) = (turns + 1, now_ns);
        if work == 0 {
            std::thread::yield_now();
        }
    }
    let reason = node.wait()?;
    println!("ended by {} {}", reason.by, reason.why);
    println!("{turns} turns, the longest took {} µs", longest_ns / 1_000);
    Ok(())
}
