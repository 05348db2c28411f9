//! Keeps a remote client from choosing the encryption of the channels that the archive opens for
//! it.
//!
//! Response channels and recorded channels lose `ats` and `peers` when they are stripped (07 §3).
//! The channels of replays and replications are used whole, so they lose them here.

use taranis_transport::uri::without_protection;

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
    use taranis_transport::uri::ChannelUri;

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
