//! The endpoints on which a node's components listen, each with the setting that it comes from.

use std::{
    fs,
    io::{self, ErrorKind},
    net::{SocketAddr, ToSocketAddrs as _},
    thread,
    time::Duration,
};

use taranis_runtime::clock::Now;
use taranis_transport::{
    driver::{DriverSettings, NameResolver},
    uri::{ChannelUri, Host, HostPort, keys},
};

use super::Part;
use crate::{
    consensus::members::Member,
    node::{error::advised, settings::NodeSettings},
};

/// How long a port may stay in use. The kernel closes a killed process's sockets with a delay.
const PORT_RELEASE_TIMEOUT_NS: i64 = 1_000_000_000;
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// How often the kernel's list of sockets is read. The kernel returns it in pieces, and skips an entry
/// if an earlier socket is closed between two of them.
const READINGS: usize = 3;

/// An endpoint that the driver binds for a component.
pub(crate) struct Listener {
    pub(super) endpoint: String,
    /// The setting and its value, as an error message names them.
    pub(crate) setting: String,
}

/// Returns the endpoints of a component.
pub(super) fn of(part: Part, settings: &NodeSettings) -> Vec<Listener> {
    match part {
        Part::Archive => of_archive(settings),
        Part::Member => of_module(settings),
        Part::Backup => of_backup(settings),
    }
}

/// Returns the endpoints of the archive.
pub(crate) fn of_archive(settings: &NodeSettings) -> Vec<Listener> {
    let server = &settings.archive.server;
    let own = own_member(settings);
    let mut all = Vec::new();
    if server.control_channel_enabled {
        let control = endpoint_in("archive.control_channel", &server.control_channel);
        all.extend(control.map(|control| match own {
            Some(own) if own.archive == control.endpoint => {
                in_members(own, "archive", &own.archive)
            }
            _ => control,
        }));
    }
    let replication = endpoint_in("archive.replication_channel", &server.replication_channel);
    let responses = endpoint_in(
        "archive.control_response_channel",
        &server.control_response_channel,
    );
    all.extend(replication.into_iter().chain(responses));
    if server.recording_events_enabled {
        let channel = &server.recording_events_channel;
        all.extend(in_channel(
            "archive.recording_events_channel",
            channel,
            keys::CONTROL,
        ));
    }
    all
}

/// Returns the endpoints of the consensus module.
pub(crate) fn of_module(settings: &NodeSettings) -> Vec<Listener> {
    let context = &settings.cluster.context;
    let Some(own) = own_member(settings) else {
        return Vec::new();
    };
    // A channel's own endpoint takes the place of the one in the list of members.
    let either = |setting, channel: &str, name, endpoint| {
        ChannelUri::parse(channel).ok().filter(ChannelUri::is_udp)?;
        endpoint_in(setting, channel).or_else(|| Some(in_members(own, name, endpoint)))
    };
    let mut all = vec![
        either(
            "cluster.ingress_channel",
            &context.ingress_channel,
            "ingress",
            &own.ingress,
        ),
        either(
            "cluster.consensus_channel",
            &context.consensus_channel,
            "consensus",
            &own.consensus,
        ),
    ];
    // A member without others never follows, so it receives no log.
    if context
        .members
        .as_ref()
        .is_some_and(|members| members.len() > 1)
    {
        all.extend([
            either("cluster.log_channel", &context.log_channel, "log", &own.log),
            Some(in_members(own, "catchup", &own.catchup)),
            endpoint_in("cluster.replication_channel", &context.replication_channel),
        ]);
    }
    all.into_iter().flatten().collect()
}

/// Returns the further endpoints that a member may bind, as a leader or once it has other members.
pub(super) fn of_module_on_demand(settings: &NodeSettings) -> Vec<Listener> {
    let context = &settings.cluster.context;
    let Some(own) = own_member(settings) else {
        return Vec::new();
    };
    let is_ipc = ChannelUri::parse(&context.ingress_channel).is_ok_and(|it| it.is_ipc());
    let has_admin_socket = is_ipc && settings.admin.enabled;
    let entry = [
        ("ingress", has_admin_socket.then_some(&own.ingress)),
        ("log", Some(&own.log)),
        ("catchup", Some(&own.catchup)),
        ("archive response", own.archive_response.as_ref()),
        ("egress response", own.egress_response.as_ref()),
    ];
    let entry = (entry.into_iter()).filter_map(|(name, at)| Some(in_members(own, name, at?)));
    let channels = [
        ("cluster.ingress_channel", &context.ingress_channel),
        ("cluster.egress_channel", &context.egress_channel),
        ("cluster.consensus_channel", &context.consensus_channel),
        ("cluster.log_channel", &context.log_channel),
        ("cluster.replication_channel", &context.replication_channel),
    ];
    let channels = channels.into_iter().flat_map(|(setting, channel)| {
        [keys::ENDPOINT, keys::CONTROL].map(|key| in_channel(setting, channel, key))
    });
    entry.chain(channels.flatten()).collect()
}

/// Returns the endpoint of the driver's name gossip.
pub(super) fn of_resolver(settings: &NodeSettings) -> Option<Listener> {
    let at = settings.driver.resolver_interface.as_ref()?;
    Some(Listener {
        endpoint: at.clone(),
        setting: format!("driver.resolver_interface=`{at}`"),
    })
}

/// Returns the endpoints of the cluster backup.
fn of_backup(settings: &NodeSettings) -> Vec<Listener> {
    let endpoints = [
        ("endpoint", &settings.backup.endpoint),
        ("catchup_endpoint", &settings.backup.catchup_endpoint),
    ];
    let set = endpoints.into_iter().filter(|(_, at)| !at.is_empty());
    set.map(|(key, at)| Listener {
        endpoint: at.clone(),
        setting: format!("backup.{key}=`{at}`"),
    })
    .collect()
}

pub(crate) fn own_member(settings: &NodeSettings) -> Option<&Member> {
    let context = &settings.cluster.context;
    context.members.as_ref()?.get(context.member_id)
}

/// Returns the host of a member's consensus endpoint, which the other members are certain to reach.
pub(crate) fn host_of(member: &Member) -> &str {
    (member.consensus.rsplit_once(':')).map_or(member.consensus.as_str(), |(host, _)| host)
}

fn in_members(member: &Member, name: &str, endpoint: &str) -> Listener {
    let id = member.id;
    Listener {
        endpoint: endpoint.to_owned(),
        setting: format!("cluster.members, {name} endpoint `{endpoint}` of member {id}"),
    }
}

fn endpoint_in(setting: &str, channel: &str) -> Option<Listener> {
    in_channel(setting, channel, keys::ENDPOINT)
}

fn in_channel(setting: &str, channel: &str, key: &str) -> Option<Listener> {
    let uri = ChannelUri::parse(channel).ok().filter(ChannelUri::is_udp)?;
    Some(Listener {
        endpoint: uri.get(key)?.to_owned(),
        setting: format!("{setting}=`{channel}`"),
    })
}

impl Listener {
    /// Returns whether a driver's error message is about this endpoint.
    pub(crate) fn is_named_in(&self, message: &str) -> bool {
        let mut words = message.split(|c: char| "=|,".contains(c) || c.is_whitespace());
        words.any(|word| word.trim_end_matches(':') == self.endpoint)
    }
}

/// Returns the address that the driver will use for an endpoint, or `None` if only the
/// driver can find it.
pub(super) fn address_of(
    endpoint: &str,
    driver: &DriverSettings,
) -> io::Result<Option<SocketAddr>> {
    let parsed = HostPort::parse(keys::ENDPOINT, endpoint);
    let endpoint = parsed.map_err(|error| io::Error::new(ErrorKind::InvalidInput, error))?;
    let asks_the_system = driver.name_resolver_supplier == NameResolver::Default
        && driver.resolver_interface.is_none();
    let (Host::Name(name), true) = (&endpoint.host, asks_the_system) else {
        return Ok(endpoint.literal());
    };
    let found = (name.as_str(), endpoint.port).to_socket_addrs();
    let found = found.map_err(|cause| advised(&cause, "expected a name of this machine"))?;
    // The driver prefers IPv4 too.
    Ok(found.min_by_key(SocketAddr::is_ipv6))
}

/// Fails unless this machine has the address.
pub(super) fn check_local(address: SocketAddr) -> io::Result<()> {
    let mut any_port = address;
    any_port.set_port(0);
    let not_local = format!("{} is not an address of this machine", address.ip());
    bind(any_port).map_err(|cause| advised(&cause, &not_local))
}

/// Fails if another socket keeps the address's port.
pub(super) fn check_port(address: SocketAddr) -> io::Result<()> {
    let deadline_ns = Now::read().mono_ns + PORT_RELEASE_TIMEOUT_NS;
    while let Some(cause) = conflict(address) {
        if Now::read().mono_ns >= deadline_ns {
            let advice = "stop the process that has this UDP port, or choose another port";
            return Err(advised(&cause, advice));
        }
        thread::park_timeout(POLL_INTERVAL);
    }
    Ok(())
}

/// Returns the error of binding `address`, if another socket has it.
///
/// A port that the kernel does not list is not bound. The probe's socket could keep the port from
/// the driver, because a child that another thread is spawning holds a copy until it calls `exec`.
fn conflict(address: SocketAddr) -> Option<io::Error> {
    if address.port() == 0 || !is_listed(address.port(), fs::read_to_string) {
        return None;
    }
    bind(address).err()
}

/// Returns whether a UDP socket has `port`, by the kernel's tables that `read` returns.
fn is_listed(port: u16, mut read: impl FnMut(&'static str) -> io::Result<String>) -> bool {
    let port = format!(":{port:04X} ");
    let tables = ["/proc/thread-self/net/udp", "/proc/thread-self/net/udp6"];
    let mut readings = [tables; READINGS].into_iter().flatten();
    readings.any(|table| read(table).is_ok_and(|sockets| sockets.contains(&port)))
}

#[expect(
    clippy::disallowed_types,
    reason = "the check runs before there is any agent"
)]
fn bind(address: SocketAddr) -> io::Result<()> {
    std::net::UdpSocket::bind(address).map(drop)
}

/// Returns whether two endpoints have the same text or the same address. It resolves them only if their ports agree.
pub(crate) fn is_same_endpoint(one: &str, other: &str) -> bool {
    let has_same_port = one.rsplit(':').next() == other.rsplit(':').next();
    one == other || has_same_port && look_up(one).is_some_and(|it| look_up(other) == Some(it))
}

/// Resolves an endpoint. Like the driver, it prefers IPv4.
pub(crate) fn look_up(endpoint: &str) -> Option<SocketAddr> {
    (endpoint.trim().to_socket_addrs().ok()?).min_by_key(SocketAddr::is_ipv6)
}

/// Returns the local address, with port 0, from which this machine reaches a member.
#[expect(
    clippy::disallowed_types,
    reason = "the socket only asks the kernel for a route"
)]
pub(crate) fn source_towards(member: SocketAddr) -> Option<SocketAddr> {
    let any = if member.is_ipv6() {
        "[::]:0"
    } else {
        "0.0.0.0:0"
    };
    let socket = std::net::UdpSocket::bind(any).ok()?;
    socket.connect(member).ok()?;
    Some(SocketAddr::new(socket.local_addr().ok()?.ip(), 0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_is_found_although_two_readings_skip_it() {
        let (other, wanted) = ("1: 0100007F:2329 00000000:0000", "2: 0100007F:232A 0");
        let is_found = |port| {
            let mut readings = [other, other, wanted].into_iter();
            is_listed(port, |table| match table {
                "/proc/thread-self/net/udp" => Ok(readings.next().unwrap().to_owned()),
                _ => Err(ErrorKind::NotFound.into()),
            })
        };
        assert!(is_found(9_002));
        assert!(!is_found(9_003));
    }
}
