//! The checks of a node's channels, and of the names, addresses and ports of its endpoints.

use std::{
    io::{self, ErrorKind},
    net::{SocketAddr, TcpListener},
    sync::mpsc,
    thread,
    time::Duration,
};

use taranis_runtime::clock::Now;
use taranis_transport::{
    driver::DriverSettings,
    uri::{HostPort, keys},
};

use taranis_runtime::io::OsDisk;

use super::{
    Part, Subject, channels,
    finding::{Finding, Status},
    listeners::{self, Listener, address_of, check_local, check_port, own_member},
    mtu::MtuCheck,
    own_node::OwnNode,
};
use crate::{
    node::{NodeError, NodeSettings},
    storage::record,
};

/// How long a start waits for the names of the other members.
const LOOKUP_TIMEOUT_NS: i64 = 1_000_000_000;

/// The endpoints that a node listens on, each with its address if the system can tell it.
pub(super) struct Endpoints(Vec<(Listener, io::Result<Option<SocketAddr>>)>);

impl Endpoints {
    pub(super) fn of(settings: &NodeSettings, parts: &[Part]) -> Self {
        let all = parts.iter().flat_map(|part| listeners::of(*part, settings));
        let resolved = all.map(|it| {
            let address = address_of(&it.endpoint, &settings.driver);
            (it, address)
        });
        Self(resolved.collect())
    }

    fn unicast(&self) -> impl Iterator<Item = (&Listener, SocketAddr)> {
        let known =
            (self.0.iter()).filter_map(|(it, address)| Some((it, (*address.as_ref().ok()?)?)));
        known.filter(|(_, address)| !address.ip().is_multicast())
    }

    /// Applies `check` to each address that is known, and passes with `found` if all are.
    fn check(&self, check: fn(SocketAddr) -> io::Result<()>, found: &str) -> Finding {
        let checked = self.unicast().try_for_each(|(listener, address)| {
            check(address).map_err(|cause| NodeError::system(&listener.setting, cause))
        });
        match self.0.iter().find(|it| !matches!(it.1, Ok(Some(_)))) {
            Some((listener, _)) if checked.is_ok() => Status::Unknown.because(
                format!("{} has no address that the system knows", listener.setting),
                "The driver reports an endpoint that it cannot bind.",
            ),
            _ => Finding::of(checked, found),
        }
    }
}

fn elsewhere() -> Finding {
    Status::Unknown.because(
        "the node's driver may be in another network namespace",
        "Run this command where the driver runs.",
    )
}

pub(super) fn channels(subject: &Subject<'_>) -> Finding {
    let (settings, is_local) = (subject.settings, subject.endpoints.is_some());
    let checked = subject.parts.iter().try_for_each(|part| match part {
        Part::Archive => channels::check("archive", &settings.archive, settings, is_local),
        Part::Member => channels::check("cluster", &settings.cluster, settings, is_local),
        Part::Backup => channels::check("backup", &settings.backup, settings, is_local),
    });
    Finding::of(checked, "they are valid")
}

pub(super) fn names(subject: &Subject<'_>) -> Finding {
    let Some(endpoints) = &subject.endpoints else {
        return elsewhere();
    };
    for (listener, address) in &endpoints.0 {
        if let Err(cause) = address {
            let cause = io::Error::new(cause.kind(), cause.to_string());
            return Finding::refusing(NodeError::system(&listener.setting, cause));
        }
    }
    // A node does not wait for the names of the others, which need not exist yet.
    let peers = peers(subject).filter(|_| subject.node != OwnNode::Starting);
    if let Some((setting, peers)) = peers
        && let Some(peer) =
            (peers.iter()).find(|it| address_of(it, &subject.settings.driver).is_err())
    {
        return Status::Warn.because(
            format!("`{peer}` in {setting} does not resolve"),
            "Correct the name, or add it to the DNS or to /etc/hosts.",
        );
    }
    endpoints.check(|_| Ok(()), "the endpoints resolve")
}

/// Returns the consensus endpoints of the members that must reach the node, and the setting that lists them.
fn peers(subject: &Subject<'_>) -> Option<(&'static str, Vec<String>)> {
    if subject.has(Part::Backup) {
        let all = subject.settings.backup.consensus_endpoints.split(',');
        let all = all
            .map(|it| it.trim().to_owned())
            .filter(|it| !it.is_empty());
        return Some(("backup.consensus_endpoints", all.collect()));
    }
    let context = &subject.settings.cluster.context;
    let members = context
        .members
        .as_ref()
        .filter(|_| subject.has(Part::Member))?;
    let others = members.others(context.member_id);
    Some((
        "cluster.members",
        others.map(|it| it.consensus.clone()).collect(),
    ))
}

pub(super) fn addresses(subject: &Subject<'_>) -> Finding {
    let Some(endpoints) = &subject.endpoints else {
        return elsewhere();
    };
    let local = endpoints.check(check_local, "they are addresses of this machine");
    if local.status != Status::Ok {
        return local;
    }
    reach(subject, endpoints).unwrap_or(local)
}

/// Checks that no endpoint for the members is on the loopback interface, if they are on other machines.
/// Debian's installer gives a machine's own name the address 127.0.1.1.
fn reach(subject: &Subject<'_>, endpoints: &Endpoints) -> Option<Finding> {
    let settings = subject.settings;
    let needed = match own_member(settings) {
        Some(own) if subject.has(Part::Member) => vec![&own.consensus, &own.log, &own.catchup],
        _ => vec![&settings.backup.endpoint],
    };
    let (listener, address) = needed.iter().find_map(|endpoint| {
        // A derived channel may have the same endpoint.
        let mut all = (endpoints.unicast()).filter(|it| !it.0.setting.contains("_channel="));
        all.find(|it| it.0.endpoint == **endpoint && it.1.ip().to_canonical().is_loopback())
    })?;
    let (_, peers) = peers(subject)?;
    let is_remote = are_remote(&peers, &listener.endpoint, &settings.driver);
    let Some(remote) = is_remote.iter().position(|it| *it == Some(true)) else {
        let unknown = is_remote.iter().position(Option::is_none)?;
        return Some(Status::Unknown.because(
            format!(
                "the node listens on {}, and `{}` has no address yet",
                address.ip(),
                peers[unknown]
            ),
            "That member must be on this machine.",
        ));
    };
    let cause = format!(
        "it is at {} here, which the member at {} cannot reach; expected an address in the \
         members' network, so correct /etc/hosts or the setting",
        address.ip(),
        peers[remote]
    );
    // The node may work all the same: with a member on this machine, behind a proxy that its literal
    // address is meant for, or with a roster that no longer has the listed members.
    let may_work = is_remote.contains(&Some(false))
        || listener.endpoint != *needed[0]
        || literal(&listener.endpoint).is_some()
        || subject.has(Part::Member)
            && record::read_in(&OsDisk, &settings.cluster.context.dir)
                .is_ok_and(|it| it.roster.is_some());
    let error = NodeError::system(
        &listener.setting,
        io::Error::new(ErrorKind::AddrNotAvailable, cause),
    );
    Some(match may_work {
        true => Status::Fail.because(error.to_string(), "Until then, the two have no contact."),
        false => Finding::refusing(error),
    })
}

fn literal(endpoint: &str) -> Option<SocketAddr> {
    HostPort::parse(keys::ENDPOINT, endpoint).ok()?.literal()
}

/// Returns whether each peer is on another machine, or `None` if its name does not resolve in time.
fn are_remote(peers: &[String], own: &str, driver: &DriverSettings) -> Vec<Option<bool>> {
    let is_remote = |address: SocketAddr| check_local(address).is_err();
    let host = |endpoint: &str| endpoint.rsplit_once(':').map(|it| it.0.to_owned());
    let ask = |peer: &String| {
        let (answer, answered) = mpsc::channel();
        let known = literal(peer).map(is_remote);
        if let Some(known) = known.or_else(|| (host(peer) == host(own)).then_some(false)) {
            let _ = answer.send(known);
        } else {
            // A lookup cannot be cancelled. Without a thread or an address, there is no answer.
            let (peer, driver) = (peer.clone(), driver.clone());
            let look_up = move || {
                answer
                    .send(is_remote(address_of(&peer, &driver).ok()??))
                    .ok()
            };
            let _ = thread::Builder::new()
                .name("lookup".to_owned())
                .spawn(look_up);
        }
        answered
    };
    let answers: Vec<_> = peers.iter().map(ask).collect();
    let deadline_ns = Now::read().mono_ns + LOOKUP_TIMEOUT_NS;
    let left = || Duration::from_nanos((deadline_ns - Now::read().mono_ns).max(0).unsigned_abs());
    answers
        .iter()
        .map(|it| it.recv_timeout(left()).ok())
        .collect()
}

/// A member whose log or ingress port is taken would start, and fail only after an election.
pub(super) fn ports(subject: &Subject<'_>) -> Finding {
    if matches!(subject.node, OwnNode::Running(_) | OwnNode::Unknown) {
        let advice = "The node checks them when it starts.";
        return Status::Unknown.because("a running node may hold its ports", advice);
    }
    let Some(endpoints) = &subject.endpoints else {
        return elsewhere();
    };
    // A starting node finds out by binding it.
    if subject.node != OwnNode::Starting
        && let Some(endpoint) = &subject.settings.process.metrics_endpoint
        && let Err(cause) = TcpListener::bind(endpoint)
        && cause.kind() != ErrorKind::PermissionDenied
    {
        let setting = format!("process.metrics_endpoint=`{endpoint}`");
        return Finding::refusing(NodeError::system(setting, cause));
    }
    endpoints.check(check_port, "they are free")
}

/// Most networks carry IP fragments, so a member starts even if its datagrams exceed a route.
pub(super) fn mtu(subject: &Subject<'_>) -> Finding {
    if !subject.has(Part::Member) {
        return Finding::ok("not checked, because cluster.members is not set");
    }
    let check = match subject.node {
        // Resolving the other members' names can be slow.
        OwnNode::Starting => MtuCheck::with(subject.settings, literal),
        _ => MtuCheck::of(subject.settings),
    };
    let Some(check) = check else {
        return Status::Unknown.because(
            "no route to an address in cluster.members was found",
            "Run this command on a member's machine.",
        );
    };
    match check.advice() {
        Some(advice) => Status::Warn.because(check.to_string(), advice),
        None => Finding::ok(check.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use taranis_runtime::testing::FreshDir;

    use super::*;
    use crate::consensus::roster::{Incarnation, Standing, Stored};

    /// The test only asks the kernel whether it has these addresses, and sends nothing.
    #[test]
    fn a_loopback_address_is_refused_only_if_the_node_cannot_work() {
        let (far, near, unknown) = ("192.0.2.1", "127.0.0.2", "no..name");
        let fresh = FreshDir::on_disk("reach");
        for own in ["localhost", "127.0.0.1", "0.0.0.0"] {
            for others in [
                &[][..],
                &[far],
                &[near],
                &[unknown],
                &[far, near],
                &[unknown, far],
            ] {
                for has_roster in [false, true] {
                    let hosts = (0..).zip([own].into_iter().chain(others.iter().copied()));
                    let entries =
                        hosts.map(|(id, it)| format!("{id}{}", format!(",{it}:0").repeat(5)));
                    let dir = fresh.join(has_roster.to_string());
                    fs::create_dir_all(&dir).unwrap();
                    if has_roster {
                        let stored = Stored {
                            incarnation: Incarnation::drawn(1),
                            standing: Standing::Blank,
                        };
                        let directories = record::Directories::new(&dir, None);
                        record::edit(&mut OsDisk, directories, |it| it.roster = Some(stored))
                            .unwrap();
                    }
                    let mut settings = NodeSettings::default().with_cluster_dir(&dir);
                    let members = entries.collect::<Vec<_>>().join("|");
                    settings.set("cluster.members", &members).unwrap();
                    let subject = Subject::new(&settings, &[Part::Member], OwnNode::Starting, true);
                    let finding = addresses(&subject);
                    let status = match own {
                        "0.0.0.0" => Status::Ok,
                        _ if others.contains(&far) => Status::Fail,
                        _ if others.contains(&unknown) => Status::Unknown,
                        _ => Status::Ok,
                    };
                    let is_refused = status == Status::Fail
                        && own == "localhost"
                        && !others.contains(&near)
                        && !has_roster;
                    let found = (finding.status, finding.refusal.is_some());
                    assert_eq!(found, (status, is_refused), "{members}: {finding:?}");
                }
            }
        }
    }
}
