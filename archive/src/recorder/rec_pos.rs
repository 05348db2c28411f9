//! The recording position (`rec-pos`) counter of an active recording: its key, its label, and the
//! type that reads it (06 §11).
//!
//! ```text
//!   key   0 recording id   8 session id   12 length n of the source identity, at most 88
//!         16 source identity   16 + n archive id
//! ```

use taranis_runtime::mem::counters::{Counter, CountersReader, MAX_LABEL_LEN, ReadableCounter};
use taranis_transport::{
    client::{self, Aeron, Pending},
    counters::type_id::RECORDING_POSITION,
};

use super::Recorded;
use crate::{catalog::StoredRecording, error::Refusal};

/// The maximum length of the source identity in a key.
pub(crate) const SOURCE_IDENTITY_LENGTH_MAX: usize = KEY_LENGTH_MAX - SOURCE_IDENTITY_AT - 8;

const KEY_LENGTH_MAX: usize = 112;
const SESSION_ID_AT: usize = 8;
const SOURCE_IDENTITY_LENGTH_AT: usize = 12;
const SOURCE_IDENTITY_AT: usize = 16;

/// The fields in the key of a `rec-pos` counter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecPosKey {
    /// The recording id.
    pub recording_id: i64,
    /// The session id of the recorded publication.
    pub session_id: i32,
    /// The source identity of the image, truncated to [`SOURCE_IDENTITY_LENGTH_MAX`] bytes.
    pub(crate) source_identity: String,
    /// The archive id.
    pub archive_id: i64,
}

impl RecPosKey {
    /// Encodes the key.
    fn encode(&self) -> Vec<u8> {
        let source = self.source_identity.as_bytes();
        let source = &source[..source.len().min(SOURCE_IDENTITY_LENGTH_MAX)];
        let mut key = Vec::with_capacity(KEY_LENGTH_MAX);
        key.extend(self.recording_id.to_le_bytes());
        key.extend(self.session_id.to_le_bytes());
        // The length is at most 88, so the cast cannot truncate.
        key.extend((source.len() as i32).to_le_bytes());
        key.extend(source);
        key.extend(self.archive_id.to_le_bytes());
        key
    }

    /// Decodes a key, or returns `None` if it is malformed.
    pub fn decode(key: &[u8]) -> Option<Self> {
        let recording_id = i64::from_le_bytes(*key.first_chunk()?);
        let session_id = i32::from_le_bytes(*key.get(SESSION_ID_AT..)?.first_chunk()?);
        let length = key.get(SOURCE_IDENTITY_LENGTH_AT..)?.first_chunk()?;
        let length = usize::try_from(i32::from_le_bytes(*length)).ok()?;
        if length > SOURCE_IDENTITY_LENGTH_MAX {
            return None;
        }
        let (source, rest) = key.get(SOURCE_IDENTITY_AT..)?.split_at_checked(length)?;
        Some(Self {
            recording_id,
            session_id,
            source_identity: str::from_utf8(source).ok()?.to_owned(),
            archive_id: i64::from_le_bytes(*rest.first_chunk()?),
        })
    }

    /// Returns the counter's label. The channel is truncated if the label would be too long.
    fn label(&self, stream_id: i32, stripped_channel: &str) -> String {
        let before = format!(
            "rec-pos: {} {} {stream_id} ",
            self.recording_id, self.session_id
        );
        let after = format!(" - archiveId={}", self.archive_id);
        let room = MAX_LABEL_LEN.saturating_sub(before.len() + after.len());
        let mut channel = stripped_channel;
        while channel.len() > room {
            let mut characters = channel.chars();
            characters.next_back();
            channel = characters.as_str();
        }
        [before.as_str(), channel, &after].concat()
    }
}

/// Asks the driver for the `rec-pos` counter of a recording.
pub(crate) fn add_rec_pos(
    stored: StoredRecording<'_>,
    archive_id: i64,
    aeron: &Aeron,
) -> Result<Pending<client::Counter>, Refusal> {
    let recording = stored.recording();
    let key = RecPosKey {
        recording_id: recording.id,
        session_id: recording.session_id,
        source_identity: recording.source_identity.clone(),
        archive_id,
    };
    let label = key.label(recording.stream_id, &recording.stripped_channel);
    Ok(aeron.async_add_counter(RECORDING_POSITION, &key.encode(), &label)?)
}

/// A reader of a recording's `rec-pos` counter. It is the only way to obtain a `Recorded`
/// position from a counter.
///
/// ```compile_fail,E0451
/// # fn forge(counter: taranis_runtime::mem::counters::ReadableCounter) {
/// let forged = taranis_archive::recorder::RecPos { counter };
/// # }
/// ```
#[derive(Debug)]
pub struct RecPos {
    counter: ReadableCounter,
}

impl RecPos {
    /// Finds the counter of an active recording by archive id and recording id.
    pub fn find(counters: &CountersReader, archive_id: i64, recording_id: i64) -> Option<Self> {
        let is_it =
            |key: &RecPosKey| key.recording_id == recording_id && key.archive_id == archive_id;
        Self::find_where(counters, is_it).map(|(_, found)| found)
    }

    /// Finds an archive's active recording of a publication by its session id. Returns the
    /// recording id and the counter.
    pub fn find_by_session(
        counters: &CountersReader,
        archive_id: i64,
        session_id: i32,
    ) -> Option<(i64, Self)> {
        let is_it = |key: &RecPosKey| key.session_id == session_id && key.archive_id == archive_id;
        let (key, found) = Self::find_where(counters, is_it)?;
        Some((key.recording_id, found))
    }

    /// Returns whether any `rec-pos` counter exists for this archive id.
    pub(crate) fn is_any_of(counters: &CountersReader, archive_id: i64) -> bool {
        Self::find_where(counters, |key| key.archive_id == archive_id).is_some()
    }

    /// Returns the recorded position, or `None` once the recording has stopped.
    #[inline]
    pub fn recorded(&self) -> Option<Recorded> {
        self.counter.get_if_alive().map(Recorded::completed)
    }

    /// Returns the counter's id.
    pub fn counter_id(&self) -> i32 {
        self.counter.id()
    }

    fn find_where(
        counters: &CountersReader,
        is_it: impl Fn(&RecPosKey) -> bool,
    ) -> Option<(RecPosKey, Self)> {
        let key_of = |counter: Counter<'_>| {
            let is_rec_pos = counter.type_id() == RECORDING_POSITION;
            is_rec_pos
                .then(|| RecPosKey::decode(&counter.key()))
                .flatten()
        };
        let found = counters.iter().find_map(|counter| {
            let id = counter.id();
            key_of(counter).filter(|key| is_it(key)).map(|_| id)
        })?;
        let counter = counters.readable(found)?;
        // Skip a counter that is still being allocated. The driver stores the registration id last,
        // and a reader created before then would take that change to mean that the counter was
        // freed.
        if counter.registration_id() == 0 {
            return None;
        }
        // Check the key again, because the counter id may have been reassigned since the search.
        // From here on, `counter` itself detects any reuse.
        let key = key_of(counters.get(found)?).filter(|key| is_it(key))?;
        Some((key, Self { counter }))
    }
}

#[cfg(test)]
mod tests {
    use taranis_runtime::mem::{
        Region,
        counters::{CountersManager, METADATA_RECORD_LEN, VALUE_RECORD_LEN},
    };

    use super::*;

    fn key() -> RecPosKey {
        RecPosKey {
            recording_id: 7,
            session_id: -5,
            source_identity: "aeron:ipc".to_owned(),
            archive_id: 42,
        }
    }

    /// Keys have Aeron's layout, and long source identities are truncated (06 §11).
    #[test]
    fn keys_round_trip_and_long_source_identities_are_truncated() {
        let bytes = key().encode();
        assert_eq!(bytes.len(), 16 + 9 + 8);
        assert_eq!(bytes[8..16], [0xFB, 0xFF, 0xFF, 0xFF, 9, 0, 0, 0]);
        assert_eq!(RecPosKey::decode(&bytes), Some(key()));
        let long = RecPosKey {
            source_identity: "x".repeat(200),
            ..key()
        };
        assert_eq!(long.encode().len(), KEY_LENGTH_MAX);
        let mut wrong = bytes.clone();
        wrong[12] = 89;
        assert_eq!(RecPosKey::decode(&wrong), None);
        for length in 0..bytes.len() {
            assert_eq!(RecPosKey::decode(&bytes[..length]), None);
        }
    }

    /// Labels have Aeron's format and respect the maximum length (06 §11).
    #[test]
    fn labels_fit() {
        let label = key().label(1001, "aeron:ipc");
        assert_eq!(label, "rec-pos: 7 -5 1001 aeron:ipc - archiveId=42");
        let long = key().label(1001, &"c".repeat(500));
        assert_eq!(long.len(), 380);
        assert!(long.ends_with("c - archiveId=42"));
    }

    #[test]
    fn the_reader_finds_its_counter_and_loses_it_when_it_is_freed() {
        let values = Region::heap(64 * VALUE_RECORD_LEN);
        let metadata = Region::heap(64 * METADATA_RECORD_LEN);
        let mut manager = CountersManager::new(values, metadata, 0).unwrap();
        let other = RecPosKey {
            archive_id: 43,
            ..key()
        };
        let counters = manager.reader();
        for (registration_id, each) in [(11, &other), (12, &key())] {
            let label = each.label(1, "aeron:ipc");
            let id = manager.allocate(0, RECORDING_POSITION, &each.encode(), &label);
            assert!(RecPos::find(&counters, 42, 7).is_none(), "not registered");
            manager
                .set_registration_id(id.unwrap(), registration_id)
                .unwrap();
        }
        assert!(RecPos::find(&counters, 42, 8).is_none());
        let reader = RecPos::find(&counters, 42, 7).unwrap();
        let id = reader.counter_id();
        manager.atomic(id).unwrap().set(640);
        assert_eq!(reader.recorded().map(Recorded::position), Some(640));
        let (recording_id, same) = RecPos::find_by_session(&counters, 42, -5).unwrap();
        assert_eq!((recording_id, same.counter_id()), (7, id));
        manager.free(0, id).unwrap();
        assert_eq!(reader.recorded(), None);
    }
}
