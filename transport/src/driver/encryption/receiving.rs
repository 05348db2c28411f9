//! The handling of the datagrams that arrive on an agent's sealed sockets.

use taranis_runtime::io::{NetOut, Run};

use super::{
    Route,
    binding::Peer,
    group_keys::GroupFrame,
    groups,
    handshakes::{Handshakes, Shared, initiations::Demand},
    link::{Opening, Rejection},
    outlet::Opened,
    reports::Problem,
    reports::Reporter,
    sockets::Group,
    sockets::Sockets,
    wire::{Index, Kind, Message, OVERHEAD},
};
use crate::frame::Frame;

/// The number of bytes of a run that are used up, and the frames in them.
pub(crate) type Received<'r> = (usize, Option<Opened<'r>>);

/// What an arriving datagram can affect.
pub(crate) struct Receiving<'a> {
    pub(super) shared: &'a mut Shared,
    pub(super) handshakes: &'a mut Handshakes,
    pub(super) net: &'a mut NetOut,
}

impl Receiving<'_> {
    /// Processes the first datagrams of a run. Opened frames lie in `scratch`.
    pub(super) fn receive<'r>(&mut self, run: Run<'r>, scratch: &'r mut [u8]) -> Received<'r> {
        let Some(socket) = self.shared.sockets.get(run.socket) else {
            return (run.bytes.len(), Some(Opened { run, peer: None }));
        };
        let (group, first) = (socket.group, run.first().bytes);
        let from = (run.socket, run.from, Index::NONE);
        let (shared, handshakes) = (&mut *self.shared, &mut *self.handshakes);
        match (Message::parse(first), group) {
            (Some(Message::Plain), _) => {
                return receive_plain(run, &shared.sockets, &mut shared.reporter, shared.now_ns);
            }
            (Some(Message::Data(sealed)), _) if sealed.kind == Kind::Data => {
                return self.open_link(sealed.index, group.is_some(), run, scratch);
            }
            (Some(Message::Data(sealed)), Some(group)) if !group.is_sender => {
                let route = (run.socket, group.address, sealed.index.owner());
                return self.open_group(route, sealed.index, run, scratch);
            }
            (Some(Message::First(hello)), None)
                if [hello.owner, hello.member] == [Index::NONE; 2] =>
            {
                handshakes.on_first(shared, self.net, from, run.from, &hello);
            }
            (
                Some(Message::First(hello)),
                Some(Group {
                    address,
                    tag,
                    is_sender: true,
                }),
            ) => {
                // Every sender of the group gets the message.
                if hello.owner == tag {
                    let route = (run.socket, address, hello.member);
                    handshakes.on_first(shared, self.net, route, run.from, &hello);
                }
            }
            (Some(Message::Second(index, body)), _) => {
                handshakes.on_second(shared, from, index, body)
            }
            (Some(Message::Third(index, body)), _) => {
                handshakes.on_third(shared, self.net, from, index, body);
            }
            (Some(Message::Cookie(index, cookie)), None) => {
                handshakes.on_cookie(run.socket, index, cookie);
            }
            (Some(Message::UnknownIndex(remote)), None) => {
                if let Some(route) = shared.table.doubted(from, remote, shared.now_ns) {
                    handshakes.want(shared, route, Demand::Now);
                }
            }
            _ => {
                shared.reporter.counters.forged.fetch_add(1);
            }
        }
        (first.len(), None)
    }

    fn open_link<'r>(
        &mut self,
        index: Index,
        is_multicast: bool,
        mut run: Run<'r>,
        scratch: &'r mut [u8],
    ) -> Received<'r> {
        let (now_ns, shared) = (self.shared.now_ns, &mut *self.shared);
        let Some(link) = shared.table.get(run.socket, index) else {
            // A multicast socket also gets the datagrams of the other members' links.
            if !is_multicast {
                shared.reporter.counters.unknown_index.fetch_add(1);
                shared
                    .sockets
                    .hint(self.net, (run.socket, run.from, Index::NONE), index, now_ns);
            }
            return (run.first().bytes.len(), None);
        };
        let (route, peer) = (link.route, link.sender());
        if is_multicast {
            // Any of them may hold a frame that is not Aeron's.
            run.bytes = run.first().bytes;
        } else {
            run.from = route.1;
        }
        let opening = link.opener.open_run(Kind::Data, index, run, scratch);
        if opening.datagrams > 0 {
            (link.active_ns, link.third) = (now_ns, None);
            if !link.is_confirmed {
                self.handshakes.confirm(shared, route, index);
            }
        }
        shared.table.on_received(route, &opening, now_ns);
        if is_multicast && let Some(frame) = GroupFrame::parse(&scratch[..opening.length]) {
            groups::on_frame(shared, self.handshakes, self.net, route, frame);
            scratch[..opening.length].fill(0);
            return (opening.taken, None);
        }
        opened(shared, &opening, peer, run, scratch)
    }

    fn open_group<'r>(
        &mut self,
        route: Route,
        index: Index,
        run: Run<'r>,
        scratch: &'r mut [u8],
    ) -> Received<'r> {
        let shared = &mut *self.shared;
        if let Some((opening, peer)) = groups::open(shared, route, index, run, scratch) {
            return opened(shared, &opening, peer, run, scratch);
        }
        shared.reporter.counters.unknown_index.fetch_add(1);
        if !shared.table.is_linked(route) {
            self.handshakes.join(shared, route, run.from);
        }
        (run.first().bytes.len(), None)
    }
}

/// Counts the result of opening the first datagrams of a run, and returns their frames.
fn opened<'r>(
    shared: &Shared,
    opening: &Opening,
    peer: Peer,
    run: Run<'r>,
    frames: &'r [u8],
) -> Received<'r> {
    let counters = &shared.reporter.counters;
    if let Some(rejection) = opening.rejection {
        match rejection {
            Rejection::Replayed => counters.replayed.fetch_add(1),
            Rejection::Forged => counters.forged.fetch_add(1),
        };
    }
    if opening.length == 0 {
        return (opening.taken, None);
    }
    counters.bytes_opened.fetch_add(opening.length as i64);
    let run = Run {
        bytes: &frames[..opening.length],
        segment: run.first().bytes.len() - OVERHEAD,
        ..run
    };
    let peer = Some(peer);
    (opening.taken, Some(Opened { run, peer }))
}

/// Passes or drops the plain datagrams at the start of a run on a sealed socket.
fn receive_plain<'r>(
    run: Run<'r>,
    sockets: &Sockets,
    reporter: &mut Reporter,
    now_ns: i64,
) -> Received<'r> {
    let all = run.datagrams().map(|datagram| datagram.bytes);
    let plain = all.take_while(|bytes| Message::parse(bytes) == Some(Message::Plain));
    let (count, taken) = plain.fold((0, 0), |(count, sum), it| (count + 1, sum + it.len()));
    let required = sockets
        .get(run.socket)
        .filter(|it| it.protection.is_required);
    let Some(local) = required.map(|socket| socket.local) else {
        reporter.counters.plain_passed.fetch_add(count);
        let run = Run {
            bytes: &run.bytes[..taken],
            ..run
        };
        return (taken, Some(Opened { run, peer: None }));
    };
    reporter.counters.plain_dropped.fetch_add(count);
    if Frame::decode(run.first().bytes).is_ok() {
        reporter.report(Problem::Plain, run.from, now_ns, || {
            format!(
                "{} sends unencrypted frames to {local}, which drops them; turn encryption on in \
                 that driver, or add ats=false to the channel at both ends",
                run.from
            )
        });
    }
    (taken, None)
}
