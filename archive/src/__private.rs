//! Items for the other crates of Taranis. They are not part of the API, and may change at any time.

use crate::{catalog::Catalog, client::Connect};

/// Returns whether the bytes of a catalog file say that a recording is completely on disk.
pub fn is_sealed(catalog: &[u8], recording_id: i64) -> bool {
    Catalog::decode(catalog, None).is_ok_and(|catalog| {
        let recording = catalog.get(recording_id);
        recording.is_some_and(|it| catalog.is_sealed(it))
    })
}

/// Makes a connection over IPC wait while several archives read its requests.
pub fn with_sole_archive(connect: Connect) -> Connect {
    connect.with_sole_archive()
}
