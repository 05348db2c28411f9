//! The trust file, which gives each trusted public key a name and groups.

use std::collections::{BTreeMap, BTreeSet};

use taranis_runtime::io::whole_file::decode;

use super::{
    Entry, KeyError, PRIVATE_MARK,
    authority::{AUTHORITY_MARK, Authority, Certificate, NamedKey},
    check_strength, first_word, lines, name_is_group,
};
use crate::driver::encryption::{
    binding::PeerId, primitives::is_verifying_key, settings::Peers, wire::KEY,
};

/// The first words of the lines that list no driver. They are invalid names, so a release that does not know them
/// refuses the file.
pub(super) const AUTHORITY: &str = "@authority";
const REVOKED: &str = "@revoked";

/// A trusted driver.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Identity {
    pub(crate) id: PeerId,
    pub(crate) name: String,
    groups: Vec<String>,
    /// The authority that has signed the key, unless the file lists it.
    signer: Option<[u8; KEY]>,
}

impl Identity {
    pub(crate) fn is_among(&self, peers: &Peers) -> bool {
        peers.admits(&self.name, &self.groups)
    }
}

/// The contents of a trust file. A running driver adds the signed keys that peers have shown to it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Trust {
    by_key: BTreeMap<[u8; KEY], Identity>,
    /// The id of each name that has ever been trusted.
    ids: BTreeMap<String, PeerId>,
    authorities: BTreeSet<[u8; KEY]>,
    /// The revoked keys, with their names.
    revoked: BTreeMap<[u8; KEY], String>,
    /// Whether the file lists a key that is not revoked.
    lists_keys: bool,
}

impl Trust {
    /// Parses a trust file.
    ///
    /// # Errors
    /// Fails if a line is invalid, or if the file admits nobody.
    pub fn parse(file: &[u8]) -> Result<Self, KeyError> {
        Self::default().successor(file)
    }

    /// Returns the keys of the drivers and the authorities that the file names and does not revoke.
    pub fn listed(&self) -> Vec<NamedKey> {
        let listed = self.by_key.iter().filter(|(_, it)| it.signer.is_none());
        let drivers = listed.map(|(key, it)| (&*it.name, key));
        let all = self
            .authorities
            .iter()
            .map(|key| (Authority::NAME, key))
            .chain(drivers);
        all.map(|(name, key)| NamedKey {
            name: name.to_owned(),
            key: *key,
        })
        .collect()
    }

    /// Returns the number of revoked keys. Revocations are only ever added, so a newer file has more.
    pub fn revocations(&self) -> usize {
        self.revoked.len()
    }

    /// Returns the line that revokes `key`, unless the file has it.
    pub fn missing_revocation(&self, key: &NamedKey) -> Option<String> {
        (!self.is_revoked(&key.key)).then(|| format!("{REVOKED} {key}"))
    }

    /// Parses the next version of the file. Each name keeps its id.
    pub(crate) fn successor(&self, file: &[u8]) -> Result<Self, KeyError> {
        let invalid = |fault: &str| {
            KeyError::Invalid(format!(
                "{fault}; expected lines of NAME KEY GROUP,… as `taranis keys show FILE` prints them"
            ))
        };
        let mut next = Self {
            ids: self.ids.clone(),
            ..Self::default()
        };
        let text = decode(file).map_err(|error| invalid(&error.to_string()))?;
        for (number, line) in lines(&text) {
            next.add(line, self)
                .map_err(|fault| invalid(&format!("line {number}: {fault}")))?;
        }
        next.by_key.retain(|key, _| !next.revoked.contains_key(key));
        next.authorities
            .retain(|key| !next.revoked.contains_key(key));
        next.lists_keys = !next.by_key.is_empty();
        // A failed command or an empty secret leaves such a file, which would revoke every key.
        if !next.lists_keys && !next.has_authority() {
            return Err(invalid("it lists no key"));
        }
        // Otherwise a driver could gain a group's access by its name.
        let groups: BTreeSet<_> = next.by_key.values().flat_map(|it| &it.groups).collect();
        if let Some(both) = next.by_key.values().find(|it| groups.contains(&it.name)) {
            return Err(KeyError::Invalid(name_is_group(&both.name)));
        }
        for (key, identity) in &self.by_key {
            let is_signed = identity
                .signer
                .is_some_and(|it| next.authorities.contains(&it));
            if is_signed && next.is_unknown(key) {
                next.insert(*key, identity.clone());
            }
        }
        Ok(next)
    }

    /// Returns whether a trusted driver may be in this group. An authority may have signed any.
    pub(crate) fn has_group(&self, group: &str) -> bool {
        let mut groups = self.by_key.values().flat_map(|it| &it.groups);
        self.has_authority() || groups.any(|it| it == group)
    }

    pub(crate) fn has_authority(&self) -> bool {
        !self.authorities.is_empty()
    }

    pub(crate) const fn lists_keys(&self) -> bool {
        self.lists_keys
    }

    /// Returns the name under which a key is revoked, if it is.
    pub(crate) fn revoked_name(&self, key: &[u8; KEY]) -> Option<&str> {
        self.revoked.get(key).map(String::as_str)
    }

    fn is_revoked(&self, key: &[u8; KEY]) -> bool {
        self.revoked.contains_key(key)
    }

    fn is_unknown(&self, key: &[u8; KEY]) -> bool {
        !self.by_key.contains_key(key) && !self.is_revoked(key)
    }

    /// Trusts an unknown key from now on, if an authority has signed its certificate. Returns the new identity.
    pub(crate) fn learn(&mut self, key: &[u8; KEY], certificate: &Certificate) -> Option<Identity> {
        let mut authorities = self.authorities.iter().filter(|_| self.is_unknown(key));
        let (signer, entry) =
            authorities.find_map(|it| Some((*it, certificate.verify(key, it)?)))?;
        let identity = self.identify(entry, Some(signer));
        self.insert(*key, identity.clone());
        Some(identity)
    }

    /// Adds a key that another copy has learned.
    pub(crate) fn insert(&mut self, key: [u8; KEY], identity: Identity) {
        self.ids.insert(identity.name.clone(), identity.id);
        self.by_key.insert(key, identity);
    }

    fn identify(&mut self, entry: Entry, signer: Option<[u8; KEY]>) -> Identity {
        let Entry { name, groups, .. } = entry;
        let unused = PeerId(self.ids.len());
        let id = *self.ids.entry(name.clone()).or_insert(unused);
        Identity {
            id,
            name,
            groups,
            signer,
        }
    }

    fn add(&mut self, line: &str, previous: &Self) -> Result<(), String> {
        match first_word(line) {
            (PRIVATE_MARK | AUTHORITY_MARK, _) => return Err("it holds a private key".to_owned()),
            (AUTHORITY, rest) => {
                let Entry { name, key, .. } = Entry::parse(rest)?;
                if !is_verifying_key(&key) {
                    return Err(format!("the key of `{name}` is no authority's"));
                }
                self.authorities.insert(*key);
            }
            (REVOKED, rest) => {
                let Entry { name, key, .. } = Entry::parse(rest)?;
                self.revoked.insert(*key, name);
            }
            _ => self.list(Entry::parse(line)?, previous)?,
        }
        Ok(())
    }

    fn list(&mut self, entry: Entry, previous: &Self) -> Result<(), String> {
        let key = *entry.key;
        // The check is slow, so only a new key gets it.
        if previous.identity(&key).is_none() {
            check_strength(&entry.name, &key)?;
        }
        let identity = self.identify(entry, None);
        match self.by_key.get(&key) {
            Some(earlier) if *earlier != identity => Err(format!(
                "its key is already listed, for `{}`, with another name or other groups",
                earlier.name
            )),
            _ => {
                self.by_key.insert(key, identity);
                Ok(())
            }
        }
    }

    pub(crate) fn identity(&self, key: &[u8; KEY]) -> Option<&Identity> {
        self.by_key.get(key)
    }

    /// Returns whether a later version of the file has removed, revoked or changed any key of this one.
    pub(crate) fn is_narrowed_by(&self, later: &Self) -> bool {
        self.by_key
            .iter()
            .any(|(key, identity)| later.identity(key) != Some(identity))
    }

    pub(crate) fn name(&self, id: PeerId) -> Option<&str> {
        let found = self.ids.iter().find(|(_, it)| **it == id);
        found.map(|(name, _)| name.as_str())
    }

    /// Describes the file for the log.
    pub(crate) fn summary(&self) -> String {
        let authorities = self.authorities.len();
        let listed = self.listed().len() - authorities;
        format!(
            "{listed} keys, {authorities} authorities and {} revocations",
            self.revocations()
        )
    }
}

#[cfg(test)]
mod tests {
    use taranis_runtime::config::Setting as _;

    use super::*;
    use crate::driver::encryption::keys::encoded;

    fn file() -> String {
        let [a, b, c] = [1, 2, 3].map(|byte| encoded(&[byte; KEY]));
        format!("ann {a} members,eu\nann {b} members\nbob {c}\n")
    }

    fn parse(file: impl AsRef<[u8]>) -> Result<Trust, String> {
        Trust::parse(file.as_ref()).map_err(|error| error.to_string())
    }

    #[test]
    fn names_and_groups_admit_keys_and_a_name_keeps_its_id() {
        let trust = parse(file()).unwrap();
        let admitted = |list| {
            let peers = Peers::parse(list).unwrap();
            [1, 2, 3].map(|byte| trust.identity(&[byte; KEY]).unwrap().is_among(&peers))
        };
        assert_eq!(admitted(""), [true; 3]);
        assert_eq!(admitted("ann"), [true, true, false]);
        assert_eq!(admitted("eu, bob"), [true, false, true]);
        assert_eq!([",", "a b", "a|b"].map(Peers::parse), [None, None, None]);
        let line = format!("bob {}", encoded(&[4; KEY]));
        let later = trust.successor(line.as_bytes()).unwrap();
        let id = |trust: &Trust, byte| trust.identity(&[byte; KEY]).map(|it| it.id);
        assert_eq!([id(&later, 3), id(&later, 4)], [None, id(&trust, 3)]);
        assert!(id(&trust, 1) == id(&trust, 2) && id(&trust, 1) != id(&trust, 3));
    }

    #[test]
    fn variants_of_encoding_line_endings_and_whitespace_are_accepted() {
        let wide = format!("\u{feff}{}", file());
        let wide: Vec<_> = wide.encode_utf16().flat_map(u16::to_le_bytes).collect();
        assert_eq!(parse(wide), parse(file()));
        for variant in [
            format!("\u{feff}# The members\n\n{}", file()),
            file().replace('\n', "\r\n"),
            file().replace('\n', "\r"),
            file().replace('\n', "  # a comment\n\u{feff}  "),
            file().replace(' ', " \t\u{a0}").replace(',', " , "),
            file().replace('=', ""),
            file().trim().to_owned(),
            file().repeat(2),
        ] {
            assert_eq!(parse(&variant), Ok(parse(file()).unwrap()), "{variant}");
        }
    }

    #[test]
    fn an_error_names_the_line_and_the_fault() {
        let [old, new] = [1, 9].map(|byte| encoded(&[byte; KEY]));
        for (line, expected) in [
            (
                "eve".to_owned(),
                "line 4: the key after `eve` is not 32 bytes",
            ),
            (format!("eve {}", &new[4..]), "it has 40 characters"),
            (
                format!("\u{1b}[2J {new}"),
                r#"the name "\u{1b}[2J" is invalid"#,
            ),
            (format!("eve {new} a b"), r#"the name "a b" is invalid"#),
            (format!("eve {old}"), "already listed, for `ann`"),
            (format!("@revoked {new}"), "a name has 44 characters"),
            (
                format!("@authorty ca {new}"),
                "the name \"@authorty\" is invalid",
            ),
            (
                format!("{AUTHORITY_MARK} ca {new}"),
                "it holds a private key",
            ),
            (format!("members {new}"), "both a driver and a group"),
            (
                format!("{PRIVATE_MARK} eve {new}"),
                "it holds a private key",
            ),
        ] {
            let error = parse(file() + &line).unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
        assert!(parse(b"ann \xff").unwrap_err().contains("not UTF-8"));
    }
}
