//! Polls the ingress images for client messages, and gives each image a fair share (09 §6.1).

use taranis_transport::{
    client::{ClientError, Image, ImageChange, ImageInfo, Pending, Subscription},
    log::{Action, Fragment},
};

/// The maximum number of fragments read from one image before moving on to the next.
const SHARE: usize = 64;

/// The ingress subscription, an optional second subscription, and their images.
///
/// Images are polled round-robin for whole messages, starting with a different image each time.
#[derive(Debug)]
pub struct Ingress {
    subscription: Subscription,
    beside: SecondSubscription,
    sources: Vec<Source>,
    first: usize,
}

/// The state of the optional second ingress subscription.
#[derive(Debug)]
enum SecondSubscription {
    None,
    Adding(Pending<Subscription>),
    There(Box<Subscription>),
    Refused,
}

#[derive(Debug)]
struct Source {
    info: ImageInfo,
    image: Image,
}

impl Ingress {
    /// Wraps an ingress subscription. Create a new `Ingress` for every leadership term.
    pub fn new(mut subscription: Subscription) -> Self {
        subscription.track_images();
        Self {
            subscription,
            beside: SecondSubscription::None,
            sources: Vec::new(),
            first: 0,
        }
    }

    /// Returns the main subscription, for example to read its addresses.
    pub fn subscription(&self) -> &Subscription {
        &self.subscription
    }

    /// Adds a second subscription, which `add` requests. Call it repeatedly until that is ready.
    ///
    /// # Errors
    /// Fails if the driver refuses the subscription, which is then not requested again.
    pub(in crate::module) fn add_second_subscription(
        &mut self,
        add: impl FnOnce() -> Result<Pending<Subscription>, ClientError>,
    ) -> Result<(), ClientError> {
        self.beside = match std::mem::replace(&mut self.beside, SecondSubscription::Refused) {
            SecondSubscription::None => SecondSubscription::Adding(add()?),
            SecondSubscription::Adding(mut pending) => match pending.poll()? {
                Some(mut subscription) => {
                    subscription.track_images();
                    SecondSubscription::There(Box::new(subscription))
                }
                None => SecondSubscription::Adding(pending),
            },
            beside @ (SecondSubscription::There(_) | SecondSubscription::Refused) => beside,
        };
        Ok(())
    }

    /// Adopts new images, and passes the correlation id of each unavailable image to `gone` before
    /// any later image is read.
    pub(super) fn track(&mut self, mut gone: impl FnMut(i64)) {
        track(&mut self.subscription, &mut self.sources, &mut gone);
        if let SecondSubscription::There(subscription) = &mut self.beside {
            track(subscription, &mut self.sources, &mut gone);
        }
    }

    /// Passes whole messages to `handler`, reading at most `limit` fragments, and returns the
    /// number read. Images are polled round-robin, so a flooding client cannot starve the others.
    pub(super) fn poll(
        &mut self,
        limit: usize,
        mut handler: impl FnMut(&ImageInfo, Fragment<'_>) -> Action,
    ) -> usize {
        let first = if self.first < self.sources.len() {
            self.first
        } else {
            0
        };
        self.first = first.saturating_add(1);
        let mut taken = 0;
        loop {
            let before = taken;
            let (later, sooner) = self.sources.split_at_mut(first);
            for Source { info, image } in sooner.iter_mut().chain(later) {
                let share = SHARE.min(limit - taken);
                if share > 0 {
                    taken += image.controlled_poll(share, |fragment| handler(info, fragment));
                }
            }
            // Stop after a round in which every image was empty or back-pressured by the log.
            if taken == before || taken == limit {
                return taken;
            }
        }
    }
}

fn track(subscription: &mut Subscription, sources: &mut Vec<Source>, gone: &mut impl FnMut(i64)) {
    while let Some(change) = subscription.next_image_change() {
        match change {
            ImageChange::Available(info) => {
                if let Some(image) = subscription.take_image(info.correlation_id()) {
                    sources.push(Source { info, image });
                }
            }
            ImageChange::Unavailable(info) => {
                let id = info.correlation_id();
                sources.retain(|source| source.info.correlation_id() != id);
                gone(id);
            }
        }
    }
}
