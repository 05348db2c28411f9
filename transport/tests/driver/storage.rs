//! A driver whose file system has little space, as is common in containers (01 §12.3, 04 §2.3).
#![expect(
    clippy::disallowed_types,
    reason = "the test mounts a file system with an external program and fills it"
)]

use std::{
    fs::{self, File},
    os::fd::AsRawFd as _,
    path::{Path, PathBuf},
    process::Command,
};

use taranis_runtime::{
    config::Nanos,
    mem::{RegionMapper, error_log::ErrorLogReader, space::free_bytes},
    runner::Runners,
    testing::{FreshDir, skip::left_out},
};
use taranis_transport::{
    client::{Client, ClientError, Context, Handlers, Publication, Subscription},
    cnc::{CNC_FILE, CncProbe, probe_cnc},
    command::ErrorCode,
    driver::{DriverSettings, directory::FOLDERS},
};

use crate::harness::{OurDriver, run, until};

const MIB: u64 = 1 << 20;
const ANY_PORT: &str = "aeron:udp?endpoint=127.0.0.1:0";
/// A channel with three terms of 16 MiB. Its MTU is large, so that few frames fill them.
const LARGE: &str = "aeron:ipc?term-length=16m|mtu=65504";
/// A message so long that a thousand of them touch every page of a `LARGE` log buffer.
static MESSAGE: [u8; 60_000] = [7; 60_000];

/// A driver and a client on a tmpfs of limited size.
struct SmallStorage {
    dir: PathBuf,
    client: Client,
    runners: Runners,
    _root: File,
}

impl SmallStorage {
    /// Mounts the tmpfs and starts the driver. If mounting is not permitted, reports the test as
    /// skipped and returns `None`.
    fn start(test: &str, mib: u64, is_sparse: bool) -> Option<Self> {
        let fresh = FreshDir::in_shm(test);
        let size = format!("size={mib}m");
        let mount = Command::new("mount")
            .args(["-t", "tmpfs", "-o", &size, "tmpfs"])
            .arg(fresh.path())
            .output()
            .unwrap();
        if !mount.status.success() {
            let why = String::from_utf8_lossy(&mount.stderr);
            left_out(&format!("no file system can be mounted: {}", why.trim()));
            return None;
        }
        // After the lazy unmount only this process holds the tmpfs, so it disappears even on a
        // fatal signal.
        let root = File::open(fresh.path()).unwrap();
        let unmount = Command::new("umount").arg("-l").arg(fresh.path()).status();
        assert!(unmount.unwrap().success());
        let dir = PathBuf::from(format!("/proc/self/fd/{}/driver", root.as_raw_fd()));
        for folder in FOLDERS {
            fs::create_dir_all(dir.join(folder)).unwrap();
        }
        let settings = DriverSettings {
            term_buffer_sparse_file: is_sparse,
            timer_interval: Nanos(10_000_000),
            ..DriverSettings::default()
        };
        let runners = run(settings, &dir);
        let context = Context {
            resource_linger: Nanos(0),
            ..Context::new(&dir)
        };
        let client = Client::launch(context, Handlers::default()).unwrap();
        Some(Self {
            dir,
            client,
            runners,
            _root: root,
        })
    }

    fn add(&mut self, stream_id: i32) -> Result<(Publication, Subscription), ClientError> {
        let publication = self.client.add_publication(LARGE, stream_id)?;
        let subscription = self.client.add_subscription(LARGE, stream_id).unwrap();
        Ok((publication, subscription))
    }

    /// Asserts that `refusal` is the error for insufficient storage.
    fn is_full(&self, refusal: &ClientError, log_length: u64) {
        assert_eq!(refusal.code(), Some(ErrorCode::StorageSpace), "{refusal}");
        let usable = free_bytes(&self.dir).unwrap();
        let expected = format!(
            "insufficient usable storage for new log of length={log_length} usable={usable} in {}",
            self.dir.display()
        );
        assert!(refusal.to_string().contains(&expected), "{refusal}");
    }

    /// Returns whether an entry of the error log contains `text`.
    fn has_recorded(&self, text: &str) -> bool {
        let Ok(CncProbe::Found(cnc)) =
            probe_cnc(&RegionMapper::of_files(), &self.dir.join(CNC_FILE))
        else {
            panic!("the driver's file is there");
        };
        let mut is_there = false;
        let log = ErrorLogReader::new(cnc.error_log().clone());
        log.read(0, |seen| is_there |= seen.lossy_text().contains(text));
        is_there
    }

    fn log_buffers(&self) -> usize {
        let in_folder = |folder| fs::read_dir(self.dir.join(folder)).unwrap().count();
        FOLDERS.into_iter().map(in_folder).sum()
    }

    fn stop(self) {
        drop(self.client);
        self.runners.stop("test", "done");
    }
}

fn exchange(publication: &mut Publication, subscription: &mut Subscription) {
    let (mut offered, mut received) = (0, 0);
    until("all messages arrived", || {
        while offered < 1_000 && publication.offer(&MESSAGE).is_ok() {
            offered += 1;
        }
        subscription.poll(64, |message| {
            assert_eq!(message.payload.len(), MESSAGE.len());
            received += 1;
        });
        (received == 1_000).then_some(())
    });
}

/// A container's default 64 MiB of shared memory holds the CnC file, but no log buffer of the
/// default length.
#[test]
fn a_log_buffer_that_does_not_fit_the_storage_is_refused_and_a_smaller_one_works() {
    let Some(mut small) = SmallStorage::start("storage-64", 64, true) else {
        return;
    };
    let udp = "aeron:udp?endpoint=127.0.0.1:24325";
    let refusal = small.client.add_publication(udp, 1).unwrap_err();
    small.is_full(&refusal, 3 * 16 * MIB + 4_096);
    assert_eq!(small.log_buffers(), 0);
    let short = format!("{udp}|term-length=64k");
    let publication = small.client.add_publication(&short, 1).unwrap();
    let subscription = small.client.add_subscription(&short, 1).unwrap();
    until("the image is there", || {
        publication.is_connected().then_some(())
    });
    drop((publication, subscription));
    small.stop();
}

/// The storage check also applies to the log buffers of images.
#[test]
fn an_image_that_does_not_fit_the_storage_is_not_created_and_a_smaller_one_is() {
    let Some(mut small) = SmallStorage::start("storage-image", 64, true) else {
        return;
    };
    let mut subscription = small.client.add_subscription(ANY_PORT, 1).unwrap();
    let channel = until("the channel is active", || {
        subscription.try_resolve_channel_endpoint_port()
    });
    let sender = OurDriver::start("storage-sender");
    let mut client = sender.client();
    let mut publish = |terms: &str| {
        let channel = format!("{channel}|term-length={terms}");
        client.add_exclusive_publication(&channel, 1).unwrap()
    };
    let large = publish("16m");
    until("the refusal is recorded", || {
        let text = "insufficient usable storage for new log of length=50335744";
        small.has_recorded(text).then_some(())
    });
    let short = publish("64k");
    until("the image is there", || {
        let image = subscription.image_by_session_id(short.session_id());
        image.map(drop)
    });
    assert_eq!(subscription.images().len(), 1);
    assert_eq!(small.log_buffers(), 1);
    drop((large, short, subscription, client));
    sender.stop();
    small.stop();
}

/// When shared memory is too small, the log buffers that were already created keep their space.
#[test]
fn existing_log_buffers_keep_their_space_when_the_storage_is_full() {
    for is_sparse in [true, false] {
        let Some(mut small) = SmallStorage::start("storage-128", 128, is_sparse) else {
            return;
        };
        let mut streams = Vec::new();
        let refusal = loop {
            match small.add(streams.len() as i32) {
                Ok(stream) => streams.push(stream),
                Err(refusal) => break refusal,
            }
            assert!(streams.len() < 128 / 48, "there is room without end");
        };
        small.is_full(&refusal, 3 * 16 * MIB + 4_096);
        assert_eq!(small.log_buffers(), streams.len());
        for (publication, subscription) in &mut streams {
            exchange(publication, subscription);
        }

        drop(streams.pop());
        let (mut publication, mut subscription) =
            until("there is room again", || small.add(1_000).ok());
        let other = small.dir.join("other");
        fill(&other);
        small.add(1_001).map(drop).unwrap_err();
        exchange(&mut publication, &mut subscription);
        fs::remove_file(other).unwrap();
        // Low storage is a warning in the error log, not an error (01 §12.3).
        let warning = "WARNING: space is running low: threshold=167772160 usable=";
        assert!(small.has_recorded(warning));
        drop((streams, publication, subscription));
        small.stop();
    }
}

/// Writes a file that takes all remaining space.
fn fill(path: &Path) {
    let left = free_bytes(path.parent().unwrap()).unwrap();
    fs::write(path, vec![1; left as usize]).unwrap();
}
