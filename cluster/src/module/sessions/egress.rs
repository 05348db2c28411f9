//! The egress to one client: its response publication and its session counter (09 §6.2, §6.3).

use taranis_runtime::sbe::Message;
use taranis_transport::{
    client::{Aeron, ClientError, Counter, Pending, Publication},
    counters::{LABEL_MAX, type_id},
};

/// Attempts of one send.
const ATTEMPTS: usize = 3;

/// A response publication, while it is added and after. Nothing waits for it: who has something to say asks each turn.
#[derive(Debug, Default)]
pub(super) struct Egress {
    way: Way,
    counter: SessionCounter,
}

#[derive(Debug, Default)]
enum Way {
    /// Not asked for, given up, or refused.
    #[default]
    None,
    /// To be asked for: the client's queue was full, or the driver was still closing something.
    Ask,
    Adding(Pending<Publication>),
    Open(Box<Publication>),
}

/// Counter 241: which clients there are. It is for people to look at: a session does without it when it can't be had.
#[derive(Debug, Default)]
enum SessionCounter {
    #[default]
    None,
    Adding(Pending<Counter>),
    /// It is there as long as its handle.
    Added(#[expect(dead_code, reason = "held for its drop")] Counter),
}

/// Where a response leads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Response {
    pub(super) channel: Box<str>,
    pub(super) stream_id: i32,
}

/// How far a way is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Progress {
    /// There is no publication yet.
    Awaited,
    /// There is one, as of this call.
    Added,
    /// There is one that the client does not listen to.
    NotConnected,
    Connected,
    /// There is none, and none is coming.
    Absent,
}

impl Egress {
    /// Begins to make the way.
    pub(super) fn connect(aeron: &Aeron, cluster_id: i32, (id, info): (i64, &str)) -> Self {
        let mut key = [0; 12];
        let (first, second) = key.split_at_mut(4);
        first.copy_from_slice(&cluster_id.to_le_bytes());
        second.copy_from_slice(&id.to_le_bytes());
        let label = label(info, cluster_id);
        let counter = match aeron.async_add_counter(type_id::CLUSTER_SESSION, &key, &label) {
            Ok(pending) => SessionCounter::Adding(pending),
            Err(_) => SessionCounter::None,
        };
        Self {
            way: Way::Ask,
            counter,
        }
    }

    /// The way for a single answer, to a client that gets no session and no counter.
    pub(super) fn for_one_answer() -> Self {
        Self {
            way: Way::Ask,
            counter: SessionCounter::None,
        }
    }

    /// One step further.
    ///
    /// # Errors
    /// Why there will be no publication; said once.
    pub(super) fn poll(
        &mut self,
        aeron: &Aeron,
        response: &Response,
        id: i64,
    ) -> Result<Progress, ClientError> {
        self.poll_counter(id);
        if matches!(self.way, Way::Ask) {
            self.way = match aeron.async_add_publication(&response.channel, response.stream_id) {
                Ok(pending) => Way::Adding(pending),
                Err(ClientError::Busy { .. }) => Way::Ask,
                Err(error) => return self.give_up(error),
            };
        }
        if let Way::Adding(pending) = &mut self.way {
            match pending.poll() {
                Ok(Some(publication)) => {
                    self.way = Way::Open(Box::new(publication));
                    return Ok(Progress::Added);
                }
                Ok(None) => {}
                Err(error) if error.is_temporary() => self.way = Way::Ask,
                Err(error) => return self.give_up(error),
            }
        }
        Ok(match &self.way {
            Way::None => Progress::Absent,
            Way::Ask | Way::Adding(_) => Progress::Awaited,
            Way::Open(publication) if publication.is_connected() => Progress::Connected,
            Way::Open(_) => Progress::NotConnected,
        })
    }

    /// Whether there is no publication, and none is coming.
    pub(super) fn is_absent(&self) -> bool {
        matches!(self.way, Way::None)
    }

    /// Whether a first message can be sent at once.
    pub(super) fn has_window(&self) -> bool {
        match &self.way {
            Way::Open(publication) => publication
                .available_window()
                .is_some_and(|window| window > 0),
            Way::None | Way::Ask | Way::Adding(_) => false,
        }
    }

    /// Sends a message; whether it went.
    pub(super) fn send(&self, message: &impl Message) -> bool {
        self.send_bytes(&message.to_vec())
    }

    /// The same of a message that is made.
    pub(super) fn send_bytes(&self, message: &[u8]) -> bool {
        let Way::Open(publication) = &self.way else {
            return false;
        };
        if !publication.is_connected() {
            return false;
        }
        (0..ATTEMPTS).any(|_| publication.offer(message).is_ok())
    }

    /// Takes the way down.
    pub(super) fn disconnect(&mut self) {
        *self = Self::default();
    }

    fn give_up(&mut self, error: ClientError) -> Result<Progress, ClientError> {
        self.disconnect();
        Err(error)
    }

    fn poll_counter(&mut self, id: i64) {
        if let SessionCounter::Adding(pending) = &mut self.counter {
            match pending.poll() {
                Ok(Some(counter)) => {
                    counter.set(id);
                    self.counter = SessionCounter::Added(counter);
                }
                Ok(None) => {}
                Err(_) => self.counter = SessionCounter::None,
            }
        }
    }
}

/// `cluster-session: <info> - clusterId=<id>`; a client's overlong words are cut.
fn label(info: &str, cluster_id: i32) -> String {
    let (before, after) = ("cluster-session: ", format!(" - clusterId={cluster_id}"));
    let room = LABEL_MAX.saturating_sub(before.len() + after.len());
    let info: String = info.chars().filter(char::is_ascii).take(room).collect();
    format!("{before}{info}{after}")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// 08 §6.2.
    #[test]
    fn the_label_of_a_session_counter_fits_whatever_the_client_calls_itself() {
        assert_eq!(label("me", 7), "cluster-session: me - clusterId=7");
        let long = label(&"x".repeat(1_000), 7);
        assert_eq!(long.len(), LABEL_MAX);
        assert!(long.ends_with(" - clusterId=7"));
    }
}
