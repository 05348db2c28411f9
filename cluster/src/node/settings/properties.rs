//! Aeron properties, read from `-Dname=value` arguments and from properties files. Each property is
//! an alternative name for one of Aeron's environment variables (spec 04 §4.4).
//!
//! The crate `java-properties` would replace only the splitting of lines, and would add `regex`
//! and `encoding_rs` to every program that embeds a driver.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

use taranis_runtime::config::ConfigError;
use taranis_runtime::io::whole_file::{SMALL_FILE_MAX, read_at_most};

use crate::node::error::NodeError;

/// A set of Aeron properties, keyed by the equivalent environment variable. For example,
/// `aeron.mtu.length` is stored as `AERON_MTU_LENGTH`.
#[derive(Clone, Debug, Default)]
pub struct Properties(BTreeMap<String, Property>);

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
    pub fn load(definitions: &[String], files: &[PathBuf]) -> Result<Self, NodeError> {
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
    pub fn get(&self, variable: &str) -> Option<String> {
        self.0.get(variable).map(|property| property.value.clone())
    }

    /// Returns the names of the environment variables that correspond to the properties.
    pub fn variables(&self) -> impl Iterator<Item = String> {
        self.0.keys().cloned()
    }

    /// Rewrites an error so that it names the property and line of each invalid value, instead of
    /// the equivalent environment variable.
    pub fn place(&self, mut error: NodeError) -> NodeError {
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
        if bytes.contains(&0) {
            return Err(refused(
                "contains zero bytes, as UTF-16 does; save it as UTF-8".to_owned(),
            ));
        }
        for (number, line) in logical_lines(&String::from_utf8_lossy(&bytes)) {
            let is_end = |c: char| c == '=' || c == ':' || c.is_whitespace();
            let (name, rest) = line.split_at(line.find(is_end).unwrap_or(line.len()));
            let rest = rest.trim_start();
            let value = rest.strip_prefix(['=', ':']).unwrap_or(rest).trim();
            // Java escapes these characters when it stores a channel URI.
            let value = value.replace("\\:", ":").replace("\\=", "=");
            self.put(&format!("{}:{number}: ", given.display()), name, &value);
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

/// Returns whether a file that was refused as TOML seems to hold Aeron's properties.
pub(super) fn is_properties_file(path: &Path, text: &str) -> bool {
    let lines = logical_lines(text);
    let has_line = |start| lines.iter().any(|(_, line)| line.starts_with(start));
    !has_line("[") && (has_line("aeron.") || path.extension().is_some_and(|it| it == "properties"))
}

/// Returns the lines with their line numbers. It drops comments, and joins a line that ends in a
/// backslash with the next.
fn logical_lines(text: &str) -> Vec<(usize, String)> {
    // As in Java, a line ends with LF, CR or CR LF.
    let text = text.trim_start_matches('\u{feff}').replace("\r\n", "\n");
    let mut lines = (1..).zip(text.split(['\n', '\r']).map(str::trim));
    let mut logical = Vec::new();
    while let Some((number, first)) = lines.next() {
        if first.is_empty() || first.starts_with(['#', '!']) {
            continue;
        }
        let mut line = first.to_owned();
        while line.ends_with('\\') {
            line.pop();
            line.extend(lines.next().map(|(_, next)| next));
        }
        logical.push((number, line));
    }
    logical
}
