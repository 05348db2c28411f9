//! Methods that add and remove destinations of publications and subscriptions in manual control
//! mode (spec 05 §2.5).
//!
//! A destination's id is the registration id of the [`Pending`] that adds it. Errors for the
//! destination carry this id, and removal by id takes it.

use super::{
    error::ClientError,
    link::{DestinationChange, Link, Operation, checked_channel},
    pending::Pending,
    publication::{Publication, exclusive::ExclusivePublication},
    subscription::Subscription,
};

macro_rules! publication_destinations {
    ($handle:ident, $id:ident) => {
        impl $handle {
            /// Adds a destination. The destination's id is the registration id of the returned
            /// `Pending`.
            ///
            /// # Errors
            /// Fails if the publication is closed, the channel is empty or not ASCII, or the
            /// conductor's queue is full.
            pub fn async_add_destination(&self, channel: &str) -> Result<Pending<()>, ClientError> {
                self.ensure_open()?;
                let channel = checked_channel(channel)?.to_owned();
                let change = DestinationChange::AddToPublication(channel);
                submit(self.link(), self.$id(), change)
            }

            /// Removes a destination. Removing an unknown destination succeeds.
            ///
            /// # Errors
            /// Fails if this handle is closed, the channel is empty or not ASCII, or the
            /// conductor's queue is full.
            pub fn async_remove_destination(
                &self,
                channel: &str,
            ) -> Result<Pending<()>, ClientError> {
                self.ensure_open()?;
                let channel = checked_channel(channel)?.to_owned();
                let change = DestinationChange::RemoveFromPublication(channel);
                submit(self.link(), self.$id(), change)
            }

            /// Removes a destination by its id. Removing an unknown destination succeeds.
            ///
            /// # Errors
            /// Fails if the publication is closed or the conductor's queue is full.
            pub fn async_remove_destination_by_id(
                &self,
                destination_id: i64,
            ) -> Result<Pending<()>, ClientError> {
                self.ensure_open()?;
                let change = DestinationChange::RemoveFromPublicationById(destination_id);
                submit(self.link(), self.$id(), change)
            }
        }
    };
}

// Drivers look up a concurrent publication only by its original registration id.
publication_destinations!(Publication, original_registration_id);
publication_destinations!(ExclusivePublication, registration_id);

impl Subscription {
    /// Adds a destination, which is an additional endpoint to receive from.
    ///
    /// # Errors
    /// Fails if the subscription is closed, the channel is empty or not ASCII, or the conductor's
    /// queue is full.
    pub fn async_add_destination(&self, channel: &str) -> Result<Pending<()>, ClientError> {
        self.ensure_open()?;
        let channel = checked_channel(channel)?.to_owned();
        let change = DestinationChange::AddToSubscription(channel);
        submit(&self.link, self.registration_id, change)
    }

    /// Removes a destination.
    ///
    /// # Errors
    /// Fails if this handle is closed, the channel is empty or not ASCII, or the conductor's queue
    /// is full.
    pub fn async_remove_destination(&self, channel: &str) -> Result<Pending<()>, ClientError> {
        self.ensure_open()?;
        let channel = checked_channel(channel)?.to_owned();
        let change = DestinationChange::RemoveFromSubscription(channel);
        submit(&self.link, self.registration_id, change)
    }
}

fn submit(
    link: &Link,
    registration_id: i64,
    change: DestinationChange,
) -> Result<Pending<()>, ClientError> {
    link.ask(|reply| Operation::ChangeDestination {
        change,
        registration_id,
        reply,
    })
}
