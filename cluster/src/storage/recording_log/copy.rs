//! `recording.log.copy`, from which a damaged recording log is repaired (08 §2.8).
//!
//! ```text
//!   CRC-32 of what follows (u32), length (u64), the bytes of recording.log
//! ```
//!
//! The two files are written side by side, and a change completes when both have it. So the copy
//! never lacks a change that this release has relied on. Aeron and older releases change only
//! `recording.log`, which is therefore believed if it shows the work of a writer.

use std::{collections::BTreeSet, io, ops::Range, path::Path};

use taranis_runtime::io::{BlockingOps, Completion, Disk, Durability, FileOps};

use super::layout::{self, Entry, Kind};
use crate::storage::{
    damage,
    file_writer::{AsyncFile, FileWriter, WriteFailed, WriteStep, write_again},
    whole_file,
};

/// The copy's name in the cluster directory.
pub const FILE_NAME: &str = "recording.log.copy";
const HEADER_LENGTH: usize = 12;
/// The most bytes that are tried in a damaged copy. `recording.log` may differ in a whole sector.
const CORRECTIONS_MAX: usize = 1024;
/// Up to this many unchanged bytes are written again, which saves a sync.
const REWRITE_MAX: usize = 32 << 10;
/// Every log position is a multiple of this.
const FRAME_ALIGNMENT: i64 = 32;

/// The writer of the copy.
#[derive(Debug)]
pub(super) struct LogCopy {
    writer: FileWriter<()>,
    /// The bytes of `recording.log` once all queued writes have completed.
    image: Vec<u8>,
    /// The parts of `image` whose changes have yet to be queued.
    changed: Vec<Range<usize>>,
}

impl LogCopy {
    /// Writes and syncs the copy of `image`. This function blocks.
    pub(super) fn open(disk: &mut dyn Disk, directory: &Path, image: Vec<u8>) -> io::Result<Self> {
        overwrite(disk, directory, &encode(&image))?;
        Ok(Self {
            writer: FileWriter::new(directory.to_owned(), FILE_NAME),
            image,
            changed: Vec::new(),
        })
    }

    /// Returns the bytes of `recording.log` once all queued writes have completed.
    pub(super) fn image(&self) -> &[u8] {
        &self.image
    }

    /// Notes a step that is queued for `recording.log`.
    pub(super) fn apply(&mut self, step: &WriteStep) {
        match step {
            WriteStep::Replace { image } => {
                self.image.clone_from(image);
                self.changed.clear();
                self.changed.push(0..image.len());
            }
            WriteStep::Write { at, bytes, .. } => {
                let range = *at as usize..*at as usize + bytes.len();
                // A write beyond the end also adds the zeros before it.
                self.changed
                    .push(range.start.min(self.image.len())..range.end);
                self.image.resize(self.image.len().max(range.end), 0);
                self.image[range].copy_from_slice(bytes);
            }
        }
    }

    /// Returns the writes for the changes, from the end of the file to its header. A crash between two of
    /// them leaves the old copy, or one whose checksum is wrong.
    fn take_writes(&mut self) -> Vec<WriteStep> {
        self.changed.sort_by_key(|it| it.start);
        let (mut parts, mut part) = (Vec::new(), 0..0);
        for change in self.changed.drain(..) {
            if change.start <= part.end + REWRITE_MAX {
                part.end = part.end.max(change.end);
            } else {
                parts.push(std::mem::replace(&mut part, change));
            }
        }
        parts.push(part);
        let write = |part: Range<usize>| {
            let (at, bytes) = match part.start {
                0 => (0, [&header(&self.image), &self.image[part]].concat()),
                start => (HEADER_LENGTH + start, self.image[part].to_vec()),
            };
            super::write(Durability::OnDisk, at, bytes)
        };
        parts.into_iter().rev().map(write).collect()
    }
}

impl AsyncFile for LogCopy {
    fn take(
        &mut self,
        completion: Completion,
        files: &mut FileOps,
        blocking_ops: &mut BlockingOps,
    ) -> Option<Completion> {
        self.writer.take(completion, files, blocking_ops)
    }

    fn work(
        &mut self,
        files: &mut FileOps,
        blocking_ops: &mut BlockingOps,
    ) -> Result<usize, WriteFailed> {
        if self.writer.is_idle() && !self.changed.is_empty() {
            let writes = self.take_writes();
            self.writer.stage(writes, None);
        }
        self.writer.work(files, blocking_ops)
    }

    fn is_idle(&self) -> bool {
        self.writer.is_idle()
    }
}

fn header(image: &[u8]) -> Vec<u8> {
    let (length, mut checksum) = ((image.len() as u64).to_le_bytes(), crc32fast::Hasher::new());
    checksum.update(&length);
    checksum.update(image);
    [&checksum.finalize().to_le_bytes()[..], &length].concat()
}

pub(crate) fn encode(image: &[u8]) -> Vec<u8> {
    [&header(image), image].concat()
}

fn decode(file: &[u8]) -> Option<&[u8]> {
    let length = u64::from_le_bytes(*file.get(4..)?.first_chunk()?);
    let image = file[HEADER_LENGTH..].get(..usize::try_from(length).ok()?)?;
    file.starts_with(&header(image)).then_some(image)
}

/// Returns the content of a copy with one damaged byte, which `log` has intact.
fn corrected(file: &[u8], log: &[u8]) -> Option<Vec<u8>> {
    let pairs = (HEADER_LENGTH..file.len()).zip(log);
    let differing = pairs.filter(|(at, byte)| file[*at] != **byte);
    differing.take(CORRECTIONS_MAX).find_map(|(at, byte)| {
        let mut file = file.to_vec();
        file[at] = *byte;
        decode(&file).map(<[u8]>::to_vec)
    })
}

fn overwrite(disk: &mut dyn Disk, directory: &Path, bytes: &[u8]) -> io::Result<()> {
    let path = directory.join(FILE_NAME);
    if whole_file::read_existing(disk, &path).is_ok() {
        return write_again(disk, &path, bytes);
    }
    disk.remove(&path)?;
    disk.create(&path, bytes, bytes.len() as u64)
}

/// Moves aside a copy that no longer describes the recording log. This function blocks.
pub(crate) fn retire(disk: &mut dyn Disk, directory: &Path) -> io::Result<()> {
    let path = directory.join(FILE_NAME);
    if damage::read(disk, &path)?.is_some() {
        disk.rename(&path, &damage::aside(disk, &path)?)?;
    }
    Ok(())
}

/// Returns the correct bytes of `recording.log`, and whether the file differs from them. Without a
/// usable copy, returns the file as it is. It changes nothing, and it blocks.
pub(crate) fn read_verified(disk: &dyn Disk, directory: &Path) -> io::Result<(Vec<u8>, bool)> {
    let file = whole_file::read_existing(disk, &directory.join(layout::FILE_NAME));
    let path = directory.join(FILE_NAME);
    let Some(copy) = damage::read(disk, &path)? else {
        return Ok((file?, false));
    };
    let image = decode(&copy).map(<[u8]>::to_vec).or_else(|| {
        let image = corrected(&copy, file.as_ref().ok()?)?;
        damage::report(&path, "one byte has been corrected");
        Some(image)
    });
    let Some(copy) = image.as_deref() else {
        damage::report(&path, "it is ignored. A crash can also cause this");
        return Ok((file?, false));
    };
    let is_damaged = match &file {
        Ok(file) => file != copy && is_damaged(file, copy),
        Err(error) if damage::is_unreadable(error) => (disk.list(directory)?.iter())
            .any(|it| it.name == layout::FILE_NAME && it.len == copy.len() as u64),
        Err(_) => false,
    };
    Ok((if is_damaged { copy.to_vec() } else { file? }, is_damaged))
}

/// Returns the bytes of `recording.log` after repairing it, or `None` if it is missing.
pub(super) fn read_repaired(disk: &mut dyn Disk, directory: &Path) -> io::Result<Option<Vec<u8>>> {
    let path = directory.join(layout::FILE_NAME);
    let (file, is_damaged) = match read_verified(disk, directory) {
        // Operators and Aeron's tool remove the file on purpose.
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            return retire(disk, directory).map(|()| None);
        }
        read => read?,
    };
    if is_damaged && whole_file::read_existing(disk, &path).is_ok_and(|it| is_behind(&it, &file)) {
        whole_file::replace_at(disk, &path, &file)?;
        tracing::warn!(
            "{} lacked its last entries, after a crash or through damage: they have been restored",
            path.display()
        );
    } else if is_damaged {
        damage::resolve(disk, &path, Some(&file))?;
    }
    Ok(Some(file))
}

/// Returns whether `file` is the start of `copy`, in which its open term may have ended.
fn is_behind(file: &[u8], copy: &[u8]) -> bool {
    let mut words = file.chunks(8).zip(copy.chunks(8));
    file.len() < copy.len() && words.all(|(old, new)| new.starts_with(old) || old == [0xff; 8])
}

/// Returns whether `copy` must replace `file`.
fn is_damaged(file: &[u8], copy: &[u8]) -> bool {
    let (Ok(now), Ok(before)) = (layout::entries(file), layout::entries(copy)) else {
        // A copy of another length is stale, so the malformed file is refused.
        return file.len() == copy.len();
    };
    let has_grown = now
        .last()
        .is_some_and(|new| before.last().is_none_or(|old| new.at > old.at));
    let mut removals = before.iter().map(|it| {
        let fields = &copy[it.at..it.at + layout::TYPE_AT];
        (it.at, [fields, &layout::REMOVED.to_le_bytes()].concat())
    });
    let has_removal = removals.any(|(at, it)| file.get(at..at + it.len()) == Some(&it));
    now != before && !has_grown && !has_removal && !is_edited(&now, &before)
}

/// Returns whether the entries have changed in a way that takes a writer. Damage that leaves a
/// well-formed file changes single fields, cuts off entries, or repeats them.
fn is_edited(now: &[Entry], before: &[Entry]) -> bool {
    let is_seed = |entries: &[Entry]| {
        let is_part = |it: &Entry| it.is_valid_snapshot() && it.log_position == 0;
        entries.iter().all(is_part) && entries.iter().any(|it| it.service_id == layout::NO_SERVICE)
    };
    let repeats = |entries: &[Entry]| {
        let distinct: BTreeSet<_> = entries.iter().map(Entry::encode).collect();
        entries.len() - distinct.len()
    };
    let (mut replaced, mut invalidated, mut has_ended_term) = (0, 0, false);
    for new in now {
        let Ok(old) = before.binary_search_by_key(&new.at, |it| it.at) else {
            continue;
        };
        let old = &before[old];
        let [old_bytes, new_bytes] = [old, new].map(Entry::encode);
        let fields = old_bytes.chunks(8).zip(new_bytes.chunks(8)).take(6);
        replaced += usize::from(fields.filter(|(old, new)| old != new).count() > 1);
        invalidated += usize::from(old.is_valid != new.is_valid);
        let changed = (old.log_position ^ new.log_position).to_le_bytes();
        has_ended_term |= new.kind == Kind::Term
            && new.log_position > old.log_position
            && new.log_position % FRAME_ALIGNMENT == 0
            && changed.iter().filter(|it| **it != 0).count() > 1;
    }
    // A snapshot has at least two entries, and sorting moves at least two.
    let is_rewritten = replaced > 1 || (replaced == 1 && now.len() < before.len());
    repeats(now) <= repeats(before)
        && (is_rewritten || invalidated > 1 || has_ended_term || (is_seed(now) && !is_seed(before)))
}
