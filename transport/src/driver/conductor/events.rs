//! The handling of events from the sender and the receiver (spec 04 §2.3.4), and the tracking of
//! images whose log buffers are still being mapped.

use taranis_runtime::{
    cycle::Cycle,
    io::{Outcome, Ticket},
};

use super::{
    DriverConductor, EVENTS_PER_CYCLE, core::ConductorTables, names::PeerOwner, reply::Refusal,
    storage::NewLog,
};
use crate::{
    command::{ErrorCode, Event, PublicationError},
    driver::delegates::{FromReceiver, FromSender, ImageRequest, PublicationError as ErrorFrame},
};

/// The maximum number of images whose log buffers are created concurrently.
const IMAGES_AT_ONCE: usize = 8;

/// An image whose log is being mapped.
#[derive(Debug)]
pub(super) struct ImageWork {
    request: Box<ImageRequest>,
    correlation_id: i64,
    ticket: Ticket,
}

impl DriverConductor {
    /// Handles a bounded number of events from the sender and the receiver. While an image request
    /// has to wait, later events from the receiver stay queued behind it.
    pub(super) fn take_events(&mut self, cycle: &mut Cycle<'_>) -> usize {
        let mut work = self.work_on_image();
        if let Some(request) = self.next_image.take() {
            self.begin_image(request, cycle);
        }
        for _ in 0..EVENTS_PER_CYCLE {
            let Ok(event) = self.from_sender.try_recv() else {
                break;
            };
            self.core.on_sender_event(event);
            work += 1;
        }
        for _ in 0..EVENTS_PER_CYCLE {
            if self.next_image.is_some() {
                break;
            }
            let Ok(event) = self.from_receiver.try_recv() else {
                break;
            };
            work += 1;
            match event {
                FromReceiver::CreateImage(request) => self.begin_image(request, cycle),
                event => self.core.on_receiver_event(event),
            }
        }
        work
    }

    fn begin_image(&mut self, request: Box<ImageRequest>, cycle: &mut Cycle<'_>) {
        let key = |it: &ImageRequest| (it.endpoint, it.stream_id, it.session_id);
        let is_same = |work: &ImageWork| key(&work.request) == key(&request);
        if self.image_work.len() == IMAGES_AT_ONCE || self.image_work.iter().any(is_same) {
            self.next_image = Some(request);
            return;
        }
        let (len, is_sparse) = match self.core.check_image(&request) {
            Ok(Some(wanted)) => wanted,
            Ok(None) => return self.core.forget(&request),
            Err(refusal) => return self.core.fail_image(&request, &refusal),
        };
        let correlation_id = self.core.cnc.cnc().next_correlation_id();
        let log = NewLog {
            path: self.core.image_path(correlation_id),
            len,
            is_sparse,
        };
        let blocking_op = match self.core.make_log(log, cycle.names) {
            Ok(blocking_op) => blocking_op,
            Err(refusal) => return self.core.fail_image(&request, &refusal),
        };
        match cycle.chores.ask(blocking_op) {
            Ok(ticket) => self.image_work.push(ImageWork {
                request,
                correlation_id,
                ticket,
            }),
            // The queue of blocking operations is full, so give up on this image. The sender's next
            // SETUP requests it again.
            Err(_) => self.core.forget(&request),
        }
    }

    fn work_on_image(&mut self) -> usize {
        let done = (0..self.image_work.len())
            .find_map(|at| Some((at, self.outcome_of(self.image_work[at].ticket)?)));
        let Some((at, completion)) = done else {
            return 0;
        };
        let work = self.image_work.remove(at);
        let core = &mut self.core;
        let made = core
            .mapped_log(completion.outcome)
            .and_then(|region| core.create_image(&work.request, work.correlation_id, region));
        if let Err(refusal) = made {
            self.core.fail_image(&work.request, &refusal);
        }
        1
    }

    /// Discards the results that nothing waits for. A failure counts as a log buffer that could not
    /// be freed, unless it is of an abandoned name lookup.
    pub(super) fn discard_unawaited_completions(&mut self) {
        let looked_up = self.core.look_ups.in_progress.as_ref();
        let looked_up = looked_up.map(|name| name.ticket);
        let core = &mut self.core;
        self.completions.retain(|completion| {
            let is_waited_for = looked_up == Some(completion.ticket)
                || self
                    .image_work
                    .iter()
                    .any(|work| work.ticket == completion.ticket)
                || self.order.waits_for(completion.ticket);
            let is_loose = !is_waited_for && !core.look_ups.was_given_up(completion.ticket);
            if is_loose && matches!(completion.outcome, Outcome::Failed(_)) {
                core.counters
                    .system(crate::counters::SystemCounter::FreeFails)
                    .increment();
            }
            is_waited_for
        });
    }
}

impl ConductorTables {
    fn fail_image(&mut self, request: &ImageRequest, refusal: &Refusal) {
        let now_ms = self.now_ms();
        self.reply.record(now_ms, refusal);
        self.forget(request);
    }

    fn on_sender_event(&mut self, event: FromSender) {
        match event {
            FromSender::EndpointClosed(id) => self.on_send_endpoint_closed(id),
            FromSender::PublicationReleased { registration_id } => {
                self.on_publication_released(registration_id)
            }
            FromSender::PublicationError(error) => self.on_publication_error(&error),
            FromSender::ResponseSetup {
                subscription_id,
                session_id,
            } => self.on_response_setup(subscription_id, session_id),
            FromSender::ResponseConnected { registration_id } => {
                self.end_response_setup(registration_id)
            }
            FromSender::Silent {
                endpoint,
                destination: None,
            } => self.on_silent(PeerOwner::Publications(endpoint)),
            FromSender::Silent {
                endpoint,
                destination: Some(id),
            } => self.on_silent(PeerOwner::Destination(endpoint, id)),
            FromSender::Problem(text) => self.record_problem(&text),
        }
    }

    fn on_receiver_event(&mut self, event: FromReceiver) {
        match event {
            FromReceiver::ImageReleased { correlation_id } => {
                self.on_image_released(correlation_id)
            }
            FromReceiver::EndpointClosed(id) => self.on_receive_endpoint_closed(id),
            FromReceiver::DestinationClosed {
                endpoint,
                destination,
            } => {
                self.on_destination_closed(endpoint, destination);
            }
            FromReceiver::Silent {
                endpoint,
                destination,
            } => self.on_silent(PeerOwner::Control(endpoint, destination)),
            FromReceiver::Problem(text) => self.record_problem(&text),
            // `take_events` handles this event itself, because it must submit a blocking operation
            // to map the image's log buffer.
            FromReceiver::CreateImage(_) => {}
        }
    }

    pub(super) fn record_problem(&mut self, text: &str) {
        let now_ms = self.now_ms();
        self.reply
            .record(now_ms, &Refusal::new(ErrorCode::GenericError, text));
    }

    /// Logs that a receiver has rejected a publication's stream, and notifies the clients.
    pub(super) fn on_publication_error(&mut self, error: &ErrorFrame) {
        let text = format!(
            "onPublicationError: registrationId={}, destinationRegistrationId={}, sessionId={}, streamId={}, \
             receiverId={}, groupId={}, errorCode={}, errorMessage={}",
            error.registration_id,
            error.destination_registration_id,
            error.session_id,
            error.stream_id,
            error.receiver_id,
            error.group_tag,
            error.error_code,
            error.message
        );
        self.record_problem(&text);
        let event = PublicationError {
            registration_id: error.registration_id,
            destination_id: Some(error.destination_registration_id).filter(|id| *id != -1),
            session_id: error.session_id,
            stream_id: error.stream_id,
            receiver_id: error.receiver_id,
            group_tag: Some(error.group_tag).filter(|tag| *tag != -1),
            source: Some(error.source),
            code: ErrorCode::from_wire(error.error_code),
            text: error.message.as_bytes(),
        };
        self.reply.send(&Event::PublicationError(event));
    }
}
