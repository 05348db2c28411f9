//! The check that a member's network card is on the NUMA node of its pinned cores.

use std::{collections::BTreeSet, net::ToSocketAddrs as _};

use taranis_runtime::io::list_interfaces;

use super::{
    Finding, Host, Status,
    cpu::{Threads, list},
};
use crate::node::NodeSettings;

const NODES: &str = "sys/devices/system/node";
const NET: &str = "sys/class/net";
/// The deepest stack of interfaces, such as a VLAN on a bond of cards. Linux has the same limit.
const DEPTH_MAX: usize = 8;

/// Returns the interfaces that have the addresses of a member's ingress and log. It blocks while it
/// resolves their names.
pub(super) fn interfaces_of(settings: &NodeSettings) -> BTreeSet<String> {
    let context = &settings.cluster.context;
    let own = (context.members.iter()).filter_map(|all| all.get(context.member_id));
    let addresses: Vec<_> = own
        .flat_map(|own| [&own.ingress, &own.log])
        .filter_map(|endpoint| endpoint.to_socket_addrs().ok())
        .flatten()
        .map(|address| address.ip())
        .collect();
    let all = list_interfaces().unwrap_or_default().into_iter();
    let used = all.filter(|it| addresses.contains(&it.address));
    used.map(|it| it.name).collect()
}

/// Checks the cards below the `used` interfaces. If those are not known, it checks all that are up.
pub(super) fn check(host: &Host, threads: &Threads, used: &BTreeSet<String>) -> Finding {
    if host.cores(&format!("{NODES}/online")).len() < 2 {
        return match host.entries(NET).is_empty() {
            true => Finding::unreadable(NET),
            false => Finding::ok("this host has one NUMA node"),
        };
    }
    let mut interfaces: Vec<_> = used.iter().cloned().collect();
    if interfaces == ["lo"] {
        return Finding::ok("the member uses no network card");
    }
    if interfaces.is_empty() {
        let is_up = |state: String| state == "up";
        interfaces = host.entries(NET);
        interfaces.retain(|it| {
            host.read(&format!("{NET}/{it}/operstate"))
                .is_some_and(is_up)
        });
    }
    let cards = interfaces.iter().flat_map(|it| cards_of(host, it, 0));
    let cards: BTreeSet<_> = cards.collect();
    if cards.is_empty() {
        return Status::Unknown.because(
            "no interface in use shows a NUMA node, as in a container or a virtual machine",
            "Run this command on the host itself.",
        );
    }
    let cores = threads.network_cores();
    let local = |node: &usize| host.cores(&format!("{NODES}/node{node}/cpulist"));
    let (near, far): (Vec<_>, Vec<_>) =
        (cards.iter()).partition(|(_, node)| cores.is_subset(&local(node)));
    let Some((card, node)) = far.first() else {
        let names: Vec<_> = near.iter().map(|(card, _)| card.as_str()).collect();
        let (cores, names) = (list(&cores), names.join(" and "));
        return Finding::ok(format!("the cores {cores} are on the node of {names}"));
    };
    let local = local(node);
    let found = format!(
        "{card} is on NUMA node {node}, but the pinned cores {} are not",
        list(cores.difference(&local))
    );
    let advice = format!("Pin the threads to cores of node {node}: {}.", list(&local));
    if used.is_empty() && !near.is_empty() {
        let advice = format!("That matters only if the node uses this card. {advice}");
        return Status::Unknown.because(found, advice);
    }
    Status::Warn.because(found, advice)
}

/// Returns the name and the NUMA node of each card that carries an interface's packets.
fn cards_of(host: &Host, interface: &str, depth: usize) -> Vec<(String, usize)> {
    // A virtio device has the node of its parent. A device without one shows -1.
    let node = ["device", "device/.."].into_iter().find_map(|device| {
        let text = host.read(&format!("{NET}/{interface}/{device}/numa_node"))?;
        text.parse().ok()
    });
    if let Some(node) = node {
        return vec![(interface.to_owned(), node)];
    }
    let entries = host.entries(&format!("{NET}/{interface}"));
    let lower = entries.iter().filter_map(|it| it.strip_prefix("lower_"));
    let lower = lower.filter(|_| depth < DEPTH_MAX);
    lower.flat_map(|it| cards_of(host, it, depth + 1)).collect()
}
