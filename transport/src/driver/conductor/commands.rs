//! The dispatch of client commands. The conductor starts at most one command per duty cycle
//! (spec 04 §2.1).

use std::net::SocketAddr;

use taranis_runtime::{cycle::Cycle, mem::ring::Action};

use super::{
    DriverConductor, TerminationValidator,
    core::ConductorTables,
    reply::Refusal,
    work::{CommandIds, Progress},
};
use crate::command::{Command, CommandBody, CommandRefused, ErrorCode, Event};
use crate::counters::SystemCounter;
use crate::driver::delegates::PublicationError;

/// The maximum length of the reason for rejecting an image, in bytes.
const REASON_MAX: usize = 1023;

impl DriverConductor {
    /// Executes or starts the next client command, and returns the work count.
    pub(super) fn take_command(&mut self, cycle: &mut Cycle<'_>) -> usize {
        if let Some(at_ns) = self
            .order
            .passable_ns()
            .filter(|at| *at > cycle.now.mono_ns)
        {
            cycle.wake.at(at_ns);
            return 0;
        }
        if !self.core.has_room() {
            return 0;
        }
        let Some(held) = self.order.release() else {
            return self.read_command(cycle);
        };
        if let Ok(command) = Command::decode(held.type_id, &held.message) {
            let (request, progress) = self.core.begin(&command, &mut self.on_terminate);
            self.on_progress(request, progress, cycle);
        }
        1
    }

    fn read_command(&mut self, cycle: &mut Cycle<'_>) -> usize {
        if self.order.is_full() {
            return 0;
        }
        let mut taken = None;
        let read = self.commands.controlled_read(1, |type_id, message| {
            match Command::decode(type_id, message) {
                Ok(command) if self.order.hold(&command, message) => {}
                Ok(command) => taken = Some(self.core.begin(&command, &mut self.on_terminate)),
                Err(refused) => self.core.refuse_malformed(&refused),
            }
            Action::Continue
        });
        if let Err(corrupt) = &read {
            let now_ms = self.core.now.epoch_ms();
            let refusal = Refusal::new(ErrorCode::MalformedCommand, corrupt.to_string());
            self.core.reply.record(now_ms, &refusal);
        }
        if let Some((request, progress)) = taken {
            self.on_progress(request, progress, cycle);
        }
        read.unwrap_or(1)
    }
}

impl ConductorTables {
    fn begin(
        &mut self,
        command: &Command<'_>,
        on_terminate: &mut TerminationValidator,
    ) -> (CommandIds, Result<Progress, Refusal>) {
        self.reply.events.command(command);
        if let CommandBody::TerminateDriver { token } = command.body {
            self.is_termination_requested |= on_terminate(token);
        }
        let request = CommandIds {
            client_id: command.client_id,
            correlation_id: command.correlation_id,
        };
        (request, self.execute(request, command.body))
    }

    fn refuse_malformed(&mut self, refused: &CommandRefused) {
        let (code, correlation_id) = match refused {
            CommandRefused::UnknownTypeId { correlation_id, .. } => {
                (ErrorCode::UnknownCommandTypeId, *correlation_id)
            }
            CommandRefused::Malformed { correlation_id, .. } => {
                (ErrorCode::MalformedCommand, *correlation_id)
            }
        };
        let refusal = Refusal::new(code, refused.to_string());
        let now_ms = self.now_ms();
        match correlation_id {
            Some(correlation_id) => self.reply.refuse(now_ms, correlation_id, &refusal),
            None => self.reply.record(now_ms, &refusal),
        }
    }

    fn execute(&mut self, request: CommandIds, body: CommandBody<'_>) -> Result<Progress, Refusal> {
        match body {
            CommandBody::AddPublication { stream_id, channel } => {
                return self.add_publication(request, (stream_id, channel), false);
            }
            CommandBody::AddExclusivePublication { stream_id, channel } => {
                return self.add_publication(request, (stream_id, channel), true);
            }
            CommandBody::AddSubscription { stream_id, channel } => {
                return self.add_subscription(request, (stream_id, channel));
            }
            CommandBody::AddDestination {
                registration_id,
                channel,
            } => {
                return self.begin_add_destination(request, registration_id, channel);
            }
            CommandBody::RemoveDestination {
                registration_id,
                channel,
            } => {
                return self.begin_remove_destination(request, registration_id, channel);
            }
            CommandBody::RemoveDestinationById {
                registration_id,
                destination_id,
            } => {
                return self.remove_destination_by_id(request, registration_id, destination_id);
            }
            CommandBody::AddRcvDestination {
                registration_id,
                channel,
            } => {
                return self.begin_add_receive_destination(request, registration_id, channel);
            }
            CommandBody::RemoveRcvDestination {
                registration_id,
                channel,
            } => {
                return self.begin_remove_receive_destination(request, registration_id, channel);
            }
            CommandBody::RemovePublication {
                registration_id,
                revoke,
            } => {
                let publication = self.unlink_publication(request.client_id, registration_id)?;
                self.release_publication(publication, revoke);
                self.reply.success(request.correlation_id);
            }
            CommandBody::RemoveSubscription { registration_id } => {
                self.remove_subscription(request.ids(), registration_id)?;
            }
            CommandBody::AddCounter {
                type_id,
                key,
                label,
            } => {
                self.add_counter(request.ids(), type_id, key, label)?;
            }
            CommandBody::AddStaticCounter {
                registration_id,
                type_id,
                key,
                label,
            } => {
                self.add_static_counter(request.ids(), registration_id, (type_id, key, label))?;
            }
            CommandBody::RemoveCounter { registration_id } => {
                self.remove_counter(request.ids(), registration_id)?;
            }
            CommandBody::ClientKeepalive => self.keepalive(request.client_id),
            CommandBody::ClientClose => self.close_client(request.client_id),
            CommandBody::RejectImage {
                image_correlation_id,
                reason,
                ..
            } => {
                self.reject_image(request, image_correlation_id, reason)?;
            }
            CommandBody::GetNextAvailableSessionId { stream_id } => {
                let session_id = self.next_session_id_of(stream_id);
                let correlation_id = request.correlation_id;
                self.reply.send(&Event::NextAvailableSessionId {
                    correlation_id,
                    session_id,
                });
            }
            // `begin` has already passed this command to the application's termination validator.
            CommandBody::TerminateDriver { .. } => {}
        }
        Ok(Progress::Done)
    }

    fn reject_image(&mut self, request: CommandIds, id: i64, reason: &[u8]) -> Result<(), Refusal> {
        if reason.len() > REASON_MAX {
            let text = format!("Invalidation reason_text must be {REASON_MAX} bytes or less");
            return Err(Refusal::new(ErrorCode::GenericError, text));
        }
        if !self.reject_network_image(id, reason) {
            let Some(publication) = self.ipc.get(id) else {
                let text = format!("Unable to resolve image for correlationId={id}");
                return Err(Refusal::new(ErrorCode::GenericError, text));
            };
            let error = PublicationError {
                registration_id: id,
                destination_registration_id: -1,
                session_id: publication.session_id,
                stream_id: publication.stream_id,
                receiver_id: -1,
                group_tag: -1,
                source: SocketAddr::from(([127, 0, 0, 1], 0)),
                error_code: ErrorCode::ImageRejected.to_wire(),
                message: String::from_utf8_lossy(reason).into(),
            };
            self.on_publication_error(&error);
            self.reject_ipc(id);
        }
        self.counters
            .system(SystemCounter::ImagesRejected)
            .increment();
        self.reply.success(request.correlation_id);
        Ok(())
    }
}
