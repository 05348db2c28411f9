//! Whether the members' drivers accept a client's key. A member without a leader is as silent as one that
//! refuses the key, but its driver still completes the handshake.

use taranis_transport::{client::Aeron, counters::type_id};

use crate::client::endpoints::Endpoints;

/// The interval at which the driver's counters are searched.
const INTERVAL_NS: i64 = 250_000_000;

/// What a connecting client knows about its key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Admission {
    #[default]
    Unknown,
    SoughtAt(i64),
    /// The driver has an encrypted link to a member.
    Proven,
    /// The cluster has a leader, which may refuse a key that its followers accept.
    Redirected,
}

impl Admission {
    pub(super) fn poll(&mut self, aeron: &Aeron, endpoints: &Endpoints, now_ns: i64) {
        *self = match *self {
            Self::Unknown => Self::SoughtAt(now_ns + INTERVAL_NS),
            Self::SoughtAt(due_ns) if now_ns >= due_ns => match is_linked(aeron, endpoints) {
                true => Self::Proven,
                false => Self::SoughtAt(now_ns + INTERVAL_NS),
            },
            unchanged => unchanged,
        };
    }
}

/// A link's label ends with the peer's address. Only the ports are compared, because an endpoint may have a name.
fn is_linked(aeron: &Aeron, endpoints: &Endpoints) -> bool {
    let counters = aeron.counters().iter();
    let mut links = counters.filter(|it| it.type_id() == type_id::LINK_DATAGRAMS);
    links.any(|link| {
        (link.label().rsplit_once(':')).is_some_and(|(_, port)| endpoints.has_port(port))
    })
}
