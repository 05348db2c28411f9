//! The counterpart of `primitives.rs` in a build without the feature `encryption`. No key can be
//! loaded, so no value of these types ever exists.

use std::convert::Infallible;

use zeroize::Zeroizing;

use super::{
    settings::Cipher,
    wire::{KEY, Nonce, SIGNATURE, Secret, TAG},
};

pub(super) fn public_key(_: &[u8; KEY]) -> Option<[u8; KEY]> {
    None
}

pub(super) fn is_weak(_: &[u8; KEY]) -> bool {
    false
}

pub(super) fn verifying_key(_: &[u8; KEY]) -> Option<[u8; KEY]> {
    None
}

pub(super) fn is_verifying_key(_: &[u8; KEY]) -> bool {
    true
}

pub(super) fn sign(_: &[u8; KEY], _: &[u8]) -> [u8; SIGNATURE] {
    unreachable!("no authority can be loaded")
}

pub(super) fn is_signed(_: &[u8; KEY], _: &[u8], _: &[u8; SIGNATURE]) -> bool {
    false
}

pub(super) fn authenticate(_: &Secret, _: &[&[u8]]) -> [u8; 4] {
    unreachable!("encryption does not start without a key")
}

pub(crate) struct Noise(Infallible);

impl Noise {
    pub(super) fn start(_: bool, _: &[u8; KEY], _: Zeroizing<[u8; KEY]>) -> Option<Self> {
        None
    }

    pub(super) fn write(&mut self, _: &[u8]) -> Option<Vec<u8>> {
        match self.0 {}
    }

    pub(super) fn read(&mut self, _: &[u8]) -> Option<Vec<u8>> {
        match self.0 {}
    }

    pub(super) fn finish(self) -> Option<([u8; KEY], Secret, Secret)> {
        match self.0 {}
    }
}

pub(crate) struct EpochKey(Infallible);

impl EpochKey {
    pub(super) fn derive(_: Cipher, _: &Secret, _: u32) -> Self {
        unreachable!("encryption does not start without a key")
    }

    pub(super) fn nonce(&self, _: u32) -> Nonce {
        match self.0 {}
    }

    pub(super) fn seal(&self, _: &Nonce, _: &[u8], _: &mut [u8]) -> [u8; TAG] {
        match self.0 {}
    }

    pub(super) fn open(&self, _: &Nonce, _: &[u8], _: &mut [u8], _: &[u8; TAG]) -> bool {
        match self.0 {}
    }
}
