//! The snapshot of a typed service. Its first piece is [`MAGIC`] and the service's version, as a
//! little-endian `u16`. After the log's mark for budgets, its `DIGEST_VERSION` and the state's hash follow. The other
//! pieces together are the state, in postcard's format.
//!
//! A type's own conversions may change or refuse a value, and after a purge the snapshot is the only copy of the state.
//! The helper thread therefore loads each snapshot before any of it is written. Another build may have other
//! collections, so a load compares its result with what was stored.

use std::hint::black_box;

use taranis_cluster::service::typed::{Job, Verdict, Work, coding, prepare_snapshot};

use super::{
    codec::decode_state,
    data::{Encoder, Form, Stop, hash, hash_checked},
    digest::clone_unless_deep,
    service::{Service, last_version},
    stack::{FOR_CHECK, FOR_LOAD, StackLimit, on_large_stack},
    types::Types,
};
use crate::cluster::{Cluster, ServiceError, Snapshot, SnapshotReader};

const MAGIC: &[u8] = b"taranis postcard 1 ";
/// It fits the shortest term.
const PIECE_LENGTH: usize = 4 << 10;

/// The bytes of a state, and its hash.
type Encoded = (Vec<u8>, u64);

/// The pieces of the encoded state, once the helper has checked it.
struct Pieces {
    job: Option<Job<Result<Encoded, ServiceError>>>,
    header: Vec<u8>,
    has_hash: bool,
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
    let (mut header, has_hash) = (
        header(cluster.version().min(S::LAST_VERSION).max(S::VERSION)),
        coding(cluster).has_budgets,
    );
    if has_hash {
        header.extend(S::DIGEST_VERSION.to_le_bytes());
    }
    Ok(Snapshot::TryInPieces(Box::new(Pieces {
        job: Some(prepare_snapshot(cluster, clone)?),
        header,
        has_hash,
        bytes: Vec::new(),
        written: 0,
    })))
}

/// Returns the bytes and the hash of a state, if they decode to an equal one.
fn encode_checked<S: Service>(state: S, is_wanted: &dyn Fn() -> bool) -> Result<Encoded, String> {
    let hash = |state: &S| hash(state, usize::MAX, is_wanted).map_err(|stop| stop.to_string());
    let encode = |state: S, length| {
        let mut bytes = room_for("encode", length)?;
        Encoder::encode(&state, Form::State, &mut bytes);
        Ok::<_, String>(bytes)
    };
    let before = hash_checked(&state, is_wanted).map_err(|stop| stop.to_string())?;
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
    Ok((bytes, before.value))
}

fn room_for(purpose: &str, length: usize) -> Result<Vec<u8>, String> {
    let mut bytes = Vec::new();
    let refused =
        |_| format!("there is no memory for the {length} bytes that are needed to {purpose} it");
    bytes.try_reserve(length).map_err(refused)?;
    Ok(bytes)
}

pub(super) fn load<S: Service>(
    types: &Types,
    cluster: &mut Cluster<'_>,
    snapshot: &mut SnapshotReader<'_>,
) -> Result<S, ServiceError> {
    let first = snapshot.read(cluster)?.unwrap_or_default();
    let Some(rest) =
        (S::VERSION..=last_version::<S>()).find_map(|it| first.strip_prefix(&*header(it)))
    else {
        let expected = header(S::VERSION);
        let first = &first[..first.len().min(expected.len())];
        return Err(format!(
            "the snapshot begins with `{}`; expected `{}`, as a typed service of version {} writes it",
            first.escape_ascii(),
            expected.escape_ascii(),
            S::VERSION
        )
        .into());
    };
    let stored_hash = rest.strip_prefix(&S::DIGEST_VERSION.to_le_bytes());
    let stored_hash = stored_hash
        .and_then(|it| it.try_into().ok())
        .map(u64::from_le_bytes);
    let mut bytes = Vec::new();
    while let Some(piece) = snapshot.read(cluster)? {
        bytes.extend_from_slice(piece);
    }
    let advice =
        "if the state's type has changed, restore it, and add the new one with Typed::then";
    let is_exact = coding(cluster).is_exact;
    let loaded = on_large_stack(|| {
        let state =
            decode_state(&bytes, StackLimit::after(FOR_LOAD)).map_err(|it| it.to_string())?;
        check_loaded(&state, types, &bytes, stored_hash, is_exact).map(|()| state)
    });
    loaded?.map_err(|error| format!("the snapshot's {error}; {advice}").into())
}

/// Fails if a state is not the one with these bytes and this hash. Before the exact coding, a text may have had
/// another form.
fn check_loaded<S: Service>(
    state: &S,
    types: &Types,
    stored: &[u8],
    stored_hash: Option<u64>,
    is_exact: bool,
) -> Result<(), String> {
    let Ok(own) = hash(state, usize::MAX, &|| true) else {
        // It is too deep for this build to encode.
        return Ok(());
    };
    if stored_hash == Some(own.value) {
        return Ok(());
    }
    let mut bytes = room_for("compare", own.length)?;
    let states = [stored, Encoder::encode(state, Form::State, &mut bytes)];
    if types.differ(states, is_exact) {
        return Err(format!(
            "`{}` has lost, changed or moved values in this build",
            types.first_difference(states)
        ));
    }
    match stored_hash {
        Some(_) => Err("state has another digest in this build, as after an exchange of a list and a hash table. Raise \
                        DIGEST_VERSION if the values and their order are the same".to_owned()),
        None => Ok(()),
    }
}

fn header(version: u16) -> Vec<u8> {
    [MAGIC, &version.to_le_bytes()].concat()
}

impl Iterator for Pieces {
    type Item = Result<Vec<u8>, ServiceError>;

    fn next(&mut self) -> Option<Self::Item> {
        match self.job.take().map(Job::wait) {
            Some(Some(Ok((bytes, hash)))) => {
                self.bytes = bytes;
                if self.has_hash {
                    self.header.extend(hash.to_le_bytes());
                }
                return Some(Ok(std::mem::take(&mut self.header)));
            }
            Some(Some(Err(error))) => return Some(Err(error)),
            Some(None) => return Some(Err("one of the state's conversions has panicked".into())),
            None => {}
        }
        let piece = self.bytes[self.written..].chunks(PIECE_LENGTH).next()?;
        self.written += piece.len();
        Some(Ok(piece.to_vec()))
    }
}
