//! AES-256-GCM for the floor of encrypted streams, from the crate that the driver uses. There is
//! one fixed key, and no handshake or replay window.

use std::io;

use crate::error::BenchError;

/// The length of the counter before each datagram's frames, and of the tag after them.
const HEADER: usize = 8;
const TAG: usize = 16;
pub(super) const OVERHEAD: usize = HEADER + TAG;

/// Seals or opens runs of datagrams that each hold `segment` bytes of frames.
pub(super) struct Seal {
    cipher: cipher::Cipher,
    segment: usize,
    counter: u64,
    sealed: Vec<u8>,
}

fn nonce(header: &[u8]) -> [u8; 12] {
    let mut nonce = [0; 12];
    nonce[..HEADER].copy_from_slice(header);
    nonce
}

impl Seal {
    pub(super) fn new(segment: usize) -> Result<Self, BenchError> {
        let lacking = "the floor of encryption needs the feature `encryption`, and a processor \
                       that graviola supports";
        Ok(Self {
            cipher: cipher::new().ok_or_else(|| BenchError::Settings(lacking.to_owned()))?,
            segment,
            counter: 0,
            sealed: Vec::new(),
        })
    }

    /// Copies a run out of its term, and seals the copy.
    pub(super) fn seal(&mut self, run: &[u8]) -> &[u8] {
        self.sealed.clear();
        for frames in run.chunks(self.segment) {
            let (header, mut tag) = (self.counter.to_le_bytes(), [0; TAG]);
            self.counter += 1;
            self.sealed.extend_from_slice(&header);
            let at = self.sealed.len();
            self.sealed.extend_from_slice(frames);
            let body = &mut self.sealed[at..];
            self.cipher
                .encrypt(&nonce(&header), &header, body, &mut tag);
            self.sealed.extend_from_slice(&tag);
        }
        &self.sealed
    }

    /// Opens a received run in place, and appends its frames to `term`.
    pub(super) fn open(&self, run: &mut [u8], term: &mut Vec<u8>) -> io::Result<()> {
        for datagram in run.chunks_mut(self.segment + OVERHEAD) {
            let end = datagram.len().checked_sub(OVERHEAD);
            let end = end.ok_or(io::ErrorKind::InvalidData)?;
            let (header, rest) = datagram.split_at_mut(HEADER);
            let (body, tag) = rest.split_at_mut(end);
            let opened = self.cipher.decrypt(&nonce(header), header, body, tag);
            opened.map_err(|_| io::ErrorKind::InvalidData)?;
            term.extend_from_slice(body);
        }
        Ok(())
    }
}

#[cfg(all(
    feature = "encryption",
    any(target_arch = "x86_64", target_arch = "aarch64")
))]
mod cipher {
    pub(super) use graviola::aead::AesGcm as Cipher;

    pub(super) fn new() -> Option<Cipher> {
        graviola::util::is_cpu_supported().then(|| Cipher::new(&[1; 32]))
    }
}

/// Without graviola, no cipher can be created.
#[cfg(not(all(
    feature = "encryption",
    any(target_arch = "x86_64", target_arch = "aarch64")
)))]
mod cipher {
    pub(super) enum Cipher {}

    pub(super) fn new() -> Option<Cipher> {
        None
    }

    impl Cipher {
        pub(super) fn encrypt(&self, _: &[u8; 12], _: &[u8], _: &mut [u8], _: &mut [u8; 16]) {
            match *self {}
        }

        pub(super) fn decrypt(
            &self,
            _: &[u8; 12],
            _: &[u8],
            _: &mut [u8],
            _: &[u8],
        ) -> Result<(), ()> {
            match *self {}
        }
    }
}
