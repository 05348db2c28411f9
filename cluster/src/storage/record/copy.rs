//! One file of the member record. It has two slots of equal length, which are written in turn, so a torn
//! write leaves the version before it. The file is allocated whole, so a full disk refuses no write.
//!
//! A write puts the text into its slot twice, each time from the start of a page and followed by zeros. The
//! second text stands in for a damaged first one. The intact text with the highest sequence number counts.
//!
//! ```text
//! Taranis member record
//! format=1
//! lineage=9b1f6c0d22e47a35   drawn when the record is created
//! sequence=17
//! previous=1c291ca3          the checksum of the version that it replaces in the cluster directory
//! …                          the sections
//! crc32=77d0e1b5             of all preceding bytes
//! ```

use std::{
    io,
    path::{Path, PathBuf},
};

use taranis_runtime::io::{Disk, Durability};

use super::{FILE_NAME, Record};
use crate::{
    consensus::roster::text::{field, hex},
    storage::{damage, error::StorageError, file_writer::WriteStep, whole_file},
};

const MAGIC: &str = "Taranis member record\n";
const FORMAT: &str = "format=1\n";
const PAGE: usize = 4096;
/// The length of a slot, unless the record has needed more.
const SLOT_LENGTH: usize = 64 << 10;

/// The place of a version in the record's history.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Head {
    /// Sequence numbers can be compared only within a lineage.
    pub(super) lineage: u64,
    pub(super) sequence: u64,
    pub(super) previous: u32,
}

/// The record as one write has stored it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Version {
    pub(super) head: Head,
    pub(super) record: Record,
    pub(super) checksum: u32,
}

/// The bytes of one write.
#[derive(Debug)]
pub(super) struct Image {
    bytes: Vec<u8>,
    pub(super) checksum: u32,
}

impl Image {
    pub(super) fn of(head: Head, record: &Record) -> Self {
        let Head {
            lineage,
            sequence,
            previous,
        } = head;
        let text = format!(
            "{MAGIC}{FORMAT}lineage={lineage:016x}\nsequence={sequence}\nprevious={previous:08x}\n{}",
            record.encode()
        );
        let mut bytes = damage::with_line(&text).into_bytes();
        bytes.resize((bytes.len() + 1).next_multiple_of(PAGE), 0);
        Self {
            bytes: bytes.repeat(2),
            checksum: crc32fast::hash(text.as_bytes()),
        }
    }

    /// Returns what a restart would read from it.
    pub(super) fn read_back(&self) -> Option<Record> {
        Record::in_file(&self.bytes)
    }

    /// Returns the first slot of a new file.
    fn as_slot(&self) -> Vec<u8> {
        let mut slot = self.bytes.clone();
        slot.resize(SLOT_LENGTH.max(slot.len().next_power_of_two()), 0);
        slot
    }
}

/// A file of the record, and where its next version goes.
#[derive(Clone, Debug)]
pub(super) struct Slots {
    pub(super) path: PathBuf,
    /// 0 if the file must be created, because it is missing or a part of it is lost.
    slot_length: usize,
    /// The slot that does not hold the newest version.
    next: usize,
}

/// What a file holds.
#[derive(Debug)]
pub(super) enum Content {
    Missing,
    Damaged,
    Intact(Box<Version>),
}

impl Slots {
    /// Reads the file of a directory. This function blocks.
    pub(super) fn read(disk: &dyn Disk, directory: &Path) -> Result<(Self, Content), StorageError> {
        let mut slots = Self {
            path: directory.join(FILE_NAME),
            slot_length: 0,
            next: 0,
        };
        let failed = StorageError::at(&slots.path);
        let file = match whole_file::read(disk, &slots.path) {
            Ok(None) => return Ok((slots, Content::Missing)),
            Ok(Some(file)) => {
                let is_whole = file.len() >= 2 * SLOT_LENGTH && file.len().is_power_of_two();
                slots.slot_length = if is_whole { file.len() / 2 } else { 0 };
                file
            }
            Err(error) if damage::is_unreadable(&error) => {
                readable_pages(disk, &slots.path).map_err(failed)?
            }
            Err(error) => return Err(failed(error)),
        };
        let newest = newest_in(&file).map_err(|cause| StorageError::File {
            path: slots.path.clone(),
            cause: cause.into(),
        })?;
        let Some((at, version)) = newest else {
            slots.slot_length = 0;
            return Ok((slots, Content::Damaged));
        };
        slots.next = usize::from(at < slots.slot_length);
        Ok((slots, Content::Intact(Box::new(version))))
    }

    /// Returns the step that stores an image.
    pub(super) fn step(&mut self, image: &Image) -> WriteStep {
        if image.bytes.len() > self.slot_length {
            let mut image = image.as_slot();
            (self.slot_length, self.next) = (image.len(), 1);
            image.resize(2 * self.slot_length, 0);
            return WriteStep::Replace { image };
        }
        let at = (self.next * self.slot_length) as u64;
        self.next ^= 1;
        WriteStep::Write {
            at,
            bytes: image.bytes.clone(),
            durability: Durability::OnDisk,
        }
    }

    /// Stores an image. This function blocks.
    pub(super) fn write(&mut self, disk: &mut dyn Disk, image: &Image) -> Result<(), StorageError> {
        let (step, path) = (self.step(image), &self.path);
        let written = match step {
            WriteStep::Write { at, bytes, .. } => {
                (disk.write_at(path, at, &bytes)).and_then(|()| disk.sync(path))
            }
            WriteStep::Replace { image } => {
                let new = whole_file::suffixed(path, ".new");
                (disk.remove(&new))
                    .and_then(|()| disk.create_in_place(&new, &image, image.len() as u64))
                    .and_then(|()| disk.rename(&new, path))
            }
        };
        written.map_err(StorageError::at(path))
    }
}

/// Reads a file of which the disk cannot return everything. Unreadable pages are zeros.
fn readable_pages(disk: &dyn Disk, path: &Path) -> io::Result<Vec<u8>> {
    let files = disk.list(path.parent().unwrap_or(path))?;
    let length = files.iter().find(|it| it.name == FILE_NAME);
    let mut file = vec![0; length.map_or(0, |it| it.len.min(whole_file::LENGTH_MAX)) as usize];
    for (index, page) in file.chunks_mut(PAGE).enumerate() {
        match disk.read_at(path, (index * PAGE) as u64, page) {
            Err(error) if damage::is_unreadable(&error) => page.fill(0),
            read => drop(read?),
        }
    }
    Ok(file)
}

impl Record {
    /// Returns the record in the bytes of one copy, if that is intact.
    pub fn in_file(file: &[u8]) -> Option<Self> {
        Some(newest_in(file).ok()??.1.record)
    }
}

/// Returns the newest intact version in a file, and its offset.
fn newest_in(file: &[u8]) -> Result<Option<(usize, Version)>, &'static str> {
    let mut newest: Option<(usize, Head, &str, u32)> = None;
    for at in (0..file.len()).step_by(PAGE) {
        let Some((text, checksum)) = text_at(&file[at..]) else {
            continue;
        };
        let (head, sections) = decode_head(text).ok_or(UNKNOWN_FORMAT)?;
        if newest.is_none_or(|it| it.1.sequence < head.sequence) {
            newest = Some((at, head, sections, checksum));
        }
    }
    let Some((at, head, sections, checksum)) = newest else {
        return Ok(None);
    };
    let version = Version {
        head,
        record: Record::decode(sections).ok_or(UNKNOWN_FORMAT)?,
        checksum,
    };
    Ok(Some((at, version)))
}

const UNKNOWN_FORMAT: &str = "a later release has written this file; expected format 1";

/// Returns the text after the first line and the checksum, if an intact record begins here.
fn text_at(bytes: &[u8]) -> Option<(&str, u32)> {
    bytes.strip_prefix(MAGIC.as_bytes())?;
    let text = damage::before_line(bytes.split(|it| *it == 0).next()?)?;
    let checksum = crc32fast::hash(text);
    Some((str::from_utf8(&text[MAGIC.len()..]).ok()?, checksum))
}

fn decode_head(text: &str) -> Option<(Head, &str)> {
    let lines = &mut text.strip_prefix(FORMAT)?.splitn(4, '\n');
    let head = Head {
        lineage: field(lines, "lineage", hex).ok()?,
        sequence: field(lines, "sequence", |it| it.parse().ok()).ok()?,
        previous: field(lines, "previous", |it| u32::from_str_radix(it, 16).ok()).ok()?,
    };
    Some((head, lines.next()?))
}
