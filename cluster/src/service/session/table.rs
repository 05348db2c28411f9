//! The container's table of open sessions, and their egress publications.

use std::collections::BTreeMap;

use taranis_transport::{
    client::{Aeron, ClientError, Pending, Publication, Refused},
    command::ErrorCode,
};

use super::{
    pack::Responses,
    progress::Progress,
    queue::{Backlog, Queue},
};
use crate::{
    client::local::ipc_egress,
    consensus::egress_channel::publishable,
    consensus::{
        codecs::{log::SessionOpenEvent, snapshot},
        types::{declared_version, wants_stamps},
    },
    service::{
        error::ContainerError,
        queries::{KeptAnswer, Outlet},
    },
};

/// The open sessions, by id.
#[derive(Debug, Default)]
pub(crate) struct Sessions {
    pub(super) by_id: BTreeMap<i64, Session>,
    pub(super) backlog: Backlog,
    pub(super) responses: Responses,
}

#[derive(Debug)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "the flags are independent of each other"
)]
pub(crate) struct Session {
    pub(in crate::service) response_stream_id: i32,
    pub(in crate::service) response_channel: Box<str>,
    /// The channel that replaces it, if the client is on this member's driver.
    pub(in crate::service) ipc_channel: Option<String>,
    pub(in crate::service) encoded_principal: Box<[u8]>,
    /// The version of its types that a typed client has declared.
    pub(in crate::service) types_version: Option<u16>,
    /// Whether it wants the log positions of its requests in place of their timestamps.
    pub(super) wants_stamps: bool,
    /// The publication for answers to queries, while the session has no egress.
    pub(in crate::service) outlet: Outlet,
    pub(in crate::service) kept_answer: KeptAnswer,
    pub(in crate::service) is_closing: bool,
    /// Whether an oversized response to this session has been recorded in the error log.
    pub(in crate::service) was_reported: bool,
    pub(super) queue: Queue,
    pub(super) progress: Option<Progress>,
    egress: Egress,
}

/// The state of the egress publication to a client.
#[derive(Debug)]
enum Egress {
    /// There is no publication: this member is not the leader, its service is set not to respond to
    /// clients, or adding the publication has failed.
    None,
    /// The publication is requested with the first message, because the Aeron client's request
    /// queue was full. A new leader can have more sessions than that queue holds.
    Ask,
    Adding(Pending<Publication>),
    Open(Box<Publication>),
}

impl Sessions {
    pub(in crate::service) fn get(&self, id: i64) -> Option<&Session> {
        self.by_id.get(&id)
    }

    pub(in crate::service) fn get_mut(&mut self, id: i64) -> Option<&mut Session> {
        self.by_id.get_mut(&id)
    }

    pub(in crate::service) fn ids(&self) -> impl Iterator<Item = i64> + '_ {
        self.by_id.keys().copied()
    }

    pub(in crate::service) fn iter_mut(&mut self) -> impl Iterator<Item = (i64, &mut Session)> {
        self.by_id.iter_mut().map(|(id, session)| (*id, session))
    }

    /// Returns the snapshot record of each open session.
    pub(in crate::service) fn snapshot(&self) -> impl Iterator<Item = snapshot::ClientSession<'_>> {
        self.by_id
            .iter()
            .map(|(id, session)| snapshot::ClientSession {
                cluster_session_id: *id,
                response_stream_id: session.response_stream_id,
                response_channel: &session.response_channel,
                encoded_principal: &session.encoded_principal,
            })
    }

    /// Opens a session. Returns `None` if a session with that id is already open.
    pub(in crate::service) fn open(
        &mut self,
        event: &SessionOpenEvent<'_>,
    ) -> Option<&mut Session> {
        let std::collections::btree_map::Entry::Vacant(entry) =
            self.by_id.entry(event.cluster_session_id)
        else {
            return None;
        };
        Some(entry.insert(Session {
            response_stream_id: event.response_stream_id,
            response_channel: event.response_channel.into(),
            ipc_channel: None,
            encoded_principal: event.encoded_principal.into(),
            types_version: declared_version(event.response_channel),
            wants_stamps: wants_stamps(event.response_channel),
            outlet: Outlet::default(),
            kept_answer: KeptAnswer::default(),
            is_closing: false,
            was_reported: false,
            queue: Queue::default(),
            progress: None,
            egress: Egress::None,
        }))
    }

    /// Removes a session. Dropping it closes its egress publication.
    pub(in crate::service) fn remove(&mut self, id: i64) -> Option<Session> {
        self.by_id.remove(&id)
    }

    /// Closes the egress publications of all sessions, and drops what is queued for them.
    pub(in crate::service) fn disconnect(&mut self) {
        for session in self.by_id.values_mut() {
            (session.egress, session.queue) = (Egress::None, Queue::default());
            session.progress = None;
        }
        self.backlog = Backlog::default();
    }
}

impl Session {
    /// Finds out whether the client is on the driver of this member.
    pub(in crate::service) fn locate(&mut self, member_id: Option<i32>) {
        let (channel, stream_id) = (&*self.response_channel, self.response_stream_id);
        self.ipc_channel = member_id.and_then(|id| ipc_egress(channel, stream_id, id));
    }

    /// Starts to add the egress publication.
    pub(in crate::service) fn connect(
        &mut self,
        id: i64,
        aeron: &Aeron,
    ) -> Result<(), ContainerError> {
        let channel = (self.ipc_channel.as_deref()).unwrap_or(&self.response_channel);
        let pending = aeron.async_add_publication(&publishable(channel), self.response_stream_id);
        self.egress = match pending {
            Ok(pending) => Egress::Adding(pending),
            Err(ClientError::Busy { .. }) => Egress::Ask,
            Err(source) => {
                self.egress = Egress::None;
                return Err(ContainerError::Response { id, source });
            }
        };
        Ok(())
    }

    /// Returns whether a message that is sent now would overtake a queued one, or follow a gap.
    pub(in crate::service) fn has_queue(&self) -> bool {
        self.queue.is_blocking()
    }

    pub(super) fn is_back_pressured(&self) -> bool {
        matches!(&self.egress, Egress::Open(it) if it.available_window().is_some_and(|it| it <= 0))
    }

    pub(super) fn max_payload_length(&self) -> Option<usize> {
        match &self.egress {
            Egress::Open(it) => Some(it.max_payload_length()),
            _ => None,
        }
    }

    /// Returns the position of the egress publication, if that would accept a message now.
    #[inline]
    pub(super) fn position_with_room(&self) -> Option<i64> {
        match &self.egress {
            Egress::Open(it)
                if !self.has_queue() && it.available_window().is_some_and(|bytes| bytes > 0) =>
            {
                it.position()
            }
            _ => None,
        }
    }

    /// Returns whether the egress publication exists or is being added.
    pub(in crate::service) const fn has_egress(&self) -> bool {
        !matches!(self.egress, Egress::None)
    }

    /// Returns the egress publication once it has been added.
    #[inline]
    pub(in crate::service) fn egress(
        &mut self,
        id: i64,
        aeron: &Aeron,
        report: impl FnOnce(ContainerError),
    ) -> Result<&Publication, Refused> {
        if let Egress::Ask = self.egress
            && let Err(error) = self.connect(id, aeron)
        {
            report(error);
            return Err(Refused::NotConnected);
        }
        if let Egress::Adding(pending) = &mut self.egress {
            match pending.poll() {
                Ok(Some(publication)) => self.egress = Egress::Open(Box::new(publication)),
                Ok(None) => return Err(Refused::BackPressured),
                Err(source) => return Err(self.on_refused(id, source, aeron, report)),
            }
        }
        match &self.egress {
            Egress::Open(publication) => Ok(publication),
            Egress::Ask | Egress::Adding(_) => Err(Refused::BackPressured),
            Egress::None => Err(Refused::NotConnected),
        }
    }

    #[cold]
    fn on_refused(
        &mut self,
        id: i64,
        source: ClientError,
        aeron: &Aeron,
        report: impl FnOnce(ContainerError),
    ) -> Refused {
        self.egress = Egress::None;
        if source.code() == Some(ErrorCode::ResourceTemporarilyUnavailable) {
            match self.connect(id, aeron) {
                Ok(()) => return Refused::BackPressured,
                Err(error) => report(error),
            }
        } else {
            report(ContainerError::Response { id, source });
        }
        Refused::NotConnected
    }
}
