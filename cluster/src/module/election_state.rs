//! The election's state as the consensus module holds it. Only [`Election::step`] changes it.

use taranis_runtime::{clock::Now, readiness::Schedule};

use super::{log::Log, member_list::NO_MEMBER};
use crate::{
    archive_ops::recording::LogRecording,
    consensus::{
        protocol::{
            Closed, Common, Deadlines, Effect, Effects, ExecutorInput, Following, Image, Leading,
            Packet, Recovered, Settings, Stage, State, StepInputs, step,
        },
        recorded::Recorded,
    },
};
use taranis_runtime::readiness::Due;

/// The election state machine, and what decides when it needs a tick.
pub(crate) struct Election {
    settings: Settings,
    common: Common,
    state: State,
    effects: Effects,
    /// The end of the log, as the last step saw it.
    append: Recorded,
    /// What the last tick saw, or `None` if an input or a state change has come since.
    ticked: Option<Observed>,
    ticked_ns: i64,
    /// `None` during an election, and while a tick is needed anyway.
    deadlines: Option<Deadlines>,
    /// Whether the duty cycle is brief. The next full one then ticks, and computes the deadlines.
    is_brief: bool,
}

/// The facts to whose changes a tick of an established leader or follower reacts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Observed {
    recorded: Recorded,
    is_recording: bool,
    image: Option<Image>,
    /// The applied position, while the end of the term waits for it and no snapshot holds it.
    applied: Option<i64>,
}

impl Election {
    pub(crate) fn start(settings: Settings, recovered: Recovered, now_ns: i64) -> Self {
        let append = recovered.append;
        let (common, state) = Common::start(&settings, recovered, now_ns);
        Self {
            effects: Effects::with_room_for(settings.members.len()),
            settings,
            common,
            state,
            append,
            ticked: None,
            ticked_ns: now_ns,
            deadlines: None,
            is_brief: false,
        }
    }

    pub(super) const fn settings(&self) -> &Settings {
        &self.settings
    }

    pub(super) const fn common(&self) -> &Common {
        &self.common
    }

    pub(crate) const fn state(&self) -> &State {
        &self.state
    }

    /// Returns whether the log is being truncated, or is about to be.
    pub(super) const fn is_truncating(&self) -> bool {
        matches!(self.state(), State::Init(init) if init.cut.is_some()) && !self.is_checking()
    }

    /// Returns whether an election waits for the check of the term history, before its canvass.
    pub(super) const fn is_checking(&self) -> bool {
        matches!(self.state(), State::Init(init) if matches!(init.stage, Stage::Check))
    }

    pub(super) const fn append(&self) -> Recorded {
        self.append
    }

    /// Returns whether no election is running.
    #[inline]
    pub(super) const fn is_closed(&self) -> bool {
        matches!(self.state, State::Closed(_))
    }

    /// Returns whether this member is the leader and its election has finished.
    #[inline]
    pub(super) const fn leads(&self) -> bool {
        self.leading().is_some()
    }

    /// Returns the data of an established leader.
    #[inline]
    pub(super) const fn leading(&self) -> Option<&Leading> {
        match &self.state {
            State::Closed(Closed::Leader(leading)) => Some(leading),
            _ => None,
        }
    }

    /// Returns the data of an established follower.
    pub(super) const fn following(&self) -> Option<&Following> {
        match &self.state {
            State::Closed(Closed::Follower(following)) => Some(following),
            _ => None,
        }
    }

    /// Returns the leader's id, or `NO_MEMBER` during an election.
    pub(crate) fn leader(&self) -> i32 {
        if self.leads() {
            return self.settings.member_id;
        }
        let leader = self
            .following()
            .and_then(|it| self.common.members.get(it.leader));
        leader.map_or(NO_MEMBER, |member| member.id)
    }

    /// Returns the ids of the other voters.
    pub(super) fn other_voters(&self) -> impl Iterator<Item = i32> {
        let indices = self.common.other_voters();
        indices.filter_map(|index| Some(self.common.members.get(index)?.id))
    }

    /// Returns how many voters have sent a message since `since_ns`. This node counts if it votes.
    pub(super) fn voters_heard_since(&self, since_ns: i64) -> usize {
        let is_silent = |id: &i32| !self.common.is_heard_since(*id, since_ns);
        self.common.voter_count() - self.other_voters().filter(is_silent).count()
    }

    /// Returns whether a quorum of the voters has sent a message since `since_ns`.
    pub(super) fn hears_quorum_since(&self, since_ns: i64) -> bool {
        self.voters_heard_since(since_ns) >= self.common.quorum_size()
    }

    /// Returns whether a member has sent a message within the leader heartbeat timeout.
    pub(super) fn is_heard(&self, member: i32, now_ns: i64) -> bool {
        let since_ns = now_ns.saturating_sub(self.settings.leader_heartbeat_timeout_ns);
        self.common.is_heard_since(member, since_ns)
    }

    /// Returns whether this leader sends a held commit position with a log entry that it appends now.
    pub(super) fn sends_commit_with_log(&self, now_ns: i64) -> bool {
        let pacing = self.common.commit_pacing(self.settings.rules);
        self.leading().is_some_and(|it| {
            it.announced_commit < self.common.commit() && pacing.goes_with_log(it, now_ns)
        })
    }

    pub(super) const fn set_brief(&mut self, is_brief: bool) {
        self.is_brief = is_brief;
    }

    /// Returns whether anything but the time has changed since the last tick.
    #[inline]
    pub(super) fn has_input(&self, recording: &mut LogRecording, log: &Log) -> bool {
        self.ticked != Some(self.observe(recording, log))
    }

    /// Returns whether the time alone calls for a tick.
    pub(crate) fn is_due(&self, now_ns: i64) -> bool {
        self.deadlines
            .is_none_or(|it| now_ns >= it.exact_ns.min(it.lax_ns))
    }

    pub(super) fn add_deadlines(&self, schedule: &mut Schedule) {
        match self.deadlines {
            Some(deadlines) => {
                schedule.add(Due::At(deadlines.exact_ns));
                schedule.add(Due::By(deadlines.lax_ns));
            }
            None => schedule.add(Due::Busy),
        }
    }

    #[inline]
    fn observe(&self, recording: &mut LogRecording, log: &Log) -> Observed {
        let recorded = recording.recorded();
        let image = log.image(recorded.position());
        let is_called = self.common.called.is_some() && !self.leads();
        let is_ending = is_called || image.is_some_and(|image| image.closed);
        Observed {
            recorded,
            is_recording: log.is_recorded_by(recording),
            image,
            applied: (is_ending && !log.is_held()).then(|| log.applied()),
        }
    }

    /// Passes an input to the state machine, and returns the effects to perform.
    pub(crate) fn step(
        &mut self,
        input: ExecutorInput,
        recording: &mut LogRecording,
        log: &Log,
        now: Now,
        random: u64,
    ) -> impl Iterator<Item = Effect> + use<'_> {
        let observed = self.observe(recording, log);
        self.append = observed.recorded;
        let facts = StepInputs {
            settings: &self.settings,
            now_ns: now.mono_ns,
            timestamp: log.timestamp(now),
            random,
            recorded: observed.recorded,
            applied: log.applied(),
            image: observed.image,
        };
        match input {
            // The member reports a stopped recording before a tick. If it has stopped only since
            // then, another tick must follow.
            ExecutorInput::Tick => {
                let is_complete = self.is_closed() && observed.is_recording;
                (self.ticked, self.ticked_ns) = (is_complete.then_some(observed), facts.now_ns);
            }
            ExecutorInput::LogAppended => {}
            // A report that is not beyond the commit position cannot move it.
            ExecutorInput::Message(Packet::AppendPosition(report))
            | ExecutorInput::Stamped(_, Packet::AppendPosition(report))
                if self.is_brief && report.log_position <= self.common.commit() => {}
            _ => self.ticked = None,
        }
        let mut state = std::mem::replace(&mut self.state, State::FollowerBallot);
        let held = log.is_held().then_some(facts.applied);
        if held != self.common.held {
            let held = ExecutorInput::Held(held);
            state = step(state, &mut self.common, &facts, held, &mut self.effects);
        }
        if matches!(&state, State::FollowerCatchup(it) if it.is_connecting != log.is_connecting()) {
            let change = ExecutorInput::Connecting(log.is_connecting());
            state = step(state, &mut self.common, &facts, change, &mut self.effects);
        }
        self.state = step(state, &mut self.common, &facts, input, &mut self.effects);
        self.deadlines = self.ticked.filter(|_| !self.is_brief).and_then(|_| {
            Deadlines::after_tick(&self.state, &self.common, &self.settings, self.ticked_ns)
        });
        self.effects.drain()
    }
}
