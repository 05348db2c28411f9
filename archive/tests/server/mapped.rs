//! Tests of recording through a mapping, and of reading a live recording in place.

use std::{fs, path::Path};

use taranis_archive::{
    checksum::Checksum,
    client::{Archive, RecordingReader},
    codecs::SourceLocation,
    conductor::ArchiveSettings,
    context::{Context as Storage, WriteMode},
    recorder::RecPos,
};
use taranis_runtime::testing::{FreshDir, skip::left_out};
use taranis_transport::client::{Client, ExclusivePublication};

use crate::{
    harness::{OurNode, segment_bytes, set_up, until},
    killed::{client, context, start},
    own::{self, STREAM},
};

/// A channel whose frames are the same in every run.
const CHANNEL: &str =
    "aeron:ipc?term-length=64k|session-id=5|init-term-id=7|term-id=7|term-offset=0";
/// Enough messages to reach a second segment.
const MESSAGES: usize = 700;

/// A recorded publication that waits for each message, so that each is a small write.
pub(crate) struct Paced {
    publication: ExclusivePublication,
    counter: RecPos,
    /// The correlation id of the request that started the recording.
    pub(crate) correlation_id: i64,
}

impl Paced {
    pub(crate) fn start(archive: &mut Archive<'_>, application: &mut Client) -> Self {
        let (session, source) = (archive.session(), SourceLocation::Local);
        let archive_id = session.archive_id();
        let correlation_id = session.start_recording(CHANNEL, STREAM, source, false);
        let correlation_id = correlation_id.unwrap();
        archive.wait("recording", correlation_id).unwrap();
        let publication = application.add_exclusive_publication(CHANNEL, STREAM);
        let counters = application.aeron().counters();
        Self {
            publication: publication.unwrap(),
            counter: until("the counter", || RecPos::find(counters, archive_id, 0)),
            correlation_id,
        }
    }

    /// Publishes a message. Returns whether it was recorded, or else the recording has ended.
    pub(crate) fn record(&mut self, number: usize) -> bool {
        let end = own::publish(&mut self.publication, number..number + 1);
        until("the message is recorded", || {
            let recorded = self.counter.recorded();
            recorded.map_or(Some(false), |it| (it.position() == end).then_some(true))
        })
    }
}

/// Records in a child process, and returns the segment files and the number of its write calls.
fn record_in(mode: &str) -> (Vec<u8>, Option<usize>) {
    let (shm, disk) = (FreshDir::in_shm("mapped"), FreshDir::on_disk("mapped"));
    let node = start(shm.path(), disk.path(), mode);
    let (mut application, mut conversation) = (client(shm.path()), client(shm.path()));
    let mut archive = Archive::connect(&mut conversation, context()).unwrap();
    let mut paced = Paced::start(&mut archive, &mut application);
    assert!((0..MESSAGES).all(|number| paced.record(number)));
    drop(paced);
    until("the recording stops", || archive.stop_position(0).unwrap());
    let process = Path::new("/proc").join(node.pid().to_string());
    until("the segments are unmapped", || {
        let maps = fs::read_to_string(process.join("maps")).unwrap();
        (!maps.contains(".rec")).then_some(())
    });
    let io = fs::read_to_string(process.join("io")).unwrap_or_default();
    let mut lines = io.lines();
    let writes = lines.find_map(|line| line.strip_prefix("syscw: ")?.parse().ok());
    (segment_bytes(disk.path(), 0), writes)
}

#[test]
fn a_mapped_recording_has_the_same_bytes_and_needs_few_write_calls() {
    for modes in [["buffered", "mapped"], ["buffered-crc", "mapped-crc"]] {
        let [(written, calls), (mapped, mapped_calls)] = modes.map(record_in);
        assert_eq!(written.len(), 2 * (256 << 10));
        assert!(written == mapped, "{modes:?}");
        let (Some(calls), Some(mapped_calls)) = (calls, mapped_calls) else {
            return left_out("this kernel does not count a process's write calls");
        };
        assert!(calls >= MESSAGES, "{calls}");
        assert!(mapped_calls < MESSAGES / 5, "{mapped_calls}");
    }
}

#[test]
fn mapped_recording_is_refused_unless_writes_are_buffered_and_unsynced() {
    let disk = FreshDir::on_disk("mapped-refused");
    let set_up = |level, write_mode, is_mapped| {
        let storage = Storage {
            dir: disk.path().to_owned(),
            file_sync_level: level,
            write_mode,
            ..Storage::default()
        };
        set_up(disk.path(), storage, ArchiveSettings::default(), is_mapped).map(drop)
    };
    let note = disk.join("mapped-recording.note");
    for (level, mode, beginning) in [
        (1, WriteMode::Buffered, "file_sync_level=1 is invalid"),
        (2, WriteMode::Buffered, "file_sync_level=2 is invalid"),
        (0, WriteMode::Direct, "write_mode=direct is invalid"),
    ] {
        let text = set_up(level, mode, true).unwrap_err().to_string();
        assert!(text.starts_with(beginning) && !note.exists(), "{text}");
    }
    set_up(0, WriteMode::Buffered, true).unwrap();
    assert!(note.exists());
    set_up(0, WriteMode::Buffered, false).unwrap();
    assert!(!note.exists(), "no recording needs the note");
}

#[test]
fn a_reader_follows_a_live_recording_to_its_stop() {
    let mut node = OurNode::start("reader-live");
    node.use_checksum(Checksum::Crc32c);
    let (mut application, mut conversation) = (node.client(), node.client());
    let mut archive = Archive::connect(&mut conversation, node.context()).unwrap();
    let Paced {
        mut publication, ..
    } = Paced::start(&mut archive, &mut application);
    let recording = &archive.list_recordings(0, 1).unwrap()[0];
    let mut reader = RecordingReader::open(node.archive_dir(), recording, 0).unwrap();
    let archive_id = archive.session().archive_id();
    assert!(reader.follow(application.aeron().counters(), archive_id));
    let mut number = 0;
    let mut poll = |reader: &mut RecordingReader| {
        let polled = reader.poll(1_000, |message| {
            assert!(message.payload == own::message(number), "{number}");
            number += 1;
        });
        polled.unwrap();
        number
    };
    for round in 0..10 {
        own::publish(&mut publication, round * 100..(round + 1) * 100);
        until("the reader has caught up", || {
            (poll(&mut reader) == (round + 1) * 100).then_some(())
        });
    }
    let end = own::publish(&mut publication, 1_000..1_100);
    drop(publication);
    let stop = until("the recording stops", || archive.stop_position(0).unwrap());
    until("the reader sees the stop", || {
        poll(&mut reader);
        (!reader.is_following()).then_some(())
    });
    reader.advance_limit(stop).unwrap();
    until("the rest", || (poll(&mut reader) == 1_100).then_some(()));
    assert_eq!((reader.position(), stop), (end, end));
}
