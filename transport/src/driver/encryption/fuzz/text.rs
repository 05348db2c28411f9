//! The fuzz target for the parsers of key files, trust files, certificates, lists of peers and origins.

use taranis_runtime::{config::Setting as _, mem::Region};

use crate::{
    driver::encryption::{
        Authority, Peers, PrivateKey, Trust,
        keys::{
            PRIVATE_MARK,
            authority::{AUTHORITY_MARK, Certificate},
            encoded,
        },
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
    let trust = Trust::parse(bytes).map(|trust| {
        assert_eq!(trust.successor(bytes).ok(), Some(trust));
    });
    let authority = Authority::parse(bytes).map(|authority| {
        let again = Authority::parse(authority.file_text().as_bytes()).ok();
        assert_eq!(
            again.map(|it| it.file_text().0),
            Some(authority.file_text().0)
        );
    });
    for error in [key, trust, authority].into_iter().filter_map(Result::err) {
        assert!(!error.to_string().contains(char::is_control), "{error:?}");
    }
    if let Some(peers) = str::from_utf8(bytes).ok().and_then(Peers::parse) {
        assert_eq!(Peers::parse(&peers.show()), Some(peers));
    }
    check_origin(bytes);
    if let Ok(certificate) = bytes.try_into().map(Certificate) {
        check_certificate(&certificate);
    }
}

/// Returns a fixed authority, and a key that it has signed.
pub(super) fn signed_key() -> (Authority, PrivateKey) {
    let file = |mark| format!("{mark} ann {} members", encoded(&[1; KEY])).into_bytes();
    let mut authority = Authority::parse(&file(AUTHORITY_MARK)).expect("the file is valid");
    let mut key = PrivateKey::parse(&file(PRIVATE_MARK)).expect("the file is valid");
    authority.sign(&mut key).expect("the name is valid");
    (authority, key)
}

/// Checks that only the certificate that was signed makes a key trusted.
fn check_certificate(certificate: &Certificate) {
    let (authority, key) = signed_key();
    let mut trust = Trust::parse(authority.trust_line().as_bytes()).expect("the line is valid");
    let is_trusted = trust.learn(key.public(), certificate).is_some();
    assert_eq!(is_trusted, key.certificate() == Some(certificate));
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
    let (authority, key) = signed_key();
    vec![
        authority.file_text().0.into_bytes(),
        key.file_text().0.into_bytes(),
        key.certificate()
            .map(|it| it.0.to_vec())
            .unwrap_or_default(),
        format!("{}\n@revoked bob {b}\n", authority.trust_line()).into_bytes(),
        wide.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        trusted.into_bytes(),
        format!("{PRIVATE_MARK} ann {a} members\n").into_bytes(),
        b"members, ann".to_vec(),
        b"\x0b\0\0\0ann clients".to_vec(),
    ]
}
