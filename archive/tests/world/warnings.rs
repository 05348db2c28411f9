//! Checks that the error log distinguishes client mistakes from archive failures, as Aeron's does.

use taranis_archive::client::{Replication, ReplicationOptions};
use taranis_runtime::mem::{
    error_log::ErrorLogReader,
    mark_file::{Kind, MarkFileReader},
};
use taranis_transport::counters::type_id::ARCHIVE_ERRORS;

use crate::world::{World, whole};

impl World {
    fn last_logged(&self) -> String {
        let (names, _) = self.host_view();
        let region = names.open(&self.archive_file("archive-mark.dat")).unwrap();
        let mark = MarkFileReader::open(region, Kind::Archive).unwrap();
        let mut last = String::new();
        ErrorLogReader::new(mark.error_log().unwrap()).read(0, |seen| last = seen.lossy_text());
        last
    }

    fn until_logged(&mut self, beginning: &str) {
        let count = |world: &Self| world.counted(ARCHIVE_ERRORS);
        let before = count(self);
        self.until("an entry", |world| (count(world) != before).then_some(()));
        let text = self.last_logged();
        assert!(text.starts_with(beginning), "{text}");
    }
}

#[test]
fn only_failures_of_the_archive_itself_are_logged_without_warn() {
    let mut world = World::with_long_idle(1);
    let (id, _) = world.record_all([992; 10]);

    let replication = Replication {
        src_recording_id: 0,
        dst_recording_id: -1,
        stop_position: -1,
        src_control_channel: "aeron:udp?endpoint=10.0.0.1:9",
        src_control_stream_id: 10,
        live_destination: "",
        replication_channel: "aeron:udp?endpoint=10.0.0.1:0",
    };
    let options = ReplicationOptions {
        src_response_channel: "aeron:udp?endpoint=10.0.0.1:0",
        ..ReplicationOptions::default()
    };
    world
        .session
        .replicate_with(&replication, &options)
        .unwrap();
    world.until_logged("WARN - replication ");

    world.session.replay(&whole(id, "aeron:ipc")).unwrap();
    world.until_logged("WARN - replay failed: no connection established");

    world.remove_segment(id, 0);
    let _reader = world.subscribe("aeron:ipc", 77);
    world.session.replay(&whole(id, "aeron:ipc")).unwrap();
    world.until_logged("replay failed: recording segment not found");
}

#[test]
fn a_segment_that_exists_but_cannot_be_opened_is_reported_with_the_cause() {
    let mut world = World::new(1);
    let (id, _) = world.record_all([992; 10]);
    world.remove_segment(id, 0);
    let path = world.archive_file("0-0.rec");
    world.with_files(|disk, _| disk.create_directory(&path).unwrap());
    let _reader = world.subscribe("aeron:ipc", 77);
    let mut replay = whole(id, "aeron:ipc");
    // A replay from inside the recording opens the file first to check its position.
    for position in [0, 1024] {
        replay.position = position;
        world.session.replay(&replay).unwrap();
        world.until_logged("replay failed: opening a segment: Is a directory");
        assert!(world.last_logged().contains("segmentFile=0-0.rec"));
    }
}
