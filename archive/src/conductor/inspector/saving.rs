//! Copies a range of a recording into a file of its own, before a member cuts it off. The file has the
//! same form as those of recovery, `cut-<recording id>-<position>.<epoch ms>.dat`.

use std::{
    io::ErrorKind,
    ops::Range,
    path::{Path, PathBuf},
    task::{Poll, ready},
};

use taranis_runtime::{
    cycle::Cycle,
    io::{BlockingOp, Completion, Durability, FileOps, IoFailure, Opening},
    mem::Span,
};

use crate::{
    catalog::Recording,
    io_failure::is_damage,
    sums::{CHUNK, LazyFile, PAGE, span_of},
};

/// The name of a copy until it is complete. All copies share it, so interrupted ones leave only one file.
const UNFINISHED: &str = "cut-unfinished.tmp";

#[derive(Clone, Copy)]
enum Stage {
    /// What an interrupted copy has left is being removed.
    Clearing,
    Copying,
    Naming,
    Saved,
    Discarding(IoFailure),
}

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
    stage: Stage,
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
            target: LazyFile::new(directory.join(UNFINISHED), Opening::NewUnsynced { len }),
            stage: if range.is_empty() {
                Stage::Saved
            } else {
                Stage::Clearing
            },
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

    /// Is ready once the copy is on disk under its name, or has failed and is removed.
    pub(super) fn poll(&mut self, cycle: &mut Cycle<'_>) -> Poll<Result<(), IoFailure>> {
        let unlink = |path| BlockingOp::Unlink { path };
        loop {
            let (result, next) = match self.stage {
                Stage::Clearing => (ready!(self.target.perform(unlink, cycle)), Stage::Copying),
                Stage::Copying => (ready!(self.copy(cycle)), Stage::Naming),
                Stage::Naming => {
                    let to = &self.path;
                    let rename = |from| BlockingOp::Rename {
                        from,
                        to: to.clone(),
                    };
                    (ready!(self.target.perform(rename, cycle)), Stage::Saved)
                }
                Stage::Saved => return Poll::Ready(Ok(())),
                Stage::Discarding(failure) => {
                    // If the file stays, the next copy replaces it.
                    let _ = ready!(self.target.perform(unlink, cycle));
                    return Poll::Ready(Err(failure));
                }
            };
            self.target.close(FileOps::of(cycle));
            self.stage = result.map_or_else(Stage::Discarding, |()| next);
        }
    }

    /// Copies the rest. It writes zeros for what the disk has lost: an unreadable page, and a segment file
    /// that is missing or too short. Any other error may pass, so it fails the copy.
    fn copy(&mut self, cycle: &mut Cycle<'_>) -> Poll<Result<(), IoFailure>> {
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
                let is_open = file.is_open();
                file.close(FileOps::of(cycle));
                *source = None;
                match read {
                    Ok(0) => {}
                    // A read can end early, as before an unreadable page.
                    Ok(count) => {
                        *span = (span.region().span(0, count)).expect("it is a part of the span");
                    }
                    Err(failure) if !is_open && failure.kind() == ErrorKind::NotFound => {}
                    Err(failure) if !is_open || !is_damage(&failure.into()) => {
                        return Poll::Ready(Err(failure));
                    }
                    Err(_) if unit > PAGE => {
                        (self.part, self.paged_to) = (None, end);
                        continue;
                    }
                    Err(_) => {}
                }
            }
            let at = (position - self.start).unsigned_abs();
            ready!(self.target.write(span, at, Durability::OnDisk, cycle))?;
            self.rest.start += span.len() as i64;
            self.part = None;
        }
        Poll::Ready(Ok(()))
    }
}
