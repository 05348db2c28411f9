//! The clients' commands, from the to-driver ring to their response. The conductor starts at most
//! one command per duty cycle (spec 04 §2.1).

pub(super) mod add_publication;
pub(super) mod add_subscription;
pub(super) mod destinations;
mod order;
mod references;
pub(crate) mod reply;
pub(super) mod work;

use taranis_runtime::{
    cycle::Cycle,
    io::{BlockingOp, BlockingOps, Outcome, Ticket},
    mem::{RegionMapper, ring::mpsc::Consumer},
    wakers::WakerRegistry,
};

use super::{
    TerminationValidator, completions::Completions, context::Context, dispatch::Components,
};
use crate::{
    command::{Command, CommandBody, CommandRefused, ErrorCode},
    counters::SystemCounter,
};
use order::CommandScheduler;
use references::References;
use reply::Refusal;
use work::{CommandIds, CommandStep, PendingCommand, Progress, WaitReason};

/// The to-driver ring, and the commands that were read from it and are not answered yet.
pub(crate) struct Commands {
    ring: Consumer,
    order: CommandScheduler,
    /// The consumer position of the ring, and the time since which it has been stuck there.
    blocked: (i64, i64),
    validator: TerminationValidator,
    /// Whether a client has requested termination and the validator has accepted it.
    is_termination_requested: bool,
}

impl Commands {
    pub(crate) fn new(ring: Consumer, now_ns: i64) -> Self {
        Self {
            ring,
            order: CommandScheduler::default(),
            blocked: (0, now_ns),
            validator: Box::new(|_| false),
            is_termination_requested: false,
        }
    }

    pub(super) fn set_validator(&mut self, validator: TerminationValidator) {
        self.validator = validator;
    }

    pub(super) fn has_work(&self) -> bool {
        let ring = self.ring.ring();
        ring.consumer_position() != ring.producer_position() || !self.order.is_empty()
    }

    pub(super) fn waits_for(&self, ticket: Ticket) -> bool {
        self.order.waits_for(ticket)
    }

    pub(super) fn is_termination_requested(&self) -> bool {
        self.is_termination_requested
    }

    /// Unblocks the to-driver ring if a client died between claim and commit, which would otherwise
    /// block all other clients (01 §3.5). Runs once per timer interval.
    pub(super) fn check_blocked(&mut self, context: &Context) {
        let (ring, now_ns) = (self.ring.ring(), context.now_ns());
        let (consumer, producer) = (ring.consumer_position(), ring.producer_position());
        let (position, since_ns) = self.blocked;
        if consumer != position || consumer == producer {
            self.blocked = (consumer, now_ns);
        } else if now_ns - since_ns > context.settings.client_liveness_timeout.0
            && self.ring.unblock()
        {
            context.count(SystemCounter::UnblockedCommands);
        }
    }

    /// Advances the commands in progress and starts the next one. Returns the work count.
    pub(super) fn poll(
        &mut self,
        context: &mut Context,
        components: &mut Components,
        cycle: &mut Cycle<'_>,
        completions: &mut Completions,
    ) -> usize {
        let mut done = 0;
        for _ in 0..self.order.in_progress.len() {
            let Some(mut work) = self.order.in_progress.pop_front() else {
                break;
            };
            let Some(outcome) = self.outcome_of(&mut work, components, cycle, completions) else {
                self.order.in_progress.push_back(work);
                continue;
            };
            let progress = components.advance(context, work.request, work.step, outcome);
            let (request, references) = (work.request, work.references);
            let waiting = proceed(context, components, cycle, request, references, progress);
            self.order.in_progress.extend(waiting);
            done += 1;
        }
        // If a command has just advanced and others are still in progress, take no new command in
        // this cycle, so that those that waited for it run first.
        if done > 0 && !self.order.in_progress.is_empty() {
            return done;
        }
        done + self.take_next(context, components, cycle)
    }

    /// Returns the result that a command waits for, once it can continue.
    fn outcome_of(
        &self,
        work: &mut PendingCommand,
        components: &mut Components,
        cycle: &mut Cycle<'_>,
        completions: &mut Completions,
    ) -> Option<Outcome> {
        let (client_id, is_lookup) = (work.request.client_id, work.step.is_lookup());
        let may_continue = || {
            if is_lookup {
                self.order.may_begin(client_id, true)
            } else {
                !work.step.may_bind_next() || !self.order.is_binding()
            }
        };
        match &work.waiting {
            WaitReason::Room(blocking_op) => {
                if let Ok(ticket) = BlockingOps::of(cycle).ask(blocking_op.clone()) {
                    work.waiting = WaitReason::Outcome(ticket);
                }
                None
            }
            WaitReason::Promise(id) => {
                (!components.is_pending(*id) && may_continue()).then_some(Outcome::Done)
            }
            WaitReason::Outcome(ticket) if completions.contains(*ticket) => {
                may_continue().then(|| completions.take(*ticket))?
            }
            // A lookup that takes too long is replaced with the hostname's last known address.
            WaitReason::Outcome(ticket) => {
                let CommandStep::Resolve(step) = &mut work.step else {
                    return None;
                };
                let late_ns = step.late_ns()?;
                if cycle.now.mono_ns < late_ns {
                    cycle.wake.at(late_ns);
                    return None;
                }
                if !self.order.may_begin(client_id, true) {
                    return None;
                }
                components.fall_back(step, *ticket, cycle.now.mono_ns)
            }
        }
    }

    /// Executes or starts the next command, and returns the work count.
    fn take_next(
        &mut self,
        context: &mut Context,
        components: &mut Components,
        cycle: &mut Cycle<'_>,
    ) -> usize {
        if let Some(at_ns) = self
            .order
            .passable_ns()
            .filter(|at| *at > cycle.now.mono_ns)
        {
            cycle.wake.at(at_ns);
            return 0;
        }
        if !context.has_room() {
            return 0;
        }
        let (mut taken, mut closes) = (None, false);
        let mut begin = |context: &mut Context, command: &Command<'_>| {
            context.reply.events.command(command);
            if let CommandBody::TerminateDriver { token } = command.body {
                self.is_termination_requested |= (self.validator)(token);
            }
            let request = CommandIds {
                client_id: command.client_id,
                correlation_id: command.correlation_id,
            };
            let progress = components.execute(context, request, command.body);
            // Only a command with a channel to resolve can be overtaken by its own client.
            let references = match progress {
                Ok(Progress::Resolves(_)) => References::of(command),
                _ => References::default(),
            };
            closes = command.body == CommandBody::ClientClose;
            taken = Some((request, references, progress));
        };
        let work = if let Some(held) = self.order.release() {
            if let Ok(command) = Command::decode(held.type_id, &held.message) {
                begin(context, &command);
            }
            1
        } else if self.order.is_full() {
            0
        } else {
            let read = self.ring.read(1, |type_id, message| {
                match Command::decode(type_id, message) {
                    Ok(command) if self.order.hold(&command, message) => {}
                    Ok(command) => begin(context, &command),
                    Err(refused) => refuse_malformed(context, &refused),
                }
            });
            read.unwrap_or_else(|corrupt| {
                context.record(&Refusal::new(
                    ErrorCode::MalformedCommand,
                    corrupt.to_string(),
                ));
                1
            })
        };
        if let Some((request, references, progress)) = taken {
            if closes {
                components.give_up(self.order.on_close(request.client_id));
            }
            let waiting = proceed(context, components, cycle, request, references, progress);
            self.order.in_progress.extend(waiting);
        }
        work
    }
}

fn refuse_malformed(context: &mut Context, refused: &CommandRefused) {
    let (code, correlation_id) = match refused {
        CommandRefused::UnknownTypeId { correlation_id, .. } => {
            (ErrorCode::UnknownCommandTypeId, *correlation_id)
        }
        CommandRefused::Malformed { correlation_id, .. } => {
            (ErrorCode::MalformedCommand, *correlation_id)
        }
    };
    let refusal = Refusal::new(code, refused.to_string());
    let now_ms = context.now_ms();
    match correlation_id {
        Some(correlation_id) => context.reply.refuse(now_ms, correlation_id, &refusal),
        None => context.reply.record(now_ms, &refusal),
    }
}

/// Continues a command as far as it can go without waiting, and returns it if it must wait.
fn proceed(
    context: &mut Context,
    components: &mut Components,
    cycle: &mut Cycle<'_>,
    request: CommandIds,
    references: References,
    mut progress: Result<Progress, Refusal>,
) -> Option<PendingCommand> {
    let now_ms = context.now_ms();
    let names = RegionMapper::of(cycle);
    let mut ask = |blocking_op: BlockingOp| match BlockingOps::of(cycle).ask(blocking_op.clone()) {
        Ok(ticket) => WaitReason::Outcome(ticket),
        Err(_) => WaitReason::Room(blocking_op),
    };
    let next = loop {
        progress = match progress {
            Ok(Progress::Done) => break None,
            Ok(Progress::Waits(step, blocking_op)) => break Some((step, ask(blocking_op))),
            Ok(Progress::Follows(step, id)) => break Some((step, WaitReason::Promise(id))),
            Ok(Progress::Resolves(channel)) => {
                components.resolution(context, request).next_name(*channel)
            }
            Ok(Progress::Resolved(channel, interface)) => {
                components.on_channel(context, request, *channel, interface)
            }
            Ok(Progress::Maps(step, log)) => {
                let created = context.create_log(log, names);
                if created.is_err() {
                    components.end_pending(context, request.correlation_id);
                }
                created.map(|blocking_op| Progress::Waits(step, blocking_op))
            }
            Err(refusal) => {
                context
                    .reply
                    .refuse(now_ms, request.correlation_id, &refusal);
                break None;
            }
        };
    };
    components
        .clients()
        .check_waker(WakerRegistry::of(cycle), request.client_id);
    next.map(|(step, waiting)| PendingCommand {
        since_ns: cycle.now.mono_ns,
        request,
        references,
        step,
        waiting,
    })
}
