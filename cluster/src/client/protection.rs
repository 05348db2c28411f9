//! The encryption that a client demands of its ingress and its egress.

use taranis_transport::{
    client::Aeron,
    driver::encryption::announcement::Announcement,
    security::channel_for_credentials,
    uri::{ChannelUri, keys},
};

use super::error::ClusterError;

/// Returns the channel on which a client sends to a member, or receives from one.
pub(super) fn protect(
    aeron: &Aeron,
    mut channel: String,
    has_credentials: bool,
) -> Result<String, ClusterError> {
    // Another client with a trusted key could otherwise pose as a member.
    let driver = Announcement::read(aeron.counters());
    if driver.is_some_and(|it| it.admits_everybody && it.has_members) {
        let mut uri = ChannelUri::parse(&channel)?;
        if uri.is_udp() && !uri.contains(keys::PEERS) && uri.bool(keys::ATS)? != Some(false) {
            uri.put(keys::PEERS, "members")?;
            channel = uri.to_string();
        }
    }
    if has_credentials {
        channel = channel_for_credentials(aeron, &channel)?;
    }
    Ok(channel)
}
