//! A stopped recording occupies only the blocks that hold its bytes.

use std::{fs, os::unix::fs::MetadataExt as _};

use taranis_archive::{client::Archive, codecs::SourceLocation, context::WriteMode};
use taranis_runtime::{
    config::Bytes,
    io::{Disk as _, OsDisk},
    testing::skip::left_out,
};
use taranis_transport::uri::ChannelUri;

use crate::{
    harness::{OurNode, until},
    own::{CHANNEL, STREAM, publish, replay},
};

const SEGMENT: u64 = 4 << 20;

/// Appends messages to recording 0, which it starts if `stop` is 0. Returns the new stop position.
fn append(node: &OurNode, stop: i64, numbers: std::ops::Range<usize>) -> i64 {
    let (mut client, mut application) = (node.client(), node.client());
    let mut archive = Archive::connect(&mut client, node.context()).unwrap();
    let text = format!("{CHANNEL}|session-id={}", numbers.start);
    let mut channel = ChannelUri::parse(&text).unwrap();
    channel.set_initial_position(stop, 7, 65_536).unwrap();
    let (channel, source) = (channel.to_string(), SourceLocation::Local);
    let subscription_id = if stop == 0 {
        archive.start_recording(&channel, STREAM, source)
    } else {
        let session = archive.session();
        let correlation_id = session.extend_recording(0, &channel, STREAM, source, false);
        archive.wait("the extension", correlation_id.unwrap())
    };
    let publication = application.add_exclusive_publication(&channel, STREAM);
    let mut publication = publication.unwrap();
    let count = numbers.end;
    let end = publish(&mut publication, numbers);
    archive
        .await_recorded(publication.session_id(), end)
        .unwrap();
    let segment = node.archive_dir().join("0-0.rec");
    let is_sparse = OsDisk.is_sparse(&segment).unwrap_or(false);
    assert!(!is_sparse, "recovery relies on fully allocated segments");
    archive.stop_recording(subscription_id.unwrap()).unwrap();
    until("the recording stops", || archive.stop_position(0).unwrap());
    replay(&mut archive, 0, end, count);
    end
}

#[test]
fn a_stopped_recording_frees_its_unused_blocks_and_can_be_extended_in_every_write_mode() {
    let mut node = OurNode::start("disk-use");
    let segment = node.archive_dir().join("0-0.rec");
    let (buffered, direct) = (WriteMode::Buffered, WriteMode::Direct);
    let modes = [(buffered, 0), (buffered, 0), (direct, 0), (direct, 1)];
    let mut stop = 0;
    for (run, (mode, level)) in modes.into_iter().enumerate() {
        node.restart_with(|storage| {
            storage.segment_file_length = Bytes(SEGMENT);
            storage.write_mode = mode;
            storage.file_sync_level = level;
        });
        stop = append(&node, stop, run * 50..(run + 1) * 50);
        if OsDisk.is_sparse(&segment).is_err() {
            return left_out("this file system does not report holes");
        }
        until("the unused blocks are free", || {
            (fs::metadata(&segment).unwrap().blocks() * 512 < SEGMENT / 16).then_some(())
        });
        assert_eq!(fs::metadata(&segment).unwrap().len(), SEGMENT);
    }
}
