//! Keeps a remote client from choosing the encryption of the channels that the archive opens for
//! it, and from choosing more of its response channel than its own end.
//!
//! Response channels and recorded channels lose `ats` and `peers` when they are stripped (07 §3).
//! The channels of replays and replications are used whole, so they lose them here.

use taranis_transport::{
    client::{ImageInfo, origin_of},
    uri::{ChannelUri, UriError, keys, response_channel, without_protection},
};

use crate::codecs::ControlRequest;

/// Calls `handle` with a copy of the request whose channels have neither `ats` nor `peers`.
pub(super) fn with_own_protection(
    request: ControlRequest<'_>,
    handle: impl FnOnce(&ControlRequest<'_>),
) {
    let mut original = request;
    let named = channels(&mut original).into_iter();
    let cleaned: Vec<_> = named.map(|channel| without_protection(channel)).collect();
    let mut copy = request;
    for (channel, text) in channels(&mut copy).into_iter().zip(&cleaned) {
        *channel = text;
    }
    handle(&copy);
}

/// Returns what the archive takes from the response channel of a connect request on `image`.
pub(super) fn allowed_response(
    named: ChannelUri,
    image: &ImageInfo,
) -> Result<ChannelUri, UriError> {
    if image.source_identity() == "aeron:ipc" {
        return Ok(named);
    }
    let mut channel = response_channel(&named)?;
    // In this mode, the driver sends only to the sender of the request image.
    if named.has_control_mode_response() {
        channel.put(keys::CONTROL_MODE, "response")?;
        if let Some(control) = named.get(keys::CONTROL) {
            channel.put(keys::CONTROL, control)?;
        }
    }
    Ok(channel)
}

/// Restricts a response channel to the driver that has sent `image`. A channel with a control
/// address stays as it is, because replays share its socket.
pub(super) fn pinned(channel: &ChannelUri, image: &ImageInfo) -> String {
    if channel.contains(keys::CONTROL) {
        channel.to_string()
    } else {
        origin_of(image).pin(channel.to_string())
    }
}

fn channels<'r, 'a>(request: &'r mut ControlRequest<'a>) -> Vec<&'r mut &'a str> {
    match request {
        ControlRequest::ReplayRequest(one) => vec![&mut one.replay_channel],
        ControlRequest::BoundedReplayRequest(one) => vec![&mut one.replay_channel],
        ControlRequest::ReplicateRequest(one) => {
            vec![&mut one.src_control_channel, &mut one.live_destination]
        }
        ControlRequest::TaggedReplicateRequest(one) => {
            vec![&mut one.src_control_channel, &mut one.live_destination]
        }
        ControlRequest::ReplicateRequest2(one) => vec![
            &mut one.src_control_channel,
            &mut one.live_destination,
            &mut one.replication_channel,
            &mut one.src_response_channel,
        ],
        _ => Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{codecs::control::ReplicateRequest, control::channel};

    #[test]
    fn no_channel_of_a_remote_client_keeps_its_choice_of_encryption() {
        let (named, own) = (
            "aeron:udp?endpoint=a:1|ats=false|peers=eve",
            "aeron:udp?endpoint=a:1",
        );
        let replicate = |channel| {
            ControlRequest::ReplicateRequest(ReplicateRequest {
                control_session_id: 1,
                correlation_id: 2,
                src_recording_id: 3,
                dst_recording_id: 4,
                src_control_stream_id: 5,
                src_control_channel: channel,
                live_destination: channel,
            })
        };
        let mut handled = String::new();
        with_own_protection(replicate(named), |it| handled = format!("{it:?}"));
        assert_eq!(handled, format!("{:?}", replicate(own)));
        let stripped = channel::stripped(&ChannelUri::parse(named).unwrap());
        assert_eq!(stripped.unwrap().to_string(), own);
    }
}
