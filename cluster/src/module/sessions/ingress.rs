//! Polls the ingress images for client messages, and gives each image a fair share (09 §6.1).

use taranis_transport::{
    client::{ClientError, Image, ImageChange, ImageInfo, Pending, Subscription},
    log::{Action, Fragment},
};

/// Fragments of one image before the others have their share.
const SHARE: usize = 64;

/// The ingress subscription, perhaps one beside it, and their images. Each image brings whole messages, its share at a time; which one comes first changes
/// with every poll.
#[derive(Debug)]
pub struct Ingress {
    subscription: Subscription,
    beside: Beside,
    sources: Vec<Source>,
    first: usize,
}

/// A second subscription.
#[derive(Debug)]
enum Beside {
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
    /// Reads a subscription; make it anew for every term.
    pub fn new(mut subscription: Subscription) -> Self {
        subscription.track_images();
        Self {
            subscription,
            beside: Beside::None,
            sources: Vec::new(),
            first: 0,
        }
    }

    /// The subscription, for its addresses.
    pub fn subscription(&self) -> &Subscription {
        &self.subscription
    }

    /// Reads another subscription, too, which `add` asks for; to be called until it is there.
    ///
    /// # Errors
    /// The driver refuses it. It is not asked again.
    pub(in crate::module) fn hear_beside(
        &mut self,
        add: impl FnOnce() -> Result<Pending<Subscription>, ClientError>,
    ) -> Result<(), ClientError> {
        self.beside = match std::mem::replace(&mut self.beside, Beside::Refused) {
            Beside::None => Beside::Adding(add()?),
            Beside::Adding(mut pending) => match pending.poll()? {
                Some(mut subscription) => {
                    subscription.track_images();
                    Beside::There(Box::new(subscription))
                }
                None => Beside::Adding(pending),
            },
            beside @ (Beside::There(_) | Beside::Refused) => beside,
        };
        Ok(())
    }

    /// Takes up images that came; tells of those that went, before anything of a later image is read.
    pub(super) fn track(&mut self, mut gone: impl FnMut(i64)) {
        track(&mut self.subscription, &mut self.sources, &mut gone);
        if let Beside::There(subscription) = &mut self.beside {
            track(subscription, &mut self.sources, &mut gone);
        }
    }

    /// Gives whole messages to the handler, of at most `limit` fragments; returns how many it took. Many clients get on alike: each
    /// has its share before one that floods the stream has its next.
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
            // One that has nothing, or whose message has no room in the log, has brought nothing since.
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
