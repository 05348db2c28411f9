//! The catalog of a running archive, together with its file and the queue of edits that need disk
//! space.

use std::collections::VecDeque;

use taranis_runtime::{
    io::{BlockingOps, Completion, FileOps},
    readiness::{Due, Readiness, Schedule},
};
use taranis_transport::client::Image;

use super::aliases::AliasIndex;
use crate::{
    catalog::{
        Catalog, CatalogFile, Changes, Compaction, Mark, Recording, RefusedEdit, Room,
        StoredRecording, UnwrittenEdits, file::CatalogWriteFailed, layout::FILE_NAME,
    },
    control::ClientRequest,
    error::{ErrorCode, Refusal},
    io_failure::code_of,
};

/// A catalog edit that waits for disk space.
#[derive(Debug)]
pub(crate) enum Edit {
    /// Adds a new recording for an image.
    Record {
        subscription_id: i64,
        image: Box<Image>,
    },
    /// Changes the channel of a recording.
    Channel {
        client_request: ClientRequest,
        id: i64,
        original: String,
        stripped: String,
    },
    /// Prepares a replication's destination from the descriptor of its source.
    PrepareDestination {
        replication_id: i64,
        source: Box<Recording>,
    },
    /// Removes the entries of purged recordings, if there are enough of them.
    Compact,
}

/// The in-memory catalog and its file. Each change of the catalog queues its writes to the file.
pub(crate) struct CatalogStore {
    catalog: Catalog,
    /// The original channels of its recordings.
    aliases: AliasIndex,
    file: CatalogFile,
    unwritten: UnwrittenEdits,
    edits: VecDeque<Edit>,
    /// A recording of [repeatable](Recording::is_repeatable) output whose sync has failed in this run.
    lost_output: Option<i64>,
}

impl CatalogStore {
    pub(super) fn new(catalog: Catalog, file: CatalogFile) -> Self {
        let mut aliases = AliasIndex::default();
        for it in catalog.from(0) {
            aliases.insert(it.id, &it.original_channel);
        }
        Self {
            catalog,
            aliases,
            file,
            unwritten: UnwrittenEdits::default(),
            edits: [Edit::Compact].into(),
            lost_output: None,
        }
    }

    pub(super) fn catalog(&self) -> &Catalog {
        &self.catalog
    }

    pub(super) fn aliases(&self) -> &AliasIndex {
        &self.aliases
    }

    /// Returns a recording, or the error response for an unknown id.
    pub(super) fn recording(&self, id: i64) -> Result<&Recording, Refusal> {
        self.catalog.get(id).ok_or_else(|| {
            let reason = format!("unknown recording id: {id}");
            Refusal::new(ErrorCode::UnknownRecording, reason)
        })
    }

    pub(super) fn unwritten(&self) -> &UnwrittenEdits {
        &self.unwritten
    }

    /// Returns the proof that the file has a recording, unless an edit of it is still being written.
    pub(super) fn stored(&self, id: i64) -> Option<StoredRecording<'_>> {
        self.unwritten.stored(self.catalog.get(id)?)
    }

    /// Changes the recording `id`, and returns the mark at which the file has the change.
    pub(super) fn edit(
        &mut self,
        id: i64,
        edit: impl FnOnce(&mut Catalog) -> Result<Changes, RefusedEdit>,
    ) -> Result<Mark, Refusal> {
        self.edit_in_steps(&[id], |catalog| Ok([edit(catalog)?]))
    }

    /// Stops or extends a recording, and returns the mark at which the file has that. Clients may see it
    /// earlier, because recovery finds the same stop position without it.
    pub(super) fn edit_run(
        &mut self,
        edit: impl FnOnce(&mut Catalog) -> Result<Changes, RefusedEdit>,
    ) -> Result<Mark, Refusal> {
        Ok(self.file.stage(edit(&mut self.catalog)?))
    }

    /// Like [`Self::edit`], for an edit of several recordings that consists of several sets of writes.
    pub(super) fn edit_in_steps<C: IntoIterator<Item = Changes>>(
        &mut self,
        ids: &[i64],
        edit: impl FnOnce(&mut Catalog) -> Result<C, RefusedEdit>,
    ) -> Result<Mark, Refusal> {
        self.index(ids, AliasIndex::remove);
        let edited = edit(&mut self.catalog);
        self.index(ids, AliasIndex::insert);
        for changes in edited? {
            self.file.stage(changes);
        }
        let mark = self.mark();
        ids.iter().for_each(|id| self.unwritten.add(*id, mark));
        Ok(mark)
    }

    fn index(&mut self, ids: &[i64], change: fn(&mut AliasIndex, i64, &str)) {
        for it in ids.iter().filter_map(|id| self.catalog.get(*id)) {
            change(&mut self.aliases, it.id, &it.original_channel);
        }
    }

    /// Adds a recording, and returns its id and the mark at which the file has it.
    pub(super) fn add(&mut self, new: Recording) -> Result<(i64, Mark), Refusal> {
        let (id, changes) = self.catalog.added(new)?;
        Ok((id, self.edit(id, |_| Ok(changes))?))
    }

    pub(super) fn move_start(&mut self, id: i64, position: i64) -> Result<Mark, Refusal> {
        self.edit(id, |catalog| catalog.start_moved(id, position))
    }

    /// Marks a recording as completely on disk.
    pub(super) fn seal(&mut self, id: i64) {
        self.file.stage(self.catalog.sealed(id));
    }

    pub(super) fn mark_synced(&mut self, id: i64, position: i64) {
        self.file.stage(self.catalog.synced_to(id, position));
    }

    pub(super) fn forbid_seal(&mut self, id: i64) {
        self.file.stage(self.catalog.seal_forbidden(id));
    }

    /// Notes that some of a recording's data may never reach the disk, although the next sync succeeds.
    pub(super) fn on_failed_sync(&mut self, id: i64) {
        self.forbid_seal(id);
        if self.catalog.get(id).is_some_and(Recording::is_repeatable) {
            self.lost_output = Some(id);
        }
    }

    pub(super) const fn lost_output(&self) -> Option<i64> {
        self.lost_output
    }

    pub(super) fn compact(&mut self, plan: &Compaction) {
        self.file.stage(plan.apply(&mut self.catalog));
    }

    /// Returns the mark at which the file has all changes so far.
    pub(super) fn mark(&self) -> Mark {
        self.file.mark()
    }

    /// Returns the mark that the file has reached.
    pub(super) fn written(&self) -> Mark {
        self.file.written()
    }

    pub(super) fn is_written(&self, mark: Mark) -> bool {
        self.file.is_written(mark)
    }

    pub(super) fn queue_edit(&mut self, edit: Edit) {
        self.edits.push_back(edit);
    }

    pub(super) fn first_edit(&self) -> Option<&Edit> {
        self.edits.front()
    }

    pub(super) fn take_edit(&mut self) -> Option<Edit> {
        self.edits.pop_front()
    }

    pub(super) fn drop_edits(&mut self) {
        self.edits.clear();
    }

    /// Returns whether the disk space for an edit is reserved, and requests it if not.
    pub(super) fn has_room(&mut self, room: Room) -> Result<bool, Refusal> {
        self.file.has_room(room).map_err(|failure| {
            let reason = format!("{FILE_NAME}: no room for the recording: {failure}");
            Refusal::new(code_of(failure), reason)
        })
    }

    pub(super) fn is_writing(&self) -> bool {
        !self.file.is_idle()
    }

    /// Handles the result of an I/O operation on the catalog file, and returns any other.
    pub(super) fn ended(
        &mut self,
        completion: Completion,
        files: &mut FileOps,
        blocking_ops: &mut BlockingOps,
    ) -> Option<Completion> {
        let left = self.file.take(completion, files, blocking_ops);
        self.unwritten.remove_written(&self.file);
        left
    }

    /// Starts the next write to the file, and returns the work count.
    pub(super) fn turn(
        &mut self,
        files: &mut FileOps,
        blocking_ops: &mut BlockingOps,
    ) -> Result<usize, CatalogWriteFailed> {
        self.file.work(files, blocking_ops)
    }
}

impl Readiness for CatalogStore {
    fn add_deadlines(&self, schedule: &mut Schedule) {
        schedule.add(Due::busy_if(!self.edits.is_empty() || self.is_writing()));
    }
}
