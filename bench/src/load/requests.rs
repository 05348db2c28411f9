//! Reads the requests of `--requests`, which are the lines of a file.

use std::{io::ErrorKind, path::Path};

use taranis_cluster::{admin::output::grouped, cli::from_hex};
use taranis_runtime::io::whole_file::{decode, read_at_most};

use crate::error::BenchError;

/// The longest file, which is held in memory.
const FILE_MAX: u64 = 1 << 30;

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
        let parsed = match read_at_most(path, FILE_MAX) {
            Ok(file) => Self::parse(&file, is_hex),
            Err(error) if error.kind() == ErrorKind::FileTooLarge => {
                Err("it is too long; expected at most 1 GiB".to_owned())
            }
            Err(error) => Err(format!("{error}; expected a readable file")),
        };
        let refused = |why| BenchError::Settings(format!("--requests {}: {why}", path.display()));
        parsed.map_err(refused)
    }

    fn parse(file: &[u8], is_hex: bool) -> Result<Self, String> {
        let text = decode(file).map_err(|it| format!("{it}, and use --hex for binary requests"))?;
        let mut all = Vec::new();
        for (line, text) in (1..).zip(text.lines()) {
            let bytes = match text.as_bytes() {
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
    fn lines_that_end_in_cr_alone_and_utf_16_give_the_same_requests() {
        for is_hex in [false, true] {
            let read = |file: &[u8]| format!("{:?}", Requests::parse(file, is_hex));
            let clean = read(b"00\n\n1b\n");
            assert_eq!(read(b"00\r\r1b\r"), clean);
            assert_eq!(read(b"\xFF\xFE0\x000\0\n\0\n\x001\0b\0"), clean);
        }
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
            (
                b"00\n\xE9",
                "line 2 is not UTF-8; save the file as UTF-8, and use --hex for binary requests",
            ),
        ] {
            assert_eq!(Requests::parse(text, true).unwrap_err(), expected);
        }
    }
}
