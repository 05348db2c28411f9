//! Response channels, which connect a server's response publication to the one client subscription
//! that requested it (spec 03 §4.14, 04 §2.12).
//!
//! ```text
//!   client                                                        server
//!   request publication   ─── SETUP, requesting responses ──────► image
//!     │ refers to         ◄── RSP_SETUP: response session id ───    ▲ refers to
//!     ▼                                                             │
//!   response subscription ─── SM, requesting that session ──────► response publication
//!                         ◄── SETUP and data, to the SM's source ─
//! ```
//!
//! Both references are given by the `response-correlation-id` parameter. The server is not told the
//! client's address but replies to the source of the status message (SM), so it can reach clients
//! behind NAT. Over IPC, the conductor follows the two references itself.

use super::{
    add_publication::AddPublication, core::ConductorTables, reply::Refusal,
    subscriptions::SubscriptionKind, work::CommandIds,
};
use crate::{
    command::ErrorCode,
    driver::delegates::{ReceiveEndpointId, Role, ToReceiver},
    frame::limits::{TERM_MIN_LENGTH, max_message_length},
    uri::{PublicationParams, ResponseCorrelation, UdpChannel},
};

/// A response subscription's progress in learning its session id from the server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Handshake {
    Pending,
    Complete,
    /// The subscription's channel specifies a different session id from the server's.
    Failed,
}

/// Whether the sender of an image has requested a response channel.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Responses {
    Unwanted,
    Wanted,
    /// The driver is repeating RSP_SETUP to the image's sender, to announce the response
    /// publication with this registration id.
    Offered(i64),
}

impl ConductorTables {
    /// Checks a network publication's `response-correlation-id`. It must refer to an image that
    /// requested responses or, for a request publication, to a subscription.
    pub(super) fn check_correlation(&self, params: &PublicationParams) -> Result<(), Refusal> {
        let no_subscription = "unable to find response subscription for response-correlation-id";
        let text = match (params.is_response, params.response_correlation) {
            (false, ResponseCorrelation::None) | (true, ResponseCorrelation::Prototype) => {
                return Ok(());
            }
            (false, ResponseCorrelation::Prototype) => format!("{no_subscription}=prototype"),
            (false, ResponseCorrelation::Id(id)) => match self.network_subscription(id) {
                Some(_) => return Ok(()),
                None => format!("{no_subscription}={id}"),
            },
            (true, ResponseCorrelation::None) => {
                "control-mode=response was specified, but no response-correlation-id set".to_owned()
            }
            (true, ResponseCorrelation::Id(id)) => match self.images.get(id) {
                Some(image) if image.responses != Responses::Unwanted => return Ok(()),
                Some(_) => format!("image.correlationId={id} did not request a response channel"),
                None => format!("image.correlationId={id} not found"),
            },
        };
        Err(Refusal::invalid(text))
    }

    /// Starts to send a new response publication's session id to the sender of the request image.
    pub(super) fn begin_response_setup(&mut self, id: i64) {
        if let Some((correlation_id, session_id)) = self.answered_image(id)
            && let Some(image) = self.images.get_mut(correlation_id)
        {
            image.responses = Responses::Offered(id);
            self.to_receiver.send(ToReceiver::OfferResponses {
                correlation_id,
                session_id: Some(session_id),
            });
        }
    }

    /// Stops sending the session id of a response publication that has connected or is gone. A
    /// later publication for the same image is not affected.
    pub(super) fn end_response_setup(&mut self, id: i64) {
        if let Some((correlation_id, _)) = self.answered_image(id)
            && let Some(image) = self.images.get_mut(correlation_id)
            && image.responses == Responses::Offered(id)
        {
            image.responses = Responses::Wanted;
            self.to_receiver.send(ToReceiver::OfferResponses {
                correlation_id,
                session_id: None,
            });
        }
    }

    /// Returns the id of the image that a response publication answers, and the publication's
    /// session id.
    fn answered_image(&self, id: i64) -> Option<(i64, i32)> {
        let publication = self.network.get(id).filter(|one| one.params.is_response)?;
        Some((named_by(&publication.params)?, publication.session_id))
    }

    /// Handles an RSP_SETUP frame with the server's response session id. The server repeats the
    /// frame until the subscription connects, and the subscription keeps the first id that it
    /// receives.
    pub(super) fn on_response_setup(&mut self, subscription_id: i64, offered: i32) {
        let Some((at, endpoint)) = self.network_subscription(subscription_id) else {
            return;
        };
        let subscription = &mut self.subscriptions[at];
        let stream_id = subscription.stream_id;
        let session_id = subscription.session_id.unwrap_or(offered);
        match subscription.handshake {
            Some(Handshake::Pending) if session_id == offered => {
                subscription.handshake = Some(Handshake::Complete);
                subscription.session_id = Some(session_id);
                self.add_interest(endpoint, stream_id, Some(session_id));
                self.link_subscription(at);
            }
            Some(Handshake::Pending) => {
                subscription.handshake = Some(Handshake::Failed);
                subscription.session_id = None;
                let text = format!(
                    "failed to setup response subscription (registrationId={subscription_id}, channel={}), because it contains \
                     `session-id` parameter that does not match `session-id={offered}` of the response publication",
                    subscription.channel
                );
                self.record_problem(&text);
            }
            Some(Handshake::Complete) if self.to_receiver.has_room() => {
                self.to_receiver.send(ToReceiver::ElicitSetup {
                    endpoint,
                    stream_id,
                    session_id,
                });
            }
            Some(Handshake::Complete | Handshake::Failed) | None => {}
        }
    }

    /// Returns the index and the endpoint of the network subscription with registration id `id`.
    fn network_subscription(&self, id: i64) -> Option<(usize, ReceiveEndpointId)> {
        let mut all = self.subscriptions.iter().enumerate();
        all.find_map(|(at, one)| match one.kind {
            SubscriptionKind::Network(endpoint) => {
                (one.registration_id == id).then_some((at, endpoint))
            }
            SubscriptionKind::Ipc | SubscriptionKind::Spy(_) => None,
        })
    }

    /// Rejects an IPC response publication whose session id its subscription would never accept.
    pub(super) fn check_ipc_response(
        &self,
        request: CommandIds,
        add: &AddPublication,
        session_id: i32,
    ) -> Result<(), Refusal> {
        let Some(at) = self.ipc_response_subscription(&add.params) else {
            return Ok(());
        };
        let subscription = &self.subscriptions[at];
        if subscription
            .params
            .session_id
            .is_none_or(|id| id == session_id)
        {
            return Ok(());
        }
        let text = format!(
            "failed to create response publication (registrationId={}, channel={}), because response subscription \
             (registrationId={}, channel={}) uses `session-id` parameter that does not match `session-id={session_id}` of the \
             response publication",
            request.correlation_id, add.channel, subscription.registration_id, subscription.channel
        );
        Err(Refusal::new(ErrorCode::GenericError, text))
    }

    /// Assigns a new IPC response publication's session id to the subscription that it answers, if
    /// any.
    pub(super) fn direct_ipc_response(&mut self, params: &PublicationParams, session_id: i32) {
        if let Some(at) = self.ipc_response_subscription(params) {
            self.subscriptions[at].session_id = Some(session_id);
        }
    }

    /// Returns the index of the subscription that an IPC response publication answers. An IPC image
    /// has the id of its request publication, whose parameters name that subscription.
    fn ipc_response_subscription(&self, responses: &PublicationParams) -> Option<usize> {
        let requests = self.ipc.get(named_by(responses)?)?;
        let id = named_by(&requests.params)?;
        let mut all = self.subscriptions.iter();
        all.position(|one| one.registration_id == id && matches!(one.kind, SubscriptionKind::Ipc))
    }
}

fn named_by(params: &PublicationParams) -> Option<i64> {
    match params.response_correlation {
        ResponseCorrelation::Id(id) => Some(id),
        ResponseCorrelation::None | ResponseCorrelation::Prototype => None,
    }
}

pub(super) fn role_of(params: &PublicationParams) -> Role {
    if params.is_response {
        return Role::Responses;
    }
    named_by(params).map_or(Role::Plain, |subscription_id| Role::Requests {
        subscription_id,
    })
}

/// Gives a prototype publication (`response-correlation-id=prototype`) the smallest log buffer,
/// whatever its channel specifies. A prototype only keeps the response socket open between clients.
pub(super) fn shrink_prototype(params: &mut PublicationParams) {
    if params.is_response && params.response_correlation == ResponseCorrelation::Prototype {
        let longest = max_message_length(TERM_MIN_LENGTH);
        params.term_length.value = TERM_MIN_LENGTH;
        params.mtu_length.value = params.mtu_length.value.min(longest);
        params.window_length.value = params.window_length.value.min(TERM_MIN_LENGTH / 2);
        params.position = None;
    }
}

/// Rejects an ordinary publication on an endpoint that was created for responses and therefore has
/// no remote address.
pub(super) fn check_sharing(existing: &UdpChannel, add: &AddPublication) -> Result<(), Refusal> {
    let leads_nowhere =
        existing.uri.has_control_mode_response() && !existing.has_explicit_endpoint();
    if add.params.is_response || !leads_nowhere {
        return Ok(());
    }
    Err(Refusal::invalid(format!(
        "option conflicts with existing publication: isResponse=false existingChannel={} channel={}",
        existing.uri, add.channel
    )))
}
