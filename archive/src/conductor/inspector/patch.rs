//! Overwrites damaged sectors and their entries. A crash between the two writes leaves the sectors
//! damaged or sound, and changes no other.

use std::{
    path::Path,
    task::{Poll, ready},
};

use taranis_runtime::{
    cycle::Cycle,
    io::{Completion, Durability, FileOps, IoFailure, Opening},
    mem::Span,
};

use super::files::Extent;
use crate::sums::{self, Entry, LazyFile, PAGE, SECTOR, SectorReader, SumAtomics, span_of};

/// The writes of one repair.
#[derive(Debug)]
pub(super) struct Patch {
    /// The remaining writes. The last comes first.
    writes: Vec<Write>,
    /// The entry of the sector that the recorder is filling. Only the recorder may write it.
    open: Option<(SumAtomics, u64)>,
}

#[derive(Debug)]
struct Write {
    file: LazyFile,
    span: Span,
    at: u64,
    /// The length that the file must have, even if it was lost.
    file_length: u64,
}

impl Patch {
    /// Plans to put `bytes` in place of the range that `reader` has read.
    pub(super) fn new(
        directory: &Path,
        extent: &Extent<'_>,
        reader: &SectorReader,
        bytes: &[u8],
    ) -> Self {
        let (segment, range) = (reader.segment(), reader.range());
        let first = range.start & -SECTOR;
        let mut data = [&vec![0; (range.start - first) as usize], bytes].concat();
        let (mut entries, mut open) = (Vec::new(), None);
        for ((at, length), sector) in sums::sectors(range.clone()).zip(data.chunks(SECTOR as usize))
        {
            let mut entry = Entry::of(sector);
            let old = reader.entry(at).filter(|old| old.length == entry.length);
            entry.frame_end = old.map_or(entry.frame_end, |old| old.frame_end);
            match extent.live {
                Some(live) if length < SECTOR as usize => {
                    open = Some((live.clone(), entry.encode(at)))
                }
                _ if length < SECTOR as usize && range.end != extent.range.end => {}
                _ => entries.extend(entry.encode(at).to_le_bytes()),
            }
        }
        // A disk can write a page that it cannot read only as a whole.
        if extent.live.is_none() && range.end == extent.range.end {
            data.resize((sums::widen(&range, PAGE).end - first) as usize, 0);
        }
        let mut at = sums::offset_of(segment, first);
        if reader.are_sums_unreadable() {
            entries.splice(..0, vec![0; (at % PAGE as u64) as usize]);
            entries.resize(PAGE as usize, 0);
            at -= at % PAGE as u64;
        }
        let write = |path, bytes, at, file_length| Write {
            file: LazyFile::new(path, Opening::OrEmpty),
            span: span_of(bytes),
            at,
            file_length,
        };
        let length = extent.recording.geometry.segment_length().unsigned_abs();
        let writes = vec![
            write(
                segment.path_in(directory),
                &data,
                (first - segment.base).cast_unsigned(),
                length.into(),
            ),
            write(sums::path_of(directory, segment), &entries, at, 0),
        ];
        Self { writes, open }
    }

    pub(super) fn is_waiting(&self) -> bool {
        self.writes.last().is_some_and(|it| it.file.is_waiting())
    }

    /// Takes the completion of this patch's operation, and returns any other.
    pub(super) fn ended(&mut self, completion: Completion) -> Option<Completion> {
        self.writes
            .iter_mut()
            .try_fold(completion, |left, it| it.file.ended(left))
    }

    pub(super) fn poll(&mut self, cycle: &mut Cycle<'_>) -> Poll<Result<(), IoFailure>> {
        while let Some(it) = self.writes.last_mut() {
            let written = match ready!(it.file.lengthen(it.file_length, cycle)) {
                Ok(()) => ready!(it.file.write(&it.span, it.at, Durability::OnDisk, cycle)),
                failed => failed,
            };
            it.file.close(FileOps::of(cycle));
            self.writes.pop();
            written?;
        }
        if let Some((live, word)) = self.open.take() {
            live.set_repaired(word);
        }
        Poll::Ready(Ok(()))
    }
}
