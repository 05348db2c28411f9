//! The check that a cluster which authenticates its clients does not leave its log to anybody who asks the
//! archive.

use taranis_transport::{
    driver::encryption::EncryptionMode,
    uri::{ChannelUri, keys},
};

use super::{Part, Subject, finding::Finding, listeners::address_of};
use crate::node::{NodeError, NodeSettings};

/// What a process knows about authentication, beyond its settings.
#[derive(Clone, Copy)]
pub(in crate::node) struct Logins {
    /// Whether the archive authenticates its clients.
    pub(in crate::node) at_archive: bool,
    /// Whether the application gives a member an authenticator, or a backup credentials.
    pub(in crate::node) by_application: bool,
}

/// Judges a node by its settings alone.
pub(super) fn of_settings(subject: &Subject<'_>) -> Finding {
    let logins = Logins {
        at_archive: subject.settings.archive.access.users.is_some(),
        by_application: false,
    };
    let checked = match subject.has(Part::Archive) {
        true => check(subject.settings, logins),
        false => Ok(()),
    };
    Finding::of(checked, "the archive is no more open than the cluster")
}

pub(in crate::node) fn check(settings: &NodeSettings, logins: Logins) -> Result<(), NodeError> {
    let Some(channel) = plain_control_channel(settings).filter(|_| !logins.at_archive) else {
        return Ok(());
    };
    let is_on_network = || {
        let endpoint = channel.get(keys::ENDPOINT).unwrap_or_default();
        let address = address_of(endpoint, &settings.driver).ok().flatten();
        address.is_some_and(|it| !it.ip().to_canonical().is_loopback())
    };
    let cause = if settings.cluster.components.users.is_some() {
        "cluster.users is set"
    } else if !settings.backup.credentials.as_bytes().is_empty() {
        "backup.credentials is set"
    } else if logins.by_application && is_on_network() {
        "the cluster authenticates its clients"
    } else {
        return Ok(());
    };
    Err(NodeError::contradiction(format!(
        "{cause}, but archive.users is not set, so anybody who reaches {channel} could read or delete the \
         log; set archive.users and archive.credentials, or require encryption with encryption.key and \
         encryption.trusted once all members have keys"
    )))
}

/// Returns the archive's control channel, if it takes unencrypted requests over UDP.
fn plain_control_channel(settings: &NodeSettings) -> Option<ChannelUri> {
    let server = &settings.archive.server;
    let channel = ChannelUri::parse(&server.control_channel).ok()?;
    let ats = channel.bool(keys::ATS).ok().flatten();
    let is_encrypted = match settings.encryption.mode() {
        EncryptionMode::Require => ats != Some(false),
        EncryptionMode::Prefer => ats == Some(true),
        _ => false,
    };
    (server.control_channel_enabled && channel.is_udp() && !is_encrypted).then_some(channel)
}
