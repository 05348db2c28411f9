//! The destinations of the leader's log publication, one for each follower (09 §13.1).
//!
//! A destination is added only after a message from its member has arrived, so that resolving the
//! hostname of an absent member delays nothing. If the driver rejects a destination, it is retried.

use taranis_transport::client::{ClientError, ExclusivePublication, Pending};

use crate::{
    client::following_name,
    module::{faults::Faults, peers::link::Link},
};

/// The followers' destinations of one log publication.
#[derive(Debug, Default)]
pub(crate) struct Destinations(Vec<Destination>);

#[derive(Debug)]
struct Destination {
    member: i32,
    channel: String,
    /// Whether the member still follows the live log at this destination.
    is_wanted: bool,
    link: Link<()>,
    /// The request to remove a destination that is no longer wanted.
    removal: Option<Pending<()>>,
}

impl Destinations {
    /// Makes `channels` the wanted destinations. The next poll removes all others.
    pub(crate) fn update(&mut self, channels: Vec<(i32, String)>) {
        let channels = channels
            .into_iter()
            .map(|(member, it)| (member, following_name(it)));
        let mut channels: Vec<_> = channels.collect();
        self.0.retain_mut(|old| {
            let is_it =
                |(member, channel): &mut _| (*member, &*channel) == (old.member, &old.channel);
            let is_wanted = old.is_wanted && channels.extract_if(.., is_it).count() > 0;
            old.is_wanted = is_wanted;
            is_wanted || !matches!(old.link, Link::Missing(_))
        });
        let missing = |(member, channel)| Destination {
            member,
            channel,
            is_wanted: true,
            link: Link::new(),
            removal: None,
        };
        self.0.extend(channels.into_iter().map(missing));
    }

    /// Returns whether a destination is being added or removed, or is missing although its member
    /// is there.
    pub(crate) fn is_connecting(&self, is_there: impl Fn(i32) -> bool) -> bool {
        self.0.iter().any(|destination| match destination.link {
            Link::Missing(_) => is_there(destination.member),
            Link::Adding { .. } => true,
            Link::Added(()) => !destination.is_wanted,
        })
    }

    /// Adds the missing destinations. `is_there` returns whether a message from a member has
    /// recently arrived, and only such members are added.
    pub(crate) fn poll(
        &mut self,
        publication: &ExclusivePublication,
        now_ns: i64,
        is_there: impl Fn(i32) -> bool,
        faults: &mut Faults,
    ) {
        // A destination is added again only once the driver has removed it.
        let is_removing = self.0.iter().any(|destination| !destination.is_wanted);
        for destination in &mut self.0 {
            let is_there = !is_removing && is_there(destination.member);
            faults.check(destination.poll(publication, now_ns, is_there));
        }
        self.0
            .retain(|it| it.is_wanted || !matches!(it.link, Link::Missing(_)));
    }
}

impl Destination {
    fn poll(
        &mut self,
        publication: &ExclusivePublication,
        now_ns: i64,
        is_there: bool,
    ) -> Result<(), ClientError> {
        let removed = match (&mut self.link, &mut self.removal) {
            (_, Some(removal)) => removal.poll(),
            (Link::Added(()), None) if !self.is_wanted => {
                let submitted = publication.async_remove_destination(&self.channel);
                submitted.map(|pending| {
                    self.removal = Some(pending);
                    None
                })
            }
            (Link::Missing(_), None) if !is_there => return Ok(()),
            (link, None) => {
                let add = || publication.async_add_destination(&self.channel);
                return link.poll(now_ns, is_there, add);
            }
        };
        if !matches!(removed, Ok(None)) {
            self.link = Link::new();
        }
        removed.map(drop)
    }
}
