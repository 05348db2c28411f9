//! Keeps credentials off channels that others could read (spec 03 §11.10).

use crate::{
    client::{Aeron, ClientError},
    counters::type_id,
    driver::encryption::{EncryptionMode, announcement::Announcement},
    uri::{ChannelUri, Host, HostPort, keys},
};

/// Returns the channel of a publication that is to carry credentials. If the driver only prefers
/// encryption, the channel requires it.
///
/// # Errors
/// [`ClientError::PlainCredentials`] if the channel may leave this machine unencrypted, unless encryption
/// is explicitly off for the channel, the client or the driver.
pub fn channel_for_credentials(aeron: &Aeron, channel: &str) -> Result<String, ClientError> {
    let counters = aeron.counters();
    let is_allowed = aeron.allows_plain_credentials()
        || (counters.iter()).any(|it| it.type_id() == type_id::PLAIN_TRAFFIC);
    let driver = match Announcement::read(counters) {
        Some(announced) => Some(announced.mode),
        None => is_allowed.then_some(EncryptionMode::Off),
    };
    protected(channel, driver).ok_or_else(|| ClientError::PlainCredentials {
        channel: channel.to_owned(),
    })
}

/// `driver` is the driver's mode, if anybody has chosen one.
fn protected(channel: &str, driver: Option<EncryptionMode>) -> Option<String> {
    if matches!(driver, Some(EncryptionMode::Off | EncryptionMode::Require)) {
        return Some(channel.to_owned());
    }
    let mut uri = ChannelUri::parse(channel).ok()?;
    // A driver without encryption need not refuse `ats=true`.
    let is_decided = |ats: bool| !ats || driver.is_some();
    if is_local(&uri) || uri.bool(keys::ATS).ok()?.is_some_and(is_decided) {
        return Some(channel.to_owned());
    }
    driver?;
    uri.put(keys::ATS, "true").ok()?;
    Some(uri.to_string())
}

fn is_local(uri: &ChannelUri) -> bool {
    let has_one_receiver = !uri.contains(keys::CONTROL_MODE);
    uri.is_ipc() || has_one_receiver && uri.get(keys::ENDPOINT).is_some_and(is_loopback_endpoint)
}

/// Returns whether `host:port` is certain to stay on the loopback interface. Any name but `localhost` can
/// get another address.
pub fn is_loopback_endpoint(endpoint: &str) -> bool {
    HostPort::parse(keys::ENDPOINT, endpoint).is_ok_and(|it| match it.host {
        Host::Address(ip) => ip.to_canonical().is_loopback(),
        Host::Name(name) => name.eq_ignore_ascii_case("localhost"),
        Host::Scoped(..) => false,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_channel_that_may_leave_the_machine_is_refused_or_made_to_require_encryption() {
        for parameters in [
            "endpoint=10.0.0.1:1",
            "endpoint=0.0.0.0:1",
            "endpoint=[fe80::1%eth0]:1",
            "endpoint=224.0.1.1:1|interface=127.0.0.1",
            "endpoint=localhost.example:1",
            "endpoint=localhost:1|control=10.0.0.1:2|control-mode=dynamic",
            "tags=1",
        ] {
            let channel = format!("aeron:udp?{parameters}");
            let sealed = format!("{channel}|ats=true");
            assert_eq!(
                [&channel, &sealed].map(|it| protected(it, None)),
                [None, None]
            );
            for given in [&channel, &sealed] {
                let found = protected(given, Some(EncryptionMode::Prefer));
                assert_eq!(found.as_ref(), Some(&sealed));
            }
            for mode in [EncryptionMode::Off, EncryptionMode::Require] {
                assert_eq!(protected(&channel, Some(mode)).as_ref(), Some(&channel));
            }
        }
    }

    #[test]
    fn a_local_channel_and_one_that_turns_encryption_off_stay_as_they_are() {
        for channel in [
            "aeron:ipc",
            "aeron:udp?endpoint=localhost:1",
            "aeron:udp?endpoint=127.0.1.1:1",
            "aeron:udp?endpoint=[::1]:1",
            "aeron:udp?endpoint=10.0.0.1:1|ats=false",
        ] {
            for driver in [None, Some(EncryptionMode::Prefer)] {
                assert_eq!(protected(channel, driver).as_deref(), Some(channel));
            }
        }
    }
}
