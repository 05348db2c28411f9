//! The queue of catalog edits that need disk space.
//!
//! Edits are applied one at a time, and only once the space is available. If the disk is full, the
//! edit is refused and the archive keeps running.

use taranis_transport::client::Image;

use super::{
    core::ConductorState,
    requests::{ClientRequest, Refusal},
};
use crate::{
    catalog::{Compaction, Recording, Replacement, layout::FILE_NAME},
    io_failure::code_of,
};

/// A queued catalog edit.
#[derive(Debug)]
pub(super) enum Edit {
    /// Adds a new recording for an image.
    Record {
        subscription_id: i64,
        image: Box<Image>,
    },
    /// Changes the channel of a recording.
    Channel {
        asked: ClientRequest,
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

impl ConductorState {
    /// Applies queued edits in order, until one has to wait for disk space.
    pub(super) fn turn_edits(&mut self) -> usize {
        let mut work = 0;
        while let Some(edit) = self.edits.pop_front() {
            match self.has_room_for(&edit) {
                Ok(true) => self.make(edit),
                Ok(false) => {
                    self.edits.push_front(edit);
                    return work;
                }
                Err(refusal) => self.refuse_edit(edit, &refusal),
            }
            work += 1;
        }
        work
    }

    fn has_room_for(&mut self, edit: &Edit) -> Result<bool, Refusal> {
        let catalog = &self.catalog;
        let room = match edit {
            Edit::Record {
                subscription_id,
                image,
            } => match self.subscriptions.get(*subscription_id) {
                Some(subscription) => catalog.room_to_add(&self.recording_of(subscription, image)?),
                None => return Ok(true),
            },
            Edit::Channel {
                id,
                original,
                stripped,
                ..
            } => catalog.room_to_update_channel(*id, original, stripped),
            Edit::PrepareDestination {
                replication_id,
                source,
            } => {
                let Some(at) = self.replication_at(*replication_id) else {
                    return Ok(true);
                };
                let copy = Replacement::empty_copy((**source).clone()).content;
                match self.replications[at].order.dst_recording_id {
                    None => catalog.room_to_add(&copy),
                    Some(id) => catalog.room_to_replace(id, &copy),
                }
            }
            Edit::Compact => match self.compaction() {
                Some(plan) => Ok(plan.room()),
                None => return Ok(true),
            },
        };
        self.file.has_room(room?).map_err(|failure| {
            let reason = format!("{FILE_NAME}: no room for the recording: {failure}");
            Refusal::new(code_of(failure), reason)
        })
    }

    fn make(&mut self, edit: Edit) {
        match edit {
            Edit::Record {
                subscription_id,
                image,
            } => self.record_new(subscription_id, *image),
            Edit::Channel {
                asked,
                id,
                original,
                stripped,
            } => match self.catalog.channel_updated(id, &original, &stripped) {
                Ok(changes) => {
                    self.stage(changes);
                    self.ok_once_written(asked, 0);
                }
                Err(error) => self.refuse(asked, &error.into()),
            },
            Edit::PrepareDestination {
                replication_id,
                source,
            } => {
                let Some(at) = self.replication_at(replication_id) else {
                    return;
                };
                if let Err(refusal) = self.prepare_destination(at, *source) {
                    self.fail_replication(at, &refusal);
                    self.replications.remove(at);
                }
            }
            Edit::Compact => {
                if let Some(plan) = self.compaction() {
                    let changes = self.catalog.compacted(&plan);
                    self.stage(changes);
                }
            }
        }
    }

    fn compaction(&self) -> Option<Compaction> {
        let has_files = |id| self.is_losing_files(id) || self.undeleted.contains(&id);
        self.catalog
            .compaction(self.context.catalog_capacity.0, has_files)
    }

    fn refuse_edit(&mut self, edit: Edit, refusal: &Refusal) {
        match edit {
            Edit::Record {
                subscription_id,
                image,
            } => self.refuse_image(subscription_id, *image, refusal),
            Edit::Channel { asked, .. } => self.refuse(asked, refusal),
            // No client waits for a compaction, and the next purge retries it.
            Edit::Compact => {}
            Edit::PrepareDestination { replication_id, .. } => {
                if let Some(at) = self.replication_at(replication_id) {
                    self.fail_replication(at, refusal);
                    self.replications.remove(at);
                }
            }
        }
    }

    fn replication_at(&self, id: i64) -> Option<usize> {
        self.replications.iter().position(|one| one.id == id)
    }
}
