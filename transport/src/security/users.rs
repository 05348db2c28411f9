//! The users file, which lists user names and bcrypt password hashes in the format that
//! `htpasswd -B` writes.

use std::{collections::BTreeMap, str::FromStr};

use bcrypt::HashParts;
use taranis_runtime::io::whole_file::decode;

/// The maximum accepted bcrypt cost. A hash of this cost takes about a second to verify, during
/// which other logins wait.
const COST_MAX: u32 = 14;

/// A set of user names with their bcrypt password hashes.
#[derive(Clone, PartialEq, Eq)]
pub struct Users {
    hashes: BTreeMap<String, String>,
    /// The hash that is verified for unknown users, so that timing does not reveal whether a user
    /// exists.
    first: String,
}

/// An error from parsing a users file.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum UsersError {
    /// The file is not UTF-8, or contains no users.
    #[error("{0}")]
    File(&'static str),
    /// A line is invalid. The error omits the line's text, which may contain a password.
    #[error("line {line}: {fault}; expected NAME:HASH as written by `htpasswd -B`")]
    Line {
        /// The line number, starting at 1.
        line: usize,
        /// A description of the defect.
        fault: String,
    },
}

impl Users {
    /// Parses a users file. Empty lines and lines that start with `#` are ignored.
    ///
    /// # Errors
    /// [`UsersError`] for the first invalid line, or if the file is not UTF-8 or has no users.
    pub fn parse(file: &[u8]) -> Result<Self, UsersError> {
        let text = decode(file)
            .map_err(|_| UsersError::File("the file is not UTF-8; expected NAME:HASH lines"))?;
        let mut hashes = BTreeMap::new();
        for (at, line) in text.lines().enumerate() {
            let line = line.trim();
            if line.is_empty() || line.starts_with('#') {
                continue;
            }
            let refuse = |fault| UsersError::Line {
                line: at + 1,
                fault,
            };
            let (name, hash) = read_line(line).map_err(refuse)?;
            if hashes.insert(name.to_owned(), hash.to_owned()).is_some() {
                return Err(refuse(format!("`{name}` is listed twice")));
            }
        }
        let first = hashes.values().next().cloned();
        let first = first.ok_or(UsersError::File(
            "the file has no users, so no client could connect; expected NAME:HASH lines",
        ))?;
        Ok(Self { hashes, first })
    }

    /// Verifies credentials of the form `user:password` and returns the user's name if they are
    /// valid. This blocks for a time that depends on the hash's cost.
    pub(crate) fn find<'c>(&self, encoded_credentials: &'c [u8]) -> Option<&'c str> {
        let credentials = std::str::from_utf8(encoded_credentials).ok()?;
        let (name, password) = credentials.split_once(':')?;
        let hash = self.hashes.get(name);
        let is_right = bcrypt::verify(password, hash.unwrap_or(&self.first)).unwrap_or(false);
        (is_right && hash.is_some()).then_some(name)
    }
}

impl std::fmt::Debug for Users {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_set().entries(self.hashes.keys()).finish()
    }
}

/// Returns the line of a users file for a name and a password, or `None` if the system has no random
/// bytes for the salt.
pub fn users_line(name: &str, password: &str) -> Option<String> {
    // This is the default cost of `htpasswd -B`.
    let hash = bcrypt::hash(password, 5).ok()?;
    Some(format!("{name}:{hash}\n"))
}

fn read_line(line: &str) -> Result<(&str, &str), String> {
    let (name, hash) = line.split_once(':').ok_or("there is no `:`")?;
    if name.is_empty() {
        return Err("the user name is empty".to_owned());
    }
    let parts = HashParts::from_str(hash)
        .map_err(|_| format!("the text after `{name}:` is not a bcrypt hash"))?;
    let cost = parts.get_cost();
    if !(4..=COST_MAX).contains(&cost) {
        return Err(format!(
            "the hash of `{name}` has a cost of {cost}, but the cost must be from 4 to {COST_MAX}"
        ));
    }
    Ok((name, hash))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The hash of `secret`, created with `htpasswd -B -C 4`.
    const SECRET: &str = "$2y$04$aIEZqjCT4k.SKjGG5o4EIepZ/3XZPdkygEcbsFsoXxIfRzPig0GYG";

    fn hash_of(password: &str) -> String {
        bcrypt::hash(password, 4).unwrap()
    }

    #[test]
    fn a_byte_order_mark_comments_crlf_and_blanks_are_accepted() {
        let (ann, bob) = (SECRET, hash_of("with:colon"));
        let file = format!("\u{feff}# ours\r\n\r\nann:{ann}\r\n  bob:{bob}  \r\n");
        let users = Users::parse(file.as_bytes()).unwrap();
        assert_eq!(users.find(b"ann:secret"), Some("ann"));
        assert_eq!(users.find(b"bob:with:colon"), Some("bob"));
        for wrong in [
            &b"ann:Secret"[..],
            b"ann:",
            b"ann",
            b"",
            b"eve:secret",
            b":secret",
            b"\xff:secret",
        ] {
            assert_eq!(users.find(wrong), None, "{wrong:?}");
        }
        assert_eq!(format!("{users:?}"), r#"{"ann", "bob"}"#);
    }

    #[test]
    fn lines_that_end_in_cr_alone_give_the_same_users() {
        let clean = format!("ann:{SECRET}\n# Left:\n#eve:{SECRET}\nbob:{SECRET}\n");
        let users = Users::parse(clean.as_bytes()).unwrap();
        assert_eq!(
            Users::parse(clean.replace('\n', "\r").as_bytes()),
            Ok(users)
        );
    }

    #[test]
    fn an_invalid_line_is_reported_without_text_that_may_be_a_password() {
        let good = SECRET;
        let dear = good.replace("$04$", "$17$");
        for (file, fault) in [
            ("\nann".to_owned(), "line 2: there is no `:`"),
            (format!(":{good}"), "line 1: the user name is empty"),
            (
                "ann:secret".to_owned(),
                "line 1: the text after `ann:` is not a bcrypt hash",
            ),
            (
                "ann:$apr1$x$y".to_owned(),
                "line 1: the text after `ann:` is not a bcrypt hash",
            ),
            (
                format!("ann:{dear}"),
                "line 1: the hash of `ann` has a cost of 17",
            ),
            (
                format!("ann:{good}\nann:{good}"),
                "line 2: `ann` is listed twice",
            ),
            ("# nobody\n".to_owned(), "the file has no users"),
        ] {
            let refused = Users::parse(file.as_bytes()).unwrap_err().to_string();
            assert!(refused.starts_with(fault), "{refused}");
            assert!(refused.contains("expected") && !refused.contains("secret"));
        }
        assert!(Users::parse(b"\xff\xfe").is_err());
    }
}
