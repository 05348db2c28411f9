//! An agent's open files and file operations in the plain backend, which uses ordinary system calls
//! instead of `io_uring`.

use std::sync::Arc;

use crate::io::{
    backend::IoWork,
    completions::CompletionQueue,
    file_call::{FileCall, OpenFile},
    files::{File, FileAction, FileOp, FileOps},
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
            match op {
                FileOp::Adopt { file, token } => {
                    put(&mut self.open, file.slot, (file, OpenFile::of(token)));
                }
                FileOp::Hint(file, act) => flushes.perform_unawaited(self.call_on(file, act)),
                FileOp::Act(ticket, file, act) => {
                    let call = self.call_on(file, act);
                    if let FileAction::Close = call.act {
                        self.open[usize::from(file.slot)] = None;
                    }
                    if let Some(outcome) = flushes.perform(ticket, call, work) {
                        inbox.push_completion(ticket, outcome);
                    }
                }
            }
        }
        files.taken();
    }

    fn call_on(&self, file: File, act: FileAction) -> FileCall {
        let open = self.open[usize::from(file.slot)]
            .as_ref()
            .filter(|(handle, _)| *handle == file);
        let (_, open) = open.expect("handles are only issued for adopted files");
        let file = Arc::clone(open);
        FileCall { file, act }
    }
}
