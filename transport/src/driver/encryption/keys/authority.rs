//! The authority that signs the keys of a cluster, and the certificates that it issues (spec 03 §11.2).

use std::fmt;

use base64::Engine as _;
use taranis_runtime::io::{SecretSource, whole_file::decode};

use super::{BASE64, Entry, KeyError, PrivateKey, encoded, first_word, lines, trust::AUTHORITY};
use crate::{
    driver::encryption::{
        primitives::{is_signed, sign, verifying_key},
        wire::{CERTIFICATE, KEY, SIGNATURE},
    },
    security::Secret,
};

/// The first word of the first line in an authority's file.
pub(crate) const AUTHORITY_MARK: &str = "taranis-authority-key";
/// What precedes the signed bytes, so that a signature is good for nothing else.
const CONTEXT: &[u8] = b"taranis certificate 1";
/// The space for a name and its groups.
const SUBJECT: usize = CERTIFICATE - SIGNATURE;
/// The groups to which the default settings give access. A driver of such a name would get it too.
const DEFAULT_GROUPS: [&str; 2] = ["members", "clients"];

/// A signature, and the name and groups that it gives to a key. Any bytes are valid, until they are checked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Certificate(pub(crate) [u8; CERTIFICATE]);

impl Certificate {
    /// What a driver without a signature sends.
    pub(crate) const NONE: Self = Self([0; CERTIFICATE]);

    pub(super) fn new(entry: &Entry, signature: &[u8; SIGNATURE]) -> Result<Self, String> {
        let subject = format!("{} {}", entry.name, entry.groups.join(","));
        let mut bytes = [signature, subject.as_bytes()].concat();
        if bytes.len() > CERTIFICATE {
            let length = subject.len();
            return Err(format!(
                "the name and the groups have {length} characters; a signed key may have {SUBJECT}"
            ));
        }
        bytes.resize(CERTIFICATE, 0);
        Ok(Self(std::array::from_fn(|at| bytes[at])))
    }

    pub(super) fn signature(&self) -> &[u8; SIGNATURE] {
        self.0.first_chunk().expect("it begins with the signature")
    }

    fn signed_bytes(&self, key: &[u8; KEY]) -> Vec<u8> {
        [CONTEXT, key, &self.0[SIGNATURE..]].concat()
    }

    /// Returns the name and the groups of `key`, if `authority` has signed this certificate for it.
    pub(super) fn verify(&self, key: &[u8; KEY], authority: &[u8; KEY]) -> Option<Entry> {
        if !is_signed(authority, &self.signed_bytes(key), self.signature()) {
            return None;
        }
        let subject = str::from_utf8(&self.0[SIGNATURE..]).ok()?;
        let (name, groups) = subject.trim_end_matches('\0').split_once(' ')?;
        Entry::parse(&format!("{name} {} {groups}", encoded(key))).ok()
    }
}

/// Parses a signature in Base64.
pub(super) fn signature(text: &str) -> Result<[u8; SIGNATURE], String> {
    let bytes = BASE64.decode(text).ok().and_then(|it| it.try_into().ok());
    bytes.ok_or_else(|| format!("the signature is not {SIGNATURE} bytes in Base64"))
}

/// A driver's public key, with its name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NamedKey {
    pub(super) name: String,
    pub(super) key: [u8; KEY],
}

impl NamedKey {
    /// Returns the name of the key's driver.
    pub fn name(&self) -> &str {
        &self.name
    }
}

impl From<Entry> for NamedKey {
    fn from(entry: Entry) -> Self {
        let (name, key) = (entry.name, *entry.key);
        Self { name, key }
    }
}

impl fmt::Display for NamedKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.name, encoded(&self.key))
    }
}

/// The private key that signs the keys of a cluster's drivers, and the list of the keys that it can revoke.
pub struct Authority {
    entry: Entry,
    public: [u8; KEY],
    issued: Vec<NamedKey>,
}

impl Authority {
    /// The name of every authority's key.
    pub const NAME: &str = "authority";

    /// Creates a random authority, which can revoke the `former` keys of drivers and of authorities.
    ///
    /// # Errors
    /// Fails if `source` provides no random bytes.
    pub fn generate(former: Vec<NamedKey>, source: &dyn SecretSource) -> Result<Self, KeyError> {
        let mut this = Self::of(Entry::generate(Self::NAME, "", source)?, former)?;
        let (name, key) = (Self::NAME.to_owned(), this.public);
        this.issued.push(NamedKey { name, key });
        Ok(this)
    }

    /// Parses an authority's file.
    ///
    /// # Errors
    /// Fails unless the file holds the private key, and then only public ones.
    pub fn parse(file: &[u8]) -> Result<Self, KeyError> {
        let invalid = |fault: &str| {
            KeyError::Invalid(format!("{fault}; expected the key file of an authority"))
        };
        let text = decode(file).map_err(|error| invalid(&error.to_string()))?;
        let mut entries = lines(&text).enumerate().map(|(at, (number, line))| {
            let entry = match (at, first_word(line)) {
                (0, (AUTHORITY_MARK, rest)) => Entry::parse(rest),
                (0, _) => Err("it is not an authority's key".to_owned()),
                _ => Entry::parse(line),
            };
            entry.map_err(|fault| invalid(&format!("line {number}: {fault}")))
        });
        let own = entries.next().ok_or_else(|| invalid("it holds no key"))??;
        let issued = entries.map(|it| it.map(NamedKey::from));
        Self::of(own, issued.collect::<Result<_, _>>()?)
    }

    fn of(entry: Entry, issued: Vec<NamedKey>) -> Result<Self, KeyError> {
        let public = verifying_key(&entry.key).ok_or(KeyError::NotBuilt)?;
        Ok(Self {
            entry,
            public,
            issued,
        })
    }

    /// Signs a key with its name and groups, and adds it to the list.
    ///
    /// # Errors
    /// Fails if those are too long, or if the name is that of a default group.
    pub fn sign(&mut self, key: &mut PrivateKey) -> Result<(), KeyError> {
        if DEFAULT_GROUPS.contains(&&*key.entry.name) {
            return Err(KeyError::Invalid(super::name_is_group(&key.entry.name)));
        }
        if key.entry.name == Self::NAME {
            return Err(KeyError::Invalid(format!(
                "`{}` is no driver's name; choose another",
                Self::NAME
            )));
        }
        let with = |signature| Certificate::new(&key.entry, &signature).map_err(KeyError::Invalid);
        let signed = with([0; SIGNATURE])?.signed_bytes(&key.public);
        key.certificate = Some(with(sign(&self.entry.key, &signed))?);
        self.issued.push(key.named());
        Ok(())
    }

    /// Returns the keys that it has taken over, its own, and those that it has signed, beginning with the oldest.
    pub fn issued(&self) -> &[NamedKey] {
        &self.issued
    }

    /// Returns the line with which a trust file admits the keys that it signs.
    pub fn trust_line(&self) -> String {
        format!("{AUTHORITY} {}", self.entry.line(&self.public))
    }

    /// Returns the contents of its file.
    pub fn file_text(&self) -> Secret {
        let issued: String = self.issued.iter().map(|it| format!("{it}\n")).collect();
        Secret(format!(
            "# Keep this file secret, and off the members and clients. Its holder can admit anybody.\n\
             {AUTHORITY_MARK} {}\n\
             # The public keys that it can revoke, beginning with the oldest.\n{issued}",
            self.entry.line(&self.entry.key)
        ))
    }
}

impl fmt::Debug for Authority {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Authority({})", self.trust_line())
    }
}

#[cfg(all(test, feature = "encryption"))]
mod tests {
    use taranis_runtime::io::OsSecrets;

    use super::*;

    fn signed(name: &str, groups: &str) -> Result<(Authority, PrivateKey), KeyError> {
        let mut authority = Authority::generate(Vec::new(), &OsSecrets::new())?;
        let mut key = PrivateKey::generate(name, groups, &OsSecrets::new())?;
        authority.sign(&mut key).map(|()| (authority, key))
    }

    #[test]
    fn a_certificate_holds_only_unchanged_for_its_key_and_its_authority() {
        let [(authority, key), (other, other_key)] =
            [(); 2].map(|()| signed("ann", "clients,eu").unwrap());
        let read = PrivateKey::parse(key.file_text().as_bytes()).unwrap();
        let certificate = read.certificate.unwrap();
        let entry = certificate.verify(&key.public, &authority.public).unwrap();
        assert_eq!(entry.line(&entry.key), key.trust_line());
        assert!(certificate.verify(&key.public, &other.public).is_none());
        let stolen = certificate.verify(&other_key.public, &authority.public);
        assert!(stolen.is_none());
        for at in (0..CERTIFICATE).step_by(5) {
            let mut altered = certificate.clone();
            altered.0[at] ^= 1;
            assert!(altered.verify(&key.public, &authority.public).is_none());
        }
    }

    #[test]
    fn an_authority_is_read_back_with_its_list_and_is_no_drivers_key() {
        let (authority, key) = signed("ann", "").unwrap();
        let file = authority.file_text().0;
        let saved = format!("\u{feff}{}", file.replace('\n', "\r\n"));
        let read = Authority::parse(saved.as_bytes()).unwrap();
        assert_eq!(read.trust_line(), authority.trust_line());
        assert_eq!(read.issued()[1..], [key.named()]);
        PrivateKey::parse(file.as_bytes()).unwrap_err();
        Authority::parse(key.file_text().as_bytes()).unwrap_err();
    }

    #[test]
    fn a_groups_name_and_a_subject_that_does_not_fit_are_not_signed() {
        let groups = vec!["g".repeat(40); 5].join(",");
        for (name, groups, expected) in [
            ("members", "clients", "both a driver and a group"),
            ("ann", &*groups, "208 characters; a signed key may have 192"),
        ] {
            let error = signed(name, groups).unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
    }
}
