//! Packs a directory that an earlier release wrote into one small fixture file, so that tests can
//! check that later releases still open it.
//!
//! ```text
//!   each file: name length u16, name, file length u64, then runs until the file is complete
//!   a run:     0, length u32, literal bytes
//!              1, length u32, one byte to repeat
//!              2, length u32: copy from the same offset of the previous file with that name
//! ```

use std::{
    collections::BTreeMap,
    ffi::OsString,
    fs, io,
    path::{Path, PathBuf},
};

/// The minimum length of a repeated or copied run. Shorter ones are stored literally.
const RUN_MIN: usize = 16;
const PLAIN: u8 = 0;
const REPEATED: u8 = 1;
const COPIED: u8 = 2;

/// The content of the most recent file with each file name. Cluster members have very similar
/// files, so later ones are stored as differences from it.
type PreviousFiles = BTreeMap<OsString, Vec<u8>>;

/// Packs all files below a directory.
///
/// # Errors
/// Any I/O error from the operating system.
pub fn pack(directory: &Path) -> io::Result<Vec<u8>> {
    let (mut packed, mut before) = (Vec::new(), PreviousFiles::new());
    for path in files_below(directory)? {
        let name = path.strip_prefix(directory).map_err(io::Error::other)?;
        let name = name.to_string_lossy();
        let bytes = fs::read(&path)?;
        let length = u16::try_from(name.len()).map_err(io::Error::other)?;
        packed.extend(length.to_le_bytes());
        packed.extend(name.bytes());
        packed.extend((bytes.len() as u64).to_le_bytes());
        let last = path.file_name().unwrap_or_default().to_owned();
        pack_runs(
            &bytes,
            before.get(&last).map_or(&[], Vec::as_slice),
            &mut packed,
        );
        before.insert(last, bytes);
    }
    Ok(packed)
}

fn pack_runs(bytes: &[u8], before: &[u8], packed: &mut Vec<u8>) {
    let run_at = |at: usize| {
        let rest = &bytes[at..];
        let copied = before.get(at..).unwrap_or_default().iter().zip(rest);
        let copied = copied.take_while(|(before, now)| before == now).count();
        let repeated = rest.iter().take_while(|byte| **byte == rest[0]).count();
        if repeated >= copied {
            (REPEATED, repeated)
        } else {
            (COPIED, copied)
        }
    };
    let mut at = 0;
    while at < bytes.len() {
        let differs = (at..bytes.len())
            .find(|at| run_at(*at).1 >= RUN_MIN)
            .unwrap_or(bytes.len());
        if differs > at {
            packed.push(PLAIN);
            packed.extend(((differs - at) as u32).to_le_bytes());
            packed.extend(&bytes[at..differs]);
        }
        at = differs;
        if at < bytes.len() {
            let (kind, length) = run_at(at);
            packed.push(kind);
            packed.extend((length as u32).to_le_bytes());
            packed.extend((kind == REPEATED).then_some(bytes[at]));
            at += length;
        }
    }
}

/// Unpacks the files into a directory.
///
/// # Errors
/// Any I/O error from the operating system, or [`io::ErrorKind::UnexpectedEof`] if `packed` is
/// malformed.
pub fn unpack(packed: &[u8], directory: &Path) -> io::Result<()> {
    let (mut rest, mut before) = (packed, PreviousFiles::new());
    while !rest.is_empty() {
        let length = u16::from_le_bytes(take(&mut rest)?);
        let name = String::from_utf8_lossy(part(&mut rest, length.into())?).into_owned();
        let path = directory.join(name);
        let last = path.file_name().unwrap_or_default().to_owned();
        let other = before.remove(&last).unwrap_or_default();
        let length = u64::from_le_bytes(take(&mut rest)?) as usize;
        let mut bytes = Vec::with_capacity(length);
        while bytes.len() < length {
            let [kind] = take(&mut rest)?;
            let run = u32::from_le_bytes(take(&mut rest)?) as usize;
            match kind {
                PLAIN => bytes.extend(part(&mut rest, run)?),
                REPEATED => {
                    let [byte] = take(&mut rest)?;
                    bytes.resize(bytes.len() + run, byte);
                }
                _ => {
                    let mut there = other.get(bytes.len()..).unwrap_or_default();
                    bytes.extend(part(&mut there, run)?);
                }
            }
        }
        fs::create_dir_all(path.parent().unwrap_or(directory))?;
        fs::write(path, &bytes)?;
        before.insert(last, bytes);
    }
    Ok(())
}

fn part<'a>(rest: &mut &'a [u8], length: usize) -> io::Result<&'a [u8]> {
    let (part, behind) = rest
        .split_at_checked(length)
        .ok_or(io::ErrorKind::UnexpectedEof)?;
    *rest = behind;
    Ok(part)
}

fn take<const N: usize>(rest: &mut &[u8]) -> io::Result<[u8; N]> {
    let taken = part(rest, N)?;
    taken.try_into().map_err(io::Error::other)
}

fn files_below(directory: &Path) -> io::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        if path.is_dir() {
            files.extend(files_below(&path)?);
        } else {
            files.push(path);
        }
    }
    files.sort();
    Ok(files)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::FreshDir;

    #[test]
    #[cfg_attr(miri, ignore = "creates files")]
    fn a_directory_round_trips_through_pack_and_unpack() {
        let (from, to) = (FreshDir::on_disk("pack"), FreshDir::on_disk("unpack"));
        let mixed: Vec<u8> = (0..3000_u32)
            .flat_map(|at| vec![at as u8; (at % 40) as usize])
            .collect();
        fs::create_dir(from.join("below")).unwrap();
        let mut other = mixed.clone();
        other[700] ^= 1;
        other.truncate(9_000);
        for (name, bytes) in [
            ("a", &mixed[..]),
            ("below/a", &other),
            ("below/b", &[0; 9000]),
            ("c", b""),
        ] {
            fs::write(from.join(name), bytes).unwrap();
        }
        let packed = pack(from.path()).unwrap();
        unpack(&packed, to.path()).unwrap();
        assert_eq!(pack(to.path()).unwrap(), packed);
        assert_eq!(fs::read(to.join("a")).unwrap(), mixed);
        assert_eq!(fs::read(to.join("below/b")).unwrap(), [0; 9000]);
        assert!(unpack(&packed[..packed.len() - 1], to.path()).is_err());
    }
}
