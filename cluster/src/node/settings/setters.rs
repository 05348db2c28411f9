//! Typed setters for the settings that most programs choose in code.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use taranis_runtime::{
    config::{Bytes, system_environment},
    user::default_aeron_dir,
};
use taranis_transport::{
    driver::encryption::EncryptionSettings,
    uri::{ChannelUri, keys},
};

use super::{
    NodeSettings, flag::Flag, sections, threading_mode::ThreadingMode, warn_of_unused_variables,
};
use crate::{
    consensus::members::Members, module::membership::settings::Mode, node::error::NodeError,
};

/// Setters that can be chained. [`Self::set`] sets any setting by its name.
///
/// ```
/// # use taranis_cluster::node::NodeSettings;
/// let settings = NodeSettings::default()
///     .with_members("0,a:9002,a:9003,a:9004,a:0,a:8010".parse()?)
///     .with_member_id(0)
///     .with_data_dir("/var/lib/orders")
///     .with_env()?;
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
impl NodeSettings {
    /// Sets the setting `section.key` to a value in the form that `--set` takes.
    ///
    /// ```
    /// # let mut settings = taranis_cluster::node::NodeSettings::default();
    /// settings.set("tuning.socket_busy_poll", "50us")?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    /// [`NodeError::Settings`] if there is no such setting, or if it does not allow the value. The
    /// settings are then unchanged.
    pub fn set(&mut self, name: &str, value: &str) -> Result<(), NodeError> {
        let (section, key) = name.split_once('.').unwrap_or((name, ""));
        let flag = Flag::named(name, section, key, value);
        sections::take_flag(self, &flag).map_err(NodeError::invalid)
    }

    /// Sets `cluster.members`.
    #[must_use]
    pub fn with_members(mut self, members: Members) -> Self {
        self.cluster.context.members = Some(members);
        self
    }

    /// Sets `cluster.member_id`.
    #[must_use]
    pub fn with_member_id(mut self, member_id: i32) -> Self {
        self.cluster.context.member_id = member_id;
        self
    }

    /// Sets `archive.dir` and `cluster.dir` to the subdirectories `archive` and `cluster`. Without a
    /// settings file or [`Self::with_identity_dir`], the member also records its cluster in this directory.
    #[must_use]
    pub fn with_data_dir(mut self, directory: impl AsRef<Path>) -> Self {
        let directory = directory.as_ref();
        self.data_dir = Some(directory.to_owned());
        self.with_archive_dir(directory.join("archive"))
            .with_cluster_dir(directory.join("cluster"))
    }

    /// Sets `membership.identity_dir`. On another disk than the data, it lets the member notice that all
    /// of its data is missing.
    #[must_use]
    pub fn with_identity_dir(mut self, directory: impl Into<PathBuf>) -> Self {
        self.membership.identity_dir = Some(directory.into());
        self
    }

    /// Sets `archive.dir`.
    #[must_use]
    pub fn with_archive_dir(mut self, directory: impl Into<PathBuf>) -> Self {
        self.archive.storage.dir = directory.into();
        self
    }

    /// Sets `cluster.dir`.
    #[must_use]
    pub fn with_cluster_dir(mut self, directory: impl Into<PathBuf>) -> Self {
        self.cluster.context.dir = directory.into();
        self
    }

    /// Sets `driver.dir`.
    #[must_use]
    pub fn with_aeron_dir(mut self, directory: impl Into<PathBuf>) -> Self {
        self.driver.dir = Some(directory.into());
        self
    }

    /// Sets `process.threading_mode`.
    #[must_use]
    pub fn with_threading_mode(mut self, mode: ThreadingMode) -> Self {
        self.process.threading_mode = mode;
        self
    }

    /// Sets the term length of the cluster's log, and the driver's defaults for UDP and IPC. It
    /// must be a power of two from 64 KiB to 1 GiB. A message may be an eighth as long.
    #[must_use]
    pub fn with_term_length(mut self, length: Bytes) -> Self {
        self.driver.term_buffer_length = length;
        self.driver.ipc_term_buffer_length = length;
        // An invalid channel or length is reported when the node starts.
        let channel = &mut self.cluster.context.log_channel;
        if let Ok(mut uri) = ChannelUri::parse(channel)
            && uri.put(keys::TERM_LENGTH, &length.0.to_string()).is_ok()
        {
            *channel = uri.to_string();
        }
        self
    }

    /// Sets `cluster.leader_heartbeat_timeout`.
    #[must_use]
    pub fn with_leader_heartbeat_timeout(mut self, timeout: Duration) -> Self {
        self.cluster.context.leader_heartbeat_timeout = timeout.into();
        self
    }

    /// Sets `cluster.session_timeout`.
    #[must_use]
    pub fn with_session_timeout(mut self, timeout: Duration) -> Self {
        self.cluster.context.session_timeout = timeout.into();
        self
    }

    /// Sets the `[encryption]` section, apart from `encryption.clients`. If `encryption` names no
    /// peers, a member or a backup admits the group `members`.
    #[must_use]
    pub fn with_encryption(mut self, encryption: EncryptionSettings) -> Self {
        self.encryption.take(encryption);
        self
    }

    /// Sets `membership.mode` to `roster`, so that the members can change while the cluster runs.
    #[must_use]
    pub fn with_roster(mut self) -> Self {
        self.membership.mode = Mode::Roster;
        self
    }

    /// Sets `admin.users`, the file of users that may send admin commands from other machines.
    #[must_use]
    pub fn with_admin_users(mut self, file: impl Into<PathBuf>) -> Self {
        self.admin.users = Some(file.into());
        self
    }

    /// Replaces the rule that a log, a snapshot and a leader must have the major number of
    /// `cluster.app_version`, as Aeron's `appVersionValidator` does. `accepts` gets this node's packed
    /// version and the other one.
    ///
    /// ```
    /// # use taranis_cluster::node::NodeSettings;
    /// let settings = NodeSettings::default()
    ///     .with_app_version_validator(|own, other| (own >> 16).abs_diff(other >> 16) <= 1);
    /// ```
    #[must_use]
    pub fn with_app_version_validator(mut self, accepts: fn(i32, i32) -> bool) -> Self {
        self.app_version_validator.0 = Some(accepts);
        self
    }

    /// Overrides these settings with the process's environment variables, as [`Self::from_env`]
    /// does. Setters that are called afterwards take precedence over the environment.
    ///
    /// # Errors
    /// [`NodeError::Settings`], with every invalid variable.
    pub fn with_env(mut self) -> Result<Self, NodeError> {
        warn_of_unused_variables()?;
        let directory = &mut self.driver.dir;
        directory.get_or_insert_with(|| default_aeron_dir(system_environment));
        NodeError::refuse_any(self.take_env(system_environment))?;
        Ok(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::Flag;

    #[test]
    fn each_setter_sets_the_keys_that_it_names() {
        let members = "3,a:1,a:2,a:3,a:0,a:5";
        let typed = NodeSettings::default()
            .with_members(members.parse().unwrap())
            .with_member_id(3)
            .with_data_dir("/data")
            .with_identity_dir("/ids")
            .with_aeron_dir("/shm")
            .with_threading_mode(ThreadingMode::OneCore)
            .with_term_length(Bytes(1 << 20))
            .with_leader_heartbeat_timeout(Duration::from_secs(2))
            .with_session_timeout(Duration::from_secs(3));
        let flags = [
            &format!("cluster.members={members}"),
            "cluster.member_id=3",
            "archive.dir=/data/archive",
            "cluster.dir=/data/cluster",
            "membership.identity_dir=/ids",
            "driver.dir=/shm",
            "process.threading_mode=ONE_CORE",
            "driver.term_buffer_length=1m",
            "driver.ipc_term_buffer_length=1m",
            "cluster.log_channel=aeron:udp?term-length=1048576",
            "cluster.leader_heartbeat_timeout=2s",
            "cluster.session_timeout=3s",
        ];
        let flags = flags.map(|text| Flag::parse(text).unwrap());
        assert_eq!(typed, NodeSettings::load(&[], |_| None, &flags).unwrap());
    }
}
