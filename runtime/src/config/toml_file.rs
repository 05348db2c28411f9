//! Reads settings from a TOML file, one section at a time. A key that no section uses is an error.

use toml::{
    Spanned,
    de::{DeTable, DeValue},
};

use super::{ConfigError, Settings, nearest, refused_value};

/// A parsed TOML file that is applied to settings one section at a time. Any key that is left
/// unused at the end is an error.
pub struct TomlFile<'t> {
    name: String,
    text: &'t str,
    root: DeTable<'t>,
    errors: Vec<ConfigError>,
    sections: Vec<&'static str>,
    taken: Vec<MatchedKey>,
}

/// A key from a file that matched a setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MatchedKey {
    /// The key's section.
    pub section: &'static str,
    /// The key.
    pub key: &'static str,
    /// The key's line number, starting at 1.
    pub line: usize,
}

impl<'t> TomlFile<'t> {
    /// Parses `text`. `name` identifies the file in error messages.
    ///
    /// # Errors
    /// [`ConfigError::Syntax`] if the text is not valid TOML.
    pub fn parse(name: &str, text: &'t str) -> Result<Self, ConfigError> {
        let root = DeTable::parse(text).map_err(|error| {
            let at = error.span().map_or(0, |span| span.start);
            ConfigError::Syntax {
                file: format!("{name}:{}", line_at(text, at)),
                problem: error.message().replace('\n', "; ") + &likely_cause(text, at),
            }
        })?;
        let root = root.into_inner();
        Ok(Self {
            name: name.to_owned(),
            text,
            root,
            errors: Vec::new(),
            sections: Vec::new(),
            taken: Vec::new(),
        })
    }

    /// Applies the section `[section]` to `settings`. Each key is applied at most once, and a
    /// missing section changes nothing.
    pub fn take<S: Settings>(&mut self, section: &'static str, settings: &mut S) {
        self.sections.push(section);
        let Some((_, value)) = self.root.remove_entry(section) else {
            return;
        };
        let line = self.line_of(value.span().start);
        let DeValue::Table(table) = value.into_inner() else {
            self.errors.push(ConfigError::BadValue {
                place: format!("{}:{line}: {section}", self.name),
                value: "a value".to_owned(),
                allowed: format!("a section, written [{section}]"),
            });
            return;
        };
        // Apply the keys in file order, so that errors are reported in that order.
        let mut keys: Vec<_> = table.iter().collect();
        keys.sort_by_key(|(key, _)| key.span().start);
        for (key, value) in keys {
            self.take_key(section, key, value, settings);
        }
    }

    /// Returns all keys that have matched a setting so far.
    pub fn taken(&self) -> &[MatchedKey] {
        &self.taken
    }

    /// Returns all errors: those of each applied section in file order, followed by unknown
    /// sections.
    pub fn finish(mut self) -> Vec<ConfigError> {
        for key in self.root.keys() {
            let name: &str = key.get_ref();
            let place = format!("{}:{}: {name}", self.name, self.line_of(key.span().start));
            let nearest = nearest(name, self.sections.iter().copied()).map(str::to_owned);
            self.errors.push(ConfigError::UnknownKey { place, nearest });
        }
        self.errors
    }

    fn take_key<S: Settings>(
        &mut self,
        section: &'static str,
        key: &Spanned<std::borrow::Cow<'_, str>>,
        value: &Spanned<DeValue<'_>>,
        settings: &mut S,
    ) {
        let name = key.get_ref().as_ref();
        let line = self.line_of(key.span().start);
        let place = format!("{}:{line}: {section}.{name}", self.name);
        let Some(row) = S::rows().iter().find(|row| row.key == name) else {
            let known = S::rows().iter().map(|row| row.key);
            let nearest = nearest(name, known).map(str::to_owned);
            self.errors.push(ConfigError::UnknownKey { place, nearest });
            return;
        };
        self.taken.push(MatchedKey {
            section,
            key: row.key,
            line,
        });
        let Some(text) = text_of(value.get_ref()) else {
            self.errors.push(ConfigError::BadValue {
                place,
                value: "a section or a date".to_owned(),
                allowed: row.allowed.to_owned(),
            });
            return;
        };
        if let Err(allowed) = settings.set(row.key, &text) {
            let refused = refused_value(settings, row.key, &text, place, allowed);
            self.errors.push(refused);
        }
    }

    fn line_of(&self, at: usize) -> usize {
        line_at(self.text, at)
    }
}

/// Returns the line number, starting at 1, of the byte at offset `at`.
fn line_at(text: &str, at: usize) -> usize {
    let before = text.as_bytes().iter().take(at);
    before.filter(|byte| **byte == b'\n').count() + 1
}

/// Returns a hint about common editing mistakes in the line at offset `at`, which the parser does
/// not explain. The hint does not quote the line, because it may contain a password.
fn likely_cause(text: &str, at: usize) -> String {
    let line = text.lines().nth(line_at(text, at) - 1).unwrap_or_default();
    let line = line.split('#').next().unwrap_or_default();
    if line.starts_with("```") {
        return "; the line is a Markdown code fence and must be removed".to_owned();
    }
    let is_odd = |c: &char| !c.is_ascii() && !c.is_alphanumeric();
    if let Some(odd) = line.chars().find(is_odd) {
        let code = u32::from(odd);
        return format!(
            "; the line contains `{odd}` (U+{code:04X}), but quotes, spaces and punctuation must be ASCII"
        );
    }
    let value = line.split_once('=').map_or("", |(_, value)| value.trim());
    if value.starts_with(|c: char| c.is_ascii_digit()) && value.parse::<f64>().is_err() {
        return "; a value that is not a plain number must be quoted, as in \"16m\" or \"10s\""
            .to_owned();
    }
    String::new()
}

/// Returns a scalar as text, or a list of scalars joined by commas.
fn text_of(value: &DeValue<'_>) -> Option<String> {
    match value {
        DeValue::String(text) => Some(text.to_string()),
        DeValue::Integer(number) => {
            let value = i128::from_str_radix(number.as_str(), number.radix());
            Some(value.map_or_else(|_| number.to_string(), |value| value.to_string()))
        }
        DeValue::Float(number) => Some(number.to_string()),
        DeValue::Boolean(on) => Some(on.to_string()),
        DeValue::Array(items) => {
            let texts: Option<Vec<_>> = items.iter().map(|item| text_of(item.get_ref())).collect();
            texts.map(|texts| texts.join(","))
        }
        DeValue::Datetime(_) | DeValue::Table(_) => None,
    }
}

#[cfg(test)]
mod tests {
    #![expect(unreachable_pub, reason = "the macro makes public structs")]

    use super::*;
    use crate::{config::Bytes, settings};

    settings! {
        /// Settings for the tests.
        pub struct Sample {
            /// A size.
            pub length: Bytes = "64k", env none, allowed "a size";
            /// A list.
            pub cores: String = "", env none, allowed "core numbers";
        }
    }

    #[test]
    fn takes_numbers_texts_and_lists() {
        let mut sample = Sample::default();
        let mut file =
            TomlFile::parse("a.toml", "[node]\nlength = 4096\ncores = [0, 1]\n").unwrap();
        file.take("node", &mut sample);
        let lines: Vec<_> = file.taken().iter().map(|it| (it.key, it.line)).collect();
        assert_eq!(lines, [("length", 2), ("cores", 3)]);
        assert_eq!(file.finish(), []);
        assert_eq!(
            sample,
            Sample {
                length: Bytes(4096),
                cores: "0,1".to_owned()
            }
        );
    }

    #[test]
    fn names_file_line_key_value_and_what_is_allowed() {
        let mut sample = Sample::default();
        let text = "[node]\nlength = \"long\"\nlenght = 5\n\n[nodes]\nx = 1\n";
        let mut file = TomlFile::parse("a.toml", text).unwrap();
        file.take("node", &mut sample);
        let errors: Vec<_> = file.finish().iter().map(ToString::to_string).collect();
        assert_eq!(
            errors,
            [
                "a.toml:2: node.length: `long` is invalid; expected a size; sizes are written as 1408, 64k, 16m or 1g",
                "a.toml:3: node.lenght: there is no such key; did you mean `length`?",
                "a.toml:5: nodes: there is no such key; did you mean `node`?",
            ]
        );
        assert!(TomlFile::parse("a.toml", "[node\n").is_err());
    }

    #[test]
    fn a_byte_order_mark_crlf_and_all_number_formats_are_accepted() {
        for text in [
            "\u{feff}[node]\r\nlength = 4096\r\n",
            "[ node ]\n\tlength\t=\t'4 KB'",
            "node.length = 4_096",
            "node.length = +4096",
            "node.length = 0x1000",
            "node.length = 4096.0",
        ] {
            let mut sample = Sample::default();
            let mut file = TomlFile::parse("a.toml", text).unwrap();
            file.take("node", &mut sample);
            assert_eq!(
                (file.finish(), sample.length),
                (vec![], Bytes(4096)),
                "{text}"
            );
        }
    }

    #[test]
    fn invalid_toml_is_refused_with_its_likely_cause() {
        for (line, cause) in [
            ("length = “4k”", "U+201C"),
            ("length\u{a0}= 4096", "U+00A0"),
            ("```toml", "Markdown"),
            ("length = 4k", "must be quoted"),
            ("length = 4 KB", "must be quoted"),
        ] {
            let text = format!("[node]\n{line}\n");
            let refused = TomlFile::parse("a.toml", &text).err().unwrap().to_string();
            assert!(
                refused.starts_with("a.toml:2: ") && refused.contains(cause),
                "{refused}"
            );
        }
    }
}
