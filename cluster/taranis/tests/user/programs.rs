//! Tests that run the example programs from the crate's documentation, each in its own process.

use std::{
    env,
    io::{BufRead as _, BufReader},
    process::{Child, Command, Stdio},
    sync::mpsc,
    thread,
};

use taranis_runtime::{
    signals,
    testing::{FreshDir, TIMEOUT, free_ports, until},
};

/// Compiles the examples into this test program, so that they are built whichever tests are
/// selected.
macro_rules! programs {
    ($($name:ident: $lines:literal),*) => {$(
        mod $name {
            include!(concat!("../../examples/", stringify!($name), ".rs"));

            #[test]
            #[ignore = "run by the tests below, in a process of its own"]
            fn child() {
                let text = include_str!(concat!("../../examples/", stringify!($name), ".rs"));
                assert!(text.lines().count() <= $lines);
                main().unwrap();
            }
        }
    )*};
}

// Each example with its greatest length in lines. The crate's first page shows the short ones.
programs!(
    publish_subscribe: 40, record_replay: 40, service: 40, client: 40, pinned_loop: 80,
    own_loop: 70, scheduler: 70, replay_merge: 70
);

/// The directories and ports of a single-member cluster.
pub struct Fixture {
    pub shm: FreshDir,
    pub disk: FreshDir,
    pub members: String,
    pub ingress: String,
}

impl Fixture {
    pub fn new(test: &str) -> Self {
        let ports = free_ports(5).into_iter();
        let endpoints: Vec<_> = ports.map(|port| format!("127.0.0.1:{port}")).collect();
        Self {
            shm: FreshDir::in_shm(test),
            disk: FreshDir::on_disk(test),
            members: format!("0,{}", endpoints.join(",")),
            ingress: format!("0={}", endpoints[0]),
        }
    }

    fn start(&self, program: &str) -> Child {
        self.command(program).spawn().unwrap()
    }

    pub fn command(&self, program: &str) -> Command {
        self.test_command(&format!("programs::{program}::child"))
    }

    /// Returns the command that runs one ignored test of this program.
    pub fn test_command(&self, test: &str) -> Command {
        let mut command = Command::new(env::current_exe().unwrap());
        signals::end_with_this_thread(&mut command);
        command
            .args([test, "--ignored", "--nocapture"])
            .current_dir(self.disk.path())
            .env_clear()
            .env("AERON_DIR", self.shm.join("driver"))
            .env("AERON_CLUSTER_MEMBERS", &self.members)
            .env("AERON_CLUSTER_INGRESS_ENDPOINTS", &self.ingress)
            .env("AERON_CLUSTER_MESSAGE_TIMEOUT", "1min")
            .env("AERON_CLUSTER_LOG_CHANNEL", "aeron:udp?term-length=1m")
            .env("AERON_TERM_BUFFER_LENGTH", "1m")
            .env("AERON_COUNTERS_BUFFER_LENGTH", "1m")
            .stdout(Stdio::piped());
        command
    }
}

fn ends_saying(mut program: Child, expected: &str) {
    let status = until("the program ends", || program.try_wait().unwrap());
    let stdout = String::from_utf8(program.wait_with_output().unwrap().stdout).unwrap();
    assert!(status.success() && stdout.contains(expected), "{stdout}");
}

#[test]
fn a_message_is_published_and_received() {
    let place = Fixture::new("page-publish");
    ends_saying(place.start("publish_subscribe"), "received hello\n");
}

#[test]
fn a_message_is_recorded_and_replayed() {
    let place = Fixture::new("page-record");
    ends_saying(
        place.start("record_replay"),
        "recording 0: for the record\n",
    );
}

#[test]
fn a_replay_is_merged_with_the_live_stream() {
    let place = Fixture::new("page-merge");
    ends_saying(place.start("replay_merge"), "100 live messages in order\n");
}

#[test]
fn every_node_answers_the_client() {
    for (program, answers) in [
        ("service", "thunder is number 1\nlightning is number 2\n"),
        ("scheduler", "thunder\nlightning\n"),
    ] {
        let place = Fixture::new(program);
        let mut node = place.start(program);
        ends_saying(place.start("client"), answers);
        signals::terminate(&mut node).unwrap();
        ends_saying(node, "ended by SIGTERM");
    }
}

/// Returns a function that waits for the program's next line with a given text, and returns what follows it.
fn reader(program: &mut Child) -> impl Fn(&str) -> String + use<> {
    let (sender, lines) = mpsc::channel();
    let stdout = BufReader::new(program.stdout.take().unwrap());
    let forward = move || stdout.lines().try_for_each(|it| sender.send(it.unwrap()));
    thread::Builder::new().spawn(forward).unwrap();
    move |text| loop {
        let line = lines.recv_timeout(TIMEOUT).expect(text);
        if let Some((_, rest)) = line.split_once(text) {
            return rest.to_owned();
        }
    }
}

#[test]
fn the_loops_submit_requests_to_their_own_member() {
    for program in ["pinned_loop", "own_loop"] {
        let place = Fixture::new(program);
        let mut node = place.start(program);
        let after = reader(&mut node);
        let address = (program == "own_loop").then(|| after("send datagrams to "));
        #[expect(clippy::disallowed_types, reason = "the test is the program's peer")]
        let socket = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
        for (amount, total) in [(1, 1), (2, 3), (3, 6)] {
            if let Some(address) = &address {
                socket.send_to(&[0; 3][..amount], address).unwrap();
            }
            assert_eq!(after("added "), format!("{amount}: Ok({total})"));
        }
        signals::terminate(&mut node).unwrap();
        assert_eq!(after("ended by "), "SIGTERM");
        assert!(until("the program ends", || node.try_wait().unwrap()).success());
    }
}
