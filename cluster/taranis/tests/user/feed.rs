//! A test that kills and restarts each process of the example `feed`.

use std::{
    io::{BufRead as _, BufReader},
    process::Child,
    sync::mpsc::{self, Receiver},
    thread,
};

use taranis::archive::{Archive, ArchiveContext, RecordingCursor};
use taranis::client::{Client, Context, Handlers};
use taranis_runtime::testing::{TIMEOUT, free_ports, until};

use crate::programs::Fixture;

#[expect(dead_code, reason = "the test passes the arguments in place of `main`")]
mod example {
    include!("../../examples/feed.rs");

    #[test]
    #[ignore = "run by the test below, in a process of its own"]
    fn child() {
        let arguments = taranis::config::system_environment("ARGUMENTS").unwrap();
        run(&Vec::from_iter(arguments.split(' ').map(str::to_owned))).unwrap();
    }
}

struct Process {
    child: Child,
    lines: Receiver<String>,
}

impl Process {
    fn start(place: &Fixture, arguments: &str) -> Self {
        let mut command = place.test_command("feed::example::child");
        let mut child = command.env("ARGUMENTS", arguments).spawn().unwrap();
        let (sender, lines) = mpsc::channel();
        let stdout = BufReader::new(child.stdout.take().unwrap());
        let forward = move || stdout.lines().try_for_each(|it| sender.send(it.unwrap()));
        thread::Builder::new().spawn(forward).unwrap();
        Self { child, lines }
    }

    /// Waits for the next line with a text, and returns what follows that.
    fn after(&self, text: &str) -> String {
        loop {
            let line = self.lines.recv_timeout(TIMEOUT).expect(text);
            if let Some((_, rest)) = line.split_once(text) {
                return rest.to_owned();
            }
        }
    }

    fn kill(&mut self) {
        self.child.kill().unwrap();
        self.child.wait().unwrap();
    }
}

/// What the reader's processes have printed. Each tick must come once, and in order.
#[derive(Default)]
struct Ticks {
    next: i64,
    cursor: Option<RecordingCursor>,
}

impl Ticks {
    fn take(&mut self, line: &str) {
        let tick = line
            .split_once("tick ")
            .and_then(|it| it.1.split_once(" ends at "));
        if let Some((tick, cursor)) = tick {
            assert_eq!(tick.parse(), Ok(self.next));
            (self.next, self.cursor) = (self.next + 1, Some(cursor.parse().unwrap()));
        }
    }

    fn position(&self) -> i64 {
        self.cursor.unwrap().position()
    }

    /// Reads until the reader has joined the live stream, and has had 100 ticks from it.
    fn follow(&mut self, reader: &Process) {
        let mut end = i64::MAX;
        while self.next < end {
            let line = reader.lines.recv_timeout(TIMEOUT).expect("a tick");
            self.take(&line);
            if line.ends_with("LiveJoined") {
                end = self.next + 100;
            }
        }
    }

    fn kill(&mut self, mut reader: Process) {
        reader.kill();
        reader.lines.iter().for_each(|line| self.take(&line));
    }
}

#[test]
fn a_reader_gets_each_tick_once_although_every_process_is_killed() {
    let (place, mut ticks) = (Fixture::new("feed"), Ticks::default());
    let control = format!("127.0.0.1:{}", free_ports(1)[0]);
    let start_archive = || {
        let archive = Process::start(&place, "archive");
        archive.after("the archive runs");
        archive
    };
    let publish = || {
        let publisher = Process::start(&place, &format!("publish {control}"));
        let first: i64 = publisher.after("publishing from tick ").parse().unwrap();
        (publisher, first)
    };
    let read_from = |cursor| Process::start(&place, &format!("read {control} {cursor}"));
    // Waits until the only recording has reached a position.
    let until_recorded = |position| {
        let client = Client::launch(Context::new(place.shm.join("driver")), Handlers::default());
        let mut archive = Archive::with_client(client.unwrap(), ArchiveContext::default()).unwrap();
        until("the position is recorded", || {
            archive
                .recording_position(0)
                .unwrap()
                .filter(|it| *it >= position)
        });
        assert_eq!(archive.list_recordings(0, 9).unwrap().len(), 1);
    };

    let mut archive = start_archive();
    let (mut publisher, first) = publish();
    assert_eq!(first, 0);
    until_recorded(6_400);
    let reader = Process::start(&place, &format!("read {control}"));
    ticks.follow(&reader);

    publisher.kill();
    let (mut publisher, first) = publish();
    assert!(first >= ticks.next, "{first}");
    ticks.follow(&reader);

    ticks.kill(reader);
    until_recorded(ticks.position() + 6_400);
    let mut reader = read_from(ticks.cursor.unwrap());
    ticks.follow(&reader);

    let recorded = ticks.next;
    until_recorded(ticks.position());
    archive.kill();
    // The driver has died with the archive, so its clients end.
    for process in [&mut publisher, &mut reader] {
        assert!(!until("its end", || process.child.try_wait().unwrap()).success());
    }
    ticks.kill(reader);
    let mut archive = start_archive();
    let (mut publisher, first) = publish();
    assert!(first >= recorded, "{first}");
    // The reader may have had ticks that were not recorded yet.
    until_recorded(ticks.position());
    let reader = read_from(ticks.cursor.unwrap());
    ticks.follow(&reader);

    ticks.kill(reader);
    publisher.kill();
    archive.kill();
}
