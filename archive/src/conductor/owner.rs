//! Lets a replication name the owner of its source archive, so that it copies nothing from another
//! archive that has taken over the source's address. An owner is a name that the application gives
//! an archive.
//!
//! Aeron's protocol has no field for this, so the name travels in a channel's `alias`, which other
//! archives ignore. The destination moves it from the request's control channel to the response
//! channel of its connect request. The source refuses that request if it has another owner. A
//! control session ends with the source's process, so the check covers the whole replication.

use taranis_transport::uri::{ChannelUri, UriError, keys};

/// Returns the name of an archive's owner, if it has one at present.
pub(super) type OwnerName = Box<dyn Fn() -> Option<String> + Send>;

const ALIAS_PREFIX: &str = "archive-owner-";

/// Makes a replication from this control channel fail if the source archive is
/// [owned](super::ArchiveSetup::owned_by) by anyone other than `owner`. A source archive without an
/// owner accepts the replication.
///
/// # Errors
/// [`UriError`] if `owner` cannot be part of a channel.
pub fn expect_owner(src_control_channel: &mut ChannelUri, owner: &str) -> Result<(), UriError> {
    let alias = format!("{ALIAS_PREFIX}{owner}");
    src_control_channel.put(keys::ALIAS, &alias).map(drop)
}

fn expected_by(channel: &ChannelUri) -> Option<&str> {
    channel.get(keys::ALIAS)?.strip_prefix(ALIAS_PREFIX)
}

/// Copies the expected owner's name, if there is one, from the control channel to the response
/// channel, and returns the response channel.
pub(super) fn pass_on(control_channel: &str, response_channel: String) -> Result<String, UriError> {
    let control = ChannelUri::parse(control_channel).ok();
    let Some(owner) = control.as_ref().and_then(expected_by) else {
        return Ok(response_channel);
    };
    let mut response = ChannelUri::parse(&response_channel)?;
    expect_owner(&mut response, owner)?;
    Ok(response.to_string())
}

/// Returns the reason for refusing a connect request whose response channel names an owner other
/// than this archive's `owner`, or `None` if the request may proceed.
pub(super) fn refusal_reason(owner: Option<&str>, response_channel: &str) -> Option<String> {
    let owner = owner?;
    let channel = ChannelUri::parse(response_channel).ok()?;
    let expected = expected_by(&channel).filter(|expected| *expected != owner)?;
    Some(format!(
        "it is for an archive of {}, and this archive belongs to {owner}",
        expected.escape_default()
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    const RESPONSE: &str = "aeron:udp?endpoint=b:0";

    #[test]
    fn only_an_archive_of_another_owner_rejects_the_response_channel() {
        let mut control = ChannelUri::parse("aeron:udp?endpoint=a:1|alias=mine").unwrap();
        let response = |control: &ChannelUri| pass_on(&control.to_string(), RESPONSE.into());
        assert_eq!(response(&control).unwrap(), RESPONSE);
        assert_eq!(refusal_reason(Some("ann"), RESPONSE), None);
        expect_owner(&mut control, "ann").unwrap();
        let response = response(&control).unwrap();
        assert_eq!(refusal_reason(Some("ann"), &response), None);
        assert_eq!(refusal_reason(None, &response), None);
        assert_eq!(
            refusal_reason(Some("bob"), &response).unwrap(),
            "it is for an archive of ann, and this archive belongs to bob"
        );
    }
}
