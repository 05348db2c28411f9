//! The publisher of recording events (06 §2.5). A slow or absent subscriber never delays a
//! recording.

use taranis_runtime::sbe::Message;
use taranis_transport::client::ExclusivePublication;

/// Offers of one event: the first may find its term full.
const OFFERS: usize = 3;

/// The stream of recording events.
#[derive(Debug)]
pub(super) struct Events {
    publication: ExclusivePublication,
    /// As long as the longest event so far.
    buffer: Vec<u8>,
}

impl Events {
    pub(super) fn new(publication: ExclusivePublication) -> Self {
        Self {
            publication,
            buffer: Vec::new(),
        }
    }

    /// Whether the event was taken.
    pub(super) fn publish(&mut self, event: &impl Message) -> bool {
        self.buffer.resize(event.encoded_len(), 0);
        self.publication.is_connected()
            && event.encode(&mut self.buffer).is_ok()
            && (0..OFFERS).any(|_| self.publication.offer(&self.buffer).is_ok())
    }
}
