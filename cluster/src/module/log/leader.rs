//! The leader's log publication, and its followers' destinations (09 §13.1).

use taranis_transport::client::ExclusivePublication;

use super::destinations::Destinations;
use crate::module::{
    channels::Tags,
    faults::Faults,
    sessions::{LogPublisher, SessionRole},
};

/// The stream to which a leader appends. It is empty on any other member.
#[derive(Debug, Default)]
pub(crate) struct LeaderLog {
    /// The publication and the tags of its driver endpoint, until `publisher` takes it over.
    opened: Option<(ExclusivePublication, Tags)>,
    publisher: Option<LogPublisher>,
    followers: Destinations,
    /// Whether this leader has closed all sessions, as Aeron's does after its start.
    is_startup: bool,
}

impl LeaderLog {
    pub(crate) const fn is_startup(&self) -> bool {
        self.is_startup
    }

    pub(crate) const fn set_startup(&mut self, is_startup: bool) {
        self.is_startup = is_startup;
    }

    /// Takes a new publication, and the id and the channel of each follower that is to receive it.
    pub(crate) fn open(
        &mut self,
        publication: ExclusivePublication,
        tags: Tags,
        followers: Vec<(i32, String)>,
    ) {
        self.followers = Destinations::default();
        self.followers.update(followers);
        self.opened = Some((publication, tags));
    }

    /// Creates the publisher for a term. Returns the publication's session id and tags, or `None`
    /// if none has been opened.
    pub(crate) fn join(&mut self, leadership_term_id: i64) -> Option<(i32, Tags)> {
        let (publication, tags) = self.opened.take()?;
        let session_id = publication.session_id();
        self.publisher = Some(LogPublisher::new(publication, leadership_term_id));
        Some((session_id, tags))
    }

    pub(crate) fn close(&mut self) {
        if let Some(publisher) = self.publisher.take() {
            publisher.close();
        }
        self.opened = None;
        self.followers = Destinations::default();
    }

    pub(crate) const fn is_open(&self) -> bool {
        self.opened.is_some() || self.publisher.is_some()
    }

    /// Returns the publisher, which exists once the leader has joined its log.
    #[inline]
    pub(crate) const fn publisher(&self) -> Option<&LogPublisher> {
        self.publisher.as_ref()
    }

    #[inline]
    pub(crate) const fn publisher_mut(&mut self) -> Option<&mut LogPublisher> {
        self.publisher.as_mut()
    }

    /// Returns the publisher's publication.
    #[inline]
    pub(crate) fn publication(&self) -> Option<&ExclusivePublication> {
        self.publisher().map(LogPublisher::publication)
    }

    /// Returns the position after the publisher's last entry.
    #[inline]
    pub(crate) fn position(&self) -> Option<i64> {
        self.publisher().map(LogPublisher::position)
    }

    /// Returns whether flow control allows an append.
    #[inline]
    pub(crate) fn has_room(&self) -> bool {
        self.publication()
            .and_then(ExclusivePublication::available_window)
            .is_some_and(|window| window > 0)
    }

    /// Returns the role in which this member handles the requests of clients and services.
    pub(crate) const fn session_role(&mut self, leads: bool) -> SessionRole<'_> {
        match &mut self.publisher {
            Some(publisher) if leads => SessionRole::Leader(publisher),
            Some(_) | None => SessionRole::Follower,
        }
    }

    /// Replaces the followers that are to receive the log.
    pub(crate) fn set_followers(&mut self, followers: Vec<(i32, String)>) {
        self.followers.update(followers);
    }

    /// Adds a destination for each follower from which a message has recently arrived, as reported
    /// by `is_there`.
    pub(crate) fn reach_followers(
        &mut self,
        now_ns: i64,
        is_there: impl Fn(i32) -> bool,
        faults: &mut Faults,
    ) {
        let joined = self.publisher.as_ref().map(LogPublisher::publication);
        if let Some(publication) = joined.or_else(|| self.opened.as_ref().map(|it| &it.0)) {
            self.followers.poll(publication, now_ns, is_there, faults);
        }
    }

    /// Returns whether a follower's destination is being added or removed.
    pub(crate) fn is_connecting(&self, is_there: impl Fn(i32) -> bool) -> bool {
        self.followers.is_connecting(is_there)
    }
}
