//! The fuzz target for the parsers of key files, trust files, lists of peers and origins.

use taranis_runtime::{config::Setting as _, mem::Region};

use crate::{
    driver::encryption::{
        Peers, PrivateKey,
        keys::{PRIVATE_MARK, encoded, trust::Trust},
        wire::KEY,
    },
    log::{
        Origin,
        layout::{METADATA_LENGTH, ORIGIN},
    },
    uri::{ChannelUri, keys},
};

/// Passes the bytes to every parser. A value must survive being written and read again, and an
/// error must be printable.
pub(super) fn check(bytes: &[u8]) {
    let key = PrivateKey::parse(bytes).map(|key| {
        let again = PrivateKey::parse(key.file_text().as_bytes());
        assert_eq!(again.ok().map(|it| it.trust_line()), Some(key.trust_line()));
    });
    let trust = Trust::default().successor(bytes).map(|trust| {
        assert_eq!(trust.successor(bytes).ok(), Some(trust));
    });
    for error in [key, trust].into_iter().filter_map(Result::err) {
        assert!(!error.to_string().contains(char::is_control), "{error:?}");
    }
    if let Some(peers) = str::from_utf8(bytes).ok().and_then(Peers::parse) {
        assert_eq!(Peers::parse(&peers.show()), Some(peers));
    }
    check_origin(bytes);
}

/// Checks that whatever stands in a log's metadata adds only `peers` and `ats=true` to a channel.
fn check_origin(bytes: &[u8]) {
    const CHANNEL: &str = "aeron:udp?endpoint=a:1";
    let log = Region::heap(METADATA_LENGTH);
    let field = &bytes[..bytes.len().min(METADATA_LENGTH - ORIGIN)];
    log.write(ORIGIN, field).expect("the field has been cut");
    let origin = Origin::read(&log);
    let pinned = origin.pin(CHANNEL.to_owned());
    assert!(origin.may_act_for(&pinned));
    let mut channel = ChannelUri::parse(&pinned).expect("a pinned channel is valid");
    channel.remove(keys::PEERS);
    assert!(channel.remove(keys::ATS).is_none_or(|it| it == "true"));
    assert_eq!(channel.to_string(), CHANNEL);
}

pub(super) fn samples() -> Vec<Vec<u8>> {
    let [a, b] = [1, 2].map(|byte| encoded(&[byte; KEY]));
    let trusted = format!("# The members\r\nann {a} members,eu\r\nbob {b}\r\n");
    let wide = format!("\u{feff}{trusted}");
    vec![
        wide.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        trusted.into_bytes(),
        format!("{PRIVATE_MARK} ann {a} members\n").into_bytes(),
        b"members, ann".to_vec(),
        b"\x0b\0\0\0ann clients".to_vec(),
    ]
}
