//! Polls the ingress images for client messages, and gives each image a fair share (09 §6.1).

use taranis_transport::{
    client::{ClientError, ImageChange, ImageInfo, Pending, Subscription},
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
    /// Whether the next round begins with the second subscription.
    is_second_first: bool,
}

/// The state of the optional second ingress subscription.
#[derive(Debug)]
enum SecondSubscription {
    None,
    Adding(Pending<Subscription>),
    There(Box<Subscription>),
    Refused,
}

impl Ingress {
    /// Wraps an ingress subscription. Create a new `Ingress` for every leadership term.
    pub fn new(mut subscription: Subscription) -> Self {
        subscription.track_images();
        Self {
            subscription,
            beside: SecondSubscription::None,
            is_second_first: false,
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

    /// Returns whether the second subscription has been neither added nor refused.
    pub(in crate::module) const fn lacks_second_subscription(&self) -> bool {
        matches!(
            self.beside,
            SecondSubscription::None | SecondSubscription::Adding(_)
        )
    }

    /// Returns whether a message has arrived, or an image has come or gone.
    #[inline]
    pub(in crate::module) fn has_work(&mut self) -> bool {
        self.subscriptions().any(Subscription::has_work)
    }

    /// Returns whether an image has come or gone.
    pub(in crate::module) fn has_image_changes(&mut self) -> bool {
        self.subscriptions().any(|it| it.has_image_changes())
    }

    /// Passes the correlation id of each unavailable image to `gone`.
    pub(super) fn track(&mut self, mut gone: impl FnMut(i64)) {
        for subscription in self.subscriptions() {
            while let Some(change) = subscription.next_image_change() {
                if let ImageChange::Unavailable(info) = change {
                    gone(info.correlation_id());
                }
            }
        }
    }

    /// Passes whole messages to `handler`, reading at most `limit` fragments, and returns the
    /// number read. Images are polled round-robin, so a flooding client cannot starve the others.
    pub(super) fn poll(
        &mut self,
        limit: usize,
        mut handler: impl FnMut(&ImageInfo, Fragment<'_>) -> Action,
    ) -> usize {
        self.is_second_first = !self.is_second_first;
        let mut taken = 0;
        loop {
            let (before, mut may_have_more, mut is_refused) = (taken, false, false);
            for subscription in self.subscriptions() {
                taken += subscription.poll_images(limit - taken, |image, left| {
                    if !image.has_data() {
                        return 0;
                    }
                    let info = image.info().clone();
                    let read = image.controlled_poll(SHARE.min(left), |fragment| {
                        let action = handler(&info, fragment);
                        is_refused |= matches!(action, Action::Abort);
                        action
                    });
                    may_have_more |= image.has_data();
                    read
                });
            }
            // Stop at once if the log is full, so that the next image is the first to try again.
            if !may_have_more || is_refused || taken == before || taken == limit {
                return taken;
            }
        }
    }

    #[inline]
    fn subscriptions(&mut self) -> impl Iterator<Item = &mut Subscription> {
        let second = match &mut self.beside {
            SecondSubscription::There(subscription) => Some(&mut **subscription),
            _ => None,
        };
        let mut both = [Some(&mut self.subscription), second];
        if self.is_second_first {
            both.reverse();
        }
        both.into_iter().flatten()
    }
}
