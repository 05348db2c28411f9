//! The codec for the session header, which precedes every application message (08 §1.3).

use taranis_runtime::sbe::{
    self, Acting, Decode, Encode, Malformed, Message, Reader, Schema, TooSmall, Writer,
};

use super::CLUSTER;

sbe::messages! {
    schema CLUSTER;

    /// The header before each application message in ingress, egress, the log, the services'
    /// control stream and snapshots (08 §1.3). `timestamp` is cluster time, and is ignored on
    /// ingress. On the control stream, `cluster_session_id` holds the id of the sending service.
    SessionMessageHeader = 1, block 24 {
        leadership_term_id: i64,
        cluster_session_id: i64,
        timestamp: i64,
    }
}

/// A [`SessionMessageHeader`] followed by the application message, which extends to the end of the
/// fragment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SessionMessage<'a> {
    /// The session header.
    pub header: SessionMessageHeader,
    /// The application's message.
    pub payload: &'a [u8],
}

impl SessionMessageHeader {
    /// The length in bytes, including the SBE message header. As in Aeron's readers, the
    /// application message begins at this offset even if the sender declares a longer block
    /// (08 §1.1).
    pub const LENGTH: usize = 32;

    #[inline]
    pub(crate) fn encoded(&self) -> [u8; Self::LENGTH] {
        let mut bytes = [0; Self::LENGTH];
        let encoded = self.encode(&mut bytes);
        debug_assert_eq!(encoded.ok(), Some(Self::LENGTH));
        bytes
    }
}

impl<'a> SessionMessage<'a> {
    /// Decodes a session message whose block has the usual length, or else returns `None`.
    #[inline(always)]
    pub(crate) fn decode_usual(message: &'a [u8]) -> Option<Self> {
        let (fixed, payload) = message.split_first_chunk::<{ SessionMessageHeader::LENGTH }>()?;
        let ([first, term, session, timestamp], _) = fixed.as_chunks::<8>() else {
            return None;
        };
        let (sbe_header, _) = sbe::MessageHeader::decode(first).ok()?;
        let header = SessionMessageHeader {
            leadership_term_id: i64::from_le_bytes(*term),
            cluster_session_id: i64::from_le_bytes(*session),
            timestamp: i64::from_le_bytes(*timestamp),
        };
        let is_usual = (
            sbe_header.block_length,
            sbe_header.template_id,
            sbe_header.schema_id,
        ) == (Self::BLOCK_LENGTH, Self::TEMPLATE_ID, Self::SCHEMA.id);
        is_usual.then_some(Self { header, payload })
    }
}

impl Encode for SessionMessage<'_> {
    const BLOCK_LENGTH: u16 = SessionMessageHeader::BLOCK_LENGTH;

    fn body_len(&self) -> usize {
        self.header.body_len().saturating_add(self.payload.len())
    }

    fn write_body(&self, out: &mut Writer<'_>) -> Result<(), TooSmall> {
        self.header.write_body(out)?;
        out.put(self.payload)
    }
}

impl<'a> Decode<'a> for SessionMessage<'a> {
    #[inline]
    fn read_body(acting: Acting, input: &mut Reader<'a>) -> Result<Self, Malformed> {
        let acting = Acting {
            block_length: acting.block_length.min(Self::BLOCK_LENGTH),
            ..acting
        };
        let header = SessionMessageHeader::read_body(acting, input)?;
        let payload = input.take(input.rest().len(), "payload")?;
        Ok(Self { header, payload })
    }
}

impl Message for SessionMessage<'_> {
    const SCHEMA: Schema = SessionMessageHeader::SCHEMA;
    const TEMPLATE_ID: u16 = SessionMessageHeader::TEMPLATE_ID;
    const VERSION: u16 = SessionMessageHeader::VERSION;
    const NAME: &'static str = "SessionMessage";
}
