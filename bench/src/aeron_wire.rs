//! A benchmark transport (`Wire`) over Aeron, with a publication for sending and a subscription for
//! receiving.

use taranis_transport::client::{Action, ExclusivePublication, Refused, Subscription};

use crate::{
    error::BenchError,
    wire::{Echoer, Wire},
};

/// The maximum number of fragments per poll.
pub(crate) const FRAGMENTS: usize = 64;

/// One end of a pair of Aeron streams, one in each direction.
pub(crate) struct AeronWire {
    pub(crate) publication: ExclusivePublication,
    pub(crate) subscription: Subscription,
}

/// Returns whether an offer was accepted. A permanent failure becomes an error.
pub(crate) fn taken(offered: Result<i64, Refused>) -> Result<bool, BenchError> {
    match offered {
        Ok(_) => Ok(true),
        Err(refused) if refused.is_temporary() => Ok(false),
        Err(refused) => Err(refused.into()),
    }
}

impl Wire for AeronWire {
    fn send(&mut self, message: &[u8]) -> Result<bool, BenchError> {
        taken(self.publication.offer(message))
    }

    fn receive(&mut self, mut take: impl FnMut(&[u8])) -> Result<usize, BenchError> {
        Ok(self
            .subscription
            .poll(FRAGMENTS, |fragment| take(fragment.payload)))
    }
}

impl Echoer for AeronWire {
    fn echo(&mut self) -> Result<usize, BenchError> {
        let publication = &mut self.publication;
        let (mut echoed, mut fault) = (0, None);
        self.subscription.controlled_poll(FRAGMENTS, |fragment| {
            match taken(publication.offer(fragment.payload)) {
                Ok(true) => {
                    echoed += 1;
                    Action::Continue
                }
                Ok(false) => Action::Abort,
                Err(error) => {
                    fault = Some(error);
                    Action::Abort
                }
            }
        });
        fault.map_or(Ok(echoed), Err)
    }
}
