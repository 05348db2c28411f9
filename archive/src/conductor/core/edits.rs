//! Dispatches the queued catalog edits, which need disk space.
//!
//! Edits are applied one at a time, and only once the space is available. If the disk is full, the
//! edit is refused and the archive keeps running.

use super::ConductorState;
use crate::{catalog::Room, conductor::store::Edit, error::Refusal};

impl ConductorState {
    /// Applies queued edits in order, until one has to wait for disk space.
    pub(super) fn turn_edits(&mut self) -> usize {
        let mut work = 0;
        while let Some(edit) = self.services.store.first_edit() {
            let room = self.room_for(edit);
            let store = &mut self.services.store;
            let has_room = room.and_then(|room| room.map_or(Ok(true), |it| store.has_room(it)));
            if has_room == Ok(false) {
                break;
            }
            if let Some(edit) = store.take_edit() {
                self.finish_edit(edit, has_room.map(drop));
            }
            work += 1;
        }
        work
    }

    /// Returns the disk space that an edit needs, or `None` if the edit is no longer wanted.
    fn room_for(&self, edit: &Edit) -> Result<Option<Room>, Refusal> {
        let (services, catalog) = (&self.services, self.services.store.catalog());
        match edit {
            Edit::Record {
                subscription_id,
                image,
            } => self.recordings.room_for(*subscription_id, image, services),
            Edit::Channel {
                id,
                original,
                stripped,
                ..
            } => Ok(Some(
                catalog.room_to_update_channel(*id, original, stripped)?,
            )),
            Edit::PrepareDestination {
                replication_id,
                source,
            } => self.replications.room_for(*replication_id, source, catalog),
            Edit::Compact => Ok(self.segments.compaction(services).map(|plan| plan.room())),
        }
    }

    /// Applies an edit, or fails it if `room` holds the reason why it has no disk space.
    fn finish_edit(&mut self, edit: Edit, room: Result<(), Refusal>) {
        let services = &mut self.services;
        match edit {
            Edit::Record {
                subscription_id: id,
                image,
            } => match room {
                Ok(()) => self.recordings.record_new(id, *image, services),
                Err(refusal) => self.recordings.refuse_image(id, *image, &refusal, services),
            },
            Edit::Channel {
                client_request,
                id,
                original,
                stripped,
            } => {
                let store = &mut services.store;
                match room.and_then(|()| {
                    store.edit(id, |catalog| {
                        catalog.channel_updated(id, &original, &stripped)
                    })
                }) {
                    Ok(mark) => services.sessions.ok_once_written(mark, client_request, 0),
                    Err(refusal) => services.sessions.refuse(client_request, &refusal),
                }
            }
            Edit::PrepareDestination {
                replication_id: id,
                source,
            } => {
                let (source, recordings) = (room.map(|()| *source), &mut self.recordings);
                self.replications.prepare_destination(
                    id,
                    source,
                    services,
                    recordings,
                    &self.segments,
                );
            }
            // No client waits for a compaction, so a failure is dropped. The next purge retries it.
            Edit::Compact => {
                if let (Ok(()), Some(plan)) = (room, self.segments.compaction(services)) {
                    services.store.compact(&plan);
                }
            }
        }
    }
}
