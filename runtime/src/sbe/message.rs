//! The SBE message header, the traits that encode and decode messages, and the rows of a schema's
//! message table.

use std::fmt;

use super::{Field, Malformed, Reader, TooSmall, Writer};

/// The id and version of an SBE schema, shared by all messages of one stream or file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Schema {
    /// The id in every message header.
    pub id: u16,
    /// The version written into message headers.
    pub version: u16,
}

/// The header before every message: 8 bytes (06 §1, 08 §1.1).
///
/// ```text
///  0       2            4          6         8
///  | block | template id | schema id | version | block …
///  | length|             |           |         |
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MessageHeader {
    /// Length in bytes of the block of fixed fields that follows.
    pub block_length: u16,
    /// The id of the message type within its schema.
    pub template_id: u16,
    /// The id of the message's schema.
    pub schema_id: u16,
    /// The sender's version of the schema.
    pub version: u16,
}

impl MessageHeader {
    /// Length in bytes.
    pub const LENGTH: usize = 8;

    /// Splits a message into its header and its body.
    #[inline]
    pub fn decode(message: &[u8]) -> Result<(Self, &[u8]), Malformed> {
        let mut input = Reader::new(message);
        let header = Self {
            block_length: u16::read(&mut input, "blockLength")?,
            template_id: u16::read(&mut input, "templateId")?,
            schema_id: u16::read(&mut input, "schemaId")?,
            version: u16::read(&mut input, "version")?,
        };
        Ok((header, input.rest()))
    }

    /// The header as bytes.
    #[inline]
    pub fn to_bytes(self) -> [u8; Self::LENGTH] {
        let [a, b] = self.block_length.to_le_bytes();
        let [c, d] = self.template_id.to_le_bytes();
        let [e, f] = self.schema_id.to_le_bytes();
        let [g, h] = self.version.to_le_bytes();
        [a, b, c, d, e, f, g, h]
    }

    /// Returns the acting block length and version, which are needed to decode the body.
    #[inline]
    pub const fn acting(self) -> Acting {
        Acting {
            block_length: self.block_length,
            version: self.version,
        }
    }

    /// Returns an error if the message belongs to a schema other than `expected`.
    #[inline]
    pub const fn expect_schema(self, expected: Schema) -> Result<Self, Malformed> {
        if self.schema_id == expected.id {
            Ok(self)
        } else {
            Err(Malformed::Schema {
                expected: expected.id,
                actual: self.schema_id,
            })
        }
    }
}

/// The *sender's* block length and schema version, which determine how its message is decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Acting {
    /// Length in bytes of the block; variable parts begin after it.
    pub block_length: u16,
    /// The sender's schema version. Fields added in later versions are absent.
    pub version: u16,
}

/// An encodable block of fixed-length fields followed by variable-length parts: a message body or a
/// group entry.
#[doc(hidden)]
pub trait Encode {
    /// Length in bytes of the block that is written.
    const BLOCK_LENGTH: u16;

    /// Length in bytes of the whole body.
    fn body_len(&self) -> usize;

    /// Writes the body.
    fn write_body(&self, out: &mut Writer<'_>) -> Result<(), TooSmall>;

    /// Writes only the body to the start of `buffer`, for files that have no message headers.
    /// Returns its length.
    fn encode_body(&self, buffer: &mut [u8]) -> Result<usize, TooSmall> {
        let length = self.body_len();
        self.write_body(&mut Writer::new(buffer, length)?)?;
        Ok(length)
    }
}

/// The decoding counterpart of [`Encode`]. Strings, bytes and groups borrow from the input.
#[doc(hidden)]
pub trait Decode<'a>: Sized {
    /// Reads the body, leaving `input` after its last byte.
    fn read_body(acting: Acting, input: &mut Reader<'a>) -> Result<Self, Malformed>;

    /// Reads a body without its message header. Bytes after its end are ignored.
    #[inline]
    fn decode_body(acting: Acting, body: &'a [u8]) -> Result<Self, Malformed> {
        Self::read_body(acting, &mut Reader::new(body))
    }

    /// Decodes a message, checking its schema and template ids. Trailing bytes are ignored.
    #[inline]
    fn decode(message: &'a [u8]) -> Result<Self, Malformed>
    where
        Self: Message,
    {
        let (header, body) = MessageHeader::decode(message)?;
        let header = header.expect_schema(Self::SCHEMA)?;
        if header.template_id != Self::TEMPLATE_ID {
            return Err(Malformed::Template {
                expected: Self::TEMPLATE_ID,
                name: Self::NAME,
                actual: header.template_id,
            });
        }
        Self::decode_body(header.acting(), body)
    }
}

/// A message of a schema.
#[doc(hidden)]
pub trait Message: Encode {
    /// The schema that the message belongs to.
    const SCHEMA: Schema;
    /// The message's template id.
    const TEMPLATE_ID: u16;
    /// The version written into the message header.
    const VERSION: u16;
    /// The message's name in the schema, with a capital first letter.
    const NAME: &'static str;
    /// The header written before the message body.
    const HEADER: MessageHeader = MessageHeader {
        block_length: Self::BLOCK_LENGTH,
        template_id: Self::TEMPLATE_ID,
        schema_id: Self::SCHEMA.id,
        version: Self::VERSION,
    };

    /// Returns the encoded length in bytes, including the header. A publication's `try_claim` needs
    /// this length.
    #[inline]
    fn encoded_len(&self) -> usize {
        self.body_len().saturating_add(MessageHeader::LENGTH)
    }

    /// Writes the header and body to the start of `buffer`, and returns
    /// `encoded_len`.
    #[inline]
    fn encode(&self, buffer: &mut [u8]) -> Result<usize, TooSmall> {
        let length = self.encoded_len();
        let mut out = Writer::new(buffer, length)?;
        out.put(&Self::HEADER.to_bytes())?;
        self.write_body(&mut out)?;
        Ok(length)
    }

    /// Encodes the header and body into a new vector, for infrequent messages. The vector is empty
    /// if encoding fails.
    fn to_vec(&self) -> Vec<u8> {
        let mut buffer = vec![0; self.encoded_len()];
        let length = self.encode(&mut buffer).unwrap_or(0);
        buffer.truncate(length);
        buffer
    }
}

/// The result of encoding a message: its length, or an error if the buffer is too small.
pub type Encoded = Result<usize, TooSmall>;

/// An entry in the `MESSAGES` table that [`messages!`](super::messages) generates. Tests, fuzz
/// targets and printing tools use it to handle all messages uniformly.
#[derive(Clone, Copy, Debug)]
pub struct Row {
    /// The message's name in the schema, with a capital first letter.
    pub name: &'static str,
    /// The header written before the message body.
    pub header: MessageHeader,
    /// Decodes a message and encodes it again, as this version writes it; returns the length.
    pub recode: fn(&[u8], &mut [u8]) -> Result<Encoded, Malformed>,
    /// Decodes a message and prints it.
    pub print: fn(&[u8], &mut dyn fmt::Write) -> Result<fmt::Result, Malformed>,
}
