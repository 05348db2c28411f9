//! An agent's open files and file operations in the plain backend, which uses ordinary system calls
//! instead of `io_uring`.

use std::sync::Arc;

use crate::io::{
    backend::IoWork,
    completions::CompletionQueue,
    file_call::{FileAction, FileCall, OpenFile},
    files::{File, FileOp, FileOps},
    flushes::FlushLink,
    table::put,
};

#[derive(Default)]
pub(super) struct AgentFiles {
    open: Vec<Option<(File, Arc<OpenFile>)>>,
}

impl AgentFiles {
    /// Performs all queued file operations in order. Those that would wait for the disk go to the
    /// fsync worker agent instead, if there is one.
    pub(super) fn perform(
        &mut self,
        files: &mut FileOps,
        flushes: &mut FlushLink,
        inbox: &mut CompletionQueue,
        work: &mut IoWork,
    ) {
        for op in files.staged.drain(..) {
            let (ticket, file, act) = match op {
                FileOp::Adopt { file, token } => {
                    put(&mut self.open, file.slot, (file, OpenFile::of(token)));
                    continue;
                }
                FileOp::Read {
                    ticket,
                    file,
                    span,
                    at,
                } => (ticket, file, FileAction::Read { span, at }),
                FileOp::Write {
                    ticket,
                    file,
                    span,
                    at,
                    durability,
                    ..
                } => {
                    let act = FileAction::Write {
                        span,
                        at,
                        durability,
                    };
                    (ticket, file, act)
                }
                FileOp::Sync { ticket, file, keep } => (ticket, file, FileAction::Sync { keep }),
                FileOp::Allocate {
                    ticket,
                    file,
                    range,
                } => (ticket, file, FileAction::Allocate(range)),
                FileOp::Hint { file, hint } => {
                    let (file, act) = (self.get(file), FileAction::Hint(hint));
                    flushes.perform_unawaited(FileCall { file, act });
                    continue;
                }
                FileOp::Release { ticket, file } => (ticket, file, FileAction::Close),
            };
            let call = FileCall {
                file: self.get(file),
                act,
            };
            if let FileAction::Close = call.act {
                self.open[usize::from(file.slot)] = None;
            }
            if let Some(outcome) = flushes.perform(ticket, call, work) {
                inbox.push_completion(ticket, outcome);
            }
        }
        files.taken();
    }

    fn get(&self, file: File) -> Arc<OpenFile> {
        let open = self.open[usize::from(file.slot)]
            .as_ref()
            .filter(|(handle, _)| *handle == file);
        let (_, open) = open.expect("handles are only issued for adopted files");
        Arc::clone(open)
    }
}
