//! The binding of a stream to the peer at its other end (spec 03 §11.5).

/// The number that stands for a peer's name for as long as the driver runs. All keys of one name
/// have the same id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PeerId(pub(super) usize);

/// The only peer with which a stream exchanges sealed frames, once that peer is known.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Binding(pub(crate) Option<PeerId>);

impl Binding {
    /// Returns whether the stream is unbound, or bound to `peer`.
    pub(crate) fn allows(self, peer: PeerId) -> bool {
        self.0.is_none_or(|bound| bound == peer)
    }

    /// Returns whether a frame from `peer` is accepted. The first peer binds the stream.
    pub(crate) fn admit(&mut self, peer: PeerId) -> bool {
        *self.0.get_or_insert(peer) == peer
    }
}
