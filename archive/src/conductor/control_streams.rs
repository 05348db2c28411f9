//! The subscriptions on which control requests arrive (06 §5).

use std::collections::BTreeSet;

use taranis_runtime::{readiness::Readiness, scheduler::Probe};
use taranis_transport::{
    client::{ImageInfo, Subscription},
    log::Action,
};

/// The maximum number of fragments read from one control image per duty cycle.
const REQUESTS_PER_TURN: usize = 10;

/// The subscriptions of the remote and the local control channel.
#[derive(Default)]
pub(crate) struct ControlStreams {
    subscriptions: Vec<Subscription>,
}

impl ControlStreams {
    pub(super) fn new(subscriptions: Vec<Subscription>) -> Self {
        Self { subscriptions }
    }

    /// Returns the ids of all images, if an image has arrived or gone since the last poll.
    pub(super) fn changed_images(&mut self) -> Option<BTreeSet<i64>> {
        let mut subscriptions = self.subscriptions.iter();
        subscriptions.any(Subscription::has_image_changes).then(|| {
            let images = self.subscriptions.iter_mut().flat_map(Subscription::images);
            images.map(|image| image.info().correlation_id()).collect()
        })
    }

    /// Passes each request and its image to `handler`, and returns the work count.
    pub(super) fn poll(&mut self, mut handler: impl FnMut(&[u8], &ImageInfo)) -> usize {
        let mut work = 0;
        let images = self.subscriptions.iter_mut().flat_map(Subscription::images);
        for image in images.filter(|image| image.has_data()) {
            let info = image.info().clone();
            let fragments = image.controlled_poll(REQUESTS_PER_TURN, |message| {
                handler(message.payload, &info);
                Action::Continue
            });
            // Passing a padding frame is work too.
            work += fragments.max(1);
        }
        work
    }
}

impl Readiness for ControlStreams {
    #[inline]
    fn has_input(&mut self, _: Probe) -> bool {
        self.subscriptions.iter_mut().any(Subscription::has_work)
    }
}
