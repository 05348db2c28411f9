//! Tests of two archives on one directory: the second must detect the first one's mark file
//! (06 §3.3, checks 14 and 15).

use taranis_archive::{checksum::Checksum, client::Archive, tool::ArchiveTool};
use taranis_runtime::{
    clock::Now,
    io::OsDisk,
    mem::{
        FileRegions, Pages, RegionSource,
        dir_lock::{Owner, Predecessors},
        mark_file::{Kind, MarkFile, layout},
    },
    testing::{
        FreshDir,
        peer::{Java, Peer},
    },
};

use crate::harness::{OurNode, TIMEOUT};

fn ask(java: &mut Peer, command: &str) -> String {
    java.send(command).unwrap();
    java.line(TIMEOUT).unwrap()
}

#[test]
fn our_archive_and_a_java_archive_never_use_one_directory_at_a_time() {
    let aeron = FreshDir::in_shm("java-mark");
    let driver_dir = aeron.join("driver");
    // Aeron's checksums use JDK internals.
    let program = Java::new("tests/peers/ArchiveMarks.java")
        .option("--add-opens=java.base/java.util.zip=ALL-UNNAMED")
        .argument(driver_dir.to_str().unwrap());
    let Some(mut java) = program.start() else {
        return;
    };
    java.ready(TIMEOUT).unwrap();
    let mut node = OurNode::start("archive-mark");
    let directory = node.archive_dir().display().to_string();
    let (pid, start) = (format!("pid {directory}"), format!("start {directory}"));

    assert_eq!(ask(&mut java, &pid), std::process::id().to_string());
    let refused = ask(&mut java, &start);
    // Aeron 1.47 capitalises "Mark" in this message.
    let is_in_use = refused.to_lowercase().contains("active mark file detected");
    assert!(is_in_use, "{refused}");

    let (mut client, mut application) = (node.client(), node.client());
    let mut archive = Archive::connect(&mut client, node.context()).unwrap();
    let [first, last] = [(); 2].map(|()| crate::own::record(&mut archive, &mut application).0);

    // Either implementation can use the directory as soon as the other has stopped.
    node.stop_archive();
    let mut disk = OsDisk;
    let me = Owner {
        pid: 1,
        start_ms: Now::read().epoch_ms(),
    };
    let tool = ArchiveTool::open(&mut disk, &FileRegions, node.archive_dir()).unwrap();
    let mut tool = tool.take_over(me, Predecessors::default()).unwrap();
    // Remove all recordings but the last. There may be more than two, because the first stream is
    // recorded again if the driver has not yet seen it end when the second recording starts.
    for id in first..last {
        tool.mark_invalid(id).unwrap();
    }
    tool.compact().unwrap();
    tool.checksum(Checksum::Crc32c, None).unwrap();
    assert_eq!(ask(&mut java, &format!("verify {directory}")), "true 1");
    assert_eq!(ask(&mut java, &start), "DONE");
    assert_eq!(ask(&mut java, &pid), java.pid().to_string());
    assert_eq!(tool.mark().unwrap().pid, i64::from(java.pid()));
    let refused = node.try_archive().unwrap_err().to_string();
    let expected = format!("active mark file detected: pid {}", java.pid());
    assert!(refused.contains(&expected), "{refused}");

    assert_eq!(ask(&mut java, "stop"), "DONE");
    node.start_archive();
    assert_eq!(ask(&mut java, &pid), std::process::id().to_string());
}

/// Aeron's archive may keep its mark file in another directory and leave a link file. Our archive
/// must follow the link, and refuse to start while that mark file is active (06 §3.3).
#[test]
fn a_live_archive_is_found_by_its_link() {
    let mut node = OurNode::start("archive-link");
    node.stop_archive();
    let elsewhere = FreshDir::on_disk("archive-mark");
    let length = layout::file_len(0, 4096);
    let region = FileRegions.create(&elsewhere.join("archive-mark.dat"), length, Pages::Sparse);
    let owner = Owner {
        pid: 7,
        start_ms: 1,
    };
    let mark = MarkFile::create(region.unwrap(), Kind::Archive, owner, 0).unwrap();
    mark.signal_ready(Now::read().epoch_ms());
    let link = node.archive_dir().join("archive-mark.lnk");
    std::fs::write(&link, elsewhere.path().to_str().unwrap()).unwrap();

    let refused = node.try_archive().unwrap_err().to_string();
    assert!(refused.contains("pid 7"), "{refused}");
    assert!(link.exists());
    mark.signal_terminated();
    node.start_archive();
    assert!(!link.exists());
}
