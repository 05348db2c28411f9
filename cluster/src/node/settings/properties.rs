//! Aeron properties, read from `-Dname=value` arguments and from properties files. Each property is
//! an alternative name for one of Aeron's environment variables (spec 04 §4.4).

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

use java_properties::{LineContent, PropertiesIter};
use taranis_runtime::config::ConfigError;
use taranis_runtime::io::whole_file::{SMALL_FILE_MAX, decode, decode_latin_1, read_at_most};

use crate::node::error::NodeError;

/// A set of Aeron properties, keyed by the equivalent environment variable. For example,
/// `aeron.mtu.length` is stored as `AERON_MTU_LENGTH`.
#[derive(Clone, Debug, Default)]
pub(crate) struct Properties(BTreeMap<String, Property>);

#[derive(Clone, Debug)]
struct Property {
    value: String,
    /// The property's origin and name as the user wrote it, for error messages.
    place: String,
}

impl Properties {
    /// Loads `name=value` definitions, and then the files in order. As in Aeron, later values
    /// override earlier ones. This blocks on file I/O, so call it at start-up.
    ///
    /// # Errors
    /// [`NodeError::Settings`] if a definition has no `=`, or if a file cannot be read.
    pub(crate) fn load(definitions: &[String], files: &[PathBuf]) -> Result<Self, NodeError> {
        let mut properties = Self::default();
        for definition in definitions {
            let Some((name, value)) = definition.split_once('=') else {
                return Err(NodeError::invalid(ConfigError::BadValue {
                    place: "-D".to_owned(),
                    value: format!("`{definition}`"),
                    allowed: "name=value".to_owned(),
                }));
            };
            properties.put("-D", name, value);
        }
        for file in files {
            properties.take_file(file).map_err(NodeError::invalid)?;
        }
        Ok(properties)
    }

    /// Returns the value of the property that corresponds to an environment variable. An empty
    /// value cancels the value in the environment.
    pub(crate) fn get(&self, variable: &str) -> Option<String> {
        self.0.get(variable).map(|property| property.value.clone())
    }

    /// Returns the names of the environment variables that correspond to the properties.
    pub(crate) fn variables(&self) -> impl Iterator<Item = String> {
        self.0.keys().cloned()
    }

    /// Rewrites an error so that it names the property and line of each invalid value, instead of
    /// the equivalent environment variable.
    pub(crate) fn place(&self, mut error: NodeError) -> NodeError {
        if let NodeError::Settings(faults) = &mut error {
            for fault in faults {
                if let ConfigError::BadValue { place, .. } = fault
                    && let Some(property) = self.0.get(place)
                {
                    place.clone_from(&property.place);
                }
            }
        }
        error
    }

    fn take_file(&mut self, given: &Path) -> Result<(), ConfigError> {
        let refused = |problem| ConfigError::Syntax {
            file: given.display().to_string(),
            problem,
        };
        if given.extension().is_some_and(|it| it == "toml") {
            return Err(refused(
                "is not a properties file; pass TOML files with --config".to_owned(),
            ));
        }
        let url = given.to_str().and_then(|it| it.strip_prefix("file://"));
        let bytes =
            read_at_most(url.map_or(given, Path::new), SMALL_FILE_MAX).map_err(|error| {
                refused(format!(
                    "can't be read: {error}; expected a local properties file"
                ))
            })?;
        let text = decode_latin_1(&bytes).map_err(|error| refused(error.to_string()))?;
        if text.contains('\0') {
            return Err(refused(
                "contains zero bytes, as UTF-16 without a byte-order mark does; expected Latin-1"
                    .to_owned(),
            ));
        }
        let entries = entries_in(given, &text)?;
        refuse_ambiguous(given, &bytes, &entries)?;
        for Entry { place, name, value } in entries {
            // Unlike in Java, an invisible space at the end of a line does not name another directory.
            self.put(&format!("{place}: "), &name, value.trim_end());
        }
        Ok(())
    }

    fn put(&mut self, origin: &str, name: &str, value: &str) {
        let variable = match name {
            "aeron.name.resolver.threshold" => "AERON_DRIVER_NAME_RESOLVER_THRESHOLD".to_owned(),
            _ => name.to_ascii_uppercase().replace('.', "_"),
        };
        let (value, place) = (value.to_owned(), format!("{origin}{name}"));
        self.0.insert(variable, Property { value, place });
    }
}

/// A property in a file.
struct Entry {
    /// The file and the number of the first line.
    place: String,
    name: String,
    value: String,
}

/// Refuses a value that has a different reading in UTF-8, because Aeron's Java driver reads Latin-1, and its C
/// driver takes the bytes. A byte-order mark leaves one reading.
fn refuse_ambiguous(file: &Path, bytes: &[u8], entries: &[Entry]) -> Result<(), ConfigError> {
    let text = decode(String::from_utf8_lossy(bytes).as_bytes()).unwrap_or_default();
    for (entry, other) in entries
        .iter()
        .zip(entries_in(file, &text).unwrap_or_default())
    {
        let is_utf_8 = !other.value.contains([char::REPLACEMENT_CHARACTER, '\0']);
        if is_utf_8 && other.name == entry.name && other.value != entry.value {
            let remedy = match entry.name.to_ascii_lowercase().ends_with("credentials") {
                true => "Write its other characters as escapes such as \\u00e9".to_owned(),
                false => format!(
                    "Write {} for UTF-8, or {} for Latin-1",
                    reading(&other.value),
                    reading(&entry.value)
                ),
            };
            return Err(ConfigError::Syntax {
                file: entry.place.clone(),
                problem: format!(
                    "{} is not ASCII, and can be read as UTF-8 or as Latin-1. {remedy}, or save the \
                     file as UTF-8 with a byte-order mark",
                    entry.name
                ),
            });
        }
    }
    Ok(())
}

/// Shows a value with the escapes of a properties file, and says whether it names an existing file.
fn reading(value: &str) -> String {
    let value = value.trim_end();
    let escape = |unit: u16| match char::from_u32(unit.into()) {
        Some('\\') => "\\\\".to_owned(),
        Some(plain @ ' '..='~') => plain.to_string(),
        _ => format!("\\u{unit:04x}"),
    };
    let escaped: String = value.encode_utf16().map(escape).collect();
    match Path::new(value).exists() {
        true => format!("`{escaped}` (which exists on disk)"),
        false => format!("`{escaped}`"),
    }
}

fn entries_in(file: &Path, text: &str) -> Result<Vec<Entry>, ConfigError> {
    // The library needs a byte-order mark to take UTF-8, and drops a last line that ends in a backslash.
    let marked = format!("\u{feff}{text}\n");
    let lines: Vec<_> = text.lines().collect();
    let is_comment = |number: usize| {
        let line = lines.get(number.wrapping_sub(1));
        line.is_some_and(|it| it.trim_ascii_start().starts_with(['#', '!']))
    };
    let place = |number| format!("{}:{number}", file.display());
    let mut entries = Vec::new();
    for line in PropertiesIter::new(marked.as_bytes()) {
        match line.map(|it| (it.line_number(), it.consume_content())) {
            Ok((number, LineContent::KVPair(name, value))) => {
                let place = place(number);
                entries.push(Entry { place, name, value });
            }
            Ok((_, LineContent::Comment(_))) => {}
            // Unlike Java, the library also decodes the escapes in comments.
            Err(error) if error.line_number().is_some_and(is_comment) => {}
            Err(error) => {
                return Err(ConfigError::Syntax {
                    file: place(error.line_number().unwrap_or_default()),
                    problem: "has an invalid escape; expected \\u and four hexadecimal digits \
                              outside D800 to DFFF, or \\\\ for a backslash"
                        .to_owned(),
                });
            }
        }
    }
    Ok(entries)
}

#[cfg(test)]
mod tests {
    use std::{fs, time::Duration};

    use taranis_runtime::testing::{FreshDir, peer::Peer};

    use super::*;

    /// Files that Java reads. The names of their properties begin with `test.`.
    const FILES: [&[u8]; 12] = [
        b"test.a=1\ntest.b : 2\r\n\ttest.c 3\rtest.d\n\x0Ctest.e==:\ntest.a=last",
        b"test.a=C:\\\\dir\\\\\ntest.b=2\n",
        b"test.a=one\\\\\\\n   two\\\r\n\t#three\\\rfour\n",
        b"test.a=caf\\u00e9 \\u20AC\ntest.\\u0062=2\n",
        b"# \xA9 2020\ntest.a=caf\xE9\n",
        b"test.a=aeron\\:udp?endpoint\\=h\\:1\\|x\\#\\!\\q\\t\\n\\r\\f.\n",
        b"test.a=\\ 1  \ntest.b=2\\ \ntest.c=3\n",
        b"# a comment \\\ntest.a=1\n ! another\\\ntest.b=2\n",
        b"# C:\\users\\u\ntest.a=1\r  ! \\uD800\r\ntest.b=2\n",
        b"test.a=1\\\n\ntest.b=2\\",
        "# A comment may be in UTF-8: é\ntest.a=caf\\u00c3\\u00a9\n".as_bytes(),
        b"",
    ];

    fn load(dir: &FreshDir, name: &str, bytes: &[u8]) -> Result<Properties, String> {
        fs::write(dir.join(name), bytes).unwrap();
        Properties::load(&[], &[dir.join(name)]).map_err(|error| error.to_string())
    }

    #[test]
    fn a_file_has_the_properties_that_java_reads_from_it() {
        let dir = FreshDir::on_disk("properties-java");
        let (mut paths, mut ours) = (Vec::new(), Vec::new());
        for (index, bytes) in FILES.iter().enumerate() {
            let name = format!("{index}.properties");
            let pair = |(variable, it): (String, Property)| {
                let digits: String = it.value.bytes().map(|it| format!("{it:02x}")).collect();
                format!("{}={digits}", variable.to_lowercase().replace('_', "."))
            };
            let pairs = load(&dir, &name, bytes).unwrap().0.into_iter().map(pair);
            ours.push(pairs.collect::<Vec<_>>().join(" "));
            paths.push(dir.join(name).display().to_string());
        }
        let paths: Vec<_> = paths.iter().map(String::as_str).collect();
        let Some(mut java) = Peer::java("tests/peers/PropertiesPeer.java", &paths) else {
            return;
        };
        let timeout = Duration::from_secs(60);
        java.ready(timeout).unwrap();
        assert_eq!(ours, FILES.map(|_| java.line(timeout).unwrap()));
    }

    #[test]
    fn a_byte_order_mark_names_the_encoding() {
        let dir = FreshDir::on_disk("properties-mark");
        let text = "\u{feff}aeron.dir=/café€😀\r\n";
        let wide: Vec<_> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        for bytes in [text.as_bytes(), &wide] {
            let read = load(&dir, "a", bytes).unwrap().get("AERON_DIR");
            assert_eq!(read.as_deref(), Some("/café€😀"));
        }
    }

    #[test]
    fn a_value_with_two_readings_is_refused_with_both_and_the_one_on_disk() {
        let dir = FreshDir::on_disk("properties-ambiguous");
        let root = dir.path().display();
        let (utf_8, latin_1) = ("donn\\u00e9es", "donn\\u00c3\\u00a9es");
        for (name, escaped) in [("données", utf_8), ("donnÃ©es", latin_1)] {
            fs::create_dir(dir.join(name)).unwrap();
            let line = format!("aeron.archive.dir={root}/données \r\n");
            let refused = load(&dir, "a", &[b"# \xA9\r\n", line.as_bytes()].concat()).unwrap_err();
            for part in [
                "/a:2: ",
                utf_8,
                latin_1,
                &format!("{escaped}` (which exists"),
            ] {
                assert!(refused.contains(part), "{refused}");
            }
            assert_eq!(refused.matches("exists").count(), 1, "{refused}");
            let repaired = load(&dir, "a", format!("aeron.dir={escaped}").as_bytes());
            assert_eq!(repaired.unwrap().get("AERON_DIR").unwrap(), name);
            fs::remove_dir(dir.join(name)).unwrap();
        }
        let secret = "taranis.archive.credentials=ann:sécret";
        let refused = load(&dir, "a", secret.as_bytes()).unwrap_err();
        assert!(
            refused.contains("Latin-1") && !refused.contains("cret"),
            "{refused}"
        );
    }

    #[test]
    fn what_would_be_misread_is_refused_with_its_line() {
        let dir = FreshDir::on_disk("properties-refused");
        for (text, place, problem) in [
            ("# \\u\n\nb=C:\\users", "/a:3", "invalid escape"),
            ("b=\\uD83D\\uDE00", "/a:1", "invalid escape"),
            ("a\0=\x001\0", "/a", "zero bytes"),
        ] {
            let refused = load(&dir, "a", text.as_bytes()).unwrap_err();
            let is_named = refused.contains(&format!("{place}: ")) && refused.contains(problem);
            assert!(is_named, "{refused}");
        }
    }
}
