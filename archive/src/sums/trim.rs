//! Makes a checksum file end where its recording is truncated or extended.

use std::{
    path::{Path, PathBuf},
    task::{Poll, ready},
};

use taranis_runtime::{
    cycle::Cycle,
    io::{BlockingOp, Completion, Durability, FileOps, IoFailure, Opening},
    mem::Span,
};

use super::{Entry, LazyFile, SECTOR, SectorReader, offset_of, path_of, sectors, span_of};
use crate::{catalog::Recording, segment::Geometry};

/// Shortens the entry of the last sector, and erases the later ones. It must finish before the data
/// is erased, because only the whole sector can show whether the part that stays is sound.
#[derive(Debug)]
pub(crate) struct Trim {
    reader: SectorReader,
    geometry: Geometry,
    path: PathBuf,
    file: LazyFile,
    /// Whether a segment without a checksum file gets one, as it must for an extension.
    creates: bool,
    last: Entry,
    step: Step,
}

#[derive(Debug)]
enum Step {
    Read,
    Shorten(Span),
    Erase,
    /// A new file is written under another name, because an empty one would mean damage.
    Create(Span),
    Rename,
    Done,
}

impl Trim {
    /// `position` lies inside a segment, after the recording's start.
    pub(crate) fn new(
        directory: &Path,
        recording: &Recording,
        position: i64,
        creates: bool,
    ) -> Self {
        let segment = recording.segment_of(position);
        let path = path_of(directory, segment);
        Self {
            reader: SectorReader::before(directory, segment, position),
            geometry: recording.geometry,
            file: LazyFile::new(path.clone(), Opening::Existing),
            path,
            creates,
            last: Entry::default(),
            step: Step::Read,
        }
    }

    /// Sets whether the segment stays damaged if it has no checksum file, instead of unchecked.
    pub(crate) const fn need_sums(&mut self, needs_sums: bool) {
        self.reader.need_sums(needs_sums);
    }

    /// Takes the completion of this operation, and returns any other.
    pub(crate) fn ended(&mut self, completion: Completion) -> Option<Completion> {
        self.file.ended(self.reader.ended(completion)?)
    }

    /// Returns the position of the last sector if it is damaged, once the operation has finished.
    pub(crate) fn damage(&self) -> Option<i64> {
        self.reader.first_damage().map(|it| it.start)
    }

    /// Advances the operation, which results in the entry of the last sector.
    pub(crate) fn poll(&mut self, cycle: &mut Cycle<'_>) -> Poll<Result<Entry, IoFailure>> {
        let result = ready!(self.advance(cycle));
        self.reader.close(FileOps::of(cycle));
        self.file.close(FileOps::of(cycle));
        Poll::Ready(result.map(|()| self.last))
    }

    fn advance(&mut self, cycle: &mut Cycle<'_>) -> Poll<Result<(), IoFailure>> {
        let (segment, sector) = (self.reader.segment(), self.reader.range().start);
        let durability = Durability::OnDisk;
        loop {
            self.step = match &self.step {
                Step::Read => {
                    ready!(self.reader.poll(cycle))?;
                    self.plan()
                }
                Step::Shorten(entry) => {
                    ready!(
                        self.file
                            .write(entry, offset_of(segment, sector), durability, cycle)
                    )?;
                    Step::Erase
                }
                Step::Erase => {
                    let at = offset_of(segment, sector + SECTOR);
                    let erase = |path| BlockingOp::ZeroFrom {
                        path,
                        at,
                        durability,
                    };
                    ready!(self.file.perform(erase, cycle))?;
                    Step::Done
                }
                Step::Create(image) => {
                    ready!(self.file.write(image, 0, durability, cycle))?;
                    Step::Rename
                }
                Step::Rename => {
                    let rename = |from| BlockingOp::Rename {
                        from,
                        to: self.path.clone(),
                    };
                    ready!(self.file.perform(rename, cycle))?;
                    Step::Done
                }
                Step::Done => return Poll::Ready(Ok(())),
            };
        }
    }

    fn plan(&mut self) -> Step {
        let (segment, range) = (self.reader.segment(), self.reader.range());
        let (sector, bytes) = (range.start, self.reader.bytes(range));
        self.last = match self.reader.entry(sector) {
            Some(entry) if bytes.len() == entry.length.into() => {
                self.last = entry;
                return Step::Erase;
            }
            _ if self.damage().is_some() => Entry::of_damaged(bytes),
            _ => Entry::of(bytes),
        };
        let last = self.last.encode(sector).to_le_bytes();
        if self.reader.has_sums() {
            return Step::Shorten(span_of(&last));
        }
        if !self.creates {
            return Step::Done;
        }
        let is_lost = self.reader.needs_sums();
        let earlier = sectors(segment.base..sector).map(|(at, _)| {
            if is_lost {
                0
            } else {
                Entry::default().encode(at)
            }
        });
        let mut image: Vec<u8> = earlier.flat_map(u64::to_le_bytes).chain(last).collect();
        image.resize(
            offset_of(segment, self.geometry.next_base(segment.base)) as usize,
            0,
        );
        self.file = LazyFile::new(self.path.with_extension("sum.new"), Opening::OrEmpty);
        Step::Create(span_of(&image))
    }
}
