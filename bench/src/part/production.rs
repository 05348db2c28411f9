//! The settings of `init-config --production`, in a form that older builds of this program take too.

use std::{fs, path::Path};

use taranis_cluster::node::{
    Members, NodeSettings,
    settings::{config_dir::NODE_FILE, production::ProductionNode},
};
use taranis_runtime::io::OsSecrets;
use taranis_transport::driver::encryption::{EncryptionSettings, PrivateKey};

use super::{
    ports::free_endpoints,
    site::{self, Membership},
};
use crate::error::BenchError;

/// The file of the users who may administer the cluster. Its hash belongs to no password.
const ADMINS: &str = "admin:$2y$05$.....................................................\n";

/// Returns the settings that turn those of [`site::node`] into the generated ones, except for
/// encryption and the membership's guarantees. The generated files go into the directory `config`.
pub(crate) fn settings(
    config: &Path,
    aeron_dir: &Path,
    dir: &Path,
    membership: Membership<'_>,
) -> Result<Vec<String>, BenchError> {
    let members = membership.members.parse::<Members>();
    let metrics = free_endpoints(1)?.concat();
    let port = metrics.rsplit(':').next().and_then(|it| it.parse().ok());
    let node = ProductionNode {
        members: &members.map_err(|error| BenchError::Settings(error.to_string()))?,
        data_dir: &dir.display().to_string(),
        metrics_port: port.unwrap_or_default(),
    };
    let text = node.member_settings(membership.member, "bench", "");
    fs::create_dir_all(config)
        .and_then(|()| fs::write(config.join(NODE_FILE), text))
        .and_then(|()| fs::write(config.join("admins"), ADMINS))
        .map_err(BenchError::system(config.display().to_string()))?;
    let guarantees = site::parse_flags(&membership.guarantees.to_vec())?;
    let generated = NodeSettings::read(&[config.to_owned()], |_| None, &guarantees)?;
    let common = site::parse_flags(&site::node(aeron_dir, dir, membership))?;
    let common = listed(&NodeSettings::read(&[], |_| None, &common)?);
    let is_wanted = |it: &String| {
        !common.contains(it) && !it.starts_with("encryption.") && !it.starts_with("driver.dir=")
    };
    Ok(listed(&generated).into_iter().filter(is_wanted).collect())
}

/// Returns every setting in the form `section.key=value`.
fn listed(settings: &NodeSettings) -> Vec<String> {
    let (text, mut section, mut all) = (settings.to_toml(), "", Vec::new());
    for line in text.lines().filter(|it| !it.starts_with('#')) {
        if let Some((key, value)) = line.split_once(" = ") {
            all.push(format!("{section}.{key}={}", value.trim_matches('"')));
        } else if let Some(name) = line.strip_prefix('[') {
            section = name.trim_end_matches(']');
        }
    }
    all
}

/// Writes a key that all drivers of a system share, and a trust file with it. Both paths begin with `stem`.
pub(crate) fn write_keys(stem: &Path) -> Result<EncryptionSettings, BenchError> {
    let (files, secrets) = (
        EncryptionSettings::new(stem.with_extension("key"), stem.with_extension("trusted")),
        OsSecrets::new(),
    );
    let key = PrivateKey::generate("bench", "members", &secrets);
    let key = key.map_err(|error| BenchError::Settings(error.to_string()))?;
    (secrets.create_private(&files.key, key.file_text().as_bytes()))
        .and_then(|()| fs::write(&files.trusted, key.trust_line()))
        .map_err(BenchError::system("key files"))?;
    Ok(files)
}

/// Returns the settings with which a driver requires encryption with these files.
pub(crate) fn encryption(files: &EncryptionSettings) -> [String; 3] {
    [
        "encryption.mode=require".to_owned(),
        format!("encryption.key={}", files.key.display()),
        format!("encryption.trusted={}", files.trusted.display()),
    ]
}

#[cfg(test)]
mod tests {
    use taranis_runtime::testing::FreshDir;

    use super::*;
    use crate::part::guarantees::Guarantees;

    #[test]
    fn the_common_settings_with_these_equal_the_generated_file() {
        let fresh = FreshDir::on_disk("bench-production");
        let membership = Membership {
            member: 0,
            members: "0,a:1,a:2,a:3,a:0,a:4",
            guarantees: Guarantees::Synced,
        };
        let (config, aeron, dir) = (fresh.join("config"), fresh.join("aeron"), fresh.join("0"));
        let own = settings(&config, &aeron, &dir, membership).unwrap();
        let all = site::parse_flags(&[site::node(&aeron, &dir, membership), own].concat());
        let used = NodeSettings::read(&[], |_| None, &all.unwrap()).unwrap();
        let mut generated = NodeSettings::read(&[config], |_| None, &[]).unwrap();
        // The file may leave this one to follow the sync level.
        (generated.set("archive.catalog_file_sync_level", "1")).unwrap();
        assert_eq!(used.archive.storage.file_sync_level, 1);
        assert_eq!(used.archive, generated.archive);
        assert_eq!(used.cluster, generated.cluster);
        assert_eq!(used.process, generated.process);
    }
}
