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
    images::Images,
    subscriptions::{Subscription, Subscriptions},
};
use crate::{
    driver::{
        conductor::commands::{add_publication::AddPublication, reply::Refusal, work::CommandIds},
        delegates::Role,
        encryption::Binding,
    },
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

/// Checks a network publication's `response-correlation-id`. It must refer to an image that
/// requested responses or, for a request publication, to a subscription.
pub(crate) fn check_correlation(
    params: &PublicationParams,
    subscriptions: &Subscriptions,
    images: &Images,
) -> Result<(), Refusal> {
    let no_subscription = "unable to find response subscription for response-correlation-id";
    let text = match (params.is_response, params.response_correlation) {
        (false, ResponseCorrelation::None) | (true, ResponseCorrelation::Prototype) => {
            return Ok(());
        }
        (false, ResponseCorrelation::Prototype) => format!("{no_subscription}=prototype"),
        (false, ResponseCorrelation::Id(id)) => match subscriptions.endpoint_of(id) {
            Some(_) => return Ok(()),
            None => format!("{no_subscription}={id}"),
        },
        (true, ResponseCorrelation::None) => {
            "control-mode=response was specified, but no response-correlation-id set".to_owned()
        }
        (true, ResponseCorrelation::Id(id)) => match images.responses_of(id) {
            Some(Responses::Wanted | Responses::Offered(_)) => return Ok(()),
            Some(Responses::Unwanted) => {
                format!("image.correlationId={id} did not request a response channel")
            }
            None => format!("image.correlationId={id} not found"),
        },
    };
    Err(Refusal::invalid(text))
}

/// Rejects an IPC response publication whose session id its subscription would never accept.
pub(crate) fn check_ipc_response(
    request: CommandIds,
    add: &AddPublication,
    subscription: &Subscription,
    session_id: i32,
) -> Result<(), Refusal> {
    if subscription
        .params
        .session_id
        .is_none_or(|id| id == session_id)
    {
        return Ok(());
    }
    let text = format!(
        "failed to create response publication (registrationId={}, channel={}), because response \
         subscription (registrationId={}, channel={}) uses `session-id` parameter that does not \
         match `session-id={session_id}` of the response publication",
        request.correlation_id, add.channel, subscription.registration_id, subscription.channel
    );
    Err(Refusal::generic(text))
}

/// Returns the `response-correlation-id` as a log buffer's metadata stores it.
pub(crate) fn correlation_id(params: &PublicationParams) -> i64 {
    match params.response_correlation {
        ResponseCorrelation::None => -1,
        ResponseCorrelation::Prototype => -2,
        ResponseCorrelation::Id(id) => id,
    }
}

/// Returns the id of the image or subscription that `response-correlation-id` refers to.
pub(super) fn named_by(params: &PublicationParams) -> Option<i64> {
    match params.response_correlation {
        ResponseCorrelation::Id(id) => Some(id),
        ResponseCorrelation::None | ResponseCorrelation::Prototype => None,
    }
}

/// Returns the peer whose requests a response publication answers. No other peer may receive it.
pub(crate) fn requester(params: &PublicationParams, images: &Images) -> Binding {
    let image = named_by(params).filter(|_| params.is_response);
    Binding(image.and_then(|id| images.peer_of(id)))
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
pub(crate) fn shrink_prototype(params: &mut PublicationParams) {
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
pub(crate) fn check_sharing(existing: &UdpChannel, add: &AddPublication) -> Result<(), Refusal> {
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
