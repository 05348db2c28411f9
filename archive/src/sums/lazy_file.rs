//! A file that is opened by its first transfer, and whose transfers are polled.

use std::{
    io::ErrorKind,
    path::PathBuf,
    task::{Poll, ready},
};

use taranis_runtime::{
    cycle::Cycle,
    io::{
        BlockingOp, BlockingOps, Completion, Durability, File, FileAccess, FileOps, IoFailure,
        Opening, Outcome, Ticket,
    },
    mem::{Region, Span},
};

use crate::io_failure::{NO_SPACE, TOO_MANY_FILES, failure_of};

/// A file with at most one operation in flight. Repeat a call, with the same arguments, until it
/// is ready.
#[derive(Debug)]
pub(crate) struct LazyFile {
    path: PathBuf,
    access: FileAccess,
    opening: Opening,
    file: Option<File>,
    alignment: u32,
    /// The file's length when it was opened.
    found_length: u64,
    ticket: Option<Ticket>,
    outcome: Option<Outcome>,
    /// The number of bytes of the current write that are done.
    written: usize,
}

impl LazyFile {
    pub(crate) const fn new(path: PathBuf, opening: Opening) -> Self {
        Self {
            path,
            access: FileAccess::Buffered,
            opening,
            file: None,
            alignment: 1,
            found_length: 0,
            ticket: None,
            outcome: None,
            written: 0,
        }
    }

    /// Reopens an open file for reads that bypass the page cache, if its file system allows that.
    pub(crate) fn bypass_cache(&mut self, files: &mut FileOps) {
        if self.file.is_some() && self.opening == Opening::Existing {
            self.close(files);
            // `Opening::Existing` would prepare the file for writes, and allocate its holes.
            (self.access, self.opening) = (FileAccess::Direct, Opening::OrEmpty);
        }
    }

    /// Goes back to the page cache after a direct read was rejected, and returns whether it did.
    pub(crate) fn use_cache(&mut self, files: &mut FileOps) -> bool {
        let was_direct = self.access == FileAccess::Direct;
        if was_direct {
            self.close(files);
            self.access = FileAccess::Buffered;
        }
        was_direct
    }

    /// Returns what the offsets and lengths of transfers must be multiples of, once the file is open.
    pub(crate) fn alignment(&self) -> i64 {
        self.alignment.into()
    }

    pub(crate) const fn is_open(&self) -> bool {
        self.file.is_some()
    }

    /// Returns whether the file is open, or need not be created.
    pub(crate) fn exists(&self) -> bool {
        self.is_open() || self.opening == Opening::Existing
    }

    /// Returns whether only a completion can advance the current call.
    pub(crate) const fn is_waiting(&self) -> bool {
        self.ticket.is_some()
    }

    /// Takes the completion of this file's operation, and returns any other.
    #[inline]
    pub(crate) fn ended(&mut self, completion: Completion) -> Option<Completion> {
        if self.ticket != Some(completion.ticket) {
            return Some(completion);
        }
        (self.ticket, self.outcome) = (None, Some(completion.outcome));
        None
    }

    fn poll(&mut self, submit: impl FnOnce(&Self) -> Option<Ticket>) -> Poll<Outcome> {
        if self.ticket.is_none() && self.outcome.is_none() {
            self.ticket = submit(self);
        }
        self.outcome.take().map_or(Poll::Pending, Poll::Ready)
    }

    pub(crate) fn open(&mut self, cycle: &mut Cycle<'_>) -> Poll<Result<File, IoFailure>> {
        loop {
            if let Some(file) = self.file {
                return Poll::Ready(Ok(file));
            }
            let open = |it: &Self| BlockingOp::OpenFile {
                path: it.path.clone(),
                access: it.access,
                opening: it.opening,
            };
            match ready!(self.poll(|it| BlockingOps::of(cycle).ask(open(it)).ok())) {
                Outcome::File(token) => {
                    (self.alignment, self.found_length) = (token.alignment(), token.len());
                    self.file = Some(
                        FileOps::of(cycle)
                            .adopt(token)
                            .map_err(|_| TOO_MANY_FILES)?,
                    );
                }
                Outcome::Failed(failure)
                    if self.access == FileAccess::Direct
                        && failure.kind() == ErrorKind::InvalidInput =>
                {
                    self.access = FileAccess::Buffered;
                }
                other => return Poll::Ready(Err(failure_of(&other))),
            }
        }
    }

    /// Extends a short file with zeros.
    pub(crate) fn lengthen(
        &mut self,
        length: u64,
        cycle: &mut Cycle<'_>,
    ) -> Poll<Result<(), IoFailure>> {
        ready!(self.open(cycle))?;
        if self.found_length < length {
            ready!(self.write(&span_of(&[0]), length - 1, Durability::OnDisk, cycle))?;
            self.found_length = length;
        }
        Poll::Ready(Ok(()))
    }

    /// Returns the number of bytes read, which is short at the end of the file.
    pub(crate) fn read(
        &mut self,
        span: Span,
        at: u64,
        cycle: &mut Cycle<'_>,
    ) -> Poll<Result<usize, IoFailure>> {
        let file = ready!(self.open(cycle))?;
        self.poll(|_| FileOps::of(cycle).read(file, span, at).ok())
            .map(moved)
    }

    /// Writes the whole span.
    pub(crate) fn write(
        &mut self,
        span: &Span,
        at: u64,
        durability: Durability,
        cycle: &mut Cycle<'_>,
    ) -> Poll<Result<(), IoFailure>> {
        let file = ready!(self.open(cycle))?;
        while self.written < span.len() {
            let done = self.written;
            let rest = span.region().span(span.offset() + done, span.len() - done);
            let write = |_: &Self| {
                FileOps::of(cycle)
                    .write(file, rest.ok()?, at + done as u64, durability)
                    .ok()
            };
            match moved(ready!(self.poll(write)))? {
                0 => return Poll::Ready(Err(NO_SPACE)),
                count => self.written += count,
            }
        }
        self.written = 0;
        Poll::Ready(Ok(()))
    }

    /// Performs a blocking operation that returns no value.
    pub(crate) fn perform(
        &mut self,
        operation: impl FnOnce(PathBuf) -> BlockingOp,
        cycle: &mut Cycle<'_>,
    ) -> Poll<Result<(), IoFailure>> {
        let polled = self.poll(|it| BlockingOps::of(cycle).ask(operation(it.path.clone())).ok());
        polled.map(|outcome| match outcome {
            Outcome::Done => Ok(()),
            other => Err(failure_of(&other)),
        })
    }

    /// Takes the open file, which the caller must release. A later transfer opens it again.
    pub(crate) const fn take(&mut self) -> Option<File> {
        if self.is_open()
            && matches!(
                self.opening,
                Opening::New { .. } | Opening::NewUnsynced { .. }
            )
        {
            self.opening = Opening::Existing;
        }
        self.file.take()
    }

    pub(crate) fn close(&mut self, files: &mut FileOps) {
        if let Some(file) = self.take() {
            files.release(file);
        }
    }
}

fn moved(outcome: Outcome) -> Result<usize, IoFailure> {
    match outcome {
        Outcome::Moved(count) => Ok(count),
        other => Err(failure_of(&other)),
    }
}

/// Copies bytes into memory that a write can use.
pub(crate) fn span_of(bytes: &[u8]) -> Span {
    let span = Region::heap(bytes.len().max(1)).span(0, bytes.len());
    let span = span.expect("the region is long enough");
    span.write(bytes);
    span
}
