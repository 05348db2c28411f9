//! The ingress publication to one member (`PendingIngress`), both while the driver is adding it and
//! once it is ready.

use taranis_transport::client::{Aeron, ExclusivePublication, RetriedRequest};

use super::{
    context::ClusterContext,
    endpoints::{Endpoints, following_name},
    error::ClusterError,
    local::ipc_ingress,
    protection::protect,
};

/// An ingress publication to one member. Adding it is retried after temporary errors.
#[derive(Debug)]
pub(crate) struct PendingIngress {
    pub(super) member_id: i32,
    pub(super) has_credentials: bool,
    follows_name: bool,
    state: State,
}

#[derive(Debug)]
enum State {
    Adding(RetriedRequest<ExclusivePublication>),
    Added(Box<ExclusivePublication>),
    /// The driver permanently refused to add the publication.
    Refused,
    Vacant,
}

impl PendingIngress {
    pub(super) const fn to(member_id: i32) -> Self {
        Self {
            member_id,
            has_credentials: false,
            follows_name: false,
            state: State::Adding(RetriedRequest::unsent()),
        }
    }

    /// Creates a publication for queries to a follower. No timeout of the session would end it if a stale
    /// address led to the leader, which ignores such queries.
    pub(super) fn to_follower(member_id: i32) -> Self {
        Self {
            follows_name: true,
            ..Self::to(member_id)
        }
    }

    /// Requests the publication, or polls the pending request.
    pub(super) fn advance(
        &mut self,
        aeron: &Aeron,
        context: &ClusterContext,
        endpoints: &Endpoints,
    ) -> Result<(), ClusterError> {
        let State::Adding(request) = &mut self.state else {
            return Ok(());
        };
        if !request.is_sent() {
            let mut channel = endpoints.channel_of(&context.ingress_channel, self.member_id)?;
            if self.follows_name {
                channel = following_name(channel);
            }
            let local = ipc_ingress(&context.ingress_channel, self.member_id);
            let (channel, stream_id) = local.unwrap_or((channel, context.ingress_stream_id));
            let channel = protect(aeron, channel, self.has_credentials)?;
            let add = || aeron.async_add_exclusive_publication(&channel, stream_id);
            return match request.send(add) {
                Err(error) if !error.is_temporary() => Err(error.into()),
                _ => Ok(()),
            };
        }
        match request.poll_response() {
            Ok(Some(publication)) => self.state = State::Added(Box::new(publication)),
            Ok(None) => {}
            Err(error) => {
                self.state = State::Refused;
                return Err(error.into());
            }
        }
        Ok(())
    }

    /// Returns whether the driver has permanently refused the publication.
    pub(super) const fn is_refused(&self) -> bool {
        matches!(self.state, State::Refused)
    }

    pub(super) const fn is_adding(&self) -> bool {
        matches!(self.state, State::Adding(_))
    }

    pub(super) fn is_connected(&self) -> bool {
        matches!(&self.state, State::Added(publication) if publication.is_connected())
    }

    /// Takes the publication if it has been added. Later calls return `None`.
    pub(super) fn take(&mut self) -> Option<ExclusivePublication> {
        match std::mem::replace(&mut self.state, State::Vacant) {
            State::Added(publication) => Some(*publication),
            state => {
                self.state = state;
                None
            }
        }
    }
}
