//! Copies a range of a recording into a file of its own, before a member cuts it off. The file has the
//! same form as those of recovery, `cut-<recording id>-<position>.<epoch ms>.dat`.

use std::{
    ops::Range,
    path::{Path, PathBuf},
    task::{Poll, ready},
};

use taranis_runtime::{
    cycle::Cycle,
    io::{Completion, Durability, FileOps, IoFailure, Opening},
    mem::Span,
};

use crate::{
    catalog::Recording,
    sums::{CHUNK, LazyFile, PAGE, span_of},
};

/// A copy in progress.
pub(super) struct Saving {
    recording: Recording,
    directory: PathBuf,
    pub(super) path: PathBuf,
    pub(super) start: i64,
    rest: Range<i64>,
    target: LazyFile,
    /// The part that is being copied, with its segment file until that has been read.
    part: Option<(Span, Option<LazyFile>)>,
    /// The position up to which the parts are single pages, because a longer read has failed.
    paged_to: i64,
}

impl Saving {
    pub(super) fn new(
        directory: &Path,
        recording: &Recording,
        range: Range<i64>,
        now_ms: i64,
    ) -> Self {
        let path = directory.join(format!("cut-{}-{}.{now_ms}.dat", recording.id, range.start));
        let len = (range.end - range.start).unsigned_abs();
        Self {
            recording: recording.clone(),
            directory: directory.to_owned(),
            target: LazyFile::new(path.clone(), Opening::New { len }),
            path,
            start: range.start,
            rest: range,
            part: None,
            paged_to: 0,
        }
    }

    fn source(&mut self) -> Option<&mut LazyFile> {
        self.part.as_mut()?.1.as_mut()
    }

    pub(super) fn is_waiting(&self) -> bool {
        let source = self.part.as_ref().and_then(|it| it.1.as_ref());
        source.unwrap_or(&self.target).is_waiting()
    }

    /// Takes the completion of this copy's operation, and returns any other.
    pub(super) fn ended(&mut self, completion: Completion) -> Option<Completion> {
        let completion = self.target.ended(completion)?;
        (self.source().into_iter()).try_fold(completion, |left, it| it.ended(left))
    }

    /// Is ready once the copy is on disk. It has zeros for the pages that cannot be read.
    pub(super) fn poll(&mut self, cycle: &mut Cycle<'_>) -> Poll<Result<(), IoFailure>> {
        while !self.rest.is_empty() {
            let (position, segment) = (self.rest.start, self.recording.segment_of(self.rest.start));
            let unit = if position < self.paged_to {
                PAGE
            } else {
                CHUNK
            };
            let end = self.rest.end.min((position & -unit) + unit);
            let end = end.min(self.recording.geometry.next_base(segment.base));
            let (span, source) = self.part.get_or_insert_with(|| {
                let file = LazyFile::new(segment.path_in(&self.directory), Opening::Existing);
                (span_of(&vec![0; (end - position) as usize]), Some(file))
            });
            if let Some(file) = source {
                let at = (position - segment.base).unsigned_abs();
                let read = ready!(file.read(span.clone(), at, cycle));
                file.close(cycle.files);
                *source = None;
                if read.is_err() && unit > PAGE {
                    (self.part, self.paged_to) = (None, end);
                    continue;
                }
            }
            let at = (position - self.start).unsigned_abs();
            ready!(self.target.write(span, at, Durability::OnDisk, cycle))?;
            (self.part, self.rest.start) = (None, end);
        }
        Poll::Ready(Ok(()))
    }

    pub(super) fn close(&mut self, files: &mut FileOps) {
        self.target.close(files);
    }
}
