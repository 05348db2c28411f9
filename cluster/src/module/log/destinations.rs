//! The destinations of the leader's log publication, one for each follower (09 §13.1).
//!
//! A destination is added only after a message from its member has arrived, so that resolving the
//! hostname of an absent member delays nothing. If the driver rejects a destination, it is retried.

use taranis_transport::client::{ExclusivePublication, Pending};

use crate::{
    client::following_name,
    module::{error::ModuleError, faults::Faults, peers::retry::Retry},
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
    state: State,
}

#[derive(Debug)]
enum State {
    /// The destination has yet to be requested from the driver.
    Missing(Retry),
    Adding {
        since_ns: i64,
        pending: Pending<()>,
    },
    Added,
    Removing(Pending<()>),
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
            is_wanted || !matches!(old.state, State::Missing(_))
        });
        let missing = |(member, channel)| Destination {
            member,
            channel,
            is_wanted: true,
            state: State::Missing(Retry::AT_ONCE),
        };
        self.0.extend(channels.into_iter().map(missing));
    }

    /// Returns whether a destination is being added or removed, or is missing although its member
    /// is there.
    pub(crate) fn is_connecting(&self, is_there: impl Fn(i32) -> bool) -> bool {
        self.0.iter().any(|destination| match destination.state {
            State::Missing(_) => is_there(destination.member),
            State::Adding { .. } | State::Removing(_) => true,
            State::Added => !destination.is_wanted,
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
            .retain(|it| it.is_wanted || !matches!(it.state, State::Missing(_)));
    }
}

impl Destination {
    fn poll(
        &mut self,
        publication: &ExclusivePublication,
        now_ns: i64,
        is_there: bool,
    ) -> Result<(), ModuleError> {
        let (requested_ns, answer) = match &mut self.state {
            State::Missing(retry) if is_there && retry.is_due(now_ns, is_there) => {
                let since_ns = now_ns;
                let submitted = publication.async_add_destination(&self.channel);
                let adding = submitted.map(|pending| Some(State::Adding { since_ns, pending }));
                (since_ns, adding)
            }
            State::Adding { since_ns, pending } => {
                let added = pending.poll().map(|added| added.map(|()| State::Added));
                (*since_ns, added)
            }
            State::Added if !self.is_wanted => {
                let submitted = publication.async_remove_destination(&self.channel);
                (
                    now_ns,
                    submitted.map(|pending| Some(State::Removing(pending))),
                )
            }
            State::Removing(pending) => {
                let missing = |()| State::Missing(Retry::AT_ONCE);
                (now_ns, pending.poll().map(|removed| removed.map(missing)))
            }
            State::Missing(_) | State::Added => return Ok(()),
        };
        match answer {
            Ok(Some(state)) => self.state = state,
            Ok(None) => {}
            Err(error) => {
                self.state = State::Missing(Retry::after(requested_ns, now_ns));
                return Err(error.into());
            }
        }
        Ok(())
    }
}
