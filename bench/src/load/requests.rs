//! Reads the requests of `--requests`, which are the lines of a file.

use std::{fs, io::Read as _, path::Path};

use taranis_cluster::command_line::grouped;

use crate::error::BenchError;

/// The longest file, which is held in memory.
const FILE_MAX: u64 = 1 << 30;
const UTF_8_MARK: &[u8] = b"\xEF\xBB\xBF";
const UTF_16_MARKS: [&[u8]; 2] = [b"\xFF\xFE", b"\xFE\xFF"];

/// At least one request.
#[derive(Debug)]
pub(super) struct Requests(Vec<Request>);

#[derive(Debug)]
pub(super) struct Request {
    /// The number of its line, from 1.
    pub(super) line: usize,
    pub(super) bytes: Vec<u8>,
}

impl Requests {
    pub(super) fn read(path: &Path, is_hex: bool) -> Result<Self, BenchError> {
        let (mut text, file) = (Vec::new(), fs::OpenOptions::new().read(true).open(path));
        let parsed = match file.and_then(|it| it.take(FILE_MAX + 1).read_to_end(&mut text)) {
            Ok(length) if length as u64 <= FILE_MAX => Self::parse(&text, is_hex),
            Ok(_) => Err("it is too long; expected at most 1 GiB".to_owned()),
            Err(error) => Err(format!("{error}; expected a readable file")),
        };
        let refused = |why| BenchError::Settings(format!("--requests {}: {why}", path.display()));
        parsed.map_err(refused)
    }

    fn parse(text: &[u8], is_hex: bool) -> Result<Self, String> {
        if UTF_16_MARKS.iter().any(|mark| text.starts_with(mark)) {
            return Err("it is in UTF-16; expected UTF-8".to_owned());
        }
        let (text, mut all) = (text.strip_prefix(UTF_8_MARK).unwrap_or(text), Vec::new());
        for (line, text) in (1..).zip(text.split(|byte| *byte == b'\n')) {
            let bytes = match text.strip_suffix(b"\r").unwrap_or(text) {
                blank if blank.trim_ascii().is_empty() => continue,
                digits if is_hex => from_hex(digits).map_err(|it| format!("line {line}: {it}"))?,
                text => text.to_vec(),
            };
            all.push(Request { line, bytes });
        }
        if all.is_empty() {
            return Err("it has no request; expected one on each line".to_owned());
        }
        Ok(Self(all))
    }

    /// Returns the request with this number. The file's first follows its last.
    pub(super) fn get(&self, number: u64) -> &Request {
        &self.0[(number % self.0.len() as u64) as usize]
    }

    pub(super) fn longest(&self) -> &Request {
        let longest = self.0.iter().max_by_key(|it| it.bytes.len());
        longest.expect("there is at least one")
    }

    /// Returns the number and the lengths of the requests, for the heading of a table.
    pub(super) fn summary(&self) -> String {
        let [count, longest] = [self.0.len(), self.longest().bytes.len()];
        let [count, longest] = [count, longest].map(|it| grouped(it as u64));
        format!("Requests from a file with {count} of up to {longest} bytes,")
    }
}

fn from_hex(text: &[u8]) -> Result<Vec<u8>, String> {
    let digit = |byte: &u8| match char::from(*byte).to_digit(16) {
        Some(value) => Ok(value as u8),
        None => Err(format!(
            "`{}` is not a hexadecimal digit",
            byte.escape_ascii()
        )),
    };
    let digits = text.iter().filter(|byte| !byte.is_ascii_whitespace());
    let digits: Vec<u8> = digits.map(digit).collect::<Result<_, _>>()?;
    if !digits.len().is_multiple_of(2) {
        let count = digits.len();
        return Err(format!("it has {count} digits; expected two for each byte"));
    }
    Ok(digits.chunks(2).map(|it| it[0] << 4 | it[1]).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_read_as_an_editor_saves_it_and_repeats() {
        let requests =
            Requests::parse(b"\xEF\xBB\xBFa=1\r\n\r\n \t\n b \nlast one", false).unwrap();
        let read = [0, 1, 2, 3].map(|it| (requests.get(it).line, &*requests.get(it).bytes));
        let expected: [(_, &[u8]); 4] = [(1, b"a=1"), (4, b" b "), (5, b"last one"), (1, b"a=1")];
        assert_eq!(read, expected);
        assert_eq!(requests.longest().line, 5);
        let hex = Requests::parse(b"\xEF\xBB\xBF0a Ff\t00\r\n", true).unwrap();
        assert_eq!(hex.get(1).bytes, [10, 255, 0]);
    }

    #[test]
    fn a_fault_names_its_line() {
        for (text, expected) in [
            (&b"00\n\n0x01"[..], "line 3: `x` is not a hexadecimal digit"),
            (b"\x1b", "line 1: `\\x1b` is not a hexadecimal digit"),
            (
                b"abc",
                "line 1: it has 3 digits; expected two for each byte",
            ),
            (b"\r\n\n", "it has no request; expected one on each line"),
            (b"\xFF\xFE0\x000\x00", "it is in UTF-16; expected UTF-8"),
        ] {
            assert_eq!(Requests::parse(text, true).unwrap_err(), expected);
        }
    }
}
