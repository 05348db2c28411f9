//! The publisher of recording events (06 §2.5). A slow or absent subscriber never delays a
//! recording.

use taranis_runtime::sbe::Message;
use taranis_transport::client::ExclusivePublication;

/// The number of times an event is offered. The first offer may fail on a term rotation.
const OFFERS: usize = 3;

/// The publisher of the recording events stream.
#[derive(Debug)]
pub(crate) struct Events {
    publication: ExclusivePublication,
    /// The encoding buffer, which grows to the longest event so far.
    buffer: Vec<u8>,
}

impl Events {
    pub(crate) fn new(publication: ExclusivePublication) -> Self {
        Self {
            publication,
            buffer: Vec::new(),
        }
    }

    pub(super) fn is_connected(&self) -> bool {
        self.publication.is_connected()
    }

    /// Offers an event, and returns whether the publication accepted it.
    pub(super) fn publish(&mut self, event: &impl Message) -> bool {
        self.buffer.resize(event.encoded_len(), 0);
        self.is_connected()
            && event.encode(&mut self.buffer).is_ok()
            && (0..OFFERS).any(|_| self.publication.offer(&self.buffer).is_ok())
    }
}
