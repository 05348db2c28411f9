//! The snapshot of a typed service. Its first piece is [`MAGIC`] and the service's version, as a
//! little-endian `u16`. The other pieces together are the state, in postcard's format.
//!
//! A type's own conversions may change or refuse a value, and after a purge the snapshot is the only copy of the state.
//! The helper thread therefore loads each snapshot before any of it is written.

use std::{hint::black_box, iter};

use taranis_cluster::service::{
    cluster::prepare_snapshot,
    typed::{Job, Verdict, Work},
};

use super::{
    codec::decode_state,
    data::{Encoder, Form, Stop, hash},
    digest::clone_unless_deep,
    service::{Service, last_version},
    stack::{FOR_CHECK, FOR_LOAD, StackLimit, on_large_stack},
    types::Types,
};
use crate::cluster::{Cluster, ServiceError, Snapshot, SnapshotReader};

const MAGIC: &[u8] = b"taranis postcard 1 ";
/// It fits the shortest term.
const PIECE_LENGTH: usize = 4 << 10;

/// The pieces of the encoded state, once the helper has checked it.
struct Pieces {
    job: Option<Job<Result<Vec<u8>, ServiceError>>>,
    bytes: Vec<u8>,
    written: usize,
}

/// Begins a snapshot.
pub(super) fn take<S: Service>(
    state: &S,
    types: &Types,
    cluster: &mut Cluster<'_>,
) -> Result<Snapshot, ServiceError> {
    let clone = || -> Work<_> {
        let clone = on_large_stack(|| clone_unless_deep(state, types.is_state_shallow));
        Box::new(move |is_wanted| {
            let failed = |cause| format!("the state could not be loaded again: {cause}");
            let clone = clone?.map_err(|stop| failed(stop.to_string()))?;
            Ok(on_large_stack(|| encode_checked(clone, is_wanted))?.map_err(failed)?)
        })
    };
    let header = header(cluster.version().min(S::LAST_VERSION).max(S::VERSION));
    let pieces = Pieces {
        job: Some(prepare_snapshot(cluster, clone)?),
        bytes: Vec::new(),
        written: 0,
    };
    Ok(Snapshot::TryInPieces(Box::new(
        iter::once(Ok(header)).chain(pieces),
    )))
}

/// Returns the bytes of a state, if they decode to an equal one.
fn encode_checked<S: Service>(state: S, is_wanted: &dyn Fn() -> bool) -> Result<Vec<u8>, String> {
    let hash = |state: &S| hash(state, usize::MAX, is_wanted).map_err(|stop| stop.to_string());
    let encode = |state: S, length| {
        let mut bytes = room_for("encode", length)?;
        Encoder::encode(&state, Form::State, &mut bytes);
        Ok::<_, String>(bytes)
    };
    let before = hash(&state)?;
    let bytes = encode(state, before.length)?;
    if !is_wanted() {
        return Err(Stop::Unwanted.to_string());
    }
    // An allocation that fails in the state's own code would end the process.
    drop(black_box(room_for("decode", bytes.len())?));
    let copy: S =
        decode_state(&bytes, StackLimit::after(FOR_CHECK)).map_err(|it| it.to_string())?;
    let after = hash(&copy)?;
    if after != before {
        let changed = Verdict::Different {
            path: Types::of::<S>().first_difference([&bytes, &encode(copy, after.length)?]),
            detail: "differs after it has been encoded and decoded".to_owned(),
        };
        return Err(changed.to_string());
    }
    Ok(bytes)
}

fn room_for(purpose: &str, length: usize) -> Result<Vec<u8>, String> {
    let mut bytes = Vec::new();
    let refused =
        |_| format!("there is no memory for the {length} bytes that are needed to {purpose} it");
    bytes.try_reserve(length).map_err(refused)?;
    Ok(bytes)
}

pub(super) fn load<S: Service>(
    cluster: &mut Cluster<'_>,
    snapshot: &mut SnapshotReader<'_>,
) -> Result<S, ServiceError> {
    let first = snapshot.read(cluster)?.unwrap_or_default();
    if !(S::VERSION..=last_version::<S>()).any(|it| first == header(it)) {
        let expected = header(S::VERSION);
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
    on_large_stack(|| decode_state(&bytes, StackLimit::after(FOR_LOAD)))?
        .map_err(|error| format!("the snapshot's {error}; {advice}").into())
}

fn header(version: u16) -> Vec<u8> {
    [MAGIC, &version.to_le_bytes()].concat()
}

impl Iterator for Pieces {
    type Item = Result<Vec<u8>, ServiceError>;

    fn next(&mut self) -> Option<Self::Item> {
        match self.job.take().map(Job::wait) {
            Some(Some(Ok(bytes))) => self.bytes = bytes,
            Some(Some(Err(error))) => return Some(Err(error)),
            Some(None) => return Some(Err("one of the state's conversions has panicked".into())),
            None => {}
        }
        let piece = self.bytes[self.written..].chunks(PIECE_LENGTH).next()?;
        self.written += piece.len();
        Some(Ok(piece.to_vec()))
    }
}
