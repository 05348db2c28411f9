//! Tests of an in-process, single-member node whose service fails a snapshot, or panics in work
//! that cannot change its state.

use std::{
    fs,
    sync::mpsc::{Sender, channel},
};

use taranis_cluster::{
    admin::local::ErrorLogs,
    consensus::codecs::log::NewLeadershipTermEvent,
    node::{Flag, NodeBuilder, NodeSettings, Running},
    replay::RecordedLog,
    service::{ClientSession, Cluster, ClusteredService, Role, ServiceError, Snapshot},
};
use taranis_runtime::testing::{FreshDir, free_ports, until, wait_for};

use crate::{harness::TIMEOUT, with_a_java_service::service_as};

const SNAPSHOTS: &str = "cluster.snapshot_interval=1s";

/// A service that panics where `panics_in` says: in `on_take_snapshot`, in `digest`, in a `timer`, or while it
/// produces the snapshot's messages (`pieces`). Otherwise it does not support snapshots. It reports
/// when its member becomes the leader.
struct Fragile {
    panics_in: &'static str,
    leads: Sender<()>,
}

impl ClusteredService for Fragile {
    fn on_session_message(
        &mut self,
        _: &mut Cluster<'_>,
        _: Option<ClientSession>,
        _: i64,
        _: &[u8],
    ) -> Result<(), ServiceError> {
        Ok(())
    }

    fn on_new_leadership_term_event(
        &mut self,
        cluster: &mut Cluster<'_>,
        _: &NewLeadershipTermEvent,
    ) -> Result<(), ServiceError> {
        // Cause an event in the next second of cluster time, which makes the container ask for the
        // service's digest, a hash of its state.
        cluster.schedule_timer(1, cluster.time() + 1_000)?;
        Ok(())
    }

    fn on_timer_event(&mut self, _: &mut Cluster<'_>, _: i64, _: i64) -> Result<(), ServiceError> {
        assert_ne!(self.panics_in, "timer", "a planted panic");
        Ok(())
    }

    fn on_role_change(&mut self, _: &mut Cluster<'_>, role: Role) -> Result<(), ServiceError> {
        if role == Role::Leader {
            self.leads.send(())?;
        }
        Ok(())
    }

    fn on_take_snapshot(&mut self, _: &mut Cluster<'_>) -> Result<Snapshot, ServiceError> {
        assert_ne!(self.panics_in, "on_take_snapshot", "a planted panic");
        if self.panics_in != "pieces" {
            return Ok(Snapshot::NotSupported);
        }
        let pieces = std::iter::from_fn(|| panic!("a planted panic"));
        Ok(Snapshot::InPieces(Box::new(pieces)))
    }

    fn digest(&self) -> Option<u64> {
        assert_ne!(self.panics_in, "digest", "a planted panic");
        None
    }
}

pub(crate) struct Directories {
    pub(crate) shm: FreshDir,
    pub(crate) disk: FreshDir,
}

impl Directories {
    pub(crate) fn new(test: &str) -> Self {
        Self {
            shm: FreshDir::in_shm(test),
            disk: FreshDir::on_disk(test),
        }
    }

    /// Returns the settings of the first of `count` members.
    pub(crate) fn settings(&self, count: usize, more: &[&str]) -> NodeSettings {
        let ports = free_ports(5 * count).into_iter();
        let endpoints: Vec<_> = ports.map(|port| format!("localhost:{port}")).collect();
        let member = |(id, own): (usize, &[String])| format!("{id},{}", own.join(","));
        let members: Vec<_> = endpoints.chunks(5).enumerate().map(member).collect();
        let own = [
            format!("driver.dir={}", self.shm.join("driver").display()),
            format!("archive.dir={}", self.disk.join("archive").display()),
            format!("cluster.dir={}", self.disk.join("cluster").display()),
            format!("cluster.members={}", members.join("|")),
        ];
        let small = [
            "driver.term_buffer_length=64k",
            "driver.ipc_term_buffer_length=64k",
            "archive.segment_file_length=64k",
            "cluster.log_channel=aeron:udp?term-length=64k",
        ];
        let texts = own.iter().map(String::as_str).chain(small);
        let texts = texts.chain(more.iter().copied());
        let flags: Vec<_> = texts.map(|text| Flag::parse(text).unwrap()).collect();
        NodeSettings::load(&[], |_| None, &flags).unwrap()
    }

    fn start(&self, more: &[&str], service: Fragile) -> Running {
        let settings = self.settings(1, more);
        let mut builder = NodeBuilder::without_signals();
        builder.add_driver(&settings).unwrap();
        builder.add_archive(&settings).unwrap();
        let service = Box::new(service);
        builder.add_member(&settings, Some(service)).unwrap();
        builder.run(&settings.process).unwrap()
    }
}

fn stops_only_once(panics_in: &'static str) {
    let directories = Directories::new(&format!("panic-{panics_in}"));
    let (leads, _has_led) = channel();
    let node = directories.start(&[SNAPSHOTS], Fragile { panics_in, leads });
    let reason = until("the node stops", || node.reason());
    assert!(reason.why.contains("a planted panic"), "{reason:?}");
    drop(node.wait());

    let (leads, has_led) = channel();
    let node = directories.start(&[], Fragile { panics_in, leads });
    wait_for("the node has replayed its log and leads", || {
        assert_eq!(node.reason(), None);
        has_led.try_recv().is_ok()
    });
    node.stop().unwrap();
}

#[test]
fn a_panic_at_the_start_of_a_snapshot_does_not_recur_on_replay() {
    stops_only_once("on_take_snapshot");
}

#[test]
fn a_panic_in_the_pieces_of_a_snapshot_does_not_recur_on_replay() {
    stops_only_once("pieces");
}

#[test]
fn a_panic_in_the_digest_is_recorded_and_stops_nothing() {
    let directories = Directories::new("panic-digest");
    let (panics_in, (leads, _has_led)) = ("digest", channel());
    let node = directories.start(&[SNAPSHOTS], Fragile { panics_in, leads });
    wait_for("the service has gone on to a snapshot", || {
        assert_eq!(node.reason(), None);
        let logs = ErrorLogs::find(&directories.disk.join("cluster"));
        let text = logs.map(|it| it.to_text()).unwrap_or_default();
        text.contains("digest() panicked") && text.contains("does not support snapshots")
    });
    node.stop().unwrap();
}

#[test]
fn a_panic_on_an_entry_of_the_log_names_that_entry() {
    let directories = Directories::new("panic-timer");
    let (panics_in, (leads, _has_led)) = ("timer", channel());
    let node = directories.start(&[], Fragile { panics_in, leads });
    let reason = until("the node stops", || node.reason());
    drop(node.wait());
    let logs = ErrorLogs::find(&directories.disk.join("cluster")).unwrap();
    // The node had no time to store its commit position, but the entry counts as committed.
    let log = RecordedLog::open(
        directories.disk.join("cluster"),
        directories.disk.join("archive"),
    );
    assert_eq!(log.unwrap().uncommitted_length(), 0);
    for text in [reason.why, logs.to_text()] {
        // The term's first event takes 96 bytes, and the timer's 64.
        let names_it = text.contains("cluster log --from 160 --to 160");
        assert!(names_it && text.contains("a planted panic"), "{text}");
    }
    // The next process says so too, although its error log is new.
    let (panics_in, (leads, has_led)) = ("nothing", channel());
    let node = directories.start(&[], Fragile { panics_in, leads });
    has_led.recv_timeout(TIMEOUT).unwrap();
    node.stop().unwrap();
    let text = ErrorLogs::find(&directories.disk.join("cluster"))
        .unwrap()
        .to_text();
    assert!(
        text.contains("an earlier run has failed") && text.contains("--from 160"),
        "{text}"
    );
}

#[test]
fn the_part_of_a_java_service_is_deleted_when_another_service_fails_the_snapshot() {
    let directories = Directories::new("java-part-of-failed-snapshot");
    let (panics_in, (leads, _has_led)) = ("nothing", channel());
    let more = [SNAPSHOTS, "cluster.service_count=2"];
    let node = directories.start(&more, Fragile { panics_in, leads });
    let (driver, cluster) = (
        directories.shm.join("driver"),
        directories.disk.join("cluster"),
    );
    let Some(mut java) = service_as(1, &driver, &cluster) else {
        return drop(node.stop());
    };
    java.ready(TIMEOUT).unwrap();
    let mut was_listed = false;
    wait_for("the recording has been listed and deleted", || {
        let files = fs::read_dir(directories.disk.join("archive")).unwrap();
        let mut names = files.map(|file| file.unwrap().file_name());
        let file = fs::read(cluster.join("member-record.dat")).unwrap_or_default();
        was_listed |= String::from_utf8_lossy(&file).contains("\ngarbage ");
        was_listed
            && !crate::identity::record_in(&cluster).contains("\ngarbage ")
            && !names.any(|name| name.to_string_lossy().starts_with("1-"))
    });
    node.stop().unwrap();
}
