//! The state transitions of a replication after it has connected to the source archive (07 §8.2).

use taranis_transport::client::Subscription;

use super::{
    live::Destinations,
    order::ReplicationOrder,
    session::{CopyParams, ImageProgress, LocalRecording, Replicating, failure},
    source::{DescriptorResponse, Source},
};
use crate::{
    catalog::Mark,
    client::Replay,
    error::{ErrorCode, Refusal},
};

/// The state of a replication that has connected to its source archive.
#[derive(Debug)]
pub(super) struct Connected {
    pub(super) source: Source,
    pub(super) step: ReplicationStep,
    /// The correlation id of the step's request, while its response is outstanding.
    pub(super) outstanding: Option<i64>,
    pub(super) destinations: Destinations,
    /// The parameters of the copy, once its destination is in the catalog.
    pub(super) copying: Option<CopyParams>,
    /// The source's recorded position before the replay of a live merge.
    pub(super) live: Option<i64>,
    /// The id of the recording subscription, once it has been requested.
    pub(super) subscription_id: Option<i64>,
    /// The id of the replay that is running in the source archive.
    pub(super) replay_id: Option<i64>,
}

/// The current step of a replication.
#[derive(Clone, Copy, Debug)]
pub(super) enum ReplicationStep {
    /// Requesting the recording's descriptor from the source.
    Describing,
    /// Waiting for the destination to be in the catalog file, before any client learns of it.
    DestinationPrepared(Mark),
    /// Requesting the source's recorded position, before a live merge.
    Positioning,
    /// Extending the destination.
    Extending,
    /// Requesting a replay from the source, once the local endpoint is known.
    Replaying,
    AwaitingImage {
        session_id: i32,
    },
    Replicating,
    /// Waiting for the copy to reach the position that the source reported.
    CatchingUp(i64),
    /// Joining the live stream, while repeatedly querying the source's recorded position.
    Joining {
        is_added: bool,
        attempts_left: u8,
    },
}

impl Connected {
    pub(super) fn new(source: Source) -> Self {
        Self {
            source,
            step: ReplicationStep::Describing,
            outstanding: None,
            destinations: Destinations::default(),
            copying: None,
            live: None,
            subscription_id: None,
            replay_id: None,
        }
    }

    pub(super) fn enter(&mut self, step: ReplicationStep) {
        (self.step, self.outstanding) = (step, None);
    }

    pub(super) fn turn(
        &mut self,
        order: &ReplicationOrder,
        local: LocalRecording<'_>,
        is_late: bool,
    ) -> Result<Replicating, Refusal> {
        self.destinations.poll()?;
        let Some(copying) = self.copying else {
            return self.describe(order, is_late);
        };
        match (self.step, self.outstanding) {
            (ReplicationStep::DestinationPrepared(_), _) if local.is_prepared => {
                self.enter(match order.live_destination {
                    Some(_) => ReplicationStep::Positioning,
                    None => ReplicationStep::Extending,
                });
                Ok(Replicating::DestinationPrepared(copying))
            }
            (ReplicationStep::Describing | ReplicationStep::DestinationPrepared(_), _) => {
                Ok(Replicating::Worked(0))
            }
            (ReplicationStep::Positioning | ReplicationStep::Joining { .. }, None) => {
                self.ask_position(order, is_late)
            }
            (ReplicationStep::Positioning, Some(id)) => self.await_position(id, is_late),
            (ReplicationStep::Extending, _) => {
                let channel = order.recording_channel(copying.session_id);
                let channel = channel.map_err(failure)?;
                Ok(Replicating::Extend { copying, channel })
            }
            (ReplicationStep::Replaying, None) => {
                self.ask_for_replay(order, copying, local, is_late)
            }
            (ReplicationStep::Replaying, Some(id)) => self.await_replay(order, id, is_late),
            (ReplicationStep::AwaitingImage { session_id }, _) => {
                self.await_image(session_id, local, is_late)
            }
            (ReplicationStep::Replicating, _) => Ok(replicate(order, copying, local.image)),
            (ReplicationStep::CatchingUp(live), _) => self.catch_up(live, local.image),
            (ReplicationStep::Joining { .. }, Some(id)) => self.join(order, id, local, is_late),
        }
    }

    /// Polls for errors from the source, unless a request is outstanding.
    pub(super) fn listen(&mut self, now_ns: i64) -> Result<(), Refusal> {
        if self.outstanding.is_some() {
            return Ok(());
        }
        self.source.listen(now_ns)
    }

    fn describe(
        &mut self,
        order: &ReplicationOrder,
        is_late: bool,
    ) -> Result<Replicating, Refusal> {
        let id = order.src_recording_id;
        let Some(correlation_id) = self.outstanding else {
            self.outstanding = self.source.ask(|session| session.list_recording(id))?;
            let sent = usize::from(self.outstanding.is_some());
            return late(sent, is_late, "failed to list remote recording descriptor");
        };
        match self.source.described(correlation_id)? {
            DescriptorResponse::Nothing(polled) => {
                let words = "failed to fetch remote recording descriptor";
                late(0, is_late && polled == 0, words)
            }
            DescriptorResponse::Unknown => Err(Refusal::new(
                ErrorCode::UnknownRecording,
                format!("unknown src recording id {id}"),
            )),
            DescriptorResponse::Recording(recording) => Ok(Replicating::Found(recording)),
        }
    }

    fn ask_for_replay(
        &mut self,
        order: &ReplicationOrder,
        copying: CopyParams,
        local: LocalRecording<'_>,
        is_late: bool,
    ) -> Result<Replicating, Refusal> {
        let bound = self.bound(order, local.subscription)?;
        // After a retry, the driver's id differs from the archive's.
        let registration_id = local.subscription.map(Subscription::registration_id);
        let Some((bound, to)) = bound.zip(registration_id) else {
            let channel = channel_of(local.subscription);
            let words = format_args!("failed to resolve subscription endpoint: channel={channel}");
            return late(0, is_late, words);
        };
        let channel = order.replay_channel(&bound, copying.session_id);
        let channel = channel.map_err(failure)?;
        let length = order
            .stop_position
            .map_or(-1, |stop| stop.wrapping_sub(copying.position));
        let replay = Replay {
            recording_id: order.src_recording_id,
            position: copying.position,
            length,
            channel: &channel,
            stream_id: copying.stream_id,
            limit_counter_id: None,
        };
        let most = order.file_io_max_length;
        self.outstanding = if order.channel.has_control_mode_response() {
            self.source.ask_for_response(to, &replay, most)?
        } else {
            self.source
                .ask(|session| session.replay_with_io_limit(&replay, most))?
        };
        let sent = usize::from(self.outstanding.is_some());
        late(sent, is_late, "failed to send replay request")
    }

    /// Returns the local socket address that receives the replay, once it is bound. Adds the replay
    /// destination first if the subscription uses manual destinations.
    fn bound(
        &mut self,
        order: &ReplicationOrder,
        subscription: Option<&Subscription>,
    ) -> Result<Option<String>, Refusal> {
        let Some(subscription) = subscription else {
            return Ok(None);
        };
        if let Some(destination) = order.replay_destination().map_err(failure)? {
            self.destinations.add_replay(subscription, &destination)?;
        }
        Ok(subscription.local_socket_addresses().into_iter().next())
    }

    fn await_replay(
        &mut self,
        order: &ReplicationOrder,
        correlation_id: i64,
        is_late: bool,
    ) -> Result<Replicating, Refusal> {
        let Some(id) = self.source.answer(correlation_id)? else {
            let channel = &order.channel;
            let words = format_args!("failed get acknowledgement of replay request to: {channel}");
            return late(0, is_late, words);
        };
        self.replay_id = Some(id);
        // The low 32 bits of the replay's id are the session id of its stream.
        let session_id = id as i32;
        self.enter(ReplicationStep::AwaitingImage { session_id });
        Ok(Replicating::Worked(1))
    }

    fn await_image(
        &mut self,
        session_id: i32,
        local: LocalRecording<'_>,
        is_late: bool,
    ) -> Result<Replicating, Refusal> {
        if local
            .image
            .is_none_or(|image| image.session_id != session_id)
        {
            let channel = channel_of(local.subscription);
            let words = format_args!(
                "failed get replay image for sessionId={session_id} on channel={channel}"
            );
            return late(0, is_late, words);
        }
        self.enter(
            self.live
                .map_or(ReplicationStep::Replicating, ReplicationStep::CatchingUp),
        );
        Ok(Replicating::Worked(1))
    }
}

/// Checks the progress of the copy. The replication ends at the requested stop position, at the
/// stop position of the source, or when the replay's image ends.
fn replicate(
    order: &ReplicationOrder,
    copying: CopyParams,
    image: Option<ImageProgress>,
) -> Replicating {
    let Some(image) = image else {
        return Replicating::Ended { synced: None };
    };
    let synced = copying.synced(image);
    let is_at_stop_position = order
        .stop_position
        .is_some_and(|stop| image.position >= stop);
    if synced.is_some() || is_at_stop_position || image.is_over {
        return Replicating::Ended { synced };
    }
    Replicating::Worked(0)
}

/// Returns the work count, or fails with the error message `words` if no work was done and the step
/// has timed out.
pub(super) fn late(
    done: usize,
    is_late: bool,
    words: impl std::fmt::Display,
) -> Result<Replicating, Refusal> {
    if done == 0 && is_late {
        return Err(failure(words));
    }
    Ok(Replicating::Worked(done))
}

fn channel_of(subscription: Option<&Subscription>) -> &str {
    subscription.map_or("", Subscription::channel)
}

#[cfg(test)]
mod tests {
    use taranis_transport::uri::ChannelUri;

    use super::*;

    /// A copy that has reached the source's stop position is reported as in sync, whether or not
    /// the replay's image has already ended (07 §8.2, D-28).
    #[test]
    fn a_copy_that_reaches_the_stop_position_is_in_sync_even_if_its_image_has_ended() {
        let order = ReplicationOrder {
            src_recording_id: 0,
            dst_recording_id: None,
            stop_position: None,
            channel: ChannelUri::parse("aeron:udp?endpoint=localhost:0").unwrap(),
            file_io_max_length: None,
            session_id: None,
            live_destination: None,
            tags: None,
            timeout_ns: 0,
        };
        let copying = CopyParams {
            dst_recording_id: 0,
            position: 0,
            src_stop: Some(4096),
            session_id: 0,
            stream_id: 0,
        };
        for (position, is_over, expected) in [
            (4064, false, None),
            (4064, true, Some(None)),
            (4096, false, Some(Some(4096))),
            (4096, true, Some(Some(4096))),
        ] {
            let image = ImageProgress {
                session_id: 0,
                position,
                is_over,
                is_closed: is_over,
                term_length: 65_536,
                transports: 1,
            };
            let ended = match replicate(&order, copying, Some(image)) {
                Replicating::Ended { synced } => Some(synced),
                _ => None,
            };
            assert_eq!(ended, expected, "{position} {is_over}");
        }
    }
}
