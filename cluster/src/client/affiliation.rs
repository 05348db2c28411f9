//! The cluster to which a client belongs (09 §19.4 I).
//!
//! A Taranis member ends its session events, new leader events and resume tokens with a trailer that
//! names its cluster. A client keeps the first identity that it learns, and takes nothing from a member
//! that names another or none. A member that sends no trailer, as a Java member does, is trusted.

use std::collections::VecDeque;

use taranis_runtime::sbe::{Message as _, MessageHeader};
use taranis_transport::log::Fragment;

use super::session::SessionInfo;
use crate::consensus::{
    codecs::{
        EgressMessage,
        egress::{NewLeaderEvent, SessionEvent},
        resumption::ResumeToken,
    },
    identity::{Identity, Trailer},
};

/// The number of other clusters' images that a session remembers.
const FOREIGN_IMAGES_MAX: usize = 16;

/// The cluster of a client, and the egress images of other clusters.
#[derive(Debug)]
pub(super) struct Affiliation {
    pub(super) identity: Option<Identity>,
    /// Whether the application lets the client move to another cluster.
    accepts_other: bool,
    foreign_images: VecDeque<i32>,
}

impl Affiliation {
    pub(super) const fn new(identity: Option<Identity>, accepts_other: bool) -> Self {
        Self {
            identity,
            accepts_other,
            foreign_images: VecDeque::new(),
        }
    }

    /// Returns the identity that a member must name, if there is one.
    pub(super) fn required(&self) -> Option<Identity> {
        self.identity.filter(|_| !self.accepts_other)
    }

    /// Returns whether a message with this trailer does not come from the client's cluster.
    pub(super) fn is_foreign(&self, trailer: Trailer) -> bool {
        self.required()
            .is_some_and(|it| trailer.identity != Some(it))
    }

    /// Notes the trailer of a message that the session's leader has sent to it.
    pub(super) fn learn(&mut self, trailer: Trailer) {
        self.identity = trailer.identity.or(self.identity);
    }

    /// Returns whether the session may take a message. The services' messages name no cluster, so they
    /// are judged by their image.
    #[inline]
    pub(super) fn admits(&mut self, message: &Fragment<'_>, known: &SessionInfo) -> bool {
        match trailer_of(message.payload) {
            Some(trailer) => self.admits_named(message, trailer, known),
            None => !self.foreign_images.contains(&message.header.session_id),
        }
    }

    #[cold]
    fn admits_named(
        &mut self,
        message: &Fragment<'_>,
        trailer: Trailer,
        known: &SessionInfo,
    ) -> bool {
        let image_id = message.header.session_id;
        self.foreign_images.retain(|it| *it != image_id);
        if self.is_foreign(trailer) {
            // Clusters on one driver can share a publication.
            if image_id != known.image_id {
                self.foreign_images.truncate(FOREIGN_IMAGES_MAX - 1);
                self.foreign_images.push_front(image_id);
            }
            return false;
        }
        let session_id = match EgressMessage::decode(message.payload) {
            Ok(EgressMessage::SessionEvent(it)) => it.cluster_session_id,
            Ok(EgressMessage::NewLeaderEvent(it)) => it.cluster_session_id,
            Ok(EgressMessage::ResumeToken(it)) => it.cluster_session_id,
            _ => return true,
        };
        if (image_id, session_id) == (known.image_id, known.cluster_session_id) {
            self.learn(trailer);
        }
        true
    }
}

/// Returns the trailer of an egress message. Other kinds of messages end in a service's bytes, which could
/// look like one.
#[inline]
pub(super) fn trailer_of(message: &[u8]) -> Option<Trailer> {
    let (header, _) = MessageHeader::decode(message).ok()?;
    let can_have_one = matches!(
        header.template_id,
        SessionEvent::TEMPLATE_ID | NewLeaderEvent::TEMPLATE_ID | ResumeToken::TEMPLATE_ID
    );
    can_have_one.then(|| Trailer::of(message))?
}
