//! The egress to one client: its response publication and its session counter (09 §6.2, §6.3).

use taranis_runtime::sbe::Message;
use taranis_transport::{
    client::{Adding, Aeron, ClientError, Counter, Publication, RetriedRequest},
    counters::{LABEL_MAX, type_id},
};

use super::messenger::Messenger;
use crate::{client::local::ipc_egress, consensus::egress_channel::publishable};

/// The maximum number of offers per send.
const ATTEMPTS: usize = 3;

/// A client's response publication and session counter. Both are added asynchronously, so a caller
/// with something to send polls once per duty cycle.
#[derive(Debug, Default)]
pub(crate) struct Egress {
    state: PublicationState,
    /// The session counter (type id 241), which shows operators the connected clients. A session
    /// works without it if it cannot be added.
    counter: Option<Adding<Counter>>,
}

#[derive(Debug, Default)]
enum PublicationState {
    /// The publication was never requested, or was closed or refused.
    #[default]
    None,
    Adding(RetriedRequest<Publication>),
    Open(Box<Publication>),
}

/// The channel and stream on which a client receives responses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Response {
    pub(super) channel: Box<str>,
    pub(super) stream_id: i32,
}

/// The connection state of a response publication.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Progress {
    /// The publication has not been added yet.
    Awaited,
    /// The publication was added during this poll.
    Added,
    /// The publication exists, but the client is not connected to it.
    NotConnected,
    Connected,
    /// There is no publication, and none is being added.
    Absent,
}

impl Egress {
    /// Creates the egress of a session and requests its counter. The first poll requests the
    /// publication.
    pub(super) fn connect(aeron: &Aeron, cluster_id: i32, id: i64, info: &str) -> Self {
        let mut key = [0; 12];
        let (first, second) = key.split_at_mut(4);
        first.copy_from_slice(&cluster_id.to_le_bytes());
        second.copy_from_slice(&id.to_le_bytes());
        let label = label(info, cluster_id);
        let counter = aeron.async_add_counter(type_id::CLUSTER_SESSION, &key, &label);
        Self {
            state: PublicationState::Adding(RetriedRequest::unsent()),
            counter: counter.ok().map(Adding::Pending),
        }
    }

    /// Creates an egress without a counter, for a single response to a client that gets no session.
    pub(super) fn for_one_answer() -> Self {
        Self {
            state: PublicationState::Adding(RetriedRequest::unsent()),
            counter: None,
        }
    }

    /// Advances adding the publication and the counter, and returns the connection state.
    ///
    /// # Errors
    /// Returns the reason why the publication cannot be added. Later polls return `Absent`.
    pub(super) fn poll(
        &mut self,
        messenger: &Messenger,
        response: &Response,
        id: i64,
    ) -> Result<Progress, ClientError> {
        self.poll_counter(id);
        if let PublicationState::Adding(request) = &mut self.state {
            let add = || {
                let (channel, stream_id) = (&*response.channel, response.stream_id);
                let ipc = ipc_egress(channel, stream_id, messenger.settings().member_id);
                let aeron = messenger.aeron();
                aeron.async_add_publication(
                    &publishable(ipc.as_deref().unwrap_or(channel)),
                    stream_id,
                )
            };
            match request.send(add).and_then(|()| request.poll_response()) {
                Ok(Some(publication)) => {
                    self.state = PublicationState::Open(Box::new(publication));
                    return Ok(Progress::Added);
                }
                Ok(None) | Err(ClientError::Busy { .. }) => {}
                Err(error) => {
                    self.disconnect();
                    return Err(error);
                }
            }
        }
        Ok(match &self.state {
            PublicationState::None => Progress::Absent,
            PublicationState::Adding(_) => Progress::Awaited,
            PublicationState::Open(publication) if publication.is_connected() => {
                Progress::Connected
            }
            PublicationState::Open(_) => Progress::NotConnected,
        })
    }

    /// Returns whether there is no publication and none is being added.
    pub(super) fn is_absent(&self) -> bool {
        matches!(self.state, PublicationState::None)
    }

    /// Returns whether the publication's flow control window is open.
    pub(super) fn has_window(&self) -> bool {
        match &self.state {
            PublicationState::Open(publication) => publication
                .available_window()
                .is_some_and(|window| window > 0),
            PublicationState::None | PublicationState::Adding(_) => false,
        }
    }

    /// Sends a message, and returns whether the publication accepted it.
    pub(super) fn send(&self, message: &impl Message) -> bool {
        self.send_bytes(&message.to_vec())
    }

    /// Sends an encoded message, and returns whether the publication accepted it.
    pub(super) fn send_bytes(&self, message: &[u8]) -> bool {
        let PublicationState::Open(publication) = &self.state else {
            return false;
        };
        if !publication.is_connected() {
            return false;
        }
        (0..ATTEMPTS).any(|_| publication.offer(message).is_ok())
    }

    /// Closes the publication and the counter.
    pub(super) fn disconnect(&mut self) {
        *self = Self::default();
    }

    fn poll_counter(&mut self, id: i64) {
        if let Some(adding @ Adding::Pending(_)) = &mut self.counter {
            match adding.poll_mut() {
                Ok(Some(counter)) => counter.set(id),
                Ok(None) => {}
                Err(_) => self.counter = None,
            }
        }
    }
}

/// Returns the counter label `cluster-session: <info> - clusterId=<id>`, truncating `info` to fit.
fn label(info: &str, cluster_id: i32) -> String {
    let (before, after) = ("cluster-session: ", format!(" - clusterId={cluster_id}"));
    let room = LABEL_MAX.saturating_sub(before.len() + after.len());
    let info: String = info.chars().filter(char::is_ascii).take(room).collect();
    format!("{before}{info}{after}")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A long client description is truncated, so that the label fits and still ends with the
    /// cluster id (08 §6.2).
    #[test]
    fn the_label_of_a_session_counter_fits_whatever_the_client_calls_itself() {
        assert_eq!(label("me", 7), "cluster-session: me - clusterId=7");
        let long = label(&"x".repeat(1_000), 7);
        assert_eq!(long.len(), LABEL_MAX);
        assert!(long.ends_with(" - clusterId=7"));
    }
}
