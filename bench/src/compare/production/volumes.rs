//! File systems on loop devices, so that no two members share a journal.

#![expect(
    clippy::disallowed_types,
    reason = "the images of file systems are scratch files"
)]

use std::{
    ffi::OsStr,
    fs::{self, File},
    io,
    os::unix::fs::FileExt as _,
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use super::{Deployment, FileSystem};
use crate::{
    error::BenchError,
    part::{DirectBuffer, try_direct},
    rig::ScratchDir,
};

/// The space of a cluster's volumes. It holds the floods of one round, of which a single member's are
/// the longest.
const LENGTH: u64 = 6 << 30;

/// A mounted file system for each member of a cluster. Dropping it unmounts and deletes them.
pub(in crate::compare) struct Volumes {
    mounts: Vec<PathBuf>,
    devices: Vec<PathBuf>,
    images: ScratchDir,
}

impl Volumes {
    /// Unless `is_quick` is set, the images are written whole. The first write to a block would otherwise
    /// cost what it costs on no disk, namely a change of the image's own extents.
    pub(in crate::compare) fn mount(
        deployment: Deployment,
        is_quick: bool,
    ) -> Result<Self, BenchError> {
        let mut volumes = Self {
            mounts: Vec::new(),
            devices: Vec::new(),
            images: ScratchDir::on_disk()?,
        };
        for member in 0..deployment.members {
            (volumes.add(member, deployment, is_quick))
                .map_err(BenchError::system("a file system on a loop device"))?;
        }
        Ok(volumes)
    }

    fn add(&mut self, member: usize, deployment: Deployment, is_quick: bool) -> io::Result<()> {
        let mount = self.images.join(&member.to_string());
        let image = mount.with_extension("img");
        let (file, length) = (File::create(&image)?, LENGTH / deployment.members as u64);
        file.set_len(length)?;
        let attach = ["losetup", "--find", "--show", "--direct-io=on"];
        let device = PathBuf::from(run(&attach, &[&image])?.trim());
        let mut prepare = || {
            if !is_quick {
                write_whole(&file, length)?;
            }
            run(format_command(deployment.file_system), &[&device])?;
            fs::create_dir(&mount)?;
            run(&["mount"], &[&device, &mount])?;
            self.mounts.push(mount.clone());
            Ok(())
        };
        let prepared = prepare();
        // The kernel detaches a device that is in use once it is unmounted.
        run(&["losetup", "--detach"], &[&device])?;
        self.devices.push(device);
        prepared
    }

    pub(in crate::compare) fn devices(&self) -> Vec<PathBuf> {
        self.devices.clone()
    }

    /// Creates an empty directory on each volume.
    pub(in crate::compare) fn directories(&self) -> Result<Vec<ScratchDir>, BenchError> {
        let mounts = self.mounts.iter();
        mounts.map(|mount| ScratchDir::make_in(mount)).collect()
    }
}

impl Drop for Volumes {
    fn drop(&mut self) {
        for mount in &self.mounts {
            // A mount that fails to go leaves its directory behind.
            let _ = run(&["umount", "--lazy"], &[mount]);
        }
    }
}

/// Returns the number of times that these block devices have flushed their caches.
pub(in crate::compare) fn flushes(devices: &[PathBuf]) -> Result<u64, BenchError> {
    const FIELD: usize = 15;
    let of_device = |device: &PathBuf| {
        let name = device.file_name().unwrap_or_default();
        let text = fs::read_to_string(Path::new("/sys/block").join(name).join("stat"))?;
        let field = text.split_whitespace().nth(FIELD).unwrap_or_default();
        field.parse::<u64>().map_err(io::Error::other)
    };
    let sum: io::Result<u64> = devices.iter().map(of_device).sum();
    sum.map_err(BenchError::system("the statistics of a loop device"))
}

/// Returns a command that leaves the image's blocks as they are, and no work for after the mount.
const fn format_command(file_system: FileSystem) -> &'static [&'static str] {
    match file_system {
        FileSystem::Ext4 => &[
            "mkfs.ext4",
            "-qj",
            "-Tlargefile",
            "-Enodiscard,lazy_itable_init=0,lazy_journal_init=0",
        ],
        FileSystem::Xfs => &["mkfs.xfs", "-qK"],
    }
}

fn write_whole(file: &File, length: u64) -> io::Result<()> {
    const PIECE: usize = 8 << 20;
    try_direct(file);
    let zeros = DirectBuffer::of(0, PIECE);
    for at in (0..length).step_by(PIECE) {
        file.write_all_at(zeros.first(PIECE), at)?;
    }
    file.sync_all()
}

/// Runs a command with further arguments, and returns its output.
fn run(command: &[&str], paths: &[&impl AsRef<OsStr>]) -> io::Result<String> {
    let named = |cause: &str| io::Error::other(format!("{}: {}", command[0], cause.trim()));
    let mut program = Command::new(command[0]);
    program.args(&command[1..]).args(paths).stdin(Stdio::null());
    let output = program.output().map_err(|it| named(&it.to_string()))?;
    if !output.status.success() {
        return Err(named(&String::from_utf8_lossy(&output.stderr)));
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}
