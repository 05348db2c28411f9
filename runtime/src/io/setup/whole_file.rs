//! Reads files whole, up to a limit, and decodes their text. A path may name a device that never ends,
//! and damage to an inode can give a file any length.

use std::{
    fs::OpenOptions,
    io::{self, ErrorKind, Read as _},
    mem,
    path::Path,
};

use encoding_rs::{DecoderResult, Encoding, UTF_8, WINDOWS_1252};
use zeroize::Zeroizing;

/// The limit for settings and for all other files that do not grow with the recorded data, in bytes.
pub const SMALL_FILE_MAX: u64 = 16 << 20;

/// Reads a file, a pipe or a device to its end.
///
/// # Errors
/// Any I/O error, and [`ErrorKind::FileTooLarge`] after more than `limit` bytes.
pub fn read_at_most(path: impl AsRef<Path>, limit: u64) -> io::Result<Vec<u8>> {
    let file = OpenOptions::new().read(true).open(&path)?;
    let length = file.metadata()?.len();
    if length > limit {
        return Err(too_long(path.as_ref(), limit));
    }
    let mut bytes = Vec::new();
    // A buffer that never grows leaves no copies of a key in freed memory.
    bytes.try_reserve_exact(length as usize + 1)?;
    file.take(limit.saturating_add(1)).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > limit {
        return Err(too_long(path.as_ref(), limit));
    }
    Ok(bytes)
}

/// Reads a file of at most [`SMALL_FILE_MAX`] bytes, and [decodes](decode) it.
///
/// # Errors
/// As [`read_at_most`] and [`decode`].
pub fn read_text(path: impl AsRef<Path>) -> io::Result<String> {
    let bytes = Zeroizing::new(read_at_most(path, SMALL_FILE_MAX)?);
    Ok(mem::take(&mut *decode(&bytes)?))
}

/// Decodes a file as UTF-8, unless a byte-order mark names another encoding. The text has no such mark, and its
/// lines end in LF, whether the file has LF, CR LF or CR.
///
/// # Errors
/// [`ErrorKind::InvalidData`], with the first line that is not valid.
pub fn decode(file: &[u8]) -> io::Result<Zeroizing<String>> {
    decode_as(UTF_8, file)
}

/// Like [`decode`], but a file without a byte-order mark is in Latin-1, as Windows extends it.
///
/// # Errors
/// As [`decode`].
pub fn decode_latin_1(file: &[u8]) -> io::Result<Zeroizing<String>> {
    decode_as(WINDOWS_1252, file)
}

fn decode_as(default: &'static Encoding, file: &[u8]) -> io::Result<Zeroizing<String>> {
    // Buffers that never grow leave no copies of a key in freed memory.
    let buffer = |capacity| Zeroizing::new(String::with_capacity(capacity));
    let mut decoder = default.new_decoder();
    let capacity = decoder.max_utf8_buffer_length_without_replacement(file.len());
    let mut decoded = buffer(capacity.ok_or(ErrorKind::FileTooLarge)?);
    let (result, _) = decoder.decode_to_string_without_replacement(file, &mut decoded, true);
    let mut text = buffer(decoded.len());
    for (index, part) in decoded.split('\r').enumerate() {
        if index > 0 && !part.starts_with('\n') {
            text.push('\n');
        }
        text.push_str(part);
    }
    if result != DecoderResult::InputEmpty {
        let (line, encoding) = (text.split('\n').count(), decoder.encoding().name());
        let fault = format!("line {line} is not {encoding}; save the file as UTF-8");
        return Err(io::Error::new(ErrorKind::InvalidData, fault));
    }
    Ok(text)
}

pub(super) fn too_long(path: &Path, limit: u64) -> io::Error {
    let name = path.file_name().unwrap_or_default().display();
    let text = format!("{name} can have at most {limit} bytes, but is longer");
    io::Error::new(ErrorKind::FileTooLarge, text)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::FreshDir;

    #[test]
    #[cfg_attr(miri, ignore = "creates files")]
    fn a_file_may_reach_the_limit_and_a_device_without_an_end_is_refused() {
        let directory = FreshDir::on_disk("whole-file");
        let path = directory.join("file");
        std::fs::write(&path, [0xFF; 100]).unwrap();
        assert_eq!(read_at_most(&path, 100).unwrap(), [0xFF; 100]);
        let refused = read_at_most(&path, 99).unwrap_err().to_string();
        assert_eq!(refused, "file can have at most 99 bytes, but is longer");
        assert_eq!(read_text(&path).unwrap_err().kind(), ErrorKind::InvalidData);
        let endless = read_text("/dev/zero").unwrap_err();
        assert_eq!(endless.kind(), ErrorKind::FileTooLarge);
    }

    #[test]
    fn every_encoding_with_a_mark_and_every_line_ending_gives_the_same_text() {
        let clean = "a\n\né€😀\n";
        for end in ["\n", "\r\n", "\r"] {
            let plain = clean.replace('\n', end);
            assert_eq!(*decode(plain.as_bytes()).unwrap(), clean);
            let marked = format!("\u{feff}{plain}");
            let wide = |bytes: fn(u16) -> [u8; 2]| marked.encode_utf16().flat_map(bytes).collect();
            let narrow = marked.as_bytes().to_vec();
            for file in [narrow, wide(u16::to_le_bytes), wide(u16::to_be_bytes)] {
                assert_eq!(*decode(&file).unwrap(), clean);
                assert_eq!(*decode_latin_1(&file).unwrap(), clean);
            }
        }
        assert_eq!(*decode(b"").unwrap(), "");
        assert_eq!(*decode_latin_1(b"\xE9\r\x80").unwrap(), "é\n€");
    }

    #[test]
    fn an_invalid_text_is_refused_with_its_line() {
        for (file, expected) in [
            (&b"a\rb\r\n\xE9 c\n"[..], "line 3 is not UTF-8"),
            (b"a\xC3", "line 1 is not UTF-8"),
            (b"\xFF\xFE\n\0a", "line 2 is not UTF-16LE"),
        ] {
            let refused = decode(file).unwrap_err().to_string();
            assert_eq!(refused, format!("{expected}; save the file as UTF-8"));
        }
    }
}
