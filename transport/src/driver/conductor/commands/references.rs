//! The resources that a client's command refers to. They decide whether the command may overtake an
//! earlier one that waits for a hostname.

use crate::{
    command::{Command, CommandBody},
    uri::{ChannelUri, HostPort, ResponseCorrelation, SessionId, keys},
};

/// The registrations, tags and destination that a command names.
#[derive(Debug, Default)]
pub(crate) struct References {
    /// The command's correlation id, which is the registration id of what it adds.
    own_id: i64,
    /// The registration ids that the command names.
    ids: Vec<i64>,
    tags: Vec<i64>,
    /// The publication or subscription whose destinations the command changes.
    owner_id: Option<i64>,
    /// The endpoint of the destination that the command adds or removes.
    destination: Option<HostPort>,
    /// The publication or subscription that the command removes.
    removed_id: Option<i64>,
}

impl References {
    pub(crate) fn of(command: &Command<'_>) -> Self {
        use CommandBody as Body;
        let mut references = Self {
            own_id: command.correlation_id,
            ..Self::default()
        };
        match command.body {
            Body::AddPublication { channel, .. }
            | Body::AddExclusivePublication { channel, .. }
            | Body::AddSubscription { channel, .. } => references.read(channel),
            Body::RemovePublication {
                registration_id, ..
            }
            | Body::RemoveSubscription { registration_id } => {
                references.removed_id = Some(registration_id);
            }
            Body::AddDestination {
                registration_id,
                channel,
            }
            | Body::RemoveDestination {
                registration_id,
                channel,
            }
            | Body::AddRcvDestination {
                registration_id,
                channel,
            }
            | Body::RemoveRcvDestination {
                registration_id,
                channel,
            } => {
                references.owner_id = Some(registration_id);
                references.read(channel);
            }
            Body::RemoveDestinationById {
                registration_id,
                destination_id,
            } => {
                references.owner_id = Some(registration_id);
                references.ids.push(destination_id);
            }
            Body::ClientKeepalive
            | Body::ClientClose
            | Body::AddCounter { .. }
            | Body::AddStaticCounter { .. }
            | Body::RemoveCounter { .. }
            | Body::TerminateDriver { .. }
            | Body::RejectImage { .. }
            | Body::GetNextAvailableSessionId { .. } => {}
        }
        let named = references.owner_id.into_iter().chain(references.removed_id);
        references.ids.extend(named);
        references
    }

    /// Adds what a channel refers to. Invalid parts are skipped, because they fail the command.
    fn read(&mut self, channel: &str) {
        let Ok(uri) = ChannelUri::parse(channel) else {
            return;
        };
        let tags = [uri.channel_tag(), uri.entity_tag()];
        self.tags.extend(tags.into_iter().flatten().flatten());
        if let Ok(Some(SessionId::Tag(tag))) = uri.session_id() {
            self.tags.push(tag);
        }
        if let Ok(ResponseCorrelation::Id(id)) = uri.response_correlation() {
            self.ids.push(id);
        }
        let endpoint = uri.get(keys::ENDPOINT).filter(|_| self.owner_id.is_some());
        self.destination = endpoint.and_then(|it| HostPort::parse(keys::ENDPOINT, it).ok());
    }

    /// Returns whether this command must wait until an `earlier` one has been answered.
    pub(super) fn depends_on(&self, earlier: &Self) -> bool {
        let destinations = self.destination.as_ref().zip(earlier.destination.as_ref());
        self.ids.contains(&earlier.own_id)
            || self.tags.iter().any(|tag| earlier.tags.contains(tag))
            || self.owner_id == earlier.owner_id
                && destinations.is_some_and(|(one, other)| may_be_equal(one, other))
    }

    /// Returns whether this command removes the resource whose destinations an `earlier` one
    /// changes. It must then wait until that command has started, but not for its lookup.
    pub(super) fn removes_owner_of(&self, earlier: &Self) -> bool {
        self.removed_id.is_some() && self.removed_id == earlier.owner_id
    }
}

/// Returns whether two endpoints are the same, or one is an address that the other may resolve to.
fn may_be_equal(one: &HostPort, other: &HostPort) -> bool {
    let is_mixed = one.literal().is_some() != other.literal().is_some();
    one.text == other.text || is_mixed && one.port == other.port
}
