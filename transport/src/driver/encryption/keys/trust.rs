//! The trust file, which gives each trusted public key a name and groups.

use std::collections::{BTreeMap, BTreeSet};

use taranis_runtime::io::whole_file::decode;

use super::{Entry, KeyError, PRIVATE_MARK, check_strength, first_word, lines, name_is_group};
use crate::driver::encryption::{binding::PeerId, settings::Peers, wire::KEY};

/// A trusted driver.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Identity {
    pub(crate) id: PeerId,
    pub(crate) name: String,
    groups: Vec<String>,
}

impl Identity {
    pub(crate) fn is_among(&self, peers: &Peers) -> bool {
        peers.admits(&self.name, &self.groups)
    }
}

/// The contents of a trust file.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Trust {
    by_key: BTreeMap<[u8; KEY], Identity>,
    /// The id of each name that this file or an earlier version of it has listed.
    ids: BTreeMap<String, PeerId>,
}

impl Trust {
    /// Parses the next version of the file. Each name keeps its id.
    pub(crate) fn successor(&self, file: &[u8]) -> Result<Self, KeyError> {
        let invalid = |fault: &str| {
            KeyError::Invalid(format!(
                "{fault}; expected lines of NAME KEY GROUP,… as `taranis keys show FILE` prints them"
            ))
        };
        let mut next = Self {
            by_key: BTreeMap::new(),
            ids: self.ids.clone(),
        };
        let text = decode(file).map_err(|error| invalid(&error.to_string()))?;
        for (number, line) in lines(&text) {
            next.add(line, self)
                .map_err(|fault| invalid(&format!("line {number}: {fault}")))?;
        }
        // A failed command or an empty secret leaves such a file, which would revoke every key.
        if next.by_key.is_empty() {
            return Err(invalid("it lists no key"));
        }
        // Otherwise a driver could gain a group's access by its name.
        let groups: BTreeSet<_> = next.by_key.values().flat_map(|it| &it.groups).collect();
        if let Some(both) = next.by_key.values().find(|it| groups.contains(&it.name)) {
            return Err(KeyError::Invalid(name_is_group(&both.name)));
        }
        Ok(next)
    }

    pub(crate) fn has_group(&self, group: &str) -> bool {
        let mut groups = self.by_key.values().flat_map(|it| &it.groups);
        groups.any(|it| it == group)
    }

    fn add(&mut self, line: &str, previous: &Self) -> Result<(), String> {
        if first_word(line).0 == PRIVATE_MARK {
            return Err("it holds a private key".to_owned());
        }
        let Entry { name, key, groups } = Entry::parse(line)?;
        // The check is slow, so only a new key gets it.
        if previous.identity(&key).is_none() {
            check_strength(&name, &key)?;
        }
        let unused = PeerId(self.ids.len());
        let id = *self.ids.entry(name.clone()).or_insert(unused);
        let identity = Identity { id, name, groups };
        match self.by_key.get(&*key) {
            Some(earlier) if *earlier != identity => Err(format!(
                "its key is already listed, for `{}`, with another name or other groups",
                earlier.name
            )),
            _ => {
                self.by_key.insert(*key, identity);
                Ok(())
            }
        }
    }

    pub(crate) fn identity(&self, key: &[u8; KEY]) -> Option<&Identity> {
        self.by_key.get(key)
    }

    /// Returns whether a later version of the file has removed or changed any line of this one.
    pub(crate) fn is_narrowed_by(&self, later: &Self) -> bool {
        self.by_key
            .iter()
            .any(|(key, identity)| later.identity(key) != Some(identity))
    }

    pub(crate) fn name(&self, id: PeerId) -> Option<&str> {
        let found = self.ids.iter().find(|(_, it)| **it == id);
        found.map(|(name, _)| name.as_str())
    }

    pub(crate) fn keys(&self) -> usize {
        self.by_key.len()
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
        let parsed = Trust::default().successor(file.as_ref());
        parsed.map_err(|error| error.to_string())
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
