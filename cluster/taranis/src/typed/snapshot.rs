//! The snapshot of a typed service. Its first piece is [`MAGIC`] and the service's version, as a
//! little-endian `u16`. The other pieces together are the state, in postcard's format. An empty last
//! piece, which every release ignores, stands for [`Signs::Lost`].
//!
//! Postcard writes some values that it cannot read, and after a purge the snapshot is the only copy of the state.
//! The helper thread therefore loads each snapshot before any of it is written.

use std::{hint::black_box, iter, mem, sync::mpsc::Sender};

use taranis_cluster::__private::{Job, Verdict, Work, prepare_snapshot};

use super::{
    CodecError,
    codec::decode_state,
    digest::clone_unless_deep,
    hasher::{Hash, survey},
    places::Places,
    service::{Service, last_version},
    stack::{FOR_CHECK, FOR_LOAD, StackLimit, on_large_stack},
    types::{Root, Types},
    zeros::{self, Signs, Zeros},
};
use crate::cluster::{Cluster, ServiceError, Snapshot, SnapshotReader};

const MAGIC: &[u8] = b"taranis postcard 1 ";
/// It fits the shortest term.
const PIECE_LENGTH: usize = 4 << 10;

/// An encoded state that has passed its check.
#[derive(Default)]
struct Checked {
    bytes: Vec<u8>,
    /// Whether the empty piece follows.
    has_lost_signs: bool,
}

/// The pieces of the encoded state, once the helper has checked it.
struct Pieces {
    job: Option<Job<Result<Checked, ServiceError>>>,
    checked: Checked,
    written: usize,
}

/// Begins a snapshot. `digest` receives the state's first hash before the snapshot is complete.
pub(super) fn take<S: Service>(
    (state, signs): (&S, Signs),
    types: &Types,
    cluster: &mut Cluster<'_>,
    digest: Sender<u64>,
) -> Result<Snapshot, ServiceError> {
    let problems = types.problems_of(Root::State).map(|it| format!(". {it}"));
    let problems: String = problems.collect();
    let clone = || -> Work<_> {
        let clone = on_large_stack(|| clone_unless_deep(state, types.is_state_shallow));
        Box::new(move |is_wanted| {
            let failed = |cause| format!("the state could not be loaded again: {cause}{problems}");
            let clone = clone?.map_err(failed)?;
            let encoded = on_large_stack(|| encode_checked(clone, signs, &digest, is_wanted))?;
            Ok(encoded.map_err(failed)?)
        })
    };
    let header = header(cluster.version().min(S::LAST_VERSION).max(S::VERSION));
    let pieces = Pieces {
        job: Some(prepare_snapshot(cluster, clone)?),
        checked: Checked::default(),
        written: 0,
    };
    Ok(Snapshot::TryInPieces(Box::new(
        iter::once(Ok(header)).chain(pieces),
    )))
}

/// Returns the bytes of a state, if they decode to an equal one.
fn encode_checked<S: Service>(
    state: S,
    signs: Signs,
    digest: &Sender<u64>,
    is_wanted: &dyn Fn() -> bool,
) -> Result<Checked, String> {
    let walk = |state: &S, hash| {
        let mut places = Places::default();
        match survey(state, hash, usize::MAX, is_wanted, Some(&mut places)) {
            Ok((hashed, zeros)) => Ok((hashed, zeros, places)),
            Err(stop) => Err(places.explain(&stop)),
        }
    };
    // The first hash would miss a change in the order of most lists.
    let (before, zeros, places) = walk(&state, Hash::WholeState)?;
    if signs.hash_as_released(zeros) {
        let first = survey(&state, Hash::First, usize::MAX, is_wanted, None);
        // The service has dropped the receiver if it has no more use for the hash.
        _ = digest.send(first.map_err(|stop| stop.to_string())?.0.value);
    }
    let bytes = postcard::to_extend(&state, room_for("encode", before.length)?);
    let bytes = bytes.map_err(|error| CodecError::writing::<S>(error).to_string())?;
    drop(state);
    if !is_wanted() {
        return Err("the snapshot is abandoned".to_owned());
    }
    // An allocation that fails in the state's own code would end the process.
    drop(black_box(room_for("decode", bytes.len())?));
    let copy: S =
        decode_state(&bytes, StackLimit::after(FOR_CHECK)).map_err(|it| it.to_string())?;
    let (after, _, places_after) = walk(&copy, Hash::WholeState)?;
    if after != before {
        let changed = Verdict::Different {
            path: places.first_difference(&places_after),
            detail: "differs after it has been encoded and decoded".to_owned(),
        };
        return Err(changed.to_string());
    }
    if let Some(path) = places.negative_zero() {
        zeros::note_negative(&path);
    }
    Ok(Checked {
        bytes,
        has_lost_signs: signs == Signs::Lost && zeros != Zeros::None,
    })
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
) -> Result<(S, Signs), ServiceError> {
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
    let (mut bytes, mut has_lost_signs) = (Vec::new(), false);
    while let Some(piece) = snapshot.read(cluster)? {
        bytes.extend_from_slice(piece);
        has_lost_signs = piece.is_empty();
    }
    let signs = match has_lost_signs || zeros::may_have_negative(&bytes) {
        true => Signs::Lost,
        false => Signs::Kept,
    };
    let advice =
        "if the state's type has changed, restore it, and add the new one with Typed::then";
    on_large_stack(|| decode_state(&bytes, StackLimit::after(FOR_LOAD)))?
        .map(|state| (state, signs))
        .map_err(|error| format!("the snapshot's {error}; {advice}").into())
}

fn header(version: u16) -> Vec<u8> {
    [MAGIC, &version.to_le_bytes()].concat()
}

impl Iterator for Pieces {
    type Item = Result<Vec<u8>, ServiceError>;

    fn next(&mut self) -> Option<Self::Item> {
        match self.job.take().map(Job::wait) {
            Some(Some(Ok(checked))) => self.checked = checked,
            Some(Some(Err(error))) => return Some(Err(error)),
            Some(None) => return Some(Err("the state's Serialize has panicked".into())),
            None => {}
        }
        let Some(piece) = self.checked.bytes[self.written..]
            .chunks(PIECE_LENGTH)
            .next()
        else {
            return mem::take(&mut self.checked.has_lost_signs).then(|| Ok(Vec::new()));
        };
        self.written += piece.len();
        Some(Ok(piece.to_vec()))
    }
}
