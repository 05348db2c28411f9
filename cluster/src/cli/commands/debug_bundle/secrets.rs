//! Keeps secrets out of a debug bundle.
//!
//! The bundle never takes the value of a secret setting or of any environment variable. As a second
//! line of defence, known secrets are also removed wherever else they appear, because a client may
//! have put one into a label, a channel or an error.

use std::cmp::Reverse;

use crate::node::secret_ids::SECRET_SESSION_IDS;

const MASK: &str = "<redacted>";
/// A setting or a variable is secret if its name contains one of these words.
const WORDS: [&str; 6] = ["credential", "passw", "secret", "token", "_key", "_pass"];
/// A shorter text occurs by chance, and masking it everywhere would reveal it.
const LENGTH_MIN: usize = 4;
/// The text before the id of an archive's control session, which may be any number.
const ARCHIVE_SESSION: &str = "controlSessionId=";

/// The texts that must not appear in the bundle.
#[derive(Default)]
pub(super) struct Secrets(Vec<String>);

impl Secrets {
    /// Remembers the value of a setting or a variable if its name marks it as secret, and returns
    /// whether it does.
    pub(super) fn note(&mut self, name: &str, value: &str) -> bool {
        let name = name.to_ascii_lowercase();
        if value.is_empty() || !WORDS.iter().any(|word| name.contains(word)) {
            return false;
        }
        // Credentials have the form NAME:PASSWORD.
        let password = value.split_once(':').map(|(_, password)| password);
        for text in [value].into_iter().chain(password) {
            if text.len() >= LENGTH_MIN {
                let in_toml = text.replace('\\', r"\\").replace('"', r#"\""#);
                let as_read = text.replace(r#"\""#, "\"").replace(r"\\", r"\");
                self.0.extend([text.to_owned(), in_toml, as_read]);
            }
        }
        // One secret may be a part of another.
        self.0.sort_by_key(|text| Reverse(text.len()));
        true
    }

    /// Returns the `key = value` lines of printed settings with each secret value masked, and
    /// remembers those values.
    pub(super) fn mask_settings(&mut self, toml: &str) -> String {
        let lines = toml.lines().map(|line| match line.split_once(" = ") {
            Some((key, value)) if !key.starts_with('#') && self.note(key, unquoted(value)) => {
                format!("{key} = \"{MASK}\"\n")
            }
            _ => format!("{line}\n"),
        });
        lines.collect()
    }

    /// Masks all remembered secrets and all secret session ids.
    pub(super) fn mask(&self, text: &str) -> String {
        let replace = |text: String, secret: &String| text.replace(secret, MASK);
        let text = self.0.iter().fold(text.to_owned(), replace);
        let mut masked = String::new();
        for piece in text.split_inclusive(|it: char| !it.is_ascii_digit()) {
            let digits = piece.trim_end_matches(|it: char| !it.is_ascii_digit());
            let is_secret = digits.parse().is_ok_and(|id| {
                SECRET_SESSION_IDS.contains(&id) || masked.ends_with(ARCHIVE_SESSION)
            });
            masked.push_str(if is_secret { MASK } else { digits });
            masked.push_str(&piece[digits.len()..]);
        }
        masked
    }
}

fn unquoted(value: &str) -> &str {
    let inner = value.strip_prefix('"').and_then(|it| it.strip_suffix('"'));
    inner.unwrap_or(value)
}
