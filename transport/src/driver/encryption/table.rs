//! The links of one agent, by index and by route, with the timers that renew and forget them
//! (spec 03 §11.4).

use std::{collections::BTreeMap, net::SocketAddr};

use taranis_runtime::{idmap::IdMap, io::Socket};

use super::{
    MS, Route, SECOND,
    binding::{Peer, PeerId},
    group_keys::Membership,
    link::{Opener, Opening, Sealer},
    reports::LinkCounts,
    wire::{Index, KEY},
};

/// The time for which frames may go unanswered before a link is renewed.
const ANSWER_NS: i64 = SECOND;
/// The time after which frames are answered with an empty datagram, if nothing else was sent.
const KEEP_ALIVE_NS: i64 = 400 * MS;
/// The silence after which a link that has been replaced is forgotten.
const REPLACED_NS: i64 = 5 * SECOND;
/// The number of replaced links that a route keeps.
const REPLACED_MAX: usize = 2;
/// The age below which a link is not renewed because of an "unknown index".
const HINT_PAUSE_NS: i64 = 100 * MS;
/// The number of routes with links beyond which a socket gets only its guaranteed number.
const ROUTES_MAX: usize = 16_384;
const ROUTES_GUARANTEED: usize = 256;

/// A link, and what its handshake has established.
pub(crate) struct Established {
    pub(super) sealer: Sealer,
    pub(super) opener: Opener,
    pub(super) route: Route,
    pub(super) key: [u8; KEY],
    pub(super) peer: PeerId,
    /// The responder's copy of message 3, until the initiator has used the link.
    pub(super) third: Option<Vec<u8>>,
    /// Whether the peer is known to have the link too.
    pub(super) is_confirmed: bool,
    /// The time of the handshake, of the last authentic datagram, or of the link's replacement.
    pub(super) active_ns: i64,
    pub(super) renew_ns: i64,
}

/// A route that has a confirmed link.
struct Linked {
    /// The link for sending.
    current: Index,
    /// Earlier links, on which the peer may still send.
    replaced: Vec<Index>,
    confirmed_ns: i64,
    heard_ns: i64,
    /// The time of the first frame that was sent since the peer was last heard.
    unanswered_ns: Option<i64>,
    /// The time of the first frame that was received since anything was last sent.
    owed_ns: Option<i64>,
    counts: LinkCounts,
    membership: Membership,
}

impl Linked {
    fn count(&self, opening: &Opening) {
        self.counts.datagrams.add_release(opening.datagrams as i64);
        self.counts
            .failures
            .add_release(opening.rejection.is_some().into());
    }

    fn is_unanswered(&self, now_ns: i64) -> bool {
        self.unanswered_ns
            .is_some_and(|ns| now_ns - ns >= ANSWER_NS)
    }
}

impl Drop for Linked {
    fn drop(&mut self) {
        self.counts.is_closed.store_release(1);
    }
}

impl Established {
    /// Returns the peer, as the sender of the frames that arrive on the link.
    pub(super) fn sender(&self) -> Peer {
        Peer {
            id: self.peer,
            tag: self.route.2,
        }
    }
}

/// What a route needs, as found by [`Table::check`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Need {
    KeepAlive(Index),
    Renewal,
}

/// The links of one agent.
#[derive(Default)]
pub(crate) struct Table {
    links: IdMap<Box<Established>>,
    routes: BTreeMap<Route, Linked>,
}

impl Table {
    /// Returns whether a socket may get a link on another route.
    pub(super) fn has_room(&self, socket: Socket) -> bool {
        self.routes.len() < ROUTES_MAX
            || self.of_socket(socket).nth(ROUTES_GUARANTEED - 1).is_none()
    }

    pub(super) fn is_linked(&self, route: Route) -> bool {
        self.routes.contains_key(&route)
    }

    pub(super) fn contains(&self, index: Index) -> bool {
        self.links.contains_key(index.id())
    }

    /// Returns a link of a socket.
    pub(super) fn get(&mut self, socket: Socket, index: Index) -> Option<&mut Established> {
        let found = self.links.get_mut(index.id())?;
        (found.route.0 == socket).then_some(&mut **found)
    }

    /// Adds a link that can receive, but is not used for sending before [`Self::confirm`].
    pub(super) fn insert(&mut self, index: Index, link: Established) {
        self.links.insert(index.id(), Box::new(link));
    }

    /// Removes a link whose handshake was given up before it was confirmed.
    pub(super) fn abandon(&mut self, index: Index) {
        self.links.remove(index.id());
    }

    /// Makes a link the one for sending on its route. Returns the route's counts if it is new, or
    /// if it now leads to a peer of another name.
    pub(super) fn confirm(&mut self, index: Index, now_ns: i64) -> Option<LinkCounts> {
        let new = self.links.get_mut(index.id())?;
        new.is_confirmed = true;
        let (route, peer) = (new.route, new.peer);
        if let Some(linked) = self.routes.get_mut(&route)
            && let Some(old) = self.links.get_mut(linked.current.id())
            && old.peer == peer
        {
            old.active_ns = now_ns;
            linked.replaced.push(linked.current);
            if linked.replaced.len() > REPLACED_MAX {
                self.links.remove(linked.replaced.remove(0).id());
            }
            (linked.current, linked.unanswered_ns) = (index, None);
            // A multicast receiver may have shaken hands because it has lost the secrets.
            linked.membership.acknowledged = None;
            (linked.confirmed_ns, linked.heard_ns) = (now_ns, now_ns);
            return None;
        }
        let counts = LinkCounts::new();
        let linked = Linked {
            current: index,
            replaced: Vec::new(),
            confirmed_ns: now_ns,
            heard_ns: now_ns,
            unanswered_ns: None,
            owed_ns: None,
            counts: counts.clone(),
            membership: Membership::default(),
        };
        if let Some(former) = self.routes.insert(route, linked) {
            remove_links(&mut self.links, &former);
        }
        Some(counts)
    }

    /// Returns the link on which to send `datagrams` datagrams of frames, and counts them. If
    /// `may_be_plain` is set, a link whose peer has stopped answering does not serve.
    pub(super) fn for_sending(
        &mut self,
        route: Route,
        datagrams: usize,
        may_be_plain: bool,
        now_ns: i64,
    ) -> Option<Index> {
        let linked = self.routes.get_mut(&route)?;
        let found = self.links.get(linked.current.id())?;
        if !found.sealer.can_seal(datagrams) || (may_be_plain && linked.is_unanswered(now_ns)) {
            return None;
        }
        linked.unanswered_ns.get_or_insert(now_ns);
        linked.owed_ns = None;
        linked.counts.datagrams.add_release(datagrams as i64);
        Some(linked.current)
    }

    /// Records that an empty datagram has answered the frames of a route.
    pub(super) fn on_kept_alive(&mut self, route: Route) {
        if let Some(linked) = self.routes.get_mut(&route) {
            linked.owed_ns = None;
        }
    }

    /// Records what has arrived on a link.
    pub(super) fn on_received(&mut self, route: Route, opening: &Opening, now_ns: i64) {
        let Some(linked) = self.routes.get_mut(&route) else {
            return;
        };
        if opening.datagrams > 0 {
            (linked.heard_ns, linked.unanswered_ns) = (now_ns, None);
        }
        if opening.length > 0 {
            linked.owed_ns.get_or_insert(now_ns);
        }
        linked.count(opening);
    }

    /// Counts a group's data. It is no sign that its sender still has the link.
    pub(super) fn count(&self, route: Route, opening: &Opening) {
        if let Some(linked) = self.routes.get(&route) {
            linked.count(opening);
        }
    }

    /// Returns what a multicast route knows about the sender's secrets, and its link for sending.
    pub(super) fn membership(
        &mut self,
        route: Route,
    ) -> Option<(&mut Membership, &mut Established)> {
        let linked = self.routes.get_mut(&route)?;
        let link = self.links.get_mut(linked.current.id())?;
        Some((&mut linked.membership, &mut **link))
    }

    /// Returns the receivers of a multicast send socket.
    pub(super) fn members(&self, socket: Socket) -> impl Iterator<Item = (Route, &Membership)> {
        self.of_socket(socket)
            .map(|(route, linked)| (*route, &linked.membership))
    }

    fn of_socket(&self, socket: Socket) -> impl Iterator<Item = (&Route, &Linked)> {
        let lowest = (socket, SocketAddr::from(([0; 4], 0)), Index::NONE);
        self.routes
            .range(lowest..)
            .take_while(move |(route, _)| route.0 == socket)
    }

    /// Returns the route to renew because `from` says that it does not know the index `remote`.
    pub(super) fn doubted(&self, from: Route, remote: Index, now_ns: i64) -> Option<Route> {
        // A peer with several addresses may answer from another one. The search for it is bounded,
        // because the message is not authenticated.
        let others = self.of_socket(from.0).take(8);
        let mut all = self.routes.get_key_value(&from).into_iter().chain(others);
        let (route, linked) = all.find(|(_, linked)| {
            let current = self.links.get(linked.current.id());
            current.is_some_and(|it| it.sealer.index() == remote)
        })?;
        (now_ns - linked.confirmed_ns >= HINT_PAUSE_NS).then_some(*route)
    }

    /// Keeps only the links that `keeps` accepts. A route ends with its link for sending.
    pub(super) fn retain(&mut self, mut keeps: impl FnMut(&Established) -> bool) {
        let Self { links, routes } = self;
        links.retain(|_, link| keeps(link));
        routes.retain(|_, linked| {
            linked.replaced.retain(|it| links.contains_key(it.id()));
            let is_kept = links.contains_key(linked.current.id());
            if !is_kept {
                remove_links(links, linked);
            }
            is_kept
        });
    }

    /// Makes every link due for renewal.
    pub(super) fn renew_all(&mut self) {
        self.links.for_each_mut(|_, link| link.renew_ns = i64::MIN);
    }

    /// Forgets the links that have been silent for too long, and lists what the others need.
    pub(super) fn check(&mut self, now_ns: i64, silence_ns: i64, needs: &mut Vec<(Route, Need)>) {
        let Self { links, routes } = self;
        routes.retain(|route, linked| {
            if now_ns - linked.heard_ns >= silence_ns {
                remove_links(links, linked);
                return false;
            }
            // If both ends have shaken hands at once, each may send on the link that the other
            // has replaced. So a replaced link stays for as long as it is in use.
            linked.replaced.retain(|index| {
                let link = links.get(index.id());
                let is_kept = link.is_some_and(|it| now_ns - it.active_ns < REPLACED_NS);
                if !is_kept {
                    links.remove(index.id());
                }
                is_kept
            });
            if linked
                .owed_ns
                .is_some_and(|ns| now_ns - ns >= KEEP_ALIVE_NS)
            {
                needs.push((*route, Need::KeepAlive(linked.current)));
            }
            let current = links.get(linked.current.id());
            let is_old = current.is_some_and(|it| {
                now_ns >= it.renew_ns || it.sealer.is_worn() || it.opener.is_worn()
            });
            if is_old || linked.is_unanswered(now_ns) {
                needs.push((*route, Need::Renewal));
            }
            true
        });
    }
}

fn remove_links(links: &mut IdMap<Box<Established>>, linked: &Linked) {
    for index in linked.replaced.iter().chain([&linked.current]) {
        links.remove(index.id());
    }
}
