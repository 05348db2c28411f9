//! The client conductor's record of the publications, subscriptions and counters that this client
//! has registered with the driver.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
};

use crossbeam_channel::{Sender, TrySendError, bounded};
use taranis_runtime::mem::Word64;

use super::{handlers::Handlers, logs::Logs};
use crate::{
    client::{
        image::{Image, ImageHandlers, ImageInfo},
        lifeline::{HandleState, Removal},
        subscription::ImageFeed,
    },
    command::CommandBody,
};

/// The capacity of the queue that carries new images to the polling thread. Further images wait in
/// the conductor's backlog.
const ARRIVALS_MAX: usize = 64;

/// The client's registered resources, by registration id.
#[derive(Debug, Default)]
pub(super) struct Resources {
    pub(super) publications: BTreeMap<i64, PublicationEntry>,
    pub(super) subscriptions: BTreeMap<i64, SubscriptionEntry>,
    pub(super) counters: BTreeMap<i64, CounterEntry>,
    /// Static counters are never removed from the driver. Their handles only need to be closed with
    /// the client.
    pub(super) static_counters: Vec<HandleState>,
    /// Whether a subscription may have images that did not fit into its queue.
    pub(super) has_backlog: bool,
}

#[derive(Debug)]
pub(super) struct PublicationEntry {
    pub(super) lifeline: HandleState,
    pub(super) original_registration_id: i64,
    pub(super) channel_status_id: i32,
}

#[derive(Debug)]
pub(super) struct SubscriptionEntry {
    pub(super) lifeline: HandleState,
    pub(super) channel: Arc<str>,
    pub(super) channel_status_id: i32,
    pub(super) handlers: ImageHandlers,
    /// The subscription's images, by correlation id.
    pub(super) images: BTreeMap<i64, ImageInfo>,
    pub(super) feed: Feed,
}

#[derive(Debug)]
pub(super) struct CounterEntry {
    pub(super) lifeline: HandleState,
    pub(super) counter_id: i32,
}

impl Resources {
    /// Removes the resources whose handles the application has closed or dropped. Returns the
    /// removal commands to send to the driver, each with its correlation id.
    pub(super) fn take_released(
        &mut self,
        logs: &mut Logs,
        handlers: &mut Handlers,
        now_ns: i64,
    ) -> Vec<(i64, CommandBody<'static>)> {
        let mut removals = Vec::new();
        let publications = take_released(&mut self.publications, |entry| &entry.lifeline);
        for (registration_id, entry, how) in publications {
            logs.release(entry.original_registration_id, now_ns);
            let command = CommandBody::RemovePublication {
                registration_id,
                revoke: how.revoke,
            };
            removals.push((how.removal_id, command));
        }
        let subscriptions = take_released(&mut self.subscriptions, |entry| &entry.lifeline);
        // Close the images before calling any handler. They are no longer in a table, so nothing
        // would close them if a handler panicked.
        for (_, entry, _) in &subscriptions {
            entry.images.values().for_each(ImageInfo::close);
        }
        for (registration_id, mut entry, how) in subscriptions {
            entry.close_images(logs, handlers, now_ns);
            let command = CommandBody::RemoveSubscription { registration_id };
            removals.push((how.removal_id, command));
        }
        let counters = take_released(&mut self.counters, |entry| &entry.lifeline);
        for (registration_id, _, how) in counters {
            let command = CommandBody::RemoveCounter { registration_id };
            removals.push((how.removal_id, command));
        }
        self.static_counters
            .retain(|lifeline| !lifeline.is_closed());
        removals
    }

    /// Closes all resources without involving the driver (spec 05 §2.9). Returns the registration
    /// id and counter id of each closed counter.
    pub(super) fn force_close(
        &mut self,
        logs: &mut Logs,
        handlers: &mut Handlers,
        now_ns: i64,
    ) -> Vec<(i64, i32)> {
        for entry in self.subscriptions.values_mut() {
            entry.lifeline.latch().close();
            entry.close_images(logs, handlers, now_ns);
        }
        for entry in self.publications.values() {
            entry.lifeline.latch().close();
        }
        for lifeline in self
            .counters
            .values()
            .map(|entry| &entry.lifeline)
            .chain(&self.static_counters)
        {
            lifeline.latch().close();
        }
        let counters = std::mem::take(self).counters;
        logs.release_all();
        counters
            .into_iter()
            .map(|(id, entry)| (id, entry.counter_id))
            .collect()
    }

    /// Moves backlogged images into their subscriptions' queues. Returns the number moved.
    pub(super) fn feed_pollers(&mut self) -> usize {
        if !std::mem::take(&mut self.has_backlog) {
            return 0;
        }
        let mut moved = 0;
        for entry in self.subscriptions.values_mut() {
            moved += entry.feed.flush();
            self.has_backlog |= entry.feed.has_backlog();
        }
        moved
    }
}

impl SubscriptionEntry {
    /// Removes and closes the image, and calls the unavailable-image handler.
    pub(super) fn remove_image(
        &mut self,
        correlation_id: i64,
        logs: &mut Logs,
        handlers: &mut Handlers,
        now_ns: i64,
    ) {
        if let Some(image) = self.images.remove(&correlation_id) {
            image.close();
            logs.release(correlation_id, now_ns);
            self.feed.forget_closed();
            self.feed.changed();
            handlers.unavailable_image(&mut self.handlers, &image);
        }
    }

    fn close_images(&mut self, logs: &mut Logs, handlers: &mut Handlers, now_ns: i64) {
        while let Some(correlation_id) = self.images.keys().next().copied() {
            self.remove_image(correlation_id, logs, handlers, now_ns);
        }
    }
}

/// The conductor's end of the queue that delivers images to a subscription.
#[derive(Debug)]
pub(super) struct Feed {
    arrivals: Sender<Image>,
    backlog: VecDeque<Image>,
    changes: Word64,
}

impl Feed {
    pub(super) fn new() -> (Self, ImageFeed) {
        let (arrivals, receiver) = bounded(ARRIVALS_MAX);
        let changes = Word64::alone(0);
        let poller = ImageFeed {
            arrivals: receiver,
            changes: changes.clone(),
        };
        (
            Self {
                arrivals,
                backlog: VecDeque::new(),
                changes,
            },
            poller,
        )
    }

    pub(super) fn push(&mut self, image: Image) {
        self.backlog.push_back(image);
        self.flush();
    }

    pub(super) fn has_backlog(&self) -> bool {
        !self.backlog.is_empty()
    }

    /// Drops closed images from the backlog, so that they do not keep their log buffers mapped.
    fn forget_closed(&mut self) {
        self.backlog.retain(|image| !image.is_closed());
    }

    /// Signals to the polling thread that the set of images has changed.
    pub(super) fn changed(&self) {
        // SYNC images-changed: pairs with the acquire in `Subscription::refresh`.
        self.changes.add_release(1);
    }

    fn flush(&mut self) -> usize {
        let mut moved = 0;
        while let Some(image) = self.backlog.pop_front() {
            match self.arrivals.try_send(image) {
                Ok(()) => moved += 1,
                Err(TrySendError::Full(image)) => {
                    self.backlog.push_front(image);
                    break;
                }
                // The subscription has been dropped, so nothing will poll these images.
                Err(TrySendError::Disconnected(_)) => self.backlog.clear(),
            }
        }
        if moved > 0 {
            self.changed();
        }
        moved
    }
}

fn take_released<V>(
    table: &mut BTreeMap<i64, V>,
    lifeline: impl Fn(&V) -> &HandleState,
) -> Vec<(i64, V, Removal)> {
    let released: Vec<(i64, Removal)> = table
        .iter()
        .filter_map(|(id, entry)| Some((*id, lifeline(entry).released()?)))
        .collect();
    released
        .into_iter()
        .filter_map(|(id, how)| Some((id, table.remove(&id)?, how)))
        .collect()
}
