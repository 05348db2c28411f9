//! The publication on which a member that does not otherwise respond to a client answers its
//! queries.

use taranis_transport::client::{Aeron, ClientError, ExclusivePublication, RetriedRequest};

use crate::consensus::egress_channel::publishable;

/// A publication that has had no subscriber for this long is replaced. A client never rejoins a
/// stream that it has given up.
const RECONNECT_NS: i64 = 5_000_000_000;

/// A publication to one client, which is added with the first query.
///
/// It is exclusive. If this member is elected, its egress to the client must be a new stream.
#[derive(Debug, Default)]
pub(crate) struct Outlet {
    state: State,
    /// When the publication was requested, or last had a subscriber.
    since_ns: i64,
    /// The last pass over the waiting queries in which this client could not take an answer.
    pub(super) blocked_in_pass: u64,
}

#[derive(Debug, Default)]
enum State {
    #[default]
    Unused,
    Adding(Box<RetriedRequest<ExclusivePublication>>),
    Open(Box<ExclusivePublication>),
    Refused,
}

impl Outlet {
    /// Returns the publication once the client is connected to it.
    ///
    /// # Errors
    /// Returns the reason why the publication cannot be added. It is requested again later.
    pub(super) fn poll(
        &mut self,
        aeron: &Aeron,
        channel: &str,
        stream_id: i32,
        now_ns: i64,
    ) -> Result<Option<&mut ExclusivePublication>, ClientError> {
        let is_overdue = now_ns >= self.since_ns.saturating_add(RECONNECT_NS);
        match &self.state {
            State::Open(publication) if publication.is_connected() => self.since_ns = now_ns,
            State::Adding(_) => {}
            State::Open(_) | State::Refused if !is_overdue => {}
            State::Unused | State::Open(_) | State::Refused => {
                self.state = State::Adding(Box::new(RetriedRequest::unsent()));
            }
        }
        if let State::Adding(request) = &mut self.state {
            self.since_ns = now_ns;
            let add = || aeron.async_add_exclusive_publication(&publishable(channel), stream_id);
            match request.send(add).and_then(|()| request.poll_response()) {
                Ok(Some(publication)) => self.state = State::Open(Box::new(publication)),
                Ok(None) | Err(ClientError::Busy { .. }) => {}
                Err(error) => {
                    self.state = State::Refused;
                    return Err(error);
                }
            }
        }
        Ok(match &mut self.state {
            State::Open(publication) if publication.is_connected() => Some(publication),
            State::Unused | State::Adding(_) | State::Open(_) | State::Refused => None,
        })
    }

    /// Closes the publication, because the session has its regular egress.
    pub(super) fn close(&mut self) {
        self.state = State::Unused;
    }
}
