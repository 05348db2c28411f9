//! Handlers for the requests that change a recording's segment files (07 §5), and the rule that
//! only one such operation may run on a recording at a time.
//!
//! The operations themselves are in `truncation.rs`, `removal.rs`, `attachment.rs`, `migration.rs`
//! and `sealing.rs`.

mod attachment;
mod migration;
pub(super) mod removal;
mod sealing;
mod syncs;
mod truncation;

use std::path::Path;

use taranis_runtime::{
    cycle::Cycle,
    io::{Completion, FileOps},
    readiness::{Due, Readiness, Schedule},
};
use taranis_transport::client::Image;

use self::syncs::{Purpose, Syncs};
use super::{
    recorders::Recorders, replays::Replays, services::Services, store::CatalogStore,
    subscriptions::Subscriptions,
};
use crate::{
    catalog::{Compaction, Recording, recover::run_tag},
    context::is_snapshot,
    control::ClientRequest,
    error::{ErrorCode, Refusal},
};
use attachment::Attachments;
use migration::{Migrations, still_active};
use removal::{PreparedExtension, RemovalScope, RemovalWaiter, Removals};
use sealing::Sealer;
use truncation::{Truncation, Truncations};

/// The components that read or write segment files, and may therefore prevent a change.
#[derive(Clone, Copy)]
pub(crate) struct FileUsers<'a> {
    pub(super) recorders: &'a Recorders,
    pub(super) replays: &'a Replays,
}

/// The operations on segment files that are in progress.
pub(crate) struct Segments {
    truncations: Truncations,
    removals: Removals,
    attachments: Attachments,
    migrations: Migrations,
    sealer: Sealer,
    syncs: Syncs,
}

impl Segments {
    pub(super) fn new(directory: &Path) -> Self {
        Self {
            truncations: Truncations::default(),
            removals: Removals::new(directory.to_owned()),
            attachments: Attachments::default(),
            migrations: Migrations::default(),
            sealer: Sealer::new(directory.to_owned()),
            syncs: Syncs::default(),
        }
    }

    /// Returns whether a truncation or migration is moving the recording's stop position and has
    /// not been answered yet. Nothing may rely on that position meanwhile.
    pub(super) fn is_being_cut(&self, id: i64) -> bool {
        self.truncations.involve(id)
            || self.migrations.move_stop_of(id)
            || self.removals.are_cutting(id)
    }

    /// Returns whether an image is waiting to extend the recording, and its subscription is open.
    pub(super) fn is_being_extended(&self, id: i64, subscriptions: &Subscriptions) -> bool {
        let mut waiting = self.removals.extending_subscriptions(id);
        waiting.any(|subscription_id| subscriptions.is_open(subscription_id))
    }

    /// Returns whether an operation is changing the files of a recording, or is about to.
    pub(super) fn is_changing(&self, id: i64) -> bool {
        self.removals.involve(id) || self.migrations.involve(id)
    }

    /// Takes the recording id and position of damage that an operation has met.
    pub(super) fn take_damage(&mut self) -> Option<(i64, i64)> {
        self.removals.take_damage()
    }

    pub(super) fn is_migrating(&self, id: i64) -> bool {
        self.migrations.involve(id)
    }

    pub(super) fn is_attaching(&self, id: i64) -> bool {
        self.attachments.involve(id)
    }

    /// Fails if another operation is changing the recording's files. Only one may run at a time.
    fn check_no_file_operation(&self, id: i64) -> Result<(), Refusal> {
        if self.is_migrating(id) {
            Err(in_progress("migrate", id))
        } else if self.removals.are_purging(id) || self.is_being_cut(id) {
            Err(in_progress("delete", id))
        } else if self.is_attaching(id) {
            Err(in_progress("attach", id))
        } else {
            Ok(())
        }
    }

    pub(super) fn truncate(
        &mut self,
        client_request: ClientRequest,
        id: i64,
        position: i64,
        services: &mut Services,
        users: FileUsers<'_>,
    ) -> Result<(), Refusal> {
        let recording = services.store.recording(id)?.clone();
        let Some(stop) = recording.stop.filter(|_| !users.recorders.is_active(id)) else {
            return Err(Refusal::new(
                ErrorCode::ActiveRecording,
                "cannot truncate active recording",
            ));
        };
        let start = recording.start_position;
        if position < start || position > stop.position || position % 32 != 0 {
            let reason = format!(
                "invalid position {position}: start={start} stop={} alignment=32",
                stop.position
            );
            return Err(Refusal::new(ErrorCode::InvalidPosition, reason));
        }
        self.check_no_file_operation(id)?;
        let is_frame_start =
            [recording.segment_base(position), start, stop.position].contains(&position);
        let truncation = Truncation {
            client_request,
            recording,
            position,
        };
        if is_frame_start {
            return self.cut(&truncation, &mut services.store, users.replays);
        }
        let has_sums = services.store.catalog().has_sums(id);
        self.truncations
            .add(truncation, &services.context.dir, has_sums);
        Ok(())
    }

    /// Moves the stop position and removes the data after it. This runs even if the position is
    /// unchanged, to remove data left by a crash.
    fn cut(
        &mut self,
        truncation: &Truncation,
        store: &mut CatalogStore,
        replays: &Replays,
    ) -> Result<(), Refusal> {
        let (recording, position) = (&truncation.recording, truncation.position);
        let id = recording.id;
        let known = store.edit(id, |catalog| catalog.stop_moved(id, position))?;
        replays.abort_of(id);
        let scope = if position == recording.start_position {
            RemovalScope::EVERYTHING
        } else {
            RemovalScope::behind(recording, position)
        };
        let then = RemovalWaiter::Cut(truncation.client_request);
        self.removals.add(id, scope, known, then);
        Ok(())
    }

    pub(super) fn purge(
        &mut self,
        client_request: ClientRequest,
        id: i64,
        store: &mut CatalogStore,
        users: FileUsers<'_>,
    ) -> Result<(), Refusal> {
        let recording = store.recording(id)?;
        if users.replays.read(id) {
            let reason = format!("cannot purge recording with active replay {id}");
            return Err(Refusal::new(ErrorCode::ActiveRecording, reason));
        }
        if recording.stop.is_none() || users.recorders.is_active(id) {
            let reason = format!("cannot purge active recording {id}");
            return Err(Refusal::new(ErrorCode::ActiveRecording, reason));
        }
        self.check_no_file_operation(id)?;
        let known = store.edit(id, |catalog| catalog.purged(id))?;
        let then = RemovalWaiter::Purged(client_request);
        self.removals.add(id, RemovalScope::EVERYTHING, known, then);
        Ok(())
    }

    /// Moves a recording's start to `new_start`, and returns the detached segments.
    pub(super) fn detach(
        &self,
        id: i64,
        new_start: i64,
        store: &mut CatalogStore,
        users: FileUsers<'_>,
    ) -> Result<RemovalScope, Refusal> {
        let recording = store.recording(id)?;
        check_detach(recording, new_start, users)?;
        self.check_no_file_operation(id)?;
        let first = recording.segment_base(recording.start_position);
        store.move_start(id, new_start)?;
        Ok(RemovalScope::segments(first..new_start))
    }

    pub(super) fn purge_segments(
        &mut self,
        client_request: ClientRequest,
        id: i64,
        new_start: i64,
        store: &mut CatalogStore,
        users: FileUsers<'_>,
    ) -> Result<(), Refusal> {
        let scope = self.detach(id, new_start, store, users)?;
        let then = RemovalWaiter::Purged(client_request);
        self.removals.add(id, scope, store.mark(), then);
        Ok(())
    }

    pub(super) fn delete_detached(
        &mut self,
        client_request: ClientRequest,
        id: i64,
        store: &CatalogStore,
    ) -> Result<(), Refusal> {
        let recording = store.recording(id)?;
        let start = recording.segment_base(recording.start_position);
        self.check_no_file_operation(id)?;
        let scope = RemovalScope::segments(i64::MIN..start);
        let then = RemovalWaiter::Purged(client_request);
        self.removals.add(id, scope, store.mark(), then);
        Ok(())
    }

    pub(super) fn attach(
        &mut self,
        client_request: ClientRequest,
        id: i64,
        store: &CatalogStore,
    ) -> Result<(), Refusal> {
        let recording = store.recording(id)?;
        self.check_no_file_operation(id)?;
        if self.removals.involve(id) {
            return Err(in_progress("delete", id));
        }
        self.attachments.add(client_request, recording.clone());
        Ok(())
    }

    pub(super) fn migrate(
        &mut self,
        client_request: ClientRequest,
        src_id: i64,
        dst_id: i64,
        store: &mut CatalogStore,
        subscriptions: &Subscriptions,
    ) -> Result<(), Refusal> {
        let (src, dst) = (store.recording(src_id)?, store.recording(dst_id)?);
        if self.is_being_extended(src_id, subscriptions) {
            return Err(still_active(src_id));
        }
        let migration = Migrations::plan(client_request, src, dst)?;
        if migration.is_append() && self.is_being_extended(dst_id, subscriptions) {
            return Err(still_active(dst_id));
        }
        self.check_no_file_operation(src_id)?;
        self.check_no_file_operation(dst_id)?;
        self.migrations.add(migration, store)
    }

    /// Removes any data after the stop position before an extension starts. An interrupted
    /// truncation may have left such data. Recovery would mistake it for part of the extension, and
    /// the old segment files would collide with the new ones.
    pub(super) fn prepare_extension(
        &mut self,
        recording: &Recording,
        subscription_id: i64,
        image: Image,
        store: &CatalogStore,
    ) {
        let scope = RemovalScope::behind(recording, image.position());
        let then = RemovalWaiter::Extend {
            subscription_id,
            image: Box::new(image),
        };
        self.removals.add(recording.id, scope, store.mark(), then);
    }

    /// Takes an extension whose stale data has been removed. Call this after each duty cycle.
    pub(super) fn take_prepared_extension(&mut self) -> Option<PreparedExtension> {
        self.removals.take_prepared_extension()
    }

    /// Queues a stopped recording for background work that syncs its files, frees their unused
    /// blocks, and seals its catalog entry (marks it as completely on disk).
    pub(super) fn seal_later(&mut self, id: i64, services: &Services) {
        self.sealer.add(id, services);
    }

    /// Syncs a recording up to `position`, and then responds with that position.
    pub(super) fn sync(
        &mut self,
        client_request: ClientRequest,
        recording: &Recording,
        position: i64,
        services: &Services,
    ) -> Result<(), Refusal> {
        let purpose = Purpose::Request(client_request);
        self.syncs.add(purpose, recording, position, services)
    }

    /// Starts the syncs after which the catalog stores how far the active recordings are on disk.
    /// They are due after a segment change, and after a snapshot.
    pub(super) fn store_synced(&mut self, recorders: &mut Recorders, services: &Services) -> usize {
        if self.sealer.take_sealed_snapshot() {
            recorders.want_all_synced();
        }
        recorders.offer_due_syncs(|id, position| {
            let catalog = services.store.catalog();
            let is_useful = |it: &&Recording| {
                position > catalog.synced(id).max(it.start_position)
                    && !is_snapshot(&it.original_channel)
            };
            catalog.get(id).filter(is_useful).is_none_or(|it| {
                let purpose = Purpose::Catalog { run: run_tag(it) };
                !self.syncs.will_store(id)
                    && self.syncs.add(purpose, it, position, services).is_ok()
            })
        })
    }

    /// Handles a sync that failed after its recording had ended. It is unknown which recording that
    /// was, so none of the recently stopped ones may be sealed.
    pub(super) fn forbid_pending_seals(&self, store: &mut CatalogStore) {
        self.sealer
            .pending()
            .for_each(|id| store.on_failed_sync(id));
    }

    /// Plans the removal of the catalog entries of purged recordings whose files are gone.
    pub(super) fn compaction(&self, services: &Services) -> Option<Compaction> {
        let capacity = services.context.catalog_capacity.0;
        let has_files = |id| self.removals.leave_files_of(id);
        Compaction::plan(services.store.catalog(), capacity, has_files)
    }

    fn is_changing_files(&self) -> bool {
        self.truncations.are_busy() || self.removals.are_busy() || self.migrations.are_busy()
    }

    /// Hurries the remaining work, because the archive is shutting down.
    pub(super) fn close(&mut self) {
        self.sealer.close();
    }

    /// Returns whether all work that must precede a shutdown is done.
    pub(super) fn is_finished(&self) -> bool {
        !self.is_changing_files() && self.sealer.is_idle()
    }

    /// Handles the result of an I/O operation if one of the operations submitted it, and otherwise
    /// returns it to the caller.
    pub(super) fn ended(
        &mut self,
        completion: Completion,
        files: &mut FileOps,
    ) -> Option<Completion> {
        let left = self.truncations.ended(completion, files)?;
        let left = self.removals.ended(left)?;
        let left = self.migrations.ended(left)?;
        let left = self.attachments.ended(left, files)?;
        let left = self.syncs.ended(left, files)?;
        self.sealer.ended(left, files)
    }

    /// `inspected` is the recording whose files must not change yet.
    pub(super) fn turn(
        &mut self,
        services: &mut Services,
        replays: &Replays,
        inspected: Option<i64>,
        cycle: &mut Cycle<'_>,
    ) -> usize {
        let mut work = 0;
        while let Some((checked, verdict)) = self.truncations.poll(cycle) {
            let cut = verdict.and_then(|()| self.cut(&checked, &mut services.store, replays));
            if let Err(refusal) = cut {
                services.sessions.refuse(checked.client_request, &refusal);
            }
            work += 1;
        }
        let (removals, migrations) = (&mut self.removals, &mut self.migrations);
        let sealer = &mut self.sealer;
        work += removals.turn(services, sealer, inspected, cycle);
        work += self.attachments.turn(services, cycle) + self.syncs.turn(services, cycle);
        if !inspected.is_some_and(|id| migrations.involve(id)) {
            work += migrations.turn(services, removals, sealer, replays, cycle);
        }
        let is_changing = |id| removals.involve(id) || migrations.involve(id);
        work + sealer.turn(
            &mut services.store,
            &mut services.health,
            is_changing,
            cycle,
        )
    }
}

fn in_progress(what: &str, id: i64) -> Refusal {
    Refusal::generic(format!(
        "another {what} operation in progress for recording id: {id}"
    ))
}

/// Checks that the recording's start may move to `new_start`. The checks run in the same order as
/// in Aeron (07 §5.4).
fn check_detach(
    recording: &Recording,
    new_start: i64,
    users: FileUsers<'_>,
) -> Result<(), Refusal> {
    let generic = |words: String| Err(Refusal::generic(words));
    if new_start != recording.segment_base(new_start) {
        return generic(format!(
            "invalid segment start: newStartPosition={new_start}"
        ));
    }
    let first = recording.segment_base(recording.start_position);
    let lower = recording.geometry.next_base(first);
    if new_start < lower {
        return generic(format!(
            "invalid detach: newStartPosition={new_start} lowerBound={lower}"
        ));
    }
    let end = users.recorders.max_position(recording);
    let upper = recording.segment_base(end.unwrap_or(recording.start_position));
    if new_start > upper {
        return generic(format!(
            "invalid detach: in use, newStartPosition={new_start} upperBound={upper}"
        ));
    }
    users.replays.must_have_passed(recording, new_start)
}

impl Readiness for Segments {
    fn add_deadlines(&self, schedule: &mut Schedule) {
        let is_busy =
            self.is_changing_files() || self.attachments.are_busy() || self.syncs.are_busy();
        schedule.add(Due::busy_if(is_busy || self.sealer.is_busy()));
        schedule.add(Due::At(self.sealer.deadline_ns()));
    }
}
