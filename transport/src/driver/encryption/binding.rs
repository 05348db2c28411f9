//! The binding of a stream to the peer at its other end (spec 03 §11.5).

use super::wire::Index;

/// The number that stands for a peer's name for as long as the driver runs. All keys of one name
/// have the same id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PeerId(pub(super) usize);

/// The sender of a sealed frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Peer {
    pub(super) id: PeerId,
    /// The tag of the route on which a multicast sender is answered.
    pub(super) tag: Index,
}

#[cfg(test)]
impl Peer {
    pub(crate) const SAMPLE: Self = Self {
        id: PeerId(1),
        tag: Index::NONE,
    };
}

/// The only peer with which a stream exchanges sealed frames, once that peer is known.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Binding(pub(crate) Option<Peer>);

impl Binding {
    /// Returns whether the stream is unbound, or bound to the name `id`.
    pub(super) fn allows(self, id: PeerId) -> bool {
        self.0.is_none_or(|bound| bound.id == id)
    }

    /// Returns whether a frame from `peer` is accepted. The first peer's name binds the stream.
    pub(crate) fn admit(&mut self, peer: Peer) -> bool {
        let is_allowed = self.allows(peer.id);
        if is_allowed {
            self.0 = Some(peer);
        }
        is_allowed
    }
}
