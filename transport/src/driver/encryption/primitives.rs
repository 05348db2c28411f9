//! The only code that calls the cryptographic crates: the Noise handshake, signatures, the derivation
//! of keys, and AES-256-GCM. A build without the feature `encryption` has `no_primitives.rs` instead.

use aes_gcm::{AeadInOut as _, Aes256Gcm, KeyInit as _};
use ed25519_dalek::{Signature, Signer as _, SigningKey, VerifyingKey};
use hkdf::Hkdf;
use sha2::Sha256;
use snow::{
    Builder, HandshakeState,
    params::{CipherChoice, DHChoice, HashChoice},
    resolvers::{CryptoResolver, DefaultResolver},
    types,
};
use zeroize::Zeroizing;

use super::{
    settings::Cipher,
    wire::{KEY, Nonce, SIGNATURE, Secret, TAG},
};

const PROTOCOL: &str = "Noise_XX_25519_ChaChaPoly_SHA256";
const PROLOGUE: &[u8] = b"taranis link 1";
const KEY_LABEL: &[u8] = b"taranis key";

/// Returns the public key of an X25519 private key.
pub(super) fn public_key(private: &[u8; KEY]) -> Option<[u8; KEY]> {
    let mut pair = DefaultResolver.resolve_dh(&DHChoice::Curve25519)?;
    pair.set(private);
    pair.pubkey().try_into().ok()
}

/// Returns whether a public key belongs to the private key of all zeros, or is a point of small
/// order. With such a point, every key agreement yields zeros.
pub(super) fn is_weak(public: &[u8; KEY]) -> bool {
    let Some(mut zero) = DefaultResolver.resolve_dh(&DHChoice::Curve25519) else {
        return false;
    };
    zero.set(&[0; KEY]);
    let mut agreed = [0; KEY];
    zero.pubkey() == public || zero.dh(public, &mut agreed).is_err() || agreed == [0; KEY]
}

/// Returns the public key of an Ed25519 private key.
pub(super) fn verifying_key(private: &[u8; KEY]) -> Option<[u8; KEY]> {
    Some(SigningKey::from_bytes(private).verifying_key().to_bytes())
}

/// Returns whether the bytes are an Ed25519 public key for which only its owner can sign.
pub(super) fn is_verifying_key(public: &[u8; KEY]) -> bool {
    VerifyingKey::from_bytes(public).is_ok_and(|key| !key.is_weak())
}

pub(super) fn sign(private: &[u8; KEY], message: &[u8]) -> [u8; SIGNATURE] {
    SigningKey::from_bytes(private).sign(message).to_bytes()
}

pub(super) fn is_signed(public: &[u8; KEY], message: &[u8], signature: &[u8; SIGNATURE]) -> bool {
    let (key, signature) = (
        VerifyingKey::from_bytes(public),
        Signature::from_bytes(signature),
    );
    key.is_ok_and(|key| key.verify_strict(message, &signature).is_ok())
}

/// Returns a short authentication code for the concatenation of `parts`.
pub(super) fn authenticate(secret: &Secret, parts: &[&[u8]]) -> [u8; 4] {
    let mut code = [0; 4];
    Hkdf::<Sha256>::from_prk(&**secret)
        .expect("a secret is as long as a hash")
        .expand_multi_info(parts, &mut code)
        .expect("HKDF can produce 4 bytes");
    code
}

/// One side of a handshake. A message that fails to authenticate leaves it unchanged.
pub(crate) struct Noise(Box<HandshakeState>);

impl Noise {
    /// Starts a handshake with a static private key and a random ephemeral one.
    pub(super) fn start(
        is_initiator: bool,
        private: &[u8; KEY],
        ephemeral: Zeroizing<[u8; KEY]>,
    ) -> Option<Self> {
        Self::with_prologue(PROLOGUE, is_initiator, private, ephemeral)
    }

    fn with_prologue(
        prologue: &[u8],
        is_initiator: bool,
        private: &[u8; KEY],
        ephemeral: Zeroizing<[u8; KEY]>,
    ) -> Option<Self> {
        let resolver = Box::new(Ephemeral(Some(ephemeral)));
        let builder = Builder::with_resolver(PROTOCOL.parse().ok()?, resolver);
        let builder = builder.prologue(prologue).ok()?;
        let builder = builder.local_private_key(private).ok()?;
        let state = match is_initiator {
            true => builder.build_initiator(),
            false => builder.build_responder(),
        };
        Some(Self(Box::new(state.ok()?)))
    }

    /// Returns the next message.
    pub(super) fn write(&mut self, payload: &[u8]) -> Option<Vec<u8>> {
        // Message 2 adds the most to its payload.
        let mut message = vec![0; payload.len() + 2 * (KEY + TAG)];
        let length = self.0.write_message(payload, &mut message).ok()?;
        message.truncate(length);
        Some(message)
    }

    /// Reads the next message, and returns its payload.
    pub(super) fn read(&mut self, message: &[u8]) -> Option<Vec<u8>> {
        let mut payload = vec![0; message.len()];
        let length = self.0.read_message(message, &mut payload).ok()?;
        payload.truncate(length);
        Some(payload)
    }

    /// Returns the peer's static key, and the secrets for sending and for receiving.
    pub(super) fn finish(mut self) -> Option<([u8; KEY], Secret, Secret)> {
        let peer = self.0.get_remote_static()?.try_into().ok()?;
        let (forth, back) = self.0.dangerously_get_raw_split();
        let (forth, back) = (Secret::from(forth), Secret::from(back));
        self.0
            .is_handshake_finished()
            .then(|| match self.0.is_initiator() {
                true => (peer, forth, back),
                false => (peer, back, forth),
            })
    }
}

/// The randomness of one handshake, which is its ephemeral key. It is handed out once.
struct Ephemeral(Option<Zeroizing<[u8; KEY]>>);

impl types::Random for Ephemeral {
    fn try_fill_bytes(&mut self, into: &mut [u8]) -> Result<(), snow::Error> {
        let key = self.0.take().filter(|_| into.len() == KEY);
        into.copy_from_slice(&*key.ok_or(snow::Error::Rng)?);
        Ok(())
    }
}

impl CryptoResolver for Ephemeral {
    fn resolve_rng(&self) -> Option<Box<dyn types::Random>> {
        Some(Box::new(Self(self.0.clone())))
    }

    fn resolve_dh(&self, choice: &DHChoice) -> Option<Box<dyn types::Dh>> {
        DefaultResolver.resolve_dh(choice)
    }

    fn resolve_hash(&self, choice: &HashChoice) -> Option<Box<dyn types::Hash>> {
        DefaultResolver.resolve_hash(choice)
    }

    fn resolve_cipher(&self, choice: &CipherChoice) -> Option<Box<dyn types::Cipher>> {
        DefaultResolver.resolve_cipher(choice)
    }
}

/// The AES-256-GCM key and the IV of one epoch of one direction of a link.
pub(crate) struct EpochKey {
    aes: Aes,
    iv: Nonce,
}

#[expect(
    clippy::large_enum_variant,
    reason = "a change of keys must not allocate"
)]
enum Aes {
    #[cfg(any(target_arch = "x86_64", target_arch = "aarch64"))]
    Graviola(graviola::aead::AesGcm),
    RustCrypto(Aes256Gcm),
}

impl EpochKey {
    pub(super) fn derive(cipher: Cipher, secret: &Secret, epoch: u32) -> Self {
        let mut material = Zeroizing::new([0; 44]);
        Hkdf::<Sha256>::from_prk(&**secret)
            .expect("a secret is as long as a hash")
            .expand_multi_info(&[KEY_LABEL, &epoch.to_le_bytes()], &mut *material)
            .expect("HKDF can produce 44 bytes");
        let (key, iv) = material.split_at(32);
        let aes = match cipher {
            // Graviola panics on a processor that lacks the instructions that it needs.
            #[cfg(any(target_arch = "x86_64", target_arch = "aarch64"))]
            Cipher::Graviola if graviola::util::is_cpu_supported() => {
                Aes::Graviola(graviola::aead::AesGcm::new(key))
            }
            _ => Aes::RustCrypto(Aes256Gcm::new_from_slice(key).expect("the key has 32 bytes")),
        };
        let iv = iv.try_into().expect("12 bytes follow the key");
        Self { aes, iv }
    }

    pub(super) fn nonce(&self, counter: u32) -> Nonce {
        let mut nonce = self.iv;
        for (byte, other) in nonce[8..].iter_mut().zip(counter.to_be_bytes()) {
            *byte ^= other;
        }
        nonce
    }

    /// Encrypts `body` in place, and returns the tag.
    pub(super) fn seal(&self, nonce: &Nonce, header: &[u8], body: &mut [u8]) -> [u8; TAG] {
        match &self.aes {
            #[cfg(any(target_arch = "x86_64", target_arch = "aarch64"))]
            Aes::Graviola(aes) => {
                let mut tag = [0; TAG];
                aes.encrypt(nonce, header, body, &mut tag);
                tag
            }
            Aes::RustCrypto(aes) => aes
                .encrypt_inout_detached(nonce.into(), header, body.into())
                .expect("a datagram is far shorter than the limit of AES-GCM")
                .into(),
        }
    }

    /// Decrypts `body` in place, and returns whether it is authentic.
    pub(super) fn open(
        &self,
        nonce: &Nonce,
        header: &[u8],
        body: &mut [u8],
        tag: &[u8; TAG],
    ) -> bool {
        match &self.aes {
            #[cfg(any(target_arch = "x86_64", target_arch = "aarch64"))]
            Aes::Graviola(aes) => aes.decrypt(nonce, header, body, tag).is_ok(),
            Aes::RustCrypto(aes) => aes
                .decrypt_inout_detached(nonce.into(), header, body.into(), tag.into())
                .is_ok(),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::driver::encryption::wire::{GREETING, PROOF};

    fn hex(bytes: &[u8]) -> String {
        bytes.iter().map(|byte| format!("{byte:02x}")).collect()
    }

    #[test]
    fn the_two_aes_crates_open_each_others_datagrams_of_every_length() {
        let [fast, audited] = [Cipher::Graviola, Cipher::RustCrypto]
            .map(|it| EpochKey::derive(it, &[1; 32].into(), 3));
        for length in (0..=1_500).chain([8_192, 65_472]) {
            let plain: Vec<_> = (0..length).map(|at| (at * 7) as u8).collect();
            let nonce = fast.nonce(length);
            let (mut one, mut other) = (plain.clone(), plain.clone());
            let tag = fast.seal(&nonce, b"header", &mut one);
            assert_eq!(audited.seal(&nonce, b"header", &mut other), tag);
            assert!(one == other, "{length}");
            for key in [&fast, &audited] {
                assert!(!key.open(&nonce, b"Header", &mut one.clone(), &tag));
                let mut opened = one.clone();
                assert!(key.open(&nonce, b"header", &mut opened, &tag) && opened == plain);
            }
        }
    }

    /// Runs a handshake with fixed keys. `disturb` sees each side before it reads message 2 or 3.
    fn shake(mut disturb: impl FnMut(&mut Noise, &[u8])) -> [Noise; 2] {
        let mut initiator = Noise::start(true, &[1; KEY], [2; KEY].into()).unwrap();
        let mut responder = Noise::start(false, &[3; KEY], [4; KEY].into()).unwrap();
        let first = initiator.write(&[0; GREETING - KEY]).unwrap();
        assert_eq!(responder.read(&first).unwrap(), [0; GREETING - KEY]);
        let second = responder.write(&[5, 6, 7, 0]).unwrap();
        disturb(&mut initiator, &second);
        assert_eq!(initiator.read(&second).unwrap(), [5, 6, 7, 0]);
        let third = initiator.write(&[]).unwrap();
        disturb(&mut responder, &third);
        assert_eq!(responder.read(&third), Some(Vec::new()));
        assert_eq!(
            [first, second, third].map(|it| it.len()),
            [GREETING, GREETING, PROOF]
        );
        [initiator, responder]
    }

    /// The expected bytes come from a separate implementation of spec 03 §11, on OpenSSL.
    #[test]
    fn a_handshake_with_known_keys_gives_a_known_datagram() {
        let [initiator, responder] = shake(|_, _| {}).map(|it| it.finish().unwrap());
        assert_eq!(Some(initiator.0), public_key(&[3; KEY]));
        assert_eq!(Some(responder.0), public_key(&[1; KEY]));
        assert!(initiator.1 == responder.2 && initiator.2 == responder.1);
        assert!(initiator.1 != initiator.2);
        let key = EpochKey::derive(Cipher::Graviola, &initiator.1, 2);
        let mut body = *b"frames";
        let header = [4, 3, 2, 1, 0x81, 5, 6, 7];
        let tag = key.seal(&key.nonce(0x0102_0304), &header, &mut body);
        assert_eq!(
            hex(&body) + &hex(&tag),
            "858ec21e855d3c364802b5afa7e417416757ac2a27ab"
        );
    }

    /// The vectors come from Cacophony, another implementation of Noise. Their later messages are
    /// encrypted with the two secrets, so they check those too.
    #[test]
    #[ignore = "needs TARANIS_NOISE_VECTORS; `.ci/run encryption` finds the file and runs this test"]
    fn the_handshake_matches_the_published_vectors() {
        let path = std::env::var_os("TARANIS_NOISE_VECTORS").unwrap();
        let file = std::fs::read_to_string(path).unwrap();
        let mut vectors = file.split("\"protocol_name\": ");
        let vector = (vectors.find(|it| it.starts_with(&format!("{PROTOCOL:?}")))).unwrap();
        // Returns the values of a JSON field, which are hexadecimal.
        let values = |name: &str| -> Vec<Vec<u8>> {
            let decode = |rest: &str| {
                let digits = rest.split('"').next().unwrap();
                let byte = |at| u8::from_str_radix(&digits[at..at + 2], 16).unwrap();
                (0..digits.len()).step_by(2).map(byte).collect()
            };
            vector
                .split(&format!("{name:?}: \""))
                .skip(1)
                .map(decode)
                .collect()
        };
        let mut sides = ["init", "resp"].map(|side| {
            let field = |name| values(&format!("{side}_{name}")).remove(0);
            let [private, ephemeral] =
                ["static", "ephemeral"].map(|it| <[u8; KEY]>::try_from(field(it)).unwrap());
            Noise::with_prologue(
                &field("prologue"),
                side == "init",
                &private,
                ephemeral.into(),
            )
            .unwrap()
        });
        let (payloads, mut out) = (values("payload"), [0; 200]);
        let messages: Vec<_> = payloads.into_iter().zip(values("ciphertext")).collect();
        assert_eq!(messages.len(), 6);
        for (number, (payload, sealed)) in messages[..3].iter().enumerate() {
            let length = sides[number % 2].0.write_message(payload, &mut out);
            assert_eq!(out[..length.unwrap()], *sealed);
            let length = sides[1 - number % 2].0.read_message(sealed, &mut out);
            assert_eq!(out[..length.unwrap()], *payload);
        }
        let sending = sides.map(|side| side.finish().unwrap().1);
        for (number, (payload, sealed)) in messages.iter().enumerate().skip(3) {
            let cipher = DefaultResolver.resolve_cipher(&CipherChoice::ChaChaPoly);
            let mut cipher = cipher.unwrap();
            cipher.set(&sending[number % 2]);
            let nonce = (number as u64 - 3) / 2;
            let length = cipher.encrypt(nonce, &[], payload, &mut out);
            assert_eq!(out[..length], *sealed);
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig {
            cases: super::super::property_config().cases / 8,
            ..super::super::property_config()
        })]

        #[test]
        fn an_altered_handshake_message_fails_and_changes_nothing(
            at in 0..GREETING,
            flipped in 1..=u8::MAX,
        ) {
            shake(|noise, message| {
                let mut altered = message.to_vec();
                altered[at % message.len()] ^= flipped;
                assert_eq!(noise.read(&altered), None);
            });
        }
    }
}
