//! A set of images that is polled fairly, and in which idle UDP images cost nothing.

use std::collections::VecDeque;

use taranis_runtime::idmap::IdMap;

use super::{Image, ImageInfo, Subscription};
use crate::{
    cnc::arrivals::{ArrivalReader, Lapped},
    log::{Action, Fragment},
};

/// The number of images that are cheaper to poll than to look up in the arrival journal.
const ALWAYS_POLLED: usize = 4;

/// The images that a server has taken from its subscriptions.
///
/// An idle UDP image is polled again only when the driver's arrival journal names it. IPC images,
/// and all images of a driver without that journal, are polled each time.
#[derive(Debug)]
pub struct ImageSet {
    entries: IdMap<Entry>,
    /// The correlation ids of the images that are polled, in the order of their next turn.
    polled: VecDeque<i64>,
    arrivals: Option<ArrivalReader>,
}

#[derive(Debug)]
struct Entry {
    image: Image,
    info: ImageInfo,
    /// Whether the journal reports the image's data.
    is_journalled: bool,
    is_polled: bool,
}

impl ImageSet {
    /// Creates an empty set for images of the client that `subscription` belongs to.
    pub fn new(subscription: &Subscription) -> Self {
        let extension = subscription.link.cnc.extension();
        Self {
            entries: IdMap::new(),
            polled: VecDeque::new(),
            arrivals: extension.map(|it| it.arrivals.reader()),
        }
    }

    /// Adds an image, in place of any with the same correlation id.
    pub fn insert(&mut self, image: Image) {
        let info = image.info().clone();
        let id = info.correlation_id();
        self.remove(id);
        let entry = Entry {
            is_journalled: self.arrivals.is_some() && image.is_received(),
            is_polled: true,
            image,
            info,
        };
        self.entries.insert(id, entry);
        // Reserving here keeps the data path from allocating.
        self.polled.reserve(self.entries.len());
        self.polled.push_back(id);
    }

    /// Drops the image with this correlation id, if there is one.
    pub fn remove(&mut self, correlation_id: i64) {
        if self
            .entries
            .remove(correlation_id)
            .is_some_and(|it| it.is_polled)
        {
            self.polled.retain(|id| *id != correlation_id);
        }
    }

    /// Returns whether a poll would advance an image.
    #[inline]
    pub fn has_data(&mut self) -> bool {
        self.read_arrivals();
        let has_data = |id: &i64| self.entries.get(*id).is_some_and(|it| it.image.has_data());
        if self.polled.iter().any(has_data) {
            return true;
        }
        self.rest_idle_images();
        false
    }

    /// Passes whole messages to `handler`, and returns the number of fragments read. It reads at
    /// most `limit` fragments, and at most `share` from one image before the others have a turn.
    /// An aborted message ends the poll, and the next poll begins with the following image.
    ///
    /// A message of one frame is passed [in place](Image#reading-in-place).
    pub fn poll_in_place(
        &mut self,
        limit: usize,
        share: usize,
        mut handler: impl FnMut(&ImageInfo, Fragment<'_>) -> Action,
    ) -> usize {
        self.read_arrivals();
        let (mut taken, mut empty, mut is_aborted) = (0, 0, false);
        while taken < limit && empty < self.polled.len() && !is_aborted {
            let id = self.polled[0];
            self.polled.rotate_left(1);
            let read = self
                .entries
                .get_mut(id)
                .map_or(0, |Entry { image, info, .. }| {
                    image.controlled_poll_in_place(share.min(limit - taken), |message| {
                        let action = handler(info, message);
                        is_aborted = action == Action::Abort;
                        action
                    })
                });
            taken += read;
            empty = if read == 0 { empty + 1 } else { 0 };
        }
        self.rest_idle_images();
        taken
    }

    /// Returns the number of images that the next poll looks at.
    pub fn polled_count(&self) -> usize {
        self.polled.len()
    }

    fn read_arrivals(&mut self) {
        // The journal is not read while every image is polled. Its reader is lapped later, which is
        // harmless.
        let is_any_resting = self.polled.len() < self.entries.len();
        let Some(arrivals) = self.arrivals.as_mut().filter(|_| is_any_resting) else {
            return;
        };
        let mut wake = |id, entry: &mut Entry| {
            if !std::mem::replace(&mut entry.is_polled, true) {
                self.polled.push_back(id);
            }
        };
        let read = arrivals.read(|id| {
            if let Some(entry) = self.entries.get_mut(id) {
                wake(id, entry);
            }
        });
        if read == Err(Lapped) {
            self.entries.for_each_mut(wake);
        }
    }

    /// Stops polling the empty images that the journal reports on. Data that arrives after the
    /// check is noted in the journal after it too.
    fn rest_idle_images(&mut self) {
        if self.polled.len() <= ALWAYS_POLLED {
            return;
        }
        self.polled.retain(|id| {
            self.entries.get_mut(*id).is_some_and(|entry| {
                entry.is_polled = !entry.is_journalled || entry.image.has_data();
                entry.is_polled
            })
        });
    }
}
