//! The course of an agent's encrypted multicast: a sender hands its secrets to its receivers over
//! their links, and a receiver opens the group's data with them (spec 03 §11.7).

use taranis_runtime::io::{NetOut, Run};

use super::{
    Route,
    binding::Peer,
    group_keys::GroupFrame,
    handshakes::{Handshakes, Shared, initiations::Demand},
    link::{Opener, Opening},
    sockets::post_sealed,
    wire::{HEADER, Index, Kind, OVERHEAD},
};

/// Sends a frame on the current link of a route. If it is lost, the sender repeats its secret.
pub(super) fn post_frame(
    shared: &mut Shared,
    net: &mut NetOut,
    route: Route,
    frame: GroupFrame<'_>,
) {
    if let Some((_, link)) = shared.table.membership(route) {
        let mut datagram = [0; OVERHEAD + GroupFrame::LENGTH_MAX];
        let length = frame.encode(&mut datagram[HEADER..]);
        post_sealed(net, link, &mut datagram[..OVERHEAD + length]);
    }
}

/// Sends a receiver the next secret that it lacks, if the route is one of a multicast sender.
pub(super) fn offer(shared: &mut Shared, net: &mut NetOut, route: Route) {
    if let Some(keys) = shared.sockets.group_keys(route.0)
        && let Some((membership, link)) = shared.table.membership(route)
        && let Some(frame) = keys.offer(membership.acknowledged)
    {
        let mut datagram = [0; OVERHEAD + GroupFrame::LENGTH_MAX];
        frame.encode(&mut datagram[HEADER..]);
        post_sealed(net, link, &mut datagram);
    }
}

/// Renews the secrets of the multicast senders, and repeats those that are not acknowledged.
pub(super) fn check(shared: &mut Shared, net: &mut NetOut) {
    let has_revoked = std::mem::take(&mut shared.has_revoked);
    let (table, now_ns) = (&shared.table, shared.now_ns);
    let mut lacking = Vec::new();
    for (socket, keys) in shared.sockets.all_group_keys() {
        if has_revoked {
            keys.replace_at_once(now_ns);
        }
        let all_have = |it| {
            table
                .members(socket)
                .all(|(_, one)| one.acknowledged >= Some(it))
        };
        keys.check(now_ns, all_have);
        let members = table.members(socket);
        let lack = members.filter(|(_, one)| keys.offer(one.acknowledged).is_some());
        lacking.extend(lack.map(|(route, _)| route));
    }
    for route in lacking {
        offer(shared, net, route);
    }
}

/// Handles a frame that has arrived on the link of a multicast route.
pub(super) fn on_frame(
    shared: &mut Shared,
    handshakes: &mut Handshakes,
    net: &mut NetOut,
    route: Route,
    frame: GroupFrame<'_>,
) {
    let is_sender = shared.sockets.group_keys(route.0).is_some();
    let Some((membership, _)) = shared.table.membership(route) else {
        return;
    };
    match frame {
        GroupFrame::Acknowledgement(generation) if is_sender => {
            membership.acknowledged = membership.acknowledged.max(Some(generation));
        }
        GroupFrame::Key {
            generation,
            counter,
            secret,
        } if !is_sender => {
            // Counters before the sender's current one are refused, which defeats a replay.
            let opener = || Opener::new(handshakes.suite(), (*secret).into(), counter);
            let newest = membership.on_key(generation, opener);
            post_frame(shared, net, route, GroupFrame::Acknowledgement(newest));
        }
        GroupFrame::Renew if !is_sender => handshakes.want(shared, route, Demand::Soon),
        _ => {
            shared.reporter.counters.forged.fetch_add(1);
        }
    }
}

/// Opens the first datagrams of a run of a group's data into `frames`. Returns `None` if the
/// receiver does not have their secret.
pub(super) fn open(
    shared: &mut Shared,
    route: Route,
    index: Index,
    run: Run<'_>,
    frames: &mut [u8],
) -> Option<(Opening, Peer)> {
    let (membership, link) = shared.table.membership(route)?;
    let peer = link.sender();
    let opening = membership
        .opener(index)?
        .open_run(Kind::GroupData, index, run, frames);
    if opening.datagrams > 0 {
        membership.on_used(index);
    }
    shared.table.count(route, &opening);
    Some((opening, peer))
}
