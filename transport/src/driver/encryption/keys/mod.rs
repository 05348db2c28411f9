//! The text form of keys. A line is `NAME KEY GROUP,…` with the key in Base64. A key file has one
//! such line, behind a word that marks the key as private, and may have a line with its signature.

pub(super) mod authority;
pub(super) mod files;
pub(super) mod ratchet;
pub(super) mod trust;

use std::{fmt, io};

use base64::{
    Engine as _, alphabet,
    engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig},
};
use taranis_runtime::io::{SecretSource, whole_file::decode};
use zeroize::Zeroizing;

use self::authority::{Certificate, NamedKey};
use super::{
    primitives::{is_weak, public_key},
    wire::KEY,
};
use crate::security::Secret;

/// The first word of the line in a key file.
pub(super) const PRIVATE_MARK: &str = "taranis-private-key";
/// The first word of the line with an authority's signature.
const SIGNATURE_MARK: &str = "taranis-signature";
/// The maximum length of a name. It is shorter than a key in Base64, so a message that quotes a
/// name never quotes a misplaced key.
const NAME_MAX: usize = 40;

const BASE64: GeneralPurpose = GeneralPurpose::new(
    &alphabet::STANDARD,
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent),
);

/// An error in a key, a key file or a trust file. Its message never contains a private key.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum KeyError {
    /// A name or the contents of a file are invalid.
    #[error("{0}")]
    Invalid(String),
    /// A file could not be read, or the system provided no random bytes.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// This build lacks the cargo feature `encryption`.
    #[error("this build has no encryption; build it with the cargo feature `encryption`")]
    NotBuilt,
}

/// The contents of one line.
pub(crate) struct Entry {
    pub(super) name: String,
    pub(super) key: Zeroizing<[u8; KEY]>,
    pub(super) groups: Vec<String>,
}

impl Entry {
    fn generate(name: &str, groups: &str, source: &dyn SecretSource) -> Result<Self, KeyError> {
        let mut entry = Self {
            name: checked_name(name).map_err(KeyError::Invalid)?,
            key: [0; KEY].into(),
            groups: names(groups).map_err(KeyError::Invalid)?,
        };
        if entry.groups.contains(&entry.name) {
            return Err(KeyError::Invalid(name_is_group(name)));
        }
        source.fill_random(&mut *entry.key)?;
        Ok(entry)
    }

    /// Returns the line with `key`, which is the entry's own or the public one of that.
    fn line(&self, key: &[u8; KEY]) -> String {
        let Self { name, groups, .. } = self;
        let space = if groups.is_empty() { "" } else { " " };
        format!("{name} {}{space}{}", encoded(key), groups.join(","))
    }

    pub(super) fn parse(line: &str) -> Result<Self, String> {
        let (name, rest) = first_word(line);
        let (encoded, groups) = first_word(rest);
        let name = checked_name(name)?;
        let decoded = BASE64.decode(encoded).map(Zeroizing::new).ok();
        let key = decoded.and_then(|bytes| <[u8; KEY]>::try_from(&bytes[..]).ok());
        let key = key.ok_or_else(|| {
            let length = encoded.chars().count();
            format!("the key after `{name}` is not 32 bytes in Base64 (it has {length} characters)")
        })?;
        Ok(Self {
            name,
            key: key.into(),
            groups: names(groups)?,
        })
    }
}

/// A driver's private key, with the name and the groups under which it is meant to be trusted.
pub struct PrivateKey {
    entry: Entry,
    public: [u8; KEY],
    certificate: Option<Certificate>,
}

impl PrivateKey {
    /// Creates a random key. `groups` is a list that is separated by commas, and may be empty.
    ///
    /// # Errors
    /// Fails if a name is invalid, or if `source` provides no random bytes.
    pub fn generate(name: &str, groups: &str, source: &dyn SecretSource) -> Result<Self, KeyError> {
        Self::of(Entry::generate(name, groups, source)?)
    }

    /// Parses a key file.
    ///
    /// # Errors
    /// Fails unless the file holds exactly one private key.
    pub fn parse(file: &[u8]) -> Result<Self, KeyError> {
        let invalid = |fault: &str| {
            KeyError::Invalid(format!(
                "{fault}; expected a file from `taranis keys new --name NAME --out FILE`"
            ))
        };
        let text = decode(file).map_err(|error| invalid(&error.to_string()))?;
        let mut lines = lines(&text);
        let (number, line) = lines.next().ok_or_else(|| invalid("it holds no key"))?;
        let (mark, line) = first_word(line);
        if mark != PRIVATE_MARK {
            return Err(invalid(&format!("line {number} is not a private key")));
        }
        let at = |number| move |fault| invalid(&format!("line {number}: {fault}"));
        let mut key = Self::of(Entry::parse(line).map_err(at(number))?)?;
        for (number, line) in lines {
            let ((SIGNATURE_MARK, text), None) = (first_word(line), &key.certificate) else {
                return Err(invalid(&format!("line {number} follows the key")));
            };
            let signed =
                authority::signature(text).and_then(|it| Certificate::new(&key.entry, &it));
            key.certificate = Some(signed.map_err(at(number))?);
        }
        Ok(key)
    }

    fn of(entry: Entry) -> Result<Self, KeyError> {
        let public = public_key(&entry.key).ok_or(KeyError::NotBuilt)?;
        check_strength(&entry.name, &public).map_err(KeyError::Invalid)?;
        Ok(Self {
            entry,
            public,
            certificate: None,
        })
    }

    /// Returns the contents of the key file.
    pub fn file_text(&self) -> Secret {
        let line = self.entry.line(&self.entry.key);
        let signed = self.certificate.as_ref().map(Certificate::signature);
        let signed = signed.map(|it| format!("{SIGNATURE_MARK} {}\n", BASE64.encode(it)));
        Secret(format!(
            "# Keep this file secret. `taranis keys show FILE` prints its public key.\n\
             {PRIVATE_MARK} {line}\n{}",
            signed.unwrap_or_default()
        ))
    }

    /// Returns the line with the public key, for the trust files of other drivers.
    pub fn trust_line(&self) -> String {
        self.entry.line(&self.public)
    }

    /// Returns the public key with its name.
    pub fn named(&self) -> NamedKey {
        let (name, key) = (self.entry.name.clone(), self.public);
        NamedKey { name, key }
    }

    /// Returns its groups, separated by commas.
    pub fn groups(&self) -> String {
        self.entry.groups.join(",")
    }

    pub(super) fn certificate(&self) -> Option<&Certificate> {
        self.certificate.as_ref()
    }

    pub(super) fn private(&self) -> &[u8; KEY] {
        &self.entry.key
    }

    pub(super) fn public(&self) -> &[u8; KEY] {
        &self.public
    }
}

impl fmt::Debug for PrivateKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "PrivateKey({})", self.trust_line())
    }
}

/// Refuses a public key as which anybody could authenticate.
pub(super) fn check_strength(name: &str, public: &[u8; KEY]) -> Result<(), String> {
    if is_weak(public) {
        return Err(format!(
            "the key of `{name}` is weak, so that anybody could use it; create one with \
             `taranis keys new --name NAME --out FILE`"
        ));
    }
    Ok(())
}

pub(super) fn encoded(key: &[u8; KEY]) -> String {
    BASE64.encode(key)
}

/// Returns the lines that are not empty, with their numbers and without comments.
pub(super) fn lines(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let lines = text.lines().map(|line| {
        let line = line.split_once('#').map_or(line, |(before, _)| before);
        // Files that were concatenated have a byte-order mark in the middle.
        line.trim_start_matches('\u{feff}').trim()
    });
    (1..).zip(lines).filter(|(_, line)| !line.is_empty())
}

pub(super) fn first_word(text: &str) -> (&str, &str) {
    let (word, rest) = text.split_once(char::is_whitespace).unwrap_or((text, ""));
    (word, rest.trim_start())
}

/// Parses a list of names that is separated by commas.
pub(super) fn names(text: &str) -> Result<Vec<String>, String> {
    let words = text.split(',').map(str::trim);
    words
        .filter(|it| !it.is_empty())
        .map(checked_name)
        .collect()
}

/// Checks the name of a peer or a group. A valid name needs no quoting in a channel, a terminal or
/// a metric.
fn checked_name(name: &str) -> Result<String, String> {
    let allowed = format!("expected 1 to {NAME_MAX} ASCII letters, digits, `.`, `_` or `-`");
    let is_allowed = |it: char| it.is_ascii_alphanumeric() || "._-".contains(it);
    match name.chars().count() {
        length if length > NAME_MAX => Err(format!("a name has {length} characters; {allowed}")),
        length if length > 0 && name.chars().all(is_allowed) => Ok(name.to_owned()),
        _ => Err(format!("the name {name:?} is invalid; {allowed}")),
    }
}

pub(super) fn name_is_group(name: &str) -> String {
    format!("`{name}` is the name of both a driver and a group; rename one of them")
}

#[cfg(all(test, feature = "encryption"))]
mod tests {
    use taranis_runtime::io::OsSecrets;

    use super::*;

    #[test]
    fn a_key_file_is_read_back_and_its_errors_do_not_show_the_key() {
        let key = PrivateKey::generate("member-0", "members, eu", &OsSecrets::new()).unwrap();
        let (file, line, private) = (key.file_text().0, key.trust_line(), encoded(key.private()));
        assert_eq!(
            line,
            format!("member-0 {} members,eu", encoded(key.public()))
        );
        let saved = format!("\u{feff}\r\n{}", file.replace('\n', " \r\n"));
        assert_eq!(
            PrivateKey::parse(saved.as_bytes()).unwrap().trust_line(),
            line
        );
        assert!(!format!("{key:?}").contains(&private));
        for (bad, expected) in [
            (String::new(), "it holds no key"),
            (line, "line 1 is not a private key"),
            (file.repeat(2), "line 4 follows the key"),
            (
                file.replace("member-0", ""),
                "line 2: a name has 44 characters",
            ),
            (file.replace("= ", "x! "), "the key after `member-0` is not"),
        ] {
            let error = PrivateKey::parse(bad.as_bytes()).unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
            assert!(!error.contains(&private[..20]), "{error}");
        }
    }
}
