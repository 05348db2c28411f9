//! Keeps the services' checkpoints, and compares a replay with them (09 §19.4 Y).
//!
//! ```text
//!   service ── checkpoint ──► older than the newest stored one?  ── compare with checkpoints.dat
//!                             applied by others before?          ── compare with the leader's, and store
//!                             otherwise                          ── store
//! ```
//!
//! Members that run the same wrong build agree with each other, so no vote could protect the log from
//! them. The record of the first time can.

mod questions;

use taranis_runtime::sbe::{Decode as _, Message as _};

use self::questions::Questions;
use crate::{
    consensus::{
        checkpoint::{Checkpoint, CheckpointAnswer, CheckpointQuery, HASH_FACTOR, series_of},
        codecs::{ConsensusMessage, digest::EndReads},
        protocol::To,
    },
    module::{
        component::{Component, Create, Due, needs},
        error::ModuleError,
        events::Event,
        log::scan::EVENT_LENGTH,
    },
};

/// The maximum number of polls of the control stream for the checkpoints of services that have stopped.
const LAST_POLLS: usize = 40;

needs! {
    struct HistoryNeeds;
    mut: services, requests, checkpoints, comparison, recording_log, faults, outbox;
    ref: own, members, log, now, counters, election;
}

/// How far the comparison of one series of a service has come.
#[derive(Debug)]
struct Progress {
    service_id: i32,
    /// The last position at which its state has agreed, or the one from which it has started.
    agreed: i64,
    /// The timestamp and the position of its last checkpoint that is dealt with.
    reached: (i64, i64),
    /// Whether its output has differed.
    has_other_output: bool,
}

/// The component that stores and compares checkpoints.
#[derive(Debug)]
pub(crate) struct History {
    services: Vec<Progress>,
    /// The log position from which this process has started.
    start: i64,
    /// The timestamp and the position of the log when this member first followed a leader. What comes
    /// later is new to all members, and the vote covers it.
    comparison_end: Option<(i64, i64)>,
    asks_leader: bool,
    questions: Questions,
}

impl Create for History {
    fn new(needs: &mut HistoryNeeds<'_>) -> Self {
        let start = needs.log.applied();
        let ids: Vec<_> = needs.services.reports().checkpointing().collect();
        let stored = &needs.checkpoints;
        let newest = |id: &i32| [stored.newest(*id), stored.newest_of_whole_state(*id)];
        for newest in ids.iter().flat_map(newest).flatten() {
            let query = CheckpointQuery {
                timestamp: newest.timestamp,
                position: newest.position,
                service_id: newest.service_id,
                member_id: needs.own.id,
            };
            needs.faults.check(needs.services.send_message(&query));
        }
        let progress = |service_id| Progress {
            service_id,
            agreed: start,
            reached: (i64::MIN, i64::MIN),
            has_other_output: false,
        };
        for (series, position) in needs.checkpoints.disputes() {
            needs.comparison.on_dispute(series, position);
        }
        Self {
            services: ids.into_iter().flat_map(series_of).map(progress).collect(),
            start,
            comparison_end: None,
            asks_leader: true,
            questions: Questions::default(),
        }
    }
}

impl Component for History {
    type Needs<'a> = HistoryNeeds<'a>;

    #[inline]
    fn due(&self, needs: &HistoryNeeds<'_>) -> Due {
        if needs.services.reports().has_checkpoints() {
            Due::Busy
        } else if self.questions.is_empty() || needs.election.following().is_none() {
            Due::Idle
        } else {
            Due::By(self.questions.due_ns().max(needs.now.mono_ns))
        }
    }

    fn poll(&mut self, needs: &mut HistoryNeeds<'_>) -> Result<usize, ModuleError> {
        let mut work = 0;
        while let Some(checkpoint) = needs.services.reports_mut().next_checkpoint() {
            self.on_checkpoint(checkpoint, needs);
            work += 1;
        }
        if !self.questions.is_empty() && needs.election.following().is_some() {
            let leader = To::Member(needs.election.leader());
            let send = |query: &_| needs.outbox.send(leader, query);
            if !self.questions.ask(needs.own.id, needs.now.mono_ns, send) {
                self.stop_asking(needs);
            }
        }
        self.review(needs);
        Ok(work)
    }

    /// Checkpoints cover only the committed log, so they stay valid.
    fn on_election(&mut self, _: i64, _: &mut HistoryNeeds<'_>) {}

    fn on_event(
        &mut self,
        event: &Event<'_>,
        needs: &mut HistoryNeeds<'_>,
    ) -> Result<(), ModuleError> {
        match *event {
            Event::Elected { leader, .. } => {
                let comparison_end = (needs.log.latest_time(), needs.log.applied());
                self.comparison_end.get_or_insert(comparison_end);
                // A leader has no other leader to ask, and a new log has no history.
                if leader == needs.own.id || comparison_end.1 <= EVENT_LENGTH {
                    self.stop_asking(needs);
                    self.complete(needs);
                }
            }
            Event::Unfit => {
                let member_id = needs.own.id;
                (needs.faults).check(needs.services.send_message(&EndReads { member_id }));
            }
            Event::Message(ConsensusMessage::CheckpointQuery(query)) => needs.answer(&query),
            Event::Message(ConsensusMessage::CheckpointAnswer(answer)) => {
                if let Some(own) = self
                    .questions
                    .pop_if_for(answer.service_id, answer.position)
                {
                    let recorded = Checkpoint::decode(answer.checkpoint).ok();
                    self.settle(own, recorded, "the leader", needs);
                }
            }
            Event::Closing => {
                for _ in 0..LAST_POLLS {
                    needs.services.poll(needs.requests, needs.faults);
                }
                self.poll(needs)?;
            }
            _ => return Ok(()),
        }
        self.review(needs);
        Ok(())
    }
}

impl History {
    fn on_checkpoint(&mut self, own: Checkpoint, needs: &mut HistoryNeeds<'_>) {
        let stored = needs
            .checkpoints
            .first_from(own.service_id, own.timestamp, own.position);
        // A long state is hashed so rarely that its first digest may follow the end of the comparison.
        let is_late = own.is_of_whole_state()
            && needs.election.following().is_some()
            && self.comparison_end.is_some_and(|end| own.position <= end.1);
        let asks_leader = self.asks_leader || is_late;
        if stored.is_none() && asks_leader && !needs.comparison.has_left_history() {
            self.questions.push(own);
        } else {
            self.settle(own, stored.copied(), "this member", needs);
        }
    }

    /// Compares a checkpoint with the first one at or after it that `whose` has recorded, and stores it.
    fn settle(
        &mut self,
        own: Checkpoint,
        recorded: Option<Checkpoint>,
        whose: &'static str,
        needs: &mut HistoryNeeds<'_>,
    ) {
        // A service sends the digest of its whole state before the checkpoint at the same position.
        let is_whole_equal = self.services.iter().any(|it| {
            it.service_id >= HASH_FACTOR
                && it.service_id % HASH_FACTOR == own.service_id
                && it.agreed >= own.position
        });
        let mut services = self.services.iter_mut();
        let Some(service) = services.find(|it| it.service_id == own.service_id) else {
            return;
        };
        // The service has paused inside an interval, whose end can be compared.
        if recorded.is_some_and(|recorded| recorded.extends(&own)) {
            return;
        }
        service.reached = own.place();
        if let Some(agreement) = recorded.and_then(|recorded| own.compare(&recorded)) {
            let was_fit = !needs.comparison.is_unfit();
            match agreement.state {
                Some(true) => service.agreed = own.position,
                Some(false) => needs.report(true, service.agreed, &own, whose),
                None => {}
            }
            let is_equal = agreement.state == Some(true) && own.covers_state();
            if is_equal {
                (needs.comparison).on_equal_state(own.service_id, own.position);
            }
            // An operator can accept other output than the leader's, but no other state.
            let is_excused = needs.comparison.has_left_history() || needs.checkpoints.is_accepted();
            if agreement.output == Some(false) && !is_excused {
                // Once an equal state has shown it to be harmless, a service's other output is no news.
                let is_first = !std::mem::replace(&mut service.has_other_output, true);
                if is_first && !is_equal && !is_whole_equal {
                    let awaits_digest = needs.checkpoints.has_state_after(&own);
                    (needs.comparison).on_other_output(own.service_id, own.position, awaits_digest);
                }
                needs.report(false, own.from_position, &own, whose);
            }
            if was_fit && needs.comparison.is_unfit() {
                needs.invalidate_snapshots_after(service.agreed, self.start);
            }
        }
        if needs.comparison.extends_history() {
            needs.checkpoints.add(own);
        }
    }

    /// Takes the waiting checkpoints as they are, because no leader will answer.
    fn stop_asking(&mut self, needs: &mut HistoryNeeds<'_>) {
        self.asks_leader = false;
        while let Some(own) = self.questions.pop() {
            self.settle(own, None, "nobody", needs);
        }
    }

    /// Ends the comparison. Other output that no digest has excused counts from now on.
    fn complete(&mut self, needs: &mut HistoryNeeds<'_>) {
        let was_fit = !needs.comparison.is_unfit();
        self.asks_leader = false;
        needs.comparison.complete();
        needs.checkpoints.end_acceptance();
        if was_fit && needs.comparison.is_unfit() {
            needs.invalidate_snapshots_after(self.start, self.start);
        }
    }

    /// Ends the comparison if all services have passed its end.
    fn review(&mut self, needs: &mut HistoryNeeds<'_>) {
        if let Some((timestamp, position)) = self.comparison_end
            && !needs.comparison.is_complete()
            && self.questions.is_empty()
        {
            // The log may end with entries that a service skips, or with an earlier time.
            let has_passed = |it: &Progress| it.reached.0 >= timestamp || it.reached.1 >= position;
            // A service sends the requested digest of its whole state before any later checkpoint.
            let mut awaited = self
                .services
                .iter()
                .filter(|it| it.service_id < HASH_FACTOR);
            if awaited.all(has_passed) {
                self.complete(needs);
            }
        }
    }
}

impl HistoryNeeds<'_> {
    fn answer(&mut self, query: &CheckpointQuery) {
        // The checkpoints of a leader in a dispute may be the wrong ones.
        let is_trusted = self.election.leads() && !self.comparison.is_unfit();
        if !is_trusted || self.members.get(query.member_id).is_none() {
            return;
        }
        let stored = self
            .checkpoints
            .first_from(query.service_id, query.timestamp, query.position);
        let answer = CheckpointAnswer {
            position: query.position,
            service_id: query.service_id,
            checkpoint: &stored.map(Checkpoint::to_vec).unwrap_or_default(),
        };
        self.outbox.send(To::Member(query.member_id), &answer);
    }

    fn report(&mut self, is_of_state: bool, from: i64, own: &Checkpoint, whose: &'static str) {
        if self.comparison.on_difference(is_of_state, own.position) {
            self.counters.on_difference();
            self.faults.report(ModuleError::HistoryDiffers {
                service_id: own.service_id % HASH_FACTOR,
                from,
                to: own.position,
                what: if is_of_state { "state" } else { "output" },
                whose,
                is_unfit: self.comparison.is_unfit(),
            });
        }
    }

    /// Invalidates the snapshots that the replay has taken again since its state last agreed. The former
    /// build would otherwise start from this one's state.
    fn invalidate_snapshots_after(&mut self, agreed: i64, start: i64) {
        if self.election.common().log_start > start {
            return;
        }
        for set in self.recording_log.snapshots(0) {
            if set.at.log_position > agreed {
                self.recording_log.invalidate_snapshot(set.at);
            }
        }
    }
}
