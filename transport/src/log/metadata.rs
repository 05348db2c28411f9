//! The constant fields of a log buffer's metadata, held by value and validated when a log is
//! created or attached to.

use taranis_runtime::mem::{OutOfRegion, Region};

use super::{
    frame::{FRAME_ALIGNMENT, HEADER_LENGTH, HeaderWords, Source, TYPE_DATA, halves},
    layout::{
        self, CONSTANTS, CONSTANTS_LENGTH, LOG_LENGTH_MIN, METADATA_LENGTH, PAGE_SIZE_MAX,
        PAGE_SIZE_MIN,
    },
    shape::{BadTermLength, PARTITIONS, Shape},
};
use crate::frame::limits::MAX_UDP_PAYLOAD_LENGTH;

/// The kind of a log, stored in byte 497 of the metadata.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// The log of a concurrent publication, to which many publishers append.
    Concurrent,
    /// The log of an exclusive publication, to which one publisher appends.
    Exclusive,
    /// The log of an image, into which a receiver inserts frames from the network.
    Image,
}

impl Kind {
    fn code(self) -> u8 {
        match self {
            Self::Concurrent => 0,
            Self::Exclusive => 1,
            Self::Image => 2,
        }
    }

    fn from_code(code: u8) -> Result<Self, LogError> {
        match code {
            0 => Ok(Self::Concurrent),
            1 => Ok(Self::Exclusive),
            2 => Ok(Self::Image),
            _ => Err(LogError::Kind(code)),
        }
    }

    /// Returns the minimum MTU. A publication needs room for a payload, whereas an image accepts
    /// what its peer announced.
    fn mtu_min(self) -> i32 {
        match self {
            Self::Concurrent | Self::Exclusive => HEADER_LENGTH + FRAME_ALIGNMENT,
            Self::Image => HEADER_LENGTH,
        }
    }
}

/// The constant fields of a log's metadata, which the driver writes before it announces the log
/// (02 §3.2, §3.3).
///
/// The default value exists only so that callers need not name every field. Fields that do not
/// apply to a publication or an image are 0.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "the format has eight independent flags"
)]
pub struct Constants {
    /// The kind of log.
    pub kind: Kind,
    /// The registration id of the publication, or the correlation id of the image.
    pub registration_id: i64,
    /// The session id of every frame.
    pub session_id: i32,
    /// The stream id of every frame.
    pub stream_id: i32,
    /// The id of the stream's first term.
    pub initial_term_id: i32,
    /// The maximum frame length in bytes, including the header.
    pub mtu: i32,
    /// The term length in bytes.
    pub term_length: i32,
    /// The page size of the file in bytes.
    pub page_size: i32,
    /// The publication window length in bytes, or 0 for an image.
    pub publication_window: i32,
    /// The receiver window length in bytes, or 0 for a publication.
    pub receiver_window: i32,
    /// The socket send buffer lengths: configured, OS default and OS maximum.
    pub socket_sndbuf: [i32; 3],
    /// The socket receive buffer lengths: configured, OS default and OS maximum.
    pub socket_rcvbuf: [i32; 3],
    /// The maximum number of concurrent retransmissions, or 0 for an image.
    pub max_resend: i32,
    /// The publication's entity tag: -1 if it has none, and 0 for an image.
    pub entity_tag: i64,
    /// The response correlation id: -1 if there is none, and 0 for an image. It is -2 for a
    /// prototype, a publication that only keeps a response socket open.
    pub response_correlation_id: i64,
    /// The publication's linger timeout.
    pub linger_timeout_ns: i64,
    /// How long an untethered subscriber may lag outside the window before it is detached.
    pub untethered_window_limit_timeout_ns: i64,
    /// How long a detached untethered subscriber rests before it may rejoin.
    pub untethered_resting_timeout_ns: i64,
    /// How long a detached untethered subscriber lingers before it starts resting.
    pub untethered_linger_timeout_ns: i64,
    /// Whether the stream has multicast (group) semantics.
    pub group: bool,
    /// Whether the stream is on a response channel.
    pub is_response: bool,
    /// Whether an image's subscription rejoins the stream after losing it.
    pub rejoin: bool,
    /// Whether lost data is requested again with NAKs.
    pub reliable: bool,
    /// Whether the file is sparse, so that its pages are allocated on first use.
    pub sparse: bool,
    /// Whether the end of the stream is signalled.
    pub signal_eos: bool,
    /// Whether spy subscriptions alone make the publication count as connected.
    pub spies_simulate_connection: bool,
    /// Whether subscribers are tethered, so that a slow one applies back pressure.
    pub tether: bool,
}

impl Default for Constants {
    fn default() -> Self {
        Self {
            kind: Kind::Concurrent,
            registration_id: 0,
            session_id: 0,
            stream_id: 0,
            initial_term_id: 0,
            mtu: 1408,
            term_length: 64 * 1024,
            page_size: PAGE_SIZE_MIN,
            publication_window: 0,
            receiver_window: 0,
            socket_sndbuf: [0; 3],
            socket_rcvbuf: [0; 3],
            max_resend: 0,
            entity_tag: 0,
            response_correlation_id: 0,
            linger_timeout_ns: 0,
            untethered_window_limit_timeout_ns: 0,
            untethered_resting_timeout_ns: 0,
            untethered_linger_timeout_ns: 0,
            group: false,
            is_response: false,
            rejoin: false,
            reliable: false,
            sparse: false,
            signal_eos: false,
            spies_simulate_connection: false,
            tether: false,
        }
    }
}

impl Constants {
    /// Returns the maximum payload length of one frame, in bytes.
    pub(crate) fn max_payload_length(&self) -> usize {
        (self.mtu - HEADER_LENGTH).max(0) as usize
    }

    /// Validates the term length, page size and MTU, and returns the log's `Shape`, which does its
    /// position arithmetic.
    ///
    /// # Errors
    /// [`LogError`] if one of the three is invalid. The error gives the value and its limit.
    pub(super) fn shape(&self) -> Result<Shape, LogError> {
        let shape = Shape::new(self.term_length, self.initial_term_id)?;
        if !(PAGE_SIZE_MIN..=PAGE_SIZE_MAX).contains(&self.page_size)
            || !self.page_size.cast_unsigned().is_power_of_two()
        {
            return Err(LogError::PageSize(self.page_size));
        }
        let min = self.kind.mtu_min();
        if !(min..=MAX_UDP_PAYLOAD_LENGTH).contains(&self.mtu) || self.mtu % FRAME_ALIGNMENT != 0 {
            return Err(LogError::Mtu { mtu: self.mtu, min });
        }
        Ok(shape)
    }

    pub(super) fn source(&self) -> Source {
        Source::new(self.session_id, self.stream_id)
    }

    /// Encodes the constant part of the metadata section.
    pub(super) fn encode(&self) -> [u8; CONSTANTS_LENGTH] {
        let mut section = Section([0; CONSTANTS_LENGTH]);
        section.put64(layout::REGISTRATION_ID, self.registration_id);
        section.put32(layout::INITIAL_TERM_ID, self.initial_term_id);
        section.put32(layout::DEFAULT_HEADER_LENGTH, HEADER_LENGTH);
        section.put32(layout::MTU, self.mtu);
        section.put32(layout::TERM_LENGTH, self.term_length);
        section.put32(layout::PAGE_SIZE, self.page_size);
        section.put32(layout::PUBLICATION_WINDOW, self.publication_window);
        section.put32(layout::RECEIVER_WINDOW, self.receiver_window);
        section.put32s(layout::SOCKET_SNDBUF, self.socket_sndbuf);
        section.put32s(layout::SOCKET_RCVBUF, self.socket_rcvbuf);
        section.put32(layout::MAX_RESEND, self.max_resend);
        let words = HeaderWords::new(TYPE_DATA, 0, self.initial_term_id, self.source());
        let (_, session_id) = halves(words.offset_session);
        section.put32(layout::DEFAULT_HEADER + 4, words.kind.cast_signed());
        section.put32(layout::DEFAULT_HEADER + 12, session_id);
        section.put64(layout::DEFAULT_HEADER + 16, words.stream_term.cast_signed());
        section.put64(layout::ENTITY_TAG, self.entity_tag);
        section.put64(
            layout::RESPONSE_CORRELATION_ID,
            self.response_correlation_id,
        );
        section.put64(layout::LINGER_TIMEOUT_NS, self.linger_timeout_ns);
        section.put64(
            layout::UNTETHERED_WINDOW_LIMIT_TIMEOUT_NS,
            self.untethered_window_limit_timeout_ns,
        );
        section.put64(
            layout::UNTETHERED_RESTING_TIMEOUT_NS,
            self.untethered_resting_timeout_ns,
        );
        section.put64(
            layout::UNTETHERED_LINGER_TIMEOUT_NS,
            self.untethered_linger_timeout_ns,
        );
        section.put8(layout::GROUP, self.group.into());
        section.put8(layout::IS_RESPONSE, self.is_response.into());
        section.put8(layout::REJOIN, self.rejoin.into());
        section.put8(layout::RELIABLE, self.reliable.into());
        section.put8(layout::SPARSE, self.sparse.into());
        section.put8(layout::SIGNAL_EOS, self.signal_eos.into());
        section.put8(
            layout::SPIES_SIMULATE_CONNECTION,
            self.spies_simulate_connection.into(),
        );
        section.put8(layout::TETHER, self.tether.into());
        section.put8(layout::LOG_KIND, self.kind.code());
        section.0
    }

    fn decode(bytes: [u8; CONSTANTS_LENGTH]) -> Result<Self, LogError> {
        let section = Section(bytes);
        let header_length = section.get32(layout::DEFAULT_HEADER_LENGTH);
        if header_length != HEADER_LENGTH {
            return Err(LogError::HeaderLength(header_length));
        }
        let flag = |at: usize| section.get8(at) != 0;
        Ok(Self {
            kind: Kind::from_code(section.get8(layout::LOG_KIND))?,
            registration_id: section.get64(layout::REGISTRATION_ID),
            session_id: section.get32(layout::DEFAULT_HEADER + 12),
            stream_id: section.get32(layout::DEFAULT_HEADER + 16),
            initial_term_id: section.get32(layout::INITIAL_TERM_ID),
            mtu: section.get32(layout::MTU),
            term_length: section.get32(layout::TERM_LENGTH),
            page_size: section.get32(layout::PAGE_SIZE),
            publication_window: section.get32(layout::PUBLICATION_WINDOW),
            receiver_window: section.get32(layout::RECEIVER_WINDOW),
            socket_sndbuf: section.get32s(layout::SOCKET_SNDBUF),
            socket_rcvbuf: section.get32s(layout::SOCKET_RCVBUF),
            max_resend: section.get32(layout::MAX_RESEND),
            entity_tag: section.get64(layout::ENTITY_TAG),
            response_correlation_id: section.get64(layout::RESPONSE_CORRELATION_ID),
            linger_timeout_ns: section.get64(layout::LINGER_TIMEOUT_NS),
            untethered_window_limit_timeout_ns: section
                .get64(layout::UNTETHERED_WINDOW_LIMIT_TIMEOUT_NS),
            untethered_resting_timeout_ns: section.get64(layout::UNTETHERED_RESTING_TIMEOUT_NS),
            untethered_linger_timeout_ns: section.get64(layout::UNTETHERED_LINGER_TIMEOUT_NS),
            group: flag(layout::GROUP),
            is_response: flag(layout::IS_RESPONSE),
            rejoin: flag(layout::REJOIN),
            reliable: flag(layout::RELIABLE),
            sparse: flag(layout::SPARSE),
            signal_eos: flag(layout::SIGNAL_EOS),
            spies_simulate_connection: flag(layout::SPIES_SIMULATE_CONNECTION),
            tether: flag(layout::TETHER),
        })
    }

    /// Reads and validates the constants of an existing log.
    ///
    /// # Errors
    /// [`LogError`] if the region is too short or a field is invalid. The error gives the value and
    /// its limit.
    pub(super) fn attach(region: &Region) -> Result<(Self, Shape), LogError> {
        if region.len() < LOG_LENGTH_MIN {
            return Err(LogError::Length {
                length: region.len(),
                min: LOG_LENGTH_MIN,
            });
        }
        let mut section = [0; CONSTANTS_LENGTH];
        region.read(region.len() - METADATA_LENGTH + CONSTANTS, &mut section)?;
        let constants = Self::decode(section)?;
        let shape = constants.shape()?;
        let min = PARTITIONS * constants.term_length as usize + METADATA_LENGTH;
        if region.len() < min {
            return Err(LogError::Length {
                length: region.len(),
                min,
            });
        }
        Ok((constants, shape))
    }
}

/// An error from creating or attaching to a log buffer, or from obtaining one of its handles.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum LogError {
    /// The file is too short for its terms.
    #[error("log of {length} bytes: its term length requires at least {min}")]
    Length {
        /// The actual length, in bytes.
        length: usize,
        /// The minimum length, in bytes.
        min: usize,
    },
    /// The term length is not a power of two from 64 KiB to 1 GiB.
    #[error(transparent)]
    TermLength(#[from] BadTermLength),
    /// The page size is invalid.
    #[error(
        "page size {0} in log metadata: must be a power of two from {PAGE_SIZE_MIN} to {PAGE_SIZE_MAX}"
    )]
    PageSize(i32),
    /// The MTU is invalid.
    #[error(
        "MTU {mtu} in log metadata: must be a multiple of 32 from {min} to {MAX_UDP_PAYLOAD_LENGTH}"
    )]
    Mtu {
        /// The MTU in the metadata.
        mtu: i32,
        /// The minimum MTU for this kind of log.
        min: i32,
    },
    /// The frame header length is not the supported one.
    #[error("header length {0} in log metadata: must be {HEADER_LENGTH}")]
    HeaderLength(i32),
    /// The log kind is unknown.
    #[error("log kind {0} in log metadata: must be 0 (concurrent), 1 (exclusive) or 2 (image)")]
    Kind(u8),
    /// A publication's tail contradicts the active term count.
    #[error(
        "raw tail {raw_tail:#x} in log metadata: with an active term count of {active_term_count} its term id must be {term_id} and its offset a multiple of 32 within the term"
    )]
    Tail {
        /// The raw tail of the active partition.
        raw_tail: i64,
        /// The active term count.
        active_term_count: i32,
        /// The term id that the count implies.
        term_id: i32,
    },
    /// A position is outside the stream's range or is not frame-aligned.
    #[error("position {position}: must be a multiple of 32 from 0 to {max}")]
    Position {
        /// The requested position.
        position: i64,
        /// The stream's maximum position.
        max: i64,
    },
    /// The requested handle, such as an appender or an inserter, does not exist for this kind of
    /// log.
    #[error("a log of kind {kind:?} has no {handle}")]
    WrongKind {
        /// The name of the requested handle.
        handle: &'static str,
        /// The kind of the log.
        kind: Kind,
    },
    /// The handle exists only once per attached log, and has already been taken.
    #[error("the {0} was already taken: a log has only one")]
    HandedOut(&'static str),
    /// An offset lies outside the memory region.
    #[error(transparent)]
    OutOfRegion(#[from] OutOfRegion),
}

/// The constant part of a metadata section, addressed by offsets from the section's start.
struct Section([u8; CONSTANTS_LENGTH]);

impl Section {
    fn put8(&mut self, at: usize, value: u8) {
        self.0[at - CONSTANTS] = value;
    }

    fn put32(&mut self, at: usize, value: i32) {
        self.put(at, value.to_le_bytes());
    }

    fn put32s(&mut self, at: usize, values: [i32; 3]) {
        for (index, value) in values.into_iter().enumerate() {
            self.put32(at + 4 * index, value);
        }
    }

    fn put64(&mut self, at: usize, value: i64) {
        self.put(at, value.to_le_bytes());
    }

    fn get8(&self, at: usize) -> u8 {
        self.0[at - CONSTANTS]
    }

    fn get32(&self, at: usize) -> i32 {
        i32::from_le_bytes(self.get(at))
    }

    fn get32s(&self, at: usize) -> [i32; 3] {
        [self.get32(at), self.get32(at + 4), self.get32(at + 8)]
    }

    fn get64(&self, at: usize) -> i64 {
        i64::from_le_bytes(self.get(at))
    }

    fn put<const N: usize>(&mut self, at: usize, bytes: [u8; N]) {
        self.0[at - CONSTANTS..][..N].copy_from_slice(&bytes);
    }

    fn get<const N: usize>(&self, at: usize) -> [u8; N] {
        let mut bytes = [0; N];
        bytes.copy_from_slice(&self.0[at - CONSTANTS..][..N]);
        bytes
    }
}
