//! Performs the effects that the election returns, in order. It makes no protocol decisions. An
//! effect that takes more than one duty cycle goes to the component that carries it out.

use super::RunningMember;
use crate::{
    consensus::{
        protocol::{Code, Effect, ExecutorInput, Outcome, Reason, Report, Role, Ticket, To},
        quorum::Committed,
        term_history::Change,
        versions::LogFormat,
    },
    module::{
        channels,
        components::commit_watch::failed_copies,
        error::ModuleError,
        events::Event,
        sessions::{NotAppended, TermBeginning, access::MemberAccess},
    },
    storage::recording_log::TermMetadata,
};

impl RunningMember {
    pub(super) fn perform(&mut self, effect: Effect) -> Result<(), ModuleError> {
        let all = &mut self.all;

        match effect {
            Effect::Send { to, message } => {
                all.peers.send(to, &message, all.log.catchup_endpoint())?
            }
            Effect::Commit(committed) => self.commit(committed),
            Effect::Enter { from, to, reason } => self.enter(from, to, reason),
            Effect::SetRole(role) => all.counters.set_role(role),
            Effect::PersistThenSend {
                ticket,
                candidate_term,
                then,
            } => {
                if let Some((to, message)) = then {
                    self.votes.add(ticket, to, message);
                }
                let timestamp = all.context.time_unit.to_millis(all.log.timestamp(all.now));
                let position = all.recording.recorded().position();
                all.files
                    .propose(ticket, candidate_term, timestamp, position);
            }
            Effect::WriteNodeState { ticket, entry } => all.files.write_entry(ticket, entry),
            Effect::StoreNodeState(entry) => all.files.store_entry(entry),
            Effect::WriteTermHistory { ticket, change } => self.write_term_history(ticket, change),
            Effect::AppendTermEvent { ticket, base, .. } => self.begin_term(ticket, base),
            Effect::AddLiveDestination => {
                let live = channels::live_destination(&all.context.log_channel, &all.own)?;
                all.log.add_destination(live)?;
            }
            Effect::RemoveCatchupDestination => {
                let catchup = channels::destination(&all.context.log_channel, &all.own.catchup)?;
                all.log.remove_destination(&catchup)?;
            }
            Effect::Complete {
                leader,
                leadership_term_id,
                ..
            } => self.complete(leader, leadership_term_id),
            Effect::Report(report) => warn(report, all.election.common().seed_term),
            Effect::Stop(fatal) => self.fatal = Some(fatal.into()),
            // This ends the previous election attempt or term. A task does the longer steps.
            Effect::Prepare { log_position, .. } => {
                all.counters.set_role(Role::Follower);
                self.components.on_election(all, log_position);
                all.outbox.publish(Event::Effect(effect));
            }
            Effect::Replicate { .. } | Effect::TakeSnapshot { .. } => {
                all.archive.routes().identity = all.peers.identity().identity();
                all.outbox.publish(Event::Effect(effect));
            }
            Effect::CheckTermHistory { .. }
            | Effect::TruncateLog { .. }
            | Effect::OpenLog { .. }
            | Effect::JoinAsLeader { .. }
            | Effect::Replay { .. }
            | Effect::StopReplication
            | Effect::SubscribeLog { .. }
            | Effect::JoinLog { .. }
            | Effect::StartCatchup { .. }
            | Effect::StopCatchup { .. } => all.outbox.publish(Event::Effect(effect)),
        }
        Ok(())
    }

    /// Advances the commit position, up to which a leader responds and a follower may read.
    fn commit(&mut self, committed: Committed) {
        let all = &mut self.all;
        all.bound = all.bound.max(committed);
        if all.election.leads() {
            all.log.on_leader_commit(committed);
            all.counters.propose_commit(committed);
            MemberAccess::from(&mut all.sessions).sweep(committed);
            all.requests.sweep(committed.position());
        }
    }

    fn enter(&mut self, from: Code, to: Code, reason: Reason) {
        let all = &mut self.all;
        all.notices.on_enter(all.now.mono_ns, to, reason);
        let (member, text) = (all.own.id, reason.text());
        tracing::info!(member, "election {} -> {} {text}", from.name(), to.name());
        all.counters.set_election(to);
        if from == Code::Closed {
            all.counters.on_election();
            self.pacing.hurry();
        }
        if to == Code::LeaderLogReplication
            && let Some(leading) = all.election.state().leading()
        {
            all.peers.on_won(leading.term);
        }
        if reason == Reason::HandedOver {
            all.outbox.publish(Event::HandedOver);
        }
        if let Some(failure) = failed_copies::report_of(from, reason, &all.election) {
            all.outbox.send(To::All, &failure);
        }
    }

    fn complete(&mut self, leader: i32, leadership_term_id: i64) {
        let all = &mut self.all;
        all.counters.set_term(leadership_term_id);
        all.notices.on_elected(leader, leadership_term_id);
        all.outbox.publish(Event::Elected {
            leader,
            leadership_term_id,
        });
        // Clients are waiting to learn the new leader.
        self.pacing.hurry();
    }

    /// Writes a change to the `TERM` entries of the recording log. Fails if the log's recording id
    /// is unknown, because a recording log with such an entry would be rejected at the next start.
    fn write_term_history(&mut self, ticket: Ticket, change: Change) {
        let all = &mut self.all;
        match all.recording.id() {
            Some(recording_id) => {
                let stamp = TermMetadata {
                    recording_id,
                    timestamp: all.log.timestamp(all.now),
                };
                all.files.log.write(ticket, change, stamp);
            }
            None => all
                .outbox
                .submit(ExecutorInput::Done(ticket, Outcome::Failed)),
        }
    }

    fn begin_term(&mut self, ticket: Ticket, base: i64) {
        let all = &mut self.all;
        // A new log begins with the lowest version that this build still supports.
        let lowest = all.services.reports().supported().lowest;
        let version = Some(lowest).filter(|it| base == 0 && *it > all.log.version());
        let app_version = all.election.settings().app_version;
        let beginning = TermBeginning {
            timestamp: all.log.timestamp(all.now),
            term_base_log_position: base,
            leader_member_id: all.own.id,
            time_unit: all.context.time_unit,
            app_version: version.map_or(app_version, |it| {
                LogFormat::of_version(it).mark(app_version)
            }),
        };
        let publisher = all.leader_log.publisher_mut();
        let outcome = match publisher.map(|publisher| publisher.begin_term(&beginning)) {
            Some(Ok(end)) => {
                if version.is_some() {
                    all.log.on_activation(end, beginning.app_version);
                }
                return all
                    .outbox
                    .submit(ExecutorInput::TermEventAppended { ticket, end });
            }
            Some(Err(NotAppended::HasBegun { .. })) => Outcome::Done,
            None => Outcome::Failed,
            Some(Err(error)) => {
                if !error.is_temporary() {
                    self.fatal = Some(ModuleError::LogEnded);
                }
                Outcome::Failed
            }
        };
        all.outbox.submit(ExecutorInput::Done(ticket, outcome));
    }
}

fn warn(report: Report, seed_term: Option<i64>) {
    match report {
        Report::Java { member } => tracing::warn!(
            member,
            "this member runs Java: set cluster.rules = \"mixed\" on all members that run Taranis while there is one. Until then elections take longer, and it may stay behind"
        ),
        Report::AllOurs => tracing::warn!(
            "no member runs Java: set cluster.rules = \"strict\" on one member after the other. Until then answered messages are as safe, and elections take longer"
        ),
        Report::Hole { term } if seed_term.is_some_and(|seed_term| term < seed_term) => {
            tracing::warn!(
                "a member is kept out: it lacks the snapshot that this log was seeded from, and runs Java, which copies none. Start it on a copy of a stopped member's directories"
            )
        }
        Report::Hole { term } => tracing::warn!(
            term,
            "this node's recording log lacks the term after this one"
        ),
        Report::OutOfReach { term, known } => tracing::warn!(
            term,
            known,
            "a member's message is dropped: its term is implausibly far ahead of the highest term that this node knows. The message is damaged or forged"
        ),
        Report::Blank { missing } => tracing::warn!(
            missing,
            "this node is new or may have lost data, so it elects nobody until it has heard this \
             member, which may know more. Check that it runs, that it can be reached, and with \
             encryption that the two trust each other's keys. Start it on empty directories only if its \
             own are lost. If nothing that only that member knows is needed, start this node once \
             with cluster.bootstrap = true"
        ),
    }
}
