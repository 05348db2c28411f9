//! The snapshot of a typed service. Its first piece is [`MAGIC`] and the service's version, as a
//! little-endian `u16`. The other pieces together are the state, in postcard's format.

use std::{iter, mem, rc::Rc, sync::mpsc::Sender};

use corosensei::CoroutineResult::{Return, Yield};
use postcard::{Error, ser_flavors::Flavor};

use super::{
    CodecError, decode_any, digest, encode,
    service::Service,
    steps::{Pause, Steps},
};
use crate::cluster::{Cluster, ServiceError, Snapshot, SnapshotReader};

const MAGIC: &[u8] = b"taranis postcard 1 ";
const STATE: &str = "a state of this service";
/// It fits the shortest term, and takes microseconds to fill.
const PIECE_LENGTH: usize = 4 << 10;

/// Writes and hashes a clone of the state, at about the same pace.
struct Pieces<S: 'static> {
    writer: Option<Walk<Vec<u8>, (), S>>,
    hasher: Option<Walk<(), u64, S>>,
    /// The clone, once both have ended. The container frees it on a helper thread.
    walked: Option<S>,
    digest: Sender<u64>,
}

/// A walk over the clone. The one that ends last returns the clone too.
type Walk<T, R, S> = Steps<T, (postcard::Result<R>, Option<S>)>;

/// Cuts postcard's output into pieces.
struct Cutter<'a> {
    piece: Vec<u8>,
    pause: Pause<'a, Vec<u8>>,
}

/// Begins a snapshot. `digest` receives the state's hash before the snapshot is complete.
pub(super) fn take<S: Service>(state: &S, digest: Sender<u64>) -> Result<Snapshot, ServiceError> {
    ensure_readable(state)?;
    let written = Rc::new(state.clone());
    let hashed = Rc::clone(&written);
    let write = move |pause: Pause<'_, _>| {
        let piece = Vec::with_capacity(PIECE_LENGTH);
        let result = postcard::serialize_with_flavor(&*written, Cutter { piece, pause });
        (result, Rc::into_inner(written))
    };
    let hash = move |pause: Pause<'_, _>| {
        let result = digest::in_steps(&*hashed, PIECE_LENGTH, pause);
        (result, Rc::into_inner(hashed))
    };
    let pieces = Pieces {
        writer: Some(Steps::new(write)?),
        hasher: Some(Steps::new(hash)?),
        walked: None,
        digest,
    };
    let pieces = pieces.map(|piece| Ok(piece.map_err(CodecError::writing::<S>)?));
    Ok(Snapshot::TryInPieces(Box::new(
        iter::once(Ok(header::<S>())).chain(pieces),
    )))
}

pub(super) fn load<S: Service>(
    cluster: &mut Cluster<'_>,
    snapshot: &mut SnapshotReader<'_>,
) -> Result<S, ServiceError> {
    let (first, expected) = (snapshot.read(cluster)?.unwrap_or_default(), header::<S>());
    if first != expected {
        let first = &first[..first.len().min(expected.len())];
        return Err(format!(
            "the snapshot begins with `{}`; expected `{}`, as a typed service of version {} writes it",
            first.escape_ascii(),
            expected.escape_ascii(),
            S::VERSION
        )
        .into());
    }
    let mut bytes = Vec::new();
    while let Some(piece) = snapshot.read(cluster)? {
        bytes.extend_from_slice(piece);
    }
    let advice =
        "if the state's type has changed, restore it, and add the new one with Typed::then";
    decode_any(&bytes, STATE).map_err(|error| format!("the snapshot's {error}; {advice}").into())
}

fn header<S: Service>() -> Vec<u8> {
    [MAGIC, &S::VERSION.to_le_bytes()].concat()
}

/// Reads a small state back at once. Postcard writes some types that it cannot read, and after a purge the
/// snapshot would be the only copy.
fn ensure_readable<S: Service>(state: &S) -> Result<(), ServiceError> {
    match digest::of_small(state) {
        Some(before)
            if digest::of_small(&decode_any::<S>(&encode(state)?, STATE)?) != Some(before) =>
        {
            Err("the state differs after it has been encoded and decoded".into())
        }
        _ => Ok(()),
    }
}

impl<S> Pieces<S> {
    fn hash_some(&mut self) -> postcard::Result<()> {
        if let Some(Return((hashed, state))) = self.hasher.as_mut().map(Steps::resume) {
            (self.hasher, self.walked) = (None, state);
            // The service has dropped the receiver if it has no more use for the hash.
            _ = self.digest.send(hashed?);
        }
        Ok(())
    }

    fn write_some(&mut self) -> postcard::Result<Option<Vec<u8>>> {
        self.hash_some()?;
        match self.writer.as_mut().map(Steps::resume) {
            Some(Yield(piece)) => return Ok(Some(piece)),
            Some(Return((written, state))) => {
                (self.writer, self.walked) = (None, state);
                written?;
            }
            None => {}
        }
        while self.hasher.is_some() {
            self.hash_some()?;
        }
        Ok(None)
    }
}

impl<S> Iterator for Pieces<S> {
    type Item = postcard::Result<Vec<u8>>;

    fn next(&mut self) -> Option<Self::Item> {
        self.write_some().transpose()
    }
}

impl Cutter<'_> {
    #[cold]
    fn cut(&mut self) -> postcard::Result<()> {
        let piece = mem::replace(&mut self.piece, Vec::with_capacity(PIECE_LENGTH));
        (self.pause)(piece)
            .then_some(())
            .ok_or(Error::SerializeBufferFull)
    }
}

impl Flavor for Cutter<'_> {
    type Output = ();

    #[inline]
    fn try_push(&mut self, byte: u8) -> postcard::Result<()> {
        self.try_extend(&[byte])
    }

    #[inline]
    fn try_extend(&mut self, mut bytes: &[u8]) -> postcard::Result<()> {
        while let Some((first, rest)) = bytes.split_at_checked(PIECE_LENGTH - self.piece.len()) {
            self.piece.extend_from_slice(first);
            self.cut()?;
            bytes = rest;
        }
        self.piece.extend_from_slice(bytes);
        Ok(())
    }

    fn finalize(mut self) -> postcard::Result<()> {
        if self.piece.is_empty() {
            Ok(())
        } else {
            self.cut()
        }
    }
}
