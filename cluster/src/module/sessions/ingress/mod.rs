//! Polls the ingress images for client messages, and gives each image a fair share (09 §6.1).

pub(super) mod image_index;
pub(crate) mod throttle;

use taranis_transport::{
    client::{ClientError, ImageChange, ImageInfo, ImageSet, Pending, Subscription},
    log::{Action, Fragment},
};

/// The maximum number of fragments read from one image before moving on to the next.
const SHARE: usize = 64;

/// The ingress subscription, the optional ones on IPC, and their images.
///
/// Images are polled round-robin for whole messages, starting with a different image each time.
#[derive(Debug)]
pub(crate) struct Ingress {
    subscription: Subscription,
    /// One for each [`Ipc`].
    beside: [SecondSubscription; 2],
    images: ImageSet,
}

/// The purpose of an ingress subscription on IPC.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Ipc {
    /// Any client on the leader's driver, as `ingress_ipc_allowed` permits.
    Public,
    /// The clients that the member's own process has created.
    Local,
}

/// The state of an optional ingress subscription.
#[derive(Debug)]
enum SecondSubscription {
    None,
    Adding(Pending<Subscription>),
    There(Box<Subscription>),
    Refused,
}

impl SecondSubscription {
    fn get(&mut self) -> Option<&mut Subscription> {
        match self {
            Self::There(subscription) => Some(subscription),
            Self::None | Self::Adding(_) | Self::Refused => None,
        }
    }
}

impl Ingress {
    /// Wraps an ingress subscription. Create a new `Ingress` for every leadership term.
    pub(crate) fn new(mut subscription: Subscription) -> Self {
        subscription.track_images();
        Self {
            images: ImageSet::new(&subscription),
            subscription,
            beside: [SecondSubscription::None, SecondSubscription::None],
        }
    }

    /// Returns the main subscription, for example to read its addresses.
    pub(crate) fn subscription(&self) -> &Subscription {
        &self.subscription
    }

    /// Adds a second subscription, which `add` requests. Call it repeatedly until that is ready.
    ///
    /// # Errors
    /// Fails if the driver refuses the subscription, which is then not requested again.
    pub(crate) fn add_second_subscription(
        &mut self,
        which: Ipc,
        add: impl FnOnce() -> Result<Pending<Subscription>, ClientError>,
    ) -> Result<(), ClientError> {
        let [public, local] = &mut self.beside;
        let slot = match which {
            Ipc::Public => public,
            Ipc::Local => local,
        };
        *slot = match std::mem::replace(slot, SecondSubscription::Refused) {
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
    #[inline]
    pub(crate) fn lacks_second_subscription(&self, which: Ipc) -> bool {
        matches!(
            self.beside.get(which as usize),
            Some(SecondSubscription::None | SecondSubscription::Adding(_))
        )
    }

    /// Returns whether a message has arrived, or an image has come or gone.
    #[inline]
    pub(crate) fn has_work(&mut self) -> bool {
        self.images.has_data() || self.has_image_changes()
    }

    /// Returns whether an image has come or gone.
    pub(crate) fn has_image_changes(&mut self) -> bool {
        let mut others = self.beside.iter_mut().filter_map(SecondSubscription::get);
        self.subscription.has_image_changes() || others.any(|it| it.has_image_changes())
    }

    /// Adopts new images, and passes the correlation id of each unavailable image to `gone` before
    /// any later image is read.
    pub(super) fn track(&mut self, mut gone: impl FnMut(i64)) {
        let others = self.beside.iter_mut().filter_map(SecondSubscription::get);
        for subscription in std::iter::once(&mut self.subscription).chain(others) {
            while let Some(change) = subscription.next_image_change() {
                match change {
                    ImageChange::Available(info) => {
                        if let Some(image) = subscription.take_image(info.correlation_id()) {
                            self.images.insert(image);
                        }
                    }
                    ImageChange::Unavailable(info) => {
                        self.images.remove(info.correlation_id());
                        gone(info.correlation_id());
                    }
                }
            }
        }
    }

    /// Passes whole messages to `handler`, reading at most `limit` fragments, and returns the
    /// number read. Images are polled round-robin, so a flooding client cannot starve the others.
    pub(super) fn poll(
        &mut self,
        limit: usize,
        handler: impl FnMut(&ImageInfo, Fragment<'_>) -> Action,
    ) -> usize {
        self.images.poll_in_place(limit, SHARE, handler)
    }
}
