//! Snapshots taken by standby nodes. A member notes one in its recording log when a standby node
//! announces it, and copies it on an operator's command (09 §17.4, §17.5).

use std::collections::VecDeque;

use taranis_runtime::clock::Now;

use crate::{
    archive_ops::{
        replication::Origin,
        snapshot_fetch::{Copies, SnapshotFetch, Source},
    },
    module::{
        commands::toggles::NodeToggle,
        component::{Component, Due, needs},
        components::node_commands,
        error::ModuleError,
        events::Event,
        peers::origins::copy_timeout_ns,
    },
    storage::recording_log::{At, SnapshotSet},
};

needs! {
    struct StandbySnapshotsNeeds;
    mut: archive, recording_log, store, counters, faults, outbox;
    ref: aeron, context, own, login, log, now, control, election;
    sessions: StandbyAccess;
}

/// The component that notes the snapshots of standby nodes, and copies one on command.
#[derive(Debug, Default)]
pub(crate) struct StandbySnapshots(Option<Box<StandbyFetch>>);

/// A standby snapshot that is being copied to the local archive.
#[derive(Debug, Default)]
struct StandbyFetch {
    /// The candidate snapshots, each with its archive's endpoint. The first is being copied, and
    /// the next is tried if that fails.
    sources: VecDeque<(String, SnapshotSet)>,
    copies: Copies,
    attempt: Option<SnapshotFetch>,
    /// Whether a snapshot has been copied completely and its recording log entries are being
    /// written.
    is_named: bool,
}

impl StandbyFetch {
    /// Ends a failed attempt, and moves on to the next source unless this one has made progress.
    fn on_failure(&mut self) {
        self.attempt = None;
        if !self.copies.take_interruption() {
            self.sources.pop_front();
            self.copies = Copies::default();
        }
    }

    /// Advances the copy, and returns the snapshot once all its parts are local.
    fn poll(
        &mut self,
        needs: &mut StandbySnapshotsNeeds<'_>,
    ) -> Result<Option<SnapshotSet>, ModuleError> {
        let Some((endpoint, SnapshotSet { at, parts })) = self.sources.front() else {
            return Ok(None);
        };
        let (copies, store) = (&mut self.copies, &mut *needs.store);
        let attempt = match &mut self.attempt {
            Some(attempt) => attempt,
            none => {
                let origin = Origin::of_standby(endpoint, needs.context, needs.login)?;
                let source = Source::new(origin.member_id, at.leadership_term_id, *at);
                let timeout_ns = copy_timeout_ns(needs.context);
                none.insert(copies.fetch(source, parts.clone(), origin, timeout_ns, store))
            }
        };
        let (counters, now_ns) = (needs.aeron.counters(), needs.now.mono_ns);
        let fetched = attempt.poll(copies, store, needs.archive, counters, now_ns)?;
        Ok(fetched.map(|it| SnapshotSet {
            at: *at,
            parts: it.parts,
        }))
    }
}

impl Component for StandbySnapshots {
    type Needs<'a> = StandbySnapshotsNeeds<'a>;

    #[inline]
    fn due(&self, needs: &StandbySnapshotsNeeds<'_>) -> Due {
        match self.0 {
            Some(_) => Due::Busy,
            None if needs.sessions.nodes().has_standby_snapshots() => Due::Periodic,
            None => Due::Idle,
        }
    }

    #[inline]
    fn has_input(&mut self, needs: &mut StandbySnapshotsNeeds<'_>, _: Now) -> bool {
        needs.is_requested()
    }

    fn poll(&mut self, needs: &mut StandbySnapshotsNeeds<'_>) -> Result<usize, ModuleError> {
        if let Some(fetching) = &mut self.0 {
            if !needs.fetch(fetching) {
                return Ok(0);
            }
            self.0 = None;
            needs.counters.set_node_toggle(NodeToggle::Neutral);
            return Ok(1);
        }
        if !needs.election.is_closed() || !needs.control.is_active() {
            return Ok(0);
        }
        let noted = needs.note_standby_snapshots();
        self.0 = needs
            .is_requested()
            .then(|| Box::new(needs.begin_standby_fetch()));
        Ok(noted + usize::from(self.0.is_some()))
    }

    /// The copy is abandoned, because the election waits until the archive has stopped copying. The
    /// command stays in the toggle and restarts afterwards.
    fn on_election(&mut self, _: i64, _: &mut StandbySnapshotsNeeds<'_>) {
        self.0 = None;
    }
}

impl StandbySnapshotsNeeds<'_> {
    #[inline]
    fn is_requested(&self) -> bool {
        node_commands::is_requested(
            NodeToggle::ReplicateStandbySnapshot,
            self.counters,
            self.election,
            self.control,
        )
    }

    /// Writes the snapshots that standby nodes have announced to the recording log, once this
    /// member has reached their log positions. Returns how many.
    fn note_standby_snapshots(&mut self) -> usize {
        let mut noted = 0;
        let delay_ns = self
            .context
            .standby_snapshot_notification_processing_delay
            .0;
        let (applied, now_ns) = (self.log.applied(), self.now.mono_ns);
        while let Some(parts) = self
            .sessions
            .next_standby_snapshot(applied, now_ns, delay_ns)
        {
            self.recording_log.write_standby_snapshot(&parts);
            self.counters.on_standby_snapshot();
            noted += 1;
        }
        noted
    }

    fn begin_standby_fetch(&self) -> StandbyFetch {
        let mut sources = self
            .recording_log
            .standby_snapshots(self.context.service_count);
        sources.retain(|(_, set)| self.has_applied(set.at));
        StandbyFetch {
            sources: sources.into(),
            ..StandbyFetch::default()
        }
    }

    /// Whether the term and position `at` lie in the part of the log that this member has applied.
    /// If the member stored a snapshot from outside that part, it would consider itself damaged at
    /// its next start.
    fn has_applied(&self, at: At) -> bool {
        let term = self
            .election
            .common()
            .term_history()
            .entry(at.leadership_term_id);
        let applied = self.log.applied();
        term.is_some_and(|term| {
            let end = term.end.map_or(applied, |end| end.min(applied));
            at.log_position > term.base && at.log_position <= end
        })
    }

    /// Does one duty cycle's work on the copy, and returns whether it is finished.
    fn fetch(&mut self, fetching: &mut StandbyFetch) -> bool {
        if fetching.is_named {
            let counts = self.recording_log.has_written_snapshots();
            if counts {
                self.counters.on_snapshot(0);
                self.outbox.publish(Event::SnapshotStored);
            }
            return counts;
        }
        let polled = fetching.poll(self);
        let Some((endpoint, _)) = fetching.sources.front() else {
            return true;
        };
        match polled {
            Ok(Some(set)) if self.store.publish(self.recording_log, &set) => {
                let (member, log_position) = (self.own.id, set.at.log_position);
                tracing::info!(member, log_position, endpoint, "copied a standby snapshot");
                fetching.is_named = true;
            }
            Ok(_) => {}
            Err(error) => {
                let why = match error {
                    ModuleError::NotCopied { what, .. } => format!("the copy {what}"),
                    other => other.to_string(),
                };
                let endpoint = endpoint.clone();
                self.faults
                    .report(ModuleError::StandbySnapshotNotCopied { endpoint, why });
                fetching.on_failure();
            }
        }
        false
    }
}
