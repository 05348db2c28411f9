//! The interpreter for scripts that drive a single consensus core. Each command is an input, and
//! the output lists the resulting states and effects (spec 09 §11).
//!
//! | command | meaning |
//! |---|---|
//! | `members N self I [aeron\|mixed] [bootstrap] [appointed K]` | must be the first line; the timeouts are Aeron's defaults |
//! | `disk [T@BASE …] [append P] [candidate C] [impaired] [commit P] [truncating P term T]` | sets the files from an earlier run, which are otherwise empty; `impaired` marks a possible loss of votes or log data |
//! | `start [applied P]` | starts the process, and ticks until the `INIT` state has finished or is waiting |
//! | `tick [MS]`, `run MS` | `tick` advances time and ticks once; `run` ticks every 50 ms for that long |
//! | `canvass M term T pos P [promise T] [java]`, `request M cand C term T pos P`, `vote M granted\|refused [cand C] [term T pos P]` | delivers an election message from member M |
//! | `leader M term T base P log-term T [next T] [next-base P] [next-end P] [pos P] [commit P]` | delivers a `NewLeadershipTerm` message from member M |
//! | `append M term T pos P [catchup]`, `commit M term T pos P`, `catchup M term T pos P`, `stop-catchup term T` | delivers a position or catch-up message from member M |
//! | `event M term T pos P` | the consensus module has read a new leadership term event in the log |
//! | `record P [term T]`, `apply P` | the archive has recorded, or the consensus module has consumed, the log up to P |
//! | `snapshot [done]` | a snapshot pauses the log at the applied position, or no longer does |
//! | `recording-stopped` | the local archive has stopped recording the log |
//! | `replicated`, `joined`, `failed`, `closed [eos]` | reports the result of the replication or of the log join, or the end of the log image |
//! | `hold`, `ok`, `fail`, `release` | `hold` queues disk operations; `ok` and `fail` finish the oldest one; `release` makes them complete immediately again |
//!
//! The output omits a message that is equal to one already sent since the last change of state.

use super::{
    disk::{Disk, TERM_EVENT_LENGTH},
    member::{LogSubscription, ModelMember, Process},
    show,
    words::{Parsed, ScriptError, Words, for_each_command},
};
use taranis_cluster::consensus::{
    protocol::{
        APPEND_POSITION_FLAG_CATCHUP, AppendPosition, CanvassPosition, CatchupPosition,
        CommitPosition, Effect, Effects, ExecutorInput, NewLeadershipTerm, NodeStateEntry, Outcome,
        Packet, RequestVote, Settings, State, StopCatchup, Ticket, Truncation, Vote,
    },
    rules::{PROTOCOL_JAVA, PROTOCOL_TARANIS, Rules},
    term_history::TermEvent,
};

/// Runs a script on a single consensus core, and returns its output.
///
/// # Errors
/// Returns an error if a line is not a valid command.
pub fn play_core(script: &str) -> Result<String, ScriptError> {
    let mut solo = SingleCoreRunner::new();
    for_each_command(script, |words| solo.command(words))?;
    Ok(solo.outcome)
}

struct SingleCoreRunner {
    member: ModelMember,
    /// The ticket and stop position of the requested replication.
    replication: Option<(Ticket, i64)>,
    now_ms: i64,
    effects: Effects,
    blocking_ops: Vec<Effect>,
    holds: bool,
    shown: Vec<String>,
    outcome: String,
}

impl SingleCoreRunner {
    fn new() -> Self {
        let settings = Settings::new(1, vec![1, 2, 3]);
        let member = ModelMember::new(0, settings);
        Self {
            member,
            replication: None,
            now_ms: 0,
            effects: Effects::default(),
            blocking_ops: Vec::new(),
            holds: false,
            shown: Vec::new(),
            outcome: String::new(),
        }
    }

    fn command(&mut self, words: &mut Words<'_>) -> Parsed<()> {
        match words.verb() {
            "members" => self.members(words)?,
            "disk" => self.member.disk = disk_of(words)?,
            "start" => self.start(words)?,
            "tick" => {
                self.now_ms += words.number().unwrap_or(0);
                self.input(ExecutorInput::Tick);
            }
            "run" => {
                let until = self.now_ms + words.number::<i64>()?;
                while self.now_ms < until {
                    self.now_ms += 50;
                    self.input(ExecutorInput::Tick);
                }
            }
            "record" => {
                let (to, term) = (words.number()?, words.value_or("term", 0)?);
                self.member.disk.extend(term, to);
            }
            "apply" => self.process()?.applied = words.number()?,
            "snapshot" => {
                let held = (!words.flag("done")).then_some(self.process()?.applied);
                self.input(ExecutorInput::Held(held));
            }
            "replicated" => self.replicated()?,
            "joined" => {
                let ticket = self.join_ticket()?;
                self.member.disk.has_recording = true;
                self.joined(ticket)?;
            }
            "failed" => {
                let ticket = self.replication_ticket().or_else(|_| self.join_ticket())?;
                self.input(ExecutorInput::Done(ticket, Outcome::Failed));
            }
            "closed" => {
                let end_of_stream = words.flag("eos");
                let reading = self.reading("no image has joined")?;
                (reading.closed, reading.end_of_stream) = (true, end_of_stream);
            }
            "recording-stopped" => self.input(ExecutorInput::RecordingStopped),
            "purged" => self.input(ExecutorInput::Purged(words.number()?)),
            "hand-over" => {
                let (to, log_position) = (words.value("to")?, self.member.disk.log.end());
                self.input(ExecutorInput::HandOver { to, log_position });
            }
            "hold" => self.holds = true,
            "release" => {
                self.holds = false;
                self.do_blocking_ops();
            }
            "ok" => {
                let effect = self.oldest_blocking_op()?;
                self.complete(&effect);
            }
            "fail" => {
                let effect = self.oldest_blocking_op()?;
                let (ticket, _) = self
                    .member
                    .perform(&effect, 7)
                    .ok_or("that operation has no completion")?;
                self.input(ExecutorInput::Done(ticket, Outcome::Failed));
            }
            verb => self.message(verb, words)?,
        }
        words.end()
    }

    fn members(&mut self, words: &mut Words<'_>) -> Parsed<()> {
        let count: usize = words.number()?;
        let own: i32 = words.value_or("self", 1)?;
        let mut settings = Settings::new(own, (1..).take(count).collect());
        settings.rules = if words.flag("aeron") {
            Rules::Aeron
        } else if words.flag("mixed") {
            Rules::Mixed
        } else {
            Rules::Strict
        };
        settings.bootstrap = words.flag("bootstrap");
        settings.appointed_leader = words.value("appointed")?;
        self.effects = Effects::with_room_for(count);
        self.member.index = settings
            .members
            .iter()
            .position(|&id| id == own)
            .ok_or("self is one of the members")?;
        self.member.settings = settings;
        Ok(())
    }

    fn start(&mut self, words: &mut Words<'_>) -> Parsed<()> {
        self.member.start(self.now_ms * 1_000_000);
        self.process()?.applied = words.value_or("applied", 0)?;
        self.input(ExecutorInput::Tick);
        while matches!(self.process()?.state, State::Init(_)) && self.blocking_ops.is_empty() {
            self.input(ExecutorInput::Tick);
        }
        Ok(())
    }

    fn process(&mut self) -> Parsed<&mut Process> {
        self.member
            .process
            .as_mut()
            .ok_or("the process has not started")
    }

    /// Returns the subscription to the log, or the error `missing`.
    fn reading(&mut self, missing: &'static str) -> Parsed<&mut LogSubscription> {
        self.process()?.reading.as_mut().ok_or(missing)
    }

    fn join_ticket(&mut self) -> Parsed<Ticket> {
        let reading = self.reading("nothing is joining")?;
        let (ticket, _) = reading.joining.take().ok_or("nothing is joining")?;
        Ok(ticket)
    }

    fn joined(&mut self, ticket: Ticket) -> Parsed<()> {
        let reading = self.reading("nothing is joining")?;
        reading.joined = true;
        self.input(ExecutorInput::Done(
            ticket,
            Outcome::Joined { recording_id: 0 },
        ));
        Ok(())
    }

    fn replication_ticket(&mut self) -> Parsed<Ticket> {
        let (ticket, _) = self.replication.take().ok_or("no replication is running")?;
        Ok(ticket)
    }

    fn replicated(&mut self) -> Parsed<()> {
        let (ticket, to) = self.replication.ok_or("no replication is running")?;
        if !self.member.disk.has_recording {
            self.member.disk.has_recording = true;
            self.input(ExecutorInput::Done(
                ticket,
                Outcome::Joined { recording_id: 0 },
            ));
        }
        let term = self.member.disk.term_history.last_term();
        self.member.disk.extend(term, to);
        self.input(ExecutorInput::Done(ticket, Outcome::Replicated));
        Ok(())
    }

    fn oldest_blocking_op(&mut self) -> Parsed<Effect> {
        if self.blocking_ops.is_empty() {
            Err("no blocking operation is pending")
        } else {
            Ok(self.blocking_ops.remove(0))
        }
    }

    fn message(&mut self, verb: &str, words: &mut Words<'_>) -> Parsed<()> {
        let from = if verb == "stop-catchup" {
            0
        } else {
            words.number()?
        };
        let own = self.member.settings.member_id;
        let term: i64 = words.value_or("term", -1)?;
        let position: i64 = words.value_or("pos", 0)?;
        match verb {
            "canvass" => {
                let protocol_version = if words.flag("java") {
                    PROTOCOL_JAVA
                } else {
                    PROTOCOL_TARANIS
                };
                self.receive(Packet::CanvassPosition(CanvassPosition {
                    log_leadership_term_id: term,
                    log_position: position,
                    leadership_term_id: words.value_or("promise", term)?,
                    follower_member_id: from,
                    protocol_version,
                }));
            }
            "request" => self.receive(Packet::RequestVote(RequestVote {
                log_leadership_term_id: term,
                log_position: position,
                candidate_term_id: words.value_or("cand", 0)?,
                candidate_member_id: from,
                protocol_version: PROTOCOL_TARANIS,
            })),
            "vote" => self.receive(Packet::Vote(Vote {
                candidate_term_id: words.value_or("cand", 0)?,
                log_leadership_term_id: term,
                log_position: position,
                candidate_member_id: own,
                follower_member_id: from,
                vote: words.flag("granted") || !words.flag("refused"),
            })),
            "leader" => self.leader(from, term, position, words)?,
            "append" => {
                let flags = if words.flag("catchup") {
                    APPEND_POSITION_FLAG_CATCHUP
                } else {
                    0
                };
                let message = AppendPosition {
                    leadership_term_id: term,
                    log_position: position,
                    follower_member_id: from,
                    flags,
                };
                self.receive(Packet::AppendPosition(message));
            }
            "commit" => {
                let message = CommitPosition {
                    leadership_term_id: term,
                    log_position: position,
                    leader_member_id: from,
                };
                self.receive(Packet::CommitPosition(message));
            }
            "catchup" => {
                let message = CatchupPosition {
                    leadership_term_id: term,
                    log_position: position,
                    follower_member_id: from,
                };
                self.receive(Packet::CatchupPosition(message));
            }
            "stop-catchup" => self.receive(Packet::StopCatchup(StopCatchup {
                leadership_term_id: term,
                follower_member_id: own,
            })),
            "event" => self.input(ExecutorInput::TermEvent(TermEvent {
                term,
                base: position,
            })),
            _ => return Err("no such command"),
        }
        Ok(())
    }

    fn leader(&mut self, from: i32, term: i64, position: i64, words: &mut Words<'_>) -> Parsed<()> {
        let base = words.value_or("base", 0)?;
        let log_term = words.value_or("log-term", self.member.disk.term_history.last_term())?;
        let offers_snapshot = words.flag("offers-snapshot");
        let mut message = NewLeadershipTerm {
            log_leadership_term_id: log_term,
            next_leadership_term_id: words
                .value_or("next", if log_term < term { term } else { -1 })?,
            next_term_base_log_position: words
                .value_or("next-base", if log_term < term { base } else { -1 })?,
            next_log_position: words.value_or("next-end", -1)?,
            leadership_term_id: term,
            term_base_log_position: base,
            log_position: position.max(base),
            leader_recording_id: 0,
            timestamp: 0,
            leader_member_id: from,
            log_session_id: 9,
            app_version: 1,
            is_startup: false,
            commit_position: words.value_or("commit", 0)?,
        };
        if offers_snapshot {
            message.log_leadership_term_id = -1;
            message.next_leadership_term_id = -1;
            message.next_term_base_log_position = -1;
        }
        self.receive(Packet::NewLeadershipTerm(message));
        Ok(())
    }

    fn receive(&mut self, packet: Packet) {
        self.input(ExecutorInput::Message(packet));
    }

    fn input(&mut self, input: ExecutorInput) {
        self.member
            .step(self.now_ms * 1_000_000, 0, input, &mut self.effects);
        let pending: Vec<Effect> = self.effects.drain().collect();
        for effect in pending {
            self.show(&effect);
            if matches!(effect, Effect::Prepare { .. }) {
                // `Prepare` is the clean-up at the start of an election. It stops any replay and
                // leaves the log stream.
                self.member.leave_log(0);
                self.blocking_ops
                    .retain(|blocking_op| !matches!(blocking_op, Effect::Replay { .. }));
            }
            if ModelMember::is_blocking_op(&effect) {
                self.blocking_ops.push(effect);
            } else {
                self.take(&effect);
            }
        }
        if !self.holds {
            self.do_blocking_ops();
        }
    }

    fn show(&mut self, effect: &Effect) {
        let Some(line) = show::effect(effect) else {
            return;
        };
        if matches!(effect, Effect::Enter { .. }) {
            self.shown.clear();
        } else if matches!(effect, Effect::Send { .. }) && self.shown.contains(&line) {
            return;
        }
        self.outcome.push_str(&line);
        self.outcome.push('\n');
        self.shown.push(line);
    }

    fn take(&mut self, effect: &Effect) {
        if let Effect::Replicate { ticket, to, .. } = *effect {
            self.replication = Some((ticket, to));
        } else if let Effect::TakeSnapshot { ticket, .. } = *effect {
            self.replication = Some((ticket, 0));
        } else if let Effect::JoinLog {
            ticket, position, ..
        } = *effect
            && let Some(reading) = self.member.reading_mut()
        {
            reading.joining = Some((ticket, position));
        }
    }

    fn do_blocking_ops(&mut self) {
        while !self.blocking_ops.is_empty() {
            let effect = self.blocking_ops.remove(0);
            self.complete(&effect);
        }
    }

    fn complete(&mut self, effect: &Effect) {
        if let (
            Effect::SubscribeLog {
                source,
                log_session_id,
                ..
            },
            Some(process),
        ) = (effect, &mut self.member.process)
        {
            process.subscribe(*source, *log_session_id, 0);
        }
        if let Effect::AppendTermEvent {
            ticket,
            leadership_term_id,
            base,
        } = *effect
        {
            self.member
                .disk
                .extend(leadership_term_id, base + TERM_EVENT_LENGTH);
            self.input(ExecutorInput::Done(ticket, Outcome::Done));
        } else if let Effect::Replay { ticket, to, .. } = *effect {
            if let Some(process) = &mut self.member.process {
                process.applied = to;
            }
            self.input(ExecutorInput::Done(ticket, Outcome::Done));
        } else if let Some((ticket, outcome)) = self.member.perform(effect, 7) {
            self.input(ExecutorInput::Done(ticket, outcome));
        }
    }
}

/// Builds a member's files from the arguments of a `disk` command. The `impaired` argument marks
/// the member as one that may have lost votes or log data.
pub(crate) fn disk_of(words: &mut Words<'_>) -> Parsed<Disk> {
    let mut terms = words.terms();
    terms.sort_unstable();
    let end = terms.last().map_or(0, |&(_, base)| base);
    let append = words.value_or("append", end)?;
    let mut disk = Disk::with_log(&terms, append);
    let last = disk.term_history.last_term();
    let candidate = words.value_or("candidate", last)?;
    let truncation = match words.value("truncating")? {
        Some(to) => Some(Truncation {
            to,
            term: words.value_or("term", last)?,
        }),
        None => None,
    };
    let strict_from = words.value_or("strict-from", 0)?;
    disk.propose(candidate);
    disk.entry = Some(NodeStateEntry {
        impaired: words.flag("impaired"),
        strict_from,
        commit: words.value_or("commit", 0)?,
        service_version: 0,
        truncation,
    });
    Ok(disk)
}
