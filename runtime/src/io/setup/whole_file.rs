//! Reads files whole, up to a limit, and decodes their text. A path may name a device that never ends,
//! and damage to an inode can give a file any length.

use std::{
    fs::OpenOptions,
    io::{self, BufRead, ErrorKind, Read as _},
    iter, mem,
    path::Path,
};

use encoding_rs::{Decoder, DecoderResult, Encoding, UTF_8, WINDOWS_1252};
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

/// [Decodes](decode) a stream, and returns each line without its end as soon as that has arrived. The last item is
/// an error if the stream fails or is not valid, or if a line has more than `limit` bytes.
pub fn lines(mut input: impl BufRead, limit: usize) -> impl Iterator<Item = io::Result<String>> {
    let mut text = Text::new(UTF_8);
    let (mut line, mut decoded, mut at) = (String::new(), Zeroizing::default(), 0);
    // How the stream has ended, once it has.
    let mut end: Option<io::Result<()>> = None;
    iter::from_fn(move || {
        loop {
            let rest: &str = String::as_str(&decoded).get(at..)?;
            let (part, after) = rest.split_once('\n').unzip();
            line.push_str(part.unwrap_or(rest));
            at = decoded.len() - after.map_or(0, str::len);
            if line.len() > limit {
                (line, at, end) = (String::new(), decoded.len(), Some(Ok(())));
                let fault = format!("a line has more than {limit} bytes");
                return Some(Err(io::Error::new(ErrorKind::FileTooLarge, fault)));
            } else if part.is_some() {
                return Some(Ok(mem::take(&mut line)));
            } else if let Some(end) = &mut end {
                let (last, end) = (mem::take(&mut line), mem::replace(end, Ok(())));
                return end
                    .map(|()| Some(last).filter(|it| !it.is_empty()))
                    .transpose();
            }
            match input.fill_buf() {
                Ok(bytes) => {
                    let (length, is_last) = (bytes.len(), bytes.is_empty());
                    let result;
                    ((decoded, result), at) = (text.decode(bytes, is_last), 0);
                    end = Some(result).filter(|it| is_last || it.is_err());
                    input.consume(length);
                }
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => end = Some(Err(error)),
            }
        }
    })
}

fn decode_as(default: &'static Encoding, file: &[u8]) -> io::Result<Zeroizing<String>> {
    let (text, result) = Text::new(default).decode(file, true);
    result.map(|()| text)
}

/// A text that is decoded in parts.
struct Text {
    decoder: Decoder,
    is_after_cr: bool,
    line: usize,
}

impl Text {
    fn new(default: &'static Encoding) -> Self {
        Self {
            decoder: default.new_decoder(),
            is_after_cr: false,
            line: 1,
        }
    }

    /// Returns the next part's text up to any invalid byte, and whether all of it is valid.
    fn decode(&mut self, part: &[u8], is_last: bool) -> (Zeroizing<String>, io::Result<()>) {
        // Buffers that never grow leave no copies of a key in freed memory.
        let buffer = |capacity| Zeroizing::new(String::with_capacity(capacity));
        let decoder = &mut self.decoder;
        let Some(capacity) = decoder.max_utf8_buffer_length_without_replacement(part.len()) else {
            return (buffer(0), Err(ErrorKind::FileTooLarge.into()));
        };
        let mut decoded = buffer(capacity);
        let (result, _) = decoder.decode_to_string_without_replacement(part, &mut decoded, is_last);
        let mut text = buffer(decoded.len());
        for c in decoded.chars() {
            match (mem::replace(&mut self.is_after_cr, c == '\r'), c) {
                (true, '\n') => {}
                (_, '\n' | '\r') => {
                    text.push('\n');
                    self.line += 1;
                }
                _ => text.push(c),
            }
        }
        if result == DecoderResult::InputEmpty {
            return (text, Ok(()));
        }
        let (line, encoding) = (self.line, decoder.encoding().name());
        let fault = format!("line {line} is not {encoding}; save the file as UTF-8");
        (text, Err(io::Error::new(ErrorKind::InvalidData, fault)))
    }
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

    /// Returns the lines and the error of a stream that arrives in parts of this length.
    fn lines_of(stream: &[u8], part: usize) -> Vec<String> {
        let lines = lines(io::BufReader::with_capacity(part, stream), 9);
        let shown = lines.map(|it| it.unwrap_or_else(|error| error.to_string()));
        shown.collect()
    }

    #[test]
    fn a_stream_gives_its_lines_up_to_the_first_fault() {
        for part in [1, 64] {
            assert_eq!(lines_of(b"a\nb", part), ["a", "b"]);
            let invalid = "line 2 is not UTF-8; save the file as UTF-8";
            assert_eq!(lines_of(b"a\nb\xE9\nc\n", part), ["a", invalid]);
            let long = "a line has more than 9 bytes";
            assert_eq!(lines_of(b"a\n0123456789\nc\n", part), ["a", long]);
        }
    }

    #[test]
    fn a_line_does_not_wait_for_the_byte_after_it() {
        for end in ["\n", "\r"] {
            let mut stream = io::Cursor::new(format!("{end}more"));
            let first = lines(io::BufReader::with_capacity(1, &mut stream), 9).next();
            assert_eq!((first.unwrap().unwrap().len(), stream.position()), (0, 1));
        }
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
                for part in [1, 2, 64] {
                    assert_eq!(lines_of(&file, part), ["a", "", "é€😀"]);
                }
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
