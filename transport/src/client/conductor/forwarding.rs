//! The forwarding of the handles' requests to the driver, as commands in the to-driver ring buffer.

use taranis_runtime::{agent::WorkStatus, mem::ring};

use super::{ConductorState, Phase};
use crate::{
    client::{
        error::ClientError,
        lifeline::OutstandingGuard,
        link::{Operation, Request},
    },
    command::{Command, CommandBody, commands::NULL_ID},
};

/// The maximum number of commands written per duty cycle.
const COMMANDS_PER_CYCLE: usize = 16;

impl ConductorState {
    pub(super) fn take_released(&mut self) {
        let released = self.link.signals.released();
        if released == self.released {
            return;
        }
        self.released = released;
        let removals =
            self.resources
                .take_released(&mut self.logs, &mut self.handlers, self.now_ns);
        for (correlation_id, command) in removals {
            self.outbox.push(Request {
                correlation_id,
                ask: Operation::Remove(command),
                _outstanding: OutstandingGuard::adopt(&self.link.signals),
            });
        }
    }

    /// Queues a command that removes a resource for which no handle exists.
    pub(super) fn remove(&mut self, command: CommandBody<'static>) {
        self.outbox.push(Request {
            correlation_id: self.link.cnc.next_correlation_id(),
            ask: Operation::Remove(command),
            _outstanding: OutstandingGuard::begin(&self.link.signals),
        });
    }

    pub(super) fn forward_requests(&mut self) -> usize {
        for forwarded in 0..COMMANDS_PER_CYCLE {
            let Some(request) = self.next_request() else {
                return forwarded;
            };
            if let Err(request) = self.forward(request) {
                self.outbox.push(request);
                return forwarded;
            }
        }
        COMMANDS_PER_CYCLE
    }

    /// Returns the oldest request, counting the removal of a released (closed or dropped) handle's
    /// resource as a request.
    ///
    /// Requests and released handles arrive by separate paths, but must keep their order. The
    /// request queue is therefore read after the released handles, and those are read again after a
    /// request is dequeued, so that nothing earlier is missed.
    fn next_request(&mut self) -> Option<Request> {
        self.take_released();
        if self.outbox.fill_head() {
            self.take_released();
        }
        self.outbox.pop()
    }

    /// Writes a request's command to the driver, or applies a listener change locally. Returns the
    /// request as an error if the to-driver ring buffer is full.
    fn forward(&mut self, request: Request) -> Result<(), Request> {
        match request.ask {
            Operation::AddCounterListener { id, listener } => {
                self.listeners.add(id, listener);
                return Ok(());
            }
            Operation::RemoveCounterListener { id } => {
                self.listeners.remove(id);
                return Ok(());
            }
            _ => {}
        }
        let Some(body) = request.ask.command() else {
            return Ok(());
        };
        match self.write(request.correlation_id, body) {
            Ok(()) => {
                let deadline_ns = self
                    .now_ns
                    .saturating_add(self.context.driver_timeout.as_ns());
                self.awaited.insert(request, deadline_ns);
            }
            Err(ring::Refused::TooLong { len, max }) => {
                request.ask.fail(ClientError::CommandTooLong { len, max });
            }
            Err(_) => return Err(request),
        }
        Ok(())
    }

    pub(super) fn notify_driver(&mut self, cycles_left: u32) -> WorkStatus {
        let is_notified =
            self.forward_the_rest() && self.write(NULL_ID, CommandBody::ClientClose).is_ok();
        if is_notified || cycles_left <= 1 {
            self.phase = Phase::Ended;
            return WorkStatus::Finished;
        }
        self.phase = Phase::Closing {
            cycles_left: cycles_left - 1,
        };
        WorkStatus::Worked(0)
    }

    /// Writes a closing client's remaining commands. Returns whether they all fitted into the ring
    /// buffer.
    fn forward_the_rest(&mut self) -> bool {
        while let Some(request) = self.outbox.pop() {
            if let Err(request) = self.forward(request) {
                self.outbox.push(request);
                return false;
            }
        }
        true
    }

    fn write(&mut self, correlation_id: i64, body: CommandBody<'_>) -> Result<(), ring::Refused> {
        let command = Command {
            client_id: self.link.client_id,
            correlation_id,
            body,
        };
        command.encode(&mut self.scratch);
        self.ring.write(body.code().to_wire(), &self.scratch)?;
        if let Some(remote_waker) = &self.link.remote_waker {
            remote_waker.wake();
        }
        Ok(())
    }
}
